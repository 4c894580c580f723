"""The aggregates of a meter in each interval, which are sums of its spans (`meter_spans`).

A span belongs to the interval that has its last microsecond. So a reading at midnight completes the day before. With
`fill`, a span is instead prorated by time over the intervals that it covers.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator

from triplewire.broker.history.points import MAX_TIME_US

from .exact_sums import round_use
from .meter_spans import Spans
from .summaries import Summary

METER_AGGREGATES = frozenset({"increase", "difference", "rate", "resets", "ignored"})
_NO_ROW = (MAX_TIME_US, Summary())


def summarize_spans(
    batches: Iterable[Spans],
    find_interval: Callable[[int], tuple[int, int]],
    start_us: int,
    end_us: int,
    shared_until_us: int,
) -> Iterator[tuple[int, Summary]]:
    """Yield the start and the `METER_AGGREGATES` of each interval that has a reading or a part of a span.

    Only the spans that end by `shared_until_us` are prorated. The aggregates are None in an interval that has nothing
    but the newest reading.
    """
    row_start_us, row = None, Summary()
    for spans in batches:
        times = spans.times
        position_us = max(start_us, times[0])
        while position_us <= times[-1]:
            first = bisect_right(times, position_us)
            if times[first - 1] < position_us and times[first] > shared_until_us:
                position_us = times[first] - 1
            if position_us >= end_us:
                break
            interval_start_us, interval_end_us = find_interval(position_us)
            if interval_start_us != row_start_us:
                if row_start_us is not None:
                    yield row_start_us, row
                row_start_us, row = interval_start_us, Summary()
            if first < len(times):
                _add_spans(row, spans, first, (position_us, min(interval_end_us, end_us)), shared_until_us)
            position_us = interval_end_us
    if row_start_us is not None:
        yield row_start_us, row


def _add_spans(row: Summary, spans: Spans, first: int, bounds: tuple[int, int], shared_until_us: int) -> None:
    """Add the spans between two times to a row. `first` is the index of the first span that ends after the start."""
    times, numbers, increases, differences, resets, ignored = spans
    start_us, end_us = bounds
    end = bisect_right(times, end_us, first)
    row.resets = (row.resets or 0) + (bisect_left(resets, end) - bisect_left(resets, first) if resets else 0)
    row.ignored = (row.ignored or 0) + (bisect_left(ignored, end) - bisect_left(ignored, first) if ignored else 0)
    cut_spans = []
    if times[first - 1] < start_us and times[first] <= shared_until_us:
        cut_spans.append(first)
        first += 1
    if times[end - 1] < end_us and first <= end < len(times) and times[end] <= shared_until_us:
        cut_spans.append(end)
    reading = max(abs(numbers[first - 1]), abs(numbers[end - 1]))
    is_plain = increases is differences and row.increase == row.difference
    row.increase = round_use(sum(increases[first:end], row.increase or 0.0), reading)
    if is_plain:
        row.difference = row.increase
    else:
        row.difference = round_use(sum(differences[first:end], row.difference or 0.0), reading)
    if first < end:
        row.elapsed_us += times[end - 1] - times[first - 1]
    for index in cut_spans:
        overlap_us = min(times[index], end_us) - max(times[index - 1], start_us)
        duration_us = times[index] - times[index - 1]
        row.elapsed_us += overlap_us
        row.increase += increases[index] * overlap_us / duration_us
        row.difference += differences[index] * overlap_us / duration_us


def merge_summaries(
    meter_rows: Iterator[tuple[int, Summary]], other_rows: Iterator[tuple[int, Summary]], *, assumes_no_use: bool
) -> Iterator[tuple[int, Summary]]:
    """Join a meter's aggregates with the other aggregates of the same intervals.

    With `assumes_no_use`, the meter's use and counts are 0 in an interval that has a number but no span.
    """
    meter_us, meter = next(meter_rows, _NO_ROW)
    other_us, other = next(other_rows, _NO_ROW)
    while (time_us := min(meter_us, other_us)) < MAX_TIME_US:
        row = other if other_us == time_us else meter
        if meter_us == other_us:
            row.increase = meter.increase
            row.difference = meter.difference
            row.elapsed_us = meter.elapsed_us
            row.resets = meter.resets
            row.ignored = meter.ignored
        if row.resets is None and assumes_no_use and (meter_us == time_us or row.sum is not None):
            row.increase = row.difference = 0.0
            row.resets = row.ignored = 0
        yield time_us, row
        if meter_us == time_us:
            meter_us, meter = next(meter_rows, _NO_ROW)
        if other_us == time_us:
            other_us, other = next(other_rows, _NO_ROW)
