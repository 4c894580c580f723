"""A send queue that can withhold the notifications of subscriptions whose tokens have expired.

The changes of such a subscription are coalesced and withheld until a new token releases them or the subscription
ends. The client is told about the expiry when the first change is withheld, or earlier if the caller asks for that.
Withheld changes count against the same limits as queued messages.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import Failure, Message, Notification
from triplewire.broker.wire.subscribe import Renewed

from .buffer import Line, Pending
from .outbox import Outbox


class Withheld:
    """The withheld changes of one subscription, in order and coalesced where possible.

    `state` may be None while there are no changes.
    """

    __slots__ = ("changes", "line")

    def __init__(self, state: Line | None) -> None:
        self.line = state
        self.changes: list[Pending] = []

    @property
    def size(self) -> int:
        """The approximate memory size in bytes."""
        return sum(change.size for change in self.changes)

    def take(self, change: Notification | Pending) -> int:
        """Append a change, and return the resulting growth of `size`."""
        previous_size = self.size
        last = self.changes[-1] if self.changes else None
        delta = change.delta() if isinstance(change, Pending) else change.delta
        # Deltas with different variables cannot be merged. A remote endpoint may change the variables.
        if last is not None and last.vars == delta.vars:
            last.add(delta)
        else:
            self.changes.append(change if isinstance(change, Pending) else Pending(change))
        return self.size - previous_size


class WithholdingOutbox(Outbox):
    """A send queue that can withhold, release and drop the notifications of individual subscriptions."""

    def __init__(self, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._withheld: dict[str, Withheld] = {}
        self._unsent_notices: dict[
            str, Failure
        ] = {}  # by spuid; the client does not yet know that these are withheld
        self.said: Callable[[str], None] = lambda _: None  # called with the spuid
        self._dropped_spuids: set[str] = set()  # ended here, but not yet in the core

    def put(self, message: Message) -> None:
        """Queue a message, unless its subscription is withheld or was dropped."""
        if self._dropped_spuids and message.spuid in self._dropped_spuids:
            if not isinstance(message, Notification):
                self._dropped_spuids.discard(message.spuid)
        elif isinstance(message, Notification) and message.spuid in self._withheld:
            self._withhold_change(message.spuid, message)
        else:
            super().put(message)

    def lose(self) -> frozenset[str]:
        """Mark the connection as lost, and keep the withheld changes for resuming. Return the IDs that can be resumed."""
        withheld, self._withheld = self._withheld, {}
        self._unsent_notices.clear()
        for spuid in super().lose() & withheld.keys():
            for change in withheld[spuid].changes:
                if (state := self._lines.get(spuid)) is not None:
                    self._missed(state, change.delta())
        return self.resumable

    def withhold(self, failures: Mapping[str, Failure]) -> None:
        """Withhold the queued and future notifications of subscriptions. `failures` maps each spuid to its expiry notice."""
        if self._lost or self._slow:
            return
        for spuid, failure in failures.items():
            if spuid not in self._withheld:
                self._withheld[spuid] = Withheld(self._lines.get(spuid))
                self._unsent_notices[spuid] = failure
        for spuid, entry in self._remove_queued_changes(failures):
            self._withhold_change(spuid, entry)

    def say(self, spuids: Iterable[str]) -> None:
        """Queue the expiry notices of these subscriptions, unless they were already sent."""
        for spuid in spuids:
            failure = self._unsent_notices.pop(spuid, None)
            if failure is not None:
                self.said(spuid)
                self.tell(failure)

    def release(self, spuids: Collection[str]) -> None:
        """Queue the withheld changes of these subscriptions, and stop withholding."""
        for spuid in spuids:
            withheld = self._withheld.pop(spuid, None)
            self._unsent_notices.pop(spuid, None)
            if withheld is None or withheld.line is None:
                continue
            self._bytes -= withheld.size
            for change in withheld.changes:
                self._append(change, withheld.line, change.size)
                # Unless the queue is coalescing, later changes are queued separately after this one.
                withheld.line.pending = change if self._composing else None
        self._arrived.set()

    def drop(self, failures: Mapping[str, Failure | None]) -> None:
        """End subscriptions immediately, and ignore the core's messages for them until it confirms their end.

        `failures` maps each spuid to the error for the client, or to None if no error is to be sent.
        """
        self._remove_queued_changes(failures)
        for spuid, failure in failures.items():
            self._end(spuid)
            self._dropped_spuids.add(spuid)
            if failure is not None:
                self.tell(failure)

    def _withhold_change(self, spuid: str, change: Notification | Pending) -> None:
        withheld = self._withheld.get(spuid)
        if withheld is None:
            return  # the queue has overflowed
        if withheld.line is None:
            assert isinstance(change, Notification)  # a coalesced change always has a state
            withheld.line = self._lines[spuid] = Line(change, resumable=False)
        self._bytes += withheld.take(change)
        if self._bytes > self._limits.outbox_composed_bytes:
            self._give_up()
            self._arrived.set()
            return
        self.say([spuid])

    def _remove_queued_changes(self, spuids: Collection[str]) -> list[tuple[str, Notification | Pending]]:
        """Remove the queued notifications of these subscriptions, and return each with its spuid."""
        entries, self._queue = self._queue, deque()
        removed: list[tuple[str, Notification | Pending]] = []
        for entry, state, size in entries:
            spuid = _get_notification_spuid(entry, state)
            if spuid is None or spuid not in spuids:
                self._queue.append((entry, state, size))
                continue
            assert isinstance(entry, Notification | Pending)
            removed.append((spuid, entry))
            self._bytes -= entry.size if isinstance(entry, Pending) else size
            if state is not None:
                state.pending = None
            elif isinstance(entry, Notification) and (later_state := self._lines.get(spuid)) is not None:
                later_state.precede(entry)
        return removed

    def _end(self, spuid: str | None) -> None:
        withheld = self._withheld.pop(spuid, None) if spuid is not None else None
        if spuid is not None:
            self._unsent_notices.pop(spuid, None)
        if withheld is not None:
            self._bytes -= withheld.size
        super()._end(spuid)

    def _give_up(self) -> None:
        super()._give_up()
        self._withheld.clear()
        self._unsent_notices.clear()


def _get_notification_spuid(entry: Message | Renewed | Pending, state: Line | None) -> str | None:
    """Return the spuid of a queue entry, or None if the entry is not a notification."""
    if isinstance(entry, Notification):
        return entry.spuid
    return state.spuid if isinstance(entry, Pending) and state is not None else None
