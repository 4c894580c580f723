"""Graphs as rules see them: as they are stored, and as they will be after an update.

Triples are plain tuples here, because pyoxigraph's classes copy their terms on each access.

Rules can derive *generalized* triples, whose predicate is a blank node such as `[ owl:inverseOf :partOf ]` (RDF 1.1
Semantics, appendix A). RDF does not allow them, so they stay in memory, where only other rules see them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from collections.abc import Set as AbstractSet
from itertools import chain, islice
from typing import Any, Protocol, TypeAlias

from pyoxigraph import BlankNode, DefaultGraph, NamedNode, Quad

from triplewire.broker.model import Term
from triplewire.broker.model.derived_graphs import DerivedKind, GraphSelection, SourceGraph
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

# A subject, a predicate and an object. In a lookup, None matches any term.
Fact: TypeAlias = tuple[Any, Any, Any]

DEFAULT_GRAPH = DefaultGraph()
_NODE_TYPES = frozenset({NamedNode, BlankNode, type(None)})
_PLACEHOLDER_PREDICATE = NamedNode("urn:triplewire:generalized")  # stands for the default graph
_FIRST_PAGE_FACTS = 64
_PAGE_GROWTH_FACTOR = 8
_MAX_CACHED_FACTS = 30_000
_MAX_CACHED_GRAPHS = 10_000


def to_fact(quad: Quad) -> Fact:
    """Return the subject, predicate and object of a quad."""
    return quad.subject, quad.predicate, quad.object


def is_legal(fact: Fact) -> bool:
    """Return whether the subject and the predicate of a triple or a lookup are IRIs or blank nodes."""
    return type(fact[0]) in _NODE_TYPES and type(fact[1]) in _NODE_TYPES


def is_generalized(fact: Fact) -> bool:
    """Return whether the predicate of a triple or a lookup is a blank node."""
    return type(fact[1]) is BlankNode


def encode_generalized(fact: Fact, graph: SourceGraph) -> Quad:
    """Return a quad that stands for a generalized triple, and can be serialized. Predicate and graph change places."""
    return Quad(fact[0], graph if isinstance(graph, NamedNode) else _PLACEHOLDER_PREDICATE, fact[2], fact[1])


def decode_generalized(quad: Quad) -> tuple[Fact, SourceGraph]:
    """Return the generalized triple and the graph that `encode_generalized` has encoded."""
    graph = DEFAULT_GRAPH if quad.predicate == _PLACEHOLDER_PREDICATE else quad.predicate
    return (quad.subject, quad.graph_name, quad.object), graph


class FactSource(Protocol):
    """A set of triples that rules can be applied to."""

    def __contains__(self, fact: Fact) -> bool: ...

    def find(self, lookup: Fact) -> Iterable[Fact]:
        """Return the triples that match a lookup."""


class FactSet:
    """A set of triples in memory, with an index for each combination of open positions that a lookup has had."""

    def __init__(self) -> None:
        self.facts: set[Fact] = set()  # use `add` and `discard` to change it
        self._indexes: dict[tuple[bool, bool, bool], dict[Fact, set[Fact]]] = {}

    def __contains__(self, fact: Fact) -> bool:
        return fact in self.facts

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


class _LookupCache:
    """The results of short lookups, up to a total size. A key is a lookup, followed by its graph if that is named."""

    def __init__(self) -> None:
        self.facts_by_key: dict[tuple[Any, ...], list[Fact]] = {}
        self._size = 0

    def add(self, key: tuple[Any, ...], facts: list[Fact]) -> None:
        if self._size > _MAX_CACHED_FACTS:
            self.clear()
        self.facts_by_key[key] = facts
        self._size += len(facts) + 1

    def clear(self) -> None:
        self.facts_by_key.clear()
        self._size = 0


class StoredGraphs:
    """The stored graphs to which rules apply: the default graph, and the named graphs in `selection`.

    Short lookups of `cached_predicates` are cached, because rules look up the same few schema triples again and again.
    Without that, Oxigraph would scan all instances of a class to find the properties that have the class as their
    domain. All named graphs share one cache.

    Attributes:
        generalized: The generalized triples of each graph that has any.
    """

    def __init__(
        self,
        get_store: Callable[[], OxigraphStore],
        selection: GraphSelection,
        cached_predicates: AbstractSet[Term],
    ) -> None:
        self.get_store = get_store
        self.cached_predicates = cached_predicates
        self.generalized: dict[SourceGraph, FactSet] = {}
        self._selection = selection
        self._default_cache = _LookupCache()
        self._named_cache = _LookupCache()
        self.default = StoredGraph(DEFAULT_GRAPH, self, self._default_cache)
        self._named_graphs: dict[NamedNode, StoredGraph] = {}

    def get(self, name: object) -> StoredGraph | None:
        """Return the graph with a name, or None if rules do not apply to it."""
        if type(name) is not NamedNode:
            return self.default if type(name) is DefaultGraph else None
        graph = self._named_graphs.get(name)
        if graph is None and name in self._selection:
            graph = self._named_graphs[name] = StoredGraph(name, self, self._named_cache)
            if len(self._named_graphs) > _MAX_CACHED_GRAPHS:
                self._named_graphs.clear()
        return graph

    def has_match(self, lookup: Fact) -> bool:
        """Return whether any of the graphs has a triple that matches a lookup, whose predicate is an IRI."""
        if not is_legal(lookup):
            return False
        for quad in self.get_store().quads_for_pattern(*lookup, None):  # noqa: SIM110 - no generator may hold the iterator
            if quad.graph_name in self._selection:
                return True
        return False

    def change_generalized(self, deleted: Iterable[Quad], inserted: Iterable[Quad]) -> None:
        """Delete and insert generalized triples, as `encode_generalized` returns them."""
        for fact, name in map(decode_generalized, deleted):
            self.generalized[name].discard(fact)
            if not self.generalized[name].facts:
                del self.generalized[name]
        for fact, name in map(decode_generalized, inserted):
            self.generalized.setdefault(name, FactSet()).add(fact)

    def clear_caches(self) -> None:
        """Drop all cached lookups."""
        self._default_cache.clear()
        self._named_cache.clear()


class StoredGraph:
    """One stored graph, with its generalized triples.

    Attributes:
        marker_graph: The derived graph that repeats the triples which are only inferred.
    """

    def __init__(self, name: SourceGraph, graphs: StoredGraphs, cache: _LookupCache) -> None:
        self.name = name
        self.marker_graph = DerivedKind.INFERRED.name_graph(name)
        self._get_store = graphs.get_store
        self._cached_predicates = graphs.cached_predicates
        self._generalized_by_graph = graphs.generalized
        self._cache = cache
        # Passing the default graph explicitly doubles the time that it takes to build a quad.
        self._name_if_any = (name,) if isinstance(name, NamedNode) else ()

    def __contains__(self, fact: Fact) -> bool:
        return fact in self.generalized if is_generalized(fact) else self.build_quad(fact) in self._get_store()

    @property
    def generalized(self) -> FactSet:
        """The generalized triples that follow in this graph. Do not change them."""
        return self._generalized_by_graph.get(self.name) or FactSet()

    def build_quad(self, fact: Fact) -> Quad:
        """Return a triple as a quad of this graph."""
        return Quad(*fact, *self._name_if_any)

    def is_inferred(self, fact: Fact) -> bool:
        """Return whether a triple is stored only because rules imply it."""
        if is_generalized(fact):
            return fact in self.generalized
        return Quad(*fact, self.marker_graph) in self._get_store()

    def read_facts(self, count_step: Callable[[], None]) -> set[Fact]:
        """Return the asserted and the inferred triples, without generalized ones."""
        return _read_graph(self._get_store(), self.name, count_step)

    def read_markers(self, count_step: Callable[[], None]) -> set[Fact]:
        """Return the triples of `marker_graph`."""
        return _read_graph(self._get_store(), self.marker_graph, count_step)

    def is_smaller_than(self, size: int) -> bool:
        """Return whether the graph has fewer than `size` triples, without counting any further."""
        return len(list(islice(self._get_store().quads_for_pattern(None, None, None, self.name), size))) < size

    def find(self, lookup: Fact) -> Iterable[Fact]:
        """Return the triples that match a lookup."""
        key = lookup + self._name_if_any
        facts: Iterable[Fact] | None = self._cache.facts_by_key.get(key)
        if facts is not None:
            return facts
        if not is_legal(lookup):
            return ()
        if is_generalized(lookup):
            return self.generalized.find(lookup)
        facts = page = self._read_page(lookup, 0, _FIRST_PAGE_FACTS)
        if len(page) == _FIRST_PAGE_FACTS:
            facts = self._iter_pages(lookup, page)
        elif lookup[1] in self._cached_predicates:
            self._cache.add(key, page)
        # Building an index is not counted, because a computation that moves to a fork would never finish it here.
        return facts if lookup[1] is not None else chain(facts, self.generalized.find(lookup))

    def invalidate(self, fact: Fact) -> None:
        """Drop the cached lookups that match a triple which was inserted or deleted."""
        subject, predicate, object_ = fact
        for lookup in (fact, (subject, predicate, None), (None, predicate, object_), (None, predicate, None)):
            self._cache.facts_by_key.pop(lookup + self._name_if_any, None)

    def _read_page(self, lookup: Fact, start: int, end: int) -> list[Fact]:
        if None not in lookup:
            return [lookup] if lookup in self else []
        return [to_fact(quad) for quad in islice(self._get_store().quads_for_pattern(*lookup, self.name), start, end)]

    def _iter_pages(self, lookup: Fact, page: list[Fact]) -> Iterator[Fact]:
        """Yield all matches in growing pages. A suspended generator must not hold one of pyoxigraph's iterators."""
        count = 0
        while page:
            yield from page
            count += len(page)
            page = self._read_page(lookup, count, count * _PAGE_GROWTH_FACTOR)


