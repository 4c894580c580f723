"""Finding the handled solutions that the calendar has ended and brought back while no broker was running.

A trigger with `HOURS(NOW()) >= 8` has the same solution every day. After a stop from one evening to the next morning,
the mark of yesterday's run would hide today's. The marks were right at the time of the last record, and the dataset has
not changed since. So it is enough to evaluate the WHERE clause at the start of each calendar period in between.
A time of day can end a solution at any moment, so a comparison with one is evaluated for each minute.
"""

from __future__ import annotations

from triplewire.broker.model import Row
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.spu.analysis.clock import CalendarPeriod, ComputedTimes
from triplewire.spu.calendar_periods import next_calendar_period_start_ns

from .trigger import Trigger

_MAX_PERIODS = 1500  # more than the minutes of a day, or the hours of a month


def find_lapsed_rows(trigger: Trigger, rows: set[Row], store: EmbeddedStore, since_ns: int, now_ns: int) -> set[Row]:
    """Return those `rows` that did not hold at some time between `since_ns` and `now_ns`. Hold the store's lock."""
    timing = trigger.update.analysis.time_dependence
    if not rows or timing is None:
        return set()
    periods = set(timing.calendar_periods)
    if ComputedTimes.TIMES_OF_DAY in timing.computed_times:
        periods.add(CalendarPeriod("minute", 0))
    if not periods:
        return set()
    query = trigger.update.narrow_query(trigger.to_solutions(rows), trigger.variables)
    lasting_rows = rows.copy()
    time_ns = since_ns
    for _ in range(_MAX_PERIODS):
        time_ns = min(next_calendar_period_start_ns(time_ns, period) for period in periods)
        if time_ns > now_ns or not lasting_rows:
            break
        lasting_rows.intersection_update(store.queries.evaluate_within_update_limits(query, time_ns))
    return rows - lasting_rows
