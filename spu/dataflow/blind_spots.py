"""The changes that a plan cannot notice although it reads their tables, so that none of its rules need run.

A reading usually replaces a value and a time, and most steps of an alarm rule are blind to that:

- A lookup has no effect while another table of the same or an enclosing body is empty. That is usual for the table of
  a rule's pending alarms.
- If a rule only compares a time with NOW(), as to find silent sensors, it cannot tell two times apart that are on the
  same side of that comparison.

A table computes what these checks need once for all plans.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from pyoxigraph import NamedNode

from triplewire.broker.model.alarm_terms import is_key_property

from .paths.table import PathTable
from .rules import (
    Body,
    Lookup,
    PathSource,
    Plan,
    QuadSource,
    Rule,
    Source,
    TimeTest,
    list_inner_bodies,
    list_slots,
    walk_items,
)
from .tables import QuadTable


class _Reader(NamedTuple):
    """The conditions under which a change affects a lookup.

    Attributes:
        required_tables: The tables without whose rows the lookup has no effect.
        offsets_ns: How long before NOW() the times are with which the object is compared, or None if the rule has
            another use for the object.
    """

    required_tables: tuple[QuadTable, ...]
    offsets_ns: frozenset[int] | None

    def can_notice(self, table: QuadTable, now_ns: int) -> bool:
        for required in self.required_tables:
            if required.is_empty_throughout_write():
                return False
        if self.offsets_ns is None or (span := table.find_replaced_times()) is None:
            return True
        return any(span.earliest_ns <= now_ns - offset_ns <= span.latest_ns for offset_ns in self.offsets_ns)


class BlindSpots:
    """The conditions under which one plan ignores a write. `tables` are those that the plan has acquired."""

    def __init__(self, plan: Plan, tables: Mapping[Source, QuadTable | PathTable]) -> None:
        self._always_noticed: set[QuadTable | PathTable] = set()
        self._readers: dict[QuadTable, set[_Reader]] = {}
        self._window_lengths_ns: dict[QuadTable, int] = {}  # the shortest one for each table of times
        for rule in plan.rules:
            for lookup, required_sources in _walk_lookups(rule.body, ()):
                if isinstance(lookup.source, QuadSource | PathSource):
                    required = tuple(_get_quad_table(tables, source) for source in required_sources)
                    self._add_reader(tables[lookup.source], _Reader(required, _find_offsets(lookup, rule)))
                if lookup.window is not None:
                    self._always_noticed.add(tables[lookup.source])
                    times = _get_quad_table(tables, lookup.window.time_source)
                    length_ns = lookup.window.length_ns
                    self._window_lengths_ns[times] = min(length_ns, self._window_lengths_ns.get(times, length_ns))

    def _add_reader(self, table: QuadTable | PathTable, reader: _Reader) -> None:
        if isinstance(table, QuadTable) and (reader.required_tables or reader.offsets_ns is not None):
            self._readers.setdefault(table, set()).add(reader)
        else:
            self._always_noticed.add(table)

    def hide_write(self, changed_tables: tuple[QuadTable | PathTable, ...], now_ns: int) -> bool:
        """Check whether the write in progress certainly changes neither a rule's rows nor a window index."""
        if not self._always_noticed.isdisjoint(changed_tables):
            return False
        for table, length_ns in self._window_lengths_ns.items():
            if table.changes and (
                (span := table.find_replaced_times()) is None or span.earliest_ns < now_ns - length_ns
            ):
                return False  # an event may enter or leave the window
        for table, readers in self._readers.items():
            if table.changes:
                for reader in readers:
                    if reader.can_notice(table, now_ns):
                        return False
        return True


def _get_quad_table(tables: Mapping[Source, QuadTable | PathTable], source: QuadSource) -> QuadTable:
    table = tables[source]
    assert isinstance(table, QuadTable)
    return table


def _walk_lookups(body: Body, required: tuple[QuadSource, ...]) -> Iterator[tuple[Lookup, tuple[QuadSource, ...]]]:
    """Yield the lookups of a body at any depth, each with the tables of alarms that its solutions need."""
    for item in body:
        match item:
            case Lookup(QuadSource(NamedNode() as predicate) as source) if is_key_property(predicate):
                required += (source,)
    for item in body:
        if isinstance(item, Lookup):
            yield item, required
        for inner in list_inner_bodies(item):
            yield from _walk_lookups(inner, required)


def _find_offsets(lookup: Lookup, rule: Rule) -> frozenset[int] | None:
    """Return the offsets of the comparisons of a lookup's object with NOW(), if those are its only use in a rule."""
    slot = lookup.slots[1]
    if slot < 0 or slot in rule.head or lookup.slots.count(slot) > 1:
        return None
    users = [item for item in walk_items(rule.body) if slot in list_slots(item)]
    users.remove(lookup)
    comparisons = [item.comparison if isinstance(item, TimeTest) else None for item in users]
    if not comparisons or None in comparisons:
        return None
    return frozenset(comparison.offset_before_now_ns for comparison in comparisons if comparison is not None)
