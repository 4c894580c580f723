"""The registry of a broker's streams, and the tasks that feed them and store their events.

`StreamHub.feeds` is a live mapping in which the servers look up streams; `add_change_listener` reports
changes to it. A stream that an administrator creates at run time exists only in memory, and is gone after a restart.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config, StreamConfig
from triplewire.broker.config.stream_checks import check_stream, check_stream_dependencies
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import ConfigError, MalformedRequest, NotFound, RequestError, ShuttingDown
from triplewire.gates.relay.replication import OverlayFeed, Replicator, replicate_stream
from triplewire.gates.sparql.update import WriteExecutor
from triplewire.gates.stream.filters.configured import build_configured_filter
from triplewire.gates.stream.sources.join import JoinSource
from triplewire.gates.stream.sources.sparql import SparqlSource
from triplewire.gates.stream.sources.store_sink import StoreCheckpoint, StoreSink
from triplewire.gates.subscribers.internal_subscription import load_configured_query

from .feed import DerivedFeed, Feed, ListenerSet
from .stream import Stream, configured_heartbeat_s, ensure_stream_folder, open_stream, sum_stream_counts

if TYPE_CHECKING:
    from triplewire.gates.stream.sources.relay import RelaySource


log = logging.getLogger("triplewire.gates.stream")

_RESTART_DELAY_S = 1.0
_DRAIN_TIMEOUT_S = 5.0  # for forwarding and storing the last events at shutdown
# Not allowed at run time: these access the broker's machine, or would have to survive a restart.
_STATIC_ONLY_SETTINGS = ("keep", "jsap", "python", "credentials", "ca")
_STORE_METRICS = ("stored", "store_failed", "store_missed", "store_behind")


@dataclass(slots=True)
class _ManagedStream:
    stream: Stream
    feed: Feed  # the view for consumers and publishers
    source: JoinSource | SparqlSource | RelaySource | None = None
    store_sink: StoreSink | None = None
    overlay: OverlayFeed | None = None
    source_task: asyncio.Task[None] | None = None
    store_task: asyncio.Task[None] | None = None
    is_closing: bool = False


class StreamHub:
    """Owner of all streams of a broker. It must be used on the running event loop."""

    def __init__(self, config: Config, scheduler: Scheduler, writes: WriteExecutor) -> None:
        self.feeds: dict[str, Feed] = {}
        self._config = config
        self._scheduler = scheduler
        self._writes = writes
        self._replicator: Replicator | None = None
        self._streams: dict[str, _ManagedStream] = {}
        self._change_listeners: ListenerSet[None] = ListenerSet()
        self._closed = False

    def open(self, replicator: Replicator | None = None) -> None:
        """Create the configured streams in dependency order, and start their sources.

        `replicator` sends the events of streams with `overlay` to other relays.

        Raises:
            ConfigError: A query, filter or URL in the settings is invalid.
            StoreError: A stream's history cannot be read.
        """
        self._replicator = replicator
        remaining = {name: stream for name, stream in self._config.streams.items() if stream.kind != "none"}
        while remaining:  # Terminates because validation rejects cycles.
            for name, stream in tuple(remaining.items()):
                if all(other in self._streams for other in stream.of):
                    self._create_stream(name, stream)
                    del remaining[name]

    def add_change_listener(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call `callback` when a stream is added or removed. Return a function that removes the listener."""
        return self._change_listeners.add(lambda _: callback())

    def add(self, name: str, config: StreamConfig) -> None:
        """Create a stream that exists until the broker stops.

        Raises:
            RequestError: The name is in use, or the settings are invalid.
            BrokerError: The stream's history cannot be read.
        """
        if self._closed:
            raise ShuttingDown("the broker is shutting down")
        if name in self._streams:
            raise RequestError(f"there is a stream {name:.100} already", code="stream_exists")
        try:
            self._check_runtime_stream(name, config)
            self._create_stream(name, config)
        except ConfigError as error:
            raise MalformedRequest(str(error)) from error
        self._change_listeners.notify(None)

    async def remove(self, name: str) -> None:
        """Close and remove a stream. Its history file, if any, is not deleted.

        Raises:
            NotFound: The stream does not exist.
            RequestError: Other streams are derived from it.
        """
        managed = self._streams.get(name)
        if managed is None or managed.is_closing:
            raise NotFound(f"there is no stream {name:.100}")
        dependents = sorted(
            other
            for other, candidate in self._streams.items()
            if name in candidate.stream.config.of and not candidate.is_closing
        )
        if dependents:
            raise RequestError(f"{', '.join(dependents)} is made of {name}", code="stream_in_use")
        managed.is_closing = True  # The name stays reserved while others may still use the stream.
        del self.feeds[name]
        try:
            await _close_stream(managed)
        finally:
            self._streams.pop(name, None)
        self._change_listeners.notify(None)

    async def leave_overlays(self) -> None:
        """Disconnect from the other relays. Streams with `overlay` reject events from then on."""
        overlays = [managed.overlay for managed in self._streams.values() if managed.overlay is not None]
        await asyncio.gather(*(overlay.close() for overlay in overlays))

    async def close(self) -> None:
        """Close all streams: send the pending events, finish storing them, and end the consumers' responses."""
        self._closed = True
        streams, self._streams = self._streams, {}
        for managed in streams.values():  # Derived streams come later, so they receive the last events.
            if isinstance(managed.source, JoinSource) and managed.source_task is not None:
                await asyncio.wait([managed.source_task], timeout=_DRAIN_TIMEOUT_S)
            await _close_stream(managed)
        self.feeds.clear()

    def health(self) -> dict[str, Any]:
        """Return the metrics for /health, in total and for each stream."""
        stream_health = {name: _stream_health(managed) for name, managed in self._streams.items()}
        return {
            **sum_stream_counts([managed.stream for managed in self._streams.values()]),
            **{
                name: sum(metrics.get(name, 0) for metrics in stream_health.values())
                for name in _STORE_METRICS
            },
            "not_kept": sum(bool(managed.stream.history.last_error) for managed in self._streams.values()),
            "of": stream_health,
        }

    def first_error(self) -> str:
        """Describe the first stream whose history or source is failing, or return "" if all are healthy."""
        for name, managed in self._streams.items():
            source = managed.source
            # Only a source that reads from outside the hub can be unavailable.
            source_error = "" if source is None or isinstance(source, JoinSource) else source.last_error
            reason = managed.stream.history.last_error or source_error
            if reason:
                return f"{name}: {reason}"
        return ""

    def _check_runtime_stream(self, name: str, config: StreamConfig) -> None:
        check_stream(name, config)
        check_stream_dependencies(name, config, self._config, self.feeds)
        for setting in _STATIC_ONLY_SETTINGS:
            if getattr(config, setting):
                raise ConfigError(f"streams.{name}.{setting} can be set in the settings only")
        if config.url and not self._config.security.enabled:
            raise ConfigError(
                f"streams.{name}.url: a stream elsewhere can be added at run time only with authentication"
            )
        if config.kind == "none" or len(self._streams) >= self._config.stream.streams:
            raise ConfigError(f"streams.{name}: there are {len(self._streams)} streams (stream.streams)")

    def _create_stream(self, name: str, config: StreamConfig) -> None:
        create_source = self._prepare_source(name, config)
        folder = ensure_stream_folder(self._config, config)
        loop = asyncio.get_running_loop()
        stream = open_stream(
            name, config, loop, folder=folder, heartbeat_after_s=configured_heartbeat_s(self._config, config)
        )
        managed = _ManagedStream(stream, stream if config.kind == "publish" else DerivedFeed(stream))
        target: Feed = stream
        if config.store_graph:
            nesting = self._config.limits.nesting
            checkpoint = None
            if folder is not None:
                owner = f"{stream.source_id} {config.store_graph}"
                checkpoint = StoreCheckpoint(folder / f"{name}.stored", owner, stream.history.last_number)
            elif config.overlay and self._config.store.query_endpoint:
                log.warning(
                    "%s: after a restart, events of other relays may be stored twice or not at all", name
                )
            target = managed.store_sink = StoreSink(
                stream, config.store_graph, self._writes, nesting, checkpoint
            )
            managed.store_task = asyncio.create_task(_run_with_restart(managed.store_sink.run, name))
            if config.kind == "publish":
                managed.feed = managed.store_sink
        if config.overlay:
            assert self._replicator is not None  # Validation ensures that there are trackers.
            managed.feed = managed.overlay = replicate_stream(
                stream, managed.feed, self._replicator, self._config.relay, folder
            )
            if managed.store_sink is not None:
                managed.overlay.adjust_consumer_count(1)  # The store counts as a permanent consumer.
        managed.source = create_source(target)
        if managed.source is not None:
            managed.source_task = asyncio.create_task(_run_with_restart(managed.source.run, name))
        self._streams[name] = managed
        self.feeds[name] = managed.feed
        log.info("opened stream %s (%s)", name, config.kind)

    def _prepare_source(
        self, name: str, config: StreamConfig
    ) -> Callable[[Feed], JoinSource | SparqlSource | RelaySource | None]:
        """Validate a stream's source and return a factory for it, so that errors occur before the stream is created."""
        limits = self._config.limits
        if config.kind == "subscription":
            query = load_configured_query(f"streams.{name}", config)
            return lambda target: SparqlSource(target, query, self._scheduler, limits)
        if config.kind in {"join", "filter"}:
            event_filter = build_configured_filter(name, config, limits)
            inputs = [self._streams[other].feed for other in config.of]
            return lambda target: JoinSource(target, inputs, event_filter)
        if config.kind == "relay":
            from triplewire.gates.stream.sources.relay import RelaySource, upstream_url  # noqa: PLC0415 - imports the client library

            upstream_url(name, config)
            return lambda target: RelaySource(target, self._config.paths)
        return lambda _: None


