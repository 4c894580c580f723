"""The default graph as rules see it: as it is stored, and as it will be after an update.

Triples are plain tuples here, because pyoxigraph's classes copy their terms on each access.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from collections.abc import Set as AbstractSet
from itertools import islice
from typing import Any, TypeAlias

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.model import INFERRED_GRAPH, Term

# A subject, a predicate and an object. In a lookup, None matches any term.
Fact: TypeAlias = tuple[Any, Any, Any]

DEFAULT_GRAPH = DefaultGraph()
STEPS_PER_CHECKPOINT = 500
_SUBJECT_TYPES = frozenset({NamedNode, BlankNode, type(None)})
_PREDICATE_TYPES = frozenset({NamedNode, type(None)})
_FIRST_PAGE_FACTS = 64
_PAGE_GROWTH_FACTOR = 8
_MAX_CACHED_FACTS = 30_000


def to_fact(quad: Quad) -> Fact:
    """Return the subject, predicate and object of a quad."""
    return quad.subject, quad.predicate, quad.object


def is_legal(fact: Fact) -> bool:
    """Return whether RDF allows the subject and the predicate of a triple or a lookup in their positions."""
    return type(fact[0]) in _SUBJECT_TYPES and type(fact[1]) in _PREDICATE_TYPES


class StoredGraph:
    """The stored default graph, with a cache for the short lookups of `cached_predicates`.

    Rules look up the same few schema triples again and again. Without the cache, Oxigraph would scan all
    instances of a class to find the properties that have the class as their domain.
    """

    def __init__(self, get_store: Callable[[], pyoxigraph.Store], cached_predicates: AbstractSet[Term]) -> None:
        self._get_store = get_store
        self._cached_predicates = cached_predicates
        self._cache: dict[Fact, list[Fact]] = {}
        self._cached_fact_count = 0

    def __contains__(self, fact: Fact) -> bool:
        return Quad(*fact) in self._get_store()

    def is_inferred(self, fact: Fact) -> bool:
        """Return whether a triple is stored only because rules imply it."""
        return Quad(*fact, INFERRED_GRAPH) in self._get_store()

    def read_inferred(self) -> set[Fact]:
        """Return all triples that are stored only because rules imply them."""
        return {to_fact(quad) for quad in self._get_store().quads_for_pattern(None, None, None, INFERRED_GRAPH)}

    def find(self, lookup: Fact) -> Iterable[Fact]:
        """Return the triples that match a lookup. The result is false if there are none."""
        facts = self._cache.get(lookup)
        if facts is not None:
            return facts
        if not is_legal(lookup):
            return ()
        store = self._get_store()
        facts = _read_page(store, lookup, 0, _FIRST_PAGE_FACTS)
        if len(facts) == _FIRST_PAGE_FACTS:
            return _iter_pages(store, lookup, facts)
        if lookup[1] in self._cached_predicates:
            if self._cached_fact_count > _MAX_CACHED_FACTS:
                self.clear_cache()
            self._cache[lookup] = facts
            self._cached_fact_count += len(facts) + 1
        return facts

    def invalidate(self, fact: Fact) -> None:
        """Drop the cached lookups that match a triple which was inserted or deleted."""
        subject, predicate, object_ = fact
        for lookup in (fact, (subject, predicate, None), (None, predicate, object_), (None, predicate, None)):
            self._cache.pop(lookup, None)

    def clear_cache(self) -> None:
        """Drop all cached lookups."""
        self._cache.clear()
        self._cached_fact_count = 0


def _read_page(store: pyoxigraph.Store, lookup: Fact, start: int, end: int) -> list[Fact]:
    if None not in lookup:
        return [lookup] if Quad(*lookup) in store else []
    return [to_fact(quad) for quad in islice(store.quads_for_pattern(*lookup, DEFAULT_GRAPH), start, end)]


def _iter_pages(store: pyoxigraph.Store, lookup: Fact, page: list[Fact]) -> Iterator[Fact]:
    """Yield all matches in growing pages. A suspended generator must not hold one of pyoxigraph's iterators."""
    count = 0
    while page:
        yield from page
        count += len(page)
        page = _read_page(store, lookup, count, count * _PAGE_GROWTH_FACTOR)


class PendingGraph:
    """The stored default graph with changes that are not written yet.

    It also counts the steps of a computation, and calls `checkpoint` at intervals, which may raise to end it.

    Attributes:
        added: Triples that the store lacks. Use `add` to extend the set.
        removed: Stored triples that are hidden.
    """

    def __init__(self, stored: StoredGraph, checkpoint: Callable[[], None]) -> None:
        self.added: set[Fact] = set()
        self.removed: set[Fact] = set()
        self._stored = stored
        self._checkpoint = checkpoint
        self._step_count = 0
        # An index of the added triples for each combination of open positions that a lookup has had.
        self._indexes: dict[tuple[bool, bool, bool], dict[Fact, list[Fact]]] = {}

    def __contains__(self, fact: Fact) -> bool:
        return fact in self.added or (fact not in self.removed and fact in self._stored)

    def count_step(self) -> None:
        """Count one unit of work."""
        self._step_count += 1
        if not self._step_count % STEPS_PER_CHECKPOINT:
            self._checkpoint()

    def add(self, fact: Fact) -> None:
        """Add a triple that the graph does not contain. No lookup may be in progress."""
        if fact in self.removed:
            self.removed.remove(fact)
            return
        self.added.add(fact)
        for is_open, index in self._indexes.items():
            index.setdefault(_to_lookup(fact, is_open), []).append(fact)

    def find(self, lookup: Fact) -> Iterator[Fact]:
        """Yield the triples that match a lookup."""
        removed = self.removed
        for fact in self._stored.find(lookup):
            self.count_step()
            if not removed or fact not in removed:
                yield fact
        for fact in self._find_added(lookup):
            self.count_step()
            yield fact

    def _find_added(self, lookup: Fact) -> Iterable[Fact]:
        is_open = (lookup[0] is None, lookup[1] is None, lookup[2] is None)
        if not any(is_open):
            return (lookup,) if lookup in self.added else ()
        index = self._indexes.get(is_open)
        if index is None:
            index = self._indexes[is_open] = {}
            for fact in self.added:
                self.count_step()
                index.setdefault(_to_lookup(fact, is_open), []).append(fact)
        return index.get(lookup, ())


def _to_lookup(fact: Fact, is_open: tuple[bool, bool, bool]) -> Fact:
    return None if is_open[0] else fact[0], None if is_open[1] else fact[1], None if is_open[2] else fact[2]
