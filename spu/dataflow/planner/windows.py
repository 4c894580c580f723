"""Finds the lookups of a rule that need only recent events. `spu/dataflow/windows.py` explains their indexes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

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
    Union,
    group_equal_slots,
    walk_items,
)


def mark_windows(body: Body) -> Body:
    """Return a rule's body with `Lookup.window` set wherever a change could otherwise read all past events."""
    if not any(isinstance(item, TimeTest) for item in walk_items(body)):
        return body
    return _WindowMarker(body).mark(body)


class _WindowMarker:
    """A rewriter of the bodies of one rule."""

    def __init__(self, rule_body: Body) -> None:
        self._equal_slots = group_equal_slots(rule_body)
        # The slots that have values where a term of the rule can start (see `deltas`).
        self._starts = [
            self._add_equal_slots(item.slots)
            for item in walk_items(rule_body)
            if isinstance(item, Lookup | Exists | Distinct)
        ]

    def _add_equal_slots(self, slots: Iterable[Slot]) -> set[Slot]:
        return {other for slot in slots for other in self._equal_slots.get(slot, [slot])}

    def mark(self, body: Body) -> Body:
        """Return a body in which the links of its own windows, and of those in nested bodies, are marked."""
        marked_links: dict[Item, Item] = {}
        for time, length_ns in _find_recent_times(body):
            assert isinstance(time.source, QuadSource)
            for link, event_column in self._list_links(body, time):
                marked_links[link] = replace(link, window=TimeWindow(event_column, time.source, length_ns))
        return tuple(marked_links.get(item) or self._mark_nested(item) for item in body)

    def _mark_nested(self, item: Item) -> Item:
        match item:
            case Union(branches):
                return replace(item, branches=tuple(map(self.mark, branches)))
            case Exists() | Distinct():
                return replace(item, body=self.mark(item.body))
        return item

    def _list_links(self, body: Body, time: Lookup) -> list[tuple[Lookup, int]]:
        """List the patterns through which a term can reach the subjects of `time`, each with the subjects' column."""
        event = time.slots[0]
        other_starts = [slots for slots in self._starts if event not in slots]
        if event < 0 or not other_starts:
            return []
        links: list[tuple[Lookup, int]] = []
        class_links: list[tuple[Lookup, int]] = []
        for pattern, source in _list_patterns(body):
            if pattern == time or pattern.slots[2:] != time.slots[2:]:
                continue
            for column in (0, 1):
                origins = self._add_equal_slots([pattern.slots[1 - column]])
                is_reached = min(origins) < 0 or any(origins & slots for slots in other_starts)
                if pattern.slots[column] == event and is_reached:
                    (class_links if source.predicate == RDF_TYPE else links).append((pattern, column))
        return links or class_links  # a join reads the members of a class only if it has no other way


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
