"""Retention: deleting the subjects whose time is older than a maximum age.

Oxigraph has no index by value, so a query for old times reads all times. A policy therefore reads them once, and keeps
its own queue current from the deltas. Finding out that nothing has expired then costs nothing, and a batch costs only
its own quads. The size of a batch adapts to how long the last one took, which depends mostly on the subscriptions.

On a busy broker, such batches alone would delete less than the clients insert. So each time that is inserted during a
backlog adds to a *debt*, by which the next batches grow. A request that leaves a large debt has to wait for them.

A load can send the triples of one subject in different requests, in any order. Those that came after the subject had
expired would stay forever, so a policy pauses until the load has ended.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from pyoxigraph import DefaultGraph, Literal, NamedNode, Quad

from triplewire.broker.config import RetentionConfig
from triplewire.broker.errors import BrokerError, InvalidSetting, MalformedRequest
from triplewire.broker.model import INFERRED_GRAPH, GraphName, QuadDelta, Term
from triplewire.broker.namespaces import XSD
from triplewire.broker.sparql.prologue import WELL_KNOWN_PREFIXES, Prologue
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.update.validation import parse_absolute_iri
from triplewire.spu.analysis.clock import parse_duration_ns
from triplewire.spu.deadlines import NS_PER_SECOND, now_comparison_deadlines

from .expiry_queue import ExpiryQueue
from .parts import PartFinder, SubjectInGraph
from .retry import RetrySchedule, is_due

_TARGET_BATCH_DURATION_S = 0.01
_MIN_BATCH_SIZE, _MAX_BATCH_SIZE = 10, 500
_MAX_CATCH_UP_SIZE = 1000
_DEBT_PER_INSERTED_TIME = 1.5  # more than 1, so that a backlog shrinks
_MAX_DEBT = 500
# A load has ended after this time without a request. The pause is limited, because a load may never end.
_LOAD_END_AFTER_NS = 10 * NS_PER_SECOND
_MAX_PAUSE_NS = 3600 * NS_PER_SECOND
# A lag is a problem if it exceeds the first for as long as the second.
_MAX_HEALTHY_LAG_S = 10
_MAX_HEALTHY_LAG_DURATION_S = 30
_QUADS_PER_PAUSE = 1024
# The length of the period that a literal of each datatype stands for.
_PERIOD_NS_BY_DATATYPE = {
    NamedNode(f"{XSD}dateTime"): 0,
    NamedNode(f"{XSD}dateTimeStamp"): 0,
    NamedNode(f"{XSD}date"): 86_400 * NS_PER_SECOND,
}


class RetentionPolicy:
    """One section `[retention.NAME]`, with the queue of the times that it watches. Only the core changes it.

    Raises:
        InvalidSetting: An IRI or the duration is invalid.
    """

    def __init__(
        self, name: str, config: RetentionConfig, prologue: Prologue, store: EmbeddedStore, clock: Callable[[], int]
    ) -> None:
        self.name = name
        path = f"retention.{name}"
        self._store = store
        self._clock = clock
        self._time_property = _parse_iri(f"{path}.time_property", config.time_property, prologue)
        self._graphs = {
            DefaultGraph() if graph == "default" else _parse_iri(f"{path}.graphs", graph, prologue)
            for graph in config.graphs
        }
        self._max_age_ns = parse_duration_ns(config.max_age) or 0
        if self._max_age_ns <= 0:
            raise InvalidSetting(
                f"{path}.max_age",
                f"{config.max_age!r:.80} is not a positive duration in days, hours, minutes and seconds; "
                'write it like "P30D", "PT12H" or "PT5M", and a year as "P365D"',
            )
        self._retry = RetrySchedule(f"the retention policy {name}")
        self._queue = ExpiryQueue()
        self._is_loaded = False
        # Subjects whose old times have left the queue, because they also have a recent time.
        self._spared_subjects: set[SubjectInGraph] = set()
        self._batch_size = _MIN_BATCH_SIZE
        self._has_backlog = False
        self._debt = 0.0
        self._load_started_at_ns: int | None = None
        self._load_ends_at_ns = self._paused_until_ns = 0
        self._lagging_since_ns: int | None = None
        self._expired_count = self._deleted_quad_count = self._invalid_time_count = 0
        self._earliest_expiry_s: int | None = None
        store.dataset.add_change_listener(self._record_write)

    @property
    def next_work_at_ns(self) -> int | None:
        """The time at which `expire_batch` has something to do, or None if there are no times."""
        due_at_s = self._earliest_expiry_s if self._is_loaded else 0
        return (
            None if due_at_s is None else max(due_at_s * NS_PER_SECOND, self._retry.retry_at_ns, self._paused_until_ns)
        )

    @property
    def is_outpaced(self) -> bool:
        """Whether writers must wait for `expire_batch`, because they insert times faster than it deletes them."""
        return self._debt >= _MAX_DEBT and is_due(self.next_work_at_ns, self._clock())

    @property
    def is_load_running(self) -> bool:
        """Whether a request of a load has come recently."""
        return self._clock() < self._load_ends_at_ns

    def reset(self) -> None:
        """Forget all times until the next `expire_batch`, which reads them again."""
        self._queue = ExpiryQueue()
        self._is_loaded = False
        self._earliest_expiry_s = None
        self._lagging_since_ns = None
        self._invalid_time_count = 0
        self._spared_subjects.clear()

    def expire_batch(self, now_ns: int, delete: Callable[[set[Quad]], None]) -> None:
        """Call `delete` with the quads of some expired subjects.

        Raises:
            BrokerError: The store failed. The subjects remain in the queue.
        """
        if not self._is_loaded:
            with self._store.store_lock:
                self._load_times()
        started_at = time.perf_counter()
        now_s = now_ns // NS_PER_SECOND
        catch_up_size = min(int(self._debt), _MAX_CATCH_UP_SIZE)
        self._debt -= catch_up_size
        times = self._queue.pop_due(now_s, self._batch_size + catch_up_size)
        try:
            candidates = {(quad.subject, quad.graph_name) for quad in times}
            with self._store.store_lock:
                spared = {subject for subject in candidates if self._has_recent_time(subject, now_s)}
                quads = self.create_part_finder().collect_quads(candidates - spared)
            self._spared_subjects |= spared
            if quads:
                delete(quads)
        except BaseException:
            for quad in times:
                self._enqueue(quad)
            raise
        self._retry.reset()
        self._update_earliest_expiry(now_ns)
        self._has_backlog = is_due(self._earliest_expiry_s, now_s)
        if not self._has_backlog:
            self._load_started_at_ns = None
        self._expired_count += len(candidates) - len(spared)
        self._deleted_quad_count += len(quads)
        if times:
            fitting_size = int(len(times) * _TARGET_BATCH_DURATION_S / (time.perf_counter() - started_at))
            self._batch_size = max(_MIN_BATCH_SIZE, min(fitting_size, 2 * self._batch_size, _MAX_BATCH_SIZE))

    def record_failure(self, error: BrokerError, now_ns: int) -> None:
        """Postpone the next batch, because the last one has failed."""
        self._retry.record_failure(error, now_ns)

    def pause_for_load(self) -> None:
        """Postpone the next batch, because a request of a load has just been applied."""
        now_ns = self._clock()
        if self._load_started_at_ns is None or not (self.is_load_running or self._has_backlog):
            self._load_started_at_ns = now_ns
        self._load_ends_at_ns = now_ns + _LOAD_END_AFTER_NS
        self._paused_until_ns = min(self._load_ends_at_ns, self._load_started_at_ns + _MAX_PAUSE_NS)
        if now_ns < self._paused_until_ns:
            self._debt = 0

    def health(self, now_ns: int) -> dict[str, Any]:
        """Return the policy's counters and its current problem. Any thread may call this."""
        lag_s = self._measure_lag_s(now_ns)
        since_ns = self._lagging_since_ns
        is_behind = (
            since_ns is not None
            and now_ns - max(since_ns, self._paused_until_ns) > _MAX_HEALTHY_LAG_DURATION_S * NS_PER_SECOND
        )
        return {
            "watched": len(self._queue),
            "expired": self._expired_count,
            "quads": self._deleted_quad_count,
            "invalid": self._invalid_time_count,
            "lag_s": lag_s,
            "failures": self._retry.failure_count,
            "trouble": self._retry.error or (f"the oldest subject is overdue by {lag_s} s" if is_behind else ""),
        }

    def _measure_lag_s(self, now_ns: int) -> int:
        earliest_s = self._earliest_expiry_s
        return 0 if earliest_s is None else max(0, now_ns // NS_PER_SECOND - earliest_s)

    # --- the queue of times -------------------------------------------------------------------------------------

    def _load_times(self) -> None:
        self.reset()
        for number, quad in enumerate(self._store.match_quads(None, self._time_property, None, None), 1):
            if self.covers_graph(quad.graph_name) and not self._enqueue(quad):
                self._invalid_time_count += 1
            if not number % _QUADS_PER_PAUSE and self._store.query_evaluator is not None:
                self._store.query_evaluator.release_store_lock_briefly()
        self._is_loaded = True

    def _enqueue(self, quad: Quad) -> bool:
        """Queue a quad of the time property, and return whether its object is a valid time."""
        second = _find_expiry_second(quad.object, self._max_age_ns)
        if second is not None:
            self._queue.add(second, quad)
        return second is not None

    def _record_write(self, delta: QuadDelta) -> None:
        if not self._is_loaded:
            return
        for quad in filter(self._is_time_quad, delta.inserted):
            self._invalid_time_count += not self._enqueue(quad)
            self._debt += _DEBT_PER_INSERTED_TIME
        for quad in filter(self._is_time_quad, delta.deleted):
            self._record_deleted_time(quad)
        self._update_earliest_expiry(self._clock())

    def _update_earliest_expiry(self, now_ns: int) -> None:
        self._earliest_expiry_s = self._queue.find_earliest_second()
        if not is_due(self.next_work_at_ns, now_ns):
            self._debt = 0
        if self._measure_lag_s(now_ns) <= _MAX_HEALTHY_LAG_S:
            self._lagging_since_ns = None
        elif self._lagging_since_ns is None:
            self._lagging_since_ns = now_ns

    def _record_deleted_time(self, quad: Quad) -> None:
        second = _find_expiry_second(quad.object, self._max_age_ns)
        if second is None:
            self._invalid_time_count -= 1
            return
        self._queue.discard(second, quad)
        if (subject := (quad.subject, quad.graph_name)) in self._spared_subjects:
            self._spared_subjects.remove(subject)
            for remaining in self._find_times(subject):
                self._enqueue(remaining)

    # --- the times in the dataset -------------------------------------------------------------------------------

    def covers_graph(self, graph: GraphName) -> bool:
        """Check whether the policy deletes from a graph."""
        return graph in self._graphs if self._graphs else graph != INFERRED_GRAPH

    def find_expiry_second(self, quad: Quad) -> int | None:
        """Return the second at which a quad's time expires, or None if it gives its subject no valid time."""
        return _find_expiry_second(quad.object, self._max_age_ns) if self._is_time_quad(quad) else None

    def is_expired_time(self, quad: Quad) -> bool:
        """Check whether a quad gives its subject a time that has expired."""
        second = self.find_expiry_second(quad)
        return second is not None and second * NS_PER_SECOND <= self._clock()

    def find_expiry_seconds(self, subject: SubjectInGraph) -> list[int]:
        """Return the seconds at which the stored times of a subject expire."""
        return [second for second in map(self.find_expiry_second, self._find_times(subject)) if second is not None]

    def create_part_finder(self) -> PartFinder:
        """Create the view of the dataset that tells what expires with a subject."""
        return PartFinder(self._store.view_asserted_quads(), lambda node: bool(self._find_times(node)))

    def _is_time_quad(self, quad: Quad) -> bool:
        return quad.predicate == self._time_property and self.covers_graph(quad.graph_name)

    def _find_times(self, subject: SubjectInGraph) -> list[Quad]:
        return list(self._store.match_quads(subject[0], self._time_property, None, subject[1]))

    def _has_recent_time(self, subject: SubjectInGraph, now_s: int) -> bool:
        return any(second > now_s for second in self.find_expiry_seconds(subject))


def _find_expiry_second(term: Term, max_age_ns: int) -> int | None:
    """Return the first whole second at which a time is older than `max_age_ns`, or None if the term is no time.

    A time without a zone must be that old in every zone.
    """
    period_ns = _PERIOD_NS_BY_DATATYPE.get(term.datatype) if isinstance(term, Literal) else None
    if period_ns is None:
        return None
    expiry_ns = max(now_comparison_deadlines(term, (period_ns + max_age_ns,)), default=None)
    return None if expiry_ns is None else -(-expiry_ns // NS_PER_SECOND)


def _parse_iri(setting: str, text: str, prologue: Prologue) -> NamedNode:
    """Read an IRI in full, or with a prefix from `sparql.prefixes`."""
    prefix, colon, rest = text.partition(":")
    if colon and not rest.startswith("//"):
        if (expanded := prologue.expand_prefixed_name(text)) is not None:
            text = expanded[1:-1]
        elif prefix not in {"urn", "tag"} and ":" not in rest:
            example = f' as {prefix} = "{WELL_KNOWN_PREFIXES[prefix]}"' if prefix in WELL_KNOWN_PREFIXES else ""
            raise InvalidSetting(
                setting, f"write {text!r:.200} in full, or declare its prefix in [sparql.prefixes]{example}"
            )
    try:
        return parse_absolute_iri(text)
    except MalformedRequest as error:
        raise InvalidSetting(setting, f"{error}; write it in full, without angle brackets") from error
