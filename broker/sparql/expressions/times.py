"""The values of times and durations in nanoseconds, read and written as Oxigraph does."""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta
from functools import lru_cache

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.workarounds.now_comparisons import convert_to_instant
from triplewire.broker.values.durations import parse_xsd_duration_ns
from triplewire.broker.values.namespaces import XSD

_NS_PER_SECOND = 10**9
_TIMESTAMP_PATTERN = re.compile(
    r"(?P<date>(?!0000)\d{4}-\d\d-\d\d)(?:T(?P<hours>\d\d):(?P<minutes>\d\d):(?P<seconds>\d\d)(?:\.(?P<part>\d{1,9})\d*)?)?"
    r"(?P<zone>Z|(?P<sign>[+-])(?P<ahead_h>\d\d):(?P<ahead_m>\d\d))?",
    re.ASCII,
)
# A timestamp with a zone and at most nanosecond precision, which Python can compare exactly as Oxigraph does.
_EXACT_TIMESTAMP_PATTERN = re.compile(
    r"\d{4}-\d\d-\d\dT(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{1,9})?(?:Z|[+-](?:0\d|1[0-3]):[0-5]\d)",
    re.ASCII,
)
_TIMESTAMP_DATATYPES = frozenset(NamedNode(XSD + name) for name in ("dateTime", "dateTimeStamp"))
_EPOCH_ORDINAL = date(1970, 1, 1).toordinal()
_MAX_FIXED_DURATION_CHARS = 40
_XSD_DATE_TIME, _XSD_TIME = NamedNode(f"{XSD}dateTime"), NamedNode(f"{XSD}time")
_FIXED_DURATION_TYPES = frozenset({NamedNode(f"{XSD}duration"), NamedNode(f"{XSD}dayTimeDuration")})
_FRACTION_AND_ZONE_PATTERN = re.compile(r"(?:\.(\d+))?(.+)")


def list_instants(term: Term) -> tuple[int, ...]:
    """Return the instant at which a time begins, which is in UTC if it has no zone. Other terms have none."""
    if (timestamp_ns := parse_exact_timestamp(term)) is not None:
        return (timestamp_ns,)  # usually from the cache, because the query has just compared it
    instant = convert_to_instant(term)
    match = _TIMESTAMP_PATTERN.fullmatch(instant.value) if isinstance(instant, Literal) else None
    if match is None or (timestamp_ns := _timestamp_match_to_ns(match)) is None:
        return ()
    return (timestamp_ns,)


def parse_time_of_day(term: Term | None, default_offset_ns: int) -> int | None:
    """Convert an xsd:time to nanoseconds after midnight in UTC, which may be negative. Return None for other terms."""
    if not isinstance(term, Literal) or term.datatype != _XSD_TIME:
        return None
    match = _TIMESTAMP_PATTERN.fullmatch(f"1970-01-01T{term.value}")
    if match is None or (time_ns := _timestamp_match_to_ns(match)) is None:
        return None
    return time_ns if match["zone"] else time_ns - default_offset_ns


def lacks_zone(literal: Literal) -> bool:
    """Check whether a literal spells a timestamp or a date without a zone."""
    match = _TIMESTAMP_PATTERN.fullmatch(literal.value)
    return match is not None and not match["zone"]


def parse_exact_timestamp(term: Term | None) -> int | None:
    """Convert an xsd:dateTime literal with a time zone to nanoseconds since 1970.

    Return None for any other term, and for a timestamp that only Oxigraph can compare exactly.
    """
    if not isinstance(term, Literal) or term.datatype not in _TIMESTAMP_DATATYPES:
        return None
    return _parse_exact_timestamp_text(term.value)


@lru_cache(maxsize=4096)
def _parse_exact_timestamp_text(text: str) -> int | None:
    if _EXACT_TIMESTAMP_PATTERN.fullmatch(text) is None:
        return None
    match = _TIMESTAMP_PATTERN.fullmatch(text)
    return None if match is None else _timestamp_match_to_ns(match)


def _timestamp_match_to_ns(match: re.Match[str]) -> int | None:
    try:
        days = date.fromisoformat(match["date"]).toordinal() - _EPOCH_ORDINAL
    except ValueError:  # there is no such day
        return None
    minutes = (days * 24 + int(match["hours"] or 0)) * 60 + int(match["minutes"] or 0)
    if match["sign"]:
        zone_minutes = int(match["ahead_h"]) * 60 + int(match["ahead_m"])
        minutes += zone_minutes if match["sign"] == "-" else -zone_minutes
    return (minutes * 60 + int(match["seconds"] or 0)) * _NS_PER_SECOND + int(f"{match['part'] or 0:0<9}")


def parse_fixed_duration(term: Term | None) -> int | None:
    """Convert a duration without months to nanoseconds. Return None for any other term, or if that is not exact."""
    if not isinstance(term, Literal) or term.datatype not in _FIXED_DURATION_TYPES:
        return None
    text = term.value
    return _parse_fixed_duration_text(text) if len(text) <= _MAX_FIXED_DURATION_CHARS else None


@lru_cache(maxsize=4096)
def _parse_fixed_duration_text(text: str) -> int | None:
    length_ns = parse_xsd_duration_ns(text)
    # Within this bound, Oxigraph's arithmetic cannot overflow.
    return length_ns if length_ns is not None and abs(length_ns) < 10**24 else None


def add_duration(time: Term, duration: Term, sign: int) -> Literal | None:
    """Add or subtract a duration as Oxigraph does. Return None unless the operands and the result are ordinary."""
    if parse_exact_timestamp(time) is None or (length_ns := parse_fixed_duration(duration)) is None:
        return None
    assert isinstance(time, Literal)
    text = time.value
    match = _FRACTION_AND_ZONE_PATTERN.fullmatch(text, 19)
    assert match is not None, "an exact timestamp has a zone"
    fraction, zone = match.groups(default="")
    seconds, nanoseconds = divmod(int(fraction.ljust(9, "0")) + sign * length_ns, _NS_PER_SECOND)
    try:
        local_time = datetime.fromisoformat(text[:19]) + timedelta(seconds=seconds)
    except OverflowError:
        return None
    fraction = f".{nanoseconds:09}".rstrip("0") if nanoseconds else ""
    zone = "Z" if zone[1:] == "00:00" else zone
    return Literal(f"{local_time.isoformat()}{fraction}{zone}", datatype=_XSD_DATE_TIME)
