"""An index that finds, among any number of analyzed queries, those that a write can affect."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from itertools import chain
from typing import Generic, TypeVar

from pyoxigraph import NamedNode, Variable

from triplewire.broker.model import PossibleDatasetChanges, QuadDelta, Term
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import AnalyzedTriplePattern, TriplePatternTerm

from .pattern_index import GraphKind, GraphNameOrKind, QuadPatternIndex, WildcardQuadPattern

KeyT = TypeVar("KeyT", bound="Hashable")


class AffectedQueryIndex(Generic[KeyT]):
    """Index that finds the queries which a write can affect. Each query is registered under a key.

    A lookup finds every affected query, and few others.
    """

    def __init__(self) -> None:
        self._pattern_index: QuadPatternIndex[KeyT] = QuadPatternIndex()
        self._keys_in_pattern_index: set[KeyT] = set()
        self._keys_affected_by_every_write: dict[KeyT, None] = {}
        self._graph_existence_patterns_by_key: dict[KeyT, tuple[AnalyzedTriplePattern, ...]] = {}

    def add(self, key: KeyT, analysis: QueryAnalysis) -> None:
        """Index an analyzed query under `key`, so that `find_affected_queries` returns it for relevant writes."""
        if analysis.is_affected_by_every_write:
            self._keys_affected_by_every_write[key] = None
            return
        self._keys_in_pattern_index.add(key)
        self._pattern_index.add(key, _build_wildcard_patterns(analysis))
        if graph_patterns := tuple(
            occurrence for occurrence in analysis.triple_patterns if occurrence.depends_on_graph_existence
        ):
            self._graph_existence_patterns_by_key[key] = graph_patterns

    def remove(self, key: KeyT, analysis: QueryAnalysis) -> None:
        """Remove the query indexed under `key`. `analysis` must be the analysis with which it was added."""
        self._keys_affected_by_every_write.pop(key, None)
        self._graph_existence_patterns_by_key.pop(key, None)
        self._keys_in_pattern_index.discard(key)
        self._pattern_index.remove(key, _build_wildcard_patterns(analysis))

    def find_affected_queries(self, change: QuadDelta | PossibleDatasetChanges) -> dict[KeyT, None]:
        """Return the keys of the indexed queries whose results a write can affect.

        `change` is the write's exact quads, or the patterns of the quads that it may change in a remote store.
        """
        affected_keys = dict(self._keys_affected_by_every_write)
        if isinstance(change, PossibleDatasetChanges):
            affected_keys.update(self._pattern_index.find_keys_for_patterns(change.quad_patterns))
            affected_keys.update(self._find_dependent_on_graph_existence(change.created_or_dropped_graphs))
            return affected_keys
        affected_keys.update(
            self._pattern_index.find_keys_matching_quads(
                chain(change.inserted, change.deleted), len(self._keys_in_pattern_index)
            )
        )
        if change.created_graphs or change.dropped_graphs:
            affected_keys.update(
                self._find_dependent_on_graph_existence((*change.created_graphs, *change.dropped_graphs))
            )
        return affected_keys

    def _find_dependent_on_graph_existence(self, graphs: Iterable[NamedNode]) -> dict[KeyT, None]:
        affected_keys: dict[KeyT, None] = {}
        for key, occurrences in self._graph_existence_patterns_by_key.items():
            if any(
                occurrence.depends_on_existence_of(graph) for graph in graphs for occurrence in occurrences
            ):
                affected_keys[key] = None
        return affected_keys


def _build_wildcard_patterns(analysis: QueryAnalysis) -> Iterator[WildcardQuadPattern]:
    for occurrence in analysis.triple_patterns:
        for graph in _graphs_of_pattern(occurrence):
            yield WildcardQuadPattern(
                _constant_or_none(occurrence.subject),
                _constant_or_none(occurrence.predicate),
                _constant_or_none(occurrence.object),
                graph,
            )


def _graphs_of_pattern(occurrence: AnalyzedTriplePattern) -> Iterator[GraphNameOrKind]:
    graphs = occurrence.graphs
    if graphs.named_graphs is None:
        yield GraphKind.ANY if graphs.includes_default_graph else GraphKind.NAMED
        return
    yield from graphs.named_graphs
    if graphs.includes_default_graph:
        yield GraphKind.DEFAULT


def _constant_or_none(term: TriplePatternTerm) -> Term | None:
    return None if isinstance(term, Variable) else term
