"""Fast planner for updates that a client repeats with other constants, such as replacing a sensor's value.

Theory of operation. When the general planner parses a new shape that is one DELETE/INSERT with a single-pattern WHERE
clause (lookups.py), it also compiles the shape to slots (slots.py). A later text of that shape is not parsed: its
constants go into their slots, one lookup in the store yields the solutions, and each quad of the templates is built
from four slots.

The guard has accepted the first text of the shape, and so would accept the others. This planner declines an update if
the client has restricted rights, the request names a dataset, a literal may not be canonical, a target graph does not
exist yet, or there are many solutions.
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
from .lookups import SingleTripleWhereClause
from .slots import (
    DEFAULT_GRAPH,
    CompiledQuadPattern,
    PreparedTermTable,
    QuadTermIndexes,
    TermIndexAllocator,
    UnsupportedPatternError,
)
from .templates import QuadTemplate, decode_constant_placeholder

# Larger updates are evaluated in a reader process, which can be killed.
_MAX_FAST_PATH_CHANGED_QUADS = 1000


class PreparedUpdatePlanner:
    """A fast planner for updates that differ only in their constants from one that was compiled before.

    Args:
        find_prepared: Returns the compiled shape of a text and the text's constants, or None.
    """

    def __init__(self, find_prepared: Callable[[str], tuple[PreparedUpdate, Sequence[str]] | None]) -> None:
        self._find_prepared = find_prepared

    def compute_delta(self, store: pyoxigraph.Store, update: Update) -> QuadDelta | None:
        """Return the quads that an update would change if a compiled form of it is cached and usable, or else None."""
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
    """A DELETE/INSERT with a single-pattern WHERE clause, compiled once to run with different constants."""

    term_table: PreparedTermTable
    where_pattern: CompiledQuadPattern
    is_where_optional: bool
    delete_template: tuple[QuadTermIndexes, ...]
    insert_template: tuple[QuadTermIndexes, ...]
    target_graph_term_indexes: tuple[int, ...]  # of the named graphs that the operation inserts into

    @classmethod
    def compile(
        cls,
        lookup: SingleTripleWhereClause,
        delete: QuadTemplate | None,
        insert: QuadTemplate | None,
        with_graph: NamedNode | None,
    ) -> PreparedUpdate | None:
        """Compile an operation that was parsed with placeholders for its constants.

        Return None if it is unsupported.
        """
        allocator = TermIndexAllocator(DEFAULT_GRAPH if with_graph is None else decode_constant_placeholder(with_graph))
        try:
            where = CompiledQuadPattern.compile(lookup.triple_pattern.quads[0], allocator)
            delete_slots = allocator.assign_template_indexes(delete)
            insert_slots = allocator.assign_template_indexes(insert)
        except UnsupportedPatternError:
            return None
        table = allocator.build_term_table()
        graph_slots = {graph for *_, graph in insert_slots if table.fixed_terms[graph] != DEFAULT_GRAPH}
        return cls(
            term_table=table,
            where_pattern=where,
            is_where_optional=lookup.is_optional,
            delete_template=delete_slots,
            insert_template=insert_slots,
            target_graph_term_indexes=tuple(graph_slots),
        )

    def compute_delta(self, store: pyoxigraph.Store, constants: Sequence[str]) -> QuadDelta | None:
        """Return the quads that the update would change with `constants` filled in.

        Return None if the update needs the general planner, as when it has many solutions or creates a graph.

        Raises:
            ValueError: A constant needs Oxigraph's parser.
        """
        slots = self.term_table.bind_constants(constants)
        for slot in self.term_table.written_object_term_indexes:
            if may_be_noncanonical(slots[slot]):
                return None
        for slot in self.target_graph_term_indexes:
            if not store.contains_named_graph(slots[slot]):  # the update would create the graph
                return None
        deleted: set[Quad] = set()
        inserted: set[Quad] = set()
        max_solutions = _MAX_FAST_PATH_CHANGED_QUADS // max(1, len(self.delete_template) + len(self.insert_template))
        matches = self.where_pattern.find_quads(store, slots, max_solutions)
        if matches is None:
            return None
        for quad in matches:
            for position, slot in self.where_pattern.unbound_variable_positions:
                slots[slot] = quad[position]
            self._fill_templates(slots, quad, deleted, inserted)
        if self.is_where_optional and not matches:
            self._fill_templates(slots, None, deleted, inserted)
        is_stored = store.__contains__
        return QuadDelta(frozenset(filterfalse(is_stored, inserted)), frozenset(filter(is_stored, deleted - inserted)))

    def _fill_templates(
        self, slots: Sequence[Any], matched_quad: Quad | None, deleted: set[Quad], inserted: set[Quad]
    ) -> None:
        """Fill the DELETE and INSERT templates with one solution, and add the quads to `deleted` and `inserted`."""
        for quad_slots in self.delete_template:
            if matched_quad is None or not _is_same_quad(quad_slots, self.where_pattern.term_indexes, slots):
                deleted.update(_build_quad(quad_slots, slots))
            else:
                deleted.add(matched_quad)
        for quad_slots in self.insert_template:
            inserted.update(_build_quad(quad_slots, slots))


def _is_same_quad(first: QuadTermIndexes, second: QuadTermIndexes, slots: Sequence[Any]) -> bool:
    """Return whether two quads, each given as four indexes into `slots`, are certainly equal.

    Identity is enough, because equal IRIs of a text are one object.
    """
    return (
        slots[first[0]] is slots[second[0]]
        and slots[first[1]] is slots[second[1]]
        and slots[first[2]] is slots[second[2]]
        and slots[first[3]] is slots[second[3]]
    )


def _build_quad(quad: QuadTermIndexes, slots: Sequence[Any]) -> Iterable[Quad]:
    """Build a quad from four indexes into `slots`, and return it in a tuple.

    The tuple is empty if a term is unbound or illegal in its position (SPARQL 1.1 Update, 3.1.3).
    """
    subject = slots[quad[0]]
    predicate = slots[quad[1]]
    object_ = slots[quad[2]]
    graph = slots[quad[3]]
    if subject is None or predicate is None or object_ is None:
        return ()
    try:  # passing the default graph explicitly doubles the time
        return (Quad(subject, predicate, object_, None if graph is DEFAULT_GRAPH else graph),)
    except TypeError:
        return ()
