"""`triplewire relay`: a server without a store that replicates streams for nearby consumers.

Events published here are sent to the other relays. Their events are received while this relay has consumers.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.errors import ConfigError
from triplewire.broker.journal.directory_format import check_format
from triplewire.broker.runtime.deletion_clock import DeletionClock
from triplewire.broker.runtime.problems import join_problems
from triplewire.broker.runtime.supervisor import Supervisor
from triplewire.broker.security.authority import Authority
from triplewire.broker.telemetry.health import HealthMonitor
from triplewire.gates.quotas import Quotas
from triplewire.gates.relay.replication import ReplicatedStreamFeed, replicate_stream
from triplewire.gates.relay.tracker.access import create_tracker_security
from triplewire.gates.stream.stream import (
    STREAMS_FOLDER,
    Stream,
    configured_heartbeat_interval_s,
    ensure_stream_folder,
    open_stream,
    sum_stream_counts,
)
from triplewire.gates.tls import ServerCertificate

from . import programs
from .access.credentials import ReloadableCredentials
from .clock_keeping import describe_held_deletions, resume_from_directory, save_in_directory
from .disk_monitor import DiskMonitor
from .streams.overlay_node import MonitoredRelayNode, StreamPortAddresses
from .streams.stream_port import EventStreamPort

_MAX_STREAMS_IN_BANNER = 8


class RelayServer:
    """A server without a store that exchanges stream events with other relays and serves them to its own clients.

    It serves the streams that have `overlay` set. Create it on the event loop.
    """

    def __init__(
        self, config: Config, tls: ServerCertificate | None, authority: Authority, credentials: ReloadableCredentials
    ) -> None:
        """Set up the relay without opening its ports. Raise ConfigError if the settings are invalid."""
        check_relay_config(config)
        self._config = config
        self._tls = tls
        self._credentials = credentials
        self._deletion_clock = DeletionClock(config.store.confirmed_date)
        self._supervisor = Supervisor()
        self._disk_monitor = DiskMonitor(lambda: config)
        self._health_monitor = HealthMonitor(self._find_problems)
        self._started_at = time.time()
        self._streams: dict[str, Stream] = {}
        self._replicated_feeds_by_stream: dict[str, ReplicatedStreamFeed] = {}
        self._overlay_node = MonitoredRelayNode(config, tls, authority, self.health)
        self._stream_port_server = EventStreamPort(
            config, self._replicated_feeds_by_stream, authority, Quotas(config.limits)
        )

    @property
    def stream_names(self) -> list[str]:
        """The names of the relayed streams."""
        return [name for name, stream in self._config.streams.items() if stream.overlay]

    @property
    def node_name(self) -> str:
        """The name by which trackers and other relays know this relay."""
        return self._overlay_node.relay_node.node_id

    @contextlib.asynccontextmanager
    async def serve(self) -> AsyncIterator[StreamPortAddresses]:
        """Open the streams and ports, and yield their addresses.

        When the block ends, published events are still forwarded, and consumers move to other relays.

        Raises:
            StoreError: The history of a stream cannot be read.
            OSError: A port cannot be opened.
            EngineError: A worker process exited during its start.
        """
        try:
            self._open_streams()
            async with (
                self._keep_clock(),
                self._disk_monitor.running(self._supervisor),
                self._stream_port_server.serve(self._tls) as (plain_address, tls_address),
            ):
                links_url = await self._overlay_node.start(self._stream_port_server.public_url)
                yield StreamPortAddresses(plain_address, tls_address, links_url)
                self._stream_port_server.stop_accepting()
                await self._close_streams()
        finally:
            await self._close_streams()

    def health(self) -> dict[str, Any]:
        """Return the status and counters of the relay, for /health."""
        streams = {
            **sum_stream_counts(self._streams.values()),
            "not_kept": sum(bool(stream.history.last_persistence_error) for stream in self._streams.values()),
            "of": {
                name: {
                    "followers": feed.consumer_count,
                    "not_carried": feed.unsent_event_count,
                    **asdict(feed.event_counts),
                }
                | ({"not_kept": history_error} if (history_error := feed.history.last_persistence_error) else {})
                for name, feed in self._replicated_feeds_by_stream.items()
            },
        }
        return {
            **self._health_monitor.report(),
            **self._credentials.status().report,
            "deletions": self._deletion_clock.health(),
            "uptime_s": round(time.time() - self._started_at, 1),
            "streams": streams | self._stream_port_server.health(),
            "relay": self._overlay_node.relay_node.health(),
        }

    def _find_problems(self) -> dict[str, str]:
        errors = ((name, stream.history.last_persistence_error) for name, stream in self._streams.items())
        history_problems = [f"{name}: {error}" for name, error in errors if error]
        node = self._overlay_node.relay_node
        problems = self._credentials.status().problems | {
            **self._disk_monitor.status().problems,
            "deletions": describe_held_deletions(self._deletion_clock, self._config),
            "streams": join_problems(history_problems + node.list_stream_problems()),
            "tasks": self._supervisor.describe_problem(),
            "trackers": join_problems(node.list_tracker_problems()),
        }
        return {part: reason for part, reason in problems.items() if reason}

    def _keep_clock(self) -> contextlib.AbstractAsyncContextManager[None]:
        config = self._config
        if config.store.data and any(config.streams[name].keep for name in self.stream_names):
            return save_in_directory(self._deletion_clock, Path(config.store.data), self._supervisor)
        return contextlib.nullcontext()

    def _open_streams(self) -> None:
        if self._config.store.data:
            check_format(Path(self._config.store.data))
            resume_from_directory(self._deletion_clock, Path(self._config.store.data), f"{STREAMS_FOLDER}/*")
        loop = asyncio.get_running_loop()
        for name in self.stream_names:
            config = self._config.streams[name]
            folder = ensure_stream_folder(self._config, config)
            heartbeat_s = configured_heartbeat_interval_s(self._config, config)
            syncs_events = self._config.journal.fsync == "always"
            stream = open_stream(
                name, config, loop, folder=folder, heartbeat_after_s=heartbeat_s, syncs_events=syncs_events
            )
            stream.history.clock_for_max_age = self._deletion_clock.read_s
            self._streams[name] = stream
            self._replicated_feeds_by_stream[name] = replicate_stream(
                stream, stream, self._overlay_node.relay_node, self._config.relay, folder
            )

    async def _close_streams(self) -> None:
        await asyncio.gather(*(feed.close() for feed in self._replicated_feeds_by_stream.values()))
        await self._overlay_node.relay_node.close()
        for stream in self._streams.values():
            stream.close()


def check_relay_config(config: Config) -> None:
    """Raise ConfigError if there is no tracker or no stream to relay, or if a stream would need a store."""
    if not config.relay.trackers:
        raise ConfigError("relay.trackers: a relay needs at least one tracker (--tracker URL)")
    names = [name for name, stream in config.streams.items() if stream.overlay]
    if not names:
        raise ConfigError("streams: none has overlay = true (--stream NAME)")
    for name in names:
        if config.streams[name].store_graph:
            raise ConfigError(f"streams.{name}.store_graph needs a store: `triplewire serve` has one")


@dataclass(frozen=True, slots=True)
class RunningRelayServer:
    """A running relay's addresses, name and streams, and the function that reloads its certificate and permissions."""

    addresses: StreamPortAddresses
    node_name: str
    stream_names: list[str]
    reload: Callable[[], None]


