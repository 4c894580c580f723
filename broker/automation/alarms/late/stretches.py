"""The alarms that a series of past readings would have raised, had each arrived on time.

This is the state machine of `transitions.py`, for one row and without a clock. A value holds until the next point. But
a backlog can arrive in pieces, so the next *known* point may not be the next one that the sensor took. A stretch is
therefore *complete* only if it follows a normal point, and has no unusually long gap.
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
    """The points that decide one alarm.

    Attributes:
        points: Those from the last normal one before the alarm, up to the normal one that ends it, if these are known.
        start: The point at which the alarm begins.
        has_lasted: Whether the delay has passed. Otherwise the stretch is still running, and its alarm is pending.
        is_certain: Whether the delay has passed between points without a gap, so that no further one can prevent it.
        is_complete: Whether no point seems to be missing.
    """

    points: Sequence[JudgedPoint]
    start: JudgedPoint
    has_lasted: bool
    is_certain: bool
    is_complete: bool

    @property
    def end(self) -> JudgedPoint:
        """The point at which the alarm ends, or the newest one if the stretch is still running."""
        return self.points[-1]

    @property
    def is_running(self) -> bool:
        """Whether no point has ended the alarm."""
        return not self.end.is_normal


def find_stretches(points: Sequence[JudgedPoint], delay: timedelta) -> Iterator[Stretch]:
    """Yield the alarms for some points, which must be in the order of time. The last one can be open or pending."""
    max_gap = _estimate_interval(points) * _MAX_GAP_TO_INTERVAL_RATIO
    normal_indexes = [index for index, point in enumerate(points) if point.is_normal]
    for first_index, last_index in pairwise([0, *normal_indexes, len(points)]):
        span = points[first_index : last_index + 1]
        start, has_lasted = _find_start(span, delay)
        if start is None:
            continue
        pieces = _split_at_gaps(span, max_gap)
        is_certain = any(_find_start(piece, delay)[1] for piece in pieces)
        yield Stretch(span, start, has_lasted, is_certain, is_complete=span[0].is_normal and len(pieces) == 1)


def _find_start(points: Sequence[JudgedPoint], delay: timedelta) -> tuple[JudgedPoint | None, bool]:
    """Return the start of the first alarm and True, or else that of an alarm that is pending in the end and False."""
    start = None
    for point in points:
        if start is None and point.is_met:
            start = point
        if start is not None and point.time - start.time >= delay:
            return start, True
        if not point.is_met:
            start = None
    return start, False


def _split_at_gaps(points: Sequence[JudgedPoint], max_gap: timedelta) -> list[list[JudgedPoint]]:
    pieces = [[points[0]]]
    for earlier, later in pairwise(points):
        if later.time - earlier.time > max_gap:
            pieces.append([])
        pieces[-1].append(later)
    return pieces


def _estimate_interval(points: Sequence[JudgedPoint]) -> timedelta:
    """Return the usual time between two points, or zero. The lower quartile stays right while most are missing."""
    if len(points) < _MIN_POINTS_FOR_INTERVAL:
        return timedelta()
    gaps = sorted(later.time - earlier.time for earlier, later in pairwise(points))
    return gaps[len(gaps) // 4]
