"""The clock of a query group: the time that its results refer to, and when time alone can change them next.

A *deadline* is a time at which the comparison of a stored timestamp with NOW() can change its result. The timestamp is
*due* once that time has come. If a query uses NOW() only in such comparisons, time changes its results only through the
due timestamps, so the clock passes just those to the SPU. The SPU itself knows the deadlines of computed times.

Every evaluation of an SPU uses the group's own time as NOW(). That time advances with each request that involves the
group, but never past a deadline that the core has not processed yet.

A new query reads the stored timestamps once. If the query links their subjects to a constant, as in `?o :by :s1 ; :at
?t`, it reads only the timestamps of those subjects. The clock then also watches for new `:by` quads, which can make an
old timestamp relevant.

A clock can be *held* at a past time, because the dataset is known to be that old. A timestamp from after the start of
the hold is not old, so the hold ends at its first deadline.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from pyoxigraph import BlankNode, NamedNode, Quad

from triplewire.broker.errors import TooManyRowsForCore
from triplewire.broker.model import DatasetView, QuadDelta, Query, Term
from triplewire.broker.sparql.now import format_now_literal
from triplewire.broker.sparql.workarounds.now_comparisons import INSTANT_FUNCTION
from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.occurrence import Anchor, Hop, QuadRoute
from triplewire.spu.analysis.timing import QueryTimeDependence, TimestampSource, find_timestamp_sources

from .calendar_periods import next_calendar_period_start_ns
from .deadlines import NS_PER_SECOND, TimestampDeadlineQueue, now_comparison_deadlines
from .pattern_index import WildcardQuadPattern
from .timestamp_changes import TimestampChangeCache, find_timestamp_quads

_MAX_LISTED_TIMESTAMPS = 100_000
_MAX_TIMESTAMPS_READ_BY_LOOKUP = 100  # with more, the timestamps are read by a query and not by a lookup


class _SubjectLink(NamedTuple):
    """A predicate that leads from the subjects of timestamps to a constant of the query, or backwards."""

    predicate: NamedNode
    is_backwards: bool


class HeldTime(NamedTuple):
    """The value of NOW() during a hold, and the time at which the hold has begun, in nanoseconds since 1970."""

    now_ns: int
    began_at_ns: int


class QueryClock:
    """The value of NOW() for a subscribed query, and the next time at which its results can change with it.

    Only `read_dataset_timestamps` may run outside the core thread.
    """

    def __init__(
        self,
        timing: QueryTimeDependence,
        analyze: Callable[[Query], QueryAnalysis],
        poll_interval_s: float,
        schedule: Callable[[int], None],
        change_cache: TimestampChangeCache,
        *,
        get_computed_deadline: Callable[[], int | None] | None = None,
    ) -> None:
        """Create a clock.

        Args:
            timing: The way in which the group's results depend on time.
            analyze: The function that analyzes a query.
            poll_interval_s: The interval between evaluations if changes cannot be predicted.
            schedule: A function that is called with each new deadline that is earlier than the scheduled one.
            change_cache: The cache that the clocks of all groups share.
            get_computed_deadline: A function that returns the next deadline of the computed times, if there are any.
        """
        self.now_ns = 0
        self.time_dependence = timing
        self._change_cache = change_cache
        self._analyze_query = analyze
        self._reevaluation_interval_ns = int(poll_interval_s * NS_PER_SECOND)
        self._schedule_deadline = schedule
        self.scheduled_deadline_ns: int | None = None  # any thread may read it
        self._deadline_queue = TimestampDeadlineQueue(timing.offsets_from_timestamp_ns)
        self._full_evaluation_at_ns: int | None = None
        self._get_computed_deadline = get_computed_deadline
        self._was_set_back = False
        self._pause_count = 0
        self._held_time: HeldTime | None = None
        self._hold_ends_at_ns: int | None = None
        self._watched_links: set[_SubjectLink] = set()
        self.has_loaded_dataset_timestamps = False  # whether the stored timestamps have been read
        self._has_all_timestamps = False  # whether those were the timestamps of all queries that can share the clock
        self._has_missed_writes = False  # whether the index of patterns may have hidden a new timestamp

    @property
    def next_deadline_ns(self) -> int | None:
        """The next time when the results can change without a write, or None if never or if the clock is paused."""
        if self._pause_count:
            return None
        if self._held_time is not None:
            return self._hold_ends_at_ns
        queued_ns = self._deadline_queue.earliest_deadline_ns
        other_ns = self.other_deadline_ns
        if queued_ns is None or other_ns is None:
            return queued_ns or other_ns
        return min(queued_ns, other_ns)

    @property
    def other_deadline_ns(self) -> int | None:
        """The next time when the results can change although no stored timestamp is due."""
        if self._get_computed_deadline is None or (computed_ns := self._get_computed_deadline()) is None:
            return self._full_evaluation_at_ns
        return min(computed_ns, self._full_evaluation_at_ns or computed_ns)

    def advance_unless_deadline_passed(self, now_ns: int) -> None:
        """Advance the query's NOW() to `now_ns`, unless the clock is paused or held, or would skip a change."""
        if self._pause_count or self._held_time is not None or now_ns <= self.now_ns:
            return
        deadline_ns = self.next_deadline_ns
        if deadline_ns is None or now_ns < deadline_ns:
            self.set_time(now_ns)

    def set_time(self, now_ns: int) -> None:
        """Set the clock to `now_ns` unconditionally."""
        self.now_ns = now_ns
        if self._full_evaluation_at_ns is None and not self.time_dependence.depends_only_on_timestamps:
            self._full_evaluation_at_ns = self._next_full_evaluation_ns()

    @property
    def is_held(self) -> bool:
        """Whether the clock stays at a past time. Its next deadline is then the one that ends the hold."""
        return self._held_time is not None

    def hold(self, held_time: HeldTime) -> None:
        """Set a new clock to a past time, where it stays until `release`."""
        self.set_time(held_time.now_ns)
        self._held_time = held_time

    def release(self) -> None:
        """End the hold, if there is one, and schedule the deadlines that it has delayed."""
        if self._held_time is not None:
            self._held_time = self._hold_ends_at_ns = None
            self.schedule_next_deadline(force=True)

    def pause(self) -> None:
        """Stop the clock while initial results for its current time are evaluated in the background."""
        self._pause_count += 1

    def reset_after_clock_setback(self, now_ns: int) -> None:
        """Drop all deadlines and schedule a full evaluation, because the system clock was set back."""
        self._deadline_queue = TimestampDeadlineQueue(self.time_dependence.offsets_from_timestamp_ns)
        self._full_evaluation_at_ns = now_ns
        self._was_set_back = True
        self._held_time = self._hold_ends_at_ns = None
        self.has_loaded_dataset_timestamps = self._has_all_timestamps = False
        self.schedule_next_deadline(force=True)

    def resume(self) -> None:
        """Undo one call of `pause`."""
        self._pause_count -= 1
        self.schedule_next_deadline()

    def schedule_next_deadline(self, *, force: bool = False) -> None:
        """Ask to be woken at the next time at which the query's results can change with NOW().

        Unless `force` is true, do nothing if a wake-up is already scheduled for that time or earlier.
        """
        if force:
            self.scheduled_deadline_ns = None
        deadline_ns = self.next_deadline_ns
        if deadline_ns is not None and (self.scheduled_deadline_ns is None or deadline_ns < self.scheduled_deadline_ns):
            self.scheduled_deadline_ns = deadline_ns
            self._schedule_deadline(deadline_ns)

    # --- stored timestamps ---------------------------------------------------------------------------------------

    def watch_links_of(self, analysis: QueryAnalysis) -> None:
        """Watch the predicates that link a query's timestamps to its constants, such as `:by` in the module's example.

        Queries with those predicates then read only their own timestamps. Call this before any timestamps are read.
        """
        self._watched_links = {link for _, link, _ in self._find_linked_sources(analysis) if link is not None}

    def reads_predicate(self, predicate: Term | None) -> bool:
        """Check whether `update_deadlines_after_write` must see all changed quads of a predicate. None is any."""
        predicates = {source.predicate for source in self.time_dependence.timestamp_sources}
        predicates.update(link.predicate for link in self._watched_links)
        return predicate is None or None in predicates or predicate in predicates

    def note_masks(self, masks: Iterable[WildcardQuadPattern]) -> None:
        """Note that the clock now sees only the writes that match some masks.

        A mask has the constants in which the group's queries agree so far. A later query can have other constants.
        """
        for subject, predicate, object_, graph in masks:
            has_constant = subject is not None or object_ is not None or isinstance(graph, NamedNode)
            self._has_missed_writes |= has_constant and self.reads_predicate(predicate)

    def _find_linked_sources(
        self, analysis: QueryAnalysis
    ) -> Iterator[tuple[TimestampSource, _SubjectLink | None, Term | None]]:
        """Yield each source of a query's timestamps, with the link and the constant that restrict it, if any."""
        anchors, variables = analysis.find_anchors(), _find_timestamp_variables(analysis)
        for index, pattern in enumerate(analysis.triple_patterns):
            for source in find_timestamp_sources(variables, [pattern]):
                match anchors.get(index):
                    case Anchor(
                        QuadRoute(0, [Hop([(NamedNode() as predicate, backwards)], False)]),
                        constant,
                    ) if predicate.value != f"{RDF}type":
                        yield source, _SubjectLink(predicate, backwards), constant
                    case _:
                        yield source, None, None

    def read_dataset_timestamps(self, query: Query | None, dataset: DatasetView) -> Collection[Term]:
        """Return the dataset's timestamps whose comparison with NOW() can still change a query's results.

        Without a `query`, return those of all queries that can share the clock. Any thread may call this method.

        Raises:
            BrokerError: The timestamps cannot be read.
        """
        if not self.time_dependence.timestamp_sources:
            return ()
        since = format_now_literal(max(dataset.now_ns - max(self.time_dependence.offsets_from_timestamp_ns), 0))
        timestamps_found: dict[Term, None] = {}
        all_sources = [(source, None, None) for source in self.time_dependence.timestamp_sources]
        sources = all_sources if query is None else self._find_linked_sources(self._analyze_query(query))
        for source, link, constant in set(sources):
            pattern = _timestamp_pattern_in_any_graph(source)
            if link in self._watched_links:
                linked = f"?s {'^' if link.is_backwards else ''}{link.predicate} {constant}"
                pattern = f"{_in_any_graph(linked, '?h')} LATERAL {{ {pattern} }}"
            timestamps_query = Query(_build_timestamps_query(pattern, since), sees_internal_graphs=True)
            for row in dataset.evaluate(timestamps_query).rows:
                timestamps_found.update(dict.fromkeys(term for term in row if term is not None))
        return timestamps_found

    def needs_timestamps(self, *, is_new_query: bool) -> bool:
        """Check whether the stored timestamps must be read for a subscription."""
        if is_new_query:
            return self._has_missed_writes or not self._has_all_timestamps
        return not self.has_loaded_dataset_timestamps

    def load_deadlines_from_dataset(self, query: Query, dataset: DatasetView) -> None:
        """Read the dataset's timestamps that a query compares with NOW(), and schedule a deadline for each.

        If their triple pattern has a constant subject, a cheap lookup replaces the query. Raises BrokerError.
        """
        all_timestamps: dict[Term, None] = {}
        analysis = self._analyze_query(query)
        for source in find_timestamp_sources(_find_timestamp_variables(analysis), analysis.triple_patterns):
            quads = () if source.subject is None else dataset.match_quads(*source, None, None)  # type: ignore[arg-type]  # the terms come from a valid pattern
            timestamps = dict.fromkeys(quad.object for quad in islice(quads, _MAX_TIMESTAMPS_READ_BY_LOOKUP))
            if source.subject is None or len(timestamps) == _MAX_TIMESTAMPS_READ_BY_LOOKUP:
                self.add_deadlines_for_timestamps(self.read_dataset_timestamps(query, dataset), dataset.now_ns, query)
                return
            all_timestamps.update(timestamps)
        self.add_deadlines_for_timestamps(all_timestamps, dataset.now_ns)

    def add_deadlines_for_timestamps(
        self, timestamps: Iterable[Term], read_at_ns: int, query: Query | None = None
    ) -> None:
        """Schedule the next deadline of each timestamp.

        `read_at_ns` is the value of NOW() at which the timestamps were read. Deadlines up to then count as processed.
        `query` is the one for which `read_dataset_timestamps` has returned them, if there is one.
        """
        self.has_loaded_dataset_timestamps = True
        if query is not None and not self._watched_links:
            sources = self._find_linked_sources(self._analyze_query(query))
            self._has_all_timestamps |= all(source.subject is None for source, _, _ in sources)
        for timestamp in timestamps:
            self._deadline_queue.add(timestamp, read_at_ns)
        self.schedule_next_deadline()

    def update_deadlines_after_write(self, delta: QuadDelta, dataset: DatasetView) -> None:
        """Start tracking the timestamps that a write inserted for comparison with NOW(), and drop those now gone."""
        changes = self._change_cache.find_changes(self.time_dependence.timestamp_sources, delta, dataset)
        for timestamp, instants in changes.added:
            self._deadline_queue.add(timestamp, self.now_ns, instants)
            if self._held_time is not None:
                self._limit_hold(timestamp, self._held_time.began_at_ns)
        for timestamp in self._find_newly_linked_timestamps(delta, dataset):
            self._deadline_queue.add(timestamp, self.now_ns)
        for timestamp, instants in changes.removed:
            self._deadline_queue.remove(timestamp, self.now_ns, instants)
        self.schedule_next_deadline()

    def _limit_hold(self, timestamp: Term, began_at_ns: int) -> None:
        """Let the hold end at the first deadline of a new timestamp, unless that timestamp is older than the hold."""
        if min(now_comparison_deadlines(timestamp, (0,)), default=0) < began_at_ns:
            return
        for deadline_ns in now_comparison_deadlines(timestamp, self.time_dependence.offsets_from_timestamp_ns):
            if deadline_ns >= began_at_ns:
                self._hold_ends_at_ns = min(deadline_ns, self._hold_ends_at_ns or deadline_ns)

    def _find_newly_linked_timestamps(self, delta: QuadDelta, dataset: DatasetView) -> Iterator[Term]:
        """Yield the timestamps of the subjects that a write has linked to a constant.

        They may be older than the write.
        """
        for predicate, is_backwards in self._watched_links:
            for link in delta.narrow(predicate.__eq__).inserted:
                subject = link.object if is_backwards else link.subject
                if link.predicate == predicate and isinstance(subject, NamedNode | BlankNode):
                    for source in self.time_dependence.timestamp_sources:
                        quads = dataset.match_quads(subject, source.predicate, None, None)  # type: ignore[arg-type]  # the predicate comes from a valid pattern
                        yield from (quad.object for quad in quads)

    def _find_quads_with_timestamp(self, timestamp: Term | None, dataset: DatasetView) -> Iterator[Quad]:
        return find_timestamp_quads(self.time_dependence.timestamp_sources, timestamp, dataset)

    def pop_due_timestamps(self, now_ns: int, dataset: DatasetView) -> Collection[Term] | None:
        """Return the stored timestamps whose comparison with NOW() may have flipped by `now_ns`.

        Return None if any comparison can have flipped, because the system clock was set back.
        """
        timestamps = self._deadline_queue.pop_due(now_ns)
        for timestamp in timestamps:
            self._deadline_queue.add(timestamp, now_ns)
        if self._full_evaluation_at_ns is not None and self._full_evaluation_at_ns <= now_ns:
            self._full_evaluation_at_ns = None
        if self._was_set_back:
            self._was_set_back = False
            return None
        return [term for term in timestamps if any(True for _ in self._find_quads_with_timestamp(term, dataset))]

    def list_timestamps(self, dataset: DatasetView) -> Iterator[Term]:
        """Yield all stored terms that the query compares with NOW().

        Raises:
            TooManyRowsForCore: They are too many for the core thread.
        """
        for count, quad in enumerate(self._find_quads_with_timestamp(None, dataset)):
            if count > _MAX_LISTED_TIMESTAMPS:
                raise TooManyRowsForCore("the query compares too many timestamps with NOW()")
            yield quad.object

    def _next_full_evaluation_ns(self) -> int | None:
        deadlines = [
            next_calendar_period_start_ns(self.now_ns, period) for period in self.time_dependence.calendar_periods
        ]
        if not self.time_dependence.has_predictable_change_times:
            deadlines.append(self.now_ns + self._reevaluation_interval_ns)
        return min(deadlines, default=None)


