"""Ranges that count from each key's newest point, such as `from=newest-1h`, and the rate of change in such a range.

Such a range does not depend on the clock, so its aggregates are the same however late the readings arrive.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import tzinfo
from itertools import pairwise

from triplewire.broker.history.points import MAX_TIME_US, MIN_TIME_US, to_datetime, to_microseconds
from triplewire.broker.values.relative_times import parse_relative_time

from .exact_sums import round_use
from .number_reader import NumberReader, Reading
from .summaries import compute_rate

NEWEST = "newest"
_READINGS_ON_EACH_SIDE = 3  # of the start: the nearest, one to replace that if it is an outlier, and one to judge by
_OUTLIER_FACTOR = 2


@dataclass(frozen=True, slots=True)
class NewestRange:
    """The ends of a range that count from a key's newest point.

    Attributes:
        start: The relative time of the start, or None if the start is the same for all keys.
        end: The relative time of the end.
        end_offset_us: 1 if `end` must be moved so that a range without its end still has the point at that time.
        search_start_us: A key whose newest point is older than this has no range.
        search_end_us: Points from this time on are not a key's newest.
    """

    start: str | None
    end: str
    end_offset_us: int
    search_start_us: int
    search_end_us: int

    def resolve(self, newest_us: int, start_us: int, zone: tzinfo) -> tuple[int, int]:
        """Return the range of one key. `start_us` applies unless the start counts from the newest point."""
        if self.start is not None:
            start_us = _resolve_time(self.start, newest_us, zone, MIN_TIME_US)
        end_us = _resolve_time(self.end, newest_us, zone, MAX_TIME_US) + self.end_offset_us
        return start_us, min(end_us, MAX_TIME_US)


def _resolve_time(text: str, newest_us: int, zone: tzinfo, default_us: int) -> int:
    moment = parse_relative_time(text, to_datetime(newest_us).astimezone(zone), NEWEST)
    return default_us if moment is None else min(max(to_microseconds(moment), MIN_TIME_US), MAX_TIME_US)


def measure_rate(numbers: NumberReader, series_id: int, start_us: int, end_us: int) -> float | None:
    """Return the change per hour up to the last reading of a range, which includes its end.

    The change is measured from the reading that is nearest to the start, on either side. So a reading that comes a
    second early or late hardly changes the rate. The two readings must be at least half of the range apart, because the
    noise between two close readings would look like a fast change.

    If that reading is before the start, it is moved to the start along the line to the next reading. A long calm time
    then does not dilute a change within the range, and a change across a gap counts only with its share of the gap.
    """
    readings = numbers.list_last(series_id, end_us + 1, 1)
    if not readings or readings[0][0] <= start_us:
        return None
    last_us, last = readings[0]
    latest_us = last_us - max(1, (end_us - start_us) // 2)
    origin_us = min(start_us, latest_us)
    readings = _drop_outliers(
        [
            *numbers.list_last(series_id, origin_us + 1, _READINGS_ON_EACH_SIDE),
            *numbers.list_first(series_id, origin_us + 1, last_us + 1, _READINGS_ON_EACH_SIDE),
        ]
    )
    candidates = [reading for reading in readings if reading[0] <= latest_us]
    if not candidates:
        return None
    first_us, first = nearest = min(reversed(candidates), key=lambda reading: abs(reading[0] - start_us))
    if first_us < origin_us:
        next_us, next_value = readings[readings.index(nearest) + 1]
        first += (next_value - first) * (origin_us - first_us) / (next_us - first_us)
        first_us = origin_us
    return compute_rate(round_use(last - first, max(abs(first), abs(last))), last_us - first_us)


def _drop_outliers(readings: Sequence[Reading]) -> list[Reading]:
    """Remove each reading whose two neighbors are much closer to each other than either is to the reading."""
    if len(readings) <= 1:
        return list(readings)
    kept = [readings[0]]
    for reading, (_, following) in pairwise(readings[1:]):
        previous, value = kept[-1][1], reading[1]
        if min(abs(value - previous), abs(value - following)) <= _OUTLIER_FACTOR * abs(following - previous):
            kept.append(reading)
    return [*kept, readings[-1]]
