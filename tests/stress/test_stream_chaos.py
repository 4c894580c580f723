"""A stream under a storm: a thousand come and go, a hundred never read, workers are killed, publishers cut in mid-item.

Well-behaved consumers get every item once and in order. Afterwards, memory and open files are back to what they were.
TRIPLEWIRE_CHAOS_KILLS is the number of workers that `make soak` kills.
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
from stress.peers import room_for, until

from triplewire.broker.errors import ConnectionLost
from triplewire.broker.wire.item_reader import ItemReader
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
    "stream.unread_bytes=65536",  # little, so that those who never read come to it
    "streams.events.window_s=0.1",
    f"streams.events.history_items={HISTORY}",
    "log.level=WARNING",
)
# What a process may have more than before: allocators keep what was needed at once, as the whole history packed for each
# worker that begins anew, and what a thousand connections have fragmented.
ROOM_MB = 16

pytestmark = [pytest.mark.slow, pytest.mark.timeout(SOAK_KILLS * 30 + 200)]


@contextmanager
def program(name: str, *arguments: object) -> Iterator[subprocess.Popen[str]]:
    """One of the programs beside this test."""
    here = Path(__file__)
    command = [sys.executable, "-P", str(here.with_name(name)), *map(str, arguments)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def begin(process: subprocess.Popen[str]) -> None:
    """Have it do what it is for."""
    assert process.stdin is not None
    process.stdin.write("begin\n")
    process.stdin.flush()


def said(process: subprocess.Popen[str], line: str = "") -> dict[str, Any]:
    """Its last word, after its standard input has ended with `line`."""
    output, _ = process.communicate(line, timeout=120)
    last: dict[str, Any] = json.loads(output.splitlines()[-1])
    return last


class Processes:
    """The broker's processes that have to do with streams."""

    def __init__(self, broker: RunningBroker) -> None:
        self._broker = psutil.Process(broker.process.pid)

    @property
    def workers(self) -> list[psutil.Process]:
        """Those that serve consumers."""
        found = []
        for child in self._broker.children():
            try:
                if "triplewire.gates.stream.workers.worker" in child.cmdline():
                    found.append(child)
            except psutil.Error:  # it has just been killed
                continue
        return found

    def taken(self) -> tuple[list[float], int]:
        """Megabytes of memory that are each one's alone, the main process first; and open files, in all."""
        every = [self._broker, *self.workers]
        memory = [round(each.memory_full_info().uss / 2**20, 1) for each in every]
        return memory, sum(each.num_fds() for each in every)


class Publisher:
    """Publishes numbered items, one at a time, and each until it is taken: some are large."""

    def __init__(self, url: str) -> None:
        self.ids: list[str] = []
        self._client = AsyncStreamPublisher(url)
        self._rng = random.Random(6)

    def item(self) -> Item:
        """The next one."""
        self.ids.append(str(len(self.ids)))
        size = 20_000 if self._rng.random() < 0.1 else 500
        return Item(self.ids[-1], "steady", "text/plain", b"x" * size)

    async def one(self) -> None:
        """Publish one."""
        item = self.item()
        while True:
            try:
                await self._client.publish(item)
            except ConnectionLost:
                await asyncio.sleep(0.05)
            else:
                return

    async def batch(self, count: int) -> None:
        """Publish `count` items in one request."""
        await self._client.publish(*(self.item() for _ in range(count)))

    async def steadily(self, count: int) -> None:
        """Publish `count` items, at most RATE a second."""
        for _ in range(count):
            await self.one()
            await asyncio.sleep(1 / RATE)

    async def close(self) -> None:
        """Hang up."""
        await self._client.close()


def kept(url: str) -> list[str]:
    """The ids that the stream keeps."""
    asked = {"past-events-limit": HISTORY, "non-blocking": 1}
    answer = httpx.get(f"{url}/long-polling", params=asked, timeout=30, trust_env=False)
    return [item.event_id for item in ItemReader().feed(answer.content)]


async def health(broker: RunningBroker, timeout_s: float = 60.0, **expected: int) -> dict[str, Any]:
    """What the broker says of its streams, once that is so."""
    deadline = time.monotonic() + timeout_s
    while True:
        async with httpx.AsyncClient(trust_env=False) as client:
            found: dict[str, Any] = (await client.get(f"{broker.http}/health")).json()["streams"]
        if all(found[name] == value for name, value in expected.items()):
            return found
        assert time.monotonic() < deadline, f"expected {expected}: {found}"
        await asyncio.sleep(0.2)


@pytest.mark.parametrize("kills", [2, pytest.param(SOAK_KILLS, marks=pytest.mark.soak, id="soak")])
async def test_who_behaves_gets_every_item_once_in_order(
    start: Callable[..., RunningBroker], kills: int
) -> None:
    """Whatever others do; and memory and open files return to what they were."""
    room_for(4000)
    broker = start(*SETTINGS)
    processes = Processes(broker)
    url = f"{broker.streams}/events"
    publisher = Publisher(url)
    while len(publisher.ids) < HISTORY + 10:  # what is kept is as much before and after
        await publisher.batch(50)
    await health(broker, workers=2)
    memory, files = processes.taken()
    first = len(publisher.ids)
    place = urlsplit(broker.streams)
    with (
        program("stream_followers.py", url, FOLLOWERS, publisher.ids[-1]) as following,
        program("stream_storm.py", place.hostname, place.port, 8) as storm,
    ):
        await health(
            broker, consumers=FOLLOWERS
        )  # who can't connect at first is told so, and does not try again
        begin(storm)
        rng, during = random.Random(7), []
        await publisher.steadily(ITEMS_PER_KILL)
        for number in range(kills):
            during.append(processes.taken()[0][0])
            rng.choice(processes.workers).send_signal(signal.SIGKILL)
            await publisher.steadily(ITEMS_PER_KILL)
            await health(broker, replaced=number + 1, workers=2)
        did = await asyncio.to_thread(said, storm)
        await health(
            broker, consumers=FOLLOWERS, workers=2
        )  # what the storm published has been taken by then
        await publisher.one()
        heard = await asyncio.to_thread(said, following, f"{publisher.ids[-1]}\n")
    await publisher.close()
    counts = await health(broker, consumers=0, workers=2)
    ids = heard["ids"]
    assert heard["others"] == []
    assert (heard["twice"], heard["gaps"]) == (0, 0)
    assert [each for each in ids if each.isdigit()] == publisher.ids[first:]
    assert kept(url)[-len(ids) :] == ids[-HISTORY:]
    assert not [each for each in ids if each.startswith("half")]
    assert counts["replaced"] == kills
    assert heard["reconnects"] > 0
    assert min(did["left"], did["stuck"], did["cut"]) > 0
    await until(lambda: processes.taken()[1] <= files)
    await until(lambda: sum(processes.taken()[0]) < sum(memory) + len(memory) * ROOM_MB)
    half = len(during) // 2
    assert max(during[half:]) < max(during[:half]) + len(memory) * ROOM_MB  # and it does not go on growing
