"""Parses times as `plan.TimeFormat` specifies, with Spark's datetime patterns."""

from __future__ import annotations

import math
import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from functools import lru_cache
from zoneinfo import ZoneInfo

from triplewire.broker.values.namespaces import XSD
from triplewire.clients.historic.errors import SparkRequired
from triplewire.clients.historic.execution.time_patterns import make_leading_zeros_optional
from triplewire.clients.historic.plan import RowRejectionReason, TimeFormat

from .terms import SPACE, RowRejected, TypedText, canonicalize_decimal

_JAVA_ZONE = r"(?:\[[A-Za-z/_+-]+\])?"
_ZONE = rf"(?: *(?P<X>Z|z|UTC|GMT|[+-][0-9]{{2}}(?::?[0-9]{{2}})?){_JAVA_ZONE})?"
_DATES = (
    "(?P<y>[0-9]{4})-(?P<M>[0-9]{1,2})-(?P<d>[0-9]{1,2})",
    "(?P<y>[0-9]{4})/(?P<M>[0-9]{1,2})/(?P<d>[0-9]{1,2})",
    "(?P<y>[0-9]{4})(?P<M>[0-9]{2})(?P<d>[0-9]{2})",
)
_TIMES = (
    rf"(?:[Tt]| +)(?P<H>[0-9]{{1,2}}):(?P<m>[0-9]{{2}})(?::(?P<s>[0-9]{{2}})(?:[.,](?P<S>[0-9]{{1,9}}))?)?{_ZONE}",
    rf"[Tt](?P<H>[0-9]{{2}})(?P<m>[0-9]{{2}})(?P<s>[0-9]{{2}})(?:[.,](?P<S>[0-9]{{1,9}}))?{_ZONE}",
    "",
)
_ISO = [re.compile(date + time) for date in _DATES for time in _TIMES]
_UNITS = ("epoch_s", "epoch_ms", "epoch_us", "epoch_ns")
_MONTHS = (
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
)
_SHORT_MONTHS = tuple(name[:3] for name in _MONTHS)
_PATTERN_TOKEN_REGEX = re.compile(r"'(?P<quoted>(?:[^']|'')*)'|(?P<letter>[A-Za-z])(?P=letter)*|(?P<other>[^A-Za-z'])")
_OFFSET_REGEX = re.compile(r"[+-][0-9]{2}(?::?[0-9]{2})?")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def parse_time(value: object, time_format: TimeFormat, *, is_second_hour: bool = False) -> str:
    """Parse a time into a canonical xsd:dateTime in UTC.

    `is_second_hour` selects the second occurrence of an hour that repeats when daylight saving time ends.

    Raises:
        RowRejected: The value is not a time in this format, or does not exist in the zone.
        SparkRequired: A pattern has a letter that only Spark knows.
    """
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise RowRejected(
            RowRejectionReason.IMPOSSIBLE_TIME if isinstance(value, bool) else RowRejectionReason.NOT_A_VALUE
        )
    if isinstance(value, float) and not math.isfinite(value):
        raise RowRejected(RowRejectionReason.IMPOSSIBLE_TIME)
    if isinstance(value, TypedText) and value.datatype in (f"{XSD}date", f"{XSD}dateTime"):
        time_format = replace(time_format, formats=())
    text = value if isinstance(value, str) else canonicalize_decimal(f"{Decimal(repr(value)):f}")
    return _convert_to_utc_text(text, time_format, is_second_hour)


@lru_cache(maxsize=1024)  # All observations of a row have the same time.
def _convert_to_utc_text(text: str, time_format: TimeFormat, is_second_hour: bool) -> str:
    time = read_clock(text, time_format)
    try:
        if time is not None and time.tzinfo is None and time_format.zone:
            time = _place_in_zone(time.replace(fold=is_second_hour), find_zone(time_format.zone))
        if time is not None:
            return format_date_time(time if time.tzinfo is None else time.astimezone(UTC))
    except OverflowError:
        pass
    raise RowRejected(RowRejectionReason.IMPOSSIBLE_TIME)


def read_clock(text: str, time_format: TimeFormat) -> datetime | None:
    """Parse a text with the first format that fits, or return None. Without an offset, the result is naive."""
    text = text.strip(SPACE)
    for format_ in time_format.formats or ("",):
        if (time := _parse_with_format(text, format_, time_format.first_year)) is not None:
            return time
    return None


@lru_cache(maxsize=256)
def find_zone(name: str) -> tzinfo | None:
    """Return the zone with an IANA name or an offset, or None if there is no such zone."""
    try:
        return _parse_utc_offset(name) if name == "Z" or _OFFSET_REGEX.fullmatch(name) else ZoneInfo(name)
    except (LookupError, ValueError, OSError):
        return None


def _place_in_zone(wall_time: datetime, zone: tzinfo | None) -> datetime | None:
    if zone is None:
        return None
    instant = wall_time.replace(tzinfo=zone).astimezone(UTC)
    # A time in the hour skipped by daylight saving does not survive a round trip.
    return instant if instant.astimezone(zone).replace(tzinfo=None) == wall_time else None


