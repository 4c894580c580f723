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
from triplewire.conf.command_line import run_command, run_until_done_or_signal

STREAM_NAME = "news"
REGIONS = ("Dublin", "Virginia", "Tokyo", "Sydney")
DELIVERY_TIMEOUT_S = 15.0  # for each item, and for the network to form
_CONNECTIVITY_PROBE_INTERVAL_S = 0.05


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--relays", type=click.IntRange(1, 64), default=16, show_default=True, help="Number of relays.")
@click.option("--degree", type=click.IntRange(2, 32), default=4, show_default=True, help="Neighbors per relay.")
@click.option("--port", type=int, default=8003, show_default=True, help="Tracker port; 0 picks a free port.")
@click.option("--items", type=int, default=0, help="Stop after this many items; 0 runs until Ctrl+C.")
@click.option("--pause", type=float, default=1.0, show_default=True, help="Seconds between two items.")
def overlay(relays: int, degree: int, port: int, items: int, pause: float) -> int:
    """Start a tracker and relays, publish items at one relay, and consume them at every relay.

    The exit code is 1 if an item did not reach every relay.
    """
    return run_until_done_or_signal(run_example(ExampleRelayNetwork(relays, degree, port), items, pause))


class ExampleRelayNetwork:
    """Local tracker at `port`, with relays on free ports.

    `tracker_url` and `stream_urls` are set once the network runs.
    """

    def __init__(self, relay_count: int, degree: int, port: int) -> None:
        self.tracker_url = ""
        self.stream_urls: dict[str, str] = {}  # by relay name
        self._relay_count = relay_count
        # The network is new, so the tracker need not wait for existing relays to register again.
        self._tracker_settings = [f"tracker.port={port}", f"tracker.degree={degree}", "tracker.collect_s=0"]

    @contextlib.asynccontextmanager
    async def run_tracker_and_relays(self) -> AsyncIterator[None]:
        """Run the tracker and the relays for the duration of the `async with` block.

        Raises:
            OSError: The tracker's port cannot be opened.
        """
        async with contextlib.AsyncExitStack() as stack:
            running_tracker = await stack.enter_async_context(
                tracker.serve_tracker(_load_config(self._tracker_settings))
            )
            self.tracker_url = running_tracker.url
            for number in range(self._relay_count):
                name = f"relay-{number + 1:02}"
                settings = [
                    f"relay.trackers={self.tracker_url}",
                    f"relay.node={name}",
                    f"relay.region={REGIONS[number % len(REGIONS)]}",
                    "relay.port=0",
                    "stream.port=0",
                    f"streams.{STREAM_NAME}.overlay=true",
                ]
                relay = await stack.enter_async_context(relaying.serve_relay(_load_config(settings)))
                self.stream_urls[name] = f"http://{relay.addresses.stream}/{STREAM_NAME}"
            yield


class EventArrivalRecorder:
    """Record of when each item arrived at each relay, in `time.perf_counter()` seconds."""

    def __init__(self) -> None:
        self.arrival_times_by_event_id: defaultdict[str, dict[str, float]] = defaultdict(dict)
        self._new_arrival_signal = asyncio.Event()

    async def record_event_arrival_times(self, relay_name: str, url: str) -> None:
        """Consume the stream at one relay and record arrival times until canceled."""
        async with AsyncStreamConsumer(url) as consumer:
            async for item in consumer:
                self.arrival_times_by_event_id[item.event_id][relay_name] = time.perf_counter()
                self._new_arrival_signal.set()

    async def wait_until_event_reaches_relays(self, event_id: str, relay_count: int) -> None:
        """Wait until an item has reached `relay_count` relays; raise TimeoutError if that takes too long."""
        async with asyncio.timeout(DELIVERY_TIMEOUT_S):
            while len(self.arrival_times_by_event_id[event_id]) < relay_count:
                self._new_arrival_signal.clear()
                await self._new_arrival_signal.wait()


async def run_example(network: ExampleRelayNetwork, items: int, pause_s: float) -> int:
    """Run the network, publish `items` items (0 for no limit), print their latencies, and return the exit code."""
    async with network.run_tracker_and_relays(), asyncio.TaskGroup() as tasks:
        print(f"tracker    {network.tracker_url}/   (the picture)")
        relay_count = len(network.stream_urls)
        first_relay, url = next(iter(network.stream_urls.items()))
        print(f"relays     {relay_count}; published at {first_relay}, which is {url}", flush=True)
        arrivals = EventArrivalRecorder()
        consumer_tasks = [
            tasks.create_task(arrivals.record_event_arrival_times(name, stream_url))
            for name, stream_url in network.stream_urls.items()
        ]
        try:
            return await _publish_and_measure_latency(url, arrivals, relay_count, items, pause_s)
        finally:
            for task in consumer_tasks:
                task.cancel()


async def _publish_and_measure_latency(
    url: str, arrivals: EventArrivalRecorder, relay_count: int, items: int, pause_s: float
) -> int:
    async with AsyncStreamPublisher(url) as publisher:
        await _wait_until_relays_connected(publisher, arrivals, relay_count)
        for number in itertools.count(1) if not items else range(1, items + 1):
            item = _make_text_event(f"Item {number}")
            published_at = time.perf_counter()
            await publisher.publish(item)
            try:
                await arrivals.wait_until_event_reaches_relays(item.event_id, relay_count)
            except TimeoutError:
                print(
                    f"item {number:<5} at {len(arrivals.arrival_times_by_event_id[item.event_id])} "
                    f"of {relay_count} relays only"
                )
                return 1
            arrival_times = sorted(arrivals.arrival_times_by_event_id.pop(item.event_id).values())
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


async def _wait_until_relays_connected(
    publisher: AsyncStreamPublisher, arrivals: EventArrivalRecorder, relay_count: int
) -> None:
    """Publish probe items until one reaches every relay."""
    for _ in range(int(DELIVERY_TIMEOUT_S / _CONNECTIVITY_PROBE_INTERVAL_S)):
        item = _make_text_event("Hello")
        await publisher.publish(item)
        await asyncio.sleep(_CONNECTIVITY_PROBE_INTERVAL_S)
        if len(arrivals.arrival_times_by_event_id[item.event_id]) == relay_count:
            return
    print("the relays have not found each other")


def _make_text_event(text: str) -> Item:
    return new_item("urn:triplewire:overlay", "text/plain", text.encode())


def _load_config(settings: list[str]) -> config.Config:
    return config.load(environment={}, overrides=settings)


if __name__ == "__main__":
    sys.exit(run_command(overlay, "triplewire.conf.overlay"))
