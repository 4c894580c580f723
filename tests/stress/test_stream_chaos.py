"""Well-behaved consumers get every event once and in order while other clients misbehave and workers are killed.

Afterwards, memory and open files return to their earlier levels. TRIPLEWIRE_CHAOS_KILLS is the number of workers that
`make soak` kills.
"""

from __future__ import annotations

import asyncio
import json
import os
import random
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import httpx
import psutil
import pytest
from stress.peers import raise_open_file_limit
from support.waiting import until

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.wire.event_reader import EventReader
from triplewire.broker.wire.items import Item
from triplewire.clients.streams import AsyncStreamPublisher

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from support.running import RunningBroker

SOAK_KILLS = int(os.environ.get("TRIPLEWIRE_CHAOS_KILLS", "12"))
ITEMS_PER_KILL = 60
FOLLOWERS = 24
RATE = 20
HISTORY = 2048
SETTINGS = (
    "stream.workers=2",
    "stream.unread_bytes=65536",  # small, so that consumers that never read reach it
    "streams.events.window_s=0.1",
    f"streams.events.history_items={HISTORY}",
    "log.level=WARNING",
)
# Allowed growth per process. Allocators retain their peak, such as the history that is encoded for a new worker,
# and a thousand connections fragment the heap.
MEMORY_SLACK_MB = 16

pytestmark = [pytest.mark.slow, pytest.mark.timeout(SOAK_KILLS * 30 + 200)]


