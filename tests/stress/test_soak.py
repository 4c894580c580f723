"""A leader and its follower go through random faults while clients write and subscribe.

TRIPLEWIRE_SOAK_S sets the duration for each store engine.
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
from support.faults import (
    SingleConnectionClient,
    fill_disk,
    find_leftover_files,
    limit_file_descriptors,
    logged_tracebacks,
    small_disk,
)
from support.running import RunningBroker
from support.subscriber import AccumulatedResults, Subscriber, bag
from support.waiting import wait_until

pytestmark = pytest.mark.soak

SECONDS = float(os.environ.get("TRIPLEWIRE_SOAK_S", "3"))
SEED = int(os.environ.get("TRIPLEWIRE_SOAK_SEED", "0")) or random.randrange(1, 1 << 30)
WRITERS, SUBJECTS_PER_WRITER = 2, 300
TIMEOUT_S = 60  # the machine itself may pause
PAGE_BYTES = resource.getpagesize()
JOURNAL_SETTINGS = ["segment_bytes=300000", "snapshot_bytes=1000000", "keep_bytes=500000", "fsync_s=0.5"]
QUERY = "SELECT ?s ?o { ?s <urn:is> ?o }"
UPDATE = """DELETE {{ ?s <urn:is> ?old }} INSERT {{ ?s <urn:is> {number} }}
WHERE {{ VALUES ?s {{ <urn:last{writer}> <urn:w{writer}n{place}> }} OPTIONAL {{ ?s <urn:is> ?old }} }}"""


class Writer(threading.Thread):
    """Thread that replaces values until it is stopped. `acknowledged` is the last number that the broker accepted."""

    def __init__(self, broker, writer):
        super().__init__()
        self.acknowledged, self.refused, self.should_stop = 0, 0, False
        self._client, self._writer = SingleConnectionClient(broker, TIMEOUT_S), writer

    def run(self):
        number = 0
        with self._client as client:
            while not self.should_stop:
                number += 1
                text = UPDATE.format(writer=self._writer, number=number, place=number % SUBJECTS_PER_WRITER)
                if client.update(text).is_success:
                    self.acknowledged = number
                else:
                    self.refused += 1
                time.sleep(0.01)


@contextmanager
def paused(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextmanager
def filled_disk(disk):
    filler = fill_disk(disk)
    try:
        yield
    finally:
        filler.unlink()


class LeaderAndFollower:
    """Leader and follower, each with an HTTP client and a subscriber."""

    def __init__(self, disk, settings):
        self._stack = ExitStack()
        self.disk = disk
        self.leader = RunningBroker.start("--data", str(disk / "data"), *settings, memory=False)
        self.follower = RunningBroker.start("--follow", self.leader.http, memory=False)
        self.brokers = (self.leader, self.follower)
        self.clients = [self._stack.enter_context(SingleConnectionClient(broker, TIMEOUT_S)) for broker in self.brokers]
        self.subscribers = [
            self._stack.enter_context(Subscriber(broker.ws, ping_interval=None)) for broker in self.brokers
        ]
        self.tracked_results = [AccumulatedResults() for _ in self.subscribers]
        for subscriber, tracked in zip(self.subscribers, self.tracked_results, strict=True):
            tracked.hear(subscriber.subscribe(QUERY))

    def faults(self):
        """Return a context manager for each possible fault."""
        pids = [broker.process.pid for broker in self.brokers]
        return [filled_disk(self.disk), *map(limit_file_descriptors, pids), *map(paused, pids)]

    def is_healthy(self):
        """Check that both brokers report status `ok`, serve requests and accept new connections."""
        if any(client.health()["status"] != "ok" for client in self.clients):
            return False
        assert self.clients[0].update("INSERT DATA { <urn:a> <urn:b> 1 }").is_success
        return all(httpx.get(f"{entry.http}/query", params={"query": "ASK {}"}).is_success for entry in self.brokers)

    def problems(self):
        return [client.health()["problems"] for client in self.clients]

    def is_in_sync(self):
        """Check whether the follower has reached the leader's last sequence number."""
        leader, follower = (client.health() for client in self.clients)
        return follower["following"]["sequence"] == leader["journal"]["last_sequence"]

    def apply_notifications(self):
        """Apply the notifications that have arrived so far."""
        for subscriber, tracked in zip(self.subscribers, self.tracked_results, strict=True):
            for message in subscriber.all_so_far():
                tracked.hear(message["notification"])

    def checked_results(self):
        """Yield each broker's query results, after asserting that its subscriber has the same rows."""
        self.apply_notifications()
        for broker, tracked in zip(self.brokers, self.tracked_results, strict=True):
            results = httpx.get(f"{broker.http}/query", params={"query": QUERY}).json()
            assert tracked.rows == bag(results), f"seed {SEED}"
            yield {row["s"]["value"]: int(row["o"]["value"]) for row in results["results"]["bindings"]}

    def resident_mb(self):
        """Return the resident memory of both brokers in MB."""
        files = [Path(f"/proc/{broker.process.pid}/statm") for broker in self.brokers]
        return [int(file.read_text().split()[1]) * PAGE_BYTES / 1e6 for file in files]

    def close(self):
        self._stack.close()
        for broker in self.brokers:
            if broker.alive:
                broker.kill()


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_leader_and_follower_recover_from_random_faults_without_loss(tmp_path, engine):
    rng = random.Random(SEED)
    settings = [f"--set=journal.{entry}" for entry in JOURNAL_SETTINGS] + [f"--set=store.engine={engine}"]
    with small_disk(tmp_path / "disk", 128) as disk, closing(LeaderAndFollower(disk, settings)) as pair:
        writers = [Writer(pair.leader, number) for number in range(WRITERS)]
        for writer in writers:
            writer.start()
        try:
            deadline, sizes = time.monotonic() + SECONDS, []
            while time.monotonic() < deadline:
                fault = rng.choice(pair.faults())
                with fault:
                    time.sleep(rng.uniform(0.2, 1.5))
                recovery_started_at = time.monotonic()
                wait_until(pair.is_healthy, message=lambda: f"seed {SEED}: {pair.problems()}")
                took_s = time.monotonic() - recovery_started_at
                print(f"healthy {took_s:.1f} s after {fault.gen.__name__}")
                pair.apply_notifications()
                sizes.append(pair.resident_mb())
                if len(sizes) % 100 == 0:  # fail early in a long run
                    assert not any(map(logged_tracebacks, pair.brokers)), list(map(logged_tracebacks, pair.brokers))
        finally:
            for writer in writers:
                writer.should_stop = True
                writer.join()
        wait_until(pair.is_in_sync)
        for rows in pair.checked_results():
            for number, writer in enumerate(writers):
                assert rows[f"urn:last{number}"] >= writer.acknowledged > 0
        early = [max(samples) for samples in zip(*sizes[: len(sizes) // 3 + 1], strict=True)]
        updates = sum(writer.acknowledged for writer in writers)
        print(f"\n{engine}: {len(sizes)} faults, {updates} updates, MB {early} and in the end {sizes[-1]}")
        assert all(now < before + 50 for now, before in zip(sizes[-1], early, strict=True))
        for broker in pair.brokers:
            assert not logged_tracebacks(broker), f"seed {SEED}"
        pair.leader.kill()
        RunningBroker.start("--data", str(disk / "data"), *settings, memory=False).stop()
        assert not find_leftover_files(disk)
