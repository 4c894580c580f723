"""The overlays of all streams: made with a stream's first node, let go of with its last one.

Methods return the nodes that have to be told something; one may be named more than once.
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

# For `Improving`
_TURN_S: Final = 0.01
_NODE_S: Final = 0.8e-6  # of a look from one node at all: for each that is reached
_PROPOSED_S: Final = 80e-6  # to choose what is tried
_SHARE: Final = 10  # one part of so many of the time
_LEAST_S: Final = 0.05  # between two turns
_TRIES: Final = 64  # in one turn
_LEAST_LOOKS: Final = 2 * JUDGES  # in one turn: half of them are at a large overlay as it is
_LOOK_S: Final = 0.25  # how often it is looked whether there is something to do
_IN_VAIN: Final = 4  # tries for each node that changed nothing: then there is hardly a better exchange
_REST_S: Final = 300.0


class Improving:
    """Decides when overlays are made better: links are exchanged where nothing else happens, until that is of no more use.

    A turn is some tries, of which one is kept at most.  It takes the loop about 10 ms, and all turns together take a
    tenth of the time at most.  That is reckoned by how much was looked at, so that the same calls make the same
    overlays.  A stream that was tried in vain for long is at rest; it is looked at again when nodes have come or gone,
    and some minutes later in any case, as delays change.  Moments are those of the tracker's clock.
    """

    def __init__(self, config: TrackerConfig) -> None:
        self._config = config
        self._next = 0.0
        self._turns: list[str] = []
        self._busy = False

    @property
    def is_busy(self) -> bool:
        """Whether a try comes soon."""
        return self._busy

    def turn(self, overlays: Mapping[str, Overlay], now: float) -> Overlay | None:
        """The overlay in which exchanges should be tried now."""
        if not self._config.improve_s or now < self._next:
            return None
        if not self._turns:
            self._turns = [stream for stream, overlay in overlays.items() if self._is_ready(overlay, now)]
            self._busy = bool(self._turns)
            if not self._turns:
                self._next = now + _LOOK_S
        while self._turns:
            overlay = overlays.get(self._turns.pop())
            if overlay is not None and self._is_ready(overlay, now):
                return overlay
        return None

    @staticmethod
    def most(overlay: Overlay) -> Most:
        """What may be tried in one turn."""
        count = len(overlay.members)
        tries = min(_IN_VAIN * count - overlay.rest.in_vain, _TRIES)
        return Most(tries, max(_TURN_S / (_NODE_S * count), _LEAST_LOOKS))

    def tried(self, overlay: Overlay, improved: Improved, now: float) -> None:
        """What became of it."""
        count = len(overlay.members)
        spent_s = improved.looks * count * _NODE_S + improved.tries * _PROPOSED_S
        self._next = now + max(_SHARE * spent_s, _LEAST_S)
        rest = overlay.rest
        rest.in_vain = 0 if improved.changed else rest.in_vain + max(improved.tries, 1)
        if rest.in_vain >= _IN_VAIN * count:
            rest.in_vain = 0
            rest.until = now + _REST_S

    def _is_ready(self, overlay: Overlay, now: float) -> bool:
        return (
            overlay.collecting is None
            and overlay.degree + 1 < len(overlay.members) <= self._config.improve_nodes
            and now >= overlay.rest.until
            and not overlay.is_measuring(now)
            and now - overlay.disturbed >= self._config.improve_s
        )


class Overlays:
    """Keeps the overlays by their streams' names; what nodes measure is known to all of them."""

    def __init__(  # noqa: PLR0913 - what it is given, by keyword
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
        self._degree = degree
        self._wall = wall
        self._start = now
        self._pairs = Pairs(self.delays)
        self._counters = itertools.count(1)
        self._improving = Improving(config)
        self._overlays: dict[str, Overlay] = {}

    @property
    def is_full(self) -> bool:
        """Whether there are as many as there may be."""
        return len(self._overlays) >= self._config.streams

    @property
    def is_busy(self) -> bool:
        """Whether time should be passed again soon."""
        return self._improving.is_busy

    def number(self) -> int:
        """The next of the sequence that numbers all instructions."""
        return next(self._counters)

    def names(self) -> list[str]:
        """Of the streams in which there is a node."""
        return sorted(self._overlays)

    def get(self, stream: str) -> Overlay | None:
        """None where there is no node in the stream."""
        return self._overlays.get(stream)

    def there(self, stream: str) -> Overlay:
        """The same; raises NotFound."""
        overlay = self._overlays.get(stream)
        if overlay is None:
            raise NotFound(f"there is no node in a stream {stream!r:.200}")
        return overlay

    def members(self, stream: str) -> list[str]:
        """The nodes in a stream."""
        overlay = self._overlays.get(stream)
        return [*overlay.members] if overlay is not None else []

    def heard(self, node: str, stream: str, status: StreamStatus, now: float) -> Collection[str]:
        """What a node says of a stream; it comes in where it was not there."""
        overlay = self._overlays.get(stream)
        if overlay is None:
            overlay = self._overlays[stream] = self._new(stream, status, now)
        return overlay.heard(node, status, self.epoch, now)

    def leave(self, node: str, stream: str, now: float) -> Collection[str]:
        """A node is in a stream no more."""
        overlay = self._overlays[stream]
        told = overlay.leave(node, now)
        if not overlay.members:
            del self._overlays[stream]
        return told

    def pass_time(self, now: float) -> list[str]:
        """What is due by now."""
        told = [node for overlay in self._overlays.values() for node in overlay.pass_time(now)]
        if (overlay := self._improving.turn(self._overlays, now)) is not None:
            improved = overlay.improve(self._improving.most(overlay), now)
            self._improving.tried(overlay, improved, now)
            self._counts.improvements += bool(improved.changed)
            told.extend(improved.changed)
        return told

    def wait(self, now: float) -> None:
        """What decides over streams is not known yet: it is as if the tracker started now."""
        self._start = now
        for overlay in self._overlays.values():
            overlay.collecting = self._at_start()

    def spread(self, now: float) -> list[str]:
        """Streams may have another degree now, by what is registered."""
        told: list[str] = []
        for stream, overlay in self._overlays.items():
            degree = self._degree(stream) or self._config.degree
            if degree != overlay.degree:
                told.extend(overlay.spread(degree, now))
        return told

    def state(self) -> dict[str, Any]:
        """Figures."""
        overlays = self._overlays.values()
        return {
            "streams": len(overlays),
            "members": sum(len(overlay.members) for overlay in overlays),
            "links": len(self._pairs),
            "collecting": sum(overlay.collecting is not None for overlay in overlays),
        }

    def _new(self, stream: str, first: StreamStatus, now: float) -> Overlay:
        config = self._config
        issuing = Issuing(self._key, stream, self.epoch, config.ticket_s, self._wall, self._counts)
        return Overlay(
            config=config,
            delays=self.delays,
            pairs=self._pairs,
            issuing=issuing,
            counts=self._counts,
            counters=self._counters,
            degree=self._degree(stream) or config.degree,
            seed=self._rng.getrandbits(_SEED_BITS),
            collecting=self._collecting(first, now),
        )

    def _collecting(self, first: StreamStatus, now: float) -> GracePeriod | None:
        if now < self._start + self._config.collect_s:
            return self._at_start()
        return GracePeriod.over(self._config, now) if comes_over(first) else None

    def _at_start(self) -> GracePeriod:
        return GracePeriod(self._start + self._config.collect_s, self._start + self._config.return_s)
