"""Indexes of the events that are in a window of time, so that a join does not read a sensor's whole past.

Theory of operation
-------------------

    ?s a :Sensor FILTER NOT EXISTS { ?o :by ?s ; :at ?t FILTER(?t > NOW() - "PT5M"^^xsd:duration) }

Here ?o is an *event*, `?o :by ?s` is its *link*, and ?s is its *origin*. The link's table leads from an origin to all
its events, although only the recent ones can pass the filter. So the planner marks the link (`planner/windows.py`), and
the join reads a `WindowIndex` in place of the table. The filter still runs. The index may therefore have older events
too, but it must have every recent one, and no link that the table lacks.

All instances of a plan share the index. If the link has a parameter as its origin or graph, the index has a *partition*
for each subscribed value, and otherwise it has one partition. A partition is read from the store when its first
instance is loaded.

An index is *disabled*, and the join reads the table, if the index exceeds a limit on state or if an event has very many
origins. The planner has then probably taken a sensor for the event, as in `?o :by ?s . ?s :lastSeen ?t`.

Before the rules run, the index looks up each event whose link or time has changed, or whose time is due. The terms of
a rule mix the old and the new state, so the index has those events in both states until the rules have finished.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, TypeAlias

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.expressions.times import parse_exact_timestamp
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.deadlines import now_comparison_deadlines
from triplewire.spu.instances import ParameterValue

from .paths.table import PathTable
from .rules import Lookup, Plan, QuadSource, Source
from .run import DUE_TIMESTAMPS, NEW, OLD, Run
from .tables import Positions, QuadTable, Views, make_picker

_Event: TypeAlias = Any  # a term, or inside GRAPH a pair of the term and the graph
_Copies: TypeAlias = tuple[int, int]  # of one link, in the old and the new state; a union of graphs can have several
WindowPartition: TypeAlias = dict[Term | None, dict[_Event, _Copies]]  # by origin
_PartitionKey: TypeAlias = tuple[Any, Any]  # the origin and the graph, or None for a variable

_NO_COPIES, _ONE_COPY = (0, 0), (1, 1)
_MAX_ORIGINS_OF_EVENT = 64


class WindowIndex:
    """The recent events of one link, by their origins. An argument `values` has the parameters of an instance.

    Attributes:
        size: The number of links in all partitions.
    """

    def __init__(self, link: Lookup, plan: Plan) -> None:
        assert link.window is not None
        assert isinstance(link.source, QuadSource)
        self.size = 0
        self._source = link.source
        self._window = link.window
        self._origin_column = 1 - link.window.event_column
        self._graph_columns: Positions = (2,) if link.slots[2:] else ()
        self._event_columns = (link.window.event_column, *self._graph_columns)
        positions = {slot: position for position, slot in enumerate(plan.parameters)}
        self._origin_parameter = positions.get(link.slots[self._origin_column])
        self._graph_parameter = positions.get(link.slots[2]) if self._graph_columns else None
        self._partitions: dict[_PartitionKey, WindowPartition] = {}
        self._is_disabled = False
        self._user_counts: Counter[_PartitionKey] = Counter()
        self._open_links: list[tuple[WindowPartition, Term, _Event, int]] = []  # each with its copies after `close`

    # --- partitions --------------------------------------------------------------------------------------------------

    def _get_partition_key(self, values: Sequence[ParameterValue]) -> _PartitionKey:
        return (
            None if self._origin_parameter is None else values[self._origin_parameter],
            None if self._graph_parameter is None else values[self._graph_parameter],
        )

    def find_partition(self, origin: Term | None, graph: Term | None) -> WindowPartition | None:
        """Return the partition that has an origin's events in a graph, or in all graphs if `graph` is None."""
        return self._partitions.get(
            (None if self._origin_parameter is None else origin, None if self._graph_parameter is None else graph)
        )

    def needs_partition(self, values: Sequence[ParameterValue]) -> bool:
        """Check whether an instance's partition has yet to be loaded."""
        return not self._is_disabled and self._get_partition_key(values) not in self._partitions

    def add_user(self, values: Sequence[ParameterValue]) -> None:
        """Count an instance as a user of its partition."""
        self._user_counts[self._get_partition_key(values)] += 1

    def remove_user(self, values: Sequence[ParameterValue]) -> None:
        """Undo one call of `add_user`, and free the partition if it has no user left."""
        key = self._get_partition_key(values)
        self._user_counts[key] -= 1
        if not self._user_counts[key]:
            del self._user_counts[key]
            self.size -= _count_links(self._partitions.pop(key, {}))

    def format_where(self, values: Sequence[ParameterValue], now_ns: int) -> str:
        """Write a WHERE clause for the links in an instance's partition, with ?origin, ?event and ?graph."""
        origin, graph = self._get_partition_key(values)
        ends = ["?event", "?event"]
        ends[self._origin_column] = "?origin" if origin is None else str(origin)
        link = f"{ends[0]} {self._source.predicate} {ends[1]}"
        time = f"?event {self._window.time_source.predicate} ?time"
        if self._graph_columns:
            link = f"GRAPH {graph or '?graph'} {{ {link} }}"
            time = f"GRAPH {graph or '?graph'} {{ {time} }}"
        since_ns = now_ns - self._window.length_ns
        if since_ns > 0:
            # The comparison can fail for a timestamp without a zone, which may then be recent.
            time += f" FILTER(COALESCE(<{XSD}dateTime>(?time) >= {format_now_literal(min(since_ns, now_ns))}, true))"
        return f"{{ {link} FILTER EXISTS {{ {time} }} }}"

    def build_partition(self, values: Sequence[ParameterValue], rows: Sequence[Row]) -> WindowPartition | None:
        """Create an instance's partition from the solutions of `format_where`, or return None if it is of no use."""
        if max(Counter(row[1:] for row in rows).values(), default=0) > _MAX_ORIGINS_OF_EVENT:
            return None
        given_origin, given_graph = self._get_partition_key(values)
        partition: WindowPartition = {}
        for (origin, term, graph), count in Counter(rows).items():
            event = (term, graph or given_graph) if self._graph_columns else term
            partition.setdefault(given_origin if origin is None else origin, {})[event] = _repeat_count(count)
        return partition

    def install_partition(self, values: Sequence[ParameterValue], partition: WindowPartition) -> None:
        """Add an instance's partition."""
        self._partitions[self._get_partition_key(values)] = partition
        self.size += _count_links(partition)

    def disable(self) -> None:
        """Drop all partitions, and accept no further ones."""
        self._is_disabled = True
        self._open_links = []
        self._partitions = {}
        self.size = 0

    # --- changes ------------------------------------------------------------------------------------------------

    def open(self, run: Run, tables: Mapping[Source, QuadTable | PathTable]) -> None:
        """Store the old and the new links of each event that may have entered or left the window."""
        if not self._partitions:
            return
        links, times = tables[self._source], tables[self._window.time_source]
        assert isinstance(links, QuadTable)
        assert isinstance(times, QuadTable)
        subject_columns = (0, *self._graph_columns)
        events = self._find_moved_events(times, subject_columns, run.times_ns[NEW])
        events.update(_pick_changed(links, self._event_columns))
        for (timestamp,), _ in run.changes.get(DUE_TIMESTAMPS, ()):
            events.update(times.get_views((1,))[NEW][timestamp])
        origins = links.get_views(self._event_columns)
        timestamps = times.get_views(subject_columns)[NEW]
        for event in events:
            new_origins = list(islice(origins[NEW][event], _MAX_ORIGINS_OF_EVENT + 1))
            if len(new_origins) > _MAX_ORIGINS_OF_EVENT:
                self.disable()
                return
            for origin, copies in _count_copies(origins[OLD][event], new_origins).items():
                partition = self.find_partition(origin, event[1] if self._graph_columns else None)
                if partition is None:
                    continue
                bucket = partition.setdefault(origin, {})
                self.size += event not in bucket
                bucket[event] = copies
                remains = copies[NEW] and self._has_recent(timestamps[event], run.times_ns[NEW])
                self._open_links.append((partition, origin, event, copies[NEW] if remains else 0))

    def _find_moved_events(self, times: QuadTable, columns: Positions, now_ns: int) -> set[_Event]:
        """Return the events whose times have changed, except where one recent time has replaced another."""
        pick = make_picker(columns)
        events: set[_Event] = set()
        recent_before: set[_Event] = set()
        recent_after: set[_Event] = set()
        for row, weight in times.changes:
            events.add(event := pick(row))
            time_ns = parse_exact_timestamp(row[1])
            if time_ns is not None and time_ns + self._window.length_ns >= now_ns:
                (recent_after if weight > 0 else recent_before).add(event)
        return events - (recent_before & recent_after)

    def _has_recent(self, timestamps: Iterable[Term], now_ns: int) -> bool:
        """Check whether a timestamp may be in the window, now or later. One that Python cannot read may be."""
        for timestamp in timestamps:
            latest_ns = parse_exact_timestamp(timestamp) or max(now_comparison_deadlines(timestamp, (0,)), default=None)
            if latest_ns is None or latest_ns + self._window.length_ns >= now_ns:
                return True
        return False

    def close(self) -> None:
        """Forget the old state, and drop the events that have left the window."""
        for partition, origin, event, count in self._open_links:
            if count:
                partition[origin][event] = _repeat_count(count)
                continue
            del partition[origin][event]
            self.size -= 1
            if not partition[origin]:
                del partition[origin]
        self._open_links = []

    # --- lookups ------------------------------------------------------------------------------------------------

    def narrow_views(self, positions: Positions, views: Views) -> Sequence[Any]:
        """Return views like the link table's `views` for these key columns, but without old events if possible."""
        if positions not in {(self._origin_column,), (self._origin_column, 2)}:
            return views
        return [_WindowView(self, views, state, is_by_graph=len(positions) > 1) for state in (OLD, NEW)]


