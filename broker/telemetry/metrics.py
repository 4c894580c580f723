"""What is counted where it happens, for /metrics: figures of this process that no part's state tells.

A process is one broker, so they are the module's.  Every label has few values, all known here, and each of them is shown
from the start: a rate needs a zero before its first one.

Some are counted several times with each update.  So what is counted is only put down, and added up when somebody reads it
or much has come together: counting costs next to nothing, and no thread waits for another.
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
    # All that it asks for is `collect`; its package is loaded when somebody reads the figures
    Collector = object

_T = TypeVar("_T")
_MOST = 512  # values that are put down and not added up

# From half a millisecond to a minute; what the disk does, from a tenth of one.
SECONDS = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
_DISK_SECONDS = (0.0001, 0.00025, *SECONDS[:-2])

GATES = ("http", "websocket", "stream")
# Others are shown as 4xx or 5xx, so that there is an end to them.
STATUSES = ("400", "401", "403", "404", "405", "406", "413", "415", "429", "500", "503", "504")


class Counter(Collector):
    """What only grows; any thread may count."""

    def __init__(self, name: str, meaning: str) -> None:
        self._name = name
        self._meaning = meaning
        self._lock = threading.Lock()
        self._new: deque[int] = deque()
        self._sum = 0

    @property
    def value(self) -> int:
        """How much it has counted."""
        self._add_up()
        return self._sum

    def inc(self, amount: int = 1) -> None:
        """Count."""
        new = self._new
        new.append(amount)
        if len(new) > _MOST:
            self._add_up()

    def collect(self) -> list[Metric]:
        """What it has counted (the interface of a Prometheus collector)."""
        from prometheus_client.core import CounterMetricFamily  # noqa: PLC0415 - see `Collector`

        return [CounterMetricFamily(self._name.removesuffix("_total"), self._meaning, value=self.value)]

    def _add_up(self) -> None:
        with self._lock:
            self._sum += sum(_taken(self._new))


class Counters(Collector):
    """Counters of one name that differ in the values of their labels."""

    def __init__(self, name: str, meaning: str, labels: Sequence[str]) -> None:
        self._name = name
        self._meaning = meaning
        self._labels = tuple(labels)
        self._counters: dict[tuple[str, ...], Counter] = {}

    def labels(self, *values: str) -> Counter:
        """The one with these values, in the labels' order; it is shown from now on."""
        assert len(values) == len(self._labels)
        return self._counters.setdefault(values, Counter(self._name, self._meaning))

    def collect(self) -> list[Metric]:
        """What all of them have counted."""
        from prometheus_client.core import CounterMetricFamily  # noqa: PLC0415 - see `Collector`

        family = CounterMetricFamily(self._name.removesuffix("_total"), self._meaning, labels=self._labels)
        for values, counter in self._counters.items():
            family.add_metric(values, counter.value)
        return [family]


class Histogram(Collector):
    """How often which value was seen, by upper bounds; any thread may say one."""

    def __init__(self, name: str, meaning: str, bounds: Sequence[float]) -> None:
        """`bounds` rise; beyond the last one there is one more bucket."""
        self._name = name
        self._meaning = meaning
        self._bounds = tuple(bounds)
        self._lock = threading.Lock()
        self._new: deque[float] = deque()
        self._counts = [0] * (len(self._bounds) + 1)
        self._sum = 0.0

    def observe(self, value: float) -> None:
        """It was seen."""
        new = self._new
        new.append(value)
        if len(new) > _MOST:
            self._add_up()

    @contextmanager
    def time(self) -> Iterator[None]:
        """Observe the seconds of a block, however it ends."""
        began = time.perf_counter()
        try:
            yield
        finally:
            self.observe(time.perf_counter() - began)

    def collect(self) -> list[Metric]:
        """What it has seen (the interface of a Prometheus collector)."""
        from prometheus_client.core import HistogramMetricFamily  # noqa: PLC0415 - see `Collector`
        from prometheus_client.utils import floatToGoString  # noqa: PLC0415 - see `Collector`

        self._add_up()
        with self._lock:
            counts, total = list(accumulate(self._counts)), self._sum
        bounds = [*map(floatToGoString, self._bounds), "+Inf"]
        buckets = list(zip(bounds, counts, strict=True))
        return [HistogramMetricFamily(self._name, self._meaning, buckets=buckets, sum_value=total)]

    def _add_up(self) -> None:
        with self._lock:
            values = sorted(_taken(self._new))
            self._sum += sum(values)
            before = 0
            for at, bound in enumerate(self._bounds):
                within = bisect_right(values, bound)
                self._counts[at] += within - before
                before = within
            self._counts[-1] += len(values) - before


