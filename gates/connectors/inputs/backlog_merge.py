"""The order among inputs while they catch up, after a start or after an outage that they have shared.

A rule that relates the readings of two inputs would compare one input's whole backlog with the other's state from
before the interruption. So while such a rule is in force, an input applies a message only when no input that is still
catching up has an older one. Only the readings' own times can tell that, because an MQTT server keeps no time of
arrival.

The order is given up where it would cost more than a wrong alarm:

- It ends `connectors.catch_up_s` after the start, or after the input has reconnected.
- An input that makes no progress, as when its server is down, is passed over until it does. After a shared outage, it
  first gets time to reconnect.
- An input waits only until its live messages overflow.
- An input that has stayed connected does not wait for another's outage, because it is ahead already.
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
_MAX_DETECTION_SKEW_S = 120.0  # MQTT can take two keep-alive intervals to notice a lost connection
_BACKLOG_DETECTION_S = 2.0  # an MQTT source needs a few samples to learn that its server holds messages back


@dataclass(slots=True)
class _Outage:
    """A period in which an input could not receive, in monotonic seconds.

    Attributes:
        seems_empty_since: The time since which the source has reported no backlog.
        has_caught_up: Whether the messages that had waited at the server are processed.
    """

    started_at: float
    ended_at: float | None = None
    seems_empty_since: float = math.inf
    has_caught_up: bool = False


class BacklogMerge:
    """The inputs whose readings have times. `is_needed` says whether a rule in force relates several readings."""

    def __init__(self, is_needed: Callable[[], bool]) -> None:
        self._is_needed = is_needed
        self._members: set[MergeMember] = set()
        self._limit_s = 0.0
        self._start_ends_at = 0.0
        self._ends_at = 0.0
        self._progressed_at = 0.0
        self._has_progressed = asyncio.Event()

    def begin(self, limit_s: float) -> None:
        """Merge the backlogs of a start, and set for how long inputs may wait then and after an outage."""
        self._limit_s = limit_s
        self.resume()
        self._start_ends_at = self._ends_at

    def resume(self) -> None:
        """Merge the backlogs again, because an input has reconnected."""
        self._progressed_at = time.monotonic()
        self._ends_at = self._progressed_at + self._limit_s

    def join(self, source: MessageSource, in_flight: int) -> MergeMember:
        """Add an input."""
        member = MergeMember(self, source, max_waiting=in_flight // 2)
        self._members.add(member)
        return member

    def leave(self, member: MergeMember) -> None:
        """Remove an input that has closed."""
        self._members.discard(member)

    async def wait_for_turn(self, member: MergeMember, deliveries: Sequence[Delivery]) -> Iterable[Delivery]:
        """Wait until an input may apply its next converted message. Return the deliveries that it may apply by then."""
        if time.monotonic() >= self._ends_at:
            return deliveries
        member.next_time_s = next((_find_time_s(each) for each in deliveries if _is_pending(each)), -math.inf)
        if member.is_behind:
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

    def _find_limit_s(self, member: MergeMember) -> float:
        """Return the time up to which a member may apply messages."""
        now = time.monotonic()
        awaited = [each for each in self._members if each is not member and self._must_await(member, each, now)]
        if not awaited or member.is_overflowing or not self._is_needed():
            return math.inf
        if now - self._progressed_at > _MAX_STALL_S:
            for each in awaited:
                is_reconnecting = each.is_down and member.shares_outage_with(each)
                if not each.is_waiting and not is_reconnecting:
                    each.next_time_s = math.inf
        return min(each.next_time_s for each in awaited)

    def _must_await(self, member: MergeMember, other: MergeMember, now: float) -> bool:
        if now < self._start_ends_at and not other.source.has_caught_up:
            return True
        return now < member.reconnected_at + self._limit_s and other.is_behind and member.shares_outage_with(other)


@dataclass(slots=True, eq=False)
class MergeMember:
    """An input in a merge.

    Attributes:
        max_waiting: The number of live messages at which the input no longer waits.
        next_time_s: The time of the message that the input applies next. It is infinite if the input is passed over.
        outage: The input's latest outage.
    """

    merge: BacklogMerge
    source: MessageSource
    max_waiting: int
    next_time_s: float = -math.inf
    is_waiting: bool = False
    outage: _Outage | None = None

    @property
    def is_down(self) -> bool:
        """Whether the input cannot receive at present."""
        return self.outage is not None and self.outage.ended_at is None

    @property
    def is_behind(self) -> bool:
        """Whether the input may still have messages that have waited for the start or during an outage."""
        return not self.source.has_caught_up or (self.outage is not None and not self.outage.has_caught_up)

    @property
    def is_overflowing(self) -> bool:
        """Whether live messages could be lost if the input waited any longer."""
        backlog = self.source.backlog
        if backlog.volatile_count >= self.max_waiting:
            return True
        return not self.is_behind and (backlog.has_uncounted_messages or backlog.message_count >= self.max_waiting)

    @property
    def reconnected_at(self) -> float:
        """The monotonic time at which the latest outage has ended, or negative infinity."""
        return -math.inf if self.outage is None or self.outage.ended_at is None else self.outage.ended_at

    def shares_outage_with(self, other: MergeMember) -> bool:
        """Return whether the latest outages of two inputs began together."""
        if self.outage is None or other.outage is None:
            return False
        return abs(self.outage.started_at - other.outage.started_at) <= _MAX_DETECTION_SKEW_S

    def record_receive(self, *, has_messages: bool) -> None:
        """Follow the source's connection. Call this after each attempt to receive, before its messages are applied."""
        outage = self.outage
        if not has_messages and self.source.last_error:
            if not self.is_down:
                self.outage = _Outage(started_at=time.monotonic())
                self.next_time_s = -math.inf
        elif outage is not None and not outage.has_caught_up:
            self._follow_recovery(outage, has_messages=has_messages)

    def _follow_recovery(self, outage: _Outage, *, has_messages: bool) -> None:
        now = time.monotonic()
        backlog = self.source.backlog
        if outage.ended_at is None:
            outage.ended_at = now
            self.merge.resume()
        elif backlog.message_count or backlog.has_uncounted_messages:
            outage.seems_empty_since = math.inf
        elif not has_messages or now - outage.seems_empty_since >= _BACKLOG_DETECTION_S:
            outage.has_caught_up = True
        else:
            outage.seems_empty_since = min(outage.seems_empty_since, now)

    async def wait_for_turn(self, deliveries: Sequence[Delivery]) -> Iterable[Delivery]:
        """Wait until the input may apply its next converted message. Return the deliveries that it may apply."""
        return await self.merge.wait_for_turn(self, deliveries)

    def leave(self) -> None:
        """Let the other inputs stop waiting for this one."""
        self.merge.leave(self)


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
