"""Finds the lookups of a rule that need only recent events. `spu/dataflow/windows.py` explains their indexes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

from triplewire.spu.dataflow.join_order import RDF_TYPE
from triplewire.spu.dataflow.rules import (
    Body,
    Distinct,
    Exists,
    Filter,
    Item,
    Lookup,
    QuadSource,
    Slot,
    TimeTest,
    TimeWindow,
    group_equal_slots,
    replace_inner_bodies,
    walk_items,
)


def mark_windows(body: Body) -> Body:
    """Return a rule's body with `Lookup.window` set wherever a change could otherwise read all past events."""
    if not any(isinstance(item, TimeTest) for item in walk_items(body)):
        return body
    return _WindowMarker(body).mark(body)


class _Link(NamedTuple):
    """A pattern between an event and its origin, such as a sensor or a class."""

    pattern: Lookup
    event_column: int
    origin: Slot
    is_class: bool


class _WindowMarker:
    """A rewriter of the bodies of one rule."""

    def __init__(self, rule_body: Body) -> None:
        self._equal_slots = group_equal_slots(rule_body)
        # The items at which a term of the rule can start (see `deltas`).
        self._starts = [item for item in walk_items(rule_body) if isinstance(item, Lookup | Exists | Distinct)]

    def _add_equal_slots(self, slots: Iterable[Slot]) -> set[Slot]:
        return {other for slot in slots for other in self._equal_slots.get(slot, [slot])}

    def mark(self, body: Body) -> Body:
        """Return a body in which the links of its own windows, and of those in nested bodies, are marked."""
        marked_links: dict[Item, Item] = {}
        for time, length_ns in _find_recent_times(body):
            assert isinstance(time.source, QuadSource)
            for link in self._choose_links(body, time):
                window = TimeWindow(link.event_column, time.source, length_ns)
                marked_links[link.pattern] = replace(link.pattern, window=window)
        return tuple(marked_links.get(item) or replace_inner_bodies(item, self.mark) for item in body)

    def _choose_links(self, body: Body, time: Lookup) -> list[_Link]:
        """Return the links through which a term can reach the events, which are the subjects of `time`."""
        event = time.slots[0]
        starts = [item for item in self._starts if event not in self._add_equal_slots(item.slots)]
        if event < 0 or not starts:
            return []
        links = list(_list_links(body, time))
        if any(link.origin < 0 and not link.is_class for link in links):
            # A query about one sensor must not index the events of all. Its joins can go through the constant.
            starts = [item for item in starts if not isinstance(item, Lookup)]
        known = {slot for item in starts for slot in item.slots}
        links = [
            link for link in links if any(slot < 0 or slot in known for slot in self._add_equal_slots([link.origin]))
        ]
        return [link for link in links if not link.is_class] or links  # a join reads a class only as a last resort


def _list_links(body: Body, time: Lookup) -> Iterator[_Link]:
    """Yield the other patterns that have the subject of `time` at one end, and are in the same graph."""
    for pattern, source in _list_patterns(body):
        if pattern != time and pattern.slots[2:] == time.slots[2:] and time.slots[0] in pattern.slots[:2]:
            column = pattern.slots.index(time.slots[0])
            yield _Link(pattern, column, pattern.slots[1 - column], source.predicate == RDF_TYPE)


def _find_recent_times(body: Body) -> Iterator[tuple[Lookup, int]]:
    """Yield each pattern whose object must be recent in all solutions of a body, with its maximum age in ns."""
    for test in body:
        if not isinstance(test, TimeTest) or test.comparison is None:
            continue
        if test.comparison.operator in {">", ">="} and Filter(test.target) in body:
            for pattern, _ in _list_patterns(body):
                if pattern.slots[1] == test.timestamp:
                    yield pattern, test.comparison.offset_before_now_ns


def _list_patterns(body: Body) -> Iterator[tuple[Lookup, QuadSource]]:
    """Yield the lookups of a body that have a fixed predicate, with their sources."""
    for item in body:
        if isinstance(item, Lookup) and isinstance(item.source, QuadSource) and item.source.predicate is not None:
            yield item, item.source
