"""The arithmetic of comparisons between NOW() and times that a query computes from its data.

Such a comparison is solved for NOW(), which gives a signed sum of *summands*: one time, and any number of durations.

    NOW() - ?seen > ?timeout        flips when NOW() is  + ?seen + ?timeout

Usually the sum is exact. Otherwise `list_deadlines` gives several candidates, among which are all real flips.

If the time is a time of day, the comparison is one with `xsd:time(NOW())`. It then flips on every day: when the sum is
reached, when a time of day wraps around at midnight, and when the offset of the zone changes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from triplewire.broker.model import Term
from triplewire.broker.sparql.expressions.times import (
    list_instants,
    parse_exact_timestamp,
    parse_fixed_duration,
    parse_time_of_day,
)
from triplewire.broker.sparql.expressions.zones import read_zone
from triplewire.broker.values.xsd_durations import read_duration
from triplewire.spu.analysis.clock import CalendarPeriod

from .calendar_periods import find_utc_offset_ns, next_calendar_period_start_ns
from .deadlines import NS_PER_SECOND

_NS_PER_DAY = 86_400 * NS_PER_SECOND
_DAYS_PER_MONTH = 365.2425 / 12
_MAX_MONTHS_ERROR_DAYS = 5  # by which any number of months, cut off at a month's end, differs from the mean


class Summand(NamedTuple):
    """A column of a row, whose value is added if `sign` is 1, and subtracted if it is -1.

    With the sign 0, the column has the zone to which the sum of NOW() and the earlier summands is adjusted.
    """

    sign: int
    column: int


def list_deadlines(summands: Sequence[Summand], row: Sequence[Term | None], after_ns: int) -> Sequence[int]:
    """List the times at which a comparison can flip for a row. It has none if its operands have the wrong types.

    The summands that the comparison adds to NOW() must come first, in the order in which it does so. Of the
    times that recur, only the next ones after `after_ns` are listed.
    """
    equal_at_ns = time_count = 0
    for sign, column in summands:
        value_ns = parse_exact_timestamp(row[column])
        if value_ns is not None:
            time_count += sign
        elif (value_ns := parse_fixed_duration(row[column])) is None:
            return _list_daily_deadlines(summands, row, after_ns) or _list_candidates(summands, row)
        equal_at_ns += sign * value_ns
    return (equal_at_ns, equal_at_ns + 1) if time_count == 1 else ()


def _list_daily_deadlines(summands: Sequence[Summand], row: Sequence[Term | None], after_ns: int) -> list[int]:
    """List the next deadlines of a comparison with the time of day. A row without a time of day has none."""
    period = CalendarPeriod("day", 0)
    total_ns = offset_ns = time_count = 0
    flips_ns = [0]
    for sign, column in summands:
        term = row[column]
        if not sign:
            if (zone := read_zone(term)) is None:
                return []
            period = CalendarPeriod("day", -total_ns, zone, -total_ns)
            offset_ns = find_utc_offset_ns(zone, (after_ns - total_ns) // NS_PER_SECOND)
            flips_ns.clear()
        elif (duration := read_duration(term)) is not None:
            total_ns += sign * int(duration.seconds * NS_PER_SECOND)
        elif (time_ns := parse_time_of_day(term, offset_ns)) is not None:
            time_count += 1
            total_ns += sign * time_ns
        else:
            return []
        if time_count != 1:  # the sum so far may be a time of day, which wraps around
            flips_ns.append(total_ns - offset_ns)
    if not time_count:
        return []
    # A further time may wrap around in a zone of its own, whose offset is a number of minutes.
    cycle_ns = _NS_PER_DAY if time_count == 1 else 60 * NS_PER_SECOND
    errors_ns = range(1 - len(summands), len(summands) + 1)  # each summand is cut off at nanoseconds
    first_ns = after_ns + 1
    deadlines = [
        first_ns + (flip + error - first_ns) % cycle_ns for flip in (*flips_ns, total_ns) for error in errors_ns
    ]
    return [*deadlines, next_calendar_period_start_ns(after_ns, period)]


def _list_candidates(summands: Sequence[Summand], row: Sequence[Term | None]) -> list[int]:
    """List the deadlines for parts of nanoseconds, and for months.

    Months move a time by whole days, so they leave only the day of the flip open. But NOW() plus a month can also jump
    at midnight, because the last days of a long month all lead to the last day of a short one.
    """
    total_ns = days = uncertain_days = time_count = 0
    midnights_ns = []
    for sign, column in summands:
        term = row[column]
        if (duration := read_duration(term)) is not None:
            if duration.months:
                midnights_ns.append(total_ns)
                days += sign * round(duration.months * _DAYS_PER_MONTH)
                uncertain_days += _MAX_MONTHS_ERROR_DAYS
            total_ns += sign * int(duration.seconds * NS_PER_SECOND)
        elif term is not None and (instants := list_instants(term)):
            time_count += sign
            total_ns += sign * instants[0]
        else:
            return []
    if time_count != 1:
        return []
    deadlines: list[int] = []
    for day in range(days - uncertain_days, days + uncertain_days + 1):
        equal_at_ns = total_ns + day * _NS_PER_DAY
        # Each summand is cut off at nanoseconds.
        deadlines += range(equal_at_ns - len(summands) + 1, equal_at_ns + len(summands) + 1)
        deadlines += [equal_at_ns - (equal_at_ns - midnight_ns) % _NS_PER_DAY for midnight_ns in midnights_ns]
    return deadlines
