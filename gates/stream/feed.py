"""One stream as those see it who serve its consumers, wherever it is: in this process, in another, or a part of one.

**A reader joins without a gap or a duplicate** in one step of the event loop: it takes `join(feed, last_seen, limit)`,
sends the batch, and from then on sends of each batch that it hears of `batch.after(position)`.  A reader that joins
with neither a last-seen id nor a limit gets whole batches from the first on; only one that has seen an item that still
waits in the window (as it came from /priority) gets a part of one, once.  `join_now` is the same for /priority.

Whoever implements a Feed adds an entry to its `history` when it is taken, not when it leaves in a batch, and leaves
`sent` where the last batch ended.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Generic, NamedTuple, Protocol, TypeVar

from triplewire.broker.errors import Forbidden

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from triplewire.broker.config import StreamConfig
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

    @property
    def name(self) -> str:
        """The stream's, as in URLs."""

    @property
    def config(self) -> StreamConfig:
        """Its settings."""

    @property
    def source_id(self) -> str:
        """Its own Source-Id, which its items bear as the last of their Aggregator-Ids."""

    @property
    def history(self) -> History:
        """What it keeps; with what waits in the window."""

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


def join(feed: Feed, last_seen: str | None, limit: int | None) -> tuple[Batch, int]:
    """What a new reader of batches is sent first, and the number after which it continues."""
    position = max(feed.sent, (last_seen is not None and feed.history.place(last_seen)) or 0)
    return feed.history.replay(last_seen, limit, upto=feed.sent), position


def join_now(feed: Feed, last_seen: str | None, limit: int | None) -> tuple[Batch, int]:
    """The same for a reader that `listen_now` serves: what waits in the window is part of what it is sent first."""
    return feed.history.replay(last_seen, limit), feed.history.last


class FeedWrapper:
    """A `Feed` that passes everything on to `feed`; its subclasses change a part of that."""

    def __init__(self, feed: Feed) -> None:
        self._feed = feed

    @property
    def name(self) -> str:
        """See `Feed`."""
        return self._feed.name

    @property
    def config(self) -> StreamConfig:
        """See `Feed`."""
        return self._feed.config

    @property
    def source_id(self) -> str:
        """See `Feed`."""
        return self._feed.source_id

    @property
    def history(self) -> History:
        """See `Feed`."""
        return self._feed.history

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

    async def publish(self, items: Sequence[Item], publisher: str) -> Receipt:  # noqa: ARG002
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
