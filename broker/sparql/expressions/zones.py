"""Named time zones in ADJUST, and the weekday.

Oxigraph adjusts the time, and Python only supplies the offset of the zone:

    ADJUST(?t, ?z)    COALESCE(ADJUST(?t, ?z), ADJUST(?t, <urn:x-triplewire:zone-offset>(xsd:dateTime(?t), ?z)))
"""

from __future__ import annotations

import re
from datetime import date, timedelta, timezone, tzinfo
from functools import lru_cache

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.tree import Constant, Expression, FunctionCall, Term, TermKind, TreeNode
from triplewire.broker.sparql.workarounds.copies import OperandCopier
from triplewire.broker.values.namespaces import XSD, XSD_STRING
from triplewire.broker.values.times import parse_xsd_datetime
from triplewire.broker.values.xsd import get_base_datatype, is_well_formed
from triplewire.broker.values.xsd_durations import DAY_TIME_DURATION, read_duration
from triplewire.broker.values.zones import MAX_XSD_OFFSET, parse_zone

from .texts import is_string

ZONE_OFFSET_FUNCTION = NamedNode("urn:x-triplewire:zone-offset")

_MAX_ZONE_CHARS = 100
_YEARS_OF_CALENDAR_CYCLE = 400
_DATE_PATTERN = re.compile(r"(-?\d{4,12})-(\d\d)-(\d\d)")


def rewrite_named_zone(expression: Expression, copier: OperandCopier) -> None:
    """Rewrite a call of ADJUST if its zone may be a name."""
    match expression:
        case FunctionCall("ADJUST", [time, zone]) if find_zone_constant(expression) or not isinstance(zone, Term):
            template = f"ADJUST( {{0}} , {ZONE_OFFSET_FUNCTION} ( <{XSD}dateTime> ( {{0}} ) , {{1}} ) )"
            if not isinstance(zone, Term):
                template = f"COALESCE( ADJUST( {{0}} , {{1}} ) , {template} )"
            copier.rewrite(expression, template, [time, zone])


def find_zone_constant(node: TreeNode) -> Constant | None:
    """Return the string that a call of ADJUST has as its zone, or None for any other node."""
    match node:
        case FunctionCall("ADJUST", [_, Term(Constant(TermKind.STRING) as constant)]):
            return constant if constant.language_or_datatype_suffix in {"", f"^^<{XSD_STRING}>"} else None
    return None


def read_zone_constant(text: str) -> tzinfo | None:
    """Return the zone that a string in SPARQL's syntax names, or None if there is no such zone."""
    text = text.removesuffix(f"^^<{XSD_STRING}>")
    return _find_zone(text.strip(text[0]))


def read_zone(term: object) -> tzinfo | None:
    """Return the zone that a name or a duration stands for in ADJUST, or None if there is no such zone."""
    if (duration := read_duration(term)) is None:
        return _find_zone(term.value) if isinstance(term, Literal) and is_string(term) else None
    is_valid = not duration.months and not duration.seconds % 60 and abs(duration.seconds) <= MAX_XSD_OFFSET.seconds
    return timezone(timedelta(seconds=int(duration.seconds))) if is_valid else None


def _find_zone(name: str) -> tzinfo | None:
    return _find_zone_by_short_name(name) if len(name) <= _MAX_ZONE_CHARS else None


@lru_cache(maxsize=1024)
def _find_zone_by_short_name(name: str) -> tzinfo | None:
    try:
        return parse_zone(name, MAX_XSD_OFFSET)
    except ValueError:
        return None


def compute_zone_offset(time: Literal, name: Literal) -> Literal | None:
    """Return a zone's offset at a time. A local time that is skipped or repeated has the offset before the change."""
    zone = _find_zone(name.value) if is_string(name) else None
    if zone is None:
        return None
    try:
        moment = parse_xsd_datetime(time.value, None)
        offset = zone.utcoffset(moment) if moment.tzinfo is None else moment.astimezone(zone).utcoffset()
    except (ValueError, OverflowError):  # Python's years are 1 to 9999
        return None
    minutes = round((offset or timedelta()) / timedelta(minutes=1))
    return Literal(f"{'-' if minutes < 0 else ''}PT{abs(minutes)}M", datatype=DAY_TIME_DURATION)


def compute_weekday(time: object) -> Literal | None:
    """Return the weekday of a date or a timestamp as it is written, from 1 for Monday to 7 for Sunday."""
    if not isinstance(time, Literal) or (datatype := get_base_datatype(time)) not in {f"{XSD}date", f"{XSD}dateTime"}:
        return None
    match = _DATE_PATTERN.match(time.value)
    if match is None or not is_well_formed(time.value, datatype):
        return None
    year, month, day = map(int, match.groups())
    return Literal(date(_YEARS_OF_CALENDAR_CYCLE + year % _YEARS_OF_CALENDAR_CYCLE, month, day).isoweekday())
