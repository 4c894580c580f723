"""The parsers of times that need no pattern: ISO 8601, and the spellings that programs commonly write in its place.

The standard library is not exact enough: `fromisoformat` reads a fraction of a minute as a fraction of a second,
and drops nanoseconds. `time_patterns.py` has the parser for patterns such as `dd.MM.yyyy HH:mm`.
"""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from typing import NamedTuple

from .zones import MAX_OFFSET, parse_offset

MAX_CLOCK_SKEW = timedelta(minutes=5)  # a time that is further ahead comes from a wrong clock
OFFSET_REGEX = r"Z|[+-][0-9]{2}(?::?[0-5][0-9])?"

_ISO_PATTERN = re.compile(
    r"(?P<date>[0-9]{4}(?P<dash>-?)(?:[0-9]{2}(?P=dash)[0-9]{2}|W[0-9]{2}(?P=dash)[0-9]|(?P<ordinal>[0-9]{3})))"
    r"(?:T| (?=[0-9]{2}:?[0-9]{2}))"
    r"(?P<hour>[0-9]{2})(?:(?P<colon>:?)(?P<minute>[0-5][0-9])(?:(?P=colon)(?P<second>[0-5][0-9]))?)?"
    rf"(?:[.,](?P<fraction>[0-9]{{1,30}}))? ?(?P<offset>{OFFSET_REGEX})?",
    re.IGNORECASE | re.ASCII,
)
# The import's Spark engine accepts the same spellings (`clients/historic/execution/time_patterns.py`).
_COMMON_PATTERN = re.compile(
    r"(?P<year>[0-9]{4})(?P<separator>[-/])?(?P<month>(?(separator)[0-9]{1,2}|[0-9]{2}))"
    r"(?(separator)(?P=separator))(?P<day>(?(separator)[0-9]{1,2}|[0-9]{2}))"
    r"(?:(?:(?:[Tt]|,? +)(?P<hour>[0-9]{1,2}):(?P<minute>[0-9]{2})(?::(?P<second>[0-9]{2}))?"
    r"|[Tt](?P<basic_hour>[0-9]{2})(?P<basic_minute>[0-9]{2})(?P<basic_second>[0-9]{2}))"
    r"(?:(?(second)|(?(basic_second)|(?!)))[.,](?P<fraction>[0-9]{1,9}))?"  # only seconds have a fraction
    rf"(?: *(?P<offset>{OFFSET_REGEX}|z|UTC|GMT)(?:\[[A-Za-z/_+-]+\])?)?)?"  # Java appends the zone's name
)
_END_OF_DAY_PATTERN = re.compile(r"T24:00(?::00(?:\.0+)?)?(?:$|[Z+-])")  # which Python reads only from 3.14 on
UNICODE_SPACES = "\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u202f\u205f\u3000"
"""The spaces outside ASCII (category Zs). JavaScript writes U+202F before AM and PM."""
_PLAIN_SPACES = str.maketrans(dict.fromkeys(UNICODE_SPACES, " "))
_SECOND_NS = 10**9
_DAY = timedelta(days=1)


