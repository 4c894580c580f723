"""The order among inputs while they catch up, after a start or after an outage that they have shared.

A rule that relates the readings of two inputs would compare one input's whole backlog with the other's state from
before the interruption. So while such a rule is in force, an input applies a message only when no input that is still
catching up has an older one. Only the readings' own times can tell that (`send_times.py`).

The order is given up where it would cost more than a wrong alarm:

- An input stops waiting after `connectors.catch_up_s` without progress in the backlogs of the interruption. A replay of
  older messages is no such progress, nor is a live message.
- An input that has caught up waits for at most that time, so that live alarms are not delayed any longer.
- An input that makes no progress, as when its server is down, is passed over until it does. After a shared outage, it
  first gets time to reconnect.
- An input waits only until its live messages overflow.
- An input that has stayed connected does not wait for another's outage, because it is ahead already.

If an input then applies a message that is older than those that have passed it, the input reports that as a loss.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import takewhile

from triplewire.gates.connectors.message import MessageSource

from .delivery import Delivery, DeliveryState
from .send_times import SendTimes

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
    """The inputs whose readings have times.

    `is_needed` says whether a rule in force relates several readings, and `list_rules` names such rules.
    `read_stop_time_s` returns the time at which the broker had stopped before this start.
    """

    def __init__(
        self,
        is_needed: Callable[[], bool],
        list_rules: Callable[[], Iterable[str]] = tuple,
        read_stop_time_s: Callable[[], float] = time.time,
    ) -> None:
        self.list_rules = list_rules
        self.limit_s = 0.0
        self._is_needed = is_needed
        self._read_stop_time_s = read_stop_time_s
        self._members: set[MergeMember] = set()
        self._start_ends_at = 0.0
        self._progressed_at = 0.0
        self._has_progressed = asyncio.Event()

    @property
    def is_active(self) -> bool:
        """Whether the order among the inputs matters at present."""
        if not self.limit_s or len(self._members) < 2:
            return False
        return any(member.is_behind for member in self._members) and self._is_needed()

    def begin(self, limit_s: float) -> None:
        """Merge the backlogs of a start, and set for how long inputs wait without progress, also after an outage."""
        self.limit_s = limit_s
        self.record_progress()
        self._start_ends_at = time.monotonic() + limit_s

    def record_progress(self) -> None:
        """Note that an input that is behind has reconnected, or has come to its next message."""
        self._progressed_at = time.monotonic()
        self._has_progressed.set()
        self._has_progressed.clear()

    def join(self, source: MessageSource, in_flight: int) -> MergeMember:
        """Add an input."""
        member = MergeMember(self, source, in_flight // 2, SendTimes(self._read_stop_time_s() - _MAX_DETECTION_SKEW_S))
        if time.monotonic() < self._start_ends_at:
            member.start_deadline = self._start_ends_at
        self._members.add(member)
        return member

    def leave(self, member: MergeMember) -> None:
        """Remove an input that has closed."""
        self._members.discard(member)

    async def wait_for_turn(self, member: MergeMember, deliveries: Sequence[Delivery]) -> Iterable[Delivery]:
        """Wait until an input may apply its next converted message. Return the deliveries that it may apply by then."""
        if not self.is_active:
            return deliveries
        member.record_next_message(deliveries)
        if member.is_behind:
            self.record_progress()
        member.is_waiting = True
        try:
            while member.next_time_s > (limit_s := self._find_limit_s(member)):
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_POLL_INTERVAL_S):
                        await self._has_progressed.wait()
        finally:
            member.is_waiting = False
        if member.is_behind and -math.inf < member.next_time_s < member.backlog_ends_at.timestamp():
            for each in self._members:
                each.renew_deadlines(member.next_time_s)
        due = deliveries if limit_s == math.inf else _DeliveriesUntil(deliveries, limit_s)
        for other in self._members:
            is_passed_over = other.next_time_s < limit_s or other.next_time_s == math.inf
            if is_passed_over and member.find_deadline(other) is not None:
                other.passed_until_s = max([other.passed_until_s, *map(_get_time_s, due)])
        return due

    def _find_limit_s(self, member: MergeMember) -> float:
        """Return the time up to which a member may apply messages."""
        now = time.monotonic()
        awaited = [each for each in self._members if now < (member.find_deadline(each) or -math.inf)]
        if not awaited or member.is_overflowing or not self._is_needed():
            return math.inf
        if now - self._progressed_at > _MAX_STALL_S:
            for each in awaited:
                is_reconnecting = each.is_down and member.shares_outage_with(each)
                if not each.is_waiting and not is_reconnecting:
                    each.next_time_s = math.inf
        return min(each.next_time_s for each in awaited)


@dataclass(slots=True, eq=False)
class MergeMember:
    """An input in a merge.

    Attributes:
        max_waiting: The number of live messages at which the input no longer waits.
        next_time_s: The time of the message that the input applies next. It is infinite if the input is passed over.
        outage: The input's latest outage.
        start_deadline: The monotonic time until which the input waits for the others' backlogs of the start, or None if
            a later reload has added the input.
        outage_deadline: The same for the backlogs of its latest outage.
        backlog_ends_at: The time at which the input has started or reconnected. Later messages are live.
        passed_until_s: The time of the newest message that another input has applied without waiting for this one.
        is_out_of_order: Whether the input has come to an older message than that, since the start or its latest outage.
    """

    merge: BacklogMerge
    source: MessageSource
    max_waiting: int
    send_times: SendTimes
    next_time_s: float = -math.inf
    is_waiting: bool = False
    outage: _Outage | None = None
    start_deadline: float | None = None
    outage_deadline: float = -math.inf
    backlog_ends_at: datetime = field(default_factory=lambda: datetime.now(UTC))
    passed_until_s: float = -math.inf
    is_out_of_order: bool = False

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
    def is_at_live_messages(self) -> bool:
        """Whether the input's next message was sent after the input had started or reconnected."""
        return self.backlog_ends_at.timestamp() <= self.next_time_s < math.inf

    def find_deadline(self, other: MergeMember) -> float | None:
        """Return the monotonic time until which the input waits for another, or None if it has no reason to wait."""
        deadlines = []
        if other.start_deadline is not None and not other.source.has_caught_up:
            deadlines.append(self.start_deadline or -math.inf)
        if other.is_behind and self.shares_outage_with(other):
            deadlines.append(self.outage_deadline)
        return max(deadlines) if deadlines and other is not self else None

    def record_next_message(self, deliveries: Sequence[Delivery]) -> None:
        """Find the time of the first pending delivery."""
        self.send_times.estimate(deliveries)
        self.next_time_s = next((_get_time_s(each) for each in deliveries if _is_pending(each)), -math.inf)
        if self.is_behind and not self.is_at_live_messages and -math.inf < self.next_time_s < self.passed_until_s:
            self.is_out_of_order = True

    def renew_deadlines(self, reached_s: float) -> None:
        """Renew the deadlines that have not passed, because some input's backlog has come to the time `reached_s`."""
        if self.is_behind and reached_s >= self.send_times.interrupted_at_s:
            now = time.monotonic()
            if self.start_deadline is not None and now < self.start_deadline:
                self.start_deadline = now + self.merge.limit_s
            if now < self.outage_deadline:
                self.outage_deadline = now + self.merge.limit_s

    def describe_disorder(self) -> str:
        """Return the loss that `is_out_of_order` stands for."""
        return (
            "other inputs could not wait for this one's backlog, so these rules may have missed alarms or raised false "
            f"ones: {', '.join(self.merge.list_rules())}"
        )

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
                self.send_times = SendTimes(datetime.now(UTC).timestamp() - _MAX_DETECTION_SKEW_S)
                self.next_time_s = self.outage_deadline = -math.inf
                self.is_out_of_order = False
        elif outage is not None and not outage.has_caught_up:
            self._follow_recovery(outage, has_messages=has_messages)

    def _follow_recovery(self, outage: _Outage, *, has_messages: bool) -> None:
        now = time.monotonic()
        backlog = self.source.backlog
        if outage.ended_at is None:
            outage.ended_at = now
            self.outage_deadline = now + self.merge.limit_s
            self.backlog_ends_at = datetime.now(UTC)
            self.merge.record_progress()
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
        return takewhile(lambda each: not _is_pending(each) or _get_time_s(each) <= self.limit_s, self.deliveries)


def _is_pending(delivery: Delivery) -> bool:
    return delivery.state is DeliveryState.PENDING


def _get_time_s(delivery: Delivery) -> float:
    assert delivery.sent_at_s is not None
    return delivery.sent_at_s
