"""Property paths with a constant or a parameter at one end, the *root*, as in `:source (:link|^:link)+ ?x`.

`PathTable` searches again after each write. That stores nothing, and is cheap where a term has few ancestors. In a
network or a deep hierarchy, each such search covers much of the graph. A `Reachability` instead remembers what the
roots of a plan's instances reach, and follows only the changed links.

A reachability is a cache. It is built while the other searches take long, with a few times their steps, and replaces
them once it is complete. For a query with large results, `path_loading` builds it in advance.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import Any, NamedTuple

from triplewire.broker.model import Term

from .parameters import ParameterRow, ParameterTable
from .path_search import Graph
from .paths import END, START, PathTable, race
from .reachability import Reachability
from .rules import Lookup, PathSource, Plan
from .run import NEW, OLD, Run, WeightedRows
from .tables import Positions, Views, make_picker


class PathRoot(NamedTuple):
    """The root of a lookup: the table, the column `START` or `END`, and the position in `Plan.parameters`."""

    source: PathSource
    column: int
    position: int


def find_root(lookup: Lookup, plan: Plan) -> PathRoot | None:
    """Return the root of a lookup, or None if that is no path with a parameter at an end."""
    if isinstance(lookup.source, PathSource):
        for column in (START, END):
            if lookup.slots[column] in plan.parameters:
                return PathRoot(lookup.source, column, plan.parameters.index(lookup.slots[column]))
    return None


class RootedPathTable:
    """A view of a `PathTable` that may omit the pairs whose root belongs to no instance in `parameters`."""

    def __init__(self, table: PathTable, root: PathRoot, parameters: ParameterTable) -> None:
        self._table = table
        self._column = root.column
        self._position = root.position
        self._parameters = parameters
        self._user = (parameters, root.column, root.position)  # it stays the same when the rules are compiled again
        self._roots: frozenset[Term] = frozenset()
        self._roots_version: tuple[int, ParameterRow | None] | None = None
        self._other_positions = (1 - root.column, *[2] * table.has_graph_column)
        self._indexed_changes: WeightedRows = ()
        self._changed_roots: dict[Any, set[Term]] = {}

    def _get_roots(self) -> frozenset[Term]:
        rows, common_values = self._parameters.rows, self._parameters.common_values
        version = len(rows), next(reversed(rows.values()), None)  # a new row is always the last
        if version != self._roots_version:
            values: list[Any] = [common_values] if self._position in common_values else list(rows)
            self._roots, self._roots_version = frozenset(row[self._position] for row in values), version
        return self._roots

    def _create_reachability(self) -> Reachability:
        return Reachability(self._table.paths_by_origin[self._column])

    def _count_growth(self, reachability: Reachability) -> None:
        self._table.store.cached_term_count += reachability.take_growth()

    def install(self, graph: Graph, loaded: Reachability) -> None:
        """Add a reachability that has been built for the current state of the links."""
        reachability = self._table.reachabilities.setdefault((self._user, graph), loaded)
        reachability.merge(loaded)
        self._count_growth(reachability)

    # --- changes ------------------------------------------------------------------------------------------------

    def read_changes(self, run: Run) -> WeightedRows:
        """Return the changed pairs for `run.instance`, or for all instances. Raises CannotRunOnCore."""
        if run.instance is None:
            return self._read_all_changes()
        table, root = self._table, run.instance.values[self._position]
        if self._user in table.rooted_changes and root in self._get_roots():
            return table.rooted_changes[self._user]
        if (key := (self._column, root)) not in table.rooted_changes:
            searches = (self._list_searches(graph, frozenset([root])) for graph in table.list_changed_graphs())
            table.rooted_changes[key] = [change for pair in searches for change in race(table.store.budget, *pair)]
        return table.rooted_changes[key]

    def _read_all_changes(self) -> WeightedRows:
        table = self._table
        if self._user not in table.rooted_changes:
            changes = [change for graph in table.list_changed_graphs() for change in self._find_changes(graph)]
            table.rooted_changes[self._user] = changes
        return table.rooted_changes[self._user]

    def _list_searches(self, graph: Graph, roots: frozenset[Term]) -> list[Callable[[], WeightedRows]]:
        """List the two ways to find the changed pairs without a reachability."""
        compare = self._table.compare_states
        return [partial(compare, 1 - self._column, graph), partial(compare, self._column, graph, roots)]

    def _find_changes(self, graph: Graph) -> WeightedRows:
        table, roots = self._table, self._get_roots()
        old, new = table.create_search(graph, OLD), table.create_search(graph, NEW)
        # The reachability is outside the table while it changes, so that an error discards it.
        reachability = table.outdated_reachabilities.pop((self._user, graph), None) or self._create_reachability()

        def complete() -> Reachability:
            reachability.set_roots(roots)
            return reachability.complete(old)

        if reachability.roots:
            reachability.set_roots(roots)
        outcome: WeightedRows | Reachability = reachability
        if not (reachability.roots and reachability.is_complete):
            outcome = race(table.store.budget, *self._list_searches(graph, roots), resumable=complete)
        if isinstance(outcome, Reachability):
            outcome = [
                ((root, term, *graph) if self._column == START else (term, root, *graph), weight)
                for root, term, weight in reachability.apply_write(new)
            ]
        elif reachability.roots:
            reachability.apply_links(new)
        if reachability.roots:
            table.reachabilities[self._user, graph] = reachability
            self._count_growth(reachability)
        return outcome

    # --- lookups ------------------------------------------------------------------------------------------------

    def get_views(self, positions: Positions) -> Views:
        """Return the old and the new view of the index whose key has these columns."""
        views = self._table.get_views(positions)
        if positions != self._other_positions:
            return views
        return [_RootIndex(views, state, self._find_roots) for state in (OLD, NEW)]

    def _find_roots(self, views: Views, state: int, key: Any) -> Collection[Term]:
        """Return the roots that reach a term. `views` is the index of the whole table, and `key` is a key in it."""
        table, roots = self._table, self._get_roots()
        term, graph = (key[0], key[1:]) if table.has_graph_column else (key, ())
        read_bucket = partial(views[state].__getitem__, key)
        if (self._user, graph) in table.outdated_reachabilities:
            self._read_all_changes()
        is_old = state == OLD and table.is_open
        if term is None or (is_old and self._user not in table.rooted_changes):
            return read_bucket()
        reachability = table.reachabilities.get((self._user, graph))
        if reachability is not None:
            reachability.set_roots(roots)
        if reachability is None or not reachability.is_complete:
            outcome = race(table.store.budget, read_bucket, resumable=partial(self._complete, graph))
            if not isinstance(outcome, Reachability):
                return outcome
            reachability = outcome
        members = reachability.find_roots(term)
        if is_old:
            members ^= self._index_changes().get(key, set())
        return _RootBucket(members, roots, read_bucket)

    def _index_changes(self) -> dict[Any, set[Term]]:
        """Return the roots of the changed pairs, by the other columns."""
        changes = self._table.rooted_changes[self._user]
        if changes is not self._indexed_changes:
            self._indexed_changes, self._changed_roots = changes, {}
            get_key = make_picker(self._other_positions)
            for row, _ in changes:
                self._changed_roots.setdefault(get_key(row), set()).add(row[self._column])
        return self._changed_roots

    def _complete(self, graph: Graph) -> Reachability:
        reachability = self._table.reachabilities.setdefault((self._user, graph), self._create_reachability())
        reachability.set_roots(self._get_roots())
        try:
            return reachability.complete(self._table.create_search(graph, NEW))
        finally:
            self._count_growth(reachability)


class _RootIndex(dict[Any, Collection[Any]]):
    """One view of the index from a term to its roots. It stores nothing, and prefers the table's cached buckets."""

    def __init__(self, views: Views, state: int, find_roots: Callable[[Views, int, Any], Collection[Term]]) -> None:
        self._views = views
        self._state = state
        self._find_roots = find_roots

    def __missing__(self, key: Any) -> Collection[Any]:
        bucket = self._views[self._state].get(key)
        return self._find_roots(self._views, self._state, key) if bucket is None else bucket


class _RootBucket(Collection[Any]):
    """The `members` of `roots` that reach a term. A new instance can also test its root, which is not among those."""

    def __init__(self, members: set[Term], roots: frozenset[Term], read_bucket: Callable[[], Collection[Term]]) -> None:
        self._members = members
        self._roots = roots
        self._read_bucket = read_bucket

    def __iter__(self) -> Iterator[Term]:
        return iter(self._members)

    def __contains__(self, root: object) -> bool:
        return root in (self._members if root in self._roots else self._read_bucket())

    def __len__(self) -> int:
        return len(self._members)
