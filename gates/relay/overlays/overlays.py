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
from triplewire.gates.relay.protocol.statuses import NodeStreamStatus
from triplewire.gates.relay.protocol.tickets import TrackerSigningKey

from .counts import TrackerCounters
from .delays import NodeDelayEstimator
from .exchanges import SAMPLED_SOURCE_NODE_COUNT, LinkSwapBudget, LinkSwapResult
from .overlay import LinkedNodePairs, LinkReportingGracePeriod, StreamOverlay, has_previously_assigned_links
from .token_issuer import StreamTokenIssuer

_RANDOM_SEED_BITS = 64

# Parameters of `LinkSwapScheduler`.
_LINK_SWAP_ROUND_BUDGET_S: Final = 0.01
_PATH_SEARCH_COST_PER_NODE_S: Final = 0.8e-6  # for each node that a shortest-path search reaches
_LINK_SWAP_PROPOSAL_COST_S: Final = 80e-6
_PAUSE_TO_SWAP_WORK_RATIO: Final = 10  # The pause after a round is this many times its cost.
_MIN_LINK_SWAP_ROUND_INTERVAL_S: Final = 0.05
_MAX_LINK_SWAP_ATTEMPTS_PER_ROUND: Final = 64
# In a large overlay, half of these go into measuring the starting point.
_MIN_PATH_SEARCHES_PER_SWAP_ROUND: Final = 2 * SAMPLED_SOURCE_NODE_COUNT
_LINK_SWAP_IDLE_POLL_INTERVAL_S: Final = 0.25
_MAX_FAILED_LINK_SWAPS_PER_NODE: Final = 4  # After this many, a better exchange is unlikely to exist.
_PAUSE_AFTER_FAILED_LINK_SWAPS_S: Final = 300.0


class LinkSwapScheduler:
    """A scheduler that picks the stream whose relay links are optimized next, and limits the work spent.

    The optimization runs in rounds, each of which tries to exchange the ends of two links to lower the delay.

    Only overlays without recent changes take part. A round keeps at most one exchange and blocks the event loop for
    about 10 ms, and all rounds together take at most a tenth of the time. The cost is estimated from the number of
    searches, not measured, so that the same calls build the same overlays. An overlay without a success for long is
    paused until nodes join or leave, or for some minutes, because delays change. Times are on the tracker's clock.
    """

    def __init__(self, config: TrackerConfig) -> None:
        self._config = config
        self._next_swap_round_at = 0.0
        self._streams_to_optimize: list[str] = []
        self._has_pending_work = False

    @property
    def has_pending_work(self) -> bool:
        """Whether another round of link swaps, which lower the delay between relays, is due soon."""
        return self._has_pending_work

    def pick_overlay_to_optimize(self, overlays: Mapping[str, StreamOverlay], now: float) -> StreamOverlay | None:
        """Return the stream's relay network in which to try swapping links for faster ones now, or None."""
        if not self._config.improve_s or now < self._next_swap_round_at:
            return None
        if not self._streams_to_optimize:
            self._streams_to_optimize = [
                stream for stream, overlay in overlays.items() if self._is_overlay_ready_for_swaps(overlay, now)
            ]
            self._has_pending_work = bool(self._streams_to_optimize)
            if not self._streams_to_optimize:
                self._next_swap_round_at = now + _LINK_SWAP_IDLE_POLL_INTERVAL_S
        while self._streams_to_optimize:
            overlay = overlays.get(self._streams_to_optimize.pop())
            if overlay is not None and self._is_overlay_ready_for_swaps(overlay, now):
                return overlay
        return None

    @staticmethod
    def compute_swap_budget(overlay: StreamOverlay) -> LinkSwapBudget:
        """Return how many attempts and shortest-path searches one round of link swaps in `overlay` may use."""
        node_count = len(overlay.members_by_node_id)
        attempts = min(
            _MAX_FAILED_LINK_SWAPS_PER_NODE * node_count - overlay.link_swap_backoff.failed_attempt_count,
            _MAX_LINK_SWAP_ATTEMPTS_PER_ROUND,
        )
        return LinkSwapBudget(
            attempts,
            max(
                _LINK_SWAP_ROUND_BUDGET_S / (_PATH_SEARCH_COST_PER_NODE_S * node_count),
                _MIN_PATH_SEARCHES_PER_SWAP_ROUND,
            ),
        )

    def record_swap_result(self, overlay: StreamOverlay, result: LinkSwapResult, now: float) -> None:
        """Schedule the next round of link swaps by the cost of this one, and pause a stream after many failures."""
        node_count = len(overlay.members_by_node_id)
        spent_s = (
            result.shortest_path_search_count * node_count * _PATH_SEARCH_COST_PER_NODE_S
            + result.attempt_count * _LINK_SWAP_PROPOSAL_COST_S
        )
        self._next_swap_round_at = now + max(_PAUSE_TO_SWAP_WORK_RATIO * spent_s, _MIN_LINK_SWAP_ROUND_INTERVAL_S)
        backoff = overlay.link_swap_backoff
        backoff.failed_attempt_count = (
            0 if result.nodes_with_new_neighbors else backoff.failed_attempt_count + max(result.attempt_count, 1)
        )
        if backoff.failed_attempt_count >= _MAX_FAILED_LINK_SWAPS_PER_NODE * node_count:
            backoff.failed_attempt_count = 0
            backoff.paused_until = now + _PAUSE_AFTER_FAILED_LINK_SWAPS_S

    def _is_overlay_ready_for_swaps(self, overlay: StreamOverlay, now: float) -> bool:
        return (
            overlay.link_reporting_grace_period is None
            and overlay.neighbors_per_node + 1 < len(overlay.members_by_node_id) <= self._config.improve_nodes
            and now >= overlay.link_swap_backoff.paused_until
            and not overlay.is_awaiting_rtt_measurements(now)
            and now - overlay.last_non_swap_link_change_at >= self._config.improve_s
        )


