"""Fast planner for updates that a client repeats with other constants, such as replacing a sensor's value.

Theory of operation. When the general planner parses a new shape that is one DELETE/INSERT with a single-pattern WHERE
clause (lookups.py), it also compiles the shape to slots (slots.py). A later text of that shape is not parsed: its
constants go into their slots, one lookup in the store yields the solutions, and each quad of the templates is built from
four slots.

The guard has accepted the first text of the shape, and so would accept the others. This planner declines an update if the
client has restricted rights, the request names a dataset, a literal may not be canonical, a target graph does not exist
yet, or there are many solutions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from itertools import filterfalse
from typing import Any

import pyoxigraph
from pyoxigraph import NamedNode, Quad

from triplewire.broker.model import QuadDelta, Update
from triplewire.broker.rights import ALL_RIGHTS
from triplewire.broker.sparql.long_texts import CHUNK_CHARS

from .canonical import may_be_noncanonical
from .lookups import LookupPattern
from .slots import (
    DEFAULT_GRAPH,
    CompiledPattern,
    QuadSlots,
    SlotAllocator,
    SlotTable,
    UnsupportedPatternError,
)
from .templates import QuadTemplate, decode_constant_placeholder

# Larger updates are evaluated in a reader process, which can be killed.
_MAX_DELTA_QUADS = 1000


class PreparedUpdatePlanner:
    """Fast planner for updates whose shape has been compiled to a `PreparedUpdate`.

    Args:
        find_prepared: Returns the compiled shape of a text and the text's constants, or None.
    """

    def __init__(self, find_prepared: Callable[[str], tuple[PreparedUpdate, Sequence[str]] | None]) -> None:
        self._find_prepared = find_prepared

    def plan(self, store: pyoxigraph.Store, update: Update) -> QuadDelta | None:
        """Return the delta of an update, or None to leave the update to the next planner."""
        if (
            len(update.sparql) > CHUNK_CHARS
            or "DATA" in update.sparql
            or (update.rights is not ALL_RIGHTS and update.rights != ALL_RIGHTS)
            or update.using_graphs
            or update.using_named_graphs
        ):
            return None
        match = self._find_prepared(update.sparql)
        if match is None:
            return None
        prepared, constants = match
        try:
            return prepared.compute_delta(store, constants)
        except ValueError:
            return None  # a constant needs Oxigraph's parser


@dataclass(frozen=True, slots=True)
class PreparedUpdate:
    """A DELETE/INSERT operation with a single-pattern WHERE clause, compiled to slots."""

    slot_table: SlotTable
    where_pattern: CompiledPattern
    is_where_optional: bool
    delete_template: tuple[QuadSlots, ...]
    insert_template: tuple[QuadSlots, ...]
    target_graph_slots: tuple[int, ...]  # of the named graphs that the operation inserts into

    @classmethod
    def compile(
        cls,
        lookup: LookupPattern,
        delete: QuadTemplate | None,
        insert: QuadTemplate | None,
        with_graph: NamedNode | None,
    ) -> PreparedUpdate | None:
        """Compile an operation that was parsed with placeholders for its constants. Return None if it is unsupported."""
        allocator = SlotAllocator(
            DEFAULT_GRAPH if with_graph is None else decode_constant_placeholder(with_graph)
        )
        try:
            where = CompiledPattern.compile(lookup.pattern.quads[0], allocator)
            delete_slots, insert_slots = (
                allocator.allocate_template(delete),
                allocator.allocate_template(insert),
            )
        except UnsupportedPatternError:
            return None
        table = allocator.build_table()
        graph_slots = {graph for *_, graph in insert_slots if table.fixed_terms[graph] != DEFAULT_GRAPH}
        return cls(table, where, lookup.is_optional, delete_slots, insert_slots, tuple(graph_slots))

    def compute_delta(self, store: pyoxigraph.Store, constants: Sequence[str]) -> QuadDelta | None:
        """Return the delta of the text that has these constants, or None if it needs the general planner.

        Raises:
            ValueError: A constant needs Oxigraph's parser.
        """
        slots = self.slot_table.fill(constants)
        for slot in self.slot_table.written_object_slots:
            if may_be_noncanonical(slots[slot]):
                return None
        for slot in self.target_graph_slots:
            if not store.contains_named_graph(slots[slot]):  # the update would create the graph
                return None
        deleted: set[Quad] = set()
        inserted: set[Quad] = set()
        max_solutions = _MAX_DELTA_QUADS // max(1, len(self.delete_template) + len(self.insert_template))
        matches = self.where_pattern.find_quads(store, slots, max_solutions)
        if matches is None:
            return None
        for quad in matches:
            for position, slot in self.where_pattern.free_variables:
                slots[slot] = quad[position]
            self._fill_templates(slots, quad, deleted, inserted)
        if self.is_where_optional and not matches:
            self._fill_templates(slots, None, deleted, inserted)
        is_stored = store.__contains__
        return QuadDelta(
            frozenset(filterfalse(is_stored, inserted)), frozenset(filter(is_stored, deleted - inserted))
        )

    def _fill_templates(
        self, slots: Sequence[Any], matched_quad: Quad | None, deleted: set[Quad], inserted: set[Quad]
    ) -> None:
        """Add the quads of one solution to `deleted` and `inserted`."""
        for quad_slots in self.delete_template:
            if matched_quad is None or not _is_same_quad(quad_slots, self.where_pattern.quad_slots, slots):
                deleted.update(_build_quad(quad_slots, slots))
            else:
                deleted.add(matched_quad)
        for quad_slots in self.insert_template:
            inserted.update(_build_quad(quad_slots, slots))


def _is_same_quad(first: QuadSlots, second: QuadSlots, slots: Sequence[Any]) -> bool:
    """Return whether two quads are certainly equal. Identity is enough, because equal IRIs of a text are one object."""
    return (
        slots[first[0]] is slots[second[0]]
        and slots[first[1]] is slots[second[1]]
        and slots[first[2]] is slots[second[2]]
        and slots[first[3]] is slots[second[3]]
    )


def _build_quad(quad: QuadSlots, slots: Sequence[Any]) -> Iterable[Quad]:
    """Return one quad, or no quad if a term is unbound or illegal in its position (SPARQL 1.1 Update, 3.1.3)."""
    subject, predicate, object_, graph = slots[quad[0]], slots[quad[1]], slots[quad[2]], slots[quad[3]]
    if subject is None or predicate is None or object_ is None:
        return ()
    try:  # passing the default graph explicitly doubles the time
        return (Quad(subject, predicate, object_, None if graph is DEFAULT_GRAPH else graph),)
    except TypeError:
        return ()
