"""The overlays of all of a tracker's streams, and the scheduling of link exchanges among them.

An overlay is created with its stream's first node, and removed with the last. Methods that change overlays
return the nodes that need new instructions, possibly with repetitions.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from triplewire.broker.config.overlay import TrackerConfig
from triplewire.broker.errors import NotFound
from triplewire.gates.relay.protocol.statuses import StreamStatus
from triplewire.gates.relay.protocol.tickets import TrackerKey

from .counts import TrackerCounts
from .delays import DelayEstimator
from .exchanges import SAMPLED_SOURCE_COUNT, ExchangeResult, SearchBudget
from .overlay import GracePeriod, LinkedPairs, StreamOverlay, arrives_with_links
from .token_issuer import StreamTokenIssuer

_SEED_BITS = 64

# Parameters of `ExchangeScheduler`.
_ROUND_BUDGET_S: Final = 0.01
_SEARCH_COST_PER_NODE_S: Final = 0.8e-6  # for each node that a shortest-path search reaches
_PROPOSAL_COST_S: Final = 80e-6
_PAUSE_FACTOR: Final = 10  # The pause after a round is this many times its cost.
_MIN_ROUND_INTERVAL_S: Final = 0.05
_MAX_ATTEMPTS_PER_ROUND: Final = 64
# In a large overlay, half of these go into measuring the starting point.
_MIN_SEARCHES_PER_ROUND: Final = 2 * SAMPLED_SOURCE_COUNT
_IDLE_CHECK_INTERVAL_S: Final = 0.25
_FAILED_ATTEMPTS_PER_NODE: Final = 4  # After this many, a better exchange is unlikely to exist.
_CONVERGED_PAUSE_S: Final = 300.0


class ExchangeScheduler:
    """Decides which overlay gets the next round of link exchanges, and how much work the round may do.

    Only overlays without recent changes take part. A round keeps at most one exchange and blocks the event
    loop for about 10 ms, and all
    rounds together take at most a tenth of the time. The cost is estimated from the number of searches, not
    measured, so that the same calls build the same overlays. An overlay without a success for long is paused until
    nodes join or leave, or for some minutes, because delays change. Times are on the tracker's clock.
    """

    def __init__(self, config: TrackerConfig) -> None:
        self._config = config
        self._next_round_at = 0.0
        self._queued_streams: list[str] = []
        self._has_work = False

    @property
    def is_busy(self) -> bool:
        """Whether another round of exchanges is due soon."""
        return self._has_work

    def pick_overlay(self, overlays: Mapping[str, StreamOverlay], now: float) -> StreamOverlay | None:
        """Return the overlay in which to try exchanges now, or None."""
        if not self._config.improve_s or now < self._next_round_at:
            return None
        if not self._queued_streams:
            self._queued_streams = [
                stream for stream, overlay in overlays.items() if self._is_ready(overlay, now)
            ]
            self._has_work = bool(self._queued_streams)
            if not self._queued_streams:
                self._next_round_at = now + _IDLE_CHECK_INTERVAL_S
        while self._queued_streams:
            overlay = overlays.get(self._queued_streams.pop())
            if overlay is not None and self._is_ready(overlay, now):
                return overlay
        return None

    @staticmethod
    def compute_budget(overlay: StreamOverlay) -> SearchBudget:
        """Return the limits for one round of exchanges in `overlay`."""
        node_count = len(overlay.members)
        attempts = min(
            _FAILED_ATTEMPTS_PER_NODE * node_count - overlay.search_backoff.failed_attempts,
            _MAX_ATTEMPTS_PER_ROUND,
        )
        return SearchBudget(
            attempts, max(_ROUND_BUDGET_S / (_SEARCH_COST_PER_NODE_S * node_count), _MIN_SEARCHES_PER_ROUND)
        )

    def record_round(self, overlay: StreamOverlay, result: ExchangeResult, now: float) -> None:
        """Schedule the next round by the cost of this one, and pause the overlay after too many failed attempts."""
        node_count = len(overlay.members)
        spent_s = result.searches * node_count * _SEARCH_COST_PER_NODE_S + result.attempts * _PROPOSAL_COST_S
        self._next_round_at = now + max(_PAUSE_FACTOR * spent_s, _MIN_ROUND_INTERVAL_S)
        backoff = overlay.search_backoff
        backoff.failed_attempts = (
            0 if result.changed_nodes else backoff.failed_attempts + max(result.attempts, 1)
        )
        if backoff.failed_attempts >= _FAILED_ATTEMPTS_PER_NODE * node_count:
            backoff.failed_attempts = 0
            backoff.paused_until = now + _CONVERGED_PAUSE_S

    def _is_ready(self, overlay: StreamOverlay, now: float) -> bool:
        return (
            overlay.grace_period is None
            and overlay.degree + 1 < len(overlay.members) <= self._config.improve_nodes
            and now >= overlay.search_backoff.paused_until
            and not overlay.is_measuring(now)
            and now - overlay.disturbed_at >= self._config.improve_s
        )


class StreamOverlays:
    """All overlays of a tracker, by stream name. They share one delay estimator."""

    def __init__(  # noqa: PLR0913 - keyword-only collaborators
        self,
        config: TrackerConfig,
        key: TrackerKey,
        *,
        counts: TrackerCounts,
        rng: random.Random,
        get_degree: Callable[[str], int],
        wall_clock: Callable[[], float],
        now: float,
    ) -> None:
        self.epoch = f"{rng.getrandbits(_SEED_BITS):016x}"
        self.delays = DelayEstimator(
            same_region_ms=config.same_region_ms, other_region_ms=config.other_region_ms
        )
        self._config = config
        self._key = key
        self._counts = counts
        self._rng = rng
        self._get_degree = get_degree
        self._wall_clock = wall_clock
        self._started_at = now
        self._pairs = LinkedPairs(self.delays)
        self._instruction_numbers = itertools.count(1)
        self._exchange_scheduler = ExchangeScheduler(config)
        self._overlays: dict[str, StreamOverlay] = {}

    @property
    def is_full(self) -> bool:
        """Whether the number of streams has reached `tracker.streams`."""
        return len(self._overlays) >= self._config.streams

    @property
    def is_busy(self) -> bool:
        """Whether `tick` should be called again soon, because link exchanges are in progress."""
        return self._exchange_scheduler.is_busy

    def next_instruction_number(self) -> int:
        """Return the next number of the tracker-wide sequence that orders instructions."""
        return next(self._instruction_numbers)

    def list_streams(self) -> list[str]:
        """Return the sorted names of the streams that have at least one node."""
        return sorted(self._overlays)

    def get(self, stream: str) -> StreamOverlay | None:
        """Return a stream's overlay, or None if the stream has no nodes."""
        return self._overlays.get(stream)

    def require(self, stream: str) -> StreamOverlay:
        """Return a stream's overlay. Raise NotFound if the stream has no nodes."""
        overlay = self._overlays.get(stream)
        if overlay is None:
            raise NotFound(f"there is no node in the stream {stream!r:.200}")
        return overlay

    def list_members(self, stream: str) -> list[str]:
        """Return the IDs of the nodes in a stream."""
        overlay = self._overlays.get(stream)
        return [*overlay.members] if overlay is not None else []

    def handle_status(self, node: str, stream: str, status: StreamStatus, now: float) -> Collection[str]:
        """Process a node's status for a stream, creating the overlay if this is its first node."""
        overlay = self._overlays.get(stream)
        if overlay is None:
            overlay = self._overlays[stream] = self._create_overlay(stream, status, now)
        return overlay.handle_status(node, status, self.epoch, now)

    def leave(self, node: str, stream: str, now: float) -> Collection[str]:
        """Remove a node from a stream, and remove the overlay if that was its last node."""
        overlay = self._overlays[stream]
        changed_nodes = overlay.leave(node, now)
        if not overlay.members:
            del self._overlays[stream]
        return changed_nodes

    def tick(self, now: float) -> list[str]:
        """Do the periodic work of all overlays, and run a round of link exchanges if one is due."""
        changed_nodes = [node for overlay in self._overlays.values() for node in overlay.tick(now)]
        if (overlay := self._exchange_scheduler.pick_overlay(self._overlays, now)) is not None:
            result = overlay.improve(self._exchange_scheduler.compute_budget(overlay), now)
            self._exchange_scheduler.record_round(overlay, result, now)
            self._counts.improvements += bool(result.changed_nodes)
            changed_nodes.extend(result.changed_nodes)
        return changed_nodes

    def restart_grace_period(self, now: float) -> None:
        """Put all overlays into the grace period of a fresh start, because the registry has not been read yet."""
        self._started_at = now
        for overlay in self._overlays.values():
            overlay.grace_period = self._get_startup_grace_period()

    def update_degrees(self, now: float) -> list[str]:
        """Apply the degree that the registry now specifies for each stream."""
        changed_nodes: list[str] = []
        for stream, overlay in self._overlays.items():
            degree = self._get_degree(stream) or self._config.degree
            if degree != overlay.degree:
                changed_nodes.extend(overlay.set_degree(degree, now))
        return changed_nodes

    def collect_metrics(self) -> dict[str, Any]:
        """Return the numbers of streams, members and links, for `/health` and `/metrics`."""
        overlays = self._overlays.values()
        return {
            "streams": len(overlays),
            "members": sum(len(overlay.members) for overlay in overlays),
            "links": len(self._pairs),
            "collecting": sum(overlay.grace_period is not None for overlay in overlays),
        }

    def _create_overlay(self, stream: str, first_status: StreamStatus, now: float) -> StreamOverlay:
        config = self._config
        issuer = StreamTokenIssuer(
            self._key, stream, self.epoch, config.ticket_s, self._wall_clock, self._counts
        )
        return StreamOverlay(
            config=config,
            delays=self.delays,
            pairs=self._pairs,
            issuer=issuer,
            counts=self._counts,
            instruction_numbers=self._instruction_numbers,
            degree=self._get_degree(stream) or config.degree,
            seed=self._rng.getrandbits(_SEED_BITS),
            grace_period=self._choose_grace_period(first_status, now),
        )

    def _choose_grace_period(self, first_status: StreamStatus, now: float) -> GracePeriod | None:
        if now < self._started_at + self._config.collect_s:
            return self._get_startup_grace_period()
        return GracePeriod.for_failover(self._config, now) if arrives_with_links(first_status) else None

    def _get_startup_grace_period(self) -> GracePeriod:
        return GracePeriod(
            self._started_at + self._config.collect_s, self._started_at + self._config.return_s
        )
