"""The spans of a meter, each of which leads from one reading to the next.

Most meters only rise, and then the use of a span is the difference of its readings. The rule (`meter_rule`) is needed
only for a batch of readings that has a fall, or is near one.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from operator import sub
from typing import NamedTuple

from triplewire.broker.history.points import MAX_TIME_US

from .meter_rule import MeterRule
from .number_reader import NumberReader

READINGS_PER_BATCH = 20_000


class Spans(NamedTuple):
    """Consecutive spans of a meter. The span at an index ends at the time at that index, so the first one is empty.

    `resets` and `ignored` have the ascending indexes of the spans that are a reset, or end with an ignored reading.
    """

    times: list[int]
    numbers: list[float]
    increases: list[float]
    differences: list[float]
    resets: list[int]
    ignored: list[int]

    def ignore_fall_across(self, present_us: int) -> None:
        """Zero the span across `present_us` if it is a fall. Its future reading is an old one from a wrong clock."""
        index = bisect_right(self.times, present_us)
        if 0 < index < len(self.times) and self.differences[index] < 0:
            self.increases[index] = self.differences[index] = 0.0
            if index in self.resets:
                self.resets.remove(index)


def read_plain_spans(reader: NumberReader, series_range: tuple[int, int, int]) -> Iterator[Spans]:
    """Yield batches of spans that cover at least a range, with each fall as a correction.

    Each batch starts at the last reading of the previous one.
    """
    series_id, start_us, end_us = series_range
    readings = reader.list_last(series_id, start_us + 1, 1)
    position_us = start_us
    while position_us < end_us:
        batch = reader.list_first(series_id, position_us + 1, end_us, READINGS_PER_BATCH)
        is_last = len(batch) < READINGS_PER_BATCH
        readings += batch
        if not readings:
            return
        if is_last:
            readings += reader.list_first(series_id, end_us, MAX_TIME_US, 1)
        times = [time_us for time_us, _ in readings]
        numbers = [number for _, number in readings]
        differences = [0.0, *map(sub, numbers[1:], numbers)]
        yield Spans(times, numbers, differences, differences, [], [])
        readings = readings[-1:]
        position_us = end_us if is_last else times[-1]


def read_judged_spans(
    reader: NumberReader,
    series_range: tuple[int, int, int],
    *,
    restarts: bool | None,
    fill: bool,
    counts_ignored: bool = True,
) -> Iterator[Spans]:
    """Yield the batches of `read_plain_spans`, with the use that the rule finds.

    With `fill`, the use across ignored readings is prorated over their spans, if they are within the reach of a
    dropout. Otherwise it belongs to the last. Without `counts_ignored`, `Spans.ignored` may be incomplete.
    """
    rule = MeterRule(reader, series_range[0], restarts)
    is_start_accepted = False
    for spans in read_plain_spans(reader, series_range):
        times, numbers = spans.times, spans.numbers
        if rule.has_only_rises(times, numbers, is_start_accepted=is_start_accepted, counts_ignored=counts_ignored):
            is_start_accepted = is_start_accepted or numbers[0] < numbers[-1]
            yield spans
        else:
            is_start_accepted = False
            yield _apply_rule(rule, spans, fill=fill)


def _apply_rule(rule: MeterRule, spans: Spans, *, fill: bool) -> Spans:
    times = spans.times
    window, verdicts = rule.judge(times, spans.numbers)
    offset = window.find_reading(times[0])
    increases, resets, ignored = spans.differences.copy(), [], set[int]()
    for earlier, later, use, is_reset in verdicts:
        # A verdict can start before the batch, and end after it.
        first, last = max(earlier + 1 - offset, 1), later - offset
        end = min(last + 1, len(times))
        ignored.update(range(first, min(last, end)))
        if fill and later > earlier + 1 and rule.is_within_reach(window, earlier, later):
            duration_us = window.times[later] - window.times[earlier]
            shares = [use * ((time_us - window.times[earlier]) / duration_us) for time_us in times[first - 1 : end]]
            increases[first:end] = map(sub, shares[1:], shares)
        else:
            increases[first:end] = [0.0] * (end - first)
            if last < end:
                increases[last] = use
        if is_reset and last < end:
            resets.append(last)
    return spans._replace(increases=increases, resets=resets, ignored=sorted(ignored))