class StreamOverlayManager:
    """The relay networks (overlays) that a tracker arranges, one for each stream, by stream name.

    They share one estimator of the network delay between relays.
    """

    def __init__(
        self,
        config: TrackerConfig,
        signing_key: TrackerSigningKey,
        *,
        counters: TrackerCounters,
        rng: random.Random,
        get_neighbors_per_node: Callable[[str], int],
        wall_clock: Callable[[], float],
        started_at: float,
    ) -> None:
        self.tracker_epoch = f"{rng.getrandbits(_RANDOM_SEED_BITS):016x}"
        self.delay_estimator = NodeDelayEstimator(
            same_region_delay_ms=config.same_region_ms, cross_region_delay_ms=config.other_region_ms
        )
        self._config = config
        self._signing_key = signing_key
        self._counters = counters
        self._rng = rng
        self._get_neighbors_per_node = get_neighbors_per_node
        self._wall_clock = wall_clock
        self._started_at = started_at
        self._linked_node_pairs = LinkedNodePairs(self.delay_estimator)
        self._instruction_number_generator = itertools.count(1)
        self._link_swap_scheduler = LinkSwapScheduler(config)
        self._overlays_by_stream: dict[str, StreamOverlay] = {}

    @property
    def is_at_stream_limit(self) -> bool:
        """Whether the number of streams has reached `tracker.streams`."""
        return len(self._overlays_by_stream) >= self._config.streams

    @property
    def has_pending_link_swaps(self) -> bool:
        """Whether `run_periodic_work` should be called again soon, because link exchanges are in progress."""
        return self._link_swap_scheduler.has_pending_work

    def next_instruction_number(self) -> int:
        """Return the next number of the tracker-wide sequence that orders instructions."""
        return next(self._instruction_number_generator)

    def list_streams(self) -> list[str]:
        """Return the sorted names of the streams that have at least one node."""
        return sorted(self._overlays_by_stream)

    def get_overlay(self, stream: str) -> StreamOverlay | None:
        """Return the network of relays that carry a stream, or None if the stream has no nodes."""
        return self._overlays_by_stream.get(stream)

    def get_overlay_or_raise(self, stream: str) -> StreamOverlay:
        """Return the network of relays that carry a stream. Raise NotFound if the stream has no nodes."""
        overlay = self._overlays_by_stream.get(stream)
        if overlay is None:
            raise NotFound(f"there is no node in the stream {stream!r:.200}")
        return overlay

    def list_node_ids_in_stream(self, stream: str) -> list[str]:
        """Return the IDs of the nodes in a stream."""
        overlay = self._overlays_by_stream.get(stream)
        return [*overlay.members_by_node_id] if overlay is not None else []

    def handle_node_status(self, node: str, stream: str, status: NodeStreamStatus, now: float) -> Collection[str]:
        """Apply a node's status report to a stream's relay network, and return the nodes that need new instructions.

        The network is created with its first node.
        """
        overlay = self._overlays_by_stream.get(stream)
        if overlay is None:
            overlay = self._overlays_by_stream[stream] = self._create_overlay(stream, status, now)
        return overlay.handle_node_status(node, status, self.tracker_epoch, now)

    def remove_node_from_stream(self, node: str, stream: str, now: float) -> Collection[str]:
        """Remove a node from a stream, and remove the overlay if that was its last node."""
        overlay = self._overlays_by_stream[stream]
        changed_nodes = overlay.remove_node(node, now)
        if not overlay.members_by_node_id:
            del self._overlays_by_stream[stream]
        return changed_nodes

    def run_periodic_work(self, now: float) -> list[str]:
        """Apply every stream's timeouts, try link swaps if due, and return the nodes that need new instructions."""
        changed_nodes = [node for overlay in self._overlays_by_stream.values() for node in overlay.apply_timeouts(now)]
        if (overlay := self._link_swap_scheduler.pick_overlay_to_optimize(self._overlays_by_stream, now)) is not None:
            result = overlay.swap_links_to_reduce_delay(self._link_swap_scheduler.compute_swap_budget(overlay), now)
            self._link_swap_scheduler.record_swap_result(overlay, result, now)
            self._counters.improvements += bool(result.nodes_with_new_neighbors)
            changed_nodes.extend(result.nodes_with_new_neighbors)
        return changed_nodes

    def restart_grace_period(self, now: float) -> None:
        """Suspend neighbor assignment in all streams as if the tracker had just started.

        This is needed while the stream registry has not been read yet.
        """
        self._started_at = now
        for overlay in self._overlays_by_stream.values():
            overlay.link_reporting_grace_period = self._get_startup_grace_period()

    def update_neighbors_per_node(self, now: float) -> list[str]:
        """Apply each stream's number of neighbors per node from the registry.

        Return the nodes that need instructions.
        """
        changed_nodes: list[str] = []
        for stream, overlay in self._overlays_by_stream.items():
            degree = self._get_neighbors_per_node(stream) or self._config.degree
            if degree != overlay.neighbors_per_node:
                changed_nodes.extend(overlay.set_neighbors_per_node(degree, now))
        return changed_nodes

    def collect_metrics(self) -> dict[str, Any]:
        """Return the numbers of streams, members and links, for `/health` and `/metrics`."""
        overlays = self._overlays_by_stream.values()
        return {
            "streams": len(overlays),
            "members": sum(len(overlay.members_by_node_id) for overlay in overlays),
            "links": len(self._linked_node_pairs),
            "collecting": sum(overlay.link_reporting_grace_period is not None for overlay in overlays),
        }

    def _create_overlay(self, stream: str, first_status: NodeStreamStatus, now: float) -> StreamOverlay:
        config = self._config
        issuer = StreamTokenIssuer(
            self._signing_key,
            stream_name=stream,
            tracker_epoch=self.tracker_epoch,
            token_lifetime_s=config.ticket_s,
            wall_clock=self._wall_clock,
            counters=self._counters,
        )
        return StreamOverlay(
            config=config,
            delay_estimator=self.delay_estimator,
            linked_node_pairs=self._linked_node_pairs,
            token_issuer=issuer,
            tracker_counters=self._counters,
            instruction_number_generator=self._instruction_number_generator,
            neighbors_per_node=self._get_neighbors_per_node(stream) or config.degree,
            random_seed=self._rng.getrandbits(_RANDOM_SEED_BITS),
            link_reporting_grace_period=self._choose_grace_period(first_status, now),
        )

    def _choose_grace_period(self, first_status: NodeStreamStatus, now: float) -> LinkReportingGracePeriod | None:
        if now < self._started_at + self._config.collect_s:
            return self._get_startup_grace_period()
        return (
            LinkReportingGracePeriod.for_tracker_failover(self._config, now)
            if has_previously_assigned_links(first_status)
            else None
        )

    def _get_startup_grace_period(self) -> LinkReportingGracePeriod:
        return LinkReportingGracePeriod(
            self._started_at + self._config.collect_s, self._started_at + self._config.return_s
        )
