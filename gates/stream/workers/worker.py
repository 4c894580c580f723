"""Entry point of a stream worker, which shares the stream port with other workers and serves copies of the streams.

`workers.py` starts it as `python -m triplewire.gates.stream.workers.worker FD`, where FD is its end of the
channel. The worker exits when the main process does, even after a crash.
"""

from __future__ import annotations

import asyncio
import gc
import signal
import socket
import sys
import time
from collections.abc import Callable, Sequence
from typing import Any

import uvloop
from cachetools import LRUCache

from triplewire.broker.rights import Access, hash_token
from triplewire.broker.runtime.gc import tune_allocator
from triplewire.broker.runtime.system import (
    raise_open_file_limit,
)
from triplewire.broker.security.authority import AllowAllAuthority, Authenticator
from triplewire.broker.telemetry.logs import configure_logging
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.accounts import RemoteQuotaAccounts
from triplewire.gates.stream.channel import (
    AccessRightsChanged,
    AuthorizeCall,
    BatchSendTimeReport,
    BatchSent,
    CutOffStreamsMessage,
    EventsAdded,
    InitialResultsCall,
    MainProcessCalls,
    PublishCall,
    RefuseNewClientsMessage,
    StartWorker,
    StopWorker,
    StreamClosed,
    StreamOpened,
    WorkerCallResponse,
    WorkerChannel,
    WorkerReady,
    WorkerStats,
)
from triplewire.gates.stream.directory import StreamListRenderer
from triplewire.gates.stream.entry import StreamEntry, StreamEntryBatch
from triplewire.gates.stream.feed import FeedListenersMixin, ListenerSet, PublishEventsResult
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.filters.unparsed_events import UNPARSED_EVENTS
from triplewire.gates.stream.port.connections import bind_socket
from triplewire.gates.stream.port.server import StreamServer
from triplewire.gates.stream.replay.buffer import ReplayBuffer

_STATS_REPORT_INTERVAL_S = 1.0
_MAX_CACHED_TOKENS = 10_000


class WorkerFeed(FeedListenersMixin):
    """A worker's copy of a stream, with the same history and the same batches as in the main process.

    Each event is transferred once, when it is accepted; a batch is announced only by its last number.
    Publishing is forwarded to the main process, so all workers see the same order.
    """

    def __init__(self, message: StreamOpened, channel: WorkerChannel, calls: MainProcessCalls) -> None:
        super().__init__()
        self.name = message.stream_name
        self.config = message.config
        self.source_id = message.source_id
        self.source_graphs = message.source_graphs
        self.heartbeat_interval_s = message.heartbeat_interval_s
        self.history = ReplayBuffer(message.stream_name, message.config)
        self.history.restore_entries(message.history_entries, message.last_event_number)
        self.history.identity = message.history_identity
        self.history.starts_after = message.history_starts_after
        self.last_sent_event_number = message.last_sent_event_number
        self.is_cut_off_from_relays = False
        self.closed = False
        self.consumer_count = 0
        self._channel = channel
        self._calls = calls
        self._next_batch_entries = [
            entry for entry in message.history_entries if entry.event_number > message.last_sent_event_number
        ]

    def adjust_consumer_count(self, delta: int) -> None:
        """Add `delta` to the number of consumers, which is reported to the main process every second."""
        self.consumer_count += delta

    def record_batch_send_duration(self, seconds: float) -> None:
        """Tell the main process how long this worker took to write a batch to its consumers."""
        self._channel.send(BatchSendTimeReport(self.name, seconds))

    async def publish(self, events: Sequence[Item], publisher: str) -> PublishEventsResult:
        """Publish events through the main process, and return the counts of accepted and dropped events."""
        receipt = await self._calls.call(PublishCall(self.name, tuple(events), publisher))
        assert isinstance(receipt, PublishEventsResult)
        return receipt

    async def read_initial_results(self) -> StreamEntry:
        """Ask the main process for an event with the present results of the stream's query."""
        entry = await self._calls.call(InitialResultsCall(self.name))
        assert isinstance(entry, StreamEntry)
        return entry

    def add_entries(self, entries: tuple[StreamEntry, ...]) -> None:
        """Add events that the main process has accepted to the history and the next batch, ignoring known ones."""
        new_entries = tuple(entry for entry in entries if entry.event_number > self.history.last_event_number)
        if new_entries:
            self.history.add(new_entries)
            self._next_batch_entries += new_entries
            self._event_listeners.notify(StreamEntryBatch(self.name, new_entries))

    def send_batch(self, last_number: int) -> None:
        """Pass the unsent events up to the event number `last_number` to the listeners, as one batch."""
        batch_entries = tuple(entry for entry in self._next_batch_entries if entry.event_number <= last_number)
        self._next_batch_entries = self._next_batch_entries[len(batch_entries) :]
        self.last_sent_event_number = max(self.last_sent_event_number, last_number)
        if batch_entries:
            self._batch_listeners.notify(StreamEntryBatch(self.name, batch_entries))

    def close(self) -> None:
        """Mark the stream as ended and notify the close listeners."""
        if not self.closed:
            self.closed = True
            self._close_listeners.notify(None)


