"""An index that finds, among any number of analyzed queries, those that a write can affect."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from itertools import chain
from typing import Generic, TypeVar

from pyoxigraph import NamedNode, Variable

from triplewire.broker.model import PossibleChanges, QuadDelta, Term
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import OccurrenceTerm, PatternOccurrence

from .pattern_index import GraphKind, MaskGraph, PatternIndex, PatternMask

KeyT = TypeVar("KeyT", bound="Hashable")


class QueryIndex(Generic[KeyT]):
    """Index of keys by what their queries depend on. A lookup finds every affected query, and few others."""

    def __init__(self) -> None:
        self._pattern_index: PatternIndex[KeyT] = PatternIndex()
        self._pattern_keys: set[KeyT] = set()
        self._always_affected_keys: dict[KeyT, None] = {}
        self._graph_dependent_patterns: dict[KeyT, tuple[PatternOccurrence, ...]] = {}

    def add(self, key: KeyT, analysis: QueryAnalysis) -> None:
        """Register `key` for every write that can affect an analyzed query."""
        if analysis.depends_on_everything:
            self._always_affected_keys[key] = None
            return
        self._pattern_keys.add(key)
        self._pattern_index.add(key, _build_masks(analysis))
        if graph_patterns := tuple(
            occurrence for occurrence in analysis.occurrences if occurrence.depends_on_graph_existence
        ):
            self._graph_dependent_patterns[key] = graph_patterns

    def remove(self, key: KeyT, analysis: QueryAnalysis) -> None:
        """Unregister `key`. `analysis` must be the analysis with which it was added."""
        self._always_affected_keys.pop(key, None)
        self._graph_dependent_patterns.pop(key, None)
        self._pattern_keys.discard(key)
        self._pattern_index.remove(key, _build_masks(analysis))

    def find_affected(self, change: QuadDelta | PossibleChanges) -> dict[KeyT, None]:
        """Return the keys of the queries that a delta, or any delta within a remote store's candidates, can affect."""
        affected_keys = dict(self._always_affected_keys)
        if isinstance(change, PossibleChanges):
            affected_keys.update(self._pattern_index.find_keys_for_patterns(change.patterns))
            affected_keys.update(self._find_graph_dependent(change.graphs))
            return affected_keys
        affected_keys.update(
            self._pattern_index.find_keys(chain(change.inserted, change.deleted), len(self._pattern_keys))
        )
        if change.created_graphs or change.dropped_graphs:
            affected_keys.update(self._find_graph_dependent((*change.created_graphs, *change.dropped_graphs)))
        return affected_keys

    def _find_graph_dependent(self, graphs: Iterable[NamedNode]) -> dict[KeyT, None]:
        affected_keys: dict[KeyT, None] = {}
        for key, occurrences in self._graph_dependent_patterns.items():
            if any(occurrence.depends_on_graph(graph) for graph in graphs for occurrence in occurrences):
                affected_keys[key] = None
        return affected_keys


def _build_masks(analysis: QueryAnalysis) -> Iterator[PatternMask]:
    for occurrence in analysis.occurrences:
        for graph in _mask_graphs(occurrence):
            yield PatternMask(
                _constant_or_none(occurrence.subject),
                _constant_or_none(occurrence.predicate),
                _constant_or_none(occurrence.object),
                graph,
            )


def _mask_graphs(occurrence: PatternOccurrence) -> Iterator[MaskGraph]:
    graphs = occurrence.graphs
    if graphs.named is None:
        yield GraphKind.ANY if graphs.includes_default else GraphKind.NAMED
        return
    yield from graphs.named
    if graphs.includes_default:
        yield GraphKind.DEFAULT


def _constant_or_none(term: OccurrenceTerm) -> Term | None:
    return None if isinstance(term, Variable) else term