@contextlib.asynccontextmanager
async def serve_relay(config: Config) -> AsyncIterator[RunningRelayServer]:
    """Run a relay for the duration of the block.

    Raises:
        ConfigError: The certificate, a security setting or a relay setting is invalid.
        StoreError: The history of a stream cannot be read.
        OSError: A port cannot be opened.
        EngineError: A worker process exited during its start.
    """
    tls = ServerCertificate(config.tls) if config.tls.certificate else None
    access_control = create_tracker_security(config.security, config.sparql.prefixes)
    credentials = ReloadableCredentials(tls, access_control.reload_permissions)
    relay = RelayServer(config, tls, access_control.token_authority, credentials)
    async with relay.serve() as addresses:
        yield RunningRelayServer(addresses, relay.node_name, relay.stream_names, credentials.reload)


def format_startup_banner(config: Config, relay: RunningRelayServer) -> list[str]:
    """Return the lines to print at the start: one for each URL, then `ready`."""
    names = relay.stream_names[:_MAX_STREAMS_IN_BANNER]
    if len(relay.stream_names) > _MAX_STREAMS_IN_BANNER:
        names.append(f"and {len(relay.stream_names) - _MAX_STREAMS_IN_BANNER} more")
    addresses = relay.addresses
    tls_suffix = f" and https://{addresses.stream_tls}/" if addresses.stream_tls else ""
    return [
        f"streams    http://{addresses.stream}/{tls_suffix}   ({', '.join(names)})",
        f"links      {addresses.links}   (the node {relay.node_name})",
        f"trackers   {', '.join(config.relay.trackers)}",
        "ready",
    ]


def run(config: Config) -> None:
    """Set up the process and run a relay until it is stopped. The errors are those of `serve_relay`."""
    programs.configure_server_process(config.log)
    programs.run(serve_relay(config), lambda relay: format_startup_banner(config, relay))
