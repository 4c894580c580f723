"""The registry of a broker's streams, and the tasks that feed them and store their events.

`StreamHub.feeds_by_stream_name` is a live mapping in which the servers look up streams; `add_change_listener` reports
changes to it. A stream that an administrator creates at run time exists only in memory, and is gone after a restart.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config, StreamConfig
from triplewire.broker.config.graph_settings import expand_stream_graphs
from triplewire.broker.config.stream_checks import check_stream, check_stream_dependencies
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import ConfigError, MalformedRequest, NotFound, RequestError, ShuttingDown, StoreError
from triplewire.broker.runtime.deletion_clock import DeletionClock
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.gates.relay.replication import ReplicatedStreamFeed, Replicator, replicate_stream
from triplewire.gates.sparql.update import WriteExecutor
from triplewire.gates.stream.filters.configured import build_configured_filter
from triplewire.gates.stream.sources.checkpoint import ReaderCheckpoint
from triplewire.gates.stream.sources.copy_state import CopyState
from triplewire.gates.stream.sources.join import MergedStreamsSource
from triplewire.gates.stream.sources.reader import ReplayReader
from triplewire.gates.stream.sources.sparql import SparqlSubscriptionSource
from triplewire.gates.stream.sources.store_sink import StoreSink
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .feed import Feed, ListenerSet, ReadOnlyDerivedFeed
from .source_graphs import QueryGraphLister, add_earlier_source_graphs, find_source_graphs
from .store_modes import check_store_mode
from .stream import (
    STREAMS_FOLDER,
    Stream,
    configured_heartbeat_interval_s,
    ensure_stream_folder,
    open_stream,
    sum_stream_counts,
)

if TYPE_CHECKING:
    from triplewire.gates.stream.sources.relay import RemoteStreamSource


log = logging.getLogger("triplewire.gates.stream")

_SHUTDOWN_DRAIN_TIMEOUT_S = 5.0  # at shutdown, without any progress in forwarding or storing the last events
_STORING_POLL_INTERVAL_S = 0.01
# Not allowed at run time: these access the broker's machine, or would have to survive a restart.
_SETTINGS_FORBIDDEN_AT_RUNTIME = ("keep", "jsap", "python", "credentials", "ca")
_STORE_SINK_METRIC_NAMES = ("stored", "store_failed", "store_behind")


@dataclass(slots=True)
class _ManagedStream:
    stream: Stream
    client_facing_feed: Feed  # the view for consumers and publishers
    event_source: MergedStreamsSource | SparqlSubscriptionSource | RemoteStreamSource | None = None
    store_sink: StoreSink | None = None
    relay_replicated_feed: ReplicatedStreamFeed | None = None
    event_source_task: asyncio.Task[None] | None = None
    store_sink_task: asyncio.Task[None] | None = None
    is_closing: bool = False
    settings_problem: str = ""

    def list_readers(self) -> list[ReplayReader]:
        """Return the readers by which the stream copies other streams' events, and stores its own."""
        readers = [*self.event_source.readers] if isinstance(self.event_source, MergedStreamsSource) else []
        if self.store_sink is not None:
            readers.append(self.store_sink.reader)
        return readers


