"""Fast path: the new readings of the short form, without planning its elements.

Planning a whole upload just to divide it would double the work, and hold up other clients for as long as that takes.
The short form knows which node each element replaces, and says so in a `DeclaredReading`. One lookup of that node's
time then shows whether the element is new. Each portion is still planned and written by the general path.

The elements of a message cannot fail for their own reasons, since all have the same update and plain terms. So the
check of the whole message before its first portion is needed only with validation, or with limited rights.
"""

from __future__ import annotations

from collections.abc import Hashable
from datetime import datetime
from functools import cached_property

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.model import DeclaredReading, Elements, QuadDelta, QuadMatcher
from triplewire.broker.update.effects import Effect
from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.reading_vocabulary import build_vocabulary

from .lateness import Slot, compute_horizon, read_newest_time
from .portions import NewReading, NewReadings

_DEFAULT_GRAPH = DefaultGraph()
_ANY_VALUE = Literal(0)
_ANY_TIME = Literal("2000-01-01T00:00:00Z", datatype=NamedNode(f"{XSD}dateTime"))


class DeclaredReadings:
    """The `Readings` of elements that are all `declared`. Its `effects` and `delta` have one example for each node."""

    def __init__(self, elements: Elements, match_quads: QuadMatcher) -> None:
        self.elements = elements
        self._match_quads = match_quads
        vocabulary = build_vocabulary(elements.declared[0].base)
        self._has_property = NamedNode(vocabulary.property)
        self._has_value = NamedNode(vocabulary.value)
        self._has_time = NamedNode(vocabulary.time)
        self._examples: dict[str, DeclaredReading] = {reading.node: reading for reading in elements.declared}

    @staticmethod
    def can_handle(elements: Elements) -> bool:
        """Check whether the elements are declared, have several times, and give no node two values for one time."""
        if not elements.declared or elements.repeats_past or len(set(elements.times)) < 2:
            return False
        values: dict[tuple[str, datetime], object] = {}
        for reading, time in zip(elements.declared, elements.times, strict=True):
            if values.setdefault((reading.node, time), reading.content) != reading.content:
                return False
        return True

    @cached_property
    def effects(self) -> list[Effect]:
        """Implement `Readings`."""
        effects = []
        for reading in self._examples.values():
            node = NamedNode(reading.node)
            replaced = {Quad(node, self._has_value, _ANY_VALUE), Quad(node, self._has_time, _ANY_TIME)}
            effects.append(Effect(replaced, {Quad(node, self._has_property, NamedNode(reading.quantity))}))
        return effects

    @cached_property
    def delta(self) -> QuadDelta:
        """Implement `Readings`."""
        return QuadDelta(frozenset(), {quad for effect in self.effects for quad in effect.deleted})

    def collect_slots(self) -> set[Slot]:
        """Implement `Readings`."""
        return {(NamedNode(node), self._has_time, _DEFAULT_GRAPH) for node in self._examples}

    def find_new(self, *, may_be_repeated: bool) -> NewReadings:
        """Implement `Readings`."""
        horizon = compute_horizon()
        slots = self.collect_slots()
        stored_times = {slot[0].value: read_newest_time(slot, self._match_quads, horizon) for slot in slots}
        by_index = {}
        for index, (reading, time) in enumerate(zip(self.elements.declared, self.elements.times, strict=True)):
            if time >= stored_times[reading.node]:
                values: dict[Hashable, object] = {reading.node: time}
                by_index[index] = NewReading(values, (reading.sensor,))
        return NewReadings(by_index, frozenset())
