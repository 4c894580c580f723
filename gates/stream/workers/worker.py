"""Entry point of a stream worker, which shares the stream port with other workers and serves copies of the streams.

`workers.py` starts it as `python -m triplewire.gates.stream.workers.worker FD`, where FD is its end of the
channel. The
worker exits when the main process does, even after a crash.
"""

from __future__ import annotations

import asyncio
import gc
import hashlib
import logging
import resource
import signal
import socket
import sys
import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Any

import uvloop

from triplewire.broker.rights import Access
from triplewire.broker.runtime.gc import give_back
from triplewire.broker.security.authority import Judge, OpenAuthority
from triplewire.broker.telemetry.logs import configure
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.accounts import AskedAccounts
from triplewire.gates.stream.channel import (
    Absent,
    Answer,
    Asking,
    Authorize,
    BatchSent,
    Begin,
    Changed,
    Channel,
    Closed,
    ItemsAdded,
    Opened,
    Publish,
    Ready,
    Refuse,
    Stats,
    Stop,
    Took,
)
from triplewire.gates.stream.directory import Directory
from triplewire.gates.stream.entry import Batch, Entry
from triplewire.gates.stream.feed import FeedListeners, Listeners, Receipt
from triplewire.gates.stream.filters.selection import Selections
from triplewire.gates.stream.history.history import History
from triplewire.gates.stream.port.connections import bound
from triplewire.gates.stream.port.server import StreamServer

_log = logging.getLogger("triplewire.gates.stream.worker")

_STATS_INTERVAL_S = 1.0
_MAX_CACHED_TOKENS = 10_000


class Replica(FeedListeners):
    """A worker's copy of a stream, with the same history and the same batches as in the main process.

    Each event is transferred once, when it is accepted; a batch is announced only by its last number.
    Publishing is forwarded to
    the main process, so all workers see the same order.
    """

    def __init__(self, message: Opened, channel: Channel, calls: Asking) -> None:
        super().__init__()
        self.name = message.name
        self.config = message.config
        self.source_id = message.source_id
        self.sign_of_life_s = message.sign_of_life_s
        self.history = History(message.name, message.config)
        self.history.restore(message.entries, message.last)
        self.sent = message.sent
        self.absent = False
        self.closed = False
        self.followers = 0
        self._channel = channel
        self._asking = calls
        self._pending_entries = [entry for entry in message.entries if entry.number > message.sent]

    def followed(self, delta: int) -> None:
        """Add `delta` to the number of consumers, which is reported to the main process every second."""
        self.followers += delta

    def took(self, seconds: float) -> None:
        """Report the time for writing a batch to the main process."""
        self._channel.send(Took(self.name, seconds))

    async def publish(self, events: Sequence[Item], publisher: str) -> Receipt:
        """Publish events through the main process and return its receipt."""
        receipt = await self._asking.ask(Publish(self.name, tuple(events), publisher))
        assert isinstance(receipt, Receipt)
        return receipt

    def came(self, entries: tuple[Entry, ...]) -> None:
        """Add entries that the main process has accepted, ignoring those that are already known."""
        new_entries = tuple(entry for entry in entries if entry.number > self.history.last)
        if new_entries:
            self.history.add(new_entries)
            self._pending_entries += new_entries
            self._now_listeners.tell(Batch(self.name, new_entries))

    def left(self, last_number: int) -> None:
        """Send the pending entries up to `last_number` to the batch listeners."""
        batch_entries = tuple(entry for entry in self._pending_entries if entry.number <= last_number)
        self._pending_entries = self._pending_entries[len(batch_entries) :]
        self.sent = max(self.sent, last_number)
        if batch_entries:
            self._batch_listeners.tell(Batch(self.name, batch_entries))

    def close(self) -> None:
        """Mark the stream as ended and notify the close listeners."""
        if not self.closed:
            self.closed = True
            self._close_listeners.tell(None)


