"""The parser of relative times in Grafana's spelling, such as `now-15m`, or `now-1d/d` for the start of yesterday.

The steps after `now` apply from left to right. Days and longer units follow the calendar, and so keep the time of day
when the clocks change. Rounding always goes down, and a week starts on Monday.
"""

from __future__ import annotations

import re
from calendar import monthrange
from datetime import UTC, datetime, time, timedelta

# In a URL, a + that is not escaped stands for a space.
_STEP_PATTERN = re.compile(r"([-+ ][0-9]{1,9}|/)([smhdwMy])")
_STEPS_PATTERN = re.compile(f"(?:{_STEP_PATTERN.pattern}){{0,8}}")
_SECONDS_BY_UNIT = {"s": 1, "m": 60, "h": 3600}
_DAYS_BY_UNIT = {"d": 1, "w": 7}
_MONTHS_BY_UNIT = {"M": 1, "y": 12}


def parse_relative_time(text: str, now: datetime, origin: str = "now") -> datetime | None:
    """Resolve a relative time in the zone of `now`. Return None for other text, or a year outside 1 to 9999.

    `origin` is the word that stands for `now` in the text.
    """
    if not text.startswith(origin) or not _STEPS_PATTERN.fullmatch(text, len(origin)):
        return None
    moment = now
    try:
        for operation, unit in _STEP_PATTERN.findall(text):
            moment = _round_down(moment, unit) if operation == "/" else _shift(moment, int(operation), unit)
    except (ValueError, OverflowError):
        return None
    return moment


def _shift(moment: datetime, count: int, unit: str) -> datetime:
    if unit in _SECONDS_BY_UNIT:
        shifted = moment.astimezone(UTC) + timedelta(seconds=count * _SECONDS_BY_UNIT[unit])
        return shifted.astimezone(moment.tzinfo)
    if unit in _DAYS_BY_UNIT:
        return moment + timedelta(days=count * _DAYS_BY_UNIT[unit])
    years, month_index = divmod(moment.month - 1 + count * _MONTHS_BY_UNIT[unit], 12)
    first_day = moment.replace(year=moment.year + years, month=month_index + 1, day=1)
    _, day_count = monthrange(first_day.year, first_day.month)
    return first_day.replace(day=min(moment.day, day_count))


def _round_down(moment: datetime, unit: str) -> datetime:
    if unit in _SECONDS_BY_UNIT:
        excess_s = (moment.minute * 60 + moment.second) % _SECONDS_BY_UNIT[unit]
        return _shift(moment.replace(microsecond=0), -excess_s, "s")
    day = moment.date()
    if unit == "w":
        day -= timedelta(days=day.weekday())
    elif unit == "M":
        day = day.replace(day=1)
    elif unit == "y":
        day = day.replace(month=1, day=1)
    return datetime.combine(day, time(), moment.tzinfo)
