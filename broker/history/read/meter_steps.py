"""The rule that turns a meter's readings into its use.

A *step* leads from one reading to the next. A rise is use. A fall is judged by what the meter does next:

- If the meter jumps back to its earlier reading, the fall is a *dropout*, and the readings in between are ignored. A
  meter that counts its way back, as a daily counter does, has not jumped.
- Otherwise a fall of more than a tenth is a *reset*, and the new reading is the use since then. But a reading that is
  far too high for that is the start of a used meter, and counts as nothing.
- Any other fall is a *correction*, and counts as negative use.

Home Assistant and VictoriaMetrics decide by the size of the fall alone, at a tenth and at an eighth. That takes each
dropout for a reset, and so adds the meter's whole reading again.

The judgment of a fall depends only on a bounded number of readings around it, and not on other judgments. A dropout
that starts within another one also ends within it. So a scan can start that many readings before a range, and gets the
same steps as a scan of the whole series. That is why days add up to their month.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import compress, count, pairwise
from operator import countOf, itemgetter, lt, sub
from typing import NamedTuple

from triplewire.broker.history.points import MAX_TIME_US

from .number_reader import NumberReader, Reading

_READINGS_PER_BATCH = 5000
# The longest dropout. Zeros count only for the second limit, because a device can send them for days.
_MAX_DROPOUT_READINGS = 200
_MAX_DROPOUT_READINGS_WITH_ZEROS = 10_000
# A reset ends below this share of the earlier reading.
_RESET_RATIO = 0.9
# The usual rise is taken from this many readings on each side of a fall.
_NEARBY_READINGS = 60
# A jump covers at least this share of the fall. Where a reset is plausible, it is also this many usual rises.
_MIN_JUMP_SHARE = 0.25
_MIN_JUMP_RISES = 2
# Rises below this share of the fall need no comparison with the usual rise.
_MAX_SMOOTH_RISE_SHARE = 0.06
# A sag is a further fall by at least this share of the first one, and by less than half of the reading.
_MIN_SAG_SHARE = 0.05
_MAX_RISES_PER_SAG = 4
# No meter counts this many usual rises in one step.
_IMPOSSIBLE_RISES = 100


class Steps(NamedTuple):
    """Consecutive steps of a meter. The step at an index ends at the time at that index, so the first one is empty."""

    times: list[int]
    numbers: list[float]
    increases: list[float]
    differences: list[float]
    resets: list[int]

    def ignore_fall_across(self, present_us: int) -> None:
        """Empty a step that falls into the future. A wrong clock has dated that reading, which is really an old one."""
        index = bisect_right(self.times, present_us)
        if 0 < index < len(self.times) and self.differences[index] < 0:
            self.increases[index] = self.differences[index] = 0.0
            self.resets[index] = 0


class _UsualRise(NamedTuple):
    """The upper quartile of a meter's rises, and the median time between its readings. The amount is 0 if unknown."""

    amount: float
    duration_us: int

    def scale(self, duration_us: int) -> float:
        """Return the usual rise of a step, which is greater if the step spans a gap."""
        return self.amount * max(1, duration_us / self.duration_us)


def read_steps(
    reader: NumberReader, series_range: tuple[int, int, int], *, judges_falls: bool, fill: bool
) -> Iterator[Steps]:
    """Yield batches of steps that cover at least a range. Each batch starts at the last reading of the previous one.

    Without `judges_falls`, only the differences are valid. With `fill`, the use during a dropout is shared by time
    among its steps. Otherwise it belongs to the last one.
    """
    series_id, start_us, end_us = series_range
    readings = reader.list_last(series_id, start_us + 1, 1)
    if readings and judges_falls:
        readings = _include_possible_dropout(reader, series_id, readings[0])
    position_us = start_us
    while position_us < end_us:
        batch = reader.list_first(series_id, position_us + 1, end_us, _READINGS_PER_BATCH)
        is_last = len(batch) < _READINGS_PER_BATCH
        readings += batch
        if not readings:
            return
        if is_last:
            readings += reader.list_first(series_id, end_us, MAX_TIME_US, 1)
        window = _Window(reader, series_id, readings)
        steps = window.judge_steps(fill=fill) if judges_falls else window.list_plain_steps()
        yield steps
        readings = [(steps.times[-1], steps.numbers[-1])]
        position_us = end_us if is_last else steps.times[-1]


