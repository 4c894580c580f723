"""The stored graphs as rules see them.

A lookup can have millions of matches, of which a join may need only one. So `find` returns only short results, which
tells the join that a pattern is a bad choice. `iter_pages` reads any result, as far as the caller goes on.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from collections.abc import Set as AbstractSet
from itertools import chain, islice
from typing import Any, Protocol

from pyoxigraph import DefaultGraph, NamedNode, Quad

from triplewire.broker.journal.line_sets import split_into_batches
from triplewire.broker.model.derived_graphs import DerivedKind, GraphSelection, SourceGraph
from triplewire.broker.sparql.oxigraph.store import OxigraphStore

from .facts import (
    Fact,
    FactSet,
    Lookup,
    Relation,
    format_term,
    is_auxiliary,
    is_resource,
    is_storable,
    parse_term,
    to_fact,
)

DEFAULT_GRAPH = DefaultGraph()
FIRST_PAGE_FACTS = 32
PAGE_GROWTH_FACTOR = 8
# The rank of an inferred triple that a start has found in the store. It is above all ranks that are known.
UNKNOWN_RANK = 1 << 62
_MAX_CACHED_FACTS = 30_000
_MAX_CACHED_GRAPHS = 10_000
_DEFAULT_GRAPH_TEXT = str(DEFAULT_GRAPH)


def parse_graph_name(text: str) -> SourceGraph:
    """Return the graph whose name `str` has written."""
    if text == _DEFAULT_GRAPH_TEXT:
        return DEFAULT_GRAPH
    graph = parse_term(text)
    assert isinstance(graph, NamedNode)
    return graph


class FactSource(Protocol):
    """A set of facts that rules can be applied to."""

    def __contains__(self, fact: Fact) -> bool: ...

    def find(self, lookup: Lookup, limit: int) -> Collection[Fact] | None:
        """Return the facts that match a lookup, or None if it takes more than `limit` to find them."""

    def iter_pages(self, lookup: Lookup) -> Iterator[Collection[Fact]]:
        """Yield all facts that match a lookup, a few hundred at a time."""

    def read_predicate(self, predicate: str, limit: int, count_steps: Callable[[int], None]) -> list[Fact] | None:
        """Return all facts of a predicate, or None if it takes more than about `limit` to find them."""


class MemoryGraph:
    """A `FactSource` for the facts of a `FactSet`."""

    def __init__(self, facts: FactSet) -> None:
        self._facts = facts

    def __contains__(self, fact: Fact) -> bool:
        return fact in self._facts

    def find(self, lookup: Lookup, limit: int) -> Collection[Fact] | None:
        """Implement `FactSource`."""
        facts = self._facts.find(lookup)
        return facts if len(facts) <= limit else None

    def iter_pages(self, lookup: Lookup) -> Iterator[Collection[Fact]]:
        """Implement `FactSource`."""
        return split_into_batches(self._facts.find(lookup))

    def read_predicate(self, predicate: str, limit: int, _: Callable[[int], None]) -> list[Fact] | None:
        """Implement `FactSource`."""
        facts = self.find((None, predicate, None), limit)
        return None if facts is None else list(facts)


class InferredState:
    """The in-memory state of inference for one graph. A start loads it (`rank_cache.py`), or recomputes it.

    Attributes:
        ranks: The rank of each inferred fact (`closure.py`), unless that is `UNKNOWN_RANK`.
        unstored: The generalized and auxiliary facts. Those without a rank are the cells of VALUES.
    """

    __slots__ = ("ranks", "unstored")

    def __init__(self, cells: Iterable[Fact] = ()) -> None:
        self.ranks: dict[Fact, int] = {}
        self.unstored = FactSet(cells)

    def set_ranks(self, facts: Iterable[Fact], ranks: Iterable[int]) -> int:
        """Give distinct facts their ranks, and return by how much `count_pairs` grows.

        With the rank 0, a fact is no longer inferred.
        """
        added: defaultdict[str, list[Fact]] = defaultdict(list)
        removed: defaultdict[str, list[Fact]] = defaultdict(list)
        for fact, rank in zip(facts, ranks, strict=True):
            # An unstored fact exists exactly while it has a rank.
            if not is_storable(fact[1]) and bool(rank) != (fact in self.ranks):
                (added if rank else removed)[fact[1]].append(fact)
            if rank:
                self.ranks[fact] = rank
            else:
                self.ranks.pop(fact, None)
        growth = 0
        for predicate, group in removed.items():
            self.unstored.discard(predicate, group)
            growth -= len(group) if is_auxiliary(predicate) else 0
        for predicate, group in added.items():
            self.unstored.add(predicate, group)
            growth += len(group) if is_auxiliary(predicate) else 0
            for position in (0, 2):  # otherwise the first update after a start would have to build the indexes
                self.unstored.relations[predicate].get_index(position)
        return growth

    def list_unstored_inferences(self) -> dict[str, Relation]:
        """Return the relations of `unstored`, without the cells of VALUES."""
        # A relation has either only cells or only inferred facts, so its first fact decides.
        return {name: each for name, each in self.unstored.relations.items() if next(iter(each.facts)) in self.ranks}

    def count_pairs(self) -> int:
        """Return the number of auxiliary facts that paths have."""
        inferences = self.list_unstored_inferences()
        return sum(len(each.facts) for name, each in inferences.items() if is_auxiliary(name))


_EMPTY_STATE = InferredState()


class StoredGraphs:
    """The stored graphs to which rules apply: the default graph, and the named graphs in `selection`.

    The results of lookups are cached during a computation. Some of those with `watched_predicates` stay longer, because
    rules look up the same few schema triples again and again. Without that, Oxigraph would scan all instances of a
    class to find the properties that have the class as their domain.

    Attributes:
        states: The state of each graph in which something is inferred.
        has_all_ranks: Whether `states` has every inferred triple of the store.
        pair_count: The number of auxiliary facts that paths have in all graphs.
        cache: For a lookup, followed by its graph if that is named: the matches, or a number that they exceed.
        terms: One object for each text that the current computation has read, so that its facts share their memory.
    """

    def __init__(
        self,
        get_store: Callable[[], OxigraphStore],
        selection: GraphSelection,
        watched_predicates: AbstractSet[str],
        cells: FactSet,
    ) -> None:
        self.get_store = get_store
        self.cells = cells
        self.states: dict[SourceGraph, InferredState] = {DEFAULT_GRAPH: InferredState(cells)}
        self.has_all_ranks = False
        self.pair_count = 0
        self.cache: dict[tuple[Any, ...], list[Fact] | int] = {}
        self.terms: dict[str, str] = {}
        self._selection = selection
        self._watched_predicates = watched_predicates
        self._unwatched_keys: list[tuple[Any, ...]] = []
        self._cached_fact_count = 0
        self.default = StoredGraph(DEFAULT_GRAPH, self)
        self._named_graphs: dict[NamedNode, StoredGraph] = {}

    def get(self, name: object) -> StoredGraph | None:
        """Return the graph with a name, or None if rules do not apply to it."""
        if type(name) is not NamedNode:
            return self.default if type(name) is DefaultGraph else None
        graph = self._named_graphs.get(name)
        if graph is None and name in self._selection:
            graph = self._named_graphs[name] = StoredGraph(name, self)
            if len(self._named_graphs) > _MAX_CACHED_GRAPHS:
                self._named_graphs.clear()
        return graph

    def copy_without_cache(self) -> StoredGraphs:
        """Return the same graphs with a cache of their own, for one search. They keep a state that is replaced."""
        graphs = StoredGraphs(self.get_store, self._selection, frozenset(), FactSet())
        graphs.states = dict(self.states)
        graphs.has_all_ranks = self.has_all_ranks
        return graphs

    def has_match(self, lookup: Lookup) -> bool:
        """Return whether any of the graphs has a fact that matches a lookup of an IRI or of a column of VALUES."""
        if not is_storable(lookup[1]):
            return bool(self.cells.find(lookup))
        if (terms := _parse_lookup(lookup)) is None:
            return False
        for quad in self.get_store().quads_for_pattern(*terms, None):  # noqa: SIM110 - no generator may hold the iterator
            if quad.graph_name in self._selection:
                return True
        return False

    def reset_state(self, name: SourceGraph) -> None:
        """Forget what is inferred in a graph."""
        self.pair_count -= self.states.pop(name, _EMPTY_STATE).count_pairs()
        if name == DEFAULT_GRAPH:
            self.states[name] = InferredState(self.cells)

    def set_ranks(self, name: SourceGraph, facts: Iterable[Fact], ranks: Iterable[int]) -> None:
        """Give facts of a graph their ranks. With the rank 0, a fact is no longer inferred."""
        state = self.states.get(name) or self.states.setdefault(name, InferredState())
        self.pair_count += state.set_ranks(facts, ranks)
        if not state.ranks and name != DEFAULT_GRAPH:
            del self.states[name]

    @property
    def has_unstored_inferences(self) -> bool:
        """Whether any graph has an inferred fact that is not in the store."""
        return any(state.list_unstored_inferences() for state in self.states.values())

    def remember(self, key: tuple[Any, ...], entry: list[Fact] | int) -> None:
        """Add the result of a lookup to `cache`."""
        self.cache[key] = entry
        self._cached_fact_count += 1 if isinstance(entry, int) else len(entry) + 1
        if key[1] not in self._watched_predicates:
            self._unwatched_keys.append(key)

    def trim_cache(self) -> None:
        """Drop the cached lookups that must not outlast a computation, because no write would drop them."""
        if self._cached_fact_count > _MAX_CACHED_FACTS:
            self.clear_cache()
        self.terms.clear()
        while self._unwatched_keys:
            self.cache.pop(self._unwatched_keys.pop(), None)

    def clear_cache(self) -> None:
        """Drop all cached lookups."""
        self.cache.clear()
        self.terms.clear()
        self._unwatched_keys.clear()
        self._cached_fact_count = 0


class StoredGraph:
    """One stored graph, with its unstored facts.

    Attributes:
        marker_graph: The derived graph that repeats the triples which are only inferred.
    """

    def __init__(self, name: SourceGraph, graphs: StoredGraphs) -> None:
        self.name = name
        self.marker_graph = DerivedKind.INFERRED.name_graph(name)
        self._graphs = graphs
        self._cache = graphs.cache
        # Passing the default graph explicitly doubles the time that it takes to build a quad.
        self._name_if_any = (name,) if isinstance(name, NamedNode) else ()

    @property
    def state(self) -> InferredState:
        """The state of inference for this graph. Callers must not modify it."""
        return self._graphs.states.get(self.name, _EMPTY_STATE)

    def __contains__(self, fact: Fact) -> bool:
        if not is_storable(fact[1]):
            return fact in self.state.unstored
        return Quad(*map(parse_term, fact), *self._name_if_any) in self._graphs.get_store()  # type: ignore[arg-type]

    def has_marker(self, quad: Quad) -> bool:
        """Return whether the store marks a quad of this graph as inferred."""
        return Quad(quad.subject, quad.predicate, quad.object, self.marker_graph) in self._graphs.get_store()

    def get_rank(self, fact: Fact) -> int:
        """Return the rank of a fact, which is 0 unless the graph has the fact only because rules imply it."""
        rank = self.state.ranks.get(fact, 0)
        if rank or self._graphs.has_all_ranks or not is_storable(fact[1]):
            return rank
        marker = Quad(*map(parse_term, fact), self.marker_graph)  # type: ignore[arg-type,call-arg]
        return UNKNOWN_RANK if marker in self._graphs.get_store() else 0

    def read_facts(self, count_steps: Callable[[int], None]) -> set[Fact]:
        """Return the asserted and the inferred triples, without unstored facts."""
        return _read_graph(self._graphs.get_store(), self.name, count_steps)

    def read_markers(self, count_steps: Callable[[int], None]) -> set[Fact]:
        """Return the triples of `marker_graph`."""
        return _read_graph(self._graphs.get_store(), self.marker_graph, count_steps)

    def is_smaller_than(self, size: int) -> bool:
        """Return whether the graph has fewer than `size` triples, without counting any further."""
        return len(list(islice(self._graphs.get_store().quads_for_pattern(None, None, None, self.name), size))) < size

    def find(self, lookup: Lookup, limit: int) -> Collection[Fact] | None:
        """Implement `FactSource`."""
        key = lookup + self._name_if_any
        entry: Collection[Fact] | int | None = self._cache.get(key)
        # A number says only that the matches exceed an earlier limit. They may fit a higher one.
        if entry is None or (type(entry) is int and entry < limit):
            if lookup[1] is not None and not is_storable(lookup[1]):
                entry = self.state.unstored.find(lookup)
            else:
                facts = self.read_page(lookup, 0, limit + 1)
                if lookup[1] is None:
                    facts += self.state.unstored.find(lookup)
                entry = facts if len(facts) <= limit else limit
                self._graphs.remember(key, entry)
        return None if isinstance(entry, int) or len(entry) > limit else entry

    def iter_pages(self, lookup: Lookup) -> Iterator[Collection[Fact]]:
        """Implement `FactSource`. A suspended generator must not hold one of pyoxigraph's iterators."""
        start, end = 0, FIRST_PAGE_FACTS * PAGE_GROWTH_FACTOR
        while lookup[1] is None or is_storable(lookup[1]):
            facts = self.read_page(lookup, start, end)
            yield from split_into_batches(facts)
            if start + len(facts) < end:
                break
            start, end = end, end * PAGE_GROWTH_FACTOR
        yield from split_into_batches(self.state.unstored.find(lookup))

    def read_predicate(self, predicate: str, limit: int, count_steps: Callable[[int], None]) -> list[Fact] | None:
        """Implement `FactSource`."""
        if not is_storable(predicate):
            return MemoryGraph(self.state.unstored).read_predicate(predicate, limit, count_steps)
        store, pattern = self._graphs.get_store(), (None, parse_term(predicate), None, self.name)
        key = (None, predicate, None, *self._name_if_any)
        if isinstance(exceeded := self._cache.get(key), int) and exceeded >= limit:
            return None
        # Skipping quads is cheaper than converting them, so the size is tested first.
        if list(islice(store.quads_for_pattern(*pattern), limit, limit + 1)):
            self._graphs.remember(key, limit)
            return None
        facts: list[Fact] = []
        for quads in split_into_batches(store.quads_for_pattern(*pattern)):
            count_steps(len(quads))
            facts += self._convert_matches(quads, (None, predicate, None))
        return facts

    def invalidate(self, fact: Fact) -> None:
        """Drop the cached lookups that match a triple which was inserted or deleted."""
        subject, predicate, object_ = fact
        for lookup in (fact, (subject, predicate, None), (None, predicate, object_), (None, predicate, None)):
            self._cache.pop(lookup + self._name_if_any, None)

    def read_page(self, lookup: Lookup, start: int, end: int) -> list[Fact]:
        """Return a range of the stored triples that match a lookup."""
        if (terms := _parse_lookup(lookup)) is None:
            return []
        store = self._graphs.get_store()
        if None not in lookup:
            return [lookup] if Quad(*terms, *self._name_if_any) in store else []
        quads: Iterable[Quad] | None = None
        if self.name is DEFAULT_GRAPH and end <= FIRST_PAGE_FACTS + 1:
            # Naming the default graph takes longer than reading a few quads of all graphs does.
            page = list(islice(store.quads_for_pattern(*terms), end))
            # A full page may consist of the quads of other graphs, and so proves nothing.
            quads = [quad for quad in page if quad.graph_name == DEFAULT_GRAPH] if len(page) < end else None
        if quads is None:
            quads = islice(store.quads_for_pattern(*terms, self.name), start, end)
        return self._convert_matches(quads, lookup)

    def _convert_matches(self, quads: Iterable[Quad], lookup: Lookup) -> list[Fact]:
        subject, predicate, object_ = lookup
        share = self._graphs.terms.setdefault
        return [
            (
                subject or share(text := str(quad.subject), text),
                predicate or share(text := str(quad.predicate), text),
                object_ or share(text := format_term(quad.object), text),
            )
            for quad in quads
        ]


