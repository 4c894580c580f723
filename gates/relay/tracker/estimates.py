"""Cached estimates of the delivery delays in each stream's overlay, computed in a background thread.

The event loop takes a snapshot of the overlay's links, which costs a few ms for thousands of nodes, and a thread
computes the shortest paths. Only one computation runs at a time, so that many requests cannot monopolize the processor.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import Final

from cachetools import TTLCache

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import NotFound, Overloaded
from triplewire.gates.relay.overlays.overlays import StreamOverlayManager
from triplewire.gates.relay.overlays.paths import (
    DelayStatistics,
    ShortestRoute,
    compute_delay_statistics,
    find_shortest_routes,
)

_MAX_CACHED_ROUTE_TABLES: Final = 16  # for all streams together
_MAX_CACHED_LINK_DELAY_SNAPSHOTS: Final = 4  # reused for the next source in the same stream
_MAX_QUEUED_LATENCY_REQUESTS: Final = 64
# Nodes derive their wait for missing events from this value. One node that reports very slow links must not make
# all wait that long.
_MAX_REPORTED_P99_DELAY_MS: Final = 1000.0
_MAX_NODES_FOR_EXACT_STATISTICS: Final = 64  # Larger overlays use a sample of sources.
_CACHE_TTL_FACTOR_IF_UNCHANGED: Final = 12  # times tracker.estimate_interval_s; delays change even if links do not


LinkDelays = dict[str, dict[str, float]]


@dataclass(slots=True)
class _CachedDelayStatistics:
    topology_version: int
    computed_at: float
    statistics: DelayStatistics


class LatencyEstimates:
    """Computes and caches the delivery delays in all of a tracker's streams. `clock` returns seconds."""

    def __init__(
        self, overlay_manager: StreamOverlayManager, config: TrackerConfig, clock: Callable[[], float]
    ) -> None:
        self._overlay_manager = overlay_manager
        self._config = config
        self._clock = clock
        self._statistics_cache: dict[str, _CachedDelayStatistics] = {}
        self._route_cache: TTLCache[tuple[str, str], dict[str, ShortestRoute]] = TTLCache(
            _MAX_CACHED_ROUTE_TABLES, config.estimate_interval_s, clock
        )
        self._link_delay_snapshots_by_stream: TTLCache[str, LinkDelays] = TTLCache(
            _MAX_CACHED_LINK_DELAY_SNAPSHOTS, config.estimate_interval_s, clock
        )
        self._compute_lock = asyncio.Lock()
        self._queued_request_count = 0

    async def get_statistics(self, stream: str) -> DelayStatistics:
        """Return a stream's delay statistics, which lag behind link changes by at most `tracker.estimate_interval_s`.

        Raises:
            NotFound: The stream has no nodes.
            Overloaded: Too many requests are waiting.
        """
        cached = self._statistics_cache.get(stream)
        if cached is not None and not self._are_statistics_stale(
            cached, self._overlay_manager.get_overlay_or_raise(stream).topology_version
        ):
            return cached.statistics
        async with self._acquire_compute_lock():
            overlay = self._overlay_manager.get_overlay_or_raise(stream)
            cached = self._statistics_cache.get(stream)
            if cached is None or self._are_statistics_stale(cached, overlay.topology_version):
                version = overlay.topology_version
                statistics = await asyncio.to_thread(self._compute_statistics, overlay.get_link_delays())
                cached = self._statistics_cache[stream] = _CachedDelayStatistics(version, self._clock(), statistics)
                overlay.delivery_delay_p99_ms = min(round(statistics.p99_ms, 3), _MAX_REPORTED_P99_DELAY_MS)
        return cached.statistics

    async def get_shortest_routes(self, stream: str, source: str) -> dict[str, ShortestRoute] | None:
        """Return the fastest routes from `source` to all other nodes, or None if it is not in the stream.

        Raises:
            NotFound: The stream has no nodes.
            Overloaded: Too many requests are waiting.
        """
        async with self._acquire_compute_lock():
            overlay = self._overlay_manager.get_overlay_or_raise(stream)
            if (cached_routes := self._route_cache.get((stream, source))) is not None:
                return cached_routes
            if source not in overlay.members_by_node_id:
                return None
            links = self._get_link_delay_snapshot(stream, source)
            hop_ms = self._config.hop_ms
            routes = await asyncio.to_thread(
                find_shortest_routes, links.__getitem__, lambda a, b: links[a][b], source, hop_ms
            )
            self._route_cache[stream, source] = routes
            return routes

    async def refresh(self) -> None:
        """Recompute the stale delay statistics of all streams, and drop those of streams that have ended."""
        streams = self._overlay_manager.list_streams()
        for stream in self._statistics_cache.keys() - set(streams):
            del self._statistics_cache[stream]
        for stream in streams:
            # The stream may have ended meanwhile. After an overload, the next refresh tries again.
            with contextlib.suppress(NotFound, Overloaded):
                await self.get_statistics(stream)
        self._route_cache.expire()
        self._link_delay_snapshots_by_stream.expire()

    @contextlib.asynccontextmanager
    async def _acquire_compute_lock(self) -> AsyncIterator[None]:
        if self._queued_request_count >= _MAX_QUEUED_LATENCY_REQUESTS:
            raise Overloaded("too many latency requests are waiting; try again later")
        self._queued_request_count += 1
        try:
            async with self._compute_lock:
                yield
        finally:
            self._queued_request_count -= 1

    def _get_link_delay_snapshot(self, stream: str, source: str) -> LinkDelays:
        """Return a recent snapshot of a stream's links, taking a new one if the cached one lacks `source`."""
        links = self._link_delay_snapshots_by_stream.get(stream)
        if links is None or source not in links:
            links = self._overlay_manager.get_overlay_or_raise(stream).get_link_delays()
            self._link_delay_snapshots_by_stream[stream] = links
        return links

    def _are_statistics_stale(self, cached: _CachedDelayStatistics, version: int) -> bool:
        age_s = self._clock() - cached.computed_at
        max_age_s = self._config.estimate_interval_s * (
            _CACHE_TTL_FACTOR_IF_UNCHANGED if cached.topology_version == version else 1
        )
        return age_s >= max_age_s

    def _compute_statistics(self, links: LinkDelays) -> DelayStatistics:
        return compute_delay_statistics(
            list(links),
            links.__getitem__,
            lambda a, b: links[a][b],
            self._config.hop_ms,
            None if len(links) <= _MAX_NODES_FOR_EXACT_STATISTICS else self._config.estimate_sources,
        )
