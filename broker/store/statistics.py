"""The cache of *figures*, the statistics of triple patterns from which joins are planned.

Theory of operation. A *probe* is a bounded read of the store that measures figures. A predicate is probed when a plan
first needs it, and only in the graphs that the pattern reads. So a figure never counts a quad that the query may not
see. A constant subject or object gets a probe of its own if the predicate is skewed, which means that some of its
subjects or objects have many quads, or if that is not known yet. Otherwise the typical figure is close enough.
Before a hash join of large patterns, the planner asks for their exact *sizes*, which are kept until the next probe of
the predicate. A path with `*` or `+` is cached like a predicate, whose writes are those of all predicates in the path.

The cache counts the written quads of each predicate. Figures become *stale* when their predicate has doubled or halved,
or when much of it has been rewritten. Stale figures are probed again, and stay in use until the new ones arrive. After
a far larger growth, figures are dropped. Time alone never makes them stale, so a query keeps its plan, and the order of
its rows, while the data stays the same and the cache has room. A compaction changes no figure.

This module only stores figures, and any thread may call it. `figure_supply.py` decides who runs the probes.
"""

from __future__ import annotations

import math
import threading
import time
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple, TypeAlias

from pyoxigraph import DefaultGraph

from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.model.quad_sets import count_by_graph
from triplewire.broker.readers.probes import (
    MAX_COUNTED_SIZE,
    MAX_TERM_COUNT,
    GraphSet,
    Measurement,
    Probe,
    extrapolate_count,
)
from triplewire.broker.sparql.joins.figures import Figures

ProbeRunner: TypeAlias = Callable[[Sequence[Probe]], Sequence[Measurement]]

_EntryKey: TypeAlias = tuple[str | None, GraphSet]  # a predicate, or None for any, and a set of graphs

_MAX_CACHE_BYTES = 64 * 2**20
_BYTES_PER_ENTRY = 2000  # an estimate, without the terms
_BYTES_PER_TERM = 200  # an estimate, without the text
# The core thread updates each entry that reads a written graph, so the entries of one predicate and graph are limited.
_MAX_ENTRIES_PER_GRAPH = 128
_MAX_INDEXED_GRAPHS = 16  # an entry with more graphs is checked after writes to any graph
_MAX_CONSTANTS_PER_ENTRY = 256
_MAX_CONSTANT_CHARS = 500  # a longer constant is not probed
_MAX_UNSKEWED_COUNT = 32  # a predicate is skewed if one subject or object has more quads
# The sample of a large predicate can miss a common value among many rare ones. So this many of its subjects, and of its
# objects, are counted even if the sample shows no skew. Lookups by an ID soon use them up, and then cost no probe.
_CONSTANTS_TO_CHECK_SAMPLE = 8
_MIN_NOTICED_CHANGE = 64  # a predicate's writes are compared with its figures in batches of this size
_GROWTH_FACTOR_TO_DROP = 8
# Writes can make a rare value common without changing the predicate's size. So a predicate is also probed again after
# writes that amount to this share of its size, and to at least this number of quads.
_REWRITTEN_SHARE = 0.25
_MIN_REWRITTEN_QUADS = 256
# Sensor readings rewrite a predicate all the time, and hardly change its figures. If a probe has confirmed the figures,
# small writes make them stale only once they have this age.
_MIN_AGE_OF_CONFIRMED_FIGURES_S = 60.0


class _WriteCounts(NamedTuple):
    """The numbers of inserted and of deleted quads."""

    inserted: int = 0
    deleted: int = 0


