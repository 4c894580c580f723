"""Triggers with UUID() leave exactly one result for each solution, whenever the writer is killed.

Each round breaks and repairs some of many machines in one update, and makes some inspections due a moment later. The
runs for those solutions take many records, and the kill comes at a random moment among them. The model only counts how
often each machine has gone from working to broken.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections import Counter
from itertools import count
from random import Random

import httpx
import pytest
from support.examples import examples
from support.following import PREFIX
from support.running import RunningBroker, free_port
from support.sharing import SharedDatasetCluster, send_update
from support.waiting import wait_until

pytestmark = pytest.mark.slow

MACHINES = [f"m{number}" for number in range(1500)]
TRIGGERS = {
    "ticket": "INSERT { ?id :ticketFor ?m } WHERE { ?m :state 'broken' BIND(UUID() AS ?id) }",
    "visit": "INSERT { ?id :visitFor ?m } WHERE { ?m :due ?t FILTER(?t <= NOW()) BIND(UUID() AS ?id) }",
}
SETTINGS = [f"triggers.{name}.update={PREFIX} {update}" for name, update in TRIGGERS.items()]
RESULTS = "SELECT ?m (COUNT(*) AS ?n) { ?id :ticketFor|:visitFor ?m } GROUP BY ?m"


class SingleBroker:
    """A leader that starts again after each kill, and its follower."""

    def __init__(self, directory):
        settings = [*SETTINGS, f"http.port={free_port()}", "journal.snapshot_bytes=200000"]
        self._arguments = ["--data", str(directory), *(f"--set={setting}" for setting in settings)]
        self.brokers = [RunningBroker.start(*self._arguments, memory=False)]
        self.brokers.append(RunningBroker.start("--follow", self.writer().http, memory=False))

    def writer(self):
        return self.brokers[0]

    def replace_writer(self):
        self.writer().kill()
        self.brokers[0] = RunningBroker.start(*self._arguments, memory=False)

    def stop(self):
        for broker in self.brokers:
            if broker.alive:
                broker.kill()


class BrokersOnKafka(SharedDatasetCluster):
    """Two brokers, of which a new one replaces each that is killed."""

    def replace_writer(self):
        self.kill(self.writer())
        self.start()


@pytest.mark.parametrize("seed", range(examples(3)))
@pytest.mark.hypothesis
@pytest.mark.timeout(300)
def test_each_solution_has_one_result_after_kills_of_a_single_broker(seed, tmp_path):
    deployment = SingleBroker(tmp_path)
    try:
        run_rounds(deployment, Random(seed), 5)
    finally:
        deployment.stop()


@pytest.mark.timeout(600)
def test_each_solution_has_one_result_after_takeovers_on_kafka(kafka):
    deployment = BrokersOnKafka(kafka, *SETTINGS)
    try:
        deployment.start(2)
        run_rounds(deployment, Random(0), 3)
    finally:
        deployment.stop()


def run_rounds(deployment, rng, round_count):
    broken, expected, inspections = set(), Counter(), count()
    for number in range(round_count):
        now_broken = set(rng.sample(MACHINES, len(MACHINES) // 2))
        due = [f"inspection{next(inspections)}" for _ in range(5)]
        update = build_update(broken - now_broken, now_broken - broken, due)
        expected.update([*(now_broken - broken), *due])
        broken = now_broken
        key = {"Idempotency-Key": f"round-{number}"}
        sender = threading.Thread(target=try_update, args=(deployment.writer(), update, key))
        sender.start()
        time.sleep(rng.uniform(0.02, 0.3))
        deployment.replace_writer()
        sender.join()
        wait_until(lambda update=update, key=key: try_update(deployment.writer(), update, key), 120)
        for broker in deployment.brokers:
            wait_until(lambda broker=broker: count_results(broker) >= expected, 120)
        wait_until(lambda: not read_health(deployment.writer())["triggers"]["waiting"])
        for broker in deployment.brokers:
            assert count_results(broker) == expected


def build_update(repaired, failed, due):
    def format_states(names):
        return " ".join(f":{name} :state 'broken' ." for name in sorted(names))

    deadlines = " ".join(f":{name} :due ?t ." for name in due)
    return f"""DELETE DATA {{ {format_states(repaired)} }} ; INSERT DATA {{ {format_states(failed)} }} ;
        INSERT {{ {deadlines} }} WHERE {{ BIND(NOW() + "PT0.3S"^^xsd:dayTimeDuration AS ?t) }}"""


def try_update(broker, update, headers):
    with contextlib.suppress(httpx.TransportError):
        return send_update(broker, update, headers).is_success
    return False


def read_health(broker):
    return httpx.get(f"{broker.http}/health").json()


def count_results(broker):
    response = httpx.get(f"{broker.http}/query", params={"query": PREFIX + RESULTS})
    rows = response.json()["results"]["bindings"] if response.is_success else []
    return Counter({row["m"]["value"].rpartition("/")[2]: int(row["n"]["value"]) for row in rows})
