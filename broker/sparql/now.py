"""The literal that replaces NOW() in a query."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from triplewire.broker.values.namespaces import XSD

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def format_date_time(timestamp_ns: int) -> str:
    """Format nanoseconds since 1970 as the lexical form of an xsd:dateTime."""
    seconds, nanoseconds = divmod(timestamp_ns, 10**9)
    text = (_EPOCH + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S")
    return f"{text}.{nanoseconds:09}Z"


def format_now_literal(timestamp_ns: int) -> str:
    """Format nanoseconds since 1970 as an xsd:dateTime literal."""
    return f'"{format_date_time(timestamp_ns)}"^^<{XSD}dateTime>'