@dataclass(slots=True, eq=False)
class _Entry:
    """The cached figures of one predicate in one set of graphs.

    Attributes:
        key: The predicate and the graphs.
        predicates: The predicates whose writes can change the figures.
        measurement: The result of the predicate's last probe, or None if there is no usable one.
        counts: The number of quads of each probed constant. A key is `(subject, None)` or `(None, object)`.
        sizes: The results of the probes with a `count_limit`, each with that limit. The keys are as in `counts`.
        changes: The numbers of quads that have been written since the entry was created.
        changes_at_probe: The value of `changes` when the last probe began.
        probed_at: The time at which the last probe ended.
        is_stale: Whether the predicate should be probed again.
        is_confirmed: Whether the last probe found the same figures as the one before.
        size_bytes: The memory for which the entry is counted in the cache.
    """

    key: _EntryKey
    predicates: tuple[str | None, ...]
    measurement: Measurement | None = None
    counts: dict[tuple[str | None, str | None], float] = field(default_factory=dict)
    sizes: dict[tuple[str | None, str | None], tuple[float, int]] = field(default_factory=dict)
    changes: _WriteCounts = field(default_factory=_WriteCounts)
    changes_at_probe: _WriteCounts = field(default_factory=_WriteCounts)
    probed_at: float = 0
    is_stale: bool = False
    is_confirmed: bool = False
    size_bytes: int = 0


@dataclass(slots=True)
class _PredicateState:
    """The entries of one predicate, and its *pending* writes: the quads, by graph, that no entry has counted yet.

    `entries_by_graph` lists an entry under each of its graphs, or under None if it has many. Each value is an ordered
    set.
    """

    entries_by_graph: dict[GraphName | None, dict[_Entry, None]] = field(default_factory=dict)
    inserted: Counter[GraphName] = field(default_factory=Counter)
    deleted: Counter[GraphName] = field(default_factory=Counter)
    pending_quad_count: int = 0


class CachedFigures(NamedTuple):
    """The result of a lookup in the cache.

    Attributes:
        figures: The figures of each pattern, or None if any pattern's predicate has none.
        due_probes: The probes that would supply missing figures, or refresh stale ones.
    """

    figures: tuple[Figures, ...] | None
    due_probes: list[Probe]