class _WindowView:
    """One state of an index. A key is an origin, or with `is_by_graph` a pair of the origin and the graph."""

    def __init__(self, index: WindowIndex, table_views: Views, state: int, *, is_by_graph: bool) -> None:
        self._index = index
        self._table_views = table_views
        self._state = state
        self._is_by_graph = is_by_graph

    def __getitem__(self, key: Any) -> Collection[Any]:
        origin, graph = key if self._is_by_graph else (key, None)
        partition = self._index.find_partition(origin, graph)
        if partition is None or (self._is_by_graph and graph is None):
            return self._table_views[self._state][key]
        return _WindowBucket(partition.get(origin, {}), self._state, graph)


class _WindowBucket(Collection[Any]):
    """The events of one origin in one state. With a `graph`, they are the bare terms of the events in that graph."""

    __slots__ = ("_events", "_graph", "_state")

    def __init__(self, events: dict[_Event, _Copies], state: int, graph: Term | None) -> None:
        self._events = events
        self._state = state
        self._graph = graph

    def __iter__(self) -> Iterator[Any]:
        # The newest event comes first, because it is the most likely to satisfy an EXISTS.
        for event, copies in reversed(self._events.items()):
            if self._graph is None:
                yield from [event] * copies[self._state]
            elif event[1] == self._graph and copies[self._state]:
                yield event[0]

    def __contains__(self, item: object) -> bool:
        event = item if self._graph is None else (item, self._graph)
        return self._events.get(event, _NO_COPIES)[self._state] > 0

    def __len__(self) -> int:
        return len(self._events)  # an estimate, by which a join chooses the smallest bucket


def _pick_changed(table: QuadTable, columns: Positions) -> list[_Event]:
    pick = make_picker(columns)
    return [pick(row) for row, _ in table.changes]


def _count_copies(old_origins: Iterable[Term], new_origins: Iterable[Term]) -> dict[Term, _Copies]:
    copies: dict[Term, _Copies] = {}
    for origin in old_origins:
        copies[origin] = (copies.get(origin, _NO_COPIES)[OLD] + 1, 0)
    for origin in new_origins:
        old_count, new_count = copies.get(origin, _NO_COPIES)
        copies[origin] = (old_count, new_count + 1)
    return copies


def _repeat_count(count: int) -> _Copies:
    return _ONE_COPY if count == 1 else (count, count)  # nearly all links share one tuple, which saves memory


def _count_links(partition: WindowPartition) -> int:
    return sum(map(len, partition.values()))
