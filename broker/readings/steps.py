"""Where a write ends: the cuts of a batch, and the steps of a message.

The rules of the package are applied to the quads that the elements name when they are planned, so it does not matter
how an update finds its sensor. A *sensor* is a subject that gets the element's time, and a *value* is a property of
that subject which some element replaces. A reading is *new* unless it is late.

A feed repeats its past in each document. Of a sensor without a stored time, it therefore has only these new readings:
the newest one, and those that are later than all stored times of the feed's other sensors.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterable, Sequence
from datetime import datetime, timedelta
from itertools import accumulate, groupby, pairwise
from typing import Any, TypeAlias

from pyoxigraph import Quad

from triplewire.broker.model import Elements, Splitting
from triplewire.broker.update.effects import Effect

from .lateness import NO_TIME, Slot, compute_horizon, list_slots, list_times

MAX_RELATED_SPAN = timedelta(seconds=1)  # of the readings in one write, if a rule relates several

_Values: TypeAlias = dict[Slot, set[Any]]  # the objects that each property gets


def list_messages(elements: Elements) -> list[range]:
    """Return the indexes of each message's elements."""
    ends = accumulate(elements.message_sizes or [len(elements.updates)], initial=0)
    return [range(start, end) for start, end in pairwise(ends)]


def sort_by_time(elements: Elements) -> list[int]:
    """Return the indexes of the elements in the order of their steps. That order does not depend on the dataset."""
    return sorted(range(len(elements.times)), key=elements.times.__getitem__)


class Readings:
    """The new readings among some elements, whose `effects` are those of running them all on `store`, in order.

    `max_span` is the longest time between two new readings of one write.

    Attributes:
        outdated: The indexes of the elements that are not new, although no stored time makes them late.
    """

    def __init__(
        self, elements: Elements, effects: Sequence[Effect], store: Container[Quad], max_span: timedelta = timedelta.max
    ) -> None:
        self.outdated: set[int] = set()
        self._elements = elements
        self._effects = effects
        self._store = store
        self._max_span = max_span
        deleted = {quad for effect in effects for quad in effect.deleted}
        self._replaced = set(map(_get_slot, deleted))
        self._new_values: dict[int, _Values] = {}  # by the index of the element
        if elements.times:
            self._find_new_readings(filter(store.__contains__, deleted))
        else:
            for index, effect in enumerate(effects):
                self._new_values[index] = self._collect_values(effect.inserted)

    def _find_new_readings(self, stored_quads: Iterable[Quad]) -> None:
        times = self._elements.times
        horizon = compute_horizon()
        # An observation has a slot too, but nothing replaces it.
        slots = [self._replaced.intersection(list_slots(*pair)) for pair in zip(self._effects, times, strict=True)]
        newest = _find_newest(((slot, times[index]) for index, own in enumerate(slots) for slot in own), horizon)
        stored = _find_newest((pair for pair in list_times(stored_quads) if pair[0] in newest), horizon)
        last_document_time = max(stored.values(), default=horizon)
        for index, (time, own_slots) in enumerate(zip(times, slots, strict=True)):
            stored_time = min((stored.get(slot, NO_TIME) for slot in own_slots), default=NO_TIME)
            if time < stored_time:
                continue
            if self._elements.repeats_past:
                if time == stored_time or time > horizon:
                    continue
                newest_time = min((newest[slot] for slot in own_slots), default=time)
                if stored_time == NO_TIME and time < newest_time and time <= last_document_time:
                    self.outdated.add(index)
                    continue
            sensors = {subject for subject, _, _ in own_slots}
            quads = (quad for quad in self._effects[index].inserted if quad.subject in sensors)
            self._new_values[index] = self._collect_values(quads)

    def _collect_values(self, quads: Iterable[Quad]) -> _Values:
        values: _Values = defaultdict(set)
        for quad in quads:
            if (slot := _get_slot(quad)) in self._replaced:
                values[slot].add(quad.object)
        return values

    def drop_repeated_moments(self) -> None:
        """Treat a message's earlier values at a sensor's stored time as outdated, if the last one is stored."""
        last_values: dict[tuple[datetime, frozenset[Slot]], _Values] = {}
        for index, values in reversed(list(self._new_values.items())):
            last = last_values.setdefault((self._elements.times[index], frozenset(values)), values)
            if last != values and self._is_stored(last):
                del self._new_values[index]
                self.outdated.add(index)

    def _is_stored(self, values: _Values) -> bool:
        return all(Quad(*slot[:2], term, slot[2]) in self._store for slot, terms in values.items() for term in terms)

    def _divide_into_writes(self, units: Iterable[Sequence[int]], max_span: timedelta) -> list[list[Sequence[int]]]:
        """Group consecutive units, which are the indexes of elements that stay together, into the fewest writes."""
        writes: list[list[Sequence[int]]] = [[]]
        written: _Values = {}
        bounds: list[datetime] = []  # the first and the last time in the last write
        for unit in units:
            new_indexes = [index for index in unit if index in self._new_values]
            times = [self._elements.times[index] for index in new_indexes] if self._elements.times else []
            is_too_long = bool(bounds and times) and max(*bounds, *times) - min(*bounds, *times) > max_span
            if is_too_long or any(self._hides(index, written) for index in new_indexes):
                writes.append([])
                written = {}
                bounds = []
            writes[-1].append(unit)
            if times:
                bounds = [min(bounds + times), max(bounds + times)]
            for index in new_indexes:
                written |= self._new_values[index]
        return writes

    def _hides(self, index: int, written: _Values) -> bool:
        """Check whether a new element would hide one of the values that the same write has so far."""
        return any(written.get(slot, objects) != objects for slot, objects in self._new_values[index].items())

    def needs_steps(self, message: range) -> bool:
        """Check whether the elements of one message must not be one write."""
        if len(message) < 2:
            return False
        if len(self._divide_into_writes(zip(message), self._max_span)) > 1:
            return True
        return self._elements.splitting is Splitting.ALWAYS and self._has_subject_with_two_moments(message)

    def _has_subject_with_two_moments(self, message: range) -> bool:
        time_by_subject: dict[object, datetime] = {}
        for index in filter(self._new_values.__contains__, message):
            time = self._elements.times[index]
            for quad in self._effects[index].inserted:
                if time_by_subject.setdefault(quad.subject, time) != time:
                    return True
        return False

    def split_into_steps(self) -> list[list[int]]:
        """Return the indexes of each step's elements. An element that is not new begins no step."""
        writes = self._divide_into_writes(zip(sort_by_time(self._elements)), timedelta())
        return [[index for (index,) in write] for write in writes]

    def cut_batch(self) -> list[int]:
        """Return the numbers of consecutive messages that can share a write. A message that needs steps stays alone."""
        sizes: list[int] = []
        for are_alone, messages in groupby(list_messages(self._elements), self.needs_steps):
            if are_alone:
                sizes += [1 for _ in messages]
            else:
                sizes += map(len, self._divide_into_writes(messages, self._max_span))
        return sizes


def _get_slot(quad: Quad) -> Slot:
    return quad.subject, quad.predicate, quad.graph_name


def _find_newest(times: Iterable[tuple[Slot, datetime]], horizon: datetime) -> dict[Slot, datetime]:
    """Return the newest plausible time of each slot that has one."""
    newest: dict[Slot, datetime] = {}
    for slot, time in times:
        if newest.get(slot, time) <= time <= horizon:
            newest[slot] = time
    return newest
