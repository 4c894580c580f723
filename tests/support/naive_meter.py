"""The rule for meters, applied to a whole series without any optimization.

The first case that fits a fall of the meter applies:

- Falls by over 10% from a value that lasted at most two hours, but not below the positive value before that: a spike,
  which is ignored.
- Falls, and within two hours falls again by over 10%: one fall. The reading halfway down is ignored.
- Falls, and *returns* with a *jump* or after it *wavers*: a dropout. The readings in between are ignored. A *total*
  need only return *promptly*.
- Falls by at most 10%, or below zero: a correction, which counts as negative.
- Falls to more than 50 *usual rises*: a reset, because a used meter was installed. The step counts as nothing.
- Falls otherwise: a reset. The step counts as a rise from zero.

The terms mean:

- *returns*: the meter has at least its earlier reading again, either *promptly* or within 200 readings other than zero.
- *promptly*: with its next change, or within a week and 1,000 readings other than zero. With `restarts=false`, that is
  100,000 readings.
- *nearby rises*: the rises within a week and 1,000 changes of the fall, except the first one after any fall.
- *usual rise*: the median of the nearby rises. It is scaled up for a step that spans a gap.
- *total*: a meter with `restarts=false`, and never one with `restarts=true`. Otherwise, one that makes at least half of
  its nearby rises within 10% of its earlier reading, or has fewer than two.
- *jump*: one step makes up a quarter of the fall, and is more than two usual rises. Unless `restarts` is false, it must
  be more than 50 if the return takes over 12 hours, or over two with `restarts=true`. Without nearby rises, the quarter
  suffices, except with `restarts=true`.
- *wavers*: at least twice, and at least once for every four rises, the meter falls by over 5% of the whole fall and by
  less than half of its reading.
"""

from __future__ import annotations

from itertools import accumulate, groupby, pairwise
from statistics import median
from typing import NamedTuple

HOUR_US = 3600 * 10**6
WEEK_US = 7 * 24 * HOUR_US


class Run(NamedTuple):
    number: float
    first: int
    last: int