def _parse_with_format(text: str, format_: str, first_year: int) -> datetime | None:
    try:
        if format_ in _UNITS:
            return _parse_epoch(text, format_)
        patterns = [_compile_date_pattern(format_)] if format_ else _ISO
        match = next(filter(None, (pattern.fullmatch(text) for pattern in patterns)), None)
        return None if match is None else _build_datetime(match.groupdict(), first_year)
    except (ValueError, OverflowError):
        return None


def _parse_epoch(text: str, format_: str) -> datetime | None:
    match = re.fullmatch(r"(-?)([0-9]+)(?:\.([0-9]+))?", text)
    if match is None or (format_ != "epoch_s" and match[3] is not None) or len(match[2]) > 19:
        return None
    nanos = int(match[2] + (match[3] or "")[:9].ljust(9, "0"))
    # A time beyond the year 9999 must have been counted in a smaller unit.
    for unit in range(_UNITS.index(format_), 4):
        if int(match[2]) < 253_402_300_800 * 1000**unit:
            micros = nanos // 1000 ** (unit + 1)
            break
    else:
        return None
    return _EPOCH + timedelta(microseconds=-micros if match[1] else micros)


def _build_datetime(fields: dict[str, str | None], first_year: int) -> datetime:
    year = fields.get("y") or "1970"
    rest = (fields.get("m"), fields.get("s"), fields.get("S"))
    is_end = fields.get("H") == "24" and not any(int(part or 0) for part in rest)
    if is_end:
        fields = {**fields, "H": "0"}
    local = (
        timedelta(days=is_end)
        + datetime(  # noqa: DTZ001 the zone comes next
            first_year + (int(year) - first_year) % 100 if len(year) == 2 else int(year),
            _parse_month(fields.get("M") or "1"),
            int(fields.get("d") or 1),
            _parse_hour(fields),
            int(fields.get("m") or 0),
            int(fields.get("s") or 0),
            int((fields.get("S") or "0")[:6].ljust(6, "0")),
        )
    )
    offset = fields.get("X")
    return local if offset is None else local.replace(tzinfo=_parse_utc_offset(offset))


def _parse_month(text: str) -> int:
    return int(text) if text.isdigit() else _SHORT_MONTHS.index(text.lower()[:3]) + 1


def _parse_hour(fields: dict[str, str | None]) -> int:
    if fields.get("h") is None:
        return int(fields.get("H") or 0)
    hour = int(fields["h"] or 0)
    if not 1 <= hour <= 12:
        raise ValueError(hour)
    return hour % 12 + (12 if (fields.get("a") or "am").lower() == "pm" else 0)


def _parse_utc_offset(text: str) -> timezone:
    if text in ("Z", "z", "UTC", "GMT"):
        return UTC
    digits = text[1:].replace(":", "").ljust(4, "0")
    minutes = int(digits[:2]) * 60 + int(digits[2:])
    if int(digits[2:]) > 59 or minutes > 14 * 60:
        raise ValueError(text)
    return timezone(timedelta(minutes=-minutes if text[0] == "-" else minutes))


@lru_cache(maxsize=64)
def _compile_date_pattern(format_: str) -> re.Pattern[str]:
    tokens = _PATTERN_TOKEN_REGEX.finditer(make_leading_zeros_optional(format_))
    try:
        return re.compile("".join(map(_translate_pattern_token, tokens)), re.IGNORECASE)
    except re.error:
        raise SparkRequired(f"only Spark can read the time format {format_!r}, which repeats a field") from None


def _translate_pattern_token(match: re.Match[str]) -> str:
    if match["quoted"] is not None:
        return re.escape(match["quoted"].replace("''", "'") or "'")
    letter, count = match["letter"], len(match.group())
    if letter is None:
        return re.escape(match.group())
    if letter in "yu":
        return "(?P<y>[0-9]{2})" if count == 2 else "(?P<y>[0-9]{4})"
    if letter == "M" and count > 2:
        return f"(?P<M>{'|'.join(_SHORT_MONTHS if count == 3 else _MONTHS)})"
    if letter in "MdHhms":
        return f"(?P<{letter}>[0-9]{{{1 if count == 1 else count},2}})"
    if letter == "S":
        return f"(?P<S>[0-9]{{1,{count}}})"
    if letter == "a":
        return "(?P<a>am|pm)"
    if letter in "Xx" and count <= 3:
        zulu = "Z|" if letter == "X" else ""
        minutes = {1: "(?:[0-9]{2})?", 2: "[0-9]{2}", 3: ":[0-9]{2}"}[count]
        return f"(?P<X>{zulu}[+-][0-9]{{2}}{minutes})"
    raise SparkRequired(f"only Spark can read {match.group()} in a time format")


def format_date_time(time: datetime) -> str:
    """Format a time in UTC, or a time without a zone, as a canonical xsd:dateTime."""
    fraction = f".{time.microsecond:06d}".rstrip("0").rstrip(".")
    zone = "Z" if time.tzinfo is not None else ""
    return f"{time.replace(tzinfo=None, microsecond=0).isoformat()}{fraction}{zone}"
