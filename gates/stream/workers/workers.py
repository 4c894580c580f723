"""The pool of stream workers: the main process starts them, broadcasts events to them, and replaces those that fail.

All workers listen on the same port (SO_REUSEPORT), and the kernel distributes new connections among them. The
main process reserves the port with a socket that does not listen. A worker that exits, or stops sending or reading,
is replaced. Its consumers reconnect to any worker with `last-seen`, and resume from that worker's copy of the
history.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import NotFound
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.security.authority import AllowAllAuthority, Authority
from triplewire.gates.origins import OriginPolicy
from triplewire.gates.quotas import Quotas
from triplewire.gates.stream.accounts import WorkerQuotaLedger
from triplewire.gates.stream.channel import (
    AccessRightsChanged,
    AuthorizeCall,
    BatchSendTimeReport,
    BatchSent,
    BytesReceived,
    ChargeRequestCall,
    CutOffStreamsMessage,
    EventsAdded,
    InitialResultsCall,
    PublishCall,
    RefuseNewClientsMessage,
    StartWorker,
    StopWorker,
    StreamClosed,
    StreamOpened,
    WorkerCall,
    pack_message,
)
from triplewire.gates.stream.entry import StreamEntryBatch
from triplewire.gates.stream.feed import Feed
from triplewire.gates.stream.port.connections import bind_sockets

from .process import WorkerProcess, wait_for_exit

_log = logging.getLogger("triplewire.gates.stream.workers")

_WORKER_MONITOR_INTERVAL_S = 0.5
_STOP_TIMEOUT_S = 5.0
# Restarts back off, so that a worker that crashes at startup does not occupy the machine.
_FIRST_RESTART_DELAY_S = 0.1
_MAX_RESTART_DELAY_S = 5.0
_UPTIME_TO_RESET_BACKOFF_S = 10.0


class StreamWorkerPool:
    """Supervisor that starts the processes that serve the streams, sends them all events, and replaces failed ones.

    It runs `config.workers` processes for the streams in `feeds`. `level` is their log level.
    """

    def __init__(  # noqa: PLR0917 - its dependencies
        self,
        feeds: Mapping[str, Feed],
        authority: Authority,
        limits: LimitsConfig,
        config: StreamGateConfig,
        level: str = "INFO",
        quotas: Quotas | None = None,
        log_format: str = "text",
        trackers: Sequence[str] = (),
        origin_policy: OriginPolicy | None = None,
    ) -> None:
        self._feeds = feeds
        self._authority = authority
        self._limits = limits
        self._quotas = quotas or Quotas(limits)
        # The consumer limit is split evenly, as the kernel splits the connections.
        self._worker_config = replace(config, consumers=-(-config.consumers // max(config.workers, 1)))
        self._config = config
        self._log_level = level.upper()
        self._log_format = log_format
        self._tracker_urls = tuple(trackers)
        self._origin_policy = origin_policy
        self._port_reserving_sockets: list[socket.socket] = []
        self._workers: dict[int, WorkerProcess] = {}
        self._unreaped_workers: set[WorkerProcess] = set()  # killed, but their exit has not been awaited
        self._feeds_forwarded_to_workers: dict[str, tuple[Feed, list[Callable[[], None]]]] = {}
        self._consumer_count_by_stream: dict[str, int] = {}  # by stream, plus one for the workers' copies
        self._streams_cut_off_from_relays: frozenset[str] = frozenset()
        self._restart_backoffs = [
            Backoff(_FIRST_RESTART_DELAY_S, _MAX_RESTART_DELAY_S, factor=3, jitter=False) for _ in range(config.workers)
        ]
        self._restart_tasks: dict[int, asyncio.Task[None]] = {}
        self._remove_rights_change_listener: Callable[[], None] | None = None
        self._monitor_task: asyncio.Task[None] | None = None
        self._is_closing = False
        self.replaced_worker_count = 0

    @property
    def consumer_count(self) -> int:
        """The number of consumers of all workers, up to a second out of date."""
        return sum(worker.stats.consumer_count for worker in self._workers.values())

    @property
    def rejected_client_count(self) -> int:
        """The number of connections and consumers that the running workers rejected because of a limit."""
        return sum(worker.stats.rejected_client_count for worker in self._workers.values())

    @property
    def slow_consumer_skip_count(self) -> int:
        """The number of times that the running workers skipped a batch for a consumer that read too slowly."""
        return sum(worker.stats.slow_consumer_skip_count for worker in self._workers.values())

    @property
    def active_format_count(self) -> int:
        """The number of combinations of stream and wire format that have consumers, summed over all workers."""
        return sum(worker.stats.active_format_count for worker in self._workers.values())

    @property
    def pids(self) -> list[int]:
        """The process IDs of the workers."""
        return [worker.pid for worker in self._workers.values()]

    async def start(self) -> list[int]:
        """Start all workers, wait until they listen, and return the port numbers.

        Raises:
            OSError: The port cannot be bound.
            EngineError: A worker exited during startup.
        """
        self._port_reserving_sockets = bind_sockets(self._config.host, self._config.port, shared=True)
        try:
            self._remove_rights_change_listener = self._authority.add_permission_change_listener(
                self._on_access_rights_changed
            )
            self.sync_stream_list_to_workers()
            for index in range(self._config.workers):
                await self._start_worker(index)
            await asyncio.gather(*(worker.ready_future for worker in self._workers.values()))
        except BaseException:
            await self.close()
            raise
        self._monitor_task = asyncio.get_running_loop().create_task(self._monitor_workers())
        return [sock.getsockname()[1] for sock in self._port_reserving_sockets]

    def refuse_new_clients(self) -> None:
        """Make all workers respond to new requests with 503."""
        self._broadcast(RefuseNewClientsMessage())

    async def close(self) -> None:
        """Tell the workers to end their responses and exit, and kill those that do not exit in time."""
        self._is_closing = True
        for task in (self._monitor_task, *self._restart_tasks.values()):
            if task is not None:
                task.cancel()
        if self._remove_rights_change_listener is not None:
            self._remove_rights_change_listener()
        for name in tuple(self._feeds_forwarded_to_workers):
            self._stop_forwarding_feed(name)
        self._broadcast(StopWorker())
        loop = asyncio.get_running_loop()
        deadline = loop.time() + _STOP_TIMEOUT_S
        workers = [*self._workers.values()]
        while not all(worker.has_exited() for worker in workers) and loop.time() < deadline:  # noqa: ASYNC110 - polls subprocesses
            await asyncio.sleep(0.02)
        for worker in workers:
            worker.kill()
        await asyncio.to_thread(wait_for_exit, [*workers, *self._unreaped_workers])
        self._workers.clear()
        for sock in self._port_reserving_sockets:
            sock.close()

    def sync_stream_list_to_workers(self) -> None:
        """Notify the workers of streams that were added or removed."""
        for name, (feed, _) in tuple(self._feeds_forwarded_to_workers.items()):
            if self._feeds.get(name) is not feed:
                self._stop_forwarding_feed(name)
                self._broadcast(StreamClosed(name))
        for name, feed in self._feeds.items():
            if name not in self._feeds_forwarded_to_workers and not feed.closed:
                self._forward_feed_to_workers(name, feed)
                self._broadcast(build_stream_opened_message(name, feed))

    def on_batch_send_time_report(self, report: BatchSendTimeReport) -> None:
        """Tell a stream how long a worker took to send its last batch, so that it can adapt the batch interval."""
        feed = self._feeds.get(report.stream_name)
        if feed is not None:
            feed.record_batch_send_duration(report.send_duration_s)

    def on_bytes_received(self, report: BytesReceived) -> None:
        """Charge the bytes that a worker received to the client's quota."""
        self._quotas.count_received_bytes(*report)

    async def execute_worker_call(self, call: WorkerCall) -> Any:
        """Do what a worker cannot do itself, such as validating a token or publishing events, and return the result.

        Raises:
            BrokerError: The call was refused.
        """
        if isinstance(call, AuthorizeCall):
            return await self._authority.verify_token(call.token)
        if isinstance(call, ChargeRequestCall):
            return self._quotas.count_request(*call)
        assert isinstance(call, PublishCall | InitialResultsCall)
        feed = self._feeds.get(call.stream_name)
        if feed is None:
            raise NotFound(f"there is no stream {call.stream_name:.100}")
        if isinstance(call, InitialResultsCall):
            return await feed.read_initial_results()
        return await feed.publish(call.events, call.publisher)

    def on_worker_lost(self, worker: WorkerProcess) -> None:
        """Kill a worker that has failed or closed its channel, and schedule its replacement."""
        if self._workers.get(worker.index) is not worker:
            return
        del self._workers[worker.index]
        worker.kill()
        self._unreaped_workers.add(worker)
        if self._is_closing:
            return
        uptime_s = asyncio.get_running_loop().time() - worker.started_at
        backoff = self._restart_backoffs[worker.index]
        if uptime_s > _UPTIME_TO_RESET_BACKOFF_S:
            backoff.reset()
            delay_s = 0.0
        else:
            delay_s = backoff.next_delay_s()
        _log.warning("stream worker %d (pid %d) has exited and will be replaced", worker.index, worker.pid)
        self.replaced_worker_count += 1
        task = asyncio.get_running_loop().create_task(self._replace_worker(worker, delay_s))
        self._restart_tasks[worker.index] = task

    async def _replace_worker(self, worker: WorkerProcess, delay_s: float) -> None:
        await asyncio.sleep(delay_s)
        while True:
            try:
                await self._start_worker(worker.index)
            except Exception:  # noqa: BLE001 - out of descriptors or memory: retry until it works
                _log.exception("cannot start stream worker %d", worker.index)
                await asyncio.sleep(_MAX_RESTART_DELAY_S)
            else:
                break
        await asyncio.to_thread(wait_for_exit, [worker])
        self._unreaped_workers.discard(worker)

    async def _start_worker(self, index: int) -> None:
        worker = WorkerProcess(self, index, WorkerQuotaLedger(self._quotas))
        await worker.start(self._log_level, self._log_format)
        self._workers[index] = worker
        addresses = tuple((int(sock.family), sock.getsockname()) for sock in self._port_reserving_sockets)
        is_auth_disabled = isinstance(self._authority, AllowAllAuthority)
        for name, (feed, _) in self._feeds_forwarded_to_workers.items():
            worker.channel.send(build_stream_opened_message(name, feed))
        worker.channel.send(CutOffStreamsMessage(self._streams_cut_off_from_relays))
        worker.channel.send(
            StartWorker(
                config=self._worker_config,
                limits=self._limits,
                listen_addresses=addresses,
                is_auth_disabled=is_auth_disabled,
                tracker_urls=self._tracker_urls,
                origin_policy=self._origin_policy,
            )
        )

    def _forward_feed_to_workers(self, name: str, feed: Feed) -> None:
        def on_events(batch: StreamEntryBatch) -> None:
            self._broadcast(EventsAdded(name, batch.entries))

        def on_batch(batch: StreamEntryBatch) -> None:
            self._broadcast(BatchSent(name, batch.last_event_number))

        def on_close() -> None:
            self._stop_forwarding_feed(name)
            self._broadcast(StreamClosed(name))

        # The workers' copies count as one consumer, because they must stay current even without clients.
        feed.adjust_consumer_count(1)
        self._consumer_count_by_stream[name] = 1
        listener_removers = [
            feed.add_event_listener(on_events),
            feed.add_batch_listener(on_batch),
            feed.add_close_listener(on_close),
        ]
        self._feeds_forwarded_to_workers[name] = (feed, listener_removers)

    def _stop_forwarding_feed(self, name: str) -> None:
        feed, listener_removers = self._feeds_forwarded_to_workers.pop(name)
        feed.adjust_consumer_count(-self._consumer_count_by_stream.pop(name))
        for remove_listener in listener_removers:
            remove_listener()

    def _on_access_rights_changed(self) -> None:
        self._broadcast(AccessRightsChanged())

    def _broadcast(self, message: object) -> None:
        """Send a message to all workers, serializing it once."""
        data = pack_message(message)
        for worker in tuple(self._workers.values()):
            worker.channel.write_packed_message(data)

    def _update_consumer_counts(self) -> None:
        """Report to each feed how many consumers it has in the workers."""
        counts = dict.fromkeys(self._feeds_forwarded_to_workers, 1)
        for worker in self._workers.values():
            for name, worker_count in worker.stats.consumer_count_by_stream:
                if name in counts:
                    counts[name] += worker_count
        for name, count in counts.items():
            if count != self._consumer_count_by_stream[name]:
                self._feeds_forwarded_to_workers[name][0].adjust_consumer_count(
                    count - self._consumer_count_by_stream[name]
                )
                self._consumer_count_by_stream[name] = count

    def _broadcast_cut_off_streams(self) -> None:
        isolated = frozenset(
            name for name, (feed, _) in self._feeds_forwarded_to_workers.items() if feed.is_cut_off_from_relays
        )
        if isolated != self._streams_cut_off_from_relays:
            self._streams_cut_off_from_relays = isolated
            self._broadcast(CutOffStreamsMessage(isolated))

    async def _monitor_workers(self) -> None:
        while True:
            await asyncio.sleep(_WORKER_MONITOR_INTERVAL_S)
            try:
                self.sync_stream_list_to_workers()
                self._update_consumer_counts()
                self._broadcast_cut_off_streams()
                self._replace_unhealthy_workers()
            except Exception:  # noqa: BLE001 - monitoring must continue
                _log.exception("monitoring the stream workers failed")

    def _replace_unhealthy_workers(self) -> None:
        now = asyncio.get_running_loop().time()
        for worker in tuple(self._workers.values()):
            problem = "has exited" if worker.has_exited() else worker.check_health(now)
            if problem is not None:
                _log.warning("stream worker %d (pid %d) %s", worker.index, worker.pid, problem)
                worker.kill()
                self.on_worker_lost(worker)


def build_stream_opened_message(name: str, feed: Feed) -> StreamOpened:
    """Build the message that gives a worker its initial copy of a stream."""
    entries = tuple(feed.history)
    last_number = feed.history.last_event_number
    heartbeat_interval_s = feed.heartbeat_interval_s
    return StreamOpened(
        stream_name=name,
        config=feed.config,
        source_id=feed.source_id,
        history_entries=entries,
        last_sent_event_number=feed.last_sent_event_number,
        last_event_number=last_number,
        heartbeat_interval_s=heartbeat_interval_s,
        source_graphs=feed.source_graphs,
        history_identity=feed.history.identity,
        history_starts_after=feed.history.starts_after,
    )
