"""A cache of initial results, so that a further subscriber to a query costs neither an analysis nor an evaluation.

An entry holds the initial results that the query's latest subscriber got, and the changes since then. The changes are
only applied when the next subscriber arrives. If there are none, that subscriber gets the same object, which is already
encoded. An entry is dropped when its changes outgrow its rows, when its query's last subscription leaves the query
group, or when the cache is full and the entry is the least recently used.

Initial results come in the order of ORDER BY, which a change does not tell. So the entry of an ordered query is
dropped at its first change, and a query is not cached if its order can change without its rows.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass, field

from pyoxigraph import Literal

from triplewire.broker.model import BindingsDelta, Query, new_row_counter
from triplewire.spu.analysis.analysis import ResultOrder
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.mistakes import InconsistentState, can_apply_change

from .query_group import QueryGroup

DEFAULT_MAX_BYTES = 32 * 1024 * 1024
# Estimates of memory use, including the encoded message.
_BYTES_PER_ENTRY = 16_000
_BYTES_PER_DELTA = 800
_BYTES_PER_TERM = 300
_BYTES_PER_CHARACTER = 2


@dataclass(slots=True)
class CachedResults:
    """The results of a subscribed query, and the group and the template instance that serve it."""

    query: Query
    group: QueryGroup
    instance: QueryTemplateInstance
    is_ordered: bool
    results: BindingsDelta
    result_bytes: int
    later_changes: list[BindingsDelta] = field(default_factory=list)
    change_bytes: int = 0


class InconsistentCachedResults(InconsistentState):
    """A change has removed a row that a query's subscribers lacked. `entry` has the rows that they have now."""

    def __init__(self, entry: CachedResults) -> None:
        super().__init__()
        self.entry = entry


class InitialResultCache:
    """Cache of the current results of recently subscribed queries. Only the core thread may use it."""

    def __init__(self, max_bytes: int = DEFAULT_MAX_BYTES) -> None:
        self._max_bytes = max_bytes
        self._total_bytes = 0
        self._entries_by_query: OrderedDict[Query, CachedResults] = OrderedDict()
        self._entries_by_instance: dict[tuple[QueryGroup, QueryTemplateInstance], CachedResults] = {}

    def add(
        self,
        query: Query,
        group: QueryGroup,
        instance: QueryTemplateInstance,
        results: BindingsDelta,
        order: ResultOrder,
    ) -> None:
        """Store the current results of a query that has a subscription in `group`, if they can be cached."""
        min_size = len(results.added) * len(results.vars) * _BYTES_PER_TERM
        if order is ResultOrder.BY_HIDDEN_VALUES or min_size > self._max_bytes:
            return
        size = _BYTES_PER_ENTRY + _estimate_bytes(results)
        if size > self._max_bytes:  # it would evict all other entries, and then itself
            return
        self.discard(group, instance)
        if (previous := self._entries_by_query.get(query)) is not None:
            self.discard(previous.group, previous.instance)
        entry = CachedResults(
            query,
            group,
            instance=instance,
            is_ordered=order is ResultOrder.BY_COLUMNS,
            results=results,
            result_bytes=size,
        )
        self._entries_by_query[query] = self._entries_by_instance[group, instance] = entry
        self._grow(size)

    def find(self, query: Query) -> CachedResults | None:
        """Return the entry of a query with its results brought up to date, or None.

        Raises:
            InconsistentCachedResults: The changes do not fit the results. The entry is dropped.
        """
        entry = self._entries_by_query.get(query)
        if entry is None:
            return None
        self._entries_by_query.move_to_end(query)
        if entry.later_changes:
            rows = entry.results.added.copy()  # earlier subscribers may not have received the old rows yet
            is_consistent = True
            for change in entry.later_changes:
                is_consistent = is_consistent and can_apply_change(change, rows)
                change.apply_in_place(rows)
            entry.results = BindingsDelta(entry.results.vars, rows, new_row_counter())
            entry.later_changes = []
            if not is_consistent:
                self.discard(entry.group, entry.instance)
                raise InconsistentCachedResults(entry)
        return entry

    def record_change(self, group: QueryGroup, instance: QueryTemplateInstance, change: BindingsDelta) -> None:
        """Record a change of results that the subscribers of a query receive."""
        entry = self._entries_by_instance.get((group, instance))
        if entry is None:
            return
        size = _estimate_bytes(change)
        if entry.is_ordered or entry.change_bytes + size > entry.result_bytes:
            self.discard(group, instance)
            return
        entry.later_changes.append(change)
        entry.change_bytes += size
        self._grow(size)

    def discard(self, group: QueryGroup, instance: QueryTemplateInstance) -> None:
        """Drop the results of a query, if they are cached."""
        entry = self._entries_by_instance.pop((group, instance), None)
        if entry is not None:
            del self._entries_by_query[entry.query]
            self._total_bytes -= entry.result_bytes + entry.change_bytes

    def _grow(self, size: int) -> None:
        self._total_bytes += size
        while self._total_bytes > self._max_bytes:
            oldest = next(iter(self._entries_by_query.values()))
            self.discard(oldest.group, oldest.instance)


def _estimate_bytes(delta: BindingsDelta) -> int:
    size = _BYTES_PER_DELTA
    for rows in (delta.added, delta.removed):
        for row, count in rows.items():
            row_size = _BYTES_PER_TERM * len(row)
            for term in row:
                if type(term) is Literal:
                    row_size += _BYTES_PER_CHARACTER * len(term.value)
            size += row_size * count
    return size
