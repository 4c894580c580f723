"""Tables of the pairs of terms that a property path links.

A *link* is one step of a path, such as `:p` in `:p+/:q`, and has a `QuadTable`. A lookup searches the links from one
end of the path, but only as far as its reader goes. If it knows both ends, it searches from each in turn. The searches
are cached until a write changes one of those tables. So the closure of a hierarchy that rarely changes, such as
`rdfs:subClassOf*`, survives any number of sensor readings.

A write can add or remove a pair only if some route between the pair's terms uses a changed quad. The part of that route
before its first changed quad exists in the new state. So a search backwards from the changed quads finds all affected
start terms. Comparing where each of those leads in the old and the new state then gives the changed pairs, even if the
graph has cycles.

The same method works on the reversed path, and one direction can be far cheaper than the other, as when a leaf is added
to a large tree. So the two directions race.

If a query restricts one end to a few terms, most of those pairs do not concern it. `index` has only the others.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Protocol

from triplewire.broker.model import Term
from triplewire.spu.dataflow.rules import GraphMode, PathSource, QuadSource, list_links, reverse_path
from triplewire.spu.dataflow.run import NEW, OLD, WeightedRows
from triplewire.spu.dataflow.tables import Positions, QuadTable, StoreAccess, Views, make_picker

from .search import Graph, LazyEnds, PathSearch

START, END, _GRAPH = range(3)
_TERMS_PER_SEARCH = 4  # the memory that a cached search takes besides its terms
MATCH = ((),)  # the bucket of a row whose columns are all in the key


class Pairs(Protocol):
    """The pairs of a path in the old and the new state: a table, or an index."""

    def find_other_ends(self, state: int, column: int, term: Term, graph: Graph) -> Iterable[Term]:
        """Return the terms that are paired with the term in a column."""

    def has_pair(self, state: int, start: Term, end: Term, graph: Graph) -> bool:
        """Check whether two terms are paired."""


class BucketReader(dict[Any, Any]):
    """A view that stores no buckets, but calls a function for each. Its buckets can only be iterated over."""

    def __init__(self, read_bucket: Callable[[Any], Iterable[Any]]) -> None:
        self._read_bucket = read_bucket

    def __missing__(self, key: Any) -> Iterable[Any]:
        return self._read_bucket(key)


class PathTable:
    """The pairs that a `PathSource` describes. `link_tables` has a table for each of its links.

    Attributes:
        paths_by_origin: The path as it is followed from the column `START`, and from `END`.
        is_open: Whether the write in progress has changed a link.
    """

    def __init__(self, source: PathSource, link_tables: Mapping[QuadSource, QuadTable], store: StoreAccess) -> None:
        self.store = store
        self.link_tables = link_tables
        self.can_be_empty = source.can_be_empty
        self.has_graph_column = list_links(source.path)[0].source.mode is GraphMode.EACH
        self.paths_by_origin = {START: source.path, END: reverse_path(source.path)}
        self.is_open = False
        self._ends: list[dict[tuple[int, Term, Graph], LazyEnds]] = [{}, {}]  # for the old and the new state
        self._changes: WeightedRows | None = None

    def get_views(self, positions: Positions) -> Views:
        """Return the old and the new view of the index whose key has these columns."""
        return [BucketReader(partial(self.read_bucket, self, positions, state)) for state in (OLD, NEW)]

    def open(self) -> None:
        """Let the old views show the table before the write in progress. The link tables must be open already."""
        self.is_open = True

    def close(self) -> None:
        """Forget the changes."""
        self.is_open, self._changes = False, None
        self._ends[OLD].clear()

    def update_caches(self, new_subjects: Collection[Any]) -> None:
        """Drop the cached buckets after a write."""
        del new_subjects
        self.clear_caches()

    def clear_caches(self) -> None:
        """Drop the results of all searches."""
        for ends in self._ends:
            ends.clear()

    def create_search(self, graph: Graph, state: int) -> PathSearch:
        """Create a search through the path's links."""
        return PathSearch(self.link_tables, graph, state, self.store.budget)

    def list_changed_graphs(self) -> set[Graph]:
        """Return the graphs in which the write in progress has changed a link."""
        if not self.has_graph_column:
            return {()} if self.is_open else set()
        return {row[-1:] for table in self.link_tables.values() for row, _ in table.changes}

    def read_changes(self) -> WeightedRows:
        """Return the pairs that the write in progress has changed. Raises CannotRunOnCore."""
        if self._changes is None:
            self._changes = [change for graph in self.list_changed_graphs() for change in self._find_changes(graph)]
        return self._changes

    def _find_changes(self, graph: Graph) -> WeightedRows:
        from_end, from_start = (partial(self._compare_states, origin, graph) for origin in (END, START))
        return self.store.budget.race(from_end, lambda: [from_start], lambda: 0)

    def _compare_states(self, origin: int, graph: Graph) -> WeightedRows:
        """Return the changed pairs in one graph, searching from the column `origin`."""
        path = self.paths_by_origin[origin]
        old, new = self.create_search(graph, OLD), self.create_search(graph, NEW)
        changes = []
        for term in new.find_affected_starts(path):
            old_ends, new_ends = old.follow(path, [term]), new.follow(path, [term])
            for ends, weight in ((new_ends - old_ends, 1), (old_ends - new_ends, -1)):
                changes += [((term, end, *graph) if origin == START else (end, term, *graph), weight) for end in ends]
        return changes

    def find_other_ends(self, state: int, column: int, term: Term, graph: Graph) -> LazyEnds:
        """Implement `Pairs`."""
        state = state if self.is_open else NEW
        if (ends := self._ends[state].get((column, term, graph))) is None:
            ends = LazyEnds(self.create_search(graph, state), self.paths_by_origin[column], term, self._count_terms)
            self._ends[state][column, term, graph] = ends
            self._count_terms(_TERMS_PER_SEARCH)
        return ends

    def _count_terms(self, count: int) -> None:
        self.store.cached_term_count += count

    def has_pair(self, state: int, start: Term, end: Term, graph: Graph) -> bool:
        """Implement `Pairs`, by advancing the search that has taken fewer steps for this pair."""
        forward = self.find_other_ends(state, START, start, graph)
        backward = self.find_other_ends(state, END, end, graph)
        budget, lead = self.store.budget, 0.0
        while end not in forward.terms and start not in backward.terms:
            if forward.is_complete or backward.is_complete:
                return False
            step_count = budget.step_count
            (forward if lead <= 0 else backward).advance()
            lead += (budget.step_count - step_count) * (1 if lead <= 0 else -1)
        return True

    def read_bucket(self, pairs: Pairs, positions: Positions, state: int, key: Any) -> Iterable[Any]:
        """Return the items of those `pairs` that have a key in the columns `positions`."""
        if self.has_graph_column or not positions:
            terms = dict(zip(positions, (key,) if len(positions) == 1 else key, strict=True))
            return () if None in terms.values() else self._list_items(pairs, terms, state)
        if len(positions) == 1:
            return () if key is None else pairs.find_other_ends(state, positions[0], key, ())
        return MATCH if None not in key and pairs.has_pair(state, key[0], key[1], ()) else ()

    def _list_items(self, pairs: Pairs, terms: Mapping[int, Term], state: int) -> Iterator[Any]:
        get_item = make_picker([column for column in range(2 + self.has_graph_column) if column not in terms])
        origin = END if END in terms and START not in terms else START
        for term, *graph in self._find_origins(terms.get(origin), terms.get(_GRAPH), state):
            if origin == START and END in terms:
                ends: Iterable[Term] = [terms[END]] * pairs.has_pair(state, term, terms[END], tuple(graph))
            else:
                ends = pairs.find_other_ends(state, origin, term, tuple(graph))
            yield from (get_item((term, end, *graph) if origin == START else (end, term, *graph)) for end in ends)

    def _find_origins(self, term: Term | None, graph: Term | None, state: int) -> Collection[tuple[Term, ...]]:
        """Return the tuples `(term[, graph])` from which to search. A missing term or graph takes all values."""
        if term is not None and (graph is not None or not self.has_graph_column):
            return [(term,) if graph is None else (term, graph)]
        origins = set()
        for table in self.link_tables.values():
            graph_position = len(table.fields) - 1
            for position in (START, END):
                known = {key: value for key, value in ((position, term), (graph_position, graph)) if value is not None}
                others = [column for column in range(len(table.fields)) if column not in known]
                for item in table.get_views(tuple(known))[state][make_picker(list(known))(known)]:
                    self.store.budget.spend()
                    row = known | dict(zip(others, (item,) if len(others) == 1 else item, strict=True))
                    origins.add((row[position], *[row[graph_position]] * self.has_graph_column))
        return origins
