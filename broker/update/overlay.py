"""The store as the operations of a prepared update see it, with the changes of the earlier ones."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from itertools import filterfalse, islice
from operator import attrgetter
from typing import Any

from pyoxigraph import DefaultGraph, NamedNode, Quad

from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import HANDLED_GRAPH, is_derived_graph
from triplewire.broker.rights import ALL_RIGHTS, Rights, graph_name_for_rights
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

DEFAULT_GRAPH = DefaultGraph()  # compared by identity

_MAX_BUILT_QUADS = 400_000  # the general planner compresses the quads of a larger update
_MAX_MATCHES_OF_SUBJECT = 1000
_MAX_MATCHES_OF_OBJECT = 64  # with more, another order of the patterns may be better
_KEY_GETTERS = [(attrgetter(node, "predicate"), attrgetter(node)) for node in ("subject", "object")]


class NeedsGeneralPlannerError(Exception):
    """Raised when a prepared update cannot be sure of the result, may be refused, or would take too long."""


class TooManyMatchesError(NeedsGeneralPlannerError):
    """Raised when a pattern exceeds the limit on matches. The caller may try another order of the patterns."""


class StoreOverlay:
    """The changes of a prepared update on top of a store that they do not touch.

    The methods raise `NeedsGeneralPlannerError` for a graph that `rights` do not permit or that is outside the
    request's dataset, and after `max_steps`.

    Args:
        store: The store. `quad in store` may be false for an inferred quad.
        rights: The client's rights.
        max_steps: The budget. A step is a lookup, a quad that is read or built, or an evaluated expression.
        is_read_after_writes: Whether `find_quads` can be called after `insert`, which then maintains an index.

    Attributes:
        default_graph: The graph of the patterns outside of GRAPH. It is None if they match no graph or several.
    """

    def __init__(self, store: OxigraphStore, rights: Rights, max_steps: int, is_read_after_writes: bool) -> None:
        self.default_graph: DefaultGraph | NamedNode | None = DEFAULT_GRAPH
        self._named_graphs: Collection[NamedNode] | None = None  # those that GRAPH can match, or None for all
        self._store = store
        self._rights = rights
        self._remaining_steps = max_steps
        self._remaining_quads = _MAX_BUILT_QUADS
        self._inserted: set[Quad] = set()
        self._deleted: set[Quad] = set()  # a quad that is in both sets was inserted last
        self._inserted_index = _QuadIndex(self._inserted) if is_read_after_writes else None
        self._new_graphs: set[NamedNode] = set()
        self._emptied_graphs: Collection[Any] = ()
        self._dropped_graphs: frozenset[NamedNode] = frozenset()

    def restrict_dataset(self, default_graphs: Sequence[NamedNode], named_graphs: Collection[NamedNode]) -> None:
        """Limit reads to the graphs of `using-graph-uri` and `using-named-graph-uri`.

        A default graph is recognized by identity, so it must not be an object that is also a term of the update.
        """
        self.default_graph = default_graphs[0] if len(default_graphs) == 1 else None
        self._named_graphs = named_graphs

    def start_with(self, delta: QuadDelta) -> None:
        """Adopt the changes that another planner has computed for earlier operations. They create no empty graph."""
        self._deleted.update(delta.deleted)
        self._emptied_graphs = delta.emptied_graphs | delta.dropped_graphs
        self._dropped_graphs = delta.dropped_graphs
        self._inserted_index = _QuadIndex(self._inserted)
        self.insert(set(delta.inserted), {_get_graph(quad) for quad in delta.inserted})

    def spend(self, steps: int) -> None:
        """Take steps from the budget."""
        self._remaining_steps -= steps
        if self._remaining_steps < 0:
            raise NeedsGeneralPlannerError

    def reserve_quads(self, count: int) -> None:
        """Take the steps and the memory for building quads from the budget."""
        self._remaining_steps -= count
        self._remaining_quads -= count
        if self._remaining_steps < 0 or self._remaining_quads < 0:
            raise NeedsGeneralPlannerError

    def find_quads(self, subject: Any, predicate: Any, object_: Any, graph: Any) -> list[Quad]:
        """Return the quads that match a pattern, in which None is a wildcard. The subject or the object is required."""
        if subject is None and object_ is None:
            raise NeedsGeneralPlannerError
        if graph is not DEFAULT_GRAPH or self._rights is not ALL_RIGHTS:
            self._check_readable(graph)
        limit = _MAX_MATCHES_OF_OBJECT if subject is None else _MAX_MATCHES_OF_SUBJECT
        try:
            quads = [*islice(self._store.quads_for_pattern(subject, predicate, object_, graph), limit + 1)]
        except TypeError:  # a variable holds a term that can't be a subject or a predicate
            quads = []
        self._remaining_steps -= 1 + len(quads)
        if self._remaining_steps < 0:
            raise NeedsGeneralPlannerError
        if len(quads) > limit:
            raise TooManyMatchesError
        if self._deleted:
            quads = self._hide_deleted(quads, graph)
        if self._inserted_index is not None and (candidates := self._inserted_index.find(subject, predicate, object_)):
            if len(candidates) > limit:
                raise TooManyMatchesError
            self.spend(len(candidates))
            quads += [
                quad
                for quad in candidates.difference(quads)
                if (object_ is None or quad.object == object_) and quad.graph_name == graph
            ]
        return quads

    def _check_readable(self, graph: Any) -> None:
        _check_graph(graph, self._rights.may_read)
        if self._rights.may_change_unreadable_graph:
            raise NeedsGeneralPlannerError  # It refuses a pattern for such a graph, even if no solution gets that far.
        is_unlisted = self._named_graphs is not None and graph not in self._named_graphs
        if graph == HANDLED_GRAPH or (is_unlisted and graph is not self.default_graph):
            raise NeedsGeneralPlannerError

    def _hide_deleted(self, quads: list[Quad], graph: Any) -> list[Quad]:
        # Whether the deletion of an inferred quad hides it depends on how the general planner evaluates the rest.
        if not self._deleted.isdisjoint(quads):
            if not all(quad in self._store for quad in self._deleted.intersection(quads)):
                raise NeedsGeneralPlannerError
            quads = list(filterfalse(self._deleted.__contains__, quads))
        if quads and graph in self._emptied_graphs:  # only inferred quads can remain there
            raise NeedsGeneralPlannerError
        return quads

    def require_graph(self, graph: Any) -> None:
        """Raise `NeedsGeneralPlannerError` unless the store has a named graph, and the client may read it."""
        self._check_readable(graph)
        if not self._store.contains_named_graph(graph) or graph in self._dropped_graphs:
            raise NeedsGeneralPlannerError

    def delete(self, quads: set[Quad], graphs: Iterable[Any]) -> None:
        """Delete canonical quads. `graphs` are the graphs that they are in."""
        for graph in graphs:
            if graph is not DEFAULT_GRAPH or self._rights is not ALL_RIGHTS:
                _check_graph(graph, self._rights.may_write)
        self._deleted.update(quads)
        if self._inserted_index is not None:
            for quad in self._inserted.intersection(quads):
                self._inserted.remove(quad)
                self._inserted_index.remove(quad)

    def insert(self, quads: set[Quad], graphs: Iterable[Any]) -> None:
        """Insert canonical quads. `graphs` are the graphs that they are in."""
        for graph in graphs:
            if graph is not DEFAULT_GRAPH or self._rights is not ALL_RIGHTS:
                _check_graph(graph, self._rights.may_append)
            if graph is not DEFAULT_GRAPH and not self._store.contains_named_graph(graph):
                self._new_graphs.add(graph)
            elif self._dropped_graphs:
                self._dropped_graphs -= {graph}
        self._inserted.update(quads)
        if self._inserted_index is not None:
            self._inserted_index.add(quads)

    def build_delta(self) -> QuadDelta:
        """Return the net changes."""
        is_stored = self._store.__contains__
        inserted = frozenset(filterfalse(is_stored, self._inserted))
        deleted = frozenset(filter(is_stored, self._deleted - self._inserted))
        if not self._new_graphs and not self._dropped_graphs:
            return QuadDelta(inserted, deleted)
        implied = frozenset(self._new_graphs.intersection([quad.graph_name for quad in inserted]))
        created = frozenset(self._new_graphs - implied)
        return QuadDelta(inserted, deleted, created, self._dropped_graphs, implicitly_created_graphs=implied)


class _QuadIndex:
    """Indexes of a set of quads, each of which is built when a lookup first needs it."""

    def __init__(self, quads: set[Quad]) -> None:
        self._quads = quads
        self._indexes: dict[Callable[[Quad], Any], dict[Any, set[Quad]]] = {}

    def find(self, subject: Any, predicate: Any, object_: Any) -> set[Quad] | None:
        """Return the quads that have the subject, or else the object, and the predicate unless that is None."""
        get_key = _KEY_GETTERS[subject is None][predicate is None]
        index = self._indexes.get(get_key)
        if index is None:
            index = self._indexes[get_key] = defaultdict(set)
            self.add(self._quads)
        node = object_ if subject is None else subject
        return index.get(node if predicate is None else (node, predicate))

    def add(self, quads: Collection[Quad]) -> None:
        for get_key, index in self._indexes.items():
            for quad in quads:
                index[get_key(quad)].add(quad)

    def remove(self, quad: Quad) -> None:
        for get_key, index in self._indexes.items():
            index[get_key(quad)].discard(quad)


def _get_graph(quad: Quad) -> Any:
    return DEFAULT_GRAPH if isinstance(quad.graph_name, DefaultGraph) else quad.graph_name


def _check_graph(graph: Any, is_permitted: Callable[[str], bool]) -> None:
    is_ordinary = graph is DEFAULT_GRAPH or (type(graph) is NamedNode and not is_derived_graph(graph))
    if not (is_ordinary and is_permitted(graph_name_for_rights(graph))):
        raise NeedsGeneralPlannerError