class Statistics:
    """The cache of one dataset's figures.

    Attributes:
        version: A number that grows whenever `get_figures` may give another result.
        written_quad_count: The number of quads that have been inserted or deleted.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self.version = 0
        self.written_quad_count = 0
        self._clock = clock
        self._lock = threading.Lock()
        self._predicates: dict[str | None, _PredicateState] = {}  # None is a variable, which matches every predicate
        self._entries = OrderedDict[_EntryKey, _Entry]()  # the least recently used one first
        self._size_bytes = 0

    # --- reading ------------------------------------------------------------------------------------------------

    def get_figures(self, patterns: Iterable[Probe]) -> CachedFigures:
        """Return the cached figures of one plan's patterns, and the probes that are due. This never reads the store."""
        figures: list[Figures] = []
        due_probes: dict[Probe, None] = {}  # an ordered set
        is_complete = True
        with self._lock:
            for pattern in patterns:
                entry = self._entries.get((pattern.predicate, pattern.graphs))
                if entry is not None:
                    self._entries.move_to_end(entry.key)
                if entry is None or entry.measurement is None or entry.is_stale:
                    due_probes[pattern._replace(subject=None, object=None, count_limit=0)] = None
                if entry is None or entry.measurement is None:
                    is_complete = False
                elif pattern.count_limit:
                    size = _find_size(entry, pattern)
                    figures.append(Figures(size or 0))
                    is_complete &= size is not None
                    if size is None and not entry.is_stale:
                        due_probes[pattern] = None
                elif pattern.subject is None and pattern.object is None:
                    figures.append(entry.measurement.figures)
                else:
                    count, needs_probe = _estimate_constant(pattern, entry.measurement, entry.counts)
                    figures.append(Figures(count))
                    # The next probe of a stale predicate would discard the count.
                    if needs_probe and not entry.is_stale:
                        due_probes[pattern] = None
        return CachedFigures(tuple(figures) if is_complete else None, list(due_probes))

    def copy_entries(self, patterns: Iterable[Probe]) -> Statistics:
        """Return a separate cache with the current figures of some patterns. It does not follow any writes."""
        copy = Statistics(self._clock)
        with self._lock:
            for pattern in patterns:
                if (entry := self._entries.get((pattern.predicate, pattern.graphs))) is not None:
                    copied = copy._get_or_create_entry(pattern)
                    copied.measurement = entry.measurement
                    copied.counts = dict(entry.counts)
                    copied.sizes = dict(entry.sizes)
                    copied.is_stale = entry.is_stale
        return copy

    # --- probing ------------------------------------------------------------------------------------------------

    def probe(self, probes: Sequence[Probe], run_probes: ProbeRunner, *, snapshot_at: int | None = None) -> bool:
        """Run probes and store their results. Exceptions of `run_probes` propagate.

        If the probes read a snapshot, `snapshot_at` is the value that `written_quad_count` had when it was taken.
        Return false, and run nothing, if the snapshot is too old to give figures of the current data.
        """
        with self._lock:
            if snapshot_at is not None and self.written_quad_count - snapshot_at >= _MIN_NOTICED_CHANGE:
                return False
            while self._entries and self._size_bytes > _MAX_CACHE_BYTES:
                self._remove_entry(next(iter(self._entries.values())))
            # The entries exist before the probes run, so they count each write that the probes may not see.
            entries = [self._get_or_create_entry(probe) for probe in probes]
            changes = [entry.changes for entry in entries]
        measurements = run_probes(probes)  # without the lock, which the core thread needs for its writes
        with self._lock:
            for probe, entry, changes_at_probe, measurement in zip(probes, entries, changes, measurements, strict=True):
                if probe.count_limit:
                    _store_size(entry, probe, measurement.figures.size)
                elif probe.subject is None and probe.object is None:
                    self._store_measurement(entry, measurement, changes_at_probe)
                else:
                    _store_count(entry, probe, measurement.figures.size)
            for entry in set(entries):
                self._update_size(entry)
            self.version += 1
        return True

    def _store_measurement(self, entry: _Entry, measurement: Measurement, changes_at_probe: _WriteCounts) -> None:
        figures = Figures(*map(_round_to_power, measurement.figures))
        entry.is_confirmed = entry.measurement is not None and entry.measurement.figures == figures
        entry.measurement = measurement._replace(figures=figures)
        entry.counts = {}
        entry.sizes = {}
        entry.changes_at_probe = changes_at_probe
        entry.probed_at = self._clock()
        entry.is_stale = False
        self._check_staleness(entry, recent_changes=0)  # for the writes during the probe

    # --- limiting the cache -------------------------------------------------------------------------------------

    def _get_or_create_entry(self, probe: Probe) -> _Entry:
        key = probe.predicate, probe.graphs
        if key in self._entries:
            return self._entries[key]
        entry = self._entries[key] = _Entry(key, probe.hop_predicates or (probe.predicate,))
        for predicate in entry.predicates:
            entries_by_graph = self._predicates.setdefault(predicate, _PredicateState()).entries_by_graph
            for graph in _list_index_keys(probe.graphs):
                entries = entries_by_graph.setdefault(graph, {})
                entries[entry] = None
                if len(entries) > _MAX_ENTRIES_PER_GRAPH:
                    self._remove_entry(next(iter(entries)))
        self._update_size(entry)
        return entry

    def _remove_entry(self, entry: _Entry) -> None:
        _, graphs = entry.key
        del self._entries[entry.key]
        self._size_bytes -= entry.size_bytes
        for predicate in entry.predicates:
            entries_by_graph = self._predicates[predicate].entries_by_graph
            for graph in _list_index_keys(graphs):
                del entries_by_graph[graph][entry]
                if not entries_by_graph[graph]:
                    del entries_by_graph[graph]
            if not entries_by_graph:
                del self._predicates[predicate]

    def _update_size(self, entry: _Entry) -> None:
        if self._entries.get(entry.key) is not entry:  # it was removed while its probe ran
            return
        predicate, graphs = entry.key
        terms = [predicate, *(subject or object_ for subject, object_ in (*entry.counts, *entry.sizes))]
        size_bytes = _BYTES_PER_ENTRY + _estimate_bytes(terms) + _estimate_bytes_of_graphs(graphs)
        self._size_bytes += size_bytes - entry.size_bytes
        entry.size_bytes = size_bytes

    # --- following the writes -----------------------------------------------------------------------------------

    def count_write(self, delta: QuadDelta) -> None:
        """Count the quads of a write, and mark figures as stale if need be. Only the core thread may call this."""
        self.written_quad_count += len(delta.inserted) + len(delta.deleted)
        predicates = self._predicates
        if not predicates:
            return
        changed: list[_PredicateState] = []
        # No other thread uses the pending counters, so this loop, which can be long, does not need the lock.
        for iri, graph, count, is_insert in _count_changes(delta):
            for predicate in (predicates.get(iri), predicates.get(None)):
                if predicate is not None:
                    (predicate.inserted if is_insert else predicate.deleted)[graph] += count
                    predicate.pending_quad_count += count
                    # The predicate is listed only once, however many of its quads follow.
                    if 0 <= predicate.pending_quad_count - _MIN_NOTICED_CHANGE < count:
                        changed.append(predicate)
        for predicate in changed:
            with self._lock:
                self._flush_pending_writes(predicate)

    def _flush_pending_writes(self, predicate: _PredicateState) -> None:
        """Add a predicate's pending writes to each entry whose graphs they touch. The caller must hold the lock."""
        written_graphs = (None, *predicate.inserted.keys() | predicate.deleted.keys())
        for entry in {entry for graph in written_graphs for entry in predicate.entries_by_graph.get(graph, ())}:
            _, graphs = entry.key
            inserted = _count_in_graphs(graphs, predicate.inserted)
            deleted = _count_in_graphs(graphs, predicate.deleted)
            if inserted or deleted:
                entry.changes = _WriteCounts(entry.changes.inserted + inserted, entry.changes.deleted + deleted)
                self._check_staleness(entry, inserted + deleted)
        predicate.inserted.clear()
        predicate.deleted.clear()
        predicate.pending_quad_count = 0

    def _check_staleness(self, entry: _Entry, recent_changes: int) -> None:
        """Mark an entry as stale, or drop its figures, if too much was written since its probe.

        `recent_changes` is the number of quads in the latest batch of writes.
        """
        if entry.measurement is None:
            return
        inserted = entry.changes.inserted - entry.changes_at_probe.inserted
        deleted = entry.changes.deleted - entry.changes_at_probe.deleted
        # A larger size is only an assumption, which a new probe would repeat however much the predicate has grown.
        is_size_known = entry.measurement.figures.size <= MAX_COUNTED_SIZE
        size = min(max(entry.measurement.figures.size, _MIN_NOTICED_CHANGE), MAX_COUNTED_SIZE)
        if is_size_known and inserted - deleted >= _GROWTH_FACTOR_TO_DROP * size:
            entry.measurement = None
            self.version += 1
            return
        has_grown = is_size_known and inserted - deleted >= size
        has_shrunk = deleted - inserted >= size / 2
        may_be_readings = entry.is_confirmed and self._clock() - entry.probed_at < _MIN_AGE_OF_CONFIRMED_FIGURES_S
        rewritten = recent_changes if may_be_readings else inserted + deleted
        is_rewritten = rewritten >= max(size * _REWRITTEN_SHARE, _MIN_REWRITTEN_QUADS)
        if not entry.is_stale and (has_grown or has_shrunk or is_rewritten):
            entry.is_stale = True
            self.version += 1


