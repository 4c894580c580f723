"""Counters and histograms for `/metrics` that cannot be derived from the state of a component.

A process runs one broker, so the metrics are module globals. Every label has a few known values, and each is exported
from the start, because a rate needs a zero before the first event.

Some metrics change several times for each update. Values are therefore only appended to a deque, and summed when the
metric is read or the deque grows long. Counting costs almost nothing, and no thread waits for another.
"""

from __future__ import annotations

import threading
import time
from bisect import bisect_right
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import accumulate
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from prometheus_client.core import Metric
    from prometheus_client.registry import Collector
else:
    # A collector only needs `collect`, so prometheus_client is not imported until the metrics are read.
    Collector = object

_T = TypeVar("_T")
_MAX_UNAGGREGATED_VALUES = 512  # recorded values that have not been summed yet

# From half a millisecond to a minute. The buckets for the disk start at a tenth of a millisecond.
DURATION_BUCKETS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
_DISK_DURATION_BUCKETS_S = (0.0001, 0.00025, *DURATION_BUCKETS_S[:-2])

PROTOCOL_LABEL_VALUES = ("http", "websocket", "stream")
# Other statuses are reported as 4xx or 5xx, to bound the number of label values.
HTTP_STATUS_LABEL_VALUES = (
    "400",
    "401",
    "403",
    "404",
    "405",
    "406",
    "413",
    "415",
    "429",
    "500",
    "503",
    "504",
)


class Counter(Collector):
    """Thread-safe Prometheus counter."""

    def __init__(self, name: str, description: str) -> None:
        self._name = name
        self._description = description
        self._lock = threading.Lock()
        self._pending_amounts: deque[int] = deque()
        self._sum = 0

    @property
    def value(self) -> int:
        """Current total of the counter."""
        self._add_pending_amounts_to_total()
        return self._sum

    def inc(self, amount: int = 1) -> None:
        """Increase the counter by `amount`."""
        pending = self._pending_amounts
        pending.append(amount)
        if len(pending) > _MAX_UNAGGREGATED_VALUES:
            self._add_pending_amounts_to_total()

    def collect(self) -> list[Metric]:
        """Return the counter as a Prometheus metric family."""
        from prometheus_client.core import CounterMetricFamily

        return [CounterMetricFamily(self._name.removesuffix("_total"), self._description, value=self.value)]

    def _add_pending_amounts_to_total(self) -> None:
        with self._lock:
            self._sum += sum(_drain_deque(self._pending_amounts))


class LabeledCounter(Collector):
    """Family of counters that share a name and differ in their label values."""

    def __init__(self, name: str, description: str, labels: Sequence[str]) -> None:
        self._name = name
        self._description = description
        self._labels = tuple(labels)
        self._counters: dict[tuple[str, ...], Counter] = {}

    def labels(self, *values: str) -> Counter:
        """Return the counter for these label values, given in label order. The counter is exported from now on."""
        assert len(values) == len(self._labels)
        return self._counters.setdefault(values, Counter(self._name, self._description))

    def collect(self) -> list[Metric]:
        """Return all counters of the family as one Prometheus metric family."""
        from prometheus_client.core import CounterMetricFamily

        family = CounterMetricFamily(self._name.removesuffix("_total"), self._description, labels=self._labels)
        for values, counter in self._counters.items():
            family.add_metric(values, counter.value)
        return [family]


class Histogram(Collector):
    """Thread-safe Prometheus histogram."""

    def __init__(self, name: str, description: str, bounds: Sequence[float]) -> None:
        """Create a histogram with ascending upper `bounds`, and one more bucket for larger values."""
        self._name = name
        self._description = description
        self._bucket_upper_bounds = tuple(bounds)
        self._lock = threading.Lock()
        self._pending_values: deque[float] = deque()
        self._bucket_counts = [0] * (len(self._bucket_upper_bounds) + 1)
        self._sum = 0.0

    def observe(self, value: float) -> None:
        """Record one value in the histogram."""
        pending = self._pending_values
        pending.append(value)
        if len(pending) > _MAX_UNAGGREGATED_VALUES:
            self._add_pending_values_to_buckets()

    @contextmanager
    def time(self) -> Iterator[None]:
        """Record the duration of a block in seconds, even if the block raises an exception."""
        started_at = time.perf_counter()
        try:
            yield
        finally:
            self.observe(time.perf_counter() - started_at)

    def collect(self) -> list[Metric]:
        """Return the histogram as a Prometheus metric family."""
        from prometheus_client.core import HistogramMetricFamily
        from prometheus_client.utils import floatToGoString

        self._add_pending_values_to_buckets()
        with self._lock:
            counts = list(accumulate(self._bucket_counts))
            total = self._sum
        bounds = [*map(floatToGoString, self._bucket_upper_bounds), "+Inf"]
        buckets = list(zip(bounds, counts, strict=True))
        return [HistogramMetricFamily(self._name, self._description, buckets=buckets, sum_value=total)]

    def _add_pending_values_to_buckets(self) -> None:
        with self._lock:
            values = sorted(_drain_deque(self._pending_values))
            self._sum += sum(values)
            count_below = 0
            for index, bound in enumerate(self._bucket_upper_bounds):
                count_within = bisect_right(values, bound)
                self._bucket_counts[index] += count_within - count_below
                count_below = count_within
            self._bucket_counts[-1] += len(values) - count_below


