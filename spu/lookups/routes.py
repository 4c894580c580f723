"""Follows the join paths of `spu/analysis/join_paths.py` through the data, from changed quads to anchors.

Lookups run before the write, and see the stored quads together with the inserted ones.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache

from pyoxigraph import Literal, NamedNode, Quad, Triple

from triplewire.broker.model import GraphName, QuadDelta, QuadMatcher, Term
from triplewire.spu.analysis.occurrence import Hop, QuadRoute

from .neighbors import Link, LinkPath, NeighborCache

_INVALID_SUBJECT_TERM_TYPES = (Literal, Triple)


class LookupLimitExceeded(Exception):
    """Following a route from the changed quads would visit too many RDF terms."""


class RouteWalker:
    """Traversal of the RDF graph along fixed hops from the changed quads.

    It serves one write, and sees the stored quads together with the inserted ones.
    """

    def __init__(self, delta: QuadDelta, match: QuadMatcher, neighbors: NeighborCache | None) -> None:
        """Create a walker that reads through `neighbors` if it can. The caller must set `remaining_visits`."""
        self._neighbors = neighbors
        self._match_quads = match
        self.remaining_visits = 0
        self._hop_cache: dict[tuple[Hop, Term], tuple[Term, ...]] = {}
        self._quad_delta = delta
        # Built on first use, because most deltas need no lookup.
        self._inserted_quads_by_subject: dict[Term, list[Quad]] = {}
        self._inserted_quads_by_object: dict[Term, list[Quad]] = {}

    def follow_route(self, quad: Quad, route: QuadRoute) -> Iterable[Term]:
        """Follow the hops of `route` through the data from a changed quad, and return the terms at their end.

        Raises:
            LookupLimitExceeded: The lookup visits too many terms.
        """
        start = (quad.subject, quad.predicate, quad.object)[route.start_position]
        terms: Collection[Term] = (start,)
        for hop in route.hops:
            path = self._find_cached_path(hop)
            terms = {term: None for item in terms for term in self._follow_hop(hop, path, item)}
        return terms

    def _find_cached_path(self, hop: Hop) -> Link | LinkPath | None:
        """Return the path by which the neighbor cache knows a hop, unless the write changes where the hop leads."""
        delta = self._quad_delta
        for predicate, _ in hop.predicates:
            if predicate is None or delta.is_large or predicate in delta.group_by_predicate():
                return None
        return _to_link_path(hop)

    def _count_visits(self, count: int) -> None:
        self.remaining_visits -= count
        if self.remaining_visits < 0:
            raise LookupLimitExceeded

    def _follow_hop(self, hop: Hop, path: Link | LinkPath | None, term: Term) -> Iterable[Term]:
        if path is not None and self._neighbors is not None:
            cached_terms = self._neighbors.follow(term, path, self._match_quads)
            if cached_terms is not None:
                self._count_visits(len(cached_terms))
                return cached_terms
        terms = self._hop_cache.get((hop, term))
        if terms is None:
            terms = self._hop_cache[hop, term] = tuple(
                self._transitively_linked_terms(hop, term)
                if hop.is_repeated_path
                else self._terms_linked_by_predicates(hop, term)
            )
        return terms

    def _transitively_linked_terms(self, hop: Hop, term: Term) -> Iterable[Term]:
        """Return `term` and all terms reachable from it by following the predicates of `hop` any number of times."""
        visited = {term: None}
        pending = [term]
        while pending:
            for neighbor in self._terms_linked_by_predicates(hop, pending.pop()):
                if neighbor not in visited:
                    visited[neighbor] = None
                    pending.append(neighbor)
        return visited

    def _terms_linked_by_predicates(self, hop: Hop, term: Term) -> Iterator[Term]:
        for predicate, backwards in hop.predicates:
            for quad in self._quads_linked_to_term(term, predicate, hop.graph, backwards=backwards):
                self._count_visits(1)
                yield quad.subject if backwards else quad.object

    def _quads_linked_to_term(
        self, term: Term, predicate: NamedNode | None, graph: GraphName | None, *, backwards: bool
    ) -> Iterator[Quad]:
        if backwards:
            yield from self._match_quads(None, predicate, term, graph)
        elif not isinstance(term, _INVALID_SUBJECT_TERM_TYPES):
            yield from self._match_quads(term, predicate, None, graph)
        if not self._inserted_quads_by_subject:
            for item in self._quad_delta.inserted:
                self._inserted_quads_by_subject.setdefault(item.subject, []).append(item)
                self._inserted_quads_by_object.setdefault(item.object, []).append(item)
        for quad in (self._inserted_quads_by_object if backwards else self._inserted_quads_by_subject).get(term, ()):
            if predicate in {None, quad.predicate} and graph in {None, quad.graph_name}:
                yield quad


@lru_cache(maxsize=1024)
def _to_link_path(hop: Hop) -> Link | LinkPath | None:
    """Express a hop as links. Return None if it follows any predicate, or searches any graph."""
    links = []
    for predicate, backwards in hop.predicates:
        if predicate is None or hop.graph is None:
            return None
        links.append(Link(predicate, hop.graph, backwards))
    if len(links) == 1 and not hop.is_repeated_path:
        return links[0]
    return LinkPath(tuple(links), hop.is_repeated_path)
