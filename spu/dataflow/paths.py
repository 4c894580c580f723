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

If a query restricts one end to a few terms, most of those pairs do not concern it. `path_index` has only the others.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any, TypeAlias

from triplewire.broker.model import Term

from .path_search import Graph, PathSearch
from .rules import GraphMode, PathSource, QuadSource, list_links, reverse_path
from .run import NEW, OLD, Budget, WeightedRows
from .tables import Positions, QuadTable, StoreAccess, Views, make_picker

START, END, _GRAPH = range(3)
_FIRST_ALLOWANCE_STEPS, _ALLOWANCE_GROWTH = 256, 4

# Returns the terms that are paired with the term in a column, in one graph.
EndFinder: TypeAlias = Callable[[int, Term, Graph], Collection[Term]]


def _race(budget: Budget, *methods: Callable[[], WeightedRows]) -> WeightedRows:
    """Try methods in turn, with a growing limit on steps, and return the result of the first that finishes."""
    allowance = _FIRST_ALLOWANCE_STEPS
    while True:
        for method in methods:
            if (result := budget.attempt(allowance, method)) is not None:
                return result
        allowance *= _ALLOWANCE_GROWTH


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
        self._views: dict[Positions, Views] = {}
        self.is_open = False
        self._changes: WeightedRows | None = None

    def get_views(self, positions: Positions) -> Views:
        """Return the old and the new view of the index whose key has these columns."""
        if positions not in self._views:
            new = _PathIndex(self, positions, NEW)
            self._views[positions] = [_PathIndex(self, positions, OLD) if self.is_open else new, new]
        return self._views[positions]

    def open(self) -> None:
        """Let the old views show the table before the write in progress. The link tables must be open already."""
        self.is_open = True
        for positions, views in self._views.items():
            views[OLD] = _PathIndex(self, positions, OLD)

    def close(self) -> None:
        """Forget the changes."""
        self.is_open, self._changes = False, None
        for views in self._views.values():
            views[OLD] = views[NEW]

    def update_caches(self, new_subjects: Collection[Any]) -> None:
        """Drop the cached buckets after a write."""
        del new_subjects
        self.clear_caches()

    def clear_caches(self) -> None:
        """Drop the results of all searches."""
        for views in self._views.values():
            views[NEW].clear()

    def create_search(self, graph: Graph, state: int) -> PathSearch:
        """Create a search through the path's links."""
        return PathSearch(self.link_tables, graph, state, self.store.budget)

    def list_changed_graphs(self) -> set[Graph]:
        """Return the graphs in which the write in progress has changed a link."""
        if not self.has_graph_column:
            return {()}
        return {row[-1:] for table in self.link_tables.values() for row, _ in table.changes}

    def read_changes(self) -> WeightedRows:
        """Return the pairs that the write in progress has changed. Raises CannotRunOnCore."""
        if self._changes is None:
            self._changes = [change for graph in self.list_changed_graphs() for change in self._find_changes(graph)]
        return self._changes

    def _find_changes(self, graph: Graph) -> WeightedRows:
        return _race(self.store.budget, *(partial(self._compare_states, origin, graph) for origin in (END, START)))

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

    def search_other_ends(self, state: int, column: int, term: Term, graph: Graph) -> Collection[Term]:
        """Search the terms that are paired with the term in a column."""
        return self.create_search(graph, state).follow(self.paths_by_origin[column], [term])

    def read_bucket(self, positions: Positions, key: Any, state: int, find_other_ends: EndFinder) -> set[Any]:
        """Return the items of the rows that have a key in the columns `positions`."""
        terms = dict(zip(positions, (key,) if len(positions) == 1 else key, strict=True))
        get_item = make_picker([column for column in range(2 + self.has_graph_column) if column not in terms])
        items: set[Any] = set()
        if None in terms.values():
            return items
        origin = END if END in terms and START not in terms else START
        for term, *graph in self._find_origins(terms.get(origin), terms.get(_GRAPH), state):
            ends = find_other_ends(origin, term, tuple(graph))
            if origin == START and END in terms:
                ends = [terms[END]] if terms[END] in ends else []
            items.update(get_item((term, end, *graph) if origin == START else (end, term, *graph)) for end in ends)
        return items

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


class _PathIndex(dict[Any, Collection[Any]]):
    """One view of an index, which searches for the buckets that it lacks."""

    def __init__(self, table: PathTable, positions: Positions, state: int) -> None:
        self._table = table
        self._positions = positions
        self._state = state

    def __missing__(self, key: Any) -> Collection[Any]:
        search = partial(self._table.search_other_ends, self._state)
        bucket = self[key] = self._table.read_bucket(self._positions, key, self._state, search)
        self._table.store.cached_term_count += 1 + len(bucket)
        return bucket
