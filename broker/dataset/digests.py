"""Digests of the content of graphs, from which the Graph Store makes its entity tags.

Theory of operation. A digest depends only on the quads: it is the sum of their hashes, hashed again. So nothing has to
be stored or replicated. All brokers with the same quads agree, whatever restarts, restores or offline loads lie between
them, and a digest reveals nothing about other graphs.

The first request for a digest scans the graph, and starts a *tracker*. From then on, each write adds the hashes of its
inserted quads to the tracker's sum, and subtracts those of its deleted quads. A tracker ends when it has not been used
for a while, or when a large write touches its graph. Without trackers, a write does none of this.

A scan reads one snapshot of the store. It holds the store's lock only while it fetches a batch, so writes continue.
They do not disturb it, because the tracker already sums them up.

A query runs on a snapshot of its own. A digest describes the query's results only if no write has touched the graph in
between, which `DigestReading.is_current` tells.

A reader does not wait for the scan of a large graph. It gets a *version* instead (versions.py).
"""

from __future__ import annotations

import hashlib
import threading
import time
from collections import OrderedDict
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field
from itertools import islice

from pyoxigraph import Quad, QueryBoolean

from triplewire.broker.model import GraphName, QuadDelta
from triplewire.broker.rights import GraphSet, graph_name_to_term

from .current_store import OxigraphStoreHolder
from .versions import GraphVersion, GraphVersions

MAX_SMALL_GRAPH_QUADS = 100_000
TRACKER_IDLE_TIMEOUT_S = 600.0
MAX_TRACKERS = 100_000
_SCAN_BATCH_QUADS = 500
_SUM_BYTES = 64  # much wider than a digest, because collisions of a sum are easier to find than those of a hash
_DIGEST_BYTES = 16
_NO_OP: AbstractContextManager[None] = nullcontext()


@dataclass(slots=True, eq=False)
class _Tracker:
    """The sum of the hashes of one graph's quads, or of all quads.

    Attributes:
        used_at: The monotonic time of the last use.
        initial_sum: The sum at the time when the tracker started, or None until a scan has finished.
        written_sum: What the writes since then have added to the sum.
        version: An object that each write replaces. It is None during a write, and after the tracker has ended.
    """

    used_at: float
    initial_sum: int | None = None
    written_sum: int = 0
    version: object | None = field(default_factory=object)


class DigestReading:
    """The digest of some graphs at one moment, as hexadecimal text in `digest`."""

    def __init__(self, trackers: list[_Tracker]) -> None:
        self._versions = [(tracker, tracker.version) for tracker in trackers]
        total = sum((tracker.initial_sum or 0) + tracker.written_sum for tracker in trackers) % 256**_SUM_BYTES
        self.digest = hashlib.blake2b(total.to_bytes(_SUM_BYTES), digest_size=_DIGEST_BYTES).hexdigest()

    def is_current(self) -> bool:
        """Return whether the graphs have had this content from the reading until now. Any thread may call this."""
        return all(version is not None and tracker.version is version for tracker, version in self._versions)


