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
from triplewire.conf.command_line import run_command, run_until_stopped

STREAM_NAME = "news"
REGIONS = ("Dublin", "Virginia", "Tokyo", "Sydney")
DELIVERY_TIMEOUT_S = 15.0  # for each item, and for the network to form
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
    return run_until_stopped(run_example(ExampleNetwork(relays, degree, port), items, pause))


class ExampleNetwork:
    """Local tracker at `port`, with relays on free ports. `url` and `stream_urls` are set once the network runs."""

    def __init__(self, relays: int, degree: int, port: int) -> None:
        self.url = ""
        self.stream_urls: dict[str, str] = {}  # by relay name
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
                tracker.serve_tracker(_load_config(self._tracker_settings))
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
                relay = await stack.enter_async_context(relaying.serve_relay(_load_config(settings)))
                self.stream_urls[name] = f"http://{relay.addresses.stream}/{STREAM_NAME}"
            yield


class ArrivalRecorder:
    """Record of when each item arrived at each relay, in `time.perf_counter()` seconds."""

    def __init__(self) -> None:
        self.times_by_event: defaultdict[str, dict[str, float]] = defaultdict(dict)
        self._item_arrived = asyncio.Event()

    async def record_arrivals(self, relay_name: str, url: str) -> None:
        """Consume the stream at one relay and record arrival times until canceled."""
        async with AsyncStreamConsumer(url) as consumer:
            async for item in consumer:
                self.times_by_event[item.event_id][relay_name] = time.perf_counter()
                self._item_arrived.set()

    async def wait_for_arrivals(self, event_id: str, relay_count: int) -> None:
        """Wait until an item has reached `relay_count` relays; raise TimeoutError if that takes too long."""
        async with asyncio.timeout(DELIVERY_TIMEOUT_S):
            while len(self.times_by_event[event_id]) < relay_count:
                self._item_arrived.clear()
                await self._item_arrived.wait()


async def run_example(network: ExampleNetwork, items: int, pause_s: float) -> int:
    """Run the network, publish `items` items (0 for no limit), print their latencies, and return the exit code."""
    async with network.running(), asyncio.TaskGroup() as tasks:
        print(f"tracker    {network.url}/   (the picture)")
        relay_count = len(network.stream_urls)
        first_relay, url = next(iter(network.stream_urls.items()))
        print(f"relays     {relay_count}; published at {first_relay}, which is {url}", flush=True)
        arrivals = ArrivalRecorder()
        consumer_tasks = [
            tasks.create_task(arrivals.record_arrivals(name, stream_url))
            for name, stream_url in network.stream_urls.items()
        ]
        try:
            return await _publish_and_measure(url, arrivals, relay_count, items, pause_s)
        finally:
            for task in consumer_tasks:
                task.cancel()


async def _publish_and_measure(
    url: str, arrivals: ArrivalRecorder, relay_count: int, items: int, pause_s: float
) -> int:
    async with AsyncStreamPublisher(url) as publisher:
        await _wait_until_connected(publisher, arrivals, relay_count)
        for number in itertools.count(1) if not items else range(1, items + 1):
            item = _make_text_item(f"Item {number}")
            published_at = time.perf_counter()
            await publisher.publish(item)
            try:
                await arrivals.wait_for_arrivals(item.event_id, relay_count)
            except TimeoutError:
                print(
                    f"item {number:<5} at {len(arrivals.times_by_event[item.event_id])} of {relay_count} relays only"
                )
                return 1
            arrival_times = sorted(arrivals.times_by_event.pop(item.event_id).values())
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
    publisher: AsyncStreamPublisher, arrivals: ArrivalRecorder, relay_count: int
) -> None:
    """Publish probe items until one reaches every relay."""
    for _ in range(int(DELIVERY_TIMEOUT_S / _PROBE_INTERVAL_S)):
        item = _make_text_item("Hello")
        await publisher.publish(item)
        await asyncio.sleep(_PROBE_INTERVAL_S)
        if len(arrivals.times_by_event[item.event_id]) == relay_count:
            return
    print("the relays have not found each other")


def _make_text_item(text: str) -> Item:
    return new_item("urn:triplewire:overlay", "text/plain", text.encode())


def _load_config(settings: list[str]) -> config.Config:
    return config.load(environment={}, overrides=settings)


if __name__ == "__main__":
    sys.exit(run_command(overlay, "triplewire.conf.overlay"))
