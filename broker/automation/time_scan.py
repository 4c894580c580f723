"""The scan that finds the stored times which expire soon, without holding up the core.

Oxigraph has no index by value, so a scan passes all times. One query does that on a snapshot of the store, and streams
a line of TSV for each. The line is blank if Oxigraph can tell that the time expires after the scan's limit. Python only
counts such lines, and parses the others.

A scan keeps a bounded number of times. If there are more, it keeps the earliest, and reports an earlier *horizon*: the
second before which it has found everything. If even the expired times are too many, any of them will do, and the scan
is *partial*. It leaves out the old times of subjects that also have a recent one, because those are not deleted, and
could fill every scan.
"""

from __future__ import annotations

import contextlib
import pickle
import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from functools import lru_cache, partial
from itertools import islice

import pyoxigraph
from pyoxigraph import Quad, QueryResultsFormat

from triplewire.broker.engine.core_thread import call_core_catching_errors
from triplewire.broker.errors import BrokerError, StoreError
from triplewire.broker.journal.quad_lines import parse_quads, serialize_quads
from triplewire.broker.sparql.oxigraph.expressions import Recipe
from triplewire.broker.sparql.oxigraph.markers import add_markers
from triplewire.broker.sparql.oxigraph.results import Solutions
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.deadlines import NS_PER_SECOND

from .dependents import SubjectInGraph
from .expiry_queue import ExpiryQueue
from .expiry_rule import ExpiryRule, is_spared_by_default

_MAX_QUADS_SCANNED_INLINE = 2000
_QUADS_PER_CHUNK = 1000
_MAX_CACHED_SUBJECTS = 1000
_BLANK_LINE = b"\t\t"
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_EARLIEST_CUTOFF_S = int((datetime(2, 1, 1, tzinfo=UTC) - _EPOCH).total_seconds())


@dataclass(frozen=True, slots=True)
class TimeCounts:
    """The numbers of values of the time property that are times, and that are not."""

    valid: int = 0
    invalid: int = 0

    def __add__(self, other: TimeCounts) -> TimeCounts:
        return TimeCounts(self.valid + other.valid, self.invalid + other.invalid)

    def __sub__(self, other: TimeCounts) -> TimeCounts:
        return TimeCounts(self.valid - other.valid, self.invalid - other.invalid)


@dataclass(frozen=True, slots=True)
class ScanRequest:
    """A request for up to about `max_times` times that expire before `limit_s`.

    `read_counts` returns the caller's running counts. It is called at the instant of the snapshot. Unless `must_count`
    is set, a partial scan ends early, and does not correct them.
    """

    rule: ExpiryRule
    now_s: int
    limit_s: int
    max_times: int
    read_counts: Callable[[], TimeCounts]
    must_count: bool


@dataclass(frozen=True, slots=True)
class ScanResult:
    """The times that a scan has found, and what to add to the caller's running counts to make them exact.

    The `horizon_s` of a partial scan is only the earliest expiry that it has seen.
    """

    queue: ExpiryQueue
    horizon_s: int
    is_partial: bool
    has_spared_subjects: bool
    count_correction: TimeCounts


class TimeScan:
    """One scan, which starts at once. In a small dataset it also ends at once. The caller holds no lock.

    Attributes:
        outcome: The result or the error, or None while the scan is running.
    """

    def __init__(self, store: EmbeddedStore, request: ScanRequest) -> None:
        self.request = request
        self.outcome: ScanResult | BrokerError | None = None
        self._dataset = dataset = store.dataset
        self._is_canceled = False
        if dataset.deleted_quad_tracker.current_quad_count <= _MAX_QUADS_SCANNED_INLINE:
            self._run(self._read_inline)
        else:
            read = partial(dataset.read_in_background, self._open_snapshot, self._raise_if_canceled)
            threading.Thread(target=self._run, args=(read,), name="retention-scan", daemon=True).start()

    def cancel(self) -> None:
        """Make the scan end soon, without waiting for that."""
        self._is_canceled = True

    def _raise_if_canceled(self) -> None:
        if self._is_canceled:
            raise StoreError("the scan was canceled")

    def _run(self, read: Callable[[], bytes]) -> None:
        def scan() -> ScanResult | BrokerError:
            try:
                return _decode_result(read())
            except StoreError as error:  # not logged here, because it is expected after a cancellation or a shutdown
                return StoreError(error.description)

        self.outcome = call_core_catching_errors("the scan for expiring times", scan)

    def _read_inline(self) -> bytes:
        with self._dataset.store_lock:
            return self._open_snapshot(self._dataset.store, self._raise_if_canceled)()

    def _open_snapshot(self, store: OxigraphStore, check_canceled: Callable[[], None]) -> Callable[[], bytes]:
        solutions = store.query(_build_query(self.request, store))
        assert isinstance(solutions, Solutions)
        return partial(_TimeCollector(self.request, store, check_canceled).read_solutions, solutions)


