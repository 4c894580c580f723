"""The stored state of one path of a plan: the roots of each instance, and the terms that those roots reach.

Instances with the same root share its search. A root that no instance needs any longer stays until such roots are the
majority, because removing any number of roots reads the whole state.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeAlias

from triplewire.broker.model import Row, Term
from triplewire.spu.instances import ParameterValue

from .operators.operator import add_weight
from .path_search import Graph
from .reachability import Reachability

InstanceKey: TypeAlias = tuple[ParameterValue, ...]

_MAX_UNUSED_END_ROOTS = 10_000
_ROOT_RATIO_FOR_OTHER_END = 2


class Origin(NamedTuple):
    """The column `START` or `END` from which a path is searched, and the graph in which it is."""

    column: int
    graph: Graph


Reachabilities: TypeAlias = dict[Origin, Reachability]


@dataclass(slots=True, eq=False)
class InstanceRoots:
    """The rows of one instance's root rules, with their counts.

    Attributes:
        rows_by_column: The rows for each end of the path that has had few enough of them.
        column: The end whose roots are searched.
    """

    rows_by_column: dict[int, dict[Row, int]]
    column: int = field(init=False)

    def __post_init__(self) -> None:
        # An end without roots, such as that of the open alarms, says nothing about how many it will have.
        self.column = min(self.rows_by_column, key=lambda column: len(self.rows_by_column[column]) or math.inf)

    @property
    def size(self) -> int:
        """The number of stored rows, for both ends."""
        return sum(map(len, self.rows_by_column.values()))

    def list_roots(self) -> Iterator[tuple[Origin, Term]]:
        """Yield the roots that are searched."""
        return _convert_rows(self.column, self.rows_by_column[self.column])


class PathState:
    """The roots of some instances, and what they reach.

    Attributes:
        reachabilities: The searches, which have all roots except those that `take_new_roots` will return.
        roots_by_instance: The roots of each instance, by its parameter values.
    """

    def __init__(self, reachabilities: Reachabilities) -> None:
        self.reachabilities = reachabilities
        self.roots_by_instance: dict[InstanceKey, InstanceRoots] = {}
        self._user_counts: Counter[tuple[Origin, Term]] = Counter()
        self._new_roots: list[tuple[Origin, Term]] = []
        self._released_count = 0
        self._root_row_count = 0
        self._instances_by_column: defaultdict[int, dict[InstanceKey, InstanceRoots]] = defaultdict(dict)

    @property
    def size(self) -> int:
        """The number of stored rows."""
        return self._root_row_count + sum([reachability.size for reachability in self.reachabilities.values()])

    def has_root(self, origin: Origin, root: Term) -> bool:
        """Check whether a root has been searched. A background task may call this."""
        reachability = self.reachabilities.get(origin)
        return reachability is not None and root in reachability.roots

    def has_end(self, column: int) -> bool:
        """Check whether any instance stores the rows of one end's root rule."""
        return bool(self._instances_by_column[column])

    def merge(self, reachabilities: Reachabilities) -> None:
        """Take over searches that were made for the same state of the links, and remove them from their mapping."""
        while reachabilities:
            origin, reachability = reachabilities.popitem()
            self._released_count += len(reachability.roots)  # in case that no instance comes to use them
            if (own := self.reachabilities.setdefault(origin, reachability)) is not reachability:
                own.merge(reachability)

    # --- instances ----------------------------------------------------------------------------------------------

    def add_instance(self, key: InstanceKey, roots: InstanceRoots) -> None:
        """Add the roots of an instance, unless it has some."""
        if self.roots_by_instance.setdefault(key, roots) is roots:
            self._root_row_count += roots.size
            for column in roots.rows_by_column:
                self._instances_by_column[column][key] = roots
            self._acquire(roots.list_roots())

    def remove_instance(self, key: InstanceKey) -> None:
        """Remove the roots of an instance, if it has some."""
        if (roots := self.roots_by_instance.pop(key, None)) is not None:
            self._root_row_count -= roots.size
            for column in roots.rows_by_column:
                del self._instances_by_column[column][key]
            self._release(roots.list_roots())

    def change_roots(self, key: InstanceKey, changes: Iterable[tuple[int, Row, int]]) -> None:
        """Apply the rows that a write has changed in an instance's root rules, each with its column and its weight.

        The instance turns to the path's other end if it gains roots, and that end has far fewer. It does not turn
        merely because the other end loses some, so that it does not go back and forth.
        """
        roots = self.roots_by_instance[key]
        old_size = roots.size
        self._apply_root_changes(roots, changes)
        self._root_row_count += roots.size - old_size
        if len(roots.rows_by_column.get(1 - roots.column, ())) > _MAX_UNUSED_END_ROOTS:
            self._drop_end(key, 1 - roots.column)

    def change_common_roots(self, changes_by_column: Mapping[int, Sequence[tuple[Row, int]]]) -> None:
        """Apply the changed rows of the root rules that are the same for all instances.

        Each instance has a copy of those rows. If the copies are many, an instance gives up that end of the path,
        provided that its other end has far fewer roots. Later changes of the rows then cost nothing for that instance.
        """
        changes_by_instance: defaultdict[InstanceKey, list[tuple[int, Row, int]]] = defaultdict(list)
        growth = Counter({column: sum(weight for _, weight in rows) for column, rows in changes_by_column.items()})
        for column, changes in changes_by_column.items():
            instances = list(self._instances_by_column[column].items())
            for key, roots in instances:
                counts = {end: len(rows) + growth[end] for end, rows in roots.rows_by_column.items()}
                has_many_copies = counts[column] * len(instances) > _MAX_UNUSED_END_ROOTS
                if has_many_copies and counts[column] > _ROOT_RATIO_FOR_OTHER_END * counts.get(1 - column, math.inf):
                    self._drop_end(key, column)
                else:
                    changes_by_instance[key] += [(column, row, weight) for row, weight in changes]
        for key, own_changes in changes_by_instance.items():
            self.change_roots(key, own_changes)

    def _drop_end(self, key: InstanceKey, column: int) -> None:
        """Let an instance search from the other end of the path for good."""
        roots = self.roots_by_instance[key]
        # This must precede the removal of the rows, from which `_turn` learns the roots to release.
        if roots.column == column:
            self._turn(roots)
        self._root_row_count -= len(roots.rows_by_column.pop(column))
        del self._instances_by_column[column][key]

    def _turn(self, roots: InstanceRoots) -> None:
        self._release(roots.list_roots())
        roots.column = 1 - roots.column
        self._acquire(roots.list_roots())

    def _apply_root_changes(self, roots: InstanceRoots, changes: Iterable[tuple[int, Row, int]]) -> None:
        column, rows_by_column = roots.column, roots.rows_by_column
        old_count = len(rows_by_column[column])
        for changed_column, row, weight in changes:
            if changed_column in rows_by_column:
                count = add_weight(rows_by_column[changed_column], row, weight)
                # A root is needed from the first copy of its row until the last one is gone.
                if changed_column == column and count == weight:
                    self._acquire(_convert_rows(column, [row]))
                elif changed_column == column and not count:
                    self._release(_convert_rows(column, [row]))
        if (other_rows := rows_by_column.get(1 - column)) is None:
            return
        if len(rows_by_column[column]) > max(old_count, _ROOT_RATIO_FOR_OTHER_END * len(other_rows)):
            self._turn(roots)

    def _acquire(self, roots: Iterable[tuple[Origin, Term]]) -> None:
        for root in roots:
            self._user_counts[root] += 1
            if not self.has_root(*root):
                self._new_roots.append(root)

    def _release(self, roots: Iterable[tuple[Origin, Term]]) -> None:
        for root in roots:
            self._user_counts[root] -= 1
            if not self._user_counts[root]:
                del self._user_counts[root]
                self._released_count += 1

    # --- searches -----------------------------------------------------------------------------------------------

    def take_new_roots(self) -> dict[Origin, set[Term]]:
        """Return the roots that instances need, and that the caller has yet to search."""
        roots, self._new_roots = self._new_roots, []
        # A write can acquire a root and release it again, as when the instance turns to the other end.
        return group_by_origin(root for root in roots if root in self._user_counts)

    @property
    def has_mostly_unused_roots(self) -> bool:
        """Whether more roots may have been released than are in use, so that `drop_unused_roots` is worth its time."""
        return self._released_count > len(self._user_counts)

    def drop_unused_roots(self) -> None:
        """Forget the roots that no instance needs. No write may be in progress."""
        self._released_count = 0
        roots_by_origin = group_by_origin(self._user_counts)
        for origin, reachability in list(self.reachabilities.items()):
            if origin not in roots_by_origin:
                del self.reachabilities[origin]
            elif reachability.roots != roots_by_origin[origin]:
                reachability.keep_roots(reachability.roots & roots_by_origin[origin])


def group_by_origin(roots: Iterable[tuple[Origin, Term]]) -> dict[Origin, set[Term]]:
    """Return the roots of each origin."""
    roots_by_origin = defaultdict(set)
    for origin, root in roots:
        roots_by_origin[origin].add(root)
    return roots_by_origin


def _convert_rows(column: int, rows: Iterable[tuple[Any, ...]]) -> Iterator[tuple[Origin, Term]]:
    for row in rows:
        if None not in row:  # as for UNDEF
            yield Origin(column, row[1:]), row[0]
