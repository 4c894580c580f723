"""`triplewire relay`: a server without a store that replicates streams for nearby consumers.

Events published here are sent to the other relays. Their events are received while this relay has consumers.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable
from dataclasses import asdict, dataclass
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.errors import ConfigError
from triplewire.broker.security.authority import Authority
from triplewire.gates.quotas import Quotas
from triplewire.gates.relay.replication import OverlayFeed, replicated
from triplewire.gates.relay.tracker.access import judging
from triplewire.gates.stream.stream import Stream, folder_of, open_stream, silence_of, totals
from triplewire.gates.tls import Certificate

from . import programs
from .overlay_node import OverlayNode, StreamPlaces
from .stream_port import StreamPort

_STREAMS_TOLD = 8


class Relay:
    """A relay: the streams that have `overlay` set, their overlay node and their port. Create it on the event loop."""

    def __init__(self, config: Config, tls: Certificate | None, authority: Authority) -> None:
        """Create the node and the port. Raise ConfigError if the settings are invalid."""
        check(config)
        self._config = config
        self._tls = tls
        self._started_at = time.time()
        self._streams: dict[str, Stream] = {}
        self._feeds: dict[str, OverlayFeed] = {}
        self._overlay = OverlayNode(config, tls, authority, self.health)
        self._port = StreamPort(config, self._feeds, authority, Quotas(config.limits))

    @property
    def names(self) -> list[str]:
        """The names of the relayed streams."""
        return [name for name, stream in self._config.streams.items() if stream.overlay]

    @property
    def node(self) -> str:
        """The name of this relay in the overlay."""
        return self._overlay.node.node

    @contextlib.asynccontextmanager
    async def served(self) -> AsyncIterator[StreamPlaces]:
        """Open the streams and ports, and yield their addresses.

        When the block ends, published events are still forwarded, and consumers move to other relays.

        Raises:
            StoreError: The history of a stream cannot be read.
            OSError: A port cannot be opened.
            EngineError: A worker process exited during its start.
        """
        try:
            self._open()
            async with self._port.served(self._tls) as (plain_address, tls_address):
                links_url = await self._overlay.begin(self._port.reached)
                yield StreamPlaces(plain_address, tls_address, links_url)
                self._port.refuse()
                await self._end()
        finally:
            await self._end()

    def health(self) -> dict[str, Any]:
        """Return the status and counters of the relay, for /health."""
        streams = {
            **totals(self._streams.values()),
            "not_kept": sum(bool(stream.history.trouble) for stream in self._streams.values()),
            "of": {
                name: {"followers": feed.followers, "not_carried": feed.behind, **asdict(feed.counts)}
                | ({"not_kept": history_error} if (history_error := feed.history.trouble) else {})
                for name, feed in self._feeds.items()
            },
        }
        relay = self._overlay.node.health()
        is_healthy = not (streams["not_kept"] or relay["tracker_trouble"])
        return {
            "status": "ok" if is_healthy else "degraded",
            "uptime_s": round(time.time() - self._started_at, 1),
            "streams": streams | self._port.health(),
            "relay": relay,
        }

    def _open(self) -> None:
        loop = asyncio.get_running_loop()
        for name in self.names:
            config = self._config.streams[name]
            folder, heartbeat_s = folder_of(self._config, config), silence_of(self._config, config)
            stream = open_stream(name, config, loop, folder=folder, silence_s=heartbeat_s)
            self._streams[name] = stream
            self._feeds[name] = replicated(stream, stream, self._overlay.node, self._config.relay, folder)

    async def _end(self) -> None:
        await asyncio.gather(*(feed.close() for feed in self._feeds.values()))
        await self._overlay.node.close()
        for stream in self._streams.values():
            stream.close()


def check(config: Config) -> None:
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
class Running:
    """A relay that is serving: its addresses, name and streams, and the function that reloads its files."""

    places: StreamPlaces
    node: str
    streams: list[str]
    reread: Callable[[], None]


@contextlib.asynccontextmanager
async def running(config: Config) -> AsyncIterator[Running]:
    """Run a relay for the duration of the block.

    Raises:
        ConfigError: The certificate, a security setting or a relay setting is invalid.
        StoreError: The history of a stream cannot be read.
        OSError: A port cannot be opened.
        EngineError: A worker process exited during its start.
    """
    tls = Certificate(config.tls) if config.tls.certificate else None
    access_control = judging(config.security)

    def reload() -> None:
        if tls is not None:
            tls.reread()
        access_control.reread()

    relay = Relay(config, tls, access_control.authority)
    async with relay.served() as addresses:
        yield Running(addresses, relay.node, relay.names, reload)


def announcement(config: Config, relay: Running) -> list[str]:
    """Return the lines to print at the start: one for each URL, then `ready`."""
    names = relay.streams[:_STREAMS_TOLD]
    if len(relay.streams) > _STREAMS_TOLD:
        names.append(f"and {len(relay.streams) - _STREAMS_TOLD} more")
    addresses = relay.places
    tls_suffix = f" and https://{addresses.stream_tls}/" if addresses.stream_tls else ""
    return [
        f"streams    http://{addresses.stream}/{tls_suffix}   ({', '.join(names)})",
        f"links      {addresses.links}   (the node {relay.node})",
        f"trackers   {', '.join(config.relay.trackers)}",
        "ready",
    ]


def run(config: Config) -> None:
    """Set up the process and run a relay until it is stopped. The errors are those of `serve_relay`."""
    programs.prepare(config.log)
    programs.run(running(config), lambda relay: announcement(config, relay))
