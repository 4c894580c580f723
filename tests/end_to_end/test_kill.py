"""Acknowledged updates survive SIGKILL at any time.

`TRIPLEWIRE_KILLS` sets how often each broker is killed.
"""

from __future__ import annotations

import http.client
import os
import random
import threading
import time
import urllib.parse

import httpx
import pytest
from support.running import RunningBroker
from support.waiting import TIMEOUT_S, wait_until

pytestmark = pytest.mark.slow

KILLS = int(os.environ.get("TRIPLEWIRE_KILLS", "4"))
WRITERS = 3
# Small limits, so that kills interrupt segment rotation, snapshots, compaction and segment removal.
FREQUENT_MAINTENANCE = [
    "--set=journal.segment_bytes=20000",
    "--set=journal.snapshot_bytes=60000",
    "--set=journal.keep_bytes=30000",
    "--set=store.flush_s=0.2",
]
UPDATE = """PREFIX : <http://example.org/>
DELETE {{ :last{writer} :is ?old }} INSERT {{ :last{writer} :is {number} . :n{number} :a {number} ; :b {number} }}
WHERE {{ OPTIONAL {{ :last{writer} :is ?old }} }}"""


class Writer(threading.Thread):
    """Thread that sends numbered updates until the broker dies, and records the acknowledged ones."""

    def __init__(self, url, writer, first):
        super().__init__()
        self.address = urllib.parse.urlsplit(url).netloc
        self.writer, self.first = writer, first
        self.acknowledged = []

    def run(self):
        connection = http.client.HTTPConnection(self.address, timeout=TIMEOUT_S)
        number = self.first + self.writer
        try:
            while True:
                body = UPDATE.format(writer=self.writer, number=number)
                connection.request("POST", "/update", body.encode(), {"Content-Type": "application/sparql-update"})
                response = connection.getresponse()
                response.read()
                if response.status >= 300:
                    raise AssertionError(response.status)
                self.acknowledged.append(number)
                number += WRITERS
        except (OSError, http.client.HTTPException):
            connection.close()


def query_rows(broker, query):
    response = httpx.post(
        f"{broker.http}/query",
        data={"query": f"PREFIX : <http://example.org/> {query}"},
        headers={"Accept": "text/csv"},
    )
    response.raise_for_status()
    return [line.split(",") for line in response.text.split("\r\n")[1:-1]]


@pytest.mark.parametrize(
    "mode",
    [
        ["--set=store.engine=memory"],
        ["--set=store.engine=disk"],
        ["--set=store.engine=memory", "--set=journal.fsync=always"],
    ],
    ids=["memory", "disk", "memory-fsync"],
)
def test_acknowledged_updates_survive_a_kill(tmp_path, mode):
    rng = random.Random(str(mode))
    arguments = ["--data", str(tmp_path / "data"), *mode, *FREQUENT_MAINTENANCE]
    acknowledged: set[int] = set()
    latest = [0] * WRITERS
    first = 0
    for _ in range(KILLS):
        broker = RunningBroker.start(*arguments, memory=False)
        try:
            assert_updates_are_intact(broker, acknowledged, latest)
            writers = [Writer(broker.http, writer, first) for writer in range(WRITERS)]
            for writer in writers:
                writer.start()
            wait_until(lambda writers=writers: all(writer.acknowledged for writer in writers))
            time.sleep(rng.uniform(0.0, 0.8))
        finally:
            broker.kill()
        for number, writer in enumerate(writers):
            writer.join()
            acknowledged.update(writer.acknowledged)
            latest[number] = max([latest[number], *writer.acknowledged])
            first = max(first, *writer.acknowledged, 0) if writer.acknowledged else first
        first += 10 * WRITERS
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        assert_updates_are_intact(broker, acknowledged, latest)
        print(f"{KILLS} kills, {len(acknowledged)} acknowledged updates")
        assert len(acknowledged) > KILLS
    finally:
        broker.stop()


def assert_updates_are_intact(broker, acknowledged, latest):
    """Assert that every acknowledged update is stored, and that no update is stored in part."""
    stored = {int(row[0]): row[1] for row in query_rows(broker, "SELECT ?a ?b { ?n :a ?a . OPTIONAL { ?n :b ?b } }")}
    only_b = query_rows(broker, "SELECT ?b { ?n :b ?b FILTER NOT EXISTS { ?n :a ?a } }")
    assert not only_b
    assert all(str(a) == b for a, b in stored.items())
    assert acknowledged <= stored.keys()
    for writer, latest_acknowledged in enumerate(latest):
        values = [int(row[0]) for row in query_rows(broker, f"SELECT ?o {{ :last{writer} :is ?o }}")]
        assert len(values) <= 1
        assert not latest_acknowledged or values[0] >= latest_acknowledged
