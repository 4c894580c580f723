"""A leader and its follower under one fault after the other, at random, while they are written to and listened to.

TRIPLEWIRE_SOAK_S says for how long, for each engine; a few seconds where it is not set.
"""

from __future__ import annotations

import os
import random
import resource
import signal
import threading
import time
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import httpx
import pytest
from support.faults import Asking, fill, leftovers, no_descriptors, small_disk, tracebacks, until
from support.running import RunningBroker
from support.subscriber import Folded, Subscriber, bag

pytestmark = pytest.mark.soak

SECONDS = float(os.environ.get("TRIPLEWIRE_SOAK_S", "3"))
SEED = int(os.environ.get("TRIPLEWIRE_SOAK_SEED", "0")) or random.randrange(1, 1 << 30)
WRITERS, KEPT = 2, 300
PATIENCE_S = 60  # the machine itself may rest for a while
PAGE_BYTES = resource.getpagesize()
BUSY = ["segment_bytes=300000", "snapshot_bytes=1000000", "keep_bytes=500000", "fsync_s=0.5"]
QUERY = "SELECT ?s ?o { ?s <urn:is> ?o }"
UPDATE = """DELETE {{ ?s <urn:is> ?old }} INSERT {{ ?s <urn:is> {number} }}
WHERE {{ VALUES ?s {{ <urn:last{writer}> <urn:w{writer}n{place}> }} OPTIONAL {{ ?s <urn:is> ?old }} }}"""


class Writer(threading.Thread):
    """Replaces values until it is told to end; `acknowledged` is the last number that was answered."""

    def __init__(self, broker, writer):
        super().__init__()
        self.acknowledged, self.refused, self.ends = 0, 0, False
        self._asking, self._writer = Asking(broker, PATIENCE_S), writer

    def run(self):
        number = 0
        with self._asking as asking:
            while not self.ends:
                number += 1
                text = UPDATE.format(writer=self._writer, number=number, place=number % KEPT)
                if asking.update(text).is_success:
                    self.acknowledged = number
                else:
                    self.refused += 1
                time.sleep(0.01)


@contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextmanager
def full(disk):
    filler = fill(disk)
    try:
        yield
    finally:
        filler.unlink()


class Pair:
    """A leader and its follower, who are asked and listened to."""

    def __init__(self, disk, settings):
        self._stack = ExitStack()
        self.disk = disk
        self.leader = RunningBroker.start("--data", str(disk / "data"), *settings, memory=False)
        self.follower = RunningBroker.start("--follow", self.leader.http, memory=False)
        self.brokers = (self.leader, self.follower)
        self.asking = [self._stack.enter_context(Asking(broker, PATIENCE_S)) for broker in self.brokers]
        self.subscribers = [
            self._stack.enter_context(Subscriber(broker.ws, ping_interval=None)) for broker in self.brokers
        ]
        self.heard = [Folded() for _ in self.subscribers]
        for subscriber, heard in zip(self.subscribers, self.heard, strict=True):
            heard.hear(subscriber.subscribe(QUERY))

    def faults(self):
        """Each of them, not yet begun."""
        pids = [broker.process.pid for broker in self.brokers]
        return [full(self.disk), *map(no_descriptors, pids), *map(stopped, pids)]

    def is_well(self):
        """Both say so, do what they are asked, and take newcomers."""
        if any(asking.health()["status"] != "ok" for asking in self.asking):
            return False
        assert self.asking[0].update("INSERT DATA { <urn:a> <urn:b> 1 }").is_success
        return all(
            httpx.get(f"{each.http}/query", params={"query": "ASK {}"}).is_success for each in self.brokers
        )

    def problems(self):
        return [asking.health()["problems"] for asking in self.asking]

    def are_at_one(self):
        """Whether the follower has what the leader has."""
        leader, follower = (asking.health() for asking in self.asking)
        return follower["following"]["sequence"] == leader["journal"]["last_sequence"]

    def listen(self):
        """Hear what has come up to now."""
        for subscriber, heard in zip(self.subscribers, self.heard, strict=True):
            for message in subscriber.all_so_far():
                heard.hear(message["notification"])

    def answers(self):
        """The fresh ones, each held against what its subscriber was told."""
        self.listen()
        for broker, heard in zip(self.brokers, self.heard, strict=True):
            answer = httpx.get(f"{broker.http}/query", params={"query": QUERY}).json()
            assert heard.rows == bag(answer), f"seed {SEED}"
            yield {row["s"]["value"]: int(row["o"]["value"]) for row in answer["results"]["bindings"]}

    def resident(self):
        """The memory of both in MB."""
        files = [Path(f"/proc/{broker.process.pid}/statm") for broker in self.brokers]
        return [int(file.read_text().split()[1]) * PAGE_BYTES / 1e6 for file in files]

    def close(self):
        self._stack.close()
        for broker in self.brokers:
            if broker.alive:
                broker.kill()


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_one_fault_after_the_other(tmp_path, engine):
    """After each of them all is well, both are at one, subscribers know what is so, and nothing is lost or left over."""
    dice = random.Random(SEED)
    settings = [f"--set=journal.{each}" for each in BUSY] + [f"--set=store.engine={engine}"]
    with small_disk(tmp_path / "disk", 128) as disk, closing(Pair(disk, settings)) as pair:
        writers = [Writer(pair.leader, number) for number in range(WRITERS)]
        for writer in writers:
            writer.start()
        try:
            ends, sizes = time.monotonic() + SECONDS, []
            while time.monotonic() < ends:
                fault = dice.choice(pair.faults())
                with fault:
                    time.sleep(dice.uniform(0.2, 1.5))
                took_s = until(pair.is_well, what=lambda: f"seed {SEED}: {pair.problems()}")
                print(f"well {took_s:.1f} s after {fault.gen.__name__}")
                pair.listen()
                sizes.append(pair.resident())
                if len(sizes) % 100 == 0:  # not only when the hour is over
                    assert not any(map(tracebacks, pair.brokers)), list(map(tracebacks, pair.brokers))
        finally:
            for writer in writers:
                writer.ends = True
                writer.join()
        until(pair.are_at_one)
        for rows in pair.answers():
            for number, writer in enumerate(writers):
                assert rows[f"urn:last{number}"] >= writer.acknowledged > 0
        early = [max(some) for some in zip(*sizes[: len(sizes) // 3 + 1], strict=True)]
        updates = sum(writer.acknowledged for writer in writers)
        print(f"\n{engine}: {len(sizes)} faults, {updates} updates, MB {early} and in the end {sizes[-1]}")
        assert all(now < before + 50 for now, before in zip(sizes[-1], early, strict=True))
        for broker in pair.brokers:
            assert not tracebacks(broker), f"seed {SEED}"
        pair.leader.kill()
        RunningBroker.start("--data", str(disk / "data"), *settings, memory=False).stop()
        assert not leftovers(disk)
