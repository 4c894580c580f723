"""The changes with which a key's stored alarms come to agree with its points.

The triggers have taken each reading for valid until the next one that they saw. So an alarm that is open during an
outage can end too late, and hide further stretches, and one that begins after an outage can begin too late.

The points are judged by the present limits, and an alarm may have been raised under others. Such an alarm keeps its
times unless the late readings themselves contradict them. No alarm is deleted, because it has been paged.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterator, Sequence

from pyoxigraph import NamedNode

from .notes import Note, StoredAlarm
from .rule import LateRule
from .stretches import JudgedPoint, Stretch


def plan_ends(
    rule: LateRule,
    key: NamedNode,
    alarms: Sequence[StoredAlarm],
    points: Sequence[JudgedPoint],
    notes: Collection[Note],
) -> Iterator[str]:
    """Yield an update for each alarm that marked readings show to have ended earlier."""
    normal_times = [point.time for point in points if point.is_normal]
    for alarm in alarms:
        start, end = alarm.period
        index = bisect_left(normal_times, start)
        if alarm.is_pending or index == len(normal_times):
            continue
        new_end = normal_times[index]
        if start < new_end < end and any(note.period.overlaps(start, new_end) for note in notes):
            yield rule.write_end(key, alarm.node, new_end)


def plan_stretch(rule: LateRule, key: NamedNode, alarm: StoredAlarm | None, stretch: Stretch) -> list[str]:
    """Return the updates that give a stretch an alarm with the same start. `plan_ends` must have nothing left to do."""
    if alarm is not None:
        return [rule.write_start(alarm, stretch.start.time)] if _has_wrong_start(alarm, stretch) else []
    if not stretch.is_running:
        return rule.write_late_alarm(key, stretch)
    return [rule.write_open_alarm(key, stretch)] if stretch.has_lasted else []


def is_urgent(alarm: StoredAlarm | None, stretch: Stretch) -> bool:
    """Return whether a running stretch is certain to be an alarm, but has no open alarm yet."""
    return stretch.is_running and stretch.is_certain and (alarm is None or alarm.is_pending)


def find_alarm(alarms: Sequence[StoredAlarm], stretch: Stretch) -> StoredAlarm | None:
    """Return the first alarm that overlaps a stretch."""
    for alarm in alarms:
        start, end = alarm.period
        if start == stretch.start.time or (start <= stretch.end.time and stretch.start.time < end):
            return alarm
    return None


def _has_wrong_start(alarm: StoredAlarm, stretch: Stretch) -> bool:
    start = alarm.period.start
    if start >= stretch.start.time:
        return start > stretch.start.time
    # A late reading has interrupted the delay that began at the alarm's start.
    return alarm.is_pending or any(point.time == start and point.is_met for point in stretch.points)
