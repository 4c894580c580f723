"""The notes about a mapping's time patterns that are valid, but probably not what their author meant."""

from __future__ import annotations

from collections.abc import Iterator

from triplewire.broker.values.time_patterns import IMPORT_RULES, describe_likely_mistake
from triplewire.clients.historic.plan import MappingPlan, TimeFormat, list_field_references

from .time_patterns import UNIT_EXPONENT_BY_EPOCH_FORMAT, UTC_ZONE_NAMES


def describe_doubtful_patterns(mapping: MappingPlan) -> list[str]:
    """Return a note for each time pattern whose author may have meant other letters."""
    notes = []
    for time_format in _list_time_formats(mapping):
        is_utc = time_format.zone_field is None and time_format.zone in UTC_ZONE_NAMES
        for pattern in time_format.formats:
            if pattern in UNIT_EXPONENT_BY_EPOCH_FORMAT:
                continue
            if mistake := describe_likely_mistake(pattern, IMPORT_RULES, is_local_time_utc=is_utc):
                notes.append(f"the time format {pattern!r}: {mistake}")
    return list(dict.fromkeys(notes))


def _list_time_formats(mapping: MappingPlan) -> Iterator[TimeFormat]:
    for rule in mapping.rules:
        for term in (rule.subject, rule.object):
            formats = [term.value_format, *(field.value_format for field in list_field_references(term.expression))]
            yield from (each for each in formats if isinstance(each, TimeFormat))
