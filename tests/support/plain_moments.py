"""Reference timestamp parser in pure Python, following `clients/historic/plan.py` and Spark's date patterns."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo

from triplewire.clients.historic.execution.time_patterns import make_leading_zeros_optional
from triplewire.clients.historic.plan import RowRejectionReason

from .plain_terms import SPACE, RowRejected

if TYPE_CHECKING:
    from triplewire.clients.historic.plan import TimeFormat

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
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
# Spark's letters: how many digits for one letter of them, and for as many as stand there.
_LETTERS = re.compile(r"'(?P<quoted>(?:[^']|'')*)'|(?P<letter>[A-Za-z])(?P=letter)*|(?P<other>[^A-Za-z'])")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def moment(value: object, reading: TimeFormat) -> str:
    """Parse a timestamp into a canonical xsd:dateTime in UTC."""
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise RowRejected(
            RowRejectionReason.IMPOSSIBLE_TIME if isinstance(value, bool) else RowRejectionReason.NOT_A_VALUE
        )
    text = value.strip(SPACE) if isinstance(value, str) else _plain(value)
    for format_ in reading.formats or ("",):
        found = _parse_timestamp(text, format_, reading.zone, reading.first_year)
        if found is not None:
            return _written(found)
    raise RowRejected(RowRejectionReason.IMPOSSIBLE_TIME)


def _plain(value: float) -> str:
    try:
        return f"{Decimal(repr(value)):f}"
    except (ValueError, ArithmeticError):
        raise RowRejected(RowRejectionReason.IMPOSSIBLE_TIME) from None


def _parse_timestamp(text: str, format_: str, zone: str, first_year: int) -> datetime | None:
    try:
        if format_ in _UNITS:
            return _parse_epoch(text, format_)
        patterns = _ISO if not format_ else [_compile_date_pattern(make_leading_zeros_optional(format_))]
        found = next((match for pattern in patterns if (match := pattern.fullmatch(text))), None)
        return None if found is None else _build_datetime(found.groupdict(), zone, first_year)
    except (ValueError, OverflowError):
        return None


def _parse_epoch(text: str, format_: str) -> datetime | None:
    found = re.fullmatch(r"(-?)([0-9]+)(?:\.([0-9]+))?", text)
    if found is None or (format_ != "epoch_s" and found[3] is not None) or len(found[2]) > 19:
        return None
    nanos = int(found[2] + (found[3] or "")[:9].ljust(9, "0"))
    # A time beyond the year 9999 must have been counted in a smaller unit.
    for unit in range(_UNITS.index(format_), 4):
        if int(found[2]) < 253_402_300_800 * 1000**unit:
            micros = nanos // 1000 ** (unit + 1)
            break
    else:
        return None
    return _EPOCH + timedelta(microseconds=-micros if found[1] else micros)


def _build_datetime(fields: dict[str, str | None], zone: str, first_year: int) -> datetime | None:
    year = fields["y"] or "1970"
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
    if offset is not None:
        return local.replace(tzinfo=_parse_utc_offset(offset)).astimezone(UTC)
    if not zone:
        return local
    placed = local.replace(tzinfo=ZoneInfo(zone)).astimezone(UTC)
    # A time in the hour skipped by daylight saving does not survive a round trip.
    is_real = placed.astimezone(ZoneInfo(zone)).replace(tzinfo=None) == local
    return placed if is_real else None


def _parse_month(text: str) -> int:
    return int(text) if text.isdigit() else _MONTHS.index(text.lower()[:3]) + 1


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


def _compile_date_pattern(format_: str) -> re.Pattern[str]:
    return re.compile("".join(_translate_pattern_token(found) for found in _LETTERS.finditer(format_)), re.IGNORECASE)


def _translate_pattern_token(found: re.Match[str]) -> str:
    if found["quoted"] is not None:
        return re.escape(found["quoted"].replace("''", "'") or "'")
    letter, count = found["letter"], len(found.group())
    if letter is None:
        return re.escape(found.group())
    if letter in "yu":
        return "(?P<y>[0-9]{2})" if count == 2 else "(?P<y>[0-9]{4})"
    if letter == "M" and count > 2:
        return f"(?P<M>{'|'.join(_MONTHS)})"
    if letter in "MdHhms":
        return f"(?P<{letter}>[0-9]{{{1 if count == 1 else count},2}})"
    if letter == "S":
        return f"(?P<S>[0-9]{{{count}}})"
    if letter == "a":
        return "(?P<a>am|pm)"
    if letter in "Xx":
        zulu = "Z|" if letter == "X" else ""
        minutes = {1: "(?:[0-9]{2})?", 2: "[0-9]{2}", 3: ":[0-9]{2}"}[count]
        return f"(?P<X>{zulu}[+-][0-9]{{2}}{minutes})"
    raise NotImplementedError(f"the pattern letter {letter}")


def _written(found: datetime) -> str:
    fraction = f".{found.microsecond:06d}".rstrip("0").rstrip(".")
    zone = "Z" if found.tzinfo is not None else ""
    return f"{found.replace(tzinfo=None, microsecond=0).isoformat()}{fraction}{zone}"
