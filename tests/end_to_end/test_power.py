"""A power loss discards unsynced data. With the default settings, nothing that was acknowledged is lost.

`tests/data_paths` checks this for each path that moves data, with a kill and a retry before the power loss.
"""

from __future__ import annotations

import re
import shutil
import sqlite3
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import httpx
import pyoxigraph
import pytest
from data_paths.rows.streams import create_event, read_replay_buffer
from data_paths.rows.streams import publish as publish_events
from data_paths.site import Site
from paho.mqtt import publish
from support.bundles import COUNTER, count_up, post_bundle, send_all, summarize
from support.faults import SingleConnectionClient
from support.following import rows
from support.power import PowerFailureSimulator
from support.requirements import not_permitted, program
from support.running import RunningBroker
from support.subscriber import Subscriber
from support.value_histories import HTTP, get_history, parse_rows, update
from support.waiting import wait_until

from triplewire.broker.journal.record import decode_record
from triplewire.broker.journal.recovery import recover
from triplewire.broker.journal.segment import SegmentReader, list_segment_start_sequences, segment_path

pytestmark = pytest.mark.slow

WRITERS = 3


class Writers:
    """Threads that insert `numbers` until none is left or the broker is gone, and record when each was acknowledged."""

    def __init__(self, broker, numbers):
        self.acknowledged = {}
        self._threads = [
            threading.Thread(target=self._write, args=(broker, numbers[first::WRITERS])) for first in range(WRITERS)
        ]
        for thread in self._threads:
            thread.start()

    def _write(self, broker, numbers):
        with suppress(httpx.TransportError), SingleConnectionClient(broker) as client:
            for number in numbers:
                assert client.insert(number, 600)
                self.acknowledged[number] = time.monotonic()

    def join(self):
        for thread in self._threads:
            thread.join()


def write_and_kill(folder, count, *settings):
    """Write `count` updates, wait for the broker to sync them by itself, then kill the broker amid further updates.

    Return the record of syncs, and the time at which each number was acknowledged.
    """
    folder.mkdir()
    power = PowerFailureSimulator(folder)
    broker = RunningBroker.start(
        "--data",
        str(folder / "data"),
        *(f"--set={setting}" for setting in settings),
        memory=False,
        env=power.env,
    )
    try:
        early = Writers(broker, range(count))
        early.join()
        assert len(early.acknowledged) == count
        with SingleConnectionClient(broker) as client:
            wait_until(lambda: client.health()["journal"]["unsynced_bytes"] == 0)
        late = Writers(broker, range(count, 1_000_000))
        wait_until(lambda: len(late.acknowledged) >= 100)
    finally:
        broker.kill()
    late.join()
    return power, early.acknowledged | late.acknowledged


def numbers(directory):
    """Recover a data directory and return the numbers that it contains."""
    store = pyoxigraph.Store()
    recover(directory, store)
    return {int(quad.subject.value.removeprefix("urn:n")) for quad in store}


def parse_number(text):
    return int(text.partition("urn:n")[2].partition(">")[0])


def test_update_is_acknowledged_only_after_its_journal_record_and_file_name_are_fsynced(tmp_path):
    power, acknowledged = write_and_kill(tmp_path / "one", 200, "journal.segment_bytes=50000")
    data = tmp_path / "one" / "data"
    assert len(list_segment_start_sequences(data)) > 1
    durable_at = {}
    for first in list_segment_start_sequences(data):
        path = segment_path(data, first)
        syncs = [(at, size) for at, synced, size, _ in power.syncs() if synced == str(path)]
        name_syncs = [at for at, _, _, names in power.syncs() if names and path.name in names]
        name_synced_at = min(name_syncs, default=float("inf"))  # the kill may interrupt the creation of a segment
        reader = SegmentReader(path)
        for frame in reader.iter_record_frames():
            end = reader.offset
            at = min((at for at, size in syncs if size >= end), default=float("inf"))
            durable_at[parse_number(decode_record(frame).inserted_nquads.decode())] = max(at, name_synced_at)
        reader.close()
    late = {number for number, at in acknowledged.items() if durable_at[number] > at}
    assert not late
    assert any(path == str(data.parent) and data.name in names for _, path, _, names in power.syncs())


