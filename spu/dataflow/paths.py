"""Tables of the pairs of terms that a property path links.

A *link* is one step of a path, such as `:p` in `:p+/:q`, and has a `QuadTable`. A lookup searches the links from one
end of the path, and its result is cached until a write changes one of those tables. So the closure of a hierarchy that
rarely changes, such as `rdfs:subClassOf*`, survives any number of sensor readings.

A write can add or remove a pair only if some route between the pair's terms uses a changed quad. The part of that route
before its first changed quad exists in the new state. So a search backwards from the changed quads finds all affected
start terms. Comparing where each of those leads in the old and the new state then gives the changed pairs, even if the
graph has cycles.

The same method works on the reversed path, and one direction can be far cheaper than the other, as when a leaf is added
to a large tree. The table tries both in turn, with a growing limit on steps, until one finishes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from triplewire.broker.model import Term

from .rules import Chain, Choice, GraphMode, Link, Path, PathSource, QuadSource, Repetition, list_links, reverse_path
from .run import NEW, OLD, Budget, WeightedRows
from .tables import Positions, QuadTable, StoreAccess, Views, make_picker

_START, _END, _GRAPH = range(3)
_FIRST_ALLOWANCE_STEPS, _ALLOWANCE_GROWTH = 256, 4

# The graph's name, for a table with that column. Otherwise empty.
_Graph = tuple[Term, ...]


@dataclass(slots=True)
class _Search:
    """A search through one graph in one state of the dataset."""

    tables: Mapping[QuadSource, QuadTable]
    graph: _Graph
    state: int
    budget: Budget

    def follow(self, path: Path, starts: Collection[Term]) -> set[Term]:
        """Return the terms to which a path leads from any of `starts`."""
        match path:
            case Link():
                return self._follow_link(path, starts)
            case Choice(paths):
                return set().union(*(self.follow(part, starts) for part in paths))
            case Chain(paths):
                for part in paths:
                    starts = self.follow(part, starts)
                return set(starts)
        ends = frontier = self.follow(path.path, starts)
        while path.is_transitive and frontier:
            frontier = self.follow(path.path, frontier) - ends
            ends |= frontier
        return ends.union(starts) if path.allows_zero_length else ends

    def _follow_link(self, link: Link, starts: Collection[Term]) -> set[Term]:
        table, spend = self.tables[link.source], self.budget.spend
        index = table.get_views((int(link.is_backwards), *[len(table.fields) - 1] * len(self.graph)))[self.state]
        ends: set[Term] = set()
        for start in starts:
            bucket = index[(start, *self.graph) if self.graph else start]
            if type(bucket) is tuple and link.source.predicate is not None:
                spend(1 + len(bucket))
                ends.update(bucket)
                continue
            spend()
            for item in bucket:
                spend()
                if link.source.predicate is not None:
                    ends.add(item)
                elif item[1] not in link.excluded_predicates:
                    ends.add(item[0])
        return ends

    def find_affected_starts(self, path: Path) -> set[Term]:
        """Return the terms from which a path can reach a quad that the write in progress has changed."""
        match path:
            case Link(source, is_backwards):
                changes = self.tables[source].changes
                self.budget.spend(len(changes))
                return {row[is_backwards] for row, _ in changes if not self.graph or row[-1:] == self.graph}
            case Choice(paths):
                return set().union(*map(self.find_affected_starts, paths))
            case Chain(paths):
                starts: set[Term] = set()
                for part in reversed(paths):
                    starts = self.follow(reverse_path(part), starts) | self.find_affected_starts(part)
                return starts
        starts = self.find_affected_starts(path.path)
        if not path.is_transitive:
            return starts
        return self.follow(Repetition(reverse_path(path.path), allows_zero_length=True, is_transitive=True), starts)


class PathTable:
    """The pairs that a `PathSource` describes. `link_tables` has a table for each of its links."""

    def __init__(self, source: PathSource, link_tables: Mapping[QuadSource, QuadTable], store: StoreAccess) -> None:
        self.store = store
        self.link_tables = link_tables
        self.has_graph_column = list_links(source.path)[0].source.mode is GraphMode.EACH
        self._paths_by_origin = {_START: source.path, _END: reverse_path(source.path)}
        self._views: dict[Positions, Views] = {}
        self._is_open = False
        self._changes: WeightedRows | None = None

    def get_views(self, positions: Positions) -> Views:
        """Return the old and the new view of the index whose key has these columns."""
        if positions not in self._views:
            new = _PathIndex(self, positions, NEW)
            self._views[positions] = [_PathIndex(self, positions, OLD) if self._is_open else new, new]
        return self._views[positions]

    def open(self) -> None:
        """Let the old views show the table before the write in progress. The link tables must be open already."""
        self._is_open = True
        for positions, views in self._views.items():
            views[OLD] = _PathIndex(self, positions, OLD)

    def close(self) -> None:
        """Forget the changes."""
        self._is_open, self._changes = False, None
        for views in self._views.values():
            views[OLD] = views[NEW]

    def clear_caches(self) -> None:
        """Drop the results of all searches."""
        for views in self._views.values():
            views[NEW].clear()

    def read_changes(self) -> WeightedRows:
        """Return the pairs that the write in progress has changed. Raises CannotRunOnCore."""
        if self._changes is None:
            graphs = {self._get_graph(row) for table in self.link_tables.values() for row, _ in table.changes}
            self._changes = [change for graph in graphs for change in self._find_changes(graph)]
        return self._changes

    def _get_graph(self, link_row: tuple[Any, ...]) -> _Graph:
        return link_row[-1:] if self.has_graph_column else ()

    def _find_changes(self, graph: _Graph) -> WeightedRows:
        allowance = _FIRST_ALLOWANCE_STEPS
        while True:
            for origin in (_END, _START):
                changes = self.store.budget.attempt(allowance, partial(self._compare_states, origin, graph))
                if changes is not None:
                    return changes
            allowance *= _ALLOWANCE_GROWTH

    def _compare_states(self, origin: int, graph: _Graph) -> WeightedRows:
        """Return the changed pairs in one graph, searching from the end of the path that `origin` names."""
        path = self._paths_by_origin[origin]
        old, new = (_Search(self.link_tables, graph, state, self.store.budget) for state in (OLD, NEW))
        changes = []
        for term in new.find_affected_starts(path):
            old_ends, new_ends = old.follow(path, [term]), new.follow(path, [term])
            for ends, weight in ((new_ends - old_ends, 1), (old_ends - new_ends, -1)):
                changes += [((term, end, *graph) if origin == _START else (end, term, *graph), weight) for end in ends]
        return changes

    def read_rows(self, terms: Mapping[int, Term], state: int) -> Iterator[tuple[Term, ...]]:
        """Yield the rows that have these terms in the numbered columns."""
        if None in terms.values():
            return
        origin = _END if _END in terms and _START not in terms else _START
        for term, *graph in self._find_origins(terms.get(origin), terms.get(_GRAPH), state):
            search = _Search(self.link_tables, tuple(graph), state, self.store.budget)
            for end in search.follow(self._paths_by_origin[origin], [term]):
                row = (term, end, *graph) if origin == _START else (end, term, *graph)
                if terms.get(_END, row[_END]) == row[_END]:
                    yield row

    def _find_origins(self, term: Term | None, graph: Term | None, state: int) -> Collection[tuple[Term, ...]]:
        """Return the tuples `(term[, graph])` from which to search. A missing term or graph takes all values."""
        if term is not None and (graph is not None or not self.has_graph_column):
            return [(term,) if graph is None else (term, graph)]
        origins = set()
        for table in self.link_tables.values():
            graph_position = len(table.fields) - 1
            for position in (_START, _END):
                known = {key: value for key, value in ((position, term), (graph_position, graph)) if value is not None}
                others = [column for column in range(len(table.fields)) if column not in known]
                for item in table.get_views(tuple(known))[state][make_picker(list(known))(known)]:
                    self.store.budget.spend()
                    row = known | dict(zip(others, (item,) if len(others) == 1 else item, strict=True))
                    origins.add((row[position], *[row[graph_position]] * self.has_graph_column))
        return origins


class _PathIndex(dict[Any, Collection[Any]]):
    """One view of an index, which searches for the buckets that it lacks."""

    def __init__(self, table: PathTable, positions: Positions, state: int) -> None:
        self._table = table
        self._positions = positions
        self._state = state
        columns = range(2 + table.has_graph_column)
        self._get_item = make_picker([position for position in columns if position not in positions])

    def __missing__(self, key: Any) -> Collection[Any]:
        terms = dict(zip(self._positions, (key,) if len(self._positions) == 1 else key, strict=True))
        bucket = self[key] = set(map(self._get_item, self._table.read_rows(terms, self._state)))
        self._table.store.cached_term_count += 1 + len(bucket)
        return bucket
