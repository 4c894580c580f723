"""Command line of the relay network example, which measures how long an item takes to reach every relay."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import sys
import time
from collections import defaultdict
from collections.abc import AsyncIterator

import click

from triplewire.broker import config
from triplewire.broker.server import relay as relaying
from triplewire.broker.server import tracker
from triplewire.clients.streams import AsyncStreamConsumer, AsyncStreamPublisher, Item, new_item
from triplewire.conf.brokers import run, until_stopped

STREAM_NAME = "news"
REGIONS = ("Dublin", "Virginia", "Tokyo", "Sydney")
PATIENCE_S = 15.0  # for each item, and for the network to form
_PROBE_INTERVAL_S = 0.05


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--relays", type=click.IntRange(1, 64), default=16, show_default=True, help="Number of relays.")
@click.option(
    "--degree", type=click.IntRange(2, 32), default=4, show_default=True, help="Neighbors per relay."
)
@click.option("--port", type=int, default=8003, show_default=True, help="Tracker port; 0 picks a free port.")
@click.option("--items", type=int, default=0, help="Stop after this many items; 0 runs until Ctrl-C.")
@click.option("--pause", type=float, default=1.0, show_default=True, help="Seconds between two items.")
def overlay(relays: int, degree: int, port: int, items: int, pause: float) -> int:
    """Start a tracker and relays, publish items at one relay, and consume them at every relay.

    The exit code is 1 if an item did not reach every relay.
    """
    return until_stopped(shown(Network(relays, degree, port), items, pause))


class Network:
    """Local tracker at `port`, with relays on free ports. `url` and `stream_urls` are set once the network runs."""

    def __init__(self, relays: int, degree: int, port: int) -> None:
        self.url = ""
        self.streams: dict[str, str] = {}  # by relay name
        self._relay_count = relays
        # The network is new, so the tracker need not wait for existing relays to register again.
        self._tracker_settings = [f"tracker.port={port}", f"tracker.degree={degree}", "tracker.collect_s=0"]

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the tracker and the relays for the duration of the `async with` block.

        Raises:
            OSError: The tracker's port cannot be opened.
        """
        async with contextlib.AsyncExitStack() as stack:
            running_tracker = await stack.enter_async_context(
                tracker.running(_load_config(self._tracker_settings))
            )
            self.url = running_tracker.url
            for number in range(self._relay_count):
                name = f"relay-{number + 1:02}"
                settings = [
                    f"relay.trackers={self.url}",
                    f"relay.node={name}",
                    f"relay.region={REGIONS[number % len(REGIONS)]}",
                    "relay.port=0",
                    "stream.port=0",
                    f"streams.{STREAM_NAME}.overlay=true",
                ]
                relay = await stack.enter_async_context(relaying.running(_load_config(settings)))
                self.streams[name] = f"http://{relay.places.stream}/{STREAM_NAME}"
            yield


class Arrivals:
    """Record of when each item arrived at each relay, in `time.perf_counter()` seconds."""

    def __init__(self) -> None:
        self.of: defaultdict[str, dict[str, float]] = defaultdict(dict)
        self._item_arrived = asyncio.Event()

    async def follow(self, relay_name: str, url: str) -> None:
        """Consume the stream at one relay and record arrival times until canceled."""
        async with AsyncStreamConsumer(url) as consumer:
            async for item in consumer:
                self.of[item.event_id][relay_name] = time.perf_counter()
                self._item_arrived.set()

    async def everywhere(self, event_id: str, relay_count: int) -> None:
        """Wait until an item has reached `relay_count` relays; raise TimeoutError if that takes too long."""
        async with asyncio.timeout(PATIENCE_S):
            while len(self.of[event_id]) < relay_count:
                self._item_arrived.clear()
                await self._item_arrived.wait()


async def shown(network: Network, items: int, pause_s: float) -> int:
    """Run the network, publish `items` items (0 for no limit), print their latencies, and return the exit code."""
    async with network.running(), asyncio.TaskGroup() as tasks:
        print(f"tracker    {network.url}/   (the picture)")
        relay_count = len(network.streams)
        first_relay, url = next(iter(network.streams.items()))
        print(f"relays     {relay_count}; published at {first_relay}, which is {url}", flush=True)
        arrivals = Arrivals()
        consumer_tasks = [
            tasks.create_task(arrivals.follow(name, stream_url))
            for name, stream_url in network.streams.items()
        ]
        try:
            return await _publish_and_measure(url, arrivals, relay_count, items, pause_s)
        finally:
            for task in consumer_tasks:
                task.cancel()


async def _publish_and_measure(
    url: str, arrivals: Arrivals, relay_count: int, items: int, pause_s: float
) -> int:
    async with AsyncStreamPublisher(url) as publisher:
        await _wait_until_connected(publisher, arrivals, relay_count)
        for number in itertools.count(1) if not items else range(1, items + 1):
            item = _make_text_item(f"Item {number}")
            published_at = time.perf_counter()
            await publisher.publish(item)
            try:
                await arrivals.everywhere(item.event_id, relay_count)
            except TimeoutError:
                print(f"item {number:<5} at {len(arrivals.of[item.event_id])} of {relay_count} relays only")
                return 1
            arrival_times = sorted(arrivals.of.pop(item.event_id).values())
            median_ms, max_ms = (
                1000 * (arrived_at - published_at)
                for arrived_at in (arrival_times[relay_count // 2], arrival_times[-1])
            )
            print(
                f"item {number:<5} at half of the relays after {median_ms:.1f} ms, at all after {max_ms:.1f}",
                flush=True,
            )
            await asyncio.sleep(pause_s)
    return 0


async def _wait_until_connected(
    publisher: AsyncStreamPublisher, arrivals: Arrivals, relay_count: int
) -> None:
    """Publish probe items until one reaches every relay."""
    for _ in range(int(PATIENCE_S / _PROBE_INTERVAL_S)):
        item = _make_text_item("Hello")
        await publisher.publish(item)
        await asyncio.sleep(_PROBE_INTERVAL_S)
        if len(arrivals.of[item.event_id]) == relay_count:
            return
    print("the relays have not found each other")


def _make_text_item(text: str) -> Item:
    return new_item("urn:triplewire:overlay", "text/plain", text.encode())


def _load_config(settings: list[str]) -> config.Config:
    return config.load(environment={}, overrides=settings)


if __name__ == "__main__":
    sys.exit(run(overlay, "triplewire.conf.overlay"))
