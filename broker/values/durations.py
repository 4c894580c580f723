"""The parser of the durations in settings, options, URL parameters and queries.

A duration is written in ISO 8601 (`P30D`, `PT1H30M`, `P1W`, `P1M`), or as one number with a unit (`500ms`, `10s`, `5m`,
`1.5h`, `30d`, `1w`, `1y`). The functions return None for any other text, so that each caller can raise its own error.
"""

from __future__ import annotations

import re
from typing import NamedTuple

_SECOND_NS = 10**9
_NS_BY_UNIT = {
    "ms": _SECOND_NS // 1000,
    "s": _SECOND_NS,
    "m": 60 * _SECOND_NS,
    "h": 3600 * _SECOND_NS,
    "d": 86_400 * _SECOND_NS,
    "w": 7 * 86_400 * _SECOND_NS,
}
_SHORT_PATTERN = re.compile(r"(\d{1,99})(?:\.(\d{1,99}))?\s*(ms|[smhdwy])", re.ASCII)
_ISO_PATTERN = re.compile(
    r"P(?=.)(?:(?P<years>\d{1,99})Y)?(?:(?P<months>\d{1,99})M)?(?:(?P<w>\d{1,99})W)?(?:(?P<d>\d{1,99})D)?"
    r"(?:T(?=.)(?:(?P<h>\d{1,99})H)?(?:(?P<m>\d{1,99})M)?(?:(?P<s>\d{1,99})(?:\.(?P<fraction>\d{1,9})0*)?S)?)?",
    re.ASCII,
)


class Duration(NamedTuple):
    """A number of calendar months, which have no fixed length, plus a number of nanoseconds. Neither is negative."""

    months: int = 0
    length_ns: int = 0


def parse_duration(text: str) -> Duration | None:
    """Parse a duration in either spelling."""
    text = text.strip()
    if match := _ISO_PATTERN.fullmatch(text):
        return _add_iso_fields(match)
    if match := _SHORT_PATTERN.fullmatch(text):
        whole, fraction, unit = match.groups(default="")
        if unit == "y":
            return None if fraction else Duration(months=12 * int(whole))
        return Duration(length_ns=int(whole + fraction) * _NS_BY_UNIT[unit] // 10 ** len(fraction))
    return None


def parse_duration_ns(text: str) -> int | None:
    """Parse a duration of a fixed length into nanoseconds. Return None if it has months or years."""
    duration = parse_duration(text)
    return None if duration is None or duration.months else duration.length_ns


def parse_xsd_duration_ns(text: str) -> int | None:
    """Parse the text of an xsd:dayTimeDuration into nanoseconds. It may be negative, and has no other spelling."""
    match = _ISO_PATTERN.fullmatch(text.removeprefix("-"))
    if match is None or any(match.group("years", "months", "w")):
        return None
    length_ns = _add_iso_fields(match).length_ns
    return -length_ns if text.startswith("-") else length_ns


def _add_iso_fields(match: re.Match[str]) -> Duration:
    fields = match.groupdict(default="0")
    length_ns = sum(int(fields[unit]) * _NS_BY_UNIT[unit] for unit in "wdhms") + int(fields["fraction"].ljust(9, "0"))
    return Duration(12 * int(fields["years"]) + int(fields["months"]), length_ns)
