"""A cache of the terms that a predicate or a path links with a term, for following the routes to anchors.

Different routes pass through the same few terms around a changed quad: a sensor's class, its room, the superclasses of
its class. The cache reads each of these from the store once, and keeps it until a write changes it. A write drops the
neighbors of its subjects and objects, and everything that is known about the paths over its predicates. So the closure
of a hierarchy that rarely changes, such as `rdfs:subClassOf*`, survives any number of sensor readings.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import chain, islice
from typing import NamedTuple

from pyoxigraph import Literal, NamedNode, Triple

from triplewire.broker.model import GraphName, QuadDelta, QuadMatcher, Term

MAX_NEIGHBORS = 128  # a larger set of terms is not cached
_MAX_CACHED_TERMS = 100_000  # about 20 MB; the cache starts afresh when it is full


class Link(NamedTuple):
    """A predicate in one graph, followed from subject to object or backwards."""

    predicate: NamedNode
    graph: GraphName
    is_backwards: bool


class LinkPath(NamedTuple):
    """A property path that chooses among links, such as `:p|^:r`, possibly with `*`."""

    alternatives: tuple[Link, ...]
    is_repeated: bool


class NeighborCache:
    """Cache of the terms that links and paths lead to. Only the core thread may use it."""

    def __init__(self) -> None:
        self._neighbors: dict[tuple[Term, tuple[NamedNode, GraphName, bool]], Collection[Term] | None] = {}
        self._path_ends: dict[LinkPath, dict[Term, Collection[Term] | None]] = {}
        self._paths_by_predicate: dict[NamedNode, set[LinkPath]] = {}
        self._term_count = 0  # including the terms that were dropped since the cache was last empty

    def follow(self, start: Term, path: Link | LinkPath, match: QuadMatcher) -> Collection[Term] | None:
        """Return the distinct terms that `path` leads to from `start`, or None if there are more than `MAX_NEIGHBORS`.

        A path of length zero leads to `start`, even if the graph does not contain that term.
        """
        try:
            return self._neighbors[start, path] if isinstance(path, Link) else self._path_ends[path][start]
        except KeyError:
            if self._term_count > _MAX_CACHED_TERMS:
                self.clear()
        if isinstance(path, Link):
            ends = self._neighbors[start, path] = _read_neighbors(start, path, match)
        else:
            ends = self._search_path(start, path, match)
            self._path_ends.setdefault(path, {})[start] = ends
            for link in path.alternatives:
                self._paths_by_predicate.setdefault(link.predicate, set()).add(path)
        self._term_count += 1 + len(ends or ())
        return ends

    def invalidate(self, delta: QuadDelta) -> None:
        """Drop the entries that a write has made stale. Call this after each write, before the next lookup."""
        if not self._term_count:
            return
        if delta.is_large:
            self.clear()
            return
        self._term_count += delta.weigh_deleted() - len(delta.deleted)  # a long deleted value may yet become a key
        for quad in chain(delta.inserted, delta.deleted):
            predicate, graph = quad.predicate, quad.graph_name
            self._neighbors.pop((quad.subject, (predicate, graph, False)), None)
            self._neighbors.pop((quad.object, (predicate, graph, True)), None)
            for path in self._paths_by_predicate.pop(predicate, ()):
                self._path_ends.pop(path, None)

    def clear(self) -> None:
        """Drop all entries."""
        self._neighbors, self._path_ends, self._paths_by_predicate = {}, {}, {}
        self._term_count = 0

    def _search_path(self, start: Term, path: LinkPath, match: QuadMatcher) -> Collection[Term] | None:
        ends = {start: None} if path.is_repeated else {}
        pending = [start]
        while pending:
            term = pending.pop()
            for link in path.alternatives:
                neighbors = self.follow(term, link, match)
                if neighbors is None:
                    return None
                if path.is_repeated:
                    pending += [neighbor for neighbor in neighbors if neighbor not in ends]
                ends.update(dict.fromkeys(neighbors))
                if len(ends) > MAX_NEIGHBORS:
                    return None
        return tuple(ends)


def _read_neighbors(start: Term, link: Link, match: QuadMatcher) -> Collection[Term] | None:
    terms: list[Term]
    if link.is_backwards:
        terms = [quad.subject for quad in islice(match(None, link.predicate, start, link.graph), MAX_NEIGHBORS + 1)]
    elif isinstance(start, Literal | Triple):
        return ()
    else:
        terms = [quad.object for quad in islice(match(start, link.predicate, None, link.graph), MAX_NEIGHBORS + 1)]
    return tuple(terms) if len(terms) <= MAX_NEIGHBORS else None
