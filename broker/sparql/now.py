"""The literal that stands for NOW() at a given moment. Moments are nanoseconds since 1970."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def written(moment: int) -> str:
    """Write a moment as an xsd:dateTime literal."""
    seconds, part = divmod(moment, 10**9)
    text = (_EPOCH + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S")
    return f'"{text}.{part:09}Z"^^<http://www.w3.org/2001/XMLSchema#dateTime>'
