"""The alarms that a series of past readings would have raised, had each arrived on time.

This is the state machine of `transitions.py`, for one row and without a clock. A value holds until the next point. But
a backlog can arrive in pieces, so the next *known* point may not be the next one that the sensor took. A stretch is
therefore *complete* only if it has normal points at both ends, and no unusually long gap between them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

from triplewire.broker.model import Term

_MAX_GAP_TO_INTERVAL_RATIO = 1.5
_MIN_POINTS_FOR_INTERVAL = 4


class JudgedPoint(NamedTuple):
    """A past reading, whether it meets `when`, and whether it lets an alarm clear."""

    time: datetime
    is_met: bool
    is_normal: bool
    value: Term | None = None
    unit: Term | None = None


class Stretch(NamedTuple):
    """The points at which an alarm begins and ends, and the `first` point whose successor can still change that."""

    start: JudgedPoint
    end: JudgedPoint
    first: JudgedPoint
    is_complete: bool


def find_stretches(points: Sequence[JudgedPoint], delay: timedelta) -> Iterator[Stretch]:
    """Yield the alarms for some points, which must be in the order of time. An open one ends at the last point."""
    max_gap = _estimate_interval(points) * _MAX_GAP_TO_INTERVAL_RATIO

    def build_stretch(first_index: int, start: JudgedPoint, end_index: int) -> Stretch:
        span = points[first_index : end_index + 1]
        has_gap = any(later.time - earlier.time > max_gap for earlier, later in pairwise(span))
        return Stretch(start, span[-1], span[0], span[0].is_normal and span[-1].is_normal and not has_gap)

    last_normal_index = 0
    start: JudgedPoint | None = None
    is_open = False
    for index, point in enumerate(points):
        if start is None and point.is_met:
            start = point
        if start is not None:
            is_open |= point.time - start.time >= delay
            if is_open and point.is_normal:
                yield build_stretch(last_normal_index, start, index)
                is_open = False
            if not is_open and not point.is_met:
                start = None
        if point.is_normal:
            last_normal_index = index
    if is_open and start is not None:
        yield build_stretch(last_normal_index, start, len(points) - 1)


def _estimate_interval(points: Sequence[JudgedPoint]) -> timedelta:
    """Return the usual time between two points, or zero. The lower quartile stays right while most are missing."""
    if len(points) < _MIN_POINTS_FOR_INTERVAL:
        return timedelta()
    gaps = sorted(later.time - earlier.time for earlier, later in pairwise(points))
    return gaps[len(gaps) // 4]
