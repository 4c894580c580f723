"""Lookups of quads in a snapshot. A reader process holds the snapshot, so each lookup has to be a SPARQL query.

A query for one lookup costs about as much as reading fifty quads. So after some lookups of a predicate, this module
*preloads* all quads with that predicate, and answers later lookups from memory. If those quads exceed a limit, it keeps
querying, and tries once more with a higher limit after many more lookups.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, TypeAlias

from pyoxigraph import DefaultGraph, NamedNode, Quad, Variable

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import Bindings, GraphName, Term
from triplewire.broker.readers.query import ValidatedQuery

# A subject, a predicate, an object and a graph. None matches anything.
_Pattern: TypeAlias = tuple[Term | None, NamedNode | None, Term | None, GraphName | None]

_MAX_PRELOADED_QUADS_BY_LOOKUP_COUNT = {32: 20_000, 2000: 200_000}
_FIRST_PAGE_QUADS = 100  # most callers stop early in a long list of quads
_VARIABLES = tuple(map(Variable, "spo"))


class SnapshotLookups:
    """A finder of quads by pattern. `run_query` evaluates a query on the snapshot, and may raise BrokerError."""

    def __init__(self, run_query: Callable[[ValidatedQuery], Bindings]) -> None:
        self._run_query = run_query
        self._lookup_counts: Counter[NamedNode | None] = Counter()
        # For a predicate or for all, the quads by their subject and by their object. The key (None, None) has all.
        self._preloaded: dict[NamedNode | None, dict[tuple[Term | None, Term | None], list[Quad]]] = {}

    def match_quads(
        self, subject: Term | None, predicate: NamedNode | None, object_: Term | None, graph: GraphName | None
    ) -> Iterable[Quad]:
        """Return the quads that have these terms. None matches anything."""
        self._lookup_counts[predicate] += 1
        limit = _MAX_PRELOADED_QUADS_BY_LOOKUP_COUNT.get(self._lookup_counts[predicate])
        if limit is not None and predicate not in self._preloaded:
            self._try_preload(predicate, limit)
        index = self._preloaded.get(predicate)
        if index is None:
            return self._read_in_pages((subject, predicate, object_, graph))
        return (
            quad
            for quad in index.get((None, object_) if subject is None else (subject, None), ())
            if (object_ is None or quad.object == object_) and (graph is None or quad.graph_name == graph)
        )

    def clear(self) -> None:
        """Free the quads in memory."""
        self._preloaded.clear()

    def _try_preload(self, predicate: NamedNode | None, limit: int) -> None:
        with suppress(RequestTooLarge):
            quads = self._read((None, predicate, None, None), limit)
            if len(quads) < limit:
                index = self._preloaded[predicate] = {(None, None): quads}
                for quad in quads:
                    index.setdefault((quad.subject, None), []).append(quad)
                    index.setdefault((None, quad.object), []).append(quad)

    def _read_in_pages(self, pattern: _Pattern) -> Iterator[Quad]:
        """Yield the matching quads. Query for a few at first, and for all only if the caller reads past those."""
        first_page = self._read(pattern, _FIRST_PAGE_QUADS)
        yield from first_page
        if len(first_page) == _FIRST_PAGE_QUADS:
            seen = set(first_page)
            yield from (quad for quad in self._read(pattern, None) if quad not in seen)

    def _read(self, pattern: _Pattern, limit: int | None) -> list[Quad]:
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
