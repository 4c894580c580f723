"""A cache of the lookups that would have to skip many deleted quads in the in-memory store.

Theory of operation. Oxigraph scans one list for each lookup, and the list of a term keeps every quad that the term has
ever had (churn.py). So finding a sensor's value takes longer with each value that the sensor has had.

A pattern's *leading term* is the one whose list bounds that scan. Once many quads of the leading term have been
deleted, the pattern's matches are read one last time and kept. Each write then edits them: a changed quad is reduced to
each *shape* of the cached patterns (the positions that are bound), which gives the only patterns that it can match.

The cache belongs to one store, and sees each of its writes in `OxigraphStoreHolder.apply_delta`. It can be emptied at
any time, and is emptied when it is full, by a large delta and by a failed write. Patterns with many matches are not
kept. Whatever Oxigraph still has to skip is reported to the `DeletedQuadTracker`, and leads to a compaction.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, TypeAlias

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad, Triple

from triplewire.broker.model import QuadDelta
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .churn import DeletedQuadTracker

_Pattern: TypeAlias = tuple[Any, Any, Any, Any]

# Skipping this many dead quads takes about as long as the rest of a lookup.
_MIN_DELETIONS_TO_CACHE = 128
_MAX_QUADS_PER_PATTERN = 1000
_MAX_FILTERED_QUADS = 8
_MAX_CACHE_SIZE = 50_000  # patterns and quads together
_ANY_IRI = NamedNode("urn:any")


class LookupCache:
    """The matches of patterns with often-changed terms, in front of one in-memory store.

    Args:
        store: The store.
        tracker: The counts of the store's deleted quads.
        write_lock: The lock that a writer holds while it changes the store and calls `apply_delta` or `clear`.
    """

    def __init__(self, store: OxigraphStore, tracker: DeletedQuadTracker, write_lock: threading.Lock) -> None:
        self._store = store
        self._tracker = tracker
        self._write_lock = write_lock
        self._matches: dict[_Pattern, dict[Quad, None] | None] = {}  # None if there are too many
        self._shapes: set[tuple[bool, ...]] = set()
        self._size = 0

    def __len__(self) -> int:
        """Return the number of cached patterns and quads."""
        return self._size

    def match_quads(self, subject: Any, predicate: Any, object_: Any, graph: Any = None) -> Iterable[Quad]:
        """Return the same quads as the store's `quads_for_pattern`, in any order."""
        deletions = self._count_deletions_of_leading_term(subject, predicate, object_)
        if deletions < _MIN_DELETIONS_TO_CACHE:
            if type(graph) is DefaultGraph and (subject is not None or object_ is not None):
                # pyoxigraph takes 5 µs to convert a `DefaultGraph` argument, and 1 µs for the rest of a short lookup.
                quads = [*islice(self._store.quads_for_pattern(subject, predicate, object_), _MAX_FILTERED_QUADS + 1)]
                if len(quads) <= _MAX_FILTERED_QUADS:
                    return [quad for quad in quads if type(quad.graph_name) is DefaultGraph]
            return self._store.quads_for_pattern(subject, predicate, object_, graph)
        pattern = (subject, predicate, object_, graph)
        matches = self._matches.get(pattern)
        if matches is None and pattern not in self._matches:
            matches = self._read_into_cache(pattern, deletions)
        if matches is None:
            return self._report_when_exhausted(self._store.quads_for_pattern(*pattern), pattern, deletions)
        return tuple(matches)

    def _count_deletions_of_leading_term(self, subject: Any, predicate: Any, object_: Any) -> int:
        # Oxigraph scans the shortest list of the bound terms, and that of a new value is short.
        if object_ is not None and (subject is None or isinstance(object_, Literal | Triple)):
            return self._tracker.deletions_by_object[object_]
        if subject is not None:
            return self._tracker.deletions_by_subject[subject]
        return 0 if predicate is None else self._tracker.deletions_by_predicate[predicate]

    def _read_into_cache(self, pattern: _Pattern, deletions: int) -> dict[Quad, None] | None:
        """Cache the matches of a pattern and return them, or return None if they can't be cached."""
        if not _is_stored_unchanged(pattern[2]) or not self._write_lock.acquire(blocking=False):
            return None
        try:
            quads = dict.fromkeys(islice(self._store.quads_for_pattern(*pattern), _MAX_QUADS_PER_PATTERN + 1))
            matches = None
            if len(quads) <= _MAX_QUADS_PER_PATTERN:
                matches = quads
                self._report_scan(pattern, deletions)
            size = 1 + len(matches or ())
            if self._size + size > _MAX_CACHE_SIZE:
                self.clear()
            self._shapes.add(tuple([term is not None for term in pattern]))
            self._matches[pattern] = matches
            self._size += size
            return matches
        finally:
            self._write_lock.release()

    def _report_when_exhausted(self, quads: Iterable[Quad], pattern: _Pattern, deletions: int) -> Iterator[Quad]:
        yield from quads
        self._report_scan(pattern, deletions)

    def _report_scan(self, pattern: _Pattern, deletions: int) -> None:
        """Report the dead quads that a scan has skipped. The predicate's list may be the shorter one."""
        if pattern[1] is not None:
            deletions = min(deletions, self._tracker.deletions_by_predicate[pattern[1]])
        self._tracker.record_skipped_quads(deletions)

    def apply_delta(self, delta: QuadDelta) -> None:
        """Edit the cached matches after the store has written a delta."""
        if not self._matches:
            return
        if delta.is_large or delta.dropped_graphs or delta.emptied_graphs:
            self.clear()
            return
        for quad in delta.deleted:
            self._remove_quad(quad)
        for quad in delta.inserted:
            self._add_quad(quad)
        if self._size > _MAX_CACHE_SIZE:
            self.clear()

    def _remove_quad(self, quad: Quad) -> None:
        for _, matches in self._find_cached_patterns(quad):
            if quad in matches:
                del matches[quad]
                self._size -= 1

    def _add_quad(self, quad: Quad) -> None:
        for pattern, matches in self._find_cached_patterns(quad):
            if len(matches) >= _MAX_QUADS_PER_PATTERN:
                self._matches[pattern] = None
                self._size -= len(matches)
            elif quad not in matches:
                matches[quad] = None
                self._size += 1

    def _find_cached_patterns(self, quad: Quad) -> Iterator[tuple[_Pattern, dict[Quad, None]]]:
        """Yield the cached patterns that a quad matches, each with its matches."""
        for has_subject, has_predicate, has_object, has_graph in self._shapes:
            pattern = (
                quad.subject if has_subject else None,
                quad.predicate if has_predicate else None,
                quad.object if has_object else None,
                quad.graph_name if has_graph else None,
            )
            if (matches := self._matches.get(pattern)) is not None:
                yield pattern, matches

    def clear(self) -> None:
        """Drop all cached patterns."""
        self._matches.clear()
        self._shapes.clear()
        self._size = 0


def _is_stored_unchanged(object_: Any) -> bool:
    """Return whether Oxigraph stores a term as it is. If not, the term matches quads whose objects differ from it."""
    if not isinstance(object_, Literal | Triple):
        return True
    quad = Quad(_ANY_IRI, _ANY_IRI, object_)
    scratch = OxigraphStore()
    scratch.add(quad)
    return list(scratch) == [quad]
