"""An index that finds, among any number of analyzed queries, those that a write can affect."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from itertools import chain
from typing import Generic, TypeVar

from pyoxigraph import NamedNode, Variable

from triplewire.broker.model import Candidates, QuadDelta, Term
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.analysis.occurrence import Occurrence, Place

from .routing import GraphPlace, Graphs, Mask, Router

KeyT = TypeVar("KeyT", bound="Hashable")


class Watching(Generic[KeyT]):
    """Index of keys by what their queries depend on. A lookup finds every affected query, and few others."""

    def __init__(self) -> None:
        self._pattern_index: Router[KeyT] = Router()
        self._pattern_keys: set[KeyT] = set()
        self._always_affected_keys: dict[KeyT, None] = {}
        self._graph_dependent_patterns: dict[KeyT, tuple[Occurrence, ...]] = {}

    def add(self, key: KeyT, analysis: Analysis) -> None:
        """Register `key` for every write that can affect an analyzed query."""
        if analysis.anything:
            self._always_affected_keys[key] = None
            return
        self._pattern_keys.add(key)
        self._pattern_index.add(key, _build_masks(analysis))
        if graph_patterns := tuple(occurrence for occurrence in analysis.occurrences if occurrence.existence):
            self._graph_dependent_patterns[key] = graph_patterns

    def remove(self, key: KeyT, analysis: Analysis) -> None:
        """Unregister `key`. `analysis` must be the analysis with which it was added."""
        self._always_affected_keys.pop(key, None)
        self._graph_dependent_patterns.pop(key, None)
        self._pattern_keys.discard(key)
        self._pattern_index.remove(key, _build_masks(analysis))

    def touched(self, change: QuadDelta | Candidates) -> dict[KeyT, None]:
        """Return the keys of the queries that a delta, or any delta within a remote store's candidates, can affect."""
        affected_keys = dict(self._always_affected_keys)
        if isinstance(change, Candidates):
            affected_keys.update(self._pattern_index.touched_partly(change.patterns))
            affected_keys.update(self._find_graph_dependent(change.graphs))
            return affected_keys
        affected_keys.update(
            self._pattern_index.touched(chain(change.inserted, change.deleted), len(self._pattern_keys))
        )
        if change.created or change.dropped:
            affected_keys.update(self._find_graph_dependent((*change.created, *change.dropped)))
        return affected_keys

    def _find_graph_dependent(self, graphs: Iterable[NamedNode]) -> dict[KeyT, None]:
        affected_keys: dict[KeyT, None] = {}
        for key, occurrences in self._graph_dependent_patterns.items():
            if any(occurrence.matches_graph(graph) for graph in graphs for occurrence in occurrences):
                affected_keys[key] = None
        return affected_keys


def _build_masks(analysis: Analysis) -> Iterator[Mask]:
    for occurrence in analysis.occurrences:
        for graph in _mask_graphs(occurrence):
            yield Mask(
                _constant_or_none(occurrence.subject),
                _constant_or_none(occurrence.predicate),
                _constant_or_none(occurrence.object),
                graph,
            )


def _mask_graphs(occurrence: Occurrence) -> Iterator[GraphPlace]:
    graphs = occurrence.graphs
    if graphs.named is None:
        yield Graphs.ANY if graphs.unnamed else Graphs.NAMED
        return
    yield from graphs.named
    if graphs.unnamed:
        yield Graphs.DEFAULT


def _constant_or_none(term: Place) -> Term | None:
    return None if isinstance(term, Variable) else term
