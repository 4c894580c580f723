"""An index that finds, among any number of analyzed queries, those that a write can affect.

The index first finds the triple patterns that a changed quad matches (`pattern_index.py`). That does not tell apart
queries about different things: every new observation matches `?o :value ?v`, whichever sensor the query names in `?o
:by :s1`. Here :s1 is the pattern's *anchor*, and following `:by` from the quad's subject is the *route* to it
(`spu/analysis/join_paths.py`). The index follows each route once, however many queries have it, and returns only the
queries whose anchor it has reached.

A plan of the dataflow brings its own patterns and anchors (`spu/dataflow/anchors.py`) to `add_patterns`.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Hashable, Iterable, Iterator
from functools import partial
from itertools import chain
from typing import Generic, TypeVar

from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.model import DatasetView, PossibleDatasetChanges, QuadDelta, QuadPattern, Term
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import AnalyzedTriplePattern, Anchor, QuadRoute, constant_or_none

from .lookups.neighbors import NeighborCache
from .lookups.routes import LookupLimitExceeded, RouteWalker
from .pattern_index import AnchoredPattern, QuadPatternIndex, WildcardQuadPattern, list_graph_masks

KeyT = TypeVar("KeyT", bound="Hashable")

# The terms that one route may visit in one write. Beyond that, all its queries count as affected.
_BASE_VISITS_PER_ROUTE, _VISITS_PER_CONSTANT, _MAX_VISITS_PER_ROUTE = 50, 50, 10_000


class _AnchoredQueries(Generic[KeyT]):
    """The queries that have the same pattern and the same route, by the constant that the route must reach."""

    def __init__(self, route: QuadRoute) -> None:
        self._route = route
        self.keys_by_constant: dict[Term, dict[KeyT, None]] = {}

    def find_reached(self, quads: Iterable[Quad], walker: RouteWalker) -> Iterable[dict[KeyT, None]]:
        """Return the keys for each constant that the route may reach from one of `quads`."""
        constants = self.keys_by_constant
        walker.remaining_visits = min(
            _BASE_VISITS_PER_ROUTE + _VISITS_PER_CONSTANT * len(constants), _MAX_VISITS_PER_ROUTE
        )
        reached: set[Term] = set()
        try:
            # A replaced value is two quads, whose routes start at the same term.
            for quad in {quad[self._route.start_position]: quad for quad in quads}.values():
                reached.update(term for term in walker.follow_route(quad, self._route) if term in constants)
                if len(reached) == len(constants):
                    break
        except LookupLimitExceeded:
            return constants.values()
        return [constants[term] for term in reached]


class AffectedQueryIndex(Generic[KeyT]):
    """Index that finds the queries which a write can affect. Each query is registered under a key.

    A lookup finds every affected query, and few others.
    """

    def __init__(self, neighbors: NeighborCache | None = None) -> None:
        self._neighbors = neighbors
        self._pattern_index: QuadPatternIndex[KeyT] = QuadPatternIndex()
        self._keys_in_pattern_index: set[KeyT] = set()
        self._route_index: QuadPatternIndex[_AnchoredQueries[KeyT]] = QuadPatternIndex()
        self._queries_by_route: dict[tuple[WildcardQuadPattern, QuadRoute], _AnchoredQueries[KeyT]] = {}
        self._anchors_by_key: dict[KeyT, set[tuple[WildcardQuadPattern, Anchor]]] = {}
        self._keys_affected_by_every_write: dict[KeyT, None] = {}
        # The patterns in these two have only graphs.
        self._blank_subject_index: QuadPatternIndex[KeyT] = QuadPatternIndex()
        self._graph_existence_index: QuadPatternIndex[KeyT] = QuadPatternIndex()

    def add(self, key: KeyT, analysis: QueryAnalysis, *, use_anchors: bool = False) -> None:
        """Index an analyzed query under `key`, so that `find_affected_queries` returns it for relevant writes.

        With `use_anchors`, quads that are not linked to the query's constants do not count as relevant.
        """
        if analysis.is_affected_by_every_write:
            self._keys_affected_by_every_write[key] = None
            return
        anchors = analysis.find_anchors() if use_anchors else {}
        for number, pattern in enumerate(analysis.triple_patterns):
            if pattern.depends_on_graph_existence:
                self._graph_existence_index.add(key, _build_masks([pattern]))
            if pattern.has_blank_subject:
                self._blank_subject_index.add(key, _build_masks([pattern]))
            elif number in anchors:
                for mask in _build_masks([pattern]):
                    self._add_anchor(key, mask, anchors[number])
            else:
                self._keys_in_pattern_index.add(key)
                self._pattern_index.add(key, _build_masks([pattern]))

    def add_patterns(self, key: KeyT, patterns: Collection[AnchoredPattern]) -> None:
        """Index a query that only the quads of some `patterns` can affect."""
        plain_masks = {mask for mask, anchors in patterns if not anchors}
        if plain_masks:
            self._keys_in_pattern_index.add(key)
            self._pattern_index.add(key, plain_masks)
        for mask, anchors in patterns:
            if mask not in plain_masks:
                # Any one anchor is enough. One that few other queries have is the most likely to tell them apart.
                self._add_anchor(key, mask, min(anchors, key=partial(self._count_other_keys, key, mask)))

    def _count_other_keys(self, key: KeyT, mask: WildcardQuadPattern, anchor: Anchor) -> int:
        queries = self._queries_by_route.get((mask, anchor.route))
        keys = () if queries is None else queries.keys_by_constant.get(anchor.constant, ())
        return len(keys) - (key in keys)

    def remove_patterns(self, key: KeyT, patterns: Collection[AnchoredPattern]) -> None:
        """Undo `add_patterns`."""
        self._keys_in_pattern_index.discard(key)
        self._pattern_index.remove(key, [pattern.mask for pattern in patterns])
        self._remove_anchors(key)

    def _add_anchor(self, key: KeyT, mask: WildcardQuadPattern, anchor: Anchor) -> None:
        queries = self._queries_by_route.get((mask, anchor.route))
        if queries is None:
            queries = self._queries_by_route[mask, anchor.route] = _AnchoredQueries(anchor.route)
            self._route_index.add(queries, [mask])
        queries.keys_by_constant.setdefault(anchor.constant, {})[key] = None
        self._anchors_by_key.setdefault(key, set()).add((mask, anchor))

    def remove(self, key: KeyT, analysis: QueryAnalysis) -> None:
        """Remove the query indexed under `key`. `analysis` must be the analysis with which it was added."""
        self._keys_affected_by_every_write.pop(key, None)
        self._keys_in_pattern_index.discard(key)
        masks = list(_build_masks(analysis.triple_patterns))
        for index in (self._pattern_index, self._blank_subject_index, self._graph_existence_index):
            index.remove(key, masks)
        self._remove_anchors(key)

    def _remove_anchors(self, key: KeyT) -> None:
        for mask, (route, constant) in self._anchors_by_key.pop(key, ()):
            keys_by_constant = self._queries_by_route[mask, route].keys_by_constant
            del keys_by_constant[constant][key]
            if not keys_by_constant[constant]:
                del keys_by_constant[constant]
            if not keys_by_constant:
                self._route_index.remove(self._queries_by_route.pop((mask, route)), [mask])

    def find_affected_queries(
        self, change: QuadDelta | PossibleDatasetChanges, dataset: DatasetView | None = None
    ) -> dict[KeyT, None]:
        """Return the keys of the indexed queries whose results a write can affect.

        Args:
            change: The write's exact quads, or the patterns of the quads that it may change in a remote store.
            dataset: The dataset before the write. Without it, the routes to anchors are not followed.
        """
        affected_keys = dict(self._keys_affected_by_every_write)
        if isinstance(change, PossibleDatasetChanges):
            assert not self._anchors_by_key, "anchors need exact deltas"
            affected_keys.update(self._blank_subject_index.find_keys_for_patterns(change.quad_patterns))
            affected_keys.update(self._pattern_index.find_keys_for_patterns(change.quad_patterns))
            affected_keys.update(self._find_dependent_on_graph_existence(change.created_or_dropped_graphs))
            return affected_keys
        affected_keys.update(self._pattern_index.find_keys_for_delta(change, len(self._keys_in_pattern_index)))
        if self._queries_by_route:
            for keys in self._find_by_anchors(change, dataset, affected_keys):
                affected_keys.update(keys)
        if not self._blank_subject_index.is_empty:
            changed_quads = self._blank_subject_index.select_changed_quads(change)
            quads = (quad for quad in changed_quads if isinstance(quad.subject, BlankNode))
            affected_keys.update(self._blank_subject_index.find_keys_matching_quads(quads))
        if change.created_graphs or change.dropped_graphs:
            affected_keys.update(
                self._find_dependent_on_graph_existence((*change.created_graphs, *change.dropped_graphs))
            )
        return affected_keys

    def _find_by_anchors(
        self, delta: QuadDelta, dataset: DatasetView | None, known_keys: Container[KeyT]
    ) -> Iterator[dict[KeyT, None]]:
        """Yield the keys whose anchors a write reaches. A route is not followed if it has only `known_keys`."""
        if dataset is None or delta.is_large:
            for queries in self._route_index.find_keys_for_delta(delta, len(self._queries_by_route)):
                yield from queries.keys_by_constant.values()
            return
        quads_by_route: dict[_AnchoredQueries[KeyT], list[Quad]] = {}
        for quad in self._route_index.select_changed_quads(delta):
            for queries in chain.from_iterable(self._route_index.iter_key_sets_for_quads([quad])):
                quads_by_route.setdefault(queries, []).append(quad)
        walker = RouteWalker(delta, dataset.match_quads, self._neighbors)
        for queries, quads in quads_by_route.items():
            if not all(key in known_keys for keys in queries.keys_by_constant.values() for key in keys):
                yield from queries.find_reached(quads, walker)

    def _find_dependent_on_graph_existence(self, graphs: Iterable[NamedNode]) -> dict[KeyT, None]:
        patterns = (QuadPattern(None, None, None, graph) for graph in graphs)
        return self._graph_existence_index.find_keys_for_patterns(patterns)


def _build_masks(patterns: Iterable[AnalyzedTriplePattern]) -> Iterator[WildcardQuadPattern]:
    for occurrence in patterns:
        for graph in list_graph_masks(occurrence.graphs):
            yield WildcardQuadPattern(
                constant_or_none(occurrence.subject),
                constant_or_none(occurrence.predicate),
                constant_or_none(occurrence.object),
                graph,
            )
