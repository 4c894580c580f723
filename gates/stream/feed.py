"""A `Feed` is one stream as those see it who serve its consumers: in this process, in another, or a part of one.

**A reader joins without a gap or a duplicate** in one step of the event loop: it sends `history.replay` up to `sent`,
and from then on what each batch has beyond that (`Fanout.follow`).  A reader that joins with neither a last-seen id nor
a limit gets whole batches from the first on; only one that has seen an item that still waits in the window (as it came
from /priority) gets a part of one, once.

Whoever implements a Feed adds an entry to its `history` when it is taken, not when it leaves in a batch, and leaves
`sent` where the last batch ended.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import Generic, NamedTuple, Protocol, TypeVar

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import Forbidden
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.history.history import History

from .entry import Batch

_log = logging.getLogger("triplewire.gates.stream")
T = TypeVar("T")


class Receipt(NamedTuple):
    """What became of what was published: how many items each, and the number of the last that was taken or 0."""

    taken: int
    duplicates: int
    loops: int
    last: int


class Feed(Protocol):
    """One stream.  All calls, and all that it calls, are on the event loop."""

    name: str  # as in URLs
    config: StreamConfig
    source_id: str  # its own Source-Id, which its items bear as the last of their Aggregator-Ids
    history: History  # what it keeps, with what waits in the window

    @property
    def sent(self) -> int:
        """The number of the last item that has left in a batch; 0 before the first."""

    @property
    def sign_of_life_s(self) -> float:
        """Who follows is sent something at least this often, a sign of life where there is nothing else; 0: no promise."""

    @property
    def absent(self) -> bool:
        """Whether it has been out of reach of the others that have it for so long that nobody should follow it here."""

    @property
    def closed(self) -> bool:
        """Whether it has ended: nothing comes any more, and nothing is taken."""

    def listen(self, on_batch: Callable[[Batch], None]) -> Callable[[], None]:
        """Call `on_batch` once a window, in order, with all that came; returns what ends that."""

    def listen_now(self, on_entries: Callable[[Batch], None]) -> Callable[[], None]:
        """Call `on_entries` without a window, as soon as those that publish have been answered."""

    def when_closed(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """Call `on_close` once, after the last batch, when the stream ends; returns what takes that back."""

    def followed(self, change: int) -> None:
        """So many more follow it, or fewer: consumers, long polls, and what in this process is fed by it."""

    def took(self, seconds: float) -> None:
        """Writing a batch to consumers took so long, in another process, say: the window adapts to the slowest."""

    async def publish(self, items: Sequence[Item], publisher: str) -> Receipt:
        """Take all of these or none; returns when they are taken, before anybody is sent them.

        Raises:
            BrokerError: `publisher` may not publish one of them, they can't be kept, or the stream is closed.
        """


class FeedWrapper:
    """A `Feed` that passes everything on to `feed`; its subclasses change a part of that."""

    def __init__(self, feed: Feed) -> None:
        self._feed = feed
        self.name = feed.name
        self.config = feed.config
        self.source_id = feed.source_id
        self.history = feed.history

    @property
    def sent(self) -> int:
        """See `Feed`."""
        return self._feed.sent

    @property
    def sign_of_life_s(self) -> float:
        """See `Feed`."""
        return self._feed.sign_of_life_s

    @property
    def absent(self) -> bool:
        """See `Feed`."""
        return self._feed.absent

    @property
    def closed(self) -> bool:
        """See `Feed`."""
        return self._feed.closed

    def listen(self, on_batch: Callable[[Batch], None]) -> Callable[[], None]:
        """See `Feed`."""
        return self._feed.listen(on_batch)

    def listen_now(self, on_entries: Callable[[Batch], None]) -> Callable[[], None]:
        """See `Feed`."""
        return self._feed.listen_now(on_entries)

    def when_closed(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """See `Feed`."""
        return self._feed.when_closed(on_close)

    def followed(self, change: int) -> None:
        """See `Feed`."""
        self._feed.followed(change)

    def took(self, seconds: float) -> None:
        """See `Feed`."""
        self._feed.took(seconds)

    async def publish(self, items: Sequence[Item], publisher: str) -> Receipt:
        """See `Feed`."""
        return await self._feed.publish(items, publisher)


class DerivedFeed(FeedWrapper):
    """A stream that has its items from elsewhere: nobody may publish into it."""

    async def publish(self, items: Sequence[Item], publisher: str) -> Receipt:  # noqa: ARG002 - as `Feed` has it
        """Refuse.

        Raises:
            Forbidden: always.
        """
        raise Forbidden(f"nobody publishes into {self.name}: it is a {self.config.kind}")


class Listeners(Generic[T]):
    """Those that are called when something happens, in the order in which they came; one that fails harms no other.

    They may come and go at any time, while they are being told, too: who has gone is not told any more.
    """

    def __init__(self) -> None:
        self._listeners: dict[object, Callable[[T], None]] = {}

    def __len__(self) -> int:
        return len(self._listeners)

    def add(self, listener: Callable[[T], None]) -> Callable[[], None]:
        """Call `listener` from now on; returns what ends that, which may be called again."""
        key = object()
        self._listeners[key] = listener

        def end() -> None:
            self._listeners.pop(key, None)

        return end

    def tell(self, what: T) -> None:
        """Call each; an error is logged."""
        for key, listener in tuple(self._listeners.items()):
            if key in self._listeners:
                try:
                    listener(what)
                except Exception:  # noqa: BLE001 - whatever it is, the others must hear of it all the same
                    _log.exception("a listener of a stream has failed")


class FeedListeners:
    """The part of a `Feed` that takes listeners, for those that tell of batches themselves."""

    def __init__(self) -> None:
        self._batch_listeners: Listeners[Batch] = Listeners()
        self._now_listeners: Listeners[Batch] = Listeners()
        self._close_listeners: Listeners[None] = Listeners()

    def listen(self, on_batch: Callable[[Batch], None]) -> Callable[[], None]:
        """See `Feed`."""
        return self._batch_listeners.add(on_batch)

    def listen_now(self, on_entries: Callable[[Batch], None]) -> Callable[[], None]:
        """See `Feed`."""
        return self._now_listeners.add(on_entries)

    def when_closed(self, on_close: Callable[[], None]) -> Callable[[], None]:
        """See `Feed`."""
        return self._close_listeners.add(lambda _: on_close())
