"""During large writes, clients see whole states, and never an older one after any of them has seen a newer one."""

from __future__ import annotations

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from support.running import RunningBroker
from support.subscriber import Subscriber, values
from support.validation import SENSOR_SHAPE, write_shapes
from support.waiting import wait_until

pytestmark = pytest.mark.slow

SIZE = 26_000  # replacing these overflows the backlog of a reader process
EDITIONS = "SELECT ?edition (COUNT(*) AS ?count) { ?s <urn:edition> ?edition } GROUP BY ?edition"
# While the core does not hold the store lock, the broker's own process answers this query.
ONE_EDITION = "SELECT ?edition { <urn:s0> <urn:edition> ?edition }"
INVALID_SENSOR = "<urn:new> a <http://example.org/Sensor> ."


class Witness:
    """The newest edition that a client of one broker has seen."""

    def __init__(self):
        self.newest = 0
        self._lock = threading.Lock()

    def record(self, edition):
        with self._lock:
            self.newest = max(self.newest, edition)

    def query(self, broker, text):
        known = self.newest
        response = httpx.get(f"{broker.http}/query", params={"query": text}, timeout=120)
        rows = values(response.raise_for_status().json())
        self.record(edition := read_edition(rows))
        assert edition >= known
        return edition

    def keep_querying(self, broker, text, stop):
        with contextlib.suppress(httpx.TransportError):  # the broker is killed at the end
            while not stop.wait(0.02):
                self.query(broker, text)

    def keep_listening(self, broker, subscriber, last_edition):
        edition = 0
        while edition < last_edition:
            edition = read_edition(values(subscriber.hear(120)["notification"]["addedResults"]))
            self.record(edition)
            self.query(broker, EDITIONS)


def read_edition(rows):
    (row,) = rows
    assert int(row.get("count", SIZE)) == SIZE
    assert int(row["edition"]) % 2 == 0, "the odd editions are refused"
    return int(row["edition"])


def put(broker, edition, end=""):
    body = "".join(f"<urn:s{number}> <urn:edition> {edition} .\n" for number in range(SIZE)) + end
    url = f"{broker.http}/rdf-graph-store?default"
    return httpx.put(url, content=body, headers={"Content-Type": "text/turtle"}, timeout=120).status_code


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_states_are_whole_and_in_order_through_failures_and_a_kill(tmp_path, engine):
    shapes = f"--set=validation.shapes={write_shapes(tmp_path, SENSOR_SHAPE)}"
    arguments = [f"--data={tmp_path}/data", f"--set=store.engine={engine}", shapes, "--set=validation.refuse=true"]
    stop = threading.Event()
    with contextlib.ExitStack() as stack:
        pool = stack.enter_context(ThreadPoolExecutor(8))
        leader = RunningBroker.start(*arguments, memory=False)
        stack.callback(leader.stop)
        assert put(leader, 0) == 204
        witnesses = {leader.http: (leader, Witness())}
        if engine == "memory":
            follower = RunningBroker.start("--follow", leader.http, shapes, memory=False)
            stack.callback(follower.stop)
            witnesses[follower.http] = follower, Witness()
        stack.callback(stop.set)
        readers, listeners = [], []
        for broker, witness in witnesses.values():
            subscriber = stack.enter_context(Subscriber(broker.ws))
            subscriber.subscribe(EDITIONS)
            listeners.append(pool.submit(witness.keep_listening, broker, subscriber, 4))
            readers += [pool.submit(witness.keep_querying, broker, text, stop) for text in (EDITIONS, ONE_EDITION)]
        _, witness = witnesses[leader.http]

        for edition, end, status in [(1, "<urn:broken", 400), (2, "", 204), (3, INVALID_SENSOR, 422), (4, "", 204)]:
            assert put(leader, edition, end) == status
            assert witness.query(leader, EDITIONS) == edition - edition % 2
        for listener in listeners:
            listener.result(120)

        # The kill comes as soon as a client has seen the edition, which is usually before the write's response.
        pool.submit(put, leader, 6)
        wait_until(lambda: witness.newest == 6, timeout_s=120)
        leader.kill()
        stop.set()
        for reader in readers:
            reader.result(120)
        restarted = RunningBroker.start(*arguments, memory=False)
        stack.callback(restarted.stop)
        assert witness.query(restarted, EDITIONS) == 6
