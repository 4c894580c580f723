"""The new readings among some elements, as their plan shows them.

This reads the quads that the elements name, so it does not matter how an update finds its sensor. A *sensor* is a
subject that gets the element's time, and a *value* is a property of that subject which some element replaces. A reading
is *new* unless it is late.

A feed repeats its past in each document. Of a sensor without a stored time, it therefore has only these new readings:
the newest one, and those that are later than all stored times of the feed's other sensors.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Container, Hashable, Iterable, Sequence
from datetime import datetime
from typing import Any, TypeAlias

from pyoxigraph import Quad

from triplewire.broker.model import Elements, QuadDelta
from triplewire.broker.update.effects import Effect

from .lateness import NO_TIME, Slot, compute_horizon, find_newest_times, list_slots, list_times
from .portions import NewReading, NewReadings

_Values: TypeAlias = dict[Slot, set[Any]]  # the objects that each property gets


class PlannedReadings:
    """The `Readings` of elements whose `effects` are those of running them all on the store, in order."""

    def __init__(
        self, elements: Elements, effects: Sequence[Effect], delta: QuadDelta, view_store: Callable[[], Container[Quad]]
    ) -> None:
        self.elements = elements
        self.effects = effects
        self.delta = delta
        self._view_store = view_store

    def collect_slots(self) -> set[Slot]:
        """Implement `Readings`."""
        return {slot for pair in zip(self.effects, self.elements.times, strict=False) for slot in list_slots(*pair)}

    def find_new(self, *, may_be_repeated: bool) -> NewReadings:
        """Implement `Readings`."""
        store = self._view_store()
        deleted = {quad for effect in self.effects for quad in effect.deleted}
        replaced = set(map(_get_slot, deleted))
        outdated: set[int] = set()
        if self.elements.times:
            values = self._find_new_values(replaced, filter(store.__contains__, deleted), outdated)
            if may_be_repeated:
                outdated |= _find_repeated_moments(values, self.elements.times, store)
        else:
            values = {index: _collect_values(effect.inserted, replaced) for index, effect in enumerate(self.effects)}
        by_index = {}
        for index, own_values in values.items():
            if index not in outdated:
                subjects: set[Hashable] = {quad.subject for quad in self.effects[index].inserted}
                by_index[index] = NewReading(own_values, subjects)
        return NewReadings(by_index, outdated)

    def _find_new_values(
        self, replaced: set[Slot], stored_quads: Iterable[Quad], outdated: set[int]
    ) -> dict[int, _Values]:
        """Return the values of each new reading, and add the past of a feed's unknown sensors to `outdated`."""
        times = self.elements.times
        horizon = compute_horizon()
        # An observation has a slot too, but nothing replaces it.
        slots = [replaced.intersection(list_slots(*pair)) for pair in zip(self.effects, times, strict=True)]
        newest = find_newest_times(((slot, times[index]) for index, own in enumerate(slots) for slot in own), horizon)
        stored_times = (pair for pair in list_times(stored_quads) if newest.get(pair[0], NO_TIME) != NO_TIME)
        stored = find_newest_times(stored_times, horizon)
        last_document_time = max(set(stored.values()) - {NO_TIME}, default=horizon)
        values = {}
        for index, (time, own_slots) in enumerate(zip(times, slots, strict=True)):
            stored_time = min((stored.get(slot, NO_TIME) for slot in own_slots), default=NO_TIME)
            if time < stored_time:
                continue
            if self.elements.repeats_past:
                if time == stored_time or time > horizon:
                    continue
                newest_time = min((newest[slot] for slot in own_slots), default=time)
                if stored_time == NO_TIME and time < newest_time and time <= last_document_time:
                    outdated.add(index)
                    continue
            sensors = {subject for subject, _, _ in own_slots}
            quads = (quad for quad in self.effects[index].inserted if quad.subject in sensors)
            values[index] = _collect_values(quads, replaced)
        return values


def _collect_values(quads: Iterable[Quad], replaced: Container[Slot]) -> _Values:
    values: _Values = defaultdict(set)
    for quad in quads:
        if (slot := _get_slot(quad)) in replaced:
            values[slot].add(quad.object)
    return values


def _find_repeated_moments(values: dict[int, _Values], times: Sequence[datetime], store: Container[Quad]) -> set[int]:
    """Return the indexes of a sensor's earlier values for one time, if the last value for that time is stored."""
    indexes = set()
    last_values: dict[tuple[datetime, frozenset[Slot]], _Values] = {}
    for index, own_values in reversed(values.items()):
        last = last_values.setdefault((times[index], frozenset(own_values)), own_values)
        if last != own_values and all(Quad(*slot[:2], term, slot[2]) in store for slot in last for term in last[slot]):
            indexes.add(index)
    return indexes


def _get_slot(quad: Quad) -> Slot:
    return quad.subject, quad.predicate, quad.graph_name
