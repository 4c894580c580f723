"""The order among inputs while they catch up after a start.

A rule that relates the readings of two inputs would compare one input's whole backlog with the other's state from
before the stop. So while such a rule is in force, an input applies a message only when no input that is still catching
up has an older one. Only the readings' own times can tell that, because an MQTT server keeps no time of arrival.

The order is given up where it would cost more than a wrong alarm:

- It ends after `connectors.catch_up_s`.
- An input that makes no progress, as when its server is down, is passed over until it does.
- An input that has caught up does not wait until its live messages overflow.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import takewhile

from triplewire.broker.values.times import MAX_CLOCK_SKEW
from triplewire.gates.connectors.message import MessageSource

from .delivery import Delivery, DeliveryState

_MAX_STALL_S = 5.0
_POLL_INTERVAL_S = 0.05  # a source does not announce that it has caught up


@dataclass(slots=True, eq=False)
class _Member:
    """An input in a merge.

    Attributes:
        max_waiting: The number of live messages at which the input no longer waits.
        next_time_s: The time of the message that the input applies next. It is infinite if the input is passed over.
    """

    source: MessageSource
    max_waiting: int
    next_time_s: float = -math.inf
    is_waiting: bool = False

    @property
    def is_overflowing(self) -> bool:
        backlog = self.source.backlog
        return self.source.has_caught_up and (
            backlog.has_uncounted_messages or backlog.message_count >= self.max_waiting
        )


class BacklogMerge:
    """The inputs that catch up together. `is_needed` says whether a rule in force relates several readings."""

    def __init__(self, is_needed: Callable[[], bool]) -> None:
        self._is_needed = is_needed
        self._members: dict[str, _Member] = {}
        self._ends_at = 0.0
        self._progressed_at = 0.0
        self._has_progressed = asyncio.Event()

    def begin(self, limit_s: float) -> None:
        """Merge the inputs that join from now on, for at most `limit_s`."""
        self._members = {}
        self._progressed_at = time.monotonic()
        self._ends_at = self._progressed_at + limit_s

    def join(self, name: str, source: MessageSource, in_flight: int) -> None:
        """Add an input whose readings have times."""
        if time.monotonic() < self._ends_at:
            self._members[name] = _Member(source, max_waiting=in_flight // 2)

    async def wait_for_turn(self, name: str, deliveries: Sequence[Delivery]) -> Iterable[Delivery]:
        """Wait until an input may apply its next converted message. Return the deliveries that it may apply by then."""
        member = self._members.get(name)
        if member is None:
            return deliveries
        member.next_time_s = next((_find_time_s(each) for each in deliveries if _is_pending(each)), -math.inf)
        if not member.source.has_caught_up:
            self._progressed_at = time.monotonic()
            self._has_progressed.set()
            self._has_progressed.clear()
        member.is_waiting = True
        try:
            while member.next_time_s > (limit_s := self._find_limit_s(member)):
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_POLL_INTERVAL_S):
                        await self._has_progressed.wait()
        finally:
            member.is_waiting = False
        return deliveries if limit_s == math.inf else _DeliveriesUntil(deliveries, limit_s)

    def _find_limit_s(self, member: _Member) -> float:
        """Return the time up to which a member may apply messages."""
        now = time.monotonic()
        behind = [each for each in self._members.values() if not each.source.has_caught_up]
        if now >= self._ends_at or not behind:
            self._members = {}
            return math.inf
        if member.is_overflowing or not self._is_needed():
            return math.inf
        if now - self._progressed_at > _MAX_STALL_S:
            for each in behind:
                if not each.is_waiting:
                    each.next_time_s = math.inf
        return min((each.next_time_s for each in behind if each is not member), default=math.inf)


@dataclass(frozen=True, slots=True)
class _DeliveriesUntil:
    """The deliveries before the first pending one that is newer than `limit_s`."""

    deliveries: Sequence[Delivery]
    limit_s: float

    def __iter__(self) -> Iterator[Delivery]:
        return takewhile(lambda each: not _is_pending(each) or _find_time_s(each) <= self.limit_s, self.deliveries)


def _is_pending(delivery: Delivery) -> bool:
    return delivery.state is DeliveryState.PENDING


def _find_time_s(delivery: Delivery) -> float:
    """Return when a message was sent, as far as its readings tell. A message without a plausible time need not wait."""
    elements = () if delivery.converted is None else delivery.converted.elements
    newest = max((element.time for element in elements if element.time is not None), default=None)
    arrival = delivery.message.timestamp or newest
    if newest is None or arrival is None or newest - arrival > MAX_CLOCK_SKEW:
        return -math.inf
    return min(newest, arrival).timestamp()