class ParsedTime(NamedTuple):
    """A time in whole seconds, with its offset if the text has one, and the nanoseconds after it."""

    moment: datetime
    nanoseconds: int = 0

    def format_as_xsd_datetime(self) -> str:
        """Format the time as an xsd:dateTime, with up to nine decimals."""
        text = self.moment.isoformat()
        decimals = f".{self.nanoseconds:09}".rstrip("0") if self.nanoseconds else ""
        return text[:19] + decimals + text[19:].replace("+00:00", "Z")

    def to_datetime(self) -> datetime:
        """Return the time with its fraction truncated to microseconds."""
        if not self.nanoseconds:
            return self.moment
        return self.moment + timedelta(0, 0, self.nanoseconds // 1000)


def normalize_spaces(text: str) -> str:
    """Replace each Unicode space in a time or its pattern with a plain one."""
    return text if text.isascii() else text.translate(_PLAIN_SPACES)


def build_time(
    day: tuple[int, int, int], clock: tuple[int, int, int], fraction: str | None, zone: timezone | None
) -> ParsedTime:
    """Combine a year, month and day with an hour, minute and second. 24:00 is the end of the day (ISO 8601, 4.3.8).

    Raises:
        ValueError, OverflowError: There is no such day or time of day.
    """
    nanoseconds = int(fraction[:9].ljust(9, "0")) if fraction else 0
    if clock == (24, 0, 0) and not nanoseconds:
        return ParsedTime(datetime(*day, tzinfo=zone) + _DAY)
    return ParsedTime(datetime(*day, *clock, tzinfo=zone), nanoseconds)


def parse_xsd_datetime(text: str, zone: tzinfo | None = UTC) -> datetime:
    """Parse the text of an xsd:dateTime, to the microsecond. A time without an offset is in `zone`, or else naive.

    Raises:
        ValueError: The text is no time, or its year is outside 1 to 9999.
    """
    if "T24" in text and _END_OF_DAY_PATTERN.search(text):
        start_of_day = datetime.fromisoformat(text.replace("T24", "T00"))
        is_last_day = start_of_day.date() == date.max
        moment = start_of_day + (_DAY - timedelta.resolution if is_last_day else _DAY)
    else:
        moment = datetime.fromisoformat(text)
    return moment if moment.tzinfo is not None else moment.replace(tzinfo=zone)


def parse_time_option(text: str) -> datetime:
    """Parse the time in an option or a URL parameter. The result is naive if the text has no offset.

    Raises:
        ValueError: The text is neither a time nor a date.
    """
    if parsed := parse_iso_datetime(text) or parse_common_datetime(text):
        return parsed.to_datetime()
    return datetime.fromisoformat(text)  # the rarer forms of a date, such as 2026-W19


def parse_common_datetime(
    text: str, max_offset: timedelta = MAX_OFFSET, *, needs_time_of_day: bool = False
) -> ParsedTime | None:
    """Parse a time such as `2026-05-04T10:00Z`, `2026/5/4 9:00:00 UTC` or `20260504`. Return None for other text."""
    match = _COMMON_PATTERN.fullmatch(normalize_spaces(text))
    if match is None:
        return None
    year, _, month, day, hour, minute, second, *basic_clock, fraction, offset = match.groups()
    if hour is None:
        hour, minute, second = basic_clock
    if hour is None and needs_time_of_day:
        return None
    try:
        zone = parse_offset(offset, max_offset) if offset else None
        clock = int(hour or 0), int(minute or 0), int(second or 0)
        return build_time((int(year), int(month), int(day)), clock, fraction, zone)
    except (ValueError, OverflowError):
        return None


def parse_iso_datetime(text: str) -> ParsedTime | None:
    """Parse a date with a time of day in the extended or the basic form of ISO 8601. Return None for any other text."""
    match = _ISO_PATTERN.fullmatch(text)
    if match is None:
        return None
    # The fraction belongs to the last unit that is written.
    unit_s = 1 if match["second"] else 60 if match["minute"] else 3600
    attoseconds = int((match["fraction"] or "")[:18].ljust(18, "0")) * unit_s
    seconds, nanoseconds = divmod(attoseconds // _SECOND_NS, _SECOND_NS)
    time_of_day = timedelta(
        hours=int(match["hour"]), minutes=int(match["minute"] or 0), seconds=int(match["second"] or 0) + seconds
    )
    if time_of_day > _DAY or (time_of_day == _DAY and attoseconds):  # 24:00 is the end of the day
        return None
    try:
        zone = parse_offset(match["offset"]) if match["offset"] else None
        midnight = datetime.combine(_parse_iso_date(match), time(), zone)
        return ParsedTime(midnight + time_of_day, nanoseconds)
    except (ValueError, OverflowError):
        return None


def _parse_iso_date(match: re.Match[str]) -> date:
    if match["ordinal"] is None:
        return date.fromisoformat(match["date"].upper())
    new_year = date(int(match["date"][:4]), 1, 1)
    day = new_year + timedelta(days=int(match["ordinal"]) - 1)
    if day.year != new_year.year:
        raise ValueError("the year has no such day")
    return day