def _include_possible_dropout(reader: NumberReader, series_id: int, reading: Reading) -> list[Reading]:
    """Return the readings up to `reading`, from before any dropout that it may be a part of."""
    if not reader.may_follow_greater(series_id, reading, _MAX_DROPOUT_READINGS + 1, _MAX_DROPOUT_READINGS_WITH_ZEROS):
        return [reading]
    readings, zero_count = [reading], 0
    while (lacking_count := _MAX_DROPOUT_READINGS + 2 + zero_count - len(readings)) > 0:
        earlier = reader.list_last(series_id, readings[0][0], lacking_count + zero_count)
        readings[:0] = earlier
        if not earlier or len(readings) > _MAX_DROPOUT_READINGS_WITH_ZEROS:
            break
        zero_count += countOf(map(itemgetter(1), earlier), 0)
    # Any earlier dropout has ended by the highest reading.
    return readings[bisect_left(readings, max(reversed(readings), key=itemgetter(1))) :]


def _wavers(numbers: list[float], depth: float) -> bool:
    """Check whether the readings after a fall often sag again. A meter that has restarted only counts up."""
    min_sag = depth * _MIN_SAG_SHARE
    sag_count = sum(1 for earlier, later in pairwise(numbers) if min_sag < earlier - later < later)
    return sag_count > 1 and sag_count * _MAX_RISES_PER_SAG >= sum(map(lt, numbers, numbers[1:]))


