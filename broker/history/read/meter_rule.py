"""The rule that judges a meter's falls. `tests/support/naive_meter.py` states it exactly.

Theory of operation
-------------------

A rise counts as *use*, the quantity that the meter measures. Brief spikes, and readings halfway down a fall, are
ignored first (`meter_window`). The *level* of a fall is the reading before it. Each remaining fall is one of these:

- A *dropout*, if the meter returns to the level with a jump or after wavering, instead of counting its way back. A
  lifetime total need only return promptly. The readings in between are ignored.
- A *reset*, if the fall is deep. The new reading is the use since then. But a reading that is far too high for that is
  the start of a replacement meter that has been used before, and counts as nothing.
- Otherwise a *correction*, which counts as negative use.

A daily counter returns to its level too, so the kind of the meter matters. The setting `restarts` declares it, and
otherwise the rises near the fall show it (`meter_rises`). The constants are a compromise among real rain gauges,
inverters and household meters. No values are right for all, so a meter that is misjudged needs `restarts`.

**No figure depends on the requested range.** The judgment of a fall depends only on the readings around it, and not on
other judgments. A dropout that starts within another one also ends within it. So it suffices to judge the falls from
which a dropout can reach the range, each with all the readings that it depends on.

**The cost is bounded by the *reach* of a dropout, which is its maximum length.** Even a range without a fall may lie
within a dropout, so each read searches that far back for a greater reading. That is why the reach is limited in
readings, and not only in time.
The exception is a meter that has stood still for longer. For the range in which it rises again, and for the aggregate
`ignored`, SQL searches back to its last change, however old that is.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import pairwise
from operator import lt
from typing import NamedTuple

from triplewire.broker.history.points import MAX_TIME_US

from .meter_rises import NearbyRises
from .meter_window import HOUR_US, MAX_BLIP_US, WEEK_US, MarginReader, Window, find_falls, is_deep_fall
from .number_reader import NumberReader, Reading

# The reach of a dropout is a week, and this many readings other than zero. A meter that stands still has no limit.
_MAX_DROPOUT_READINGS = 1000
_MAX_DROPOUT_READINGS_OF_TOTAL = 100_000  # with `restarts = false`
# A meter that is read rarely has this many readings to return, however long they take.
_MAX_SLOW_DROPOUT_READINGS = 200
# A jump makes up at least this share of the fall in one span.
_MIN_JUMP_SHARE = 0.25
# A jump must exceed `_JUMP_RISES` usual rises if the meter returns soon, and otherwise `_IMPOSSIBLE_RISES`.
# Without any rise to compare with, the share suffices, unless the meter is known to restart.
_JUMP_RISES, _IMPOSSIBLE_RISES = 2, 50
_SOON_US_BY_RESTARTS = {True: MAX_BLIP_US, None: 12 * HOUR_US, False: math.inf}
# A sag is a further fall by at least this share of the whole depth, and by less than half of the reading.
_MIN_SAG_SHARE = 0.05
_MAX_RISES_PER_SAG = 4


class Verdict(NamedTuple):
    """The use between two accepted readings of a window, given by their indexes. Those in between are ignored."""

    earlier: int
    later: int
    use: float
    is_reset: bool = False


class MeterRule:
    """The rule for one series. `restarts` says whether the meter starts again from zero, or is None if unknown."""

    def __init__(self, reader: NumberReader, series_id: int, restarts: bool | None) -> None:
        self._reader = reader
        self._series_id = series_id
        self.restarts = restarts
        self._max_dropout_readings = _MAX_DROPOUT_READINGS_OF_TOTAL if restarts is False else _MAX_DROPOUT_READINGS
        self.margins = MarginReader(reader, series_id)

    def has_only_rises(
        self, times: list[int], numbers: list[float], *, is_start_accepted: bool, counts_ignored: bool
    ) -> bool:
        """Return True only if each span between consecutive readings is a plain difference. This loads no margins.

        `is_start_accepted` says that this method returned True for rising readings that end with the first of these.
        Without `counts_ignored`, True only promises the right use, although the readings may be ignored.
        """
        if len(times) == 1:
            return True
        if numbers != sorted(numbers):
            return False
        reader, series_id = self._reader, self._series_id
        first, last = (times[0], numbers[0]), (times[-1], numbers[-1])
        next_change = reader.find_change_after(series_id, last, times[-1] + MAX_BLIP_US + 1)
        if next_change is not None and next_change[1] < numbers[-1]:  # the last readings may be a blip
            return False
        if is_start_accepted:
            return True
        # A meter that has stood still until now has not returned from any fall. That saves the search for the fall.
        if numbers[0] == numbers[-1] and not reader.list_first(series_id, times[-1] + 1, MAX_TIME_US, 1):
            return True
        if self._has_greater_within_reach(first):
            return False
        # The use of a dropout beyond its reach belongs to its last span, so a meter that stands still has none.
        if numbers[0] == numbers[-1] and not counts_ignored:
            return True
        previous_change = reader.find_change_before(series_id, first)
        return previous_change is None or previous_change[1] < numbers[0]

    def judge(self, times: list[int], numbers: list[float]) -> tuple[Window, list[Verdict]]:
        """Return a window around consecutive readings, and the verdicts on their spans that aren't plain differences.

        A verdict replaces the earlier ones that it covers.
        """
        first_us, last_us = times[0], times[-1]
        window = self.margins.add_readings(
            Window(times, numbers),
            lambda wider: self._needs_earlier(wider, wider.find_reading(first_us)),
            lambda wider: self._needs_later(wider, wider.find_reading(last_us)),
            exact_count=self._max_dropout_readings + 1,
        )
        first, last = window.find_reading(first_us), window.find_reading(last_us)
        verdicts = [
            Verdict(earlier, later, window.numbers[later] - window.numbers[earlier])
            for earlier, later in window.blips
            if first < later and earlier < last
        ]
        verdicts += _Falls(self, window, first, last).judge()
        return window, verdicts

    def is_within_reach(self, window: Window, level: int, later: int) -> bool:
        """Check whether a dropout that follows the reading at the index `level` can last until the index `later`."""
        limit = self._max_dropout_readings if _is_within_week(window, level, later) else _MAX_SLOW_DROPOUT_READINGS
        return later - level <= limit or window.count_nonzero_between(level, later) <= limit

    def _has_greater_within_reach(self, reading: Reading) -> bool:
        counts = (_MAX_SLOW_DROPOUT_READINGS + 1, self._max_dropout_readings + 1)
        return self._reader.may_follow_greater(self._series_id, reading, reading[0] - WEEK_US, counts)

    def _needs_earlier(self, window: Window, first: int) -> bool:
        """Check whether a dropout from before the accepted runs could include the reading at `first`."""
        runs = window.runs
        if (run := runs.find(first)) < 1:
            return True
        if not self.is_within_reach(window, runs.firsts[0] - 1, first):
            return False
        return self._has_greater_within_reach((window.times[runs.firsts[0]], max(runs.numbers[: run + 1])))

    def _needs_later(self, window: Window, last: int) -> bool:
        """Check whether the meter could return after the accepted runs, from a fall before the reading at `last`."""
        runs = window.runs
        next_run = runs.find(last) + 1
        if next_run == 0 or next_run + 1 >= len(runs.numbers):
            return True
        is_below_level = max(runs.numbers[next_run:]) < max(runs.numbers[:next_run])
        return is_below_level and self.is_within_reach(window, last - 1, runs.lasts[-1])


def _is_within_week(window: Window, level: int, later: int) -> bool:
    return window.times[later] - window.times[level + 1] <= WEEK_US


class _Falls:
    """The falls that matter to the readings from the index `first` to `last`. A fall is the index of its lower run."""

    def __init__(self, rule: MeterRule, window: Window, first: int, last: int) -> None:
        self._rule = rule
        self._window = window
        self._numbers, self._firsts, self._lasts = window.runs
        self._first = first
        self._falls = [fall for fall in find_falls(self._numbers) if self._lasts[fall - 1] < last]
        self._nearby_rises: NearbyRises | None = None

    def judge(self) -> Iterator[Verdict]:
        """Yield the verdict on each fall that is not part of a dropout."""
        numbers, firsts, lasts = self._numbers, self._firsts, self._lasts
        returns = self._find_returns()
        dropout_end = 0
        for fall in self._falls:
            end = returns.get(fall)
            if fall < dropout_end or firsts[end or fall] <= self._first:
                continue
            level, number = numbers[fall - 1], numbers[fall]
            if end is not None and self._is_dropout(fall, end):
                dropout_end = end
                yield Verdict(lasts[fall - 1], firsts[end], numbers[end] - level)
            elif firsts[fall] <= self._first:
                continue
            elif number >= 0 and is_deep_fall(level, number):
                use = 0.0 if self._is_second_hand_meter(fall) else number
                yield Verdict(lasts[fall - 1], firsts[fall], use, is_reset=True)
            else:
                yield Verdict(lasts[fall - 1], firsts[fall], number - level)

    def _find_returns(self) -> dict[int, int]:
        """Map each fall to the run in which the meter has its level again, within reach or with its next change."""
        numbers, firsts, lasts = self._window.runs
        returns = {}
        # The falls from which the meter has not returned yet. Their levels descend, so one pass serves all.
        open_falls: list[int] = []
        for run in range(self._falls[0] if self._falls else len(numbers), len(numbers)):
            number = numbers[run]
            if number < numbers[run - 1]:
                open_falls.append(run)
            while open_falls and number >= numbers[open_falls[-1] - 1]:
                fall = open_falls.pop()
                if run == fall + 1 or self._rule.is_within_reach(self._window, lasts[fall - 1], firsts[run]):
                    returns[fall] = run
        return returns

    def _is_dropout(self, fall: int, end: int) -> bool:
        """Judge a fall from which the meter returns with the run `end`."""
        # Given enough time, a meter that has been replaced counts its way back to the old one's reading.
        is_prompt = end == fall + 1 or _is_within_week(self._window, self._lasts[fall - 1], self._firsts[end])
        if is_prompt and self._is_total(fall):
            return True
        return self._jumps_back(fall, end) or self._wavers(fall, end)

    def _is_total(self, fall: int) -> bool:
        if self._rule.restarts is not None:
            return not self._rule.restarts
        return self._get_nearby_rises(fall).indicate_total(self._get_time(fall), self._numbers[fall - 1])

    def _wavers(self, fall: int, end: int) -> bool:
        """Check whether the meter often sags on its way back. A meter that has restarted only counts up."""
        numbers = self._window.numbers[self._firsts[fall] : self._firsts[end]]  # with the blips, which are sags too
        min_sag = _MIN_SAG_SHARE * (self._numbers[fall - 1] - min(numbers))
        sag_count = sum(1 for earlier, later in pairwise(numbers) if min_sag < earlier - later < later)
        return sag_count > 1 and sag_count * _MAX_RISES_PER_SAG >= sum(map(lt, numbers, numbers[1:]))

    def _jumps_back(self, fall: int, end: int) -> bool:
        """Check whether the largest gain on the way back is a large share of the fall, and far above a usual rise."""
        level, highest = self._numbers[fall - 1], self._numbers[fall]
        min_jump = _MIN_JUMP_SHARE * (level - highest)
        jump, jump_run = 0.0, fall
        for run in range(fall + 1, end + 1):
            if self._numbers[run] > highest:
                previous, highest = highest, min(self._numbers[run], level)
                if highest - previous >= jump:
                    jump, jump_run = highest - previous, run
        if jump < min_jump:
            return False
        restarts = self._rule.restarts
        if (usual_rise := self._find_usual_rise(fall, jump_run)) is None:
            return not restarts
        is_soon = self._get_time(end) - self._get_time(fall) <= _SOON_US_BY_RESTARTS[restarts]
        return jump > usual_rise * (_JUMP_RISES if is_soon else _IMPOSSIBLE_RISES)

    def _is_second_hand_meter(self, fall: int) -> bool:
        """Check whether the reading after a reset is more than a meter can have counted in that span."""
        number = self._numbers[fall]
        usual_rise = self._find_usual_rise(fall, fall) if number > 0 else None
        return usual_rise is not None and number > usual_rise * _IMPOSSIBLE_RISES

    def _find_usual_rise(self, fall: int, run: int) -> float | None:
        """Return the usual rise near a fall, for the length of the span to a run."""
        span_us = self._get_time(run) - self._window.times[self._lasts[run - 1]]
        return self._get_nearby_rises(fall).find_usual_rise(self._get_time(fall), span_us)

    def _get_nearby_rises(self, fall: int) -> NearbyRises:
        """Return the rises near this fall and all later ones. They take wide margins, which most falls do not need."""
        if self._nearby_rises is None:
            first_us, last_us = self._get_time(fall), self._get_time(self._falls[-1])
            self._nearby_rises = NearbyRises(self._rule.margins, self._window, first_us, last_us)
        return self._nearby_rises

    def _get_time(self, run: int) -> int:
        return self._window.times[self._firsts[run]]
