"""Settles the order of day, month and year, and the century, from all dates of a file and from its header.

An order is *proved* if the header states it, if only that order gives existing dates, if only that order lets the rows
run on through midnight, or if only that order sorts the rows, and they are not merely sorted as texts.
No locale combines semicolons or decimal commas with dates such as 05.01.2026 that have the month first. That
convention settles only what the rows leave open. For dates with points, the rows never prove that the month is first.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, date, datetime
from itertools import pairwise
from typing import Any, Final

from .draft_doubts import DATE_ORDER_SUBJECT, Answer, Doubt

_DATE_FIELDS_REGEX: Final = re.compile(r"([0-9]{1,2})[-./]([0-9]{1,2})[-./]([0-9]{2,4})")
_ORDER_IN_HEADER_REGEX: Final = re.compile(r"(?i)(?<![a-z])([dmy])\1*[-./]([dmy])\2*[-./]([dmy])\3*(?![a-z])")
_HOUR_REGEX: Final = re.compile(r"[T, ]+(?P<hour>[0-9]{1,2})[0-9:.,]*\s*(?:(?P<half>[AaPp])[Mm])?")
_NAME_BY_ORDER: Final = {"dmy": "day first", "mdy": "month first", "ymd": "year first"}


@dataclass(frozen=True, slots=True)
class DateOrder:
    """An order of the fields of a date, such as `dmy`, and the doubt if the file does not prove that order."""

    fields: str
    doubt: Doubt | None = None


def choose_first_year() -> int:
    """Return the start of the hundred years in which two-digit years are assumed to be. They end next year."""
    return datetime.now(UTC).year - 98


def settle_date_order(
    cells: Iterable[str], header: str, *, has_points: bool, seems_american: bool, seems_european: bool
) -> DateOrder:
    """Choose the order of the fields in some dates, each of which may be followed by a time of day.

    If the file proves no order, the result has a doubt. Its order is then the one with the smallest gaps, and among
    equals day first, unless the file `seems_american`.
    """
    hours_by_date = _collect_hours(cells)
    preference = ("mdy", "dmy", "ymd") if seems_american else _NAME_BY_ORDER
    days = {order: _read_dates(hours_by_date, order) for order in preference}
    most = max(map(len, days.values()))
    orders = [order for order in days if len(days[order]) == most]
    stated = _ORDER_IN_HEADER_REGEX.search(header)
    if stated and (order := "".join(stated.groups()).lower()) in orders:
        return DateOrder(order)
    may_be_day_first = has_points and "dmy" in orders
    orders = [order for order in orders if _runs_through_midnight(days[order], hours_by_date)] or orders
    if not _is_sorted(list(hours_by_date)):
        orders = [order for order in orders if _is_sorted(list(days[order].values()))] or orders
    if has_points and seems_european and "dmy" in orders and "mdy" in orders:
        orders.remove("mdy")
    # 01.02. and 01.03. are more often monthly readings than days in January.
    is_monthly = has_points and not seems_american and len({text.partition(".")[0] for text in hours_by_date}) == 1
    best, *rivals = orders if is_monthly else sorted(orders, key=lambda order: _find_largest_gap(days[order].values()))
    other = {"dmy": "mdy", "mdy": "dmy"}.get(best)
    if other is not None and days[other].keys() - days[best].keys():
        rivals.append(other)  # The file mixes both orders.
    elif may_be_day_first and best == "mdy":
        rivals.append("dmy")
    return DateOrder(best, _build_doubt({order: days[order] for order in (best, *rivals)}))


def _collect_hours(cells: Iterable[str]) -> dict[str, set[int]]:
    """Return the hours of each date, in the order of the file."""
    hours_by_date: dict[str, set[int]] = {}
    for cell in cells:
        if match := _DATE_FIELDS_REGEX.match(cell):
            hours = hours_by_date.setdefault(match[0], set())
            if clock := _HOUR_REGEX.match(cell, match.end()):
                hour, half = int(clock["hour"]), (clock["half"] or "").lower()
                hours.add(hour % 12 + 12 * (half == "p") if half else hour)
    return hours_by_date


def _read_dates(texts: Iterable[str], order: str) -> dict[str, date]:
    """Return the dates that exist in an order."""
    dates = {}
    first_year = choose_first_year()
    for text in texts:
        fields = re.split("[-./]", text)
        year, month, day = (int(fields[order.index(field)]) for field in "ymd")
        if len(fields[order.index("y")]) > 1:
            with suppress(ValueError):
                dates[text] = date(year if year > 99 else first_year + (year - first_year) % 100, month, day)
    return dates


def _runs_through_midnight(dates: Mapping[str, date], hours_by_date: Mapping[str, set[int]]) -> bool:
    """Return whether all days follow each other, and a night has no longer pause than the days around it."""
    texts = sorted(dates, key=dates.__getitem__)
    if _find_largest_gap(dates.values()) != 1:
        return False
    if len(texts) == 12 and all(day.month == 1 for day in dates.values()):
        return False  # These can be a typical day of each month.
    for earlier, later in pairwise(sorted(hours_by_date[text]) for text in texts):
        steps = [second - first for hours in (earlier, later) for first, second in pairwise(hours)]
        if earlier and later and 24 - earlier[-1] + later[0] <= max(steps, default=1):
            return True
    return False


def _is_sorted(values: Sequence[Any]) -> bool:
    return list(values) in (sorted(values), sorted(values, reverse=True))


def _find_largest_gap(dates: Iterable[date]) -> int:
    return max(((later - earlier).days for earlier, later in pairwise(sorted(dates))), default=0)


def _build_doubt(dates_by_order: Mapping[str, Mapping[str, date]]) -> Doubt | None:
    """Return a doubt with the first date that the orders read differently, or None if there is no such date."""
    for text in next(iter(dates_by_order.values())):
        readings = {order: dates[text] for order, dates in dates_by_order.items() if text in dates}
        if len(set(readings.values())) > 1:
            answers = (
                Answer(
                    f"{day.day} {day:%B %Y}, {_NAME_BY_ORDER[order]}", {"date_order": order}, ("--date-order", order)
                )
                for order, day in readings.items()
            )
            return Doubt(DATE_ORDER_SUBJECT, f"the date {text} can be", tuple(answers))
    return None