def _parse_lookup(lookup: Lookup) -> tuple[Any, Any, Any] | None:
    """Return a lookup with pyoxigraph's terms, or None if no triple can match it."""
    subject, predicate, object_ = lookup
    if (subject and not is_resource(subject)) or (predicate and not is_resource(predicate)):
        return None
    return subject and parse_term(subject), predicate and parse_term(predicate), object_ and parse_term(object_)


def _read_graph(store: OxigraphStore, name: SourceGraph, count_steps: Callable[[int], None]) -> set[Fact]:
    facts = set()
    for quad in store.quads_for_pattern(None, None, None, name):
        count_steps(1)
        facts.add(to_fact(quad))
    return facts


class UnionGraph:
    """A named graph together with the default graph. A lookup finds a triple twice if both graphs assert it."""

    def __init__(self, named: FactSource, default: FactSource) -> None:
        self._named = named
        self._default = default

    def __contains__(self, fact: Fact) -> bool:
        return fact in self._named or fact in self._default

    def find(self, lookup: Lookup, limit: int) -> Collection[Fact] | None:
        """Implement `FactSource`."""
        own_facts = self._named.find(lookup, limit)
        shared_facts = None if own_facts is None else self._default.find(lookup, limit)
        if own_facts is None or shared_facts is None:
            return None
        return [*own_facts, *shared_facts] if own_facts else shared_facts

    def iter_pages(self, lookup: Lookup) -> Iterator[Collection[Fact]]:
        """Implement `FactSource`."""
        return chain(self._named.iter_pages(lookup), self._default.iter_pages(lookup))

    def read_predicate(self, predicate: str, limit: int, count_steps: Callable[[int], None]) -> list[Fact] | None:
        """Implement `FactSource`."""
        shared_facts = self._default.read_predicate(predicate, limit, count_steps)
        own_facts = None if shared_facts is None else self._named.read_predicate(predicate, limit, count_steps)
        return None if own_facts is None or shared_facts is None else own_facts + shared_facts
