"""Where a write ends: the cuts of a batch, and the portions of a message or of a batch of uploads.

`WriteDivider._divide` is the only function that decides this, so that no way of packing readings escapes a rule.

In the short form, the uploads of a batch share their portions. Their moments are merged by time, so that the dataset
only passes through states that have existed. Such portions leave no receipts, and only the last has the batch's key.
After a kill, the messages come again, and the readings that were applied are then late, or equal to the stored ones.
That is harmless only because a reading in the short form does nothing but replace its predecessor.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from datetime import datetime, timedelta
from itertools import accumulate, groupby, pairwise
from typing import Any, NamedTuple, Protocol

from triplewire.broker.model import Elements, QuadDelta, Splitting
from triplewire.broker.update.effects import Effect

from .lateness import Slot

MAX_RELATED_SPAN = timedelta(seconds=1)  # of the readings in one write, if a rule relates several
MAX_LATE_READINGS_PER_PORTION = 200  # they change nothing, so only the time for which other clients wait matters


class NewReading(NamedTuple):
    """The new values of the places that an element replaces, and the subjects that it describes."""

    values: Mapping[Any, object]
    subjects: Collection[Hashable]


class NewReadings(NamedTuple):
    """The new readings by the indexes of their elements, and the elements that count as late without being so."""

    by_index: Mapping[int, NewReading]
    outdated: AbstractSet[int]


class Readings(Protocol):
    """The store's view of some elements before it writes them."""

    elements: Elements

    @property
    def effects(self) -> Sequence[Effect]:
        """The effects of the elements, or examples with the same subjects and properties."""

    @property
    def delta(self) -> QuadDelta:
        """The net change of the elements, or an example with the same subjects and properties."""

    def collect_slots(self) -> set[Slot]:
        """Return the slots into which the elements put their times."""

    def find_new(self, *, may_be_repeated: bool) -> NewReadings:
        """Compare the elements with the dataset. With `may_be_repeated`, they are one message that may be applied."""


def list_messages(elements: Elements) -> list[range]:
    """Return the indexes of each message's elements."""
    ends = accumulate(elements.message_sizes or [len(elements.updates)], initial=0)
    return [range(start, end) for start, end in pairwise(ends)]


def sort_by_time(elements: Elements) -> list[int]:
    """Return the indexes of the elements in the order of their portions. That order does not depend on the dataset."""
    return sorted(range(len(elements.times)), key=elements.times.__getitem__)


class WriteDivider:
    """The division of some elements into writes, in each of which the new readings are at most `max_span` apart."""

    def __init__(self, elements: Elements, new_readings: Mapping[int, NewReading], max_span: timedelta) -> None:
        self._elements = elements
        self._max_span = max_span
        self._is_short_form = elements.splitting is Splitting.ALWAYS
        self._messages = list_messages(elements)
        self._values = {index: reading.values for index, reading in new_readings.items()}
        if self._is_short_form:  # a device's moments stay apart, even if they have different quantities
            for number, message in enumerate(self._messages):
                for index in filter(new_readings.__contains__, message if len(message) > 1 else ()):
                    moments = {(number, subject): elements.times[index] for subject in new_readings[index].subjects}
                    self._values[index] = {**self._values[index], **moments}

    def _divide(self, units: Iterable[Sequence[int]], max_span: timedelta) -> list[list[Sequence[int]]]:
        """Group consecutive units, which are the indexes of elements that stay together, into the fewest writes."""
        times = self._elements.times
        writes: list[list[Sequence[int]]] = [[]]
        written: dict[Any, object] = {}
        bounds: list[datetime] = []  # the first and the last time of the new readings in the last write
        late_count = 0
        for unit in units:
            new_indexes = [index for index in unit if index in self._values]
            new_times = [times[index] for index in new_indexes] if times else []
            if new_indexes:
                is_too_long = bool(bounds) and max(*bounds, *new_times) - min(*bounds, *new_times) > max_span
                must_end = is_too_long or any(self._hides(index, written) for index in new_indexes)
            else:
                is_full = self._is_short_form and late_count >= MAX_LATE_READINGS_PER_PORTION
                must_end = is_full and bool(unit) and times[unit[0]] not in bounds  # which would split a moment
            if must_end:
                writes.append([])
                written = {}
                bounds = []
                late_count = 0
            writes[-1].append(unit)
            late_count += len(unit) - len(new_indexes)
            if new_times:
                bounds = [min(bounds + new_times), max(bounds + new_times)]
            for index in new_indexes:
                written.update(self._values[index])
        return writes

    def _hides(self, index: int, written: Mapping[Any, object]) -> bool:
        """Check whether a new element would hide one of the values that the same write has so far."""
        return any(written.get(place, value) != value for place, value in self._values[index].items())

    def needs_portions(self, message: range) -> bool:
        """Check whether the elements of one message must not be one write."""
        return len(message) > 1 and len(self._divide(zip(message), self._max_span)) > 1

    def split_into_portions(self) -> list[list[int]]:
        """Return the indexes of the elements in each portion of one message, which has a portion for each moment."""
        return _flatten(self._divide(zip(sort_by_time(self._elements)), timedelta()))

    def cut_batch(self) -> list[int]:
        """Return the numbers of consecutive messages that can share a write. A divided message stays alone."""
        sizes: list[int] = []
        for are_alone, messages in groupby(self._messages, self.needs_portions):
            if are_alone:
                sizes += [1 for _ in messages]
            else:
                sizes += map(len, self._divide(messages, self._max_span))
        return sizes

    def cut_between_sensors(self) -> list[int]:
        """Return the numbers of consecutive messages that have no sensor in common, and so can go in any order."""
        sizes = [0]
        places: set[object] = set()
        for message in self._messages:
            own_places = {place for index in message for place in self._values.get(index, ())}
            if not places.isdisjoint(own_places):
                sizes.append(0)
                places.clear()
            sizes[-1] += 1
            places |= own_places
        return sizes

    def can_merge_batch(self) -> bool:
        """Check whether a batch has an upload, and whether its messages would do no harm if they came again."""
        if not (self._is_short_form and any(map(self.needs_portions, self._messages))):
            return False
        first_values: dict[tuple[object, datetime], object] = {}
        for index, values in self._values.items():
            for place, value in values.items():
                if first_values.setdefault((place, self._elements.times[index]), value) != value:
                    return False  # the first of two values for one time would return
        return True

    def merge_batch(self) -> list[list[int]]:
        """Return the indexes of the elements in each portion that the messages of a batch share."""
        times = self._elements.times
        moments: dict[tuple[datetime, int], list[int]] = {}
        for number, message in enumerate(self._messages):
            for index in message:
                moments.setdefault((times[index], number), []).append(index)
        return _flatten(self._divide([moments[key] for key in sorted(moments)], self._max_span))


def _flatten(writes: Iterable[Iterable[Sequence[int]]]) -> list[list[int]]:
    return [[index for unit in write for index in unit] for write in writes]
