"""The registry of a broker's streams, and the tasks that feed them and store their events.

`StreamHub.feeds` is a live mapping in which the servers look up streams; `add_change_listener` reports
changes to it. A stream
that an administrator creates at run time exists only in memory, and is gone after a restart.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from triplewire.broker.config import Config, StreamConfig
from triplewire.broker.config.stream_checks import check_among, check_stream
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import ConfigError, MalformedRequest, NotFound, RequestError, ShuttingDown
from triplewire.gates.relay.replication import OverlayFeed, Replicator, replicated
from triplewire.gates.stream.filters.configured import passing_of
from triplewire.gates.stream.sources.join import JoinedSource
from triplewire.gates.stream.sources.sparql import SparqlSource
from triplewire.gates.stream.sources.store_sink import StoredMark, StoreSink, Writes
from triplewire.gates.subscribers.held_query import query_of

from .feed import DerivedFeed, Feed, Listeners
from .stream import Stream, folder_of, open_stream, silence_of, totals

if TYPE_CHECKING:
    from triplewire.gates.stream.sources.relay import Relay


log = logging.getLogger("triplewire.gates.stream")

_AGAIN_S = 1.0
_DRAIN_TIMEOUT_S = 5.0  # for forwarding and storing the last events at shutdown
# Not allowed at run time: these access the broker's machine, or would have to survive a restart.
_STATIC_ONLY_SETTINGS = ("keep", "jsap", "python", "credentials", "ca")
_STORE_METRICS = ("stored", "store_failed", "store_missed", "store_behind")


@dataclass(slots=True)
class _ManagedStream:
    stream: Stream
    feed: Feed  # the view for consumers and publishers
    source: JoinedSource | SparqlSource | Relay | None = None
    stored: StoreSink | None = None
    overlay: OverlayFeed | None = None
    feeding: asyncio.Task[None] | None = None
    storing: asyncio.Task[None] | None = None
    is_ending: bool = False


class Hub:
    """Owner of all streams of a broker. It must be used on the running event loop."""

    def __init__(self, config: Config, scheduler: Scheduler, writes: Writes) -> None:
        self.feeds: dict[str, Feed] = {}
        self._config = config
        self._scheduler = scheduler
        self._writes = writes
        self._replicator: Replicator | None = None
        self._held: dict[str, _ManagedStream] = {}
        self._change_listeners: Listeners[None] = Listeners()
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
                if all(other in self._held for other in stream.of):
                    self._create_stream(name, stream)
                    del remaining[name]

    def when_changed(self, callback: Callable[[], None]) -> Callable[[], None]:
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
        if name in self._held:
            raise RequestError(f"there is a stream {name:.100} already", code="stream_exists")
        try:
            self._check_runtime_stream(name, config)
            self._create_stream(name, config)
        except ConfigError as error:
            raise MalformedRequest(str(error)) from error
        self._change_listeners.tell(None)

    async def remove(self, name: str) -> None:
        """Close and remove a stream. Its history file, if any, is not deleted.

        Raises:
            NotFound: The stream does not exist.
            RequestError: Other streams are derived from it.
        """
        managed = self._held.get(name)
        if managed is None or managed.is_ending:
            raise NotFound(f"there is no stream {name:.100}")
        dependents = sorted(
            other
            for other, candidate in self._held.items()
            if name in candidate.stream.config.of and not candidate.is_ending
        )
        if dependents:
            raise RequestError(f"{', '.join(dependents)} is made of {name}", code="stream_in_use")
        managed.is_ending = True  # The name stays reserved while others may still use the stream.
        del self.feeds[name]
        try:
            await _end(managed)
        finally:
            self._held.pop(name, None)
        self._change_listeners.tell(None)

    async def leave(self) -> None:
        """Disconnect from the other relays. Streams with `overlay` reject events from then on."""
        overlays = [managed.overlay for managed in self._held.values() if managed.overlay is not None]
        await asyncio.gather(*(overlay.close() for overlay in overlays))

    async def close(self) -> None:
        """Close all streams: send the pending events, finish storing them, and end the consumers' responses."""
        self._closed = True
        streams, self._held = self._held, {}
        for managed in streams.values():  # Derived streams come later, so they receive the last events.
            if isinstance(managed.source, JoinedSource) and managed.feeding is not None:
                await asyncio.wait([managed.feeding], timeout=_DRAIN_TIMEOUT_S)
            await _end(managed)
        self.feeds.clear()

    def health(self) -> dict[str, Any]:
        """Return the metrics for /health, in total and for each stream."""
        stream_health = {name: _stream_health(managed) for name, managed in self._held.items()}
        return {
            **totals([managed.stream for managed in self._held.values()]),
            **{
                name: sum(metrics.get(name, 0) for metrics in stream_health.values())
                for name in _STORE_METRICS
            },
            "not_kept": sum(bool(managed.stream.history.trouble) for managed in self._held.values()),
            "of": stream_health,
        }

    def trouble(self) -> str:
        """Describe the first stream whose history or source is failing, or return "" if all are healthy."""
        for name, managed in self._held.items():
            source = managed.source
            # Only a source that reads from outside the hub can be unavailable.
            source_error = "" if source is None or isinstance(source, JoinedSource) else source.trouble
            reason = managed.stream.history.trouble or source_error
            if reason:
                return f"{name}: {reason}"
        return ""

    def _check_runtime_stream(self, name: str, config: StreamConfig) -> None:
        check_stream(name, config)
        check_among(name, config, self._config, self.feeds)
        for setting in _STATIC_ONLY_SETTINGS:
            if getattr(config, setting):
                raise ConfigError(f"streams.{name}.{setting} can be set in the settings only")
        if config.url and not self._config.security.enabled:
            raise ConfigError(
                f"streams.{name}.url: a stream elsewhere can be added at run time only with authentication"
            )
        if config.kind == "none" or len(self._held) >= self._config.stream.streams:
            raise ConfigError(f"streams.{name}: there are {len(self._held)} streams (stream.streams)")

    def _create_stream(self, name: str, config: StreamConfig) -> None:
        create_source = self._prepare_source(name, config)
        folder = folder_of(self._config, config)
        loop = asyncio.get_running_loop()
        stream = open_stream(name, config, loop, folder=folder, silence_s=silence_of(self._config, config))
        managed = _ManagedStream(stream, stream if config.kind == "publish" else DerivedFeed(stream))
        target: Feed = stream
        if config.store_graph:
            nesting = self._config.limits.nesting
            checkpoint = None
            if folder is not None:
                owner = f"{stream.source_id} {config.store_graph}"
                checkpoint = StoredMark(folder / f"{name}.stored", owner, stream.history.last)
            elif config.overlay and self._config.store.query_endpoint:
                log.warning(
                    "%s: after a restart, events of other relays may be stored twice or not at all", name
                )
            target = managed.stored = StoreSink(stream, config.store_graph, self._writes, nesting, checkpoint)
            managed.storing = asyncio.create_task(_run_with_restart(managed.stored.run, name))
            if config.kind == "publish":
                managed.feed = managed.stored
        if config.overlay:
            assert self._replicator is not None  # Validation ensures that there are trackers.
            managed.feed = managed.overlay = replicated(
                stream, managed.feed, self._replicator, self._config.relay, folder
            )
            if managed.stored is not None:
                managed.overlay.followed(1)  # The store counts as a permanent consumer.
        managed.source = create_source(target)
        if managed.source is not None:
            managed.feeding = asyncio.create_task(_run_with_restart(managed.source.run, name))
        self._held[name] = managed
        self.feeds[name] = managed.feed
        log.info("opened stream %s (%s)", name, config.kind)

    def _prepare_source(
        self, name: str, config: StreamConfig
    ) -> Callable[[Feed], JoinedSource | SparqlSource | Relay | None]:
        """Validate a stream's source and return a factory for it, so that errors occur before the stream is created."""
        limits = self._config.limits
        if config.kind == "subscription":
            query = query_of(f"streams.{name}", config)
            return lambda target: SparqlSource(target, query, self._scheduler, limits)
        if config.kind in {"join", "filter"}:
            event_filter = passing_of(name, config, limits)
            inputs = [self._held[other].feed for other in config.of]
            return lambda target: JoinedSource(target, inputs, event_filter)
        if config.kind == "relay":
            from triplewire.gates.stream.sources.relay import Relay, followed  # noqa: PLC0415 - imports the client library

            followed(name, config)
            return lambda target: Relay(target, self._config.paths)
        return lambda _: None