@contextmanager
def run_program(name: str, *arguments: object) -> Iterator[subprocess.Popen[str]]:
    """Run a helper program from this folder."""
    here = Path(__file__)
    command = [sys.executable, "-P", str(here.with_name(name)), *map(str, arguments)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def send_start_signal(process: subprocess.Popen[str]) -> None:
    """Tell a helper program to start."""
    assert process.stdin is not None
    process.stdin.write("begin\n")
    process.stdin.flush()


def read_summary(process: subprocess.Popen[str], line: str = "") -> dict[str, Any]:
    """Send `line`, close the program's standard input, and return the JSON summary that it prints."""
    output, _ = process.communicate(line, timeout=120)
    last: dict[str, Any] = json.loads(output.splitlines()[-1])
    return last


class StreamProcesses:
    """Main process and stream workers of a broker."""

    def __init__(self, broker: RunningBroker) -> None:
        self._running = broker
        self._broker = psutil.Process(broker.process.pid)

    @property
    def workers(self) -> list[psutil.Process]:
        """Worker processes that serve consumers."""
        return self._running.list_children("triplewire.gates.stream.workers.worker")

    def measure_usage(self) -> tuple[list[float], int]:
        """Return the private memory of each process in MB, main process first, and the total number of open files."""
        processes = [self._broker, *self.workers]
        memory = [round(each.memory_full_info().uss / 2**20, 1) for each in processes]
        return memory, sum(each.num_fds() for each in processes)


class Publisher:
    """Publisher of numbered events, some of them large."""

    def __init__(self, url: str) -> None:
        self.ids: list[str] = []
        self._client = AsyncStreamPublisher(url)
        self._rng = random.Random(6)

    def next_event(self) -> Item:
        """Build the next event and record its ID."""
        self.ids.append(str(len(self.ids)))
        size = 20_000 if self._rng.random() < 0.1 else 500
        return Item(self.ids[-1], "steady", "text/plain", b"x" * size)

    async def publish_one(self) -> None:
        """Publish one event, and retry until the broker accepts it."""
        item = self.next_event()
        while True:
            try:
                await self._client.publish(item)
            except ConnectionLost:
                await asyncio.sleep(0.05)
            else:
                return

    async def publish_batch(self, count: int) -> None:
        """Publish `count` items in one request."""
        await self._client.publish(*(self.next_event() for _ in range(count)))

    async def publish_steadily(self, count: int) -> None:
        """Publish `count` items, at most RATE a second."""
        for _ in range(count):
            await self.publish_one()
            await asyncio.sleep(1 / RATE)

    async def close(self) -> None:
        await self._client.close()


def read_history_ids(url: str) -> list[str]:
    """Return the event IDs in the stream's history."""
    params = {"past-events-limit": HISTORY, "non-blocking": 1}
    response = httpx.get(f"{url}/long-polling", params=params, trust_env=False)
    return [item.event_id for item in EventReader().feed(response.content)]


async def wait_for_stream_health(broker: RunningBroker, timeout_s: float = 60.0, **expected: int) -> dict[str, Any]:
    """Wait until the stream section of `/health` has the expected values, and return it."""
    deadline = time.monotonic() + timeout_s
    while True:
        async with httpx.AsyncClient(trust_env=False) as client:
            result: dict[str, Any] = (await client.get(f"{broker.http}/health")).json()["streams"]
        if all(result[name] == value for name, value in expected.items()):
            return result
        assert time.monotonic() < deadline, f"expected {expected}: {result}"
        await asyncio.sleep(0.2)


@pytest.mark.parametrize("kills", [2, pytest.param(SOAK_KILLS, marks=pytest.mark.soak, id="soak")])
async def test_consumers_get_every_event_once_in_order_despite_hostile_clients_and_killed_workers(
    start: Callable[..., RunningBroker], kills: int
) -> None:
    raise_open_file_limit(4000)
    broker = start(*SETTINGS)
    processes = StreamProcesses(broker)
    url = f"{broker.streams}/events"
    publisher = Publisher(url)
    # Fill the history, so that its size is the same before and after.
    while len(publisher.ids) < HISTORY + 10:
        await publisher.publish_batch(50)
    await wait_for_stream_health(broker, workers=2)
    memory, files = processes.measure_usage()
    first = len(publisher.ids)
    address = urlsplit(broker.streams)
    with (
        run_program("stream_followers.py", url, FOLLOWERS, publisher.ids[-1]) as following,
        run_program("stream_storm.py", address.hostname, address.port, 8) as storm,
    ):
        # A consumer does not retry its first connection, so all connect before the storm.
        await wait_for_stream_health(broker, consumers=FOLLOWERS)
        send_start_signal(storm)
        rng, memory_samples = random.Random(7), []
        await publisher.publish_steadily(ITEMS_PER_KILL)
        for number in range(kills):
            memory_samples.append(processes.measure_usage()[0][0])
            rng.choice(processes.workers).send_signal(signal.SIGKILL)
            await publisher.publish_steadily(ITEMS_PER_KILL)
            await wait_for_stream_health(broker, replaced=number + 1, workers=2)
        storm_counts = await asyncio.to_thread(read_summary, storm)
        # The storm's events have been accepted by now.
        await wait_for_stream_health(broker, consumers=FOLLOWERS, workers=2)
        await publisher.publish_one()
        summary = await asyncio.to_thread(read_summary, following, f"{publisher.ids[-1]}\n")
    await publisher.close()
    counts = await wait_for_stream_health(broker, consumers=0, workers=2)
    ids = summary["ids"]
    assert summary["others"] == []
    assert (summary["twice"], summary["gaps"]) == (0, 0)
    assert [each for each in ids if each.isdigit()] == publisher.ids[first:]
    assert read_history_ids(url)[-len(ids) :] == ids[-HISTORY:]
    assert not [each for each in ids if each.startswith("half")]
    assert counts["replaced"] == kills
    assert summary["reconnects"] > 0
    assert min(storm_counts["left"], storm_counts["stuck"], storm_counts["cut"]) > 0
    await until(lambda: processes.measure_usage()[1] <= files)
    await until(lambda: sum(processes.measure_usage()[0]) < sum(memory) + len(memory) * MEMORY_SLACK_MB)
    half = len(memory_samples) // 2
    # Memory does not keep growing.
    assert max(memory_samples[half:]) < max(memory_samples[:half]) + len(memory) * MEMORY_SLACK_MB
