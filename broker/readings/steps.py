"""The rule that **one write never holds two new readings of the same value of a sensor**.

Subscribers and alarm rules see only the net change of a write, in which a reading hides the one before it. So a batch
ends before a message that would hide an earlier one, and a message that would hide one of its own readings is split
into *steps*. The steps follow the readings' times, with one step for each moment. The dataset thus passes through the
same states as if each moment had come in a message of its own.

The rule is applied to the quads that the elements name when they are planned, so it does not matter
how an update finds its sensor. A *sensor* is a subject that gets the element's time, and a *value* is a property of
that subject which some element replaces. A reading is *new* unless it is late (`lateness.py`).

A feed repeats its past in each document. Of a sensor without a stored time, it therefore has only these new readings:
the newest one, and those that are later than all stored times of the feed's other sensors.

`input_order.py` decides when the rule applies, and `broker/engine/input_writes.py` writes the steps.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Iterable, Sequence
from datetime import datetime
from itertools import accumulate, pairwise
from typing import Any, TypeAlias

from pyoxigraph import Quad

from triplewire.broker.model import Elements, Splitting
from triplewire.broker.update.effects import Effect

from .lateness import NO_TIME, Slot, compute_horizon, list_slots, list_times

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

    Attributes:
        outdated: The indexes of a feed's elements that are not new, although no stored time makes them late.
    """

    def __init__(self, elements: Elements, effects: Sequence[Effect], store: Container[Quad]) -> None:
        self.outdated: set[int] = set()
        self._elements = elements
        self._effects = effects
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

    def _hides(self, index: int, written: _Values) -> bool:
        """Check whether an element would hide one of the values that the same write has so far."""
        values = self._new_values.get(index, {})
        return any(written.get(slot, objects) != objects for slot, objects in values.items())

    def needs_steps(self, message: range) -> bool:
        """Check whether the elements of one message must not be one write."""
        written: _Values = {}
        for index in message:
            if self._hides(index, written):
                return True
            written |= self._new_values.get(index, {})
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
        steps: list[list[int]] = [[]]
        written: _Values = {}
        moment = None
        for index in sort_by_time(self._elements):
            if index in self._new_values:
                time = self._elements.times[index]
                if moment not in {None, time} or self._hides(index, written):
                    steps.append([])
                    written = {}
                moment = time
                written |= self._new_values[index]
            steps[-1].append(index)
        return steps

    def cut_batch(self) -> list[int]:
        """Return the numbers of consecutive messages that can share a write. A message that needs steps stays alone."""
        sizes: list[int] = []
        written: _Values = {}
        is_closed = True
        for message in list_messages(self._elements):
            is_alone = self.needs_steps(message)
            if is_closed or is_alone or any(self._hides(index, written) for index in message):
                sizes.append(0)
                written = {}
            sizes[-1] += 1
            is_closed = is_alone
            for index in message:
                written |= self._new_values.get(index, {})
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
