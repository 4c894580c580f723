"""Tests that every kind of broker stops on SIGTERM while updates arrive, and that SIGHUP never ends a server."""

from __future__ import annotations

import contextlib
import itertools
import signal
import subprocess
import sys
import threading
from pathlib import Path

import httpx
import pytest
from support.following import PREFIX, rows, wait_until_caught_up
from support.running import RunningBroker, RunningOxigraph
from support.sharing import SharedDatasetCluster
from support.subscriber import Subscriber
from support.value_histories import history_arguments
from support.waiting import wait_until

HISTORY = history_arguments("numbers", "SELECT ?s ?v { ?s :n ?v }")
NUMBERS = itertools.count()


@contextlib.contextmanager
def sending_updates(*brokers):
    """Insert numbers at each broker from two threads during the block, and yield the list of acknowledged ones."""
    acknowledged = []
    is_over = threading.Event()

    def send(broker):
        with httpx.Client(base_url=broker.http) as http:
            for number in itertools.islice(NUMBERS, 100_000):
                update = f"{PREFIX} INSERT DATA {{ :s{number} :n {number} }}"
                with contextlib.suppress(httpx.TransportError):
                    if http.post("/update", data={"update": update}).is_success:
                        acknowledged.append(str(number))
                if is_over.wait(0.001):
                    return

    threads = [threading.Thread(target=send, args=(broker,)) for broker in 2 * brokers]
    for thread in threads:
        thread.start()
    try:
        wait_until(lambda: len(acknowledged) > 50, 90)
        yield acknowledged
    finally:
        is_over.set()
        for thread in threads:
            thread.join()


def stop_with_subscriber(broker):
    with Subscriber(broker.ws) as subscriber:
        subscriber.subscribe(f"{PREFIX} SELECT (COUNT(*) AS ?count) {{ ?s :n ?n }}")
        assert broker.stop(60) == 0


@contextlib.contextmanager
def running(*arguments):
    broker = RunningBroker.start(*arguments, memory=False)
    try:
        yield broker
    finally:
        broker.stop()


@pytest.mark.slow
def test_follower_stops_while_updates_arrive(tmp_path):
    with running("--data", str(tmp_path)) as leader, running("--follow", leader.http) as follower:
        wait_until_caught_up(leader, follower)
        with sending_updates(leader, follower) as acknowledged:
            stop_with_subscriber(follower)
        assert set(acknowledged) <= set(rows(leader, "SELECT ?n { ?s :n ?n }"))


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["store.engine=memory", "store.engine=disk", "journal.fsync=always"])
def test_leader_stops_while_updates_arrive_and_keeps_the_acknowledged_ones(tmp_path, setting):
    arguments = ("--data", str(tmp_path), f"--set={setting}", *HISTORY)
    with (
        running(*arguments) as leader,
        running("--follow", leader.http) as follower,
        sending_updates(leader, follower) as acknowledged,
    ):
        stop_with_subscriber(leader)
        assert follower.stop(60) == 0
    with running(*arguments) as leader:
        assert set(acknowledged) <= set(rows(leader, "SELECT ?n { ?s :n ?n }"))


@pytest.mark.slow
def test_broker_with_remote_store_stops_while_updates_arrive():
    oxigraph = RunningOxigraph.start()
    endpoints = (f"--set=store.query_endpoint={oxigraph.query}", f"--set=store.update_endpoint={oxigraph.update}")
    try:
        with running(*endpoints) as broker, sending_updates(broker):
            stop_with_subscriber(broker)
    finally:
        oxigraph.stop()


@pytest.mark.slow
def test_replica_and_writer_on_kafka_stop_while_updates_arrive(kafka):
    cluster = SharedDatasetCluster(kafka)
    try:
        cluster.start(3)
        writer = cluster.writer()
        replica, survivor = (broker for broker in cluster.brokers if broker is not writer)
        with sending_updates(*cluster.brokers) as acknowledged:
            stop_with_subscriber(replica)
            stop_with_subscriber(writer)
        wait_until(lambda: set(acknowledged) <= set(rows(survivor, "SELECT ?n { ?s :n ?n }")), 90)
    finally:
        cluster.stop()


def is_sighup_blocked_or_caught(pid):
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return (int(status["SigBlk"], 16) | int(status["SigCgt"], 16)) & 1 << signal.SIGHUP - 1


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize(
    "command", ["serve --http-port=0 --ws-port=0 --stream-port=0", "tracker --port=0"], ids=["broker", "tracker"]
)
def test_sighup_at_any_time_of_the_start_does_not_end_the_server(command):
    arguments = [sys.executable, "-P", "-m", "triplewire.clients", *command.split()]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True) as process:
        reader = threading.Thread(target=lambda: "ready\n" in iter(process.stdout.readline, ""))
        try:
            reader.start()
            wait_until(lambda: is_sighup_blocked_or_caught(process.pid))
            signal_count = 0
            while reader.is_alive():
                process.send_signal(signal.SIGHUP)
                signal_count += 1
                reader.join(0.01)
            assert signal_count > 1
            process.send_signal(signal.SIGTERM)
            assert process.wait(60) == 0
        finally:
            process.kill()
            reader.join()