@pytest.mark.parametrize("settings", [(), ("journal.fsync=interval",)], ids=["default", "interval"])
def test_synced_updates_survive_power_loss_at_any_byte(tmp_path, settings):
    """Snapshots are written and segments are removed during the run."""
    busy = ["journal.segment_bytes=100000", "journal.snapshot_bytes=200000", "journal.keep_bytes=100000"]
    count = 700
    power, acknowledged = write_and_kill(tmp_path / "one", count, *settings, *busy)
    data = tmp_path / "one" / "data"
    expected = set(range(count) if settings else acknowledged)
    last = segment_path(data, list_segment_start_sequences(data)[-1])
    synced = max((size for _, path, size, _ in power.syncs() if path == str(last)), default=0)
    unsynced = last.stat().st_size - synced
    for surviving_bytes in sorted({0, 1, unsynced, *range(0, unsynced, max(1, unsynced // 40))}):
        remains = power.lost(data, tmp_path / "left", surviving_bytes)
        assert expected <= numbers(remains), surviving_bytes
        power.forget(remains)
    broker = RunningBroker.start("--data", str(power.lost(data, tmp_path / "left", unsynced // 2)), memory=False)
    with SingleConnectionClient(broker) as client:
        assert expected <= client.numbers()
        assert client.insert(1_000_000)
    assert broker.stop() == 0


def test_acknowledged_mqtt_messages_survive_power_loss_and_are_applied_once(tmp_path, mosquitto):
    count = 3000
    power = PowerFailureSimulator(tmp_path)
    data = tmp_path / "data"
    settings = f"url=mqtt://127.0.0.1:{mosquitto.port}/a", "update=INSERT DATA { [] <urn:n> ?n }", "bindings=n=$body"
    arguments = [f"--set=inputs.numbers.{setting}" for setting in (*settings, "in_flight=20")]
    broker = RunningBroker.start("--data", str(data), *arguments, memory=False, env=power.env)
    try:
        wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
        messages = [("a", str(number), 1) for number in range(count)]
        publish.multiple(messages[: count // 2], hostname="127.0.0.1", port=mosquitto.port)
        wait_until(lambda: mosquitto.log.read_text().count("Received PUBACK") >= 100)
    finally:
        broker.kill()
    publish.multiple(messages[count // 2 :], hostname="127.0.0.1", port=mosquitto.port)
    remains = power.lost(data, tmp_path / "left")
    shutil.copytree(data / "inputs", remains / "inputs", dirs_exist_ok=True)  # The hook cannot see SQLite's syncs.
    broker = RunningBroker.start("--data", str(remains), *arguments, memory=False)

    def read_numbers():
        response = httpx.get(f"{broker.http}/query", params={"query": "SELECT ?n { [] <urn:n> ?n }"})
        return sorted(int(row["n"]["value"]) for row in response.json()["results"]["bindings"])

    try:
        wait_until(lambda: count - 1 in read_numbers(), 120)
        assert read_numbers() == list(range(count))
    finally:
        broker.stop()


@pytest.mark.parametrize(("settings", "is_synced"), [((), True), (("journal.fsync=interval",), False)])
def test_key_of_a_message_is_synced_before_its_update(tmp_path, mosquitto, settings, is_synced):
    """Otherwise the update could survive without its key, and the redelivered message would be applied again."""
    trace = tmp_path / "trace"
    section = f"url=mqtt://127.0.0.1:{mosquitto.port}/a", "update=INSERT DATA { [] <urn:n> ?n }", "bindings=n=$body"
    options = [f"--set={setting}" for setting in (*settings, *(f"inputs.numbers.{each}" for each in section))]
    broker = RunningBroker.start("--data", str(tmp_path / "data"), *options, memory=False)
    command = [program("strace"), "-fy", "-e", "trace=write,fsync,fdatasync", "-o", trace, f"-p{broker.process.pid}"]
    try:
        wait_until(lambda: "SUBACK" in mosquitto.log.read_text())
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as tracer:
            try:
                if "attached" not in tracer.stderr.readline():
                    not_permitted("tracing a process")
                publish.single("a", "1", qos=1, hostname="127.0.0.1", port=mosquitto.port)
                wait_until(lambda: "Received PUBACK" in mosquitto.log.read_text())
            finally:
                tracer.terminate()
                tracer.communicate()
    finally:
        broker.stop()
    calls_before_record, record, _ = trace.read_text().partition(".twj>, ")
    assert record
    assert bool(re.search(r"sync\(\d+<.*numbers\.db", calls_before_record)) == is_synced


# --- a disk that stalls, or on which a kill prevents a sync -----------------------------------------------------------

HISTORY = ("history.a.query=SELECT * { ?s <urn:n> ?n }", "history.a.key=s", "history.a.value=n")
KILLED_AFTER_STATEMENT = """
import os, pathlib, sys
from triplewire.broker.runtime.guarded_database import GuardedDatabase
from triplewire.broker.runtime.sqlite import connect_exclusively

database = GuardedDatabase(pathlib.Path(sys.argv[1]), lambda: connect_exclusively(sys.argv[1], sys, 0))
database.execute("PRAGMA synchronous = NORMAL")
database.execute(sys.argv[2])
os._exit(0)
"""


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path, None) as site:
        site.simulate_disk()
        yield site


@pytest.fixture
def pool():
    with ThreadPoolExecutor(1) as pool:
        yield pool


def test_followers_and_histories_get_no_record_that_a_power_loss_takes_back(site, pool):
    leader = site.start_broker(*HISTORY, "journal.heartbeat_s=0.05", "limits.query_s=2")
    update(leader, "INSERT DATA { <urn:a> <urn:n> 1 }")
    follower = site.adopt(RunningBroker.start(f"--set=follow.url={leader.http}"))
    with site.disk.stall("*.twj"):
        pool.submit(update, leader, "INSERT DATA { <urn:b> <urn:n> 2 }")
        site.disk.wait_until_stalled()
        assert rows(leader, "SELECT ?n { ?s <urn:n> ?n }") == ["1", "2"]
        # This read asks the history to store its points now, and waits for that in vain, through many heartbeats.
        assert HTTP.get(f"{leader.http}/history/a").is_server_error
        assert rows(follower, "SELECT ?n { ?s <urn:n> ?n }") == ["1"]
        site.lose_power([leader], ["data"])
    leader = site.start_broker(*HISTORY)
    assert [value for *_, value in parse_rows(get_history(leader, "a"))] == ["1"]


def test_bundle_is_neither_answered_nor_notified_before_its_sync(site, pool):
    broker = site.start_broker()
    post_bundle(f"{broker.http}/update", "first", [count_up("a")])
    with Subscriber(broker.ws) as subscriber:
        subscriber.subscribe(COUNTER)
        with site.disk.stall("*.twj"):
            response = pool.submit(post_bundle, f"{broker.http}/update", "b", [count_up("a"), count_up("a"), "wrong"])
            site.disk.wait_until_stalled()
            with pytest.raises(TimeoutError):
                subscriber.hear(0.2)
            assert not response.done()
        assert summarize(response.result())[0] == 1
        assert subscriber.notification()["sequence"] == 1


def test_bundle_that_fails_in_the_middle_is_applied_once_across_a_kill_and_a_power_loss(site):
    texts = [count_up("a")] * 20 + ["wrong"] + [count_up("a")] * 9
    broker = site.start_broker()
    post_bundle(f"{broker.http}/update", "first", [count_up("a")])
    site.disk.kill_before_sync("*.twj")
    with pytest.raises(httpx.TransportError):
        post_bundle(f"{broker.http}/update", "b", texts)
    wait_until(lambda: not broker.alive)
    broker = site.start_broker()
    outcomes = send_all(f"{broker.http}/update", "b", texts)
    assert outcomes[0]["replayed"]
    assert summarize(outcomes) == [1] * 20 + [400] + [1] * 9
    site.lose_power([broker], ["data"])
    assert rows(site.start_broker(), COUNTER) == ["30"]


def test_transaction_whose_sync_a_kill_has_prevented_is_synced_when_its_file_is_opened(site):
    """The broker may confirm a retry because of what it reads there."""
    path = site.folder / "data" / "state.db"
    path.parent.mkdir()
    for statement in ("CREATE TABLE confirmed (n)", "SELECT * FROM confirmed"):
        subprocess.run([sys.executable, "-c", KILLED_AFTER_STATEMENT, path, statement], env=site.env, check=True)
    site.lose_power([], ["data"])
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("SELECT * FROM confirmed")


def test_stream_shows_and_confirms_an_event_only_after_its_sync(site, pool):
    broker = site.start_broker("streams.events.keep=true")
    with site.disk.stall("*.items"):
        response = pool.submit(publish_events, broker, [create_event(1)])
        site.disk.wait_until_stalled()
        assert not read_replay_buffer(broker, "events")
        assert not response.done()
    assert response.result().is_success
    wait_until(lambda: [event.event_id for event in read_replay_buffer(broker, "events")] == ["e1"])


def test_log_file_on_a_stalling_disk_holds_up_no_client(site):
    broker = site.start_broker("log.level=DEBUG")
    with site.disk.stall("stderr"):
        update(broker, "INSERT DATA { <urn:a> <urn:n> 1 }")
        site.disk.wait_until_stalled()
        update(broker, "INSERT DATA { <urn:a> <urn:n> 2 }")
        assert rows(broker, "SELECT ?n { ?s <urn:n> ?n }") == ["1", "2"]
    wait_until(lambda: broker.log.count("update ok") == 2)