async def _run_with_restart(run: Callable[[], Any], name: str) -> None:
    """Run a stream's source or store task, and restart it after any exception."""
    while True:
        try:
            await run()
        except Exception:
            log.exception("a task of stream %s failed and will be restarted", name)
            await asyncio.sleep(_AGAIN_S)
        else:
            return


async def _end(managed: _ManagedStream) -> None:
    managed.stream.close()
    if managed.storing is not None:  # It ends by itself after storing everything.
        await asyncio.wait([managed.storing], timeout=_DRAIN_TIMEOUT_S)
    if managed.overlay is not None:
        await managed.overlay.close()
    tasks = [task for task in (managed.feeding, managed.storing) if task is not None]
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def _stream_health(managed: _ManagedStream) -> dict[str, Any]:
    stream, counts = managed.stream, managed.stream.counts
    health: dict[str, Any] = {
        "kind": stream.config.kind,
        "taken": counts.taken,
        "kept": len(stream.history),
        "kept_bytes": stream.history.bytes,
        "window_s": round(stream.window.period_s, 4),
    }
    if stream.history.trouble:
        health["not_kept"] = stream.history.trouble
    if managed.stored is not None:
        health |= {
            "stored": managed.stored.stored,
            "store_failed": managed.stored.failed,
            "store_missed": managed.stored.missed,
            "store_behind": managed.stored.behind,
        }
    if managed.overlay is not None:
        health |= {"followers": managed.overlay.followers, **asdict(managed.overlay.counts)}
        health["not_carried"] = managed.overlay.behind
    if isinstance(managed.source, JoinedSource):
        health["missed"] = managed.source.missed
    elif managed.source is not None:
        health["trouble"] = managed.source.trouble
        if not isinstance(managed.source, SparqlSource):
            health |= {"tries": managed.source.tries, "gaps": managed.source.gaps}
    return health
