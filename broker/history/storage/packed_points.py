"""The unmerged points of one series, in 25 bytes each. As tuples, they would take about six times as much."""

from __future__ import annotations

import math
from array import array
from bisect import bisect_left
from dataclasses import dataclass
from typing import TypeAlias

# The columns `time`, `type`, `number` and `text`.
Point: TypeAlias = tuple[int, int, float | None, str | None]


@dataclass(slots=True)
class PackedPoints:
    """An immutable list of points in the order of their times. One thread may add points while others read.

    The list consists of the first `_count` items of each column. A longer list can share the columns, so adding the
    newest point copies nothing. NaN stands for a point without a number.
    """

    _times: array[int]
    _types: bytearray
    _numbers: array[float]
    _texts: list[str | None]
    _count: int

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, index: int) -> Point:
        index = range(self._count)[index]
        number = self._numbers[index]
        return self._times[index], self._types[index], None if math.isnan(number) else number, self._texts[index]

    def count_before(self, time_us: int) -> int:
        """Return the number of points before a time."""
        return bisect_left(self._times, time_us, 0, self._count)

    def list_range(self, start_us: int, end_us: int) -> tuple[Point, ...]:
        """Return the points from `start_us` up to but excluding `end_us`."""
        part = slice(self.count_before(start_us), self.count_before(end_us))
        if part.start >= part.stop:
            return ()
        numbers = [None if math.isnan(number) else number for number in self._numbers[part]]
        return tuple(zip(self._times[part], self._types[part], numbers, self._texts[part], strict=True))

    def with_point(self, point: Point) -> PackedPoints:
        """Return a list that has `point`, in place of one with the same time."""
        time_us, code, number, text = point
        index = self.count_before(time_us)
        times, types, numbers, texts = self._times, self._types, self._numbers, self._texts
        # The columns can be longer than this list after a rollback. All series share the columns of `NO_POINTS`.
        if index < len(times) or not times:
            count = self._count
            times, types, numbers, texts = times[:count], types[:count], numbers[:count], texts[:count]
            if index < count and times[index] == time_us:
                del times[index], types[index], numbers[index], texts[index]
        times.insert(index, time_us)
        types.insert(index, code)
        numbers.insert(index, math.nan if number is None else number)
        texts.insert(index, text)
        return PackedPoints(times, types, numbers, texts, len(times))


NO_POINTS = PackedPoints(array("q"), bytearray(), array("d"), [], 0)