class GraphDigests:
    """The digests of a dataset's graphs. Any thread may read them."""

    def __init__(self, store_holder: OxigraphStoreHolder) -> None:
        self._store_holder = store_holder
        # From the least to the most recently used. The key None stands for all graphs.
        self._trackers: OrderedDict[GraphName | None, _Tracker] = OrderedDict()
        self._trackers_lock = threading.Lock()
        self._versions = GraphVersions()

    def find_version(self, graphs: GraphSet) -> GraphVersion | None:
        """Return the current version of `graphs`, if they have one. This does not block."""
        return self._versions.find(graphs)

    def read_quickly(self, graphs: GraphSet) -> DigestReading | GraphVersion:
        """Return the digest of `graphs` if they are small, and otherwise their version.

        Raises:
            StoreError: The store is closed, or is being closed.
        """
        with self._store_holder.store_lock:
            if self._is_large(graphs):
                return self._versions.start(graphs)
        return self.read(graphs)

    def _is_large(self, graphs: GraphSet) -> bool:
        """Count the quads up to the limit, which is quick because Oxigraph does not read their terms."""
        store = self._store_holder.require_store()
        query = f"ASK {{ SELECT * {{ ?s ?p ?o }} OFFSET {MAX_SMALL_GRAPH_QUADS} }}"
        if graphs is None:
            answer = store.query(query, use_default_graph_as_union=True)
        else:
            answer = store.query(query, default_graph=list(map(graph_name_to_term, graphs)))
        assert isinstance(answer, QueryBoolean)
        return bool(answer)

    def read_if_known(self, graphs: GraphSet) -> DigestReading | None:
        """Return the digest of the quads in `graphs`, or None if that needs a scan. This does not block."""
        trackers = []
        for graph in _list_tracker_keys(graphs):
            tracker = self._find_tracker(graph)
            if tracker is None or tracker.initial_sum is None:
                return None
            trackers.append(tracker)
        return DigestReading(trackers)

    def read(self, graphs: GraphSet, *, has_store_lock: bool = False) -> DigestReading:
        """Return the digest of the quads in `graphs`, and scan those that are not tracked yet.

        Raises:
            StoreError: The store is closed, or is being closed.
        """
        lock = _NO_OP if has_store_lock else self._store_holder.store_lock
        trackers = []
        for graph in _list_tracker_keys(graphs):
            tracker = self._find_tracker(graph)
            trackers.append(self._scan(graph, lock) if tracker is None or tracker.initial_sum is None else tracker)
        return DigestReading(trackers)

    def track_write(self, delta: QuadDelta) -> AbstractContextManager[None]:
        """Return the context in which to write a delta and notify its listeners. The caller holds the store's lock."""
        return self._track_write(delta) if self._trackers or self._versions else _NO_OP

    @contextmanager
    def _track_write(self, delta: QuadDelta) -> Iterator[None]:
        self._end_unused_trackers()
        changed_graphs = delta.list_changed_graphs()
        self._versions.end(changed_graphs)
        keys: list[GraphName | None] = [*changed_graphs, None] if changed_graphs else []
        touched = {graph: tracker for graph in keys if (tracker := self._trackers.get(graph)) is not None}
        for tracker in touched.values():
            tracker.version = None
        try:
            yield
            if touched and not delta.is_large:
                _add_delta(touched, delta)
                touched = {}
        finally:
            for graph in touched:  # the write was large, or has failed
                with self._trackers_lock:
                    del self._trackers[graph]

    def _find_tracker(self, graph: GraphName | None) -> _Tracker | None:
        with self._trackers_lock:
            tracker = self._trackers.get(graph)
            now = time.monotonic()
            # An idle tracker ends only with the next write. Using it would reveal whether any graph has been written.
            if tracker is None or tracker.used_at < now - TRACKER_IDLE_TIMEOUT_S:
                return None
            tracker.used_at = now
            self._trackers.move_to_end(graph)
            return tracker

    def _end_unused_trackers(self) -> None:
        """End the trackers that are idle or too many. The caller holds the store's lock."""
        idle_since = time.monotonic() - TRACKER_IDLE_TIMEOUT_S
        with self._trackers_lock:
            while self._trackers and (
                len(self._trackers) > MAX_TRACKERS or next(iter(self._trackers.values())).used_at < idle_since
            ):
                self._trackers.popitem(last=False)[1].version = None

    def _scan(self, graph: GraphName | None, store_lock: AbstractContextManager[object]) -> _Tracker:
        """Sum the hashes of a graph's quads, and return its tracker.

        The store is entered only with its lock, because a fork would copy Oxigraph's own locks in any state.
        """
        with store_lock:
            self._end_unused_trackers()
            with self._trackers_lock:
                tracker = self._trackers.setdefault(graph, _Tracker(time.monotonic()))
            total = -tracker.written_sum  # another scan may have started the tracker earlier
            quads = self._store_holder.require_store().quads_for_pattern(None, None, None, graph)
            batch = list(islice(quads, _SCAN_BATCH_QUADS))
        try:
            total += sum(map(_hash_quad, batch))
            while len(batch) == _SCAN_BATCH_QUADS:
                self._store_holder.raise_if_closing()
                self._find_tracker(graph)  # so that it does not become idle during a long scan
                with store_lock:
                    batch = list(islice(quads, _SCAN_BATCH_QUADS))
                total += sum(map(_hash_quad, batch))
        finally:
            del quads  # a traceback must not take the iterator to another thread
        tracker.initial_sum = total
        return tracker


def _list_tracker_keys(graphs: GraphSet) -> Iterable[GraphName | None]:
    if graphs is None:
        return [None]
    return list(map(graph_name_to_term, graphs))


def _add_delta(trackers: dict[GraphName | None, _Tracker], delta: QuadDelta) -> None:
    """Bring the trackers of the graphs that a delta has changed up to date."""
    for sign, quads in ((1, delta.inserted), (-1, delta.deleted)):
        for quad in quads:
            for graph in (quad.graph_name, None):
                if graph in trackers:
                    trackers[graph].written_sum += sign * _hash_quad(quad)
    for tracker in trackers.values():
        tracker.version = object()


def _hash_quad(quad: Quad) -> int:
    return int.from_bytes(hashlib.blake2b(str(quad).encode(), digest_size=_SUM_BYTES).digest())
