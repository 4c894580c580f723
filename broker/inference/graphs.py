"""The default graph as rules see it: as it is stored, and as it will be after an update.

Triples are plain tuples here, because pyoxigraph's classes copy their terms on each access.

Rules can derive *generalized* triples, whose predicate is a blank node such as `[ owl:inverseOf :partOf ]` (RDF 1.1
Semantics, appendix A). RDF does not allow them, so they stay in memory, where only other rules see them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from collections.abc import Set as AbstractSet
from itertools import chain, islice
from typing import Any, TypeAlias

import pyoxigraph
from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.derived_graphs import INFERRED_GRAPH
from triplewire.broker.model import Term

# A subject, a predicate and an object. In a lookup, None matches any term.
Fact: TypeAlias = tuple[Any, Any, Any]

DEFAULT_GRAPH = DefaultGraph()
STEPS_PER_CHECKPOINT = 500
_NODE_TYPES = frozenset({NamedNode, BlankNode, type(None)})
_PLACEHOLDER_PREDICATE = NamedNode("urn:triplewire:generalized")
_FIRST_PAGE_FACTS = 64
_PAGE_GROWTH_FACTOR = 8
_MAX_CACHED_FACTS = 30_000


def to_fact(quad: Quad) -> Fact:
    """Return the subject, predicate and object of a quad."""
    return quad.subject, quad.predicate, quad.object


def is_legal(fact: Fact) -> bool:
    """Return whether the subject and the predicate of a triple or a lookup are IRIs or blank nodes."""
    return type(fact[0]) in _NODE_TYPES and type(fact[1]) in _NODE_TYPES


def is_generalized(fact: Fact) -> bool:
    """Return whether the predicate of a triple or a lookup is a blank node."""
    return type(fact[1]) is BlankNode


def encode_generalized(fact: Fact) -> Quad:
    """Return a quad that stands for a generalized triple, and can be serialized. Its graph is the predicate."""
    return Quad(fact[0], _PLACEHOLDER_PREDICATE, fact[2], fact[1])


def decode_generalized(quad: Quad) -> Fact:
    """Return the generalized triple that `encode_generalized` has encoded."""
    return quad.subject, quad.graph_name, quad.object


class FactSet:
    """A set of triples in memory, with an index for each combination of open positions that a lookup has had."""

    def __init__(self) -> None:
        self.facts: set[Fact] = set()  # use `add` and `discard` to change it
        self._indexes: dict[tuple[bool, bool, bool], dict[Fact, set[Fact]]] = {}

    def add(self, fact: Fact) -> None:
        """Add a triple. No lookup may be in progress."""
        self.facts.add(fact)
        for is_open, index in self._indexes.items():
            index.setdefault(_to_lookup(fact, is_open), set()).add(fact)

    def discard(self, fact: Fact) -> None:
        """Remove a triple, if the set has it. No lookup may be in progress."""
        if fact not in self.facts:
            return
        self.facts.remove(fact)
        for is_open, index in self._indexes.items():
            lookup = _to_lookup(fact, is_open)
            index[lookup].remove(fact)
            if not index[lookup]:
                del index[lookup]

    def find(self, lookup: Fact, count_step: Callable[[], None] = lambda: None) -> Iterable[Fact]:
        """Return the triples that match a lookup. `count_step` is called for each triple that enters a new index."""
        is_open = (lookup[0] is None, lookup[1] is None, lookup[2] is None)
        if not any(is_open):
            return (lookup,) if lookup in self.facts else ()
        index = self._indexes.get(is_open)
        if index is None:
            index = {}
            for fact in self.facts:
                count_step()
                index.setdefault(_to_lookup(fact, is_open), set()).add(fact)
            self._indexes[is_open] = index  # only now, because `count_step` may raise
        return index.get(lookup, ())


class StoredGraph:
    """The stored default graph, with a cache for the short lookups of `cached_predicates`.

    Rules look up the same few schema triples again and again. Without the cache, Oxigraph would scan all
    instances of a class to find the properties that have the class as their domain.

    Attributes:
        generalized: The generalized triples that follow from the stored graph.
    """

    def __init__(self, get_store: Callable[[], pyoxigraph.Store], cached_predicates: AbstractSet[Term]) -> None:
        self.generalized = FactSet()
        self._get_store = get_store
        self._cached_predicates = cached_predicates
        self._cache: dict[Fact, list[Fact]] = {}
        self._cached_fact_count = 0

    def __contains__(self, fact: Fact) -> bool:
        return fact in self.generalized.facts if is_generalized(fact) else Quad(*fact) in self._get_store()

    def is_inferred(self, fact: Fact) -> bool:
        """Return whether a triple is stored only because rules imply it."""
        if is_generalized(fact):
            return fact in self.generalized.facts
        return Quad(*fact, INFERRED_GRAPH) in self._get_store()

    def read_inferred(self) -> set[Fact]:
        """Return all triples that are stored only because rules imply them."""
        markers = self._get_store().quads_for_pattern(None, None, None, INFERRED_GRAPH)
        return {to_fact(quad) for quad in markers} | self.generalized.facts

    def find(self, lookup: Fact) -> Iterable[Fact]:
        """Return the triples that match a lookup, without generalized ones. The result is false if there are none."""
        facts = self._cache.get(lookup)
        if facts is not None:
            return facts
        if not is_legal(lookup) or is_generalized(lookup):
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
        removed: Stored triples that are hidden.
    """

    def __init__(self, stored: StoredGraph, checkpoint: Callable[[], None]) -> None:
        self._added = FactSet()
        self.removed: set[Fact] = set()
        self._stored = stored
        self._checkpoint = checkpoint
        self._step_count = 0

    def __contains__(self, fact: Fact) -> bool:
        return fact in self._added.facts or (fact not in self.removed and fact in self._stored)

    def count_step(self) -> None:
        """Count one unit of work."""
        self._step_count += 1
        if not self._step_count % STEPS_PER_CHECKPOINT:
            self._checkpoint()

    def add(self, fact: Fact) -> None:
        """Add a triple that the graph does not contain. No lookup may be in progress."""
        if fact in self.removed:
            self.removed.remove(fact)
        else:
            self._added.add(fact)

    def find(self, lookup: Fact) -> Iterator[Fact]:
        """Yield the triples that match a lookup."""
        removed = self.removed
        stored = self._stored.find(lookup)
        if self._stored.generalized.facts and type(lookup[1]) is not NamedNode:
            # Building an index is not counted, because a computation that moves to a fork would never finish it here.
            stored = chain(stored, self._stored.generalized.find(lookup))
        for fact in stored:
            self.count_step()
            if not removed or fact not in removed:
                yield fact
        for fact in self._added.find(lookup, self.count_step):
            self.count_step()
            yield fact


def _to_lookup(fact: Fact, is_open: tuple[bool, bool, bool]) -> Fact:
    return None if is_open[0] else fact[0], None if is_open[1] else fact[1], None if is_open[2] else fact[2]
