"""The send queues of all subscribers, open or lost: what the core says goes into them here, on the event loop."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from triplewire.broker.errors import TooManyRequests
from triplewire.broker.model import CoreMessage, Notification, Resumed, Subscribe, SubscriberId
from triplewire.broker.telemetry.tracing import Course

from .resumable import LostConnections, SendQueue

log = logging.getLogger("triplewire.broker.scheduler")

# So many notifications of one update are sent before its response.  More would hold that up, and are better sent together
# with those of the next updates.
_FLUSHED = 8


class Inboxes:
    """A queue that fails is its own subscriber's loss: the others, and the sender, go on."""

    def __init__(self, most: int, away: LostConnections) -> None:
        """There are `most` open ones at a time."""
        self._most = most
        self._away = away
        self._open: dict[SubscriberId, SendQueue] = {}
        self._last = 0

    def __len__(self) -> int:
        return len(self._open)

    def add(self, inbox: SendQueue) -> SubscriberId:
        """Raises TooManyRequests where it is one too many."""
        if len(self._open) >= self._most:
            raise TooManyRequests(f"there are {len(self._open)} connections (limits.sockets)")
        self._last += 1
        self._open[self._last] = inbox
        return self._last

    def remove(self, subscriber: SubscriberId) -> SendQueue | None:
        """It is not open any more; None where it was not."""
        return self._open.pop(subscriber, None)

    def put_all(self, messages: Sequence[tuple[SubscriberId, CoreMessage]], course: Course | None) -> None:
        """What one request has led to."""
        if course is not None:
            course.go_on()
        for subscriber, message in messages:
            self.put(subscriber, message)
            if course is not None:
                _told(course, message)
        if len(messages) <= _FLUSHED:
            for subscriber, _ in messages:
                self._flush(subscriber)

    def put(self, subscriber: SubscriberId, message: CoreMessage, *, begins: Subscribe | None = None) -> None:
        """One message; where it answers a subscribe that can be resumed, it `begins` that."""
        inbox = self._open.get(subscriber)
        if inbox is None and begins is None:
            inbox = self._away.inbox(subscriber)
        if inbox is None or isinstance(message, Resumed):
            return
        try:
            if begins is not None and isinstance(message, Notification):
                inbox.begin(message)
                self._away.own(message.spuid, subscriber, begins.client)
                return
            inbox.put(message)
            if not isinstance(message, Notification) and message.spuid is not None:
                self._away.ended(message.spuid)
        except Exception:
            log.exception("! %d: a message could not be taken", subscriber)

    def _flush(self, subscriber: SubscriberId) -> None:
        inbox = self._open.get(subscriber)
        try:
            if inbox is not None:
                inbox.flush()
        except Exception:
            log.exception("! %d: a message could not be sent", subscriber)

    def close(self) -> None:
        """Nothing more comes, and nobody is waited for."""
        self._away.close()
        for inbox in list(self._open.values()):
            inbox.finish()


def _told(course: Course, message: CoreMessage) -> None:
    """A message is in its outbox, or its connection has gone."""
    if isinstance(message, Notification):
        rows = {"added": message.delta.added.total(), "removed": message.delta.removed.total()}
        course.done("notification", spuid=message.spuid, sequence=message.sequence, **rows)
    else:
        course.done("message", kind=type(message).__name__)