def _drain_deque(pending: deque[_T]) -> list[_T]:
    """Remove and return the values that are now in the deque. Other threads may keep appending."""
    return [pending.popleft() for _ in range(len(pending))]


def _labeled_counter(name: str, description: str, *labels: str) -> LabeledCounter:
    return LabeledCounter(f"triplewire_{name}", description, labels)


def duration_histogram(name: str, description: str, bounds: tuple[float, ...] = DURATION_BUCKETS_S) -> Histogram:
    """Create a histogram of durations in seconds. The prefix `triplewire_` is added to `name`."""
    return Histogram(f"triplewire_{name}", description, bounds)


QUERY_DURATION_HISTOGRAM = duration_histogram(
    "query_seconds", "Time from a query's admission to the last byte of its results"
)
JOURNAL_FSYNC_DURATION_HISTOGRAM = duration_histogram(
    "journal_sync_seconds", "Time to make appended journal records durable (fsync)", _DISK_DURATION_BUCKETS_S
)
_JOURNAL_FAILURES = _labeled_counter("journal_failures_total", "Failed journal operations", "operation")
_CHANGED_QUADS = _labeled_counter("quads_total", "Quads that updates inserted and deleted", "change")
_NOTIFICATION_ROWS = _labeled_counter(
    "notification_rows_total", "Rows in notifications, counted for each subscriber", "change"
)
_ERROR_RESPONSES = _labeled_counter("errors_total", "Requests that received an error response", "gate", "status")
_ACCESS_TOKEN_COUNTERS = _labeled_counter("tokens_total", "Tokens that were issued, were renewed or expired", "event")
_SLOW_SUBSCRIBERS = _labeled_counter("slow_subscribers_total", "Subscribers that read too slowly", "outcome")
STREAM_EVENT_BYTES_ACCEPTED = Counter(
    "triplewire_stream_items_bytes_total", "Stored size of the events that streams have accepted"
)
STREAM_EVENTS_UNPARSED = Counter(
    "triplewire_stream_items_unparsed_total", "Events whose RDF a filter could not parse, once for each process"
)
SUBSCRIPTION_MISTAKES = Counter(
    "triplewire_subscription_mistakes_total", "Wrong changes of results that the broker has noticed and corrected"
)
_LOSSES = _labeled_counter("losses_total", "Times that an input, a stream or a history has lost data", "part")
_TRACE_SPANS = _labeled_counter("trace_spans_total", "Trace spans that were sent, failed or were dropped", "outcome")

JOURNAL_APPEND_FAILURES, JOURNAL_FSYNC_FAILURES = (_JOURNAL_FAILURES.labels(label) for label in ("append", "sync"))
QUADS_INSERTED, QUADS_DELETED = (_CHANGED_QUADS.labels(label) for label in ("inserted", "deleted"))
INITIAL_RESULT_ROWS_NOTIFIED, ADDED_ROWS_NOTIFIED, REMOVED_ROWS_NOTIFIED = (
    _NOTIFICATION_ROWS.labels(label) for label in ("first", "added", "removed")
)
TOKENS_ISSUED, TOKENS_RENEWED, TOKENS_EXPIRED = (
    _ACCESS_TOKEN_COUNTERS.labels(label) for label in ("issued", "renewed", "ran_out")
)
# "composed": the subscriber's queued notifications were coalesced. "closed": the subscriber was disconnected.
SLOW_SUBSCRIBERS_COALESCED, SLOW_SUBSCRIBERS_DISCONNECTED = (
    _SLOW_SUBSCRIBERS.labels(label) for label in ("composed", "closed")
)
SPANS_SENT, SPANS_FAILED, SPANS_DROPPED = (_TRACE_SPANS.labels(label) for label in ("sent", "failed", "dropped"))
LOSSES_BY_COMPONENT = {component: _LOSSES.labels(component) for component in ("inputs", "streams", "history")}
_ERROR_COUNTERS = {
    (gate, status): _ERROR_RESPONSES.labels(gate, status)
    for gate in PROTOCOL_LABEL_VALUES
    for status in (*HTTP_STATUS_LABEL_VALUES, "4xx", "5xx")
}

ALL_METRICS: tuple[Counter | LabeledCounter | Histogram, ...] = (
    QUERY_DURATION_HISTOGRAM,
    JOURNAL_FSYNC_DURATION_HISTOGRAM,
    _JOURNAL_FAILURES,
    _CHANGED_QUADS,
    _NOTIFICATION_ROWS,
    _ERROR_RESPONSES,
    _ACCESS_TOKEN_COUNTERS,
    _SLOW_SUBSCRIBERS,
    STREAM_EVENT_BYTES_ACCEPTED,
    STREAM_EVENTS_UNPARSED,
    SUBSCRIPTION_MISTAKES,
    _LOSSES,
    _TRACE_SPANS,
)


def count_error_response(gate: str, status: int) -> None:
    """Count an error response by its HTTP `status` and its protocol, `gate`: "http", "websocket" or "stream"."""
    counter = _ERROR_COUNTERS.get((gate, str(status)))
    (counter or _ERROR_COUNTERS[gate, "5xx" if status >= 500 else "4xx"]).inc()