def _find_timestamp_variables(analysis: QueryAnalysis) -> frozenset[str]:
    timing = analysis.time_dependence
    return frozenset() if timing is None else timing.timestamp_variables


def build_next_due_timestamp_queries(timing: QueryTimeDependence, now_ns: int) -> Iterator[tuple[int, str]]:
    """Yield queries for the earliest stored timestamp whose comparison with NOW() has yet to flip.

    Each query is paired with its comparison's offset from the timestamp, in nanoseconds.
    """
    for offset_ns in timing.offsets_from_timestamp_ns:
        for source in timing.timestamp_sources:
            pattern = (
                f"{_timestamp_pattern_in_any_graph(source)} BIND({INSTANT_FUNCTION}(?time) AS ?instant) "
                f"FILTER(?instant >= {format_now_literal(max(now_ns - offset_ns, 0))})"
            )
            yield offset_ns, f"SELECT (MIN(?instant) AS ?first) {{ {pattern} }}"


def _timestamp_pattern_in_any_graph(source: TimestampSource) -> str:
    return _in_any_graph(f"{source.subject or '?s'} {source.predicate or '?p'} ?time", "?g")


def _in_any_graph(pattern: str, graph_variable: str) -> str:
    return f"{{ {pattern} }} UNION {{ GRAPH {graph_variable} {{ {pattern} }} }}"


def _build_timestamps_query(pattern: str, since: str) -> str:
    # The comparison fails for a timestamp without a zone, and for a term that is not a timestamp.
    names = ("dateTime", "dateTimeStamp", "date", "gYearMonth", "gYear", "string")
    datatypes = ", ".join(f"<{XSD}{name}>" for name in names)
    return f"SELECT DISTINCT ?time {{ {pattern} FILTER(COALESCE(?time >= {since}, DATATYPE(?time) IN ({datatypes}))) }}"
