"""The stored graphs as they were at one moment, for a search that lets updates pass.

Theory of operation. The search holds the store's lock, and releases it at short intervals. The core then passes each
write to `FixedGraphs`: the delta, and the earlier ranks of the facts that get new ones. The first change of a fact says
what the fact was at the fixed moment. All other facts are still as they were, so a lookup reads the present graph, and
replaces only the changed facts among its results. This works alike with both engines, and copies nothing in advance.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TypeVar

from pyoxigraph import Quad

from triplewire.broker.errors import RequestError
from triplewire.broker.journal.line_sets import split_into_batches
from triplewire.broker.model import QuadDelta
from triplewire.broker.model.derived_graphs import SourceGraph
from triplewire.broker.runtime.memory import has_memory

from .facts import Fact, FactSet, Lookup, is_storable, parse_term, to_fact
from .graphs import DEFAULT_GRAPH, FIRST_PAGE_FACTS, PAGE_GROWTH_FACTOR, UNKNOWN_RANK, StoredGraph, StoredGraphs

_T = TypeVar("_T")
_BYTES_PER_ENTRY = 600  # a fact with its three texts in a set or dictionary, or a derivation
_CHANGES_PER_MEMORY_CHECK = 1000


class FixedGraph:
    """A `FactSource` with the facts and ranks that a stored graph had when this object was created."""

    def __init__(self, present: StoredGraph, *, has_all_ranks: bool) -> None:
        self.name = present.name
        self._present = present
        # A write that empties the graph replaces its state, and leaves this object as it is.
        self._state = present.state
        self._has_all_ranks = has_all_ranks
        self._earlier_ranks: dict[Fact, int] = {}
        self._had_marker: dict[Fact, bool] = {}
        self._changed: set[Fact] = set()
        self._changed_but_present = FactSet()  # those that the graph had

    @property
    def change_count(self) -> int:
        """The number of entries that the changes take."""
        return len(self._earlier_ranks) + len(self._had_marker) + len(self._changed)

    def remember_ranks(self, facts: Iterable[Fact]) -> None:
        """Note the ranks of some facts that are about to get new ones."""
        for fact in facts:
            rank = self._earlier_ranks.setdefault(fact, self._state.ranks.get(fact, 0))
            if not is_storable(fact[1]):
                self._remember(fact, was_present=bool(rank))

    def remember_quad(self, quad: Quad, *, was_present: bool) -> None:
        """Note a quad that a write has changed, if it is one of this graph or a marker for it."""
        if quad.graph_name == self.name:
            self._remember(to_fact(quad), was_present=was_present)
        elif quad.graph_name == self._present.marker_graph and not self._has_all_ranks:
            self._had_marker.setdefault(to_fact(quad), was_present)

    def _remember(self, fact: Fact, *, was_present: bool) -> None:
        if fact not in self._changed:
            self._changed.add(fact)
            if was_present:
                self._changed_but_present.add(fact[1], [fact])

    def _restore(self, facts: Iterable[Fact], lookup: Lookup) -> list[Fact]:
        """Turn the present matches of a lookup into the earlier ones, in a list that no write changes."""
        return [*(fact for fact in facts if fact not in self._changed), *self._changed_but_present.find(lookup)]

    def __contains__(self, fact: Fact) -> bool:
        return fact in (self._changed_but_present if fact in self._changed else self._present)

    def get_rank(self, fact: Fact) -> int:
        """Return what `StoredGraph.get_rank` would have returned."""
        rank = self._earlier_ranks.get(fact, self._state.ranks.get(fact, 0))
        if rank or self._has_all_ranks or not is_storable(fact[1]):
            return rank
        has_marker = self._had_marker.get(fact)
        if has_marker is None:
            has_marker = self._present.has_marker(Quad(*map(parse_term, fact)))  # type: ignore[arg-type]
        return UNKNOWN_RANK if has_marker else 0

    def find(self, lookup: Lookup, limit: int) -> Collection[Fact] | None:
        """Implement `FactSource`."""
        facts = self._present.find(lookup, limit)
        if facts is None or len(self._changed_but_present.find(lookup)) > limit:
            return None
        return self._restore(facts, lookup)

    def iter_pages(self, lookup: Lookup) -> Iterator[Collection[Fact]]:
        """Implement `FactSource`. A write between two pages can move a fact, so each read starts at the first match."""
        seen: set[Fact] = set()
        size = FIRST_PAGE_FACTS
        is_complete = False
        while not is_complete:
            size *= PAGE_GROWTH_FACTOR
            facts = self._present.read_page(lookup, 0, size) if lookup[1] is None or is_storable(lookup[1]) else []
            if is_complete := len(facts) < size:
                facts += self._state.unstored.find(lookup)
            new_facts = [fact for fact in self._restore(facts, lookup) if fact not in seen]
            seen.update(new_facts)
            yield from split_into_batches(new_facts)

    def read_predicate(self, predicate: str, limit: int, count_steps: Callable[[int], None]) -> list[Fact] | None:
        """Implement `FactSource`."""
        facts = self.find((None, predicate, None), limit)
        count_steps(1 if facts is None else len(facts))
        return None if facts is None else list(facts)


class FixedGraphs:
    """The default graph and one more, as they are now. Use all methods with the store's lock held.

    The changes, together with what the search counts, may take `max_bytes` of memory, or any if that is 0.

    Attributes:
        default: The default graph.
        graph: The graph with the given name, which may be the default graph.
    """

    def __init__(self, present: StoredGraphs, name: SourceGraph, max_bytes: int) -> None:
        self._graphs = present.copy_without_cache()  # the core may be in the middle of a computation
        self._max_bytes = max_bytes
        self._entry_count = 0
        self._has_missed_changes = False
        self.default = self.graph = FixedGraph(self._graphs.default, has_all_ranks=present.has_all_ranks)
        if name != DEFAULT_GRAPH:
            stored = self._graphs.get(name) or StoredGraph(name, self._graphs)
            self.graph = FixedGraph(stored, has_all_ranks=present.has_all_ranks)
        self._fixed_graphs = {self.default, self.graph}

    def count_entries(self, count: int) -> None:
        """Count facts or derivations that the search keeps in memory."""
        self._entry_count += count

    def check_memory(self) -> None:
        """Drop the cached lookups, and raise `RequestError` if the search has exceeded its memory and must end."""
        self._graphs.trim_cache()
        if not self._has_room():
            raise RequestError(
                "the search for a proof needs more memory than is free, or than limits.query_bytes allows",
                code="query_failed",
            )

    def _has_room(self) -> bool:
        count = self._entry_count + sum(graph.change_count for graph in self._fixed_graphs)
        self._has_missed_changes |= 0 < self._max_bytes < count * _BYTES_PER_ENTRY or not has_memory()
        return not self._has_missed_changes

    # --- on the core thread, where a search must not make a write fail ----------------------------------------------

    def remember_ranks(self, name: SourceGraph, facts: Iterable[Fact]) -> None:
        """Note the ranks of some facts of a graph, before they change."""
        for graph in self._fixed_graphs:
            if graph.name == name:
                graph.remember_ranks(self._take_while_room(facts))

    def record_write(self, delta: QuadDelta) -> None:
        """Note what a write has changed."""
        for quads, was_present in ((delta.deleted, True), (delta.inserted, False)):
            for quad in self._take_while_room(quads):
                for graph in self._fixed_graphs:
                    graph.remember_quad(quad, was_present=was_present)

    def _take_while_room(self, changes: Iterable[_T]) -> Iterator[_T]:
        for number, change in enumerate(changes):
            if not number % _CHANGES_PER_MEMORY_CHECK and not self._has_room():
                return
            yield change