def _read_graph(store: OxigraphStore, name: SourceGraph, count_step: Callable[[], None]) -> set[Fact]:
    facts = set()
    for quad in store.quads_for_pattern(None, None, None, name):
        count_step()
        facts.add(to_fact(quad))
    return facts


class UnionGraph:
    """A named graph together with the default graph. A lookup finds a triple twice if both graphs assert it."""

    def __init__(self, named: FactSource, default: FactSource) -> None:
        self._named = named
        self._default = default

    def __contains__(self, fact: Fact) -> bool:
        return fact in self._named or fact in self._default

    def find(self, lookup: Fact) -> Iterable[Fact]:
        """Return the triples that match a lookup."""
        return chain(self._named.find(lookup), self._default.find(lookup))


class PendingGraph:
    """A graph with changes that are not written yet. It calls `count_step` for each triple that a lookup reads.

    Attributes:
        added: Triples that `base` does not have.
        removed: Triples of `base` that are hidden.
    """

    def __init__(self, base: FactSource, count_step: Callable[[], None]) -> None:
        self.added = FactSet()
        self.removed: set[Fact] = set()
        self._base = base
        self._count_step = count_step

    def __contains__(self, fact: Fact) -> bool:
        return fact in self.added.facts or (fact not in self.removed and fact in self._base)

    def add(self, fact: Fact) -> None:
        """Add a triple that the graph does not contain. No lookup may be in progress."""
        if fact in self.removed:
            self.removed.remove(fact)
        else:
            self.added.add(fact)

    def find(self, lookup: Fact) -> Iterator[Fact]:
        """Yield the triples that match a lookup."""
        removed, count_step = self.removed, self._count_step
        for fact in self._base.find(lookup):
            count_step()
            if not removed or fact not in removed:
                yield fact
        for fact in self.added.find(lookup, count_step):
            count_step()
            yield fact


def _to_lookup(fact: Fact, is_open: tuple[bool, bool, bool]) -> Fact:
    return None if is_open[0] else fact[0], None if is_open[1] else fact[1], None if is_open[2] else fact[2]
