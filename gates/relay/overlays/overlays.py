"""The overlays of all of a tracker's streams, and the scheduling of link exchanges among them.

An overlay is created with its stream's first node, and removed with the last. Methods that change overlays
return the nodes that need
new instructions, possibly with repetitions.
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

from .counts import Counts
from .delays import Delays
from .exchanges import JUDGES, Improved, Most
from .issuing import Issuing
from .overlay import GracePeriod, Overlay, Pairs, comes_over

_SEED_BITS = 64

# Parameters of `ExchangeScheduler`.
_ROUND_BUDGET_S: Final = 0.01
_SEARCH_COST_PER_NODE_S: Final = 0.8e-6  # for each node that a shortest-path search reaches
_PROPOSAL_COST_S: Final = 80e-6
_PAUSE_FACTOR: Final = 10  # The pause after a round is this many times its cost.
_MIN_ROUND_INTERVAL_S: Final = 0.05
_MAX_ATTEMPTS_PER_ROUND: Final = 64
_MIN_SEARCHES_PER_ROUND: Final = (
    2 * JUDGES
)  # In a large overlay, half of these go into measuring the starting point.
_IDLE_CHECK_INTERVAL_S: Final = 0.25
_FAILED_ATTEMPTS_PER_NODE: Final = 4  # After this many, a better exchange is unlikely to exist.
_CONVERGED_PAUSE_S: Final = 300.0


class Improving:
    """Decides which overlay gets the next round of link exchanges, and how much work the round may do.

    Only overlays without recent changes take part. A round keeps at most one exchange and blocks the event
    loop for about 10 ms, and all
    rounds together take at most a tenth of the time. The cost is estimated from the number of searches, not
    measured, so that the same
    calls build the same overlays. An overlay without a success for long is paused until nodes join or leave,
    or for some minutes, because
    delays change. Times are on the tracker's clock.
    """

    def __init__(self, config: TrackerConfig) -> None:
        self._config = config
        self._next = 0.0
        self._queued_streams: list[str] = []
        self._busy = False

    @property
    def is_busy(self) -> bool:
        """Whether another round of exchanges is due soon."""
        return self._busy

    def turn(self, overlays: Mapping[str, Overlay], now: float) -> Overlay | None:
        """Return the overlay in which to try exchanges now, or None."""
        if not self._config.improve_s or now < self._next:
            return None
        if not self._queued_streams:
            self._queued_streams = [
                stream for stream, overlay in overlays.items() if self._is_ready(overlay, now)
            ]
            self._busy = bool(self._queued_streams)
            if not self._queued_streams:
                self._next = now + _IDLE_CHECK_INTERVAL_S
        while self._queued_streams:
            overlay = overlays.get(self._queued_streams.pop())
            if overlay is not None and self._is_ready(overlay, now):
                return overlay
        return None

    @staticmethod
    def most(overlay: Overlay) -> Most:
        """Return the limits for one round of exchanges in `overlay`."""
        node_count = len(overlay.members)
        attempts = min(_FAILED_ATTEMPTS_PER_NODE * node_count - overlay.rest.in_vain, _MAX_ATTEMPTS_PER_ROUND)
        return Most(
            attempts, max(_ROUND_BUDGET_S / (_SEARCH_COST_PER_NODE_S * node_count), _MIN_SEARCHES_PER_ROUND)
        )

    def tried(self, overlay: Overlay, result: Improved, now: float) -> None:
        """Schedule the next round by the cost of this one, and pause the overlay after too many failed attempts."""
        node_count = len(overlay.members)
        spent_s = result.looks * node_count * _SEARCH_COST_PER_NODE_S + result.tries * _PROPOSAL_COST_S
        self._next = now + max(_PAUSE_FACTOR * spent_s, _MIN_ROUND_INTERVAL_S)
        backoff = overlay.rest
        backoff.in_vain = 0 if result.changed else backoff.in_vain + max(result.tries, 1)
        if backoff.in_vain >= _FAILED_ATTEMPTS_PER_NODE * node_count:
            backoff.in_vain = 0
            backoff.until = now + _CONVERGED_PAUSE_S

    def _is_ready(self, overlay: Overlay, now: float) -> bool:
        return (
            overlay.collecting is None
            and overlay.degree + 1 < len(overlay.members) <= self._config.improve_nodes
            and now >= overlay.rest.until
            and not overlay.is_measuring(now)
            and now - overlay.disturbed >= self._config.improve_s
        )


class Overlays:
    """All overlays of a tracker, by stream name. They share one delay estimator."""

    def __init__(  # noqa: PLR0913 - keyword-only collaborators
        self,
        config: TrackerConfig,
        key: TrackerKey,
        *,
        counts: Counts,
        rng: random.Random,
        degree: Callable[[str], int],
        wall: Callable[[], float],
        now: float,
    ) -> None:
        self.epoch = f"{rng.getrandbits(_SEED_BITS):016x}"
        self.delays = Delays(same_region_ms=config.same_region_ms, other_region_ms=config.other_region_ms)
        self._config = config
        self._key = key
        self._counts = counts
        self._rng = rng
        self._get_degree = degree
        self._wall_clock = wall
        self._start = now
        self._pairs = Pairs(self.delays)
        self._instruction_numbers = itertools.count(1)
        self._exchange_scheduler = Improving(config)
        self._overlays: dict[str, Overlay] = {}

    @property
    def is_full(self) -> bool:
        """Whether the number of streams has reached `tracker.streams`."""
        return len(self._overlays) >= self._config.streams

    @property
    def is_busy(self) -> bool:
        """Whether `tick` should be called again soon, because link exchanges are in progress."""
        return self._exchange_scheduler.is_busy

    def number(self) -> int:
        """Return the next number of the tracker-wide sequence that orders instructions."""
        return next(self._instruction_numbers)

    def names(self) -> list[str]:
        """Return the sorted names of the streams that have at least one node."""
        return sorted(self._overlays)

    def get(self, stream: str) -> Overlay | None:
        """Return a stream's overlay, or None if the stream has no nodes."""
        return self._overlays.get(stream)

    def there(self, stream: str) -> Overlay:
        """Return a stream's overlay. Raise NotFound if the stream has no nodes."""
        overlay = self._overlays.get(stream)
        if overlay is None:
            raise NotFound(f"there is no node in the stream {stream!r:.200}")
        return overlay

    def members(self, stream: str) -> list[str]:
        """Return the IDs of the nodes in a stream."""
        overlay = self._overlays.get(stream)
        return [*overlay.members] if overlay is not None else []

    def heard(self, node: str, stream: str, status: StreamStatus, now: float) -> Collection[str]:
        """Process a node's status for a stream, creating the overlay if this is its first node."""
        overlay = self._overlays.get(stream)
        if overlay is None:
            overlay = self._overlays[stream] = self._new(stream, status, now)
        return overlay.heard(node, status, self.epoch, now)

    def leave(self, node: str, stream: str, now: float) -> Collection[str]:
        """Remove a node from a stream, and remove the overlay if that was its last node."""
        overlay = self._overlays[stream]
        changed_nodes = overlay.leave(node, now)
        if not overlay.members:
            del self._overlays[stream]
        return changed_nodes

    def pass_time(self, now: float) -> list[str]:
        """Do the periodic work of all overlays, and run a round of link exchanges if one is due."""
        changed_nodes = [node for overlay in self._overlays.values() for node in overlay.pass_time(now)]
        if (overlay := self._exchange_scheduler.turn(self._overlays, now)) is not None:
            result = overlay.improve(self._exchange_scheduler.most(overlay), now)
            self._exchange_scheduler.tried(overlay, result, now)
            self._counts.improvements += bool(result.changed)
            changed_nodes.extend(result.changed)
        return changed_nodes

    def wait(self, now: float) -> None:
        """Put all overlays into the grace period of a fresh start, because the registry has not been read yet."""
        self._start = now
        for overlay in self._overlays.values():
            overlay.collecting = self._get_startup_grace_period()

    def spread(self, now: float) -> list[str]:
        """Apply the degree that the registry now specifies for each stream."""
        changed_nodes: list[str] = []
        for stream, overlay in self._overlays.items():
            degree = self._get_degree(stream) or self._config.degree
            if degree != overlay.degree:
                changed_nodes.extend(overlay.spread(degree, now))
        return changed_nodes

    def state(self) -> dict[str, Any]:
        """Return the numbers of streams, members and links, for `/health` and `/metrics`."""
        overlays = self._overlays.values()
        return {
            "streams": len(overlays),
            "members": sum(len(overlay.members) for overlay in overlays),
            "links": len(self._pairs),
            "collecting": sum(overlay.collecting is not None for overlay in overlays),
        }

    def _new(self, stream: str, first_status: StreamStatus, now: float) -> Overlay:
        config = self._config
        issuer = Issuing(self._key, stream, self.epoch, config.ticket_s, self._wall_clock, self._counts)
        return Overlay(
            config=config,
            delays=self.delays,
            pairs=self._pairs,
            issuing=issuer,
            counts=self._counts,
            counters=self._instruction_numbers,
            degree=self._get_degree(stream) or config.degree,
            seed=self._rng.getrandbits(_SEED_BITS),
            collecting=self._choose_grace_period(first_status, now),
        )

    def _choose_grace_period(self, first_status: StreamStatus, now: float) -> GracePeriod | None:
        if now < self._start + self._config.collect_s:
            return self._get_startup_grace_period()
        return GracePeriod.over(self._config, now) if comes_over(first_status) else None

    def _get_startup_grace_period(self) -> GracePeriod:
        return GracePeriod(self._start + self._config.collect_s, self._start + self._config.return_s)