class StreamHub:
    """Registry that opens and closes a broker's streams, and runs the tasks that produce and store their events.

    It must be used on the running event loop.
    """

    def __init__(
        self,
        config: Config,
        scheduler: Scheduler,
        graph_writer: WriteExecutor,
        list_query_graphs: QueryGraphLister = lambda _: None,
        deletion_clock: DeletionClock | None = None,
        *,
        supervisor: Supervisor | None = None,
        get_prefixes: Callable[[], Mapping[str, str]] | None = None,
        describe_settings_problem: Callable[[str, StreamConfig, Mapping[str, str]], str] = lambda *_: "",
    ) -> None:
        """Create the registry. Without `list_query_graphs`, a stream's query counts as reading all graphs.

        `get_prefixes` returns the prefixes that are in force, to which a reload can add. `describe_settings_problem`
        is given a stream's name, its settings and those prefixes, and returns what /health should report, or "".
        """
        self._get_prefixes = get_prefixes or (lambda: config.sparql.prefixes)
        self._describe_settings_problem = describe_settings_problem
        self._supervisor = supervisor or Supervisor()
        self._list_query_graphs = list_query_graphs
        self._deletion_clock = deletion_clock or DeletionClock(config.store.confirmed_date)
        self.feeds_by_stream_name: dict[str, Feed] = {}
        self._config = config
        self._scheduler = scheduler
        self._graph_writer = graph_writer
        self._relay_replicator: Replicator | None = None
        self._streams_by_name: dict[str, _ManagedStream] = {}
        self._stream_list_listeners: ListenerSet[None] = ListenerSet()
        self._is_closed = False

    def open_configured_streams(self, replicator: Replicator | None = None) -> None:
        """Create the configured streams in dependency order, and start the tasks that produce their events.

        `replicator` sends the events of streams with `overlay` to other relays.

        Raises:
            ConfigError: A query, filter or URL in the settings is invalid.
            StoreError: A stream's history cannot be read.
        """
        self._relay_replicator = replicator
        remaining = {name: stream for name, stream in self._config.streams.items() if stream.kind != "none"}
        while remaining:  # Terminates because validation rejects cycles.
            for name, stream in tuple(remaining.items()):
                if all(other in self._streams_by_name for other in stream.of):
                    config = expand_stream_graphs(stream, self._get_prefixes())
                    self._create_stream(name, config, self._find_mirror_position_path(name))
                    del remaining[name]
        # Only now, when the readers protect the events that they have not processed before the restart.
        for managed in self._streams_by_name.values():
            managed.stream.history.evict_entries_over_limits()

    def add_change_listener(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` when a stream is added or removed. Return a function that removes the listener."""
        return self._stream_list_listeners.add(lambda _: callback())

    def add_stream(self, name: str, config: StreamConfig) -> None:
        """Create a stream that exists until the broker stops.

        Raises:
            RequestError: The name is in use, or the settings are invalid.
            BrokerError: The stream's history cannot be read.
        """
        if self._is_closed:
            raise ShuttingDown("the broker is shutting down")
        if name in self._streams_by_name:
            raise RequestError(f"there is a stream {name:.100} already", code="stream_exists")
        config = expand_stream_graphs(config, self._get_prefixes())
        try:
            self._validate_stream_added_at_runtime(name, config)
            self._create_stream(name, config)
        except ConfigError as error:
            raise MalformedRequest(str(error)) from error
        self._stream_list_listeners.notify(None)

    async def remove_stream(self, name: str) -> None:
        """Close and remove a stream. Its history file, if any, is not deleted.

        Raises:
            NotFound: The stream does not exist.
            RequestError: Other streams are derived from it.
        """
        managed = self._streams_by_name.get(name)
        if managed is None or managed.is_closing:
            raise NotFound(f"there is no stream {name:.100}")
        dependents = sorted(
            other
            for other, candidate in self._streams_by_name.items()
            if name in candidate.stream.config.of and not candidate.is_closing
        )
        if dependents:
            raise RequestError(
                f"cannot remove the stream {name}: it is a source of {', '.join(dependents)}", code="stream_in_use"
            )
        managed.is_closing = True  # The name stays reserved while others may still use the stream.
        del self.feeds_by_stream_name[name]
        try:
            await _close_stream(managed)
        finally:
            self._streams_by_name.pop(name, None)
        self._stream_list_listeners.notify(None)

    async def finish_storing(self) -> None:
        """Stop reading the streams of other servers, and wait until derived streams and the store have all events."""
        streams = list(self._streams_by_name.values())
        for managed in streams:
            if managed.stream.config.kind == "relay" and managed.event_source_task is not None:
                managed.event_source_task.cancel()
        readers = [reader for managed in streams for reader in managed.list_readers()]
        while any(reader.has_unread_events() for reader in readers):  # noqa: ASYNC110 - only for a stop
            await asyncio.sleep(_STORING_POLL_INTERVAL_S)

    async def wait_until_subscribed(self) -> None:
        """Wait until the streams of subscriptions have their initial results."""
        for managed in list(self._streams_by_name.values()):
            if isinstance(managed.event_source, SparqlSubscriptionSource):
                await managed.event_source.wait_until_started()

    async def finish_subscriptions(self) -> None:
        """Let the streams of subscriptions take the notifications so far, and no later ones."""
        await asyncio.gather(*map(_finish_subscription, self._streams_by_name.values()))

    async def disconnect_from_relays(self) -> None:
        """Stop replicating streams to and from other brokers. The replicated streams reject events from then on."""
        overlays = [
            managed.relay_replicated_feed
            for managed in self._streams_by_name.values()
            if managed.relay_replicated_feed is not None
        ]
        await asyncio.gather(*(overlay.close() for overlay in overlays))

    async def close(self) -> None:
        """Close all streams: send the pending events, finish storing them, and end the consumers' responses."""
        self._is_closed = True
        streams = self._streams_by_name
        self._streams_by_name = {}
        for managed in streams.values():  # Derived streams come later, so they receive the last events.
            if isinstance(managed.event_source, MergedStreamsSource) and managed.event_source_task is not None:
                await _wait_while_reading(managed.event_source_task, managed.list_readers())
            await _close_stream(managed)
        self.feeds_by_stream_name.clear()

    def health(self) -> dict[str, Any]:
        """Return the metrics for /health, in total and for each stream."""
        stream_health = {name: _build_stream_health_metrics(managed) for name, managed in self._streams_by_name.items()}
        return {
            **sum_stream_counts([managed.stream for managed in self._streams_by_name.values()]),
            **{
                name: sum(metrics.get(name, 0) for metrics in stream_health.values())
                for name in _STORE_SINK_METRIC_NAMES
            },
            "not_kept": sum(
                bool(managed.stream.history.last_persistence_error) for managed in self._streams_by_name.values()
            ),
            "of": stream_health,
        }

    def list_problems(self) -> list[str]:
        """Return "name: reasons" for each stream that cannot persist, fetch or store its events."""
        problems = []
        for name, managed in self._streams_by_name.items():
            reasons = [managed.stream.history.last_persistence_error, managed.settings_problem]
            if managed.event_source is not None:
                reasons.append(managed.event_source.last_error)
            if (sink := managed.store_sink) is not None:
                reasons.append(sink.problem)
                if sink.copy_state is not None:
                    reasons.append(sink.copy_state.problem)
            if any(reasons):
                problems.append(f"{name}: {join_problems(reasons)}")
        return problems

    def _validate_stream_added_at_runtime(self, name: str, config: StreamConfig) -> None:
        check_stream(name, config)
        check_stream_dependencies(name, config, self._config, self.feeds_by_stream_name)
        for setting in _SETTINGS_FORBIDDEN_AT_RUNTIME:
            if getattr(config, setting):
                raise ConfigError(
                    f"streams.{name}.{setting} cannot be set at run time; set it in the broker's settings"
                )
        if config.url and not self._config.security.enabled:
            raise ConfigError(f"streams.{name}.url: adding a remote stream at run time requires security.enabled")
        if config.kind == "none" or len(self._streams_by_name) >= self._config.stream.streams:
            raise ConfigError(f"streams.{name}: there are {len(self._streams_by_name)} streams (stream.streams)")
        others = {other: managed.stream.config for other, managed in self._streams_by_name.items()}
        check_store_mode(name, others | {name: config})

    def _create_stream(self, name: str, config: StreamConfig, mirror_position_path: Path | None = None) -> None:
        create_source = self._build_event_source_factory(name, config, mirror_position_path)
        graphs = find_source_graphs(
            name, config, self._list_query_graphs, lambda other: self._streams_by_name[other].stream.source_graphs
        )
        folder = ensure_stream_folder(self._config, config)
        loop = asyncio.get_running_loop()
        stream = open_stream(
            name,
            config,
            loop,
            folder=folder,
            heartbeat_after_s=configured_heartbeat_interval_s(self._config, config),
            syncs_events=self._config.journal.fsync == "always",
        )
        try:
            stream.source_graphs = (
                graphs if folder is None else add_earlier_source_graphs(graphs, stream.history, folder)
            )
        except StoreError:
            stream.close()
            raise
        stream.history.clock_for_max_age = self._deletion_clock.read_s
        managed = _ManagedStream(stream, stream if config.kind == "publish" else ReadOnlyDerivedFeed(stream))
        managed.settings_problem = self._describe_settings_problem(name, config, self._get_prefixes())
        target: Feed = stream
        if config.store_graph:
            target = managed.store_sink = self._create_store_sink(stream, folder)
            managed.store_sink_task = self._supervisor.start(f"storing the stream {name}", managed.store_sink.run)
            if config.kind == "publish":
                managed.client_facing_feed = managed.store_sink
        if config.overlay:
            assert self._relay_replicator is not None  # Validation ensures that there are trackers.
            managed.client_facing_feed = managed.relay_replicated_feed = replicate_stream(
                stream, managed.client_facing_feed, self._relay_replicator, self._config.relay, folder
            )
            if managed.store_sink is not None:
                # The store counts as a permanent consumer.
                managed.relay_replicated_feed.adjust_consumer_count(1)
        managed.event_source = create_source(target)
        if isinstance(managed.event_source, SparqlSubscriptionSource):
            stream.initial_results_reader = managed.event_source.read_initial_results
        if managed.event_source is not None:
            managed.event_source_task = self._supervisor.start(
                f"the source of the stream {name}", managed.event_source.run
            )
        self._streams_by_name[name] = managed
        self.feeds_by_stream_name[name] = managed.client_facing_feed
        log.info("opened stream %s (%s)", name, config.kind)

    def _create_store_sink(self, stream: Stream, folder: Path | None) -> StoreSink:
        graph = stream.config.store_graph
        checkpoint = None
        if folder is not None:
            path = folder / f"{stream.name}.stored"
            checkpoint = ReaderCheckpoint(path, f"{stream.source_id} {graph}", stream.history.last_event_number)
        elif stream.config.overlay and self._config.store.query_endpoint:
            log.warning("%s: after a restart, events of other relays may be stored twice or not at all", stream.name)
        streams = [stream, *(managed.stream for managed in self._streams_by_name.values())]
        published_ids = [each.source_id for each in streams if each.config.kind == "publish"]
        copy_state = CopyState(stream.config, None if folder is None else folder / f"{stream.name}.exact")
        is_copy = stream.config.store_mode == "copy"
        if not is_copy:
            copy_state.record_gap()  # in case the graph was a copy, and becomes one again later
        return StoreSink(
            stream,
            graph,
            self._graph_writer,
            self._config.limits.nesting,
            checkpoint,
            published_stream_ids=published_ids,
            copy_state=copy_state if is_copy else None,
        )

    def _open_input_reader(self, input_name: str, target: Feed) -> ReplayReader:
        """Open the reader of a derived stream's input. If both streams are persistent, it continues after a restart."""
        feed = self._streams_by_name[input_name].client_facing_feed
        folder = ensure_stream_folder(self._config, target.config)
        if folder is None or not feed.config.keep:
            return ReplayReader(feed)
        path = folder / f"{target.name}+{input_name}.copied"
        last_number = feed.history.last_event_number
        owner = f"{feed.source_id} {target.source_id}"
        return ReplayReader(feed, ReaderCheckpoint(path, owner, last_number, default=last_number))

    def _find_mirror_position_path(self, name: str) -> Path | None:
        """Return the file for a configured mirror's position, or None if the broker has no data directory."""
        if not self._config.store.data:
            return None
        return Path(self._config.store.data) / STREAMS_FOLDER / f"{name}.seen"

    def _build_event_source_factory(
        self, name: str, config: StreamConfig, mirror_position_path: Path | None
    ) -> Callable[[Feed], MergedStreamsSource | SparqlSubscriptionSource | RemoteStreamSource | None]:
        """Return a factory for the source of a stream's events: a query, other streams or another server.

        The settings are validated now, so that errors occur before the stream is created. The factory returns None
        for a stream that clients publish to.
        """
        limits = self._config.limits
        if config.kind == "subscription":
            query = load_configured_query(f"streams.{name}", config)
            return lambda target: SparqlSubscriptionSource(target, query, self._scheduler, limits)
        if config.kind in {"join", "filter"}:
            event_filter = build_configured_filter(name, config, limits)
            return lambda target: MergedStreamsSource(
                target, [self._open_input_reader(other, target) for other in dict.fromkeys(config.of)], event_filter
            )
        if config.kind == "relay":
            from triplewire.gates.stream.sources.relay import RemoteStreamSource, upstream_url

            upstream_url(name, config)
            return lambda target: RemoteStreamSource(target, self._config.paths, mirror_position_path)
        return lambda _: None


async def _finish_subscription(managed: _ManagedStream) -> None:
    if isinstance(managed.event_source, SparqlSubscriptionSource) and managed.event_source_task is not None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_SHUTDOWN_DRAIN_TIMEOUT_S):
                await managed.event_source.finish_current_subscription()
        managed.event_source_task.cancel()  # it would subscribe again


async def _wait_while_reading(task: asyncio.Task[None], readers: list[ReplayReader]) -> None:
    """Wait for a task that works off the backlog of `readers`, for as long as they make progress."""
    previous_numbers = None
    while not task.done() and (numbers := [reader.last_read_event_number for reader in readers]) != previous_numbers:
        previous_numbers = numbers
        await asyncio.wait([task], timeout=_SHUTDOWN_DRAIN_TIMEOUT_S)


async def _close_stream(managed: _ManagedStream) -> None:
    managed.stream.close()
    if managed.store_sink_task is not None:  # It ends by itself after storing everything.
        await _wait_while_reading(managed.store_sink_task, managed.list_readers())
    if managed.relay_replicated_feed is not None:
        await managed.relay_replicated_feed.close()
    tasks = [task for task in (managed.event_source_task, managed.store_sink_task) if task is not None]
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    for reader in managed.list_readers():
        if reader.has_unread_events():
            name, count = managed.stream.name, reader.unread_event_count
            log.warning("%s has ended before it has copied or stored %d events of %s", name, count, reader.feed.name)
        reader.close()


def _build_stream_health_metrics(managed: _ManagedStream) -> dict[str, Any]:
    stream = managed.stream
    counts = managed.stream.event_counters
    health: dict[str, Any] = {
        "kind": stream.config.kind,
        "taken": counts.taken,
        "kept": len(stream.history),
        "kept_bytes": stream.history.size_bytes,
        "window_s": round(stream.batching_window.batch_period_s, 4),
    }
    if stream.history.last_persistence_error:
        health["not_kept"] = stream.history.last_persistence_error
    if managed.store_sink is not None:
        health |= {
            "stored": managed.store_sink.stored_event_count,
            "store_failed": managed.store_sink.failed_event_count,
            "store_behind": managed.store_sink.unstored_event_count,
        }
    if managed.relay_replicated_feed is not None:
        health |= {
            "followers": managed.relay_replicated_feed.consumer_count,
            **asdict(managed.relay_replicated_feed.event_counts),
        }
        health["not_carried"] = managed.relay_replicated_feed.unsent_event_count
    if isinstance(managed.event_source, MergedStreamsSource):
        health["missed"] = managed.event_source.missed_event_count
    elif managed.event_source is not None:
        health["trouble"] = managed.event_source.last_error
        if not isinstance(managed.event_source, SparqlSubscriptionSource):
            health |= {
                "tries": managed.event_source.connection_count,
                "gaps": managed.event_source.upstream_gap_count,
            }
    return health