class RemoteAuthority:
    """A worker's proxy for the main process's `Authority`. Results are cached until they expire or access changes."""

    def __init__(
        self, calls: Asking, most: int = _MAX_CACHED_TOKENS, now: Callable[[], float] = time.time
    ) -> None:
        self._asking = calls
        self._max_tokens = most
        self._now = now
        self._known: OrderedDict[bytes, Access] = OrderedDict()
        self._generation = 0
        self._listeners: Listeners[None] = Listeners()

    def known(self, token: str) -> Access | None:
        """Return the cached access for a token, or None if it is not cached or has expired."""
        key = _key(token)
        access = self._known.get(key)
        if access is None:
            return None
        if access.expires <= self._now():
            del self._known[key]
            return None
        self._known.move_to_end(key)
        return access

    async def access(self, token: str | None) -> Access:
        """Ask the main process to validate a token, and cache the resulting access.

        Raises:
            BrokerError: The main process rejected the token.
        """
        generation = self._generation
        access: Access = await self._asking.ask(Authorize(token))
        if token is not None and generation == self._generation:
            self._known[_key(token)] = access
            if len(self._known) > self._max_tokens:
                self._known.popitem(last=False)
        return access

    def listen(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` when access rights change. Return a function that removes the listener."""
        return self._listeners.add(lambda _: callback())

    def changed(self) -> None:
        """Clear the cache and notify the listeners, after a revocation or a change of permissions."""
        self._generation += 1
        self._known.clear()
        self._listeners.tell(None)


class Worker:
    """The stream server of a worker process, controlled by messages from the main process."""

    def __init__(self) -> None:
        self.ended = asyncio.get_running_loop().create_future()
        self.channel = Channel(self._on_message, self._on_lost)
        self._asking = Asking(self.channel)
        self._feeds: dict[str, Replica] = {}
        self._authority = RemoteAuthority(self._asking)
        self._server: StreamServer | None = None
        self._task: asyncio.Task[None] | None = None

    def _on_message(self, message: Any) -> None:  # noqa: C901, PLR0912 - one case per message type
        match message:
            case ItemsAdded(name, entries):
                if name in self._feeds:
                    self._feeds[name].came(entries)
            case BatchSent(name, last):
                if name in self._feeds:
                    self._feeds[name].left(last)
            case Answer():
                self._asking.answered(message)
            case Opened(name):
                self._close_feed(name)
                self._feeds[name] = Replica(message, self.channel, self._asking)
            case Closed(name):
                self._close_feed(name)
            case Absent(names):
                for name, feed in self._feeds.items():
                    feed.absent = name in names
            case Changed():
                self._authority.changed()
            case Begin():
                self._task = asyncio.get_running_loop().create_task(self._start_server(message))
            case Refuse():
                if self._server is not None:
                    self._server.refuse()
            case Stop():
                self._task = asyncio.get_running_loop().create_task(self._stop_server())
            case _:
                raise AssertionError(f"not a message for a worker: {message!r}")

    def _on_lost(self) -> None:
        self._asking.lost()
        if not self.ended.done():
            self.ended.set_result(None)

    def _close_feed(self, name: str) -> None:
        feed = self._feeds.pop(name, None)
        if feed is not None:
            feed.close()

    async def _start_server(self, message: Begin) -> None:
        authority: Judge = OpenAuthority() if message.open else self._authority
        directory, url = Directory(self._feeds, trackers=message.trackers), message.config.url
        filtered_feeds = Selections(message.config, message.limits)
        self._server = StreamServer(
            self._feeds,
            authority,
            message.limits,
            message.config,
            select=filtered_feeds.of,
            prepare=filtered_feeds.prepare,
            directory=lambda host, scheme, *arguments: directory.page(
                url or f"{scheme}://{host}", *arguments
            ),
            accounts=AskedAccounts(self.channel, self._asking, message.limits),
        )
        sockets = [bound(family, address, shared=True) for family, address in message.addresses]
        await self._server.start(sockets=sockets)
        gc.freeze()
        self.channel.send(Ready())
        self._tell()

    async def _stop_server(self) -> None:
        if self._server is not None:
            await self._server.close()
        self.channel.close()

    def _tell(self) -> None:
        assert self._server is not None
        server = self._server
        consumers_by_stream = tuple(
            (name, feed.followers) for name, feed in self._feeds.items() if feed.followers
        )
        self.channel.send(
            Stats(server.consumers, server.shed, server.skipped, server.lanes, consumers_by_stream)
        )
        asyncio.get_running_loop().call_later(_STATS_INTERVAL_S, self._tell)


def _key(token: str) -> bytes:
    return hashlib.sha256(token.encode("utf-8", "surrogatepass")).digest()


async def _run_worker(descriptor: int) -> None:
    loop = asyncio.get_running_loop()
    # A terminal sends the signal to all processes. Ignore it: the main process decides when workers stop.
    for signal_number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(signal_number, lambda: None)
    worker = Worker()
    await loop.create_unix_connection(lambda: worker.channel, sock=socket.socket(fileno=descriptor))
    await worker.ended


def main() -> None:
    """Run a worker until the main process stops it or exits."""
    max_open_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_open_files, max_open_files))
    configure(sys.argv[2], sys.argv[3])
    give_back()
    uvloop.run(_run_worker(int(sys.argv[1])))


if __name__ == "__main__":
    main()
