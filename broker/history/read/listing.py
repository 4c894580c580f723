"""The description of a history in the response to `GET /history`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from triplewire.broker.history.history import History
from triplewire.broker.history.points import format_time, parse_key
from triplewire.broker.wire.results import encode_term

from .reading import KeyTerm, ReadDeadline, open_snapshot

_MAX_LISTED_KEYS = 100


def describe_history(history: History, terms: Sequence[KeyTerm], deadline: ReadDeadline) -> dict[str, Any] | None:
    """Describe a history as a JSON object. With `terms`, also list the keys that have one, or return None if none has.

    Raises:
        DeadlineExceeded, StoreError: As `open_snapshot` does.
    """
    definition = history.definition
    description: dict[str, Any] = {
        "name": definition.name,
        "query": definition.settings.query,
        "key": definition.key_variables,
        "key_columns": definition.key_columns,
        "value": definition.value_variable,
        "time": definition.time_variable or None,
        "max_age": definition.settings.max_age or None,
        "max_hold": definition.settings.max_hold or None,
        "max_hold_s": definition.max_hold_us and definition.max_hold_us / 10**6,
        "restarts": definition.restarts,
        "quantities": definition.quantities,
        "units": definition.units,
    }
    with open_snapshot(history, deadline) as snapshot:
        description["missing"] = [
            {"from": _format_optional_time(start_us), "to": _format_optional_time(end_us)}
            for start_us, end_us in snapshot.missing_periods
        ]
        if not terms:
            return description | _describe_span(snapshot.find_time_span())
        positions = range(len(definition.key_columns))
        matches = sorted({series for position in positions for series in snapshot.find_series(position, terms)})
        spans = {series.key: span for series in matches[:_MAX_LISTED_KEYS] if (span := snapshot.find_time_span(series))}
    if not spans:
        return None
    description["matches"] = [
        {"key": [json.loads(encode_term(term)) for term in parse_key(key)], **_describe_span(span)}
        for key, span in spans.items()
    ]
    first_times, last_times = zip(*spans.values(), strict=True)
    return description | _describe_span((min(first_times), max(last_times)))


def _describe_span(span: tuple[int, int] | None) -> dict[str, str | None]:
    first_us, last_us = span or (None, None)
    return {"first": _format_optional_time(first_us), "last": _format_optional_time(last_us)}


def _format_optional_time(time_us: int | None) -> str | None:
    return None if time_us is None else format_time(time_us)
