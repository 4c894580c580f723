"""The supply of statistics (*figures*) to the planner of joins, and the choice of the thread that measures them.

Missing or stale figures are measured by *probes*, which are bounded reads of the store. A thread that serves only its
own client, such as a reader thread, waits for the probes. The core thread and the event loop serve all clients, so they
never wait: they use what is cached, and ask a background thread for the rest.

A broker without reader processes evaluates every query on the calling thread, and cannot interrupt it. In such a
broker, every caller runs its own probes, because a bad plan would block the caller for far longer.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple

from pyoxigraph import DefaultGraph

from triplewire.broker.dataset.dataset import Dataset
from triplewire.broker.errors import BrokerError, NotEnoughMemory, ShuttingDown
from triplewire.broker.model import GraphName
from triplewire.broker.readers.pool import ReaderProcessPool
from triplewire.broker.readers.probes import GraphSet, Measurement, Probe, run_probes
from triplewire.broker.runtime.threads import WorkerThreads
from triplewire.broker.sparql.joins.figures import FigureRequest, Figures, UnnamedGraph
from triplewire.broker.sparql.texts import parse_named_node

from .statistics import CachedFigures, ProbeRunner, Statistics

log = logging.getLogger("triplewire.broker.store")

# In a smaller dataset, no order of joins matters much, and a probe is not worth a reader process.
MIN_QUADS_FOR_CORE_FIGURES = 256
_MAX_QUEUED_REQUESTS = 32
# Updates can bring new constants and graphs for ever, and must not keep a reader process busy.
_PAUSE_BETWEEN_BATCHES_S = 1.0
_DEFAULT_GRAPH_ONLY = GraphSet(frozenset({DefaultGraph()}))


class Prober(NamedTuple):
    """The way to run probes for a caller that may wait for them.

    Attributes:
        run_probes: A function that runs probes, and blocks until it has their results.
        snapshot_at: If the probes read a snapshot, the value of `Statistics.written_quad_count` when it was taken.
    """

    run_probes: ProbeRunner
    snapshot_at: int | None = None


class FigureSupply:
    """The statistics of a dataset, and a background thread that runs probes for callers that must not wait.

    Args:
        dataset: The dataset.
        reader_pool: The processes that run the probes, or None. The core thread must never wait for this pool.
    """

    def __init__(self, dataset: Dataset, reader_pool: ReaderProcessPool | None) -> None:
        self.statistics = Statistics()
        self._dataset = dataset
        self._reader_pool = reader_pool
        self._lock = threading.Lock()
        self._queued_requests: dict[tuple[Probe, ...], None] = {}  # an ordered set of the patterns of each plan
        self._is_batch_scheduled = False
        self._end_pause = threading.Event()
        self._is_closed = False
        self._thread: WorkerThreads | None = None
        # Listeners are called in order, and the reader pools have added theirs first. So a probe in a reader process
        # sees each write that the statistics have counted.
        dataset.add_change_listener(self.statistics.count_write)

    def read_figures(self, patterns: Sequence[Probe], prober: Prober | None) -> CachedFigures:
        """Return the figures of one plan's patterns, and the probes that are still due.

        With a `prober`, or if there is no background thread, first run the probes for missing and stale figures.
        Otherwise, queue those probes and return at once.

        Raises:
            BrokerError: A probe was canceled, or its reader process failed.
        """
        cached = self.statistics.get_figures(patterns)
        if not cached.due_probes:
            return cached
        if prober is None:
            if self.has_background_thread:
                self.request_probes(patterns)
                return cached
            prober = Prober(lambda probes: run_probes(self._dataset.store, probes))
        statistics = self.statistics
        # If the store's files fail, the evaluation of the query will report it.
        with suppress(OSError, RuntimeError):
            # The first round probes the predicates. Their figures decide which constants the second round probes.
            for _ in range(2):
                if not cached.due_probes:
                    break
                if not statistics.probe(cached.due_probes, prober.run_probes, snapshot_at=prober.snapshot_at):
                    # The figures of an outdated snapshot serve only the query that reads it.
                    statistics = statistics.copy_entries(patterns)
                    prober = Prober(prober.run_probes)
                    statistics.probe(cached.due_probes, prober.run_probes)
                cached = statistics.get_figures(patterns)
        if statistics is self.statistics:
            return cached
        self.request_probes(patterns)
        return CachedFigures(cached.figures, self.statistics.get_figures(patterns).due_probes)

    @property
    def is_on_disk(self) -> bool:
        """Whether the dataset uses the disk engine."""
        return self._dataset.is_on_disk

    @property
    def has_background_thread(self) -> bool:
        """Whether a background thread runs the probes for callers that have no `Prober`."""
        return self._reader_pool is not None

    def request_probes(self, patterns: Iterable[Probe], *, is_urgent: bool = False) -> None:
        """Ask the background thread to probe one plan's patterns, and return at once.

        The request is ignored if the dataset is small. An ordinary request is also ignored if the queue is full. An
        urgent one is not, and it ends the thread's pause between batches.
        """
        quad_count = self._dataset.deleted_quad_tracker.current_quad_count
        if not self.has_background_thread or quad_count < MIN_QUADS_FOR_CORE_FIGURES:
            return
        with self._lock:
            if self._is_closed:
                return
            if is_urgent or len(self._queued_requests) < _MAX_QUEUED_REQUESTS:
                self._queued_requests[tuple(patterns)] = None
            if is_urgent:
                self._end_pause.set()
            if not self._is_batch_scheduled:
                # The thread is kept between batches, because it must outlive the reader processes that it starts.
                try:
                    self._thread = self._thread or WorkerThreads(1, "prober")
                except NotEnoughMemory:  # Queries also work without figures.
                    return
                self._is_batch_scheduled = True
                self._thread.submit(self._run_batch)

    def _run_batch(self) -> None:
        """Run the probes of all queued requests, and then pause. This runs on the background thread."""
        with self._lock:
            requests = list(self._queued_requests)
            self._queued_requests.clear()
            self._is_batch_scheduled = False
            self._end_pause.clear()
        try:
            for patterns in reversed(requests):  # an urgent request is among the latest
                self.read_figures(patterns, Prober(self._run_in_reader_process))
        except BrokerError as error:  # the next evaluation asks again, and the pool reports a lasting failure
            log.debug("the data could not be probed: %s", error.description)
        if not self._is_closed:
            self._end_pause.wait(_PAUSE_BETWEEN_BATCHES_S)

    def _run_in_reader_process(self, probes: Sequence[Probe]) -> list[Measurement]:
        assert self._reader_pool is not None
        return self._reader_pool.run_probes(probes, self._raise_if_closed)

    def _raise_if_closed(self) -> None:
        if self._is_closed:
            raise ShuttingDown("the broker is shutting down")

    def close(self) -> None:
        """Tell the background thread to exit, without waiting for it. Call this after closing the reader pool."""
        with self._lock:
            self._is_closed = True
            self._end_pause.set()
            if self._thread is not None:
                self._thread.stop()


class FigureReader:
    """The source of figures for one query or update, which remembers what it has returned.

    Args:
        supply: The supply of figures.
        prober: The way to run probes, or None if the caller must not wait for them.

    Attributes:
        figures: The result of each call of `read`.
        incomplete_patterns: All patterns of the calls for which some figures were missing or stale.
    """

    def __init__(self, supply: FigureSupply, prober: Prober | None = None) -> None:
        self._supply = supply
        self._prober = prober
        self._patterns_by_call: list[list[Probe]] = []
        self._has_found_better_figures = False
        self.figures: list[tuple[Figures, ...] | None] = []
        self.incomplete_patterns: list[Probe] = []

    def read(self, options: Mapping[str, Any], request: FigureRequest) -> tuple[Figures, ...] | None:
        """Return the figures of each requested pattern, or None if some are missing.

        `options` are the keyword arguments of Oxigraph's `Store.query`, which can select the graphs of the query.
        """
        patterns = _list_probes(options, request, is_on_disk=self._supply.is_on_disk)
        figures, due_probes = self._supply.read_figures(patterns, self._prober)
        self._patterns_by_call.append(patterns)
        self.figures.append(figures)
        if due_probes:
            self.incomplete_patterns += patterns
        return figures

    def poll_for_better_figures(self) -> bool:
        """Check whether the due probes have finished, and have changed what `read` would return.

        While probes are still due, request them urgently. The result is true at most once, so that a slow update
        restarts at most once.
        """
        if not self.incomplete_patterns or self._has_found_better_figures:
            return False
        current = [self._supply.statistics.get_figures(patterns) for patterns in self._patterns_by_call]
        if any(cached.due_probes for cached in current):
            self._supply.request_probes(self.incomplete_patterns, is_urgent=True)
            return False
        self.incomplete_patterns = []
        self._has_found_better_figures = [cached.figures for cached in current] != self.figures
        return self._has_found_better_figures


def _list_probes(options: Mapping[str, Any], request: FigureRequest, *, is_on_disk: bool) -> list[Probe]:
    """Convert the patterns of a request to probes, each restricted to the graphs that the query reads for it."""
    default_graphs, named_graphs = _resolve_graph_sets(options, request)
    probes = []
    for graph, subject, predicate, object_, hop_predicates in request.patterns:
        if graph is UnnamedGraph.DEFAULT:
            graphs = default_graphs
        elif graph is UnnamedGraph.ANY_NAMED:
            graphs = named_graphs
        else:
            names = _parse_graph_name(graph)
            if named_graphs.names is not None:
                names &= named_graphs.names  # a graph outside the query's dataset must count as empty
            graphs = GraphSet(names)
        probes.append(Probe(graphs, subject, predicate, object_, is_on_disk, request.count_limit, hop_predicates))
    return probes


def _resolve_graph_sets(options: Mapping[str, Any], request: FigureRequest) -> tuple[GraphSet, GraphSet]:
    """Return the default and the named graphs of a query. As in Oxigraph, the options override FROM."""
    default_graphs = _DEFAULT_GRAPH_ONLY
    named_graphs = GraphSet(None, is_named=True)
    if request.default_graphs or request.named_graphs:
        default_graphs = GraphSet(_parse_graph_names(request.default_graphs))
        named_graphs = GraphSet(_parse_graph_names(request.named_graphs), is_named=True)
    if options.get("use_default_graph_as_union"):
        default_graphs = GraphSet(None)
    if (names := options.get("default_graph")) is not None:
        default_graphs = GraphSet(frozenset(names if isinstance(names, list) else [names]))
    if (names := options.get("named_graphs")) is not None:
        named_graphs = GraphSet(frozenset(names), is_named=True)
    return default_graphs, named_graphs


def _parse_graph_names(iris: Iterable[str]) -> frozenset[GraphName]:
    return frozenset().union(*map(_parse_graph_name, iris))


@lru_cache(maxsize=256)
def _parse_graph_name(iri: str) -> frozenset[GraphName]:
    """Return a set that contains the graph with this IRI, or an empty set if the IRI is invalid."""
    try:
        return frozenset({parse_named_node(iri)})
    except SyntaxError:
        return frozenset()