class NaiveMeter:
    def __init__(self, readings, restarts):
        self.times, self.numbers = zip(*readings, strict=True)
        self.restarts = restarts
        self.believed = list(range(len(readings)))
        self._ignore_blips(lambda before, blip, _: before > blip)
        self._ignore_blips(lambda before, _, after: 0 < before <= after)
        self.runs = self._list_runs()

    def list_steps(self, *, fill):
        """Return the time, the use, the resets and the ignored readings of the step to each reading but the first."""
        spans = {
            earlier: (later, self.numbers[later] - self.numbers[earlier], 0)
            for earlier, later in pairwise(self.believed)
        }
        for fall, (level, run) in enumerate(pairwise(self.runs), 1):
            if run.number < level.number:
                spans[level.last] = self._judge_fall(fall)
        steps, earlier = [], 0
        while earlier in spans:
            later, use, resets = spans[earlier]
            is_shared = fill and self._is_within_reach(earlier, later)
            for index in range(earlier + 1, later + 1):
                share = (self.times[index] - self.times[index - 1]) / (self.times[later] - self.times[earlier])
                is_last = index == later
                part = share if is_shared else is_last
                steps.append((self.times[index], use * part, resets * is_last, 1 - is_last))
            earlier = later
        return steps

    def _list_runs(self):
        groups = [list(indexes) for _, indexes in groupby(self.believed, self.numbers.__getitem__)]
        return [Run(self.numbers[indexes[0]], indexes[0], indexes[-1]) for indexes in groups]

    def _ignore_blips(self, is_blip):
        runs, ignored = self._list_runs(), set()
        for before, run, after in zip(runs, runs[1:], runs[2:], strict=False):
            if (
                after.number < min(run.number, 0.9 * run.number)
                and self.times[after.first] - self.times[run.first] <= 2 * HOUR_US
                and is_blip(before.number, run.number, after.number)
            ):
                ignored.update(range(run.first, run.last + 1))
        self.believed = [index for index in self.believed if index not in ignored]

    def _judge_fall(self, fall):
        level, run = self.runs[fall - 1].number, self.runs[fall]
        end = self._find_return(fall)
        if end and self._is_dropout(fall, end):
            return self.runs[end].first, self.runs[end].number - level, 0
        if 0 <= run.number < 0.9 * level:
            return run.first, 0 if self._exceeds(run.number, 50, fall, fall) else run.number, 1
        return run.first, run.number - level, 0

    def _is_dropout(self, fall, end):
        is_prompt = end == fall + 1 or self._is_within_week(fall, end)
        return (is_prompt and self._is_total(fall)) or self._jumps(fall, end) or self._wavers(fall, end)

    def _is_within_week(self, fall, end):
        return self.times[self.runs[end].first] - self.times[self.runs[fall - 1].last + 1] <= WEEK_US

    def _find_return(self, fall):
        level = self.runs[fall - 1]
        end = next((end for end in range(fall, len(self.runs)) if self.runs[end].number >= level.number), None)
        if end in {None, fall + 1}:
            return end
        return end if self._is_within_reach(level.last, self.runs[end].first) else None

    def _is_within_reach(self, earlier, later):
        is_within_week = self.times[later] - self.times[earlier + 1] <= WEEK_US
        limit = (100_000 if self.restarts is False else 1000) if is_within_week else 200
        return sum(map(bool, self.numbers[earlier + 1 : later])) <= limit

    def _list_nearby_rises(self, fall):
        runs, times = self.runs, self.times
        start_us, end_us = times[runs[fall - 1].last] - WEEK_US, times[runs[fall].first] + WEEK_US
        return [
            (runs[index - 1], runs[index])
            for index in range(max(1, fall - 1000), min(len(runs), fall + 1001))
            if start_us <= times[runs[index].first] <= end_us
            and runs[index - 1].number < runs[index].number
            and (index == 1 or runs[index - 2].number < runs[index - 1].number)
        ]

    def _is_total(self, fall):
        if self.restarts is not None:
            return not self.restarts
        level, rises = self.runs[fall - 1].number, self._list_nearby_rises(fall)
        close_count = sum(level * 0.9 <= (low.number + high.number) / 2 <= level / 0.9 for low, high in rises)
        return len(rises) < 2 or 2 * close_count >= len(rises)

    def _jumps(self, fall, end):
        level = self.runs[fall - 1].number
        highs = accumulate((min(run.number, level) for run in self.runs[fall : end + 1]), max)
        jump, index = max((later - earlier, index) for index, (earlier, later) in enumerate(pairwise(highs), fall + 1))
        hours = (self.times[self.runs[end].first] - self.times[self.runs[fall].first]) / HOUR_US
        rise_count = 2 if self.restarts is False or hours <= (2 if self.restarts else 12) else 50
        is_large = self._exceeds(jump, rise_count, fall, index) if self._list_nearby_rises(fall) else not self.restarts
        return is_large and jump >= (level - self.runs[fall].number) / 4

    def _wavers(self, fall, end):
        numbers = self.numbers[self.runs[fall].first : self.runs[end].first]
        depth = self.runs[fall - 1].number - min(numbers)
        sag_count = sum(0.05 * depth < earlier - later < later for earlier, later in pairwise(numbers))
        return sag_count >= 2 and 4 * sag_count >= sum(earlier < later for earlier, later in pairwise(numbers))

    def _exceeds(self, amount, rise_count, fall, index):
        if not (rises := self._list_nearby_rises(fall)):
            return False
        usual_us = median(self.times[high.first] - self.times[low.last] for low, high in rises)
        step_us = self.times[self.runs[index].first] - self.times[self.runs[index - 1].last]
        usual_rise = median(high.number - low.number for low, high in rises) * max(1, step_us / usual_us)
        return amount > rise_count * usual_rise