def _taken(new: deque[_T]) -> list[_T]:
    """What is there now, taken away; others may go on putting down meanwhile."""
    return [new.popleft() for _ in range(len(new))]


def _counters(name: str, meaning: str, *labels: str) -> Counters:
    return Counters(f"triplewire_{name}", meaning, labels)


def seconds(name: str, meaning: str, bounds: tuple[float, ...] = SECONDS) -> Histogram:
    """How long something takes; `name` is without the project's."""
    return Histogram(f"triplewire_{name}", meaning, bounds)


QUERY_SECONDS = seconds("query_seconds", "From a query's admission to the last byte of its answer")
SYNC_SECONDS = seconds(
    "journal_sync_seconds", "Making what was appended safe from a loss of power (fsync)", _DISK_SECONDS
)
_JOURNAL_FAILURES = _counters("journal_failures_total", "What the journal could not do", "operation")
_QUADS = _counters("quads_total", "Quads that updates inserted and deleted", "change")
_ROWS = _counters("notification_rows_total", "Rows of notifications, for each subscriber", "change")
_ERRORS = _counters("errors_total", "Requests that were answered by an error", "gate", "status")
_TOKENS = _counters("tokens_total", "Tokens by what became of them", "event")
_SLOW = _counters("slow_subscribers_total", "Subscribers that did not read", "outcome")
STREAM_BYTES = Counter(
    "triplewire_stream_items_bytes_total", "Items that streams have taken, as they are kept"
)
_SPANS = _counters("trace_spans_total", "Spans of traces by what became of them", "outcome")

APPEND_FAILED, SYNC_FAILED = (_JOURNAL_FAILURES.labels(each) for each in ("append", "sync"))
INSERTED, DELETED = (_QUADS.labels(each) for each in ("inserted", "deleted"))
FIRST_ROWS, ADDED_ROWS, REMOVED_ROWS = (_ROWS.labels(each) for each in ("first", "added", "removed"))
ISSUED, RENEWED, RAN_OUT = (_TOKENS.labels(each) for each in ("issued", "renewed", "ran_out"))
# Of a composed one the changes that wait are put together; a closed one is disconnected.
COMPOSED, CLOSED = (_SLOW.labels(each) for each in ("composed", "closed"))
SPANS_SENT, SPANS_FAILED, SPANS_DROPPED = (_SPANS.labels(each) for each in ("sent", "failed", "dropped"))
_STATUS = {
    (gate, status): _ERRORS.labels(gate, status) for gate in GATES for status in (*STATUSES, "4xx", "5xx")
}

ALL: tuple[Counter | Counters | Histogram, ...] = (
    QUERY_SECONDS,
    SYNC_SECONDS,
    _JOURNAL_FAILURES,
    _QUADS,
    _ROWS,
    _ERRORS,
    _TOKENS,
    _SLOW,
    STREAM_BYTES,
    _SPANS,
)


def refused(gate: str, status: int) -> None:
    """A gate of `GATES` has answered a request by an error."""
    found = _STATUS.get((gate, str(status)))
    (found or _STATUS[gate, "5xx" if status >= 500 else "4xx"]).inc()
