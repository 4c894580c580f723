"""Random series of readings with outages, and the alarms that they would raise if all readings came on time."""

from __future__ import annotations

from typing import NamedTuple

from .packed_readings import LIMIT, NORMAL

STEP_MINUTES = 5
_PHASE_STEPS = 26


class Alarm(NamedTuple):
    """The steps at which an alarm begins and ends. In place of an end, it can be "open" or "pending"."""

    since: int
    end: int | str


class Phase(NamedTuple):
    """The steps of each message in the order of arrival, the steps of the outage, and the number of steps so far."""

    messages: list[list[int]]
    outage: range
    step_count: int


def compute_alarms(values, delay_steps):
    alarms, since, is_open = [], None, False
    for step, value in enumerate(values):
        if since is None and value > LIMIT:
            since = step
        is_open |= since is not None and step - since >= delay_steps
        if is_open and value <= NORMAL:
            alarms.append(Alarm(since, step))
            is_open = False
        if not is_open and value <= LIMIT:
            since = None
    if since is not None:
        alarms.append(Alarm(since, "open" if is_open else "pending"))
    return alarms


def generate_series(rng, delay_steps):
    """Return a sensor's values, and three phases. The first two have an outage, and the last a normal reading."""
    while True:
        values = [NORMAL] * 4
        while len(values) < 2 * _PHASE_STEPS:
            values += [rng.choice([NORMAL, LIMIT, LIMIT + 1, LIMIT + 2])] * rng.choice([1, 2, 4, 7])
        phases = [_generate_phase(rng, 0)]
        phases.append(_generate_phase(rng, phases[0].step_count))
        count = phases[1].step_count
        values[count:] = [NORMAL]
        phases.append(Phase([[count]], range(0), count + 1))
        # A value counts until the next reading, so a gap can turn a pending alarm into a real one, which is paged.
        starts = {alarm.since for alarm in compute_alarms(values, delay_steps)}
        gaps = [step for phase in phases for step in _list_gaps(phase)]
        earlier = [alarm for step in gaps for alarm in compute_alarms(values[:step], delay_steps)]
        if all(alarm.since in starts for alarm in earlier):
            return values, phases


def _generate_phase(rng, first_step):
    start = first_step + rng.randint(5, 8)
    outage = range(start, start + rng.randint(4, 14))
    step_count = outage.stop + rng.choice([1, 1, 2, 4])
    size = rng.choice([1, 3, len(outage)])
    backlog = [list(outage[index : index + size]) for index in range(0, len(outage), size)][:: rng.choice([1, -1])]
    # After the first live reading, further ones arrive among the pieces of the backlog.
    live = [[step] for step in range(outage.stop + 1, step_count)]
    queues = [backlog] * len(backlog) + [live] * len(live)
    rng.shuffle(queues)
    messages = [[step] for step in (*range(first_step, start), outage.stop)]
    return Phase(messages + [queue.pop(0) for queue in queues], outage, step_count)


def _list_gaps(phase):
    """Return the steps at which a rule can see a gap begin. A batch sorts a backlog before the live reading."""
    backlog = [steps for steps in phase.messages if steps[0] in phase.outage]
    return [steps[0] for steps in backlog] if backlog == sorted(backlog) else [phase.outage.start]


def classify(alarm, outage):
    """Return whether an alarm began before an outage and whether it outlasts it, or None if it lies outside."""
    outlasts = isinstance(alarm.end, str) or alarm.end >= outage.stop
    if alarm.since >= outage.stop or not (outlasts or alarm.end >= outage.start):
        return None
    return alarm.since < outage.start, outlasts
