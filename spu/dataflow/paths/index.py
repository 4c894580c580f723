"""The index of a path, which takes the place of the path's table in one plan.

The index has only the pairs whose start or end is one of its roots. The other pairs are part of no solution, so the
plan's results are the same. For the sum of the joins in `deltas` to be exact, the old view, the new view and the
changes must all leave out the same pairs. So a write first searches its new roots in the *old* state, as if they had
always been roots, and then applies the changed links.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from functools import partial
from typing import Any

from triplewire.broker.model import Term
from triplewire.spu.dataflow.run import NEW, OLD, WeightedRows
from triplewire.spu.dataflow.tables import Positions, Views, make_picker

from .hierarchies import find_changes
from .reachability import MERGED_ROOT, Reachability
from .search import Graph
from .shared import Origin, SharedSearches
from .table import END, MATCH, START, BucketReader

_Values = tuple[Any, ...]


class PathIndex:
    """The pairs of a `PathTable` that have a root at one end.

    Attributes:
        searches: The searches from these roots, and from those of other plans.
        roots: The roots whose searches are stored, for each origin.
        hierarchy_roots: The other roots, which are above a hierarchy.
        merged_searches: The merged search for each combination of its parameters that has one.
        is_stale: Whether a root lacks its search.
        is_enabled: Whether the index is in use. If not, its views and its changes are those of the table.
    """

    def __init__(self, searches: SharedSearches) -> None:
        self.searches = searches
        self.roots: dict[Origin, set[Term]] = {}
        self.hierarchy_roots: dict[Origin, set[Term]] = {}
        self.merged_searches: dict[_Values, Reachability] = {}
        self.is_stale = False
        self.is_enabled = True
        self._table = searches.table
        self._hierarchy_changes: dict[tuple[Term, ...], int] = {}

    def find_hierarchy_changes(self) -> None:
        """Prepare `read_changes` for the present roots. Raises TooManyAncestors and BrokerError."""
        self._hierarchy_changes = {
            _build_row(origin, root, term): weight
            for origin in self._list_changed_origins(self.hierarchy_roots)
            for root, term, weight in find_changes(self._table, origin, self.hierarchy_roots[origin])
        }

    def _list_changed_origins(self, roots: Container[Origin]) -> list[Origin]:
        origins = (Origin(column, graph) for graph in self._table.list_changed_graphs() for column in (START, END))
        return [origin for origin in origins if origin in roots]

    def read_changes(self) -> WeightedRows:
        """Return the pairs that the write in progress has changed. Raises CannotRunOnCore."""
        if not self.is_enabled:
            return self._table.read_changes()
        changes = self._hierarchy_changes.copy()
        for origin in self._list_changed_origins(self.roots):
            roots = self.roots[origin]
            for term, weights in self.searches.reachabilities[origin].changes.items():
                for root in roots.intersection(weights):
                    changes[_build_row(origin, root, term)] = weights[root]
        return changes.items()

    def get_views(self, positions: Positions) -> Views:
        """Return the old and the new view for keys that have these columns."""
        return [BucketReader(partial(self._read_bucket, positions, state)) for state in (OLD, NEW)]

    def _read_bucket(self, positions: Positions, state: int, key: Any) -> Iterable[Any]:
        return self._table.read_bucket(self if self.is_enabled else self._table, positions, state, key)

    def find_other_ends(self, state: int, column: int, term: Term, graph: Graph) -> Iterable[Term]:
        """Implement `Pairs`."""
        own: Any = (column, graph, None)  # a plain tuple is quicker than an `Origin`
        if term in self.roots.get(own, ()) or term in self.hierarchy_roots.get(own, ()):
            return self._table.find_other_ends(state, column, term, graph)
        other: Any = (1 - column, graph, None)
        # In a graph where it has no link, the term is no root.
        roots = {term} if graph and self._table.can_be_empty else set()
        if other in self.roots:
            roots |= self.roots[other].intersection(self.searches.reachabilities[other].find_roots(term, state))
        if other in self.hierarchy_roots:
            roots |= self.hierarchy_roots[other].intersection(self._table.find_other_ends(state, column, term, graph))
        return roots

    def has_pair(self, state: int, start: Term, end: Term, graph: Graph) -> bool:
        """Implement `Pairs`."""
        origin: Any
        for origin, root, term in (((START, graph, None), start, end), ((END, graph, None), end, start)):
            if root in self.roots.get(origin, ()):
                return root in self.searches.reachabilities[origin].find_roots(term, state)
            if root in self.hierarchy_roots.get(origin, ()):
                return root in self._table.find_other_ends(state, 1 - origin[0], term, graph)
        return bool(graph) and self._table.can_be_empty and start == end


def _build_row(origin: Origin, root: Term, term: Term) -> tuple[Term, ...]:
    return (root, term, *origin.graph) if origin.column == START else (term, root, *origin.graph)


class MergedTable:
    """The table of a `MergedSource`, whose rules have `parameter_count` parameters."""

    def __init__(self, index: PathIndex, parameter_count: int, *, tests_absence: bool) -> None:
        self._searches = index.merged_searches
        self._column_count = 1 + parameter_count
        self._tests_absence = tests_absence

    @property
    def has_changes(self) -> bool:
        """Whether the write in progress has changed a row."""
        return not self._tests_absence and any(search.changes for search in self._searches.values())

    def read_changes(self) -> WeightedRows:
        """Return the rows that the write in progress has changed."""
        return [
            ((term, *values), weights[MERGED_ROOT])
            for values, search in self._searches.items()
            for term, weights in search.changes.items()
        ]

    def get_views(self, positions: Positions) -> Views:
        """Return the old and the new view for keys that have these columns."""
        read = self._test_absence if self._tests_absence else self._read_bucket
        return [BucketReader(partial(read, positions, state)) for state in (OLD, NEW)]

    def _test_absence(self, positions: Positions, _state: int, key: Any) -> Iterable[Any]:
        return () if ((key,) if len(positions) == 1 else key) in self._searches else MATCH

    def _read_bucket(self, positions: Positions, state: int, key: Any) -> Iterable[Any]:
        key = (key,) if len(positions) == 1 else key
        if len(positions) < self._column_count:
            return self._list_items(dict(zip(positions, key, strict=True)), state)
        search = self._searches.get(key[1:])
        return MATCH if search is not None and search.find_roots(key[0], state) else ()

    def _list_items(self, known: dict[int, Any], state: int) -> Iterator[Any]:
        get_item = make_picker([column for column in range(self._column_count) if column not in known])
        for values, search in self._searches.items():
            if all(values[column - 1] == value for column, value in known.items() if column):
                terms = [known[0]] if 0 in known else search.list_terms()
                yield from (get_item((term, *values)) for term in terms if search.find_roots(term, state))
