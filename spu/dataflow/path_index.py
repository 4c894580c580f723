"""The index of a path that has roots (`path_roots`), which takes the place of the path's table in one plan.

`PathTable` stores nothing, and searches again after each write. That is cheap where a term has few ancestors. In a
network, each such search covers much of the graph. The index instead stores what the roots reach, and follows only the
changed links.

The index has only the pairs whose start or end is one of its roots. The other pairs are part of no solution, so the
plan's results are the same. For the sum of the joins in `deltas` to be exact, the old view, the new view and the
changes must all leave out the same pairs. So a write first searches its new roots in the *old* state, as if they had
always been roots, and then applies the changed links. Roots are removed only between writes.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Any

from triplewire.broker.model import Term

from .path_search import Graph
from .path_state import Origin, PathState, Reachabilities
from .paths import END, START, PathTable
from .reachability import Reachability
from .run import NEW, OLD, WeightedRows
from .tables import Positions, Views


def search_roots(
    table: PathTable, roots_by_origin: Mapping[Origin, Collection[Term]], state: int, searches: Reachabilities
) -> None:
    """Search from roots in one state of a table's links, into the empty mapping `searches`. Raises CannotRunOnCore."""
    for origin, roots in roots_by_origin.items():
        searches[origin] = Reachability(table.paths_by_origin[origin.column])
        searches[origin].add_roots(roots, table.create_search(origin.graph, state))


class PathIndex:
    """The pairs of a `PathTable` that have a root at one end.

    Attributes:
        table: The table of all pairs.
        state: The roots, and what they reach.
        is_enabled: Whether the index is in use. If not, its views and its changes are those of the table.
    """

    def __init__(self, table: PathTable) -> None:
        self.table = table
        self.state = PathState({})
        self.is_enabled = True
        self._unmerged_searches: Reachabilities = {}
        self._changed_searches: list[Reachability] = []
        self._changes: dict[tuple[Term, ...], int] = {}

    @property
    def size(self) -> int:
        """The number of stored rows, including those of a search that is in progress."""
        return self.state.size + sum(reachability.size for reachability in self._unmerged_searches.values())

    # --- writes -------------------------------------------------------------------------------------------------

    def open(self) -> None:
        """Search from the new roots, and apply the changed links. After a CannotRunOnCore, discard `state`."""
        table = self.table
        # The searches grow in an attribute, so that the memory limit sees them through `size`. They read the old links,
        # because the loop below applies the changed ones to all roots alike.
        search_roots(table, self.state.take_new_roots(), OLD, self._unmerged_searches)
        self.state.merge(self._unmerged_searches)
        for graph in table.list_changed_graphs() if table.is_open else ():
            for column in (START, END):
                if (reachability := self.state.reachabilities.get(Origin(column, graph))) is None:
                    continue
                self._changed_searches.append(reachability)
                for root, term, weight in reachability.apply_write(table.create_search(graph, NEW)):
                    self._changes[(root, term, *graph) if column == START else (term, root, *graph)] = weight

    def read_changes(self) -> WeightedRows:
        """Return the pairs that the write in progress has changed. Raises CannotRunOnCore."""
        return self._changes.items() if self.is_enabled else self.table.read_changes()

    def close(self) -> None:
        """Forget the old state."""
        for reachability in self._changed_searches:
            reachability.commit()
        self._unmerged_searches, self._changed_searches, self._changes = {}, [], {}

    # --- lookups ------------------------------------------------------------------------------------------------

    def get_views(self, positions: Positions) -> Views:
        """Return the old and the new view for keys that have these columns."""
        return [_View(self, positions, state) for state in (OLD, NEW)]

    def find_other_ends(self, state: int, column: int, term: Term, graph: Graph) -> Collection[Term]:
        """Return the terms that are paired with the term in a column."""
        reachabilities: Mapping[tuple[int, Graph], Reachability] = self.state.reachabilities  # type: ignore[assignment]
        own = reachabilities.get((column, graph))
        if own is not None and term in own.roots:
            return _ReachedTerms(own, term, state, partial(self._search_table, state, column, term, graph))
        other = reachabilities.get((1 - column, graph))
        roots = () if other is None else other.find_roots(term, state)
        if graph and self.table.can_be_empty:  # in a graph where it has no link, the term is no root
            return {term, *roots}
        return roots

    def _search_table(self, state: int, column: int, term: Term, graph: Graph) -> Collection[Term]:
        views = self.table.get_views((column, *[2] * len(graph)))
        return views[state][(term, *graph) if graph else term]


class _View(dict[Any, Collection[Any]]):
    """One view of a `PathIndex`. It stores no buckets."""

    def __init__(self, index: PathIndex, positions: Positions, state: int) -> None:
        self._index = index
        self._positions = positions
        self._state = state
        self._table_views = index.table.get_views(positions)
        self._find_other_ends = partial(index.find_other_ends, state)
        graph_positions = (2,) if index.table.has_graph_column else ()
        self._has_one_end = positions in {(START, *graph_positions), (END, *graph_positions)}

    def __missing__(self, key: Any) -> Collection[Any]:
        index, positions = self._index, self._positions
        if not index.is_enabled:
            return self._table_views[self._state][key]
        if not self._has_one_end:
            return index.table.read_bucket(positions, key, self._state, self._find_other_ends)
        if len(positions) == 1:
            return self._find_other_ends(positions[0], key, ())
        return () if None in key else self._find_other_ends(positions[0], key[0], key[1:])


class _ReachedTerms(Collection[Term]):
    """The terms that a root reaches. Only a list of all of them takes a search."""

    __slots__ = ("_reachability", "_root", "_search", "_state")

    def __init__(
        self, reachability: Reachability, root: Term, state: int, search: Callable[[], Collection[Term]]
    ) -> None:
        self._reachability = reachability
        self._root = root
        self._state = state
        self._search = search

    def __contains__(self, term: Any) -> bool:
        return self._root in self._reachability.find_roots(term, self._state)

    def __iter__(self) -> Iterator[Term]:
        return iter(self._search())

    def __len__(self) -> int:
        return len(self._search())
