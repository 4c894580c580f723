"""Lookups of quads in a snapshot, for the rules that run in a background task.

A reader process holds the snapshot, but a query to that process costs as much as dozens of lookups. So a lookup reads
the broker's current store, and undoes the writes since the snapshot. It takes no lock, and so holds up no update:

1. The dataset announces each delta *before* it writes that delta.
2. The first delta that has a quad tells whether the snapshot has that quad, whatever happens to the quad later.
3. A lookup reads the store first, and the announced deltas afterward. So it knows each quad that may have changed.

The reader process answers the lookups with very many quads, and all lookups once too much has been written.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, TypeAlias

from pyoxigraph import DefaultGraph, NamedNode, Quad, Variable

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.model import Bindings, GraphName, QuadDelta, Term
from triplewire.broker.readers.query import ValidatedQuery

# A subject, a predicate, an object and a graph. None matches anything.
_Pattern: TypeAlias = tuple[Any, NamedNode | None, Term | None, GraphName | None]

_MAX_UNDONE_QUADS = 200_000
# Most callers stop early in a long list of quads. An iterator of the store must not reach them, so each page is a new
# lookup, which starts from the beginning.
_PAGE_ENDS = (80, 500, 3000, 20_000, None)
# Many rows of a join can have the same value, and then read the same pages. The snapshot never changes.
_MAX_CACHED_PAGES, _MAX_CACHED_PAGE_END = 16, 3000
_MAX_FILTERED_QUADS = 16
_VARIABLES = tuple(map(Variable, "spo"))


class SnapshotLookups:
    """A finder of quads by pattern. The core thread creates it with the snapshot, and one other thread may use it.

    Args:
        dataset: The current dataset.
        run_query: A function that evaluates a query on the snapshot, and may raise BrokerError.
        undo: The latest delta, if the snapshot is from before that delta.
    """

    def __init__(
        self, dataset: Dataset, run_query: Callable[[ValidatedQuery], Bindings], undo: QuadDelta | None
    ) -> None:
        self._dataset = dataset
        self._run_query = run_query
        self._announced_deltas: deque[QuadDelta] = deque()
        self._announced_quad_count = 0
        self._changed_quads: set[Quad] = set()
        self._deleted_quads_by_term: dict[Term | None, list[Quad]] = {}  # the key None has all
        self._cached_pages: dict[tuple[_Pattern, int], tuple[list[Quad], bool]] = {}
        dataset.pre_write_listeners.add(self._announce)
        if undo is not None:
            self._announce(undo)

    def close(self) -> None:
        """Stop following the writes."""
        self._dataset.pre_write_listeners.discard(self._announce)

    def _announce(self, delta: QuadDelta) -> None:
        self._announced_quad_count += len(delta.inserted) + len(delta.deleted)
        if self._announced_quad_count <= _MAX_UNDONE_QUADS:
            self._announced_deltas.append(delta)

    def match_quads(
        self, subject: Term | None, predicate: NamedNode | None, object_: Term | None, graph: GraphName | None
    ) -> Iterable[Quad]:
        """Return the quads that have these terms. None matches anything."""
        # Reading all graphs is quicker for the usual short lookup, because converting a `DefaultGraph` takes longer.
        quads, is_complete = self._read_page((subject, predicate, object_, None), _MAX_FILTERED_QUADS)
        if is_complete:
            return quads if graph is None else [quad for quad in quads if quad.graph_name == graph]
        return self._read_pages((subject, predicate, object_, graph))

    def _read_pages(self, pattern: _Pattern) -> Iterator[Quad]:
        seen: set[Quad] = set()
        for limit in _PAGE_ENDS:
            quads, is_complete = self._read_cached_page(pattern, limit)
            yield from [quad for quad in quads if quad not in seen]
            if is_complete:
                return
            seen.update(quads)

    def _read_cached_page(self, pattern: _Pattern, limit: int | None) -> tuple[list[Quad], bool]:
        if limit is None or limit > _MAX_CACHED_PAGE_END:
            return self._read_page(pattern, limit)
        page = self._cached_pages.pop((pattern, limit), None) or self._read_page(pattern, limit)
        self._cached_pages[pattern, limit] = page  # the least recently used page is the first
        if len(self._cached_pages) > _MAX_CACHED_PAGES:
            del self._cached_pages[next(iter(self._cached_pages))]
        return page

    def _read_page(self, pattern: _Pattern, limit: int | None) -> tuple[list[Quad], bool]:
        """Return about `limit` of the snapshot's matching quads, and whether those are all."""
        if limit is not None:
            quads = list(islice(self._dataset.store.quads_for_pattern(*pattern), limit))
            if self._announced_quad_count <= _MAX_UNDONE_QUADS:
                return self._undo_writes(quads, pattern), len(quads) < limit
        quads = self._query_snapshot(pattern, limit)
        return quads, len(quads) != limit

    def _undo_writes(self, quads: list[Quad], pattern: _Pattern) -> list[Quad]:
        while self._announced_deltas:
            self._index_delta(self._announced_deltas.popleft())
        if not self._changed_quads:
            return quads
        if not self._changed_quads.isdisjoint(quads):
            quads = [quad for quad in quads if quad not in self._changed_quads]
        subject, predicate, object_, _ = pattern
        if deleted_quads := self._deleted_quads_by_term.get(subject or object_ or predicate):
            return quads + [quad for quad in deleted_quads if _matches(quad, pattern)]
        return quads

    def _index_delta(self, delta: QuadDelta) -> None:
        for quad in delta.deleted:
            if quad not in self._changed_quads:
                self._changed_quads.add(quad)
                for term in {quad.subject, quad.predicate, quad.object, None}:
                    self._deleted_quads_by_term.setdefault(term, []).append(quad)
        self._changed_quads.update(delta.inserted)

    def _query_snapshot(self, pattern: _Pattern, limit: int | None) -> list[Quad]:
        *terms, graph = pattern
        given: dict[Variable, Any] = {
            variable: term for variable, term in zip(_VARIABLES, terms, strict=True) if term is not None
        }
        where = "{ ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } }"
        if graph is not None:
            where = "?s ?p ?o"
        text = f"SELECT ?s ?p ?o ?g {{ {where} }} {'' if limit is None else f'LIMIT {limit}'}"
        options = None if graph is None else {"default_graph": graph}
        query = ValidatedQuery(text, variable_substitutions=given, oxigraph_dataset_options=options)
        rows: Iterable[Any] = self._run_query(query).rows
        unnamed_graph = graph or DefaultGraph()
        return [Quad(subject, predicate, object_, name or unnamed_graph) for subject, predicate, object_, name in rows]


def _matches(quad: Quad, pattern: _Pattern) -> bool:
    terms = quad.subject, quad.predicate, quad.object, quad.graph_name
    return all(wanted is None or wanted == term for wanted, term in zip(pattern, terms, strict=True))