class _Window:
    """Consecutive readings of a meter, which grow when a judgment needs later ones.

    A fall is identified by the index of its lower reading.
    """

    def __init__(self, reader: NumberReader, series_id: int, readings: list[Reading]) -> None:
        self._reader = reader
        self._series_id = series_id
        self._has_newest_reading = False
        self._earlier_readings: list[Reading] | None = None
        self.times = [time_us for time_us, _ in readings]
        self.numbers = [number for _, number in readings]

    def list_plain_steps(self, end: int | None = None) -> Steps:
        """Return the steps before the index `end`, with each fall as a correction."""
        differences = [0.0, *map(sub, self.numbers[1:end], self.numbers)]
        return Steps(self.times[:end], self.numbers[:end], differences.copy(), differences, [0] * len(differences))

    def judge_steps(self, *, fill: bool) -> Steps:
        """Return the steps of the readings. If these end within a dropout, also return the rest of that dropout."""
        times, numbers = self.times, self.numbers
        reading_count = len(numbers)
        dropouts, resets, dropout_end = [], [], 0
        for fall in compress(count(1), map(lt, numbers[1:], numbers)):
            if fall < dropout_end:
                continue
            if (end := self._find_end_of_dropout(fall)) is not None:
                dropouts.append((fall, end))
                dropout_end = end
            elif self._is_deep(fall):
                resets.append(fall)
        steps = self.list_plain_steps(max(reading_count, dropout_end + 1))
        for fall, end in dropouts:
            use, duration_us = numbers[end] - numbers[fall - 1], times[end] - times[fall - 1]
            for index in range(fall, end):
                steps.increases[index] = use * (times[index] - times[index - 1]) / duration_us if fill else 0.0
            steps.increases[end] = use - sum(steps.increases[fall:end])
        for fall in resets:
            steps.increases[fall], steps.resets[fall] = self._judge_reset(fall)
        return steps

    def _load(self, index: int) -> bool:
        """Load the readings up to an index, and return whether the series has that many."""
        while index >= len(self.times) and not self._has_newest_reading:
            readings = self._reader.list_first(self._series_id, self.times[-1] + 1, MAX_TIME_US, _NEARBY_READINGS)
            self._has_newest_reading = len(readings) < _NEARBY_READINGS
            self.times += [time_us for time_us, _ in readings]
            self.numbers += [number for _, number in readings]
        return index < len(self.times)

    def _is_deep(self, fall: int) -> bool:
        return 0 <= self.numbers[fall] < self.numbers[fall - 1] * _RESET_RATIO

    def _counts_back_smoothly(self, fall: int) -> bool:
        """Check whether the meter makes up half of a fall in tiny rises, without falling again."""
        numbers = self.numbers
        number = numbers[fall]
        depth = numbers[fall - 1] - number
        halfway, max_rise = number + depth / 2, depth * _MAX_SMOOTH_RISE_SHARE
        for index in range(fall + 1, fall + _MAX_DROPOUT_READINGS):
            if (index == len(numbers) and not self._load(index)) or not 0 <= numbers[index] - number < max_rise:
                break
            if (number := numbers[index]) >= halfway:
                return True
        return False

    def _find_return(self, fall: int) -> int | None:
        """Return the index at which the meter has its earlier reading again, or None if that takes too long."""
        numbers, level, nonzero_count = self.numbers, self.numbers[fall - 1], 0
        for index in range(fall, fall + _MAX_DROPOUT_READINGS_WITH_ZEROS + 1):
            if nonzero_count > _MAX_DROPOUT_READINGS or (index == len(numbers) and not self._load(index)):
                break
            if numbers[index] >= level:
                return index
            nonzero_count += numbers[index] != 0
        return None

    def _find_end_of_dropout(self, fall: int) -> int | None:
        """Return the index of the meter's return, or None unless jumps make up more than half of the way back."""
        end = None if self._counts_back_smoothly(fall) else self._find_return(fall)
        if end is None or (end == fall + 1 and not self._is_deep(fall)):
            return end
        times, numbers, level = self.times, self.numbers, self.numbers[fall - 1]
        lowest = min(numbers[fall:end])
        depth = level - lowest
        if _wavers(numbers[fall:end], depth):
            return end
        usual = self._find_usual_rise(fall, end) if 0 <= lowest < level * _RESET_RATIO else _UsualRise(0, 1)
        is_reset_plausible = lowest < _MIN_JUMP_RISES * usual.scale(times[fall] - times[fall - 1])
        counted = 0.0
        for index in range(fall + 1, end + 1):
            if (rise := min(numbers[index], level) - numbers[index - 1]) <= 0:
                continue
            usual_rise = usual.scale(times[index] - times[index - 1])
            is_small = rise < depth * _MIN_JUMP_SHARE and not 0 < _IMPOSSIBLE_RISES * usual_rise < rise
            if is_small or (is_reset_plausible and rise < _MIN_JUMP_RISES * usual_rise):
                counted += rise
                if counted >= depth / 2:
                    return None
        return end

    def _judge_reset(self, fall: int) -> tuple[float, int]:
        """Return the use and the number of resets in a deep fall that is no dropout."""
        # A logger that averages its samples has a reading halfway down. Only the last of such falls is the reset.
        if self._load(fall + 1) and self._is_deep(fall + 1) and self._find_end_of_dropout(fall + 1) is None:
            return 0.0, 0
        number = self.numbers[fall]
        if not number or (self._load(fall + 1) and number <= _IMPOSSIBLE_RISES * (self.numbers[fall + 1] - number)):
            return number, 1
        usual_rise = self._find_usual_rise(fall, fall).scale(self.times[fall] - self.times[fall - 1])
        return 0.0 if 0 < _IMPOSSIBLE_RISES * usual_rise < number else number, 1

    def _find_usual_rise(self, fall: int, end: int) -> _UsualRise:
        """Measure the rises from shortly before `fall` until shortly after `end`.

        The step at `end` and the first rise after each fall are left out, because they may be jumps.
        """
        self._load(end + _NEARBY_READINGS)
        nearby = slice(max(0, fall - _NEARBY_READINGS), end + _NEARBY_READINGS)
        times, numbers = self.times[nearby], self.numbers[nearby]
        if fall < _NEARBY_READINGS:
            if self._earlier_readings is None:
                self._earlier_readings = self._reader.list_last(self._series_id, times[0], _NEARBY_READINGS)
            earlier = self._earlier_readings[fall - _NEARBY_READINGS :]
            times[:0] = [time_us for time_us, _ in earlier]
            numbers[:0] = [number for _, number in earlier]
        differences = list(map(sub, numbers[1:], numbers))
        if end > fall:
            del differences[times.index(self.times[end]) - 1]
        moves = list(filter(None, differences))
        rises = sorted([move for previous, move in zip([1.0, *moves], moves, strict=False) if previous > 0 < move])
        durations = sorted(map(sub, times[1:], times))
        return _UsualRise(rises[(len(rises) - 1) * 3 // 4] if rises else 0.0, durations[(len(durations) - 1) // 2])