class MainProcessAuthenticatorProxy:
    """A worker's token validator, which asks the main process.

    Results are cached until the token expires or access rights change.
    """

    def __init__(
        self,
        calls: MainProcessCalls,
        max_cached_tokens: int = _MAX_CACHED_TOKENS,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        self._calls = calls
        self._wall_clock = wall_clock
        self._access_cache: LRUCache[bytes, Access] = LRUCache(max_cached_tokens)
        self._cache_invalidation_count = 0
        self._rights_change_listeners: ListenerSet[None] = ListenerSet()

    def get_cached_token_access(self, token: str) -> Access | None:
        """Return the cached permissions of a token, or None if the token is not cached or has expired."""
        key = hash_token(token)
        access = self._access_cache.get(key)
        if access is None:
            return None
        if access.expires_at <= self._wall_clock():
            del self._access_cache[key]
            return None
        return access

    async def verify_token(self, token: str | None) -> Access:
        """Ask the main process to validate a token, and cache and return the permissions that it grants.

        Raises:
            BrokerError: The main process rejected the token.
        """
        generation = self._cache_invalidation_count
        access: Access = await self._calls.call(AuthorizeCall(token))
        if token is not None and generation == self._cache_invalidation_count:
            self._access_cache[hash_token(token)] = access
        return access

    def add_permission_change_listener(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` when access rights change. Return a function that removes the listener."""
        return self._rights_change_listeners.add(lambda _: callback())

    def invalidate_access_cache(self) -> None:
        """Clear the cache and notify the listeners, after a revocation or a change of permissions."""
        self._cache_invalidation_count += 1
        self._access_cache.clear()
        self._rights_change_listeners.notify(None)


class StreamWorker:
    """The stream server of a worker process, controlled by messages from the main process."""

    def __init__(self) -> None:
        self.finished_future = asyncio.get_running_loop().create_future()
        self.main_process_channel = WorkerChannel(self._on_message, self._on_channel_closed)
        self._calls = MainProcessCalls(self.main_process_channel)
        self._feeds: dict[str, WorkerFeed] = {}
        self._authenticator = MainProcessAuthenticatorProxy(self._calls)
        self._server: StreamServer | None = None
        self._start_or_stop_task: asyncio.Task[None] | None = None

    def _on_message(self, message: Any) -> None:  # noqa: C901, PLR0912 - one case per message type
        match message:
            case EventsAdded(name, entries):
                if name in self._feeds:
                    self._feeds[name].add_entries(entries)
            case BatchSent(name, last):
                if name in self._feeds:
                    self._feeds[name].send_batch(last)
            case WorkerCallResponse():
                self._calls.complete_call(message)
            case StreamOpened(name):
                self._close_feed(name)
                self._feeds[name] = WorkerFeed(message, self.main_process_channel, self._calls)
            case StreamClosed(name):
                self._close_feed(name)
            case CutOffStreamsMessage(names):
                for name, feed in self._feeds.items():
                    feed.is_cut_off_from_relays = name in names
            case AccessRightsChanged():
                self._authenticator.invalidate_access_cache()
            case StartWorker():
                self._start_or_stop_task = asyncio.get_running_loop().create_task(self._start_server(message))
            case RefuseNewClientsMessage():
                if self._server is not None:
                    self._server.refuse_new_clients()
            case StopWorker():
                self._start_or_stop_task = asyncio.get_running_loop().create_task(self._stop_server())
            case _:
                raise AssertionError(f"unexpected message from the main process: {message!r}")

    def _on_channel_closed(self) -> None:
        self._calls.fail_pending_calls()
        if not self.finished_future.done():
            self.finished_future.set_result(None)

    def _close_feed(self, name: str) -> None:
        feed = self._feeds.pop(name, None)
        if feed is not None:
            feed.close()

    async def _start_server(self, message: StartWorker) -> None:
        authenticator: Authenticator = AllowAllAuthority() if message.is_auth_disabled else self._authenticator
        directory = StreamListRenderer(self._feeds, tracker_urls=message.tracker_urls)
        url = message.config.url
        filtered_feeds = FilteredFeedCache(message.config, message.limits)
        self._server = StreamServer(
            self._feeds,
            authenticator,
            message.limits,
            message.config,
            get_filtered_feed=filtered_feeds.get_feed,
            render_stream_list=lambda host, scheme, *arguments: directory.render(
                url or f"{scheme}://{host}", *arguments
            ),
            accounts=RemoteQuotaAccounts(self.main_process_channel, self._calls, message.limits),
            origin_policy=message.origin_policy,
        )
        sockets = [bind_socket(family, address, shared=True) for family, address in message.listen_addresses]
        await self._server.start(sockets=sockets)
        gc.freeze()
        self.main_process_channel.send(WorkerReady())
        self._send_stats()

    async def _stop_server(self) -> None:
        if self._server is not None:
            await self._server.close()
        self.main_process_channel.close()

    def _send_stats(self) -> None:
        assert self._server is not None
        server = self._server
        consumers_by_stream = tuple(
            (name, feed.consumer_count) for name, feed in self._feeds.items() if feed.consumer_count
        )
        self.main_process_channel.send(
            WorkerStats(
                server.consumer_count,
                server.rejected_client_count,
                server.slow_consumer_skip_count,
                server.active_format_count,
                consumers_by_stream,
                UNPARSED_EVENTS.count,
            )
        )
        asyncio.get_running_loop().call_later(_STATS_REPORT_INTERVAL_S, self._send_stats)


async def _run_worker(descriptor: int) -> None:
    loop = asyncio.get_running_loop()
    # A terminal sends the signal to all processes. Ignore it: the main process decides when workers stop.
    for signal_number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(signal_number, lambda: None)
    worker = StreamWorker()
    await loop.create_unix_connection(lambda: worker.main_process_channel, sock=socket.socket(fileno=descriptor))
    await worker.finished_future


def main() -> None:
    """Run a worker until the main process stops it or exits."""
    raise_open_file_limit()
    configure_logging(sys.argv[2], sys.argv[3])
    tune_allocator()
    uvloop.run(_run_worker(int(sys.argv[1])))


if __name__ == "__main__":
    main()