async def _run_with_restart(run: Callable[[], Any], name: str) -> None:
    """Run a stream's source or store task, and restart it after any exception."""
    while True:
        try:
            await run()
        except Exception:
            log.exception("a task of stream %s failed and will be restarted", name)
            await asyncio.sleep(_RESTART_DELAY_S)
        else:
            return


async def _close_stream(managed: _ManagedStream) -> None:
    managed.stream.close()
    if managed.store_task is not None:  # It ends by itself after storing everything.
        await asyncio.wait([managed.store_task], timeout=_DRAIN_TIMEOUT_S)
    if managed.overlay is not None:
        await managed.overlay.close()
    tasks = [task for task in (managed.source_task, managed.store_task) if task is not None]
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def _stream_health(managed: _ManagedStream) -> dict[str, Any]:
    stream, counts = managed.stream, managed.stream.counts
    health: dict[str, Any] = {
        "kind": stream.config.kind,
        "taken": counts.taken,
        "kept": len(stream.history),
        "kept_bytes": stream.history.size_bytes,
        "window_s": round(stream.window.period_s, 4),
    }
    if stream.history.last_error:
        health["not_kept"] = stream.history.last_error
    if managed.store_sink is not None:
        health |= {
            "stored": managed.store_sink.stored_count,
            "store_failed": managed.store_sink.failed_count,
            "store_missed": managed.store_sink.missed_count,
            "store_behind": managed.store_sink.backlog,
        }
    if managed.overlay is not None:
        health |= {"followers": managed.overlay.consumer_count, **asdict(managed.overlay.counts)}
        health["not_carried"] = managed.overlay.unsent_count
    if isinstance(managed.source, JoinSource):
        health["missed"] = managed.source.missed_count
    elif managed.source is not None:
        health["trouble"] = managed.source.last_error
        if not isinstance(managed.source, SparqlSource):
            health |= {"tries": managed.source.connection_count, "gaps": managed.source.gap_count}
    return health