def _list_index_keys(graphs: GraphSet) -> Iterable[GraphName | None]:
    """Return the keys of `_PredicateState.entries_by_graph` under which an entry is listed."""
    return graphs.names if graphs.names and len(graphs.names) <= _MAX_INDEXED_GRAPHS else (None,)


def _estimate_bytes(terms: Iterable[object]) -> int:
    return sum(_BYTES_PER_TERM + len(str(term)) for term in terms)


@lru_cache(maxsize=4)  # the patterns of a query have the same graphs, which can be thousands
def _estimate_bytes_of_graphs(graphs: GraphSet) -> int:
    return _estimate_bytes(graphs.names or ())


def _store_count(entry: _Entry, probe: Probe, count: float) -> None:
    """Store the number of quads that have the constant of a probe."""
    if len(entry.counts) >= _MAX_CONSTANTS_PER_ENTRY:
        # The common values stay, because a constant without a count is taken to be rare.
        largest = sorted(entry.counts.items(), key=lambda item: -item[1])
        entry.counts = dict(largest[: _MAX_CONSTANTS_PER_ENTRY // 2])
    if count < MAX_TERM_COUNT:  # the limit itself stays exact, so that `extrapolate_count` recognizes it
        count = _round_to_power(count, base=4)
    entry.counts[probe.subject, probe.object] = count


def _store_size(entry: _Entry, probe: Probe, size: float) -> None:
    """Store the result of a probe with a `count_limit`."""
    if len(entry.sizes) >= _MAX_CONSTANTS_PER_ENTRY:
        del entry.sizes[next(iter(entry.sizes))]
    entry.sizes[probe.subject, probe.object] = size, probe.count_limit


def _find_size(entry: _Entry, pattern: Probe) -> float | None:
    """Return a pattern's size up to its `count_limit`, or None if it is unknown or may have grown."""
    size, limit = entry.sizes.get((pattern.subject, pattern.object), (0, 0))
    if entry.is_stale or limit <= size < pattern.count_limit:
        return None
    return min(size, pattern.count_limit)


def _estimate_constant(
    pattern: Probe, measurement: Measurement, counts: dict[tuple[str | None, str | None], float]
) -> tuple[float, bool]:
    """Estimate the size of a pattern with a constant subject or object. Also return whether it should be probed."""
    if pattern.subject is not None:
        term = pattern.subject
        typical = measurement.figures.per_subject
        largest = measurement.max_per_subject
    else:
        term = pattern.object or ""
        typical = measurement.figures.per_object
        largest = measurement.max_per_object
    if (count := counts.get((pattern.subject, pattern.object))) is not None:
        return extrapolate_count(count, measurement.figures.size, pattern), False
    if largest <= _MAX_UNSKEWED_COUNT:
        if measurement.figures.size < MAX_TERM_COUNT:  # the probe has seen every quad
            return typical, False
        known = [count for (subject, _), count in counts.items() if (subject is None) == (pattern.subject is None)]
        if len(known) >= _CONSTANTS_TO_CHECK_SAMPLE and max(known) <= _MAX_UNSKEWED_COUNT:
            return typical, False
    # Assume that the constant is rare, as Oxigraph does. Common values are few, so they are soon in the cache.
    return min(typical, _MAX_UNSKEWED_COUNT), len(term) <= _MAX_CONSTANT_CHARS


def _round_to_power(figure: float, base: float = math.sqrt(2)) -> float:
    """Round a figure to a power of `base`, and to at least 1, so that similar figures share a cached plan."""
    exponent = round(math.log(max(figure, 1), base))
    return round(math.pow(base, exponent), 1)


def _count_changes(delta: QuadDelta) -> Iterator[tuple[str, GraphName, int, bool]]:
    """Yield predicates and graphs, each with a number of changed quads and whether those are inserted."""
    if not delta.is_large:
        for quads, is_insert in ((delta.inserted, True), (delta.deleted, False)):
            for quad in quads:
                yield str(quad.predicate), quad.graph_name, 1, is_insert
        return
    for predicate, group in delta.group_by_predicate().items():
        for group_quads, is_insert in ((group.inserted, True), (group.deleted, False)):
            for graph, count in count_by_graph(group_quads).items():
                yield str(predicate), graph, count, is_insert


def _count_in_graphs(graphs: GraphSet, quads_by_graph: Counter[GraphName]) -> int:
    if graphs.names is not None:
        return sum(quads_by_graph[name] for name in graphs.names.intersection(quads_by_graph))
    if graphs.is_named:
        return quads_by_graph.total() - quads_by_graph[DefaultGraph()]
    return quads_by_graph.total()