def _build_query(request: ScanRequest, store: OxigraphStore) -> str:
    rule = request.rule
    subject_filter = f'FILTER(STRSTARTS(STR(?s), "{rule.subject_prefix}"))' if rule.subject_prefix else ""
    pattern = f"{{ ?s {rule.time_property} ?t {subject_filter} }}"
    spared_graphs = " ".join(str(graph) for graph in store.named_graphs() if is_spared_by_default(graph))
    exclusion = f"MINUS {{ VALUES ?g {{ {spared_graphs} }} }}" if spared_graphs else ""
    branches = [
        f"{{ GRAPH {graph} {pattern} BIND({graph} AS ?g) }}" if isinstance(graph, pyoxigraph.NamedNode) else pattern
        for graph in rule.graphs
    ] or [pattern, f"{{ GRAPH ?g {pattern} {exclusion} }}"]
    cutoff_s = max(request.limit_s - rule.max_age_ns // NS_PER_SECOND, _EARLIEST_CUTOFF_S)
    cutoff = _EPOCH + timedelta(seconds=cutoff_s)
    # A comparison with another datatype is an error. Years after 9999 are valid only for Oxigraph.
    time = add_markers(Recipe.VARIABLE_BASE, "?t")  # it may be an xsd:dateTimeStamp
    is_late = f"""COALESCE(
        {time} > "{cutoff.isoformat()}"^^<{XSD}dateTime> && {time} < "9999-01-01T00:00:00Z"^^<{XSD}dateTime>,
        ?t > "{cutoff.date().isoformat()}Z"^^<{XSD}date> && ?t < "9999-01-01Z"^^<{XSD}date>,
        false)"""
    return f"""SELECT ?subject ?time ?graph {{
        {" UNION ".join(branches)}
        BIND(IF({is_late}, ?unbound, ?t) AS ?time)
        BIND(IF(BOUND(?time), ?s, ?unbound) AS ?subject)
        BIND(IF(BOUND(?time), ?g, ?unbound) AS ?graph)
    }}"""


class _EnoughTimesError(Exception):
    """The signal that ends a partial scan early."""


class _TimeCollector:
    """A file-like object that receives the TSV of the scan's query, and keeps the earliest times."""

    def __init__(self, request: ScanRequest, store: OxigraphStore, check_canceled: Callable[[], None]) -> None:
        self._request = request
        self._check_canceled = check_canceled
        self._counts_at_snapshot = request.read_counts()
        self._has_recent_time = lru_cache(_MAX_CACHED_SUBJECTS)(partial(_has_recent_time, request, store))
        self._queue = ExpiryQueue()
        self._horizon_s = request.limit_s
        self._incomplete_line = b""
        self._line_count = self._invalid_count = self._expired_count = 0
        self._has_spared_subjects = self._is_partial = False

    def read_solutions(self, solutions: Solutions) -> bytes:
        """Consume the query's solutions, and return the result for `_decode_result`."""
        correction = TimeCounts()
        try:
            with contextlib.suppress(_EnoughTimesError):
                solutions.serialize(self, QueryResultsFormat.TSV)  # type: ignore[arg-type]  # needs only write() and flush()
                valid_count = self._line_count - 1 - self._invalid_count  # the first line is the header
                correction = TimeCounts(valid_count, self._invalid_count) - self._counts_at_snapshot
        except OSError as error:
            raise StoreError(f"the times can't be read: {error}") from error
        horizon_s = self._horizon_s
        if self._is_partial:
            horizon_s = min(horizon_s, self._queue.find_earliest_second() or 0)
        result = ScanResult(self._queue, horizon_s, self._is_partial, self._has_spared_subjects, correction)
        return _encode_result(result)

    def write(self, data: bytes) -> int:
        """Process the lines that `data` completes."""
        self._check_canceled()
        if self._is_partial and not self._request.must_count:
            raise _EnoughTimesError
        *lines, self._incomplete_line = (self._incomplete_line + data).split(b"\n")
        rows = [line for line in lines[0 if self._line_count else 1 :] if line != _BLANK_LINE]
        self._line_count += len(lines)
        # Quoted literals and nodes are written as in N-Quads, whose parser accepts every IRI that can be stored.
        separator = f" {self._request.rule.time_property} ".encode()
        nquads = [row.replace(b"\t", separator, 1) + b" .\n" for row in rows if b'\t"' in row]
        self._invalid_count += len(rows) - len(nquads)
        for quad in parse_quads(b"".join(nquads)):
            self._add(quad)
        return len(data)

    def flush(self) -> None:
        """Do nothing, because `write` has processed every complete line."""

    def _add(self, quad: Quad) -> None:
        request = self._request
        second = request.rule.find_expiry_second(quad)
        if second is None:
            self._invalid_count += 1
            return
        if second >= self._horizon_s or self._is_partial:
            return
        if second <= request.now_s:
            if self._has_recent_time((quad.subject, quad.graph_name)):
                self._has_spared_subjects = True
                return
            self._expired_count += 1
            self._is_partial = self._expired_count >= request.max_times
        self._queue.add(second, quad)
        if (dropped_s := self._queue.drop_latest(request.max_times)) is not None:
            self._horizon_s = dropped_s


def _has_recent_time(request: ScanRequest, store: OxigraphStore, subject: SubjectInGraph) -> bool:
    return any(second > request.now_s for second, _ in request.rule.find_times(store.quads_for_pattern, subject))


def _encode_result(result: ScanResult) -> bytes:
    """Pickle a result with its times in chunks of N-Quads, so that decoding never holds the GIL for long."""
    chunks = []
    entries = iter(result.queue)
    while batch := list(islice(entries, _QUADS_PER_CHUNK)):
        seconds, quads = zip(*batch, strict=True)
        chunks.append((seconds, serialize_quads(quads)))
    return pickle.dumps((replace(result, queue=ExpiryQueue()), chunks))


def _decode_result(data: bytes) -> ScanResult:
    result, chunks = pickle.loads(data)  # noqa: S301 - from this process or its fork
    assert isinstance(result, ScanResult)
    for seconds, nquads in chunks:
        for second, quad in zip(seconds, parse_quads(nquads), strict=True):
            result.queue.add(second, quad)
    return result
