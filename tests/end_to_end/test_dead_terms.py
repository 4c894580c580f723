"""A broker with the disk engine gives back the room of deleted terms by itself, also across kills and a full disk."""

from __future__ import annotations

import contextlib
import hashlib

import httpx
import pytest
from support.disk_copies import assert_continued, list_disk_options, read_store
from support.faults import fill_disk, logged_tracebacks, small_disk
from support.following import rows
from support.running import RunningBroker
from support.simulated_disk import SimulatedDisk
from support.value_histories import HTTP, read_health, update
from support.waiting import wait_until

from triplewire.broker.dataset.disk.store_files import measure_tables

pytestmark = pytest.mark.slow

ROUND_BYTES = 1_000_000
OBSERVATIONS = "SELECT ?s { GRAPH <urn:g> { ?s <urn:text> ?text } }"


@pytest.fixture
def start():
    with contextlib.ExitStack() as stack:

        def start_broker(directory, *settings, env=None):
            options = [f"--set={setting}" for setting in ("store.flush_s=0.5", *settings)]
            broker = RunningBroker.start(*list_disk_options(directory), *options, memory=False, env=env)
            stack.callback(broker.kill)
            return broker

        yield start_broker


def make_text(number, index, size=ROUND_BYTES // 200):
    return hashlib.shake_128(b"%d %d" % (number, index)).hexdigest(size // 2)


def list_iris(number):
    return [f"urn:observation:{make_text(number, -index - 1, 60)}" for index in range(200)]


def replace_observations(broker, number):
    triples = " ".join(f'<{iri}> <urn:text> "{make_text(number, n)}" .' for n, iri in enumerate(list_iris(number)))
    headers = {"Content-Type": "application/n-triples"}
    body = triples.replace(" . ", " .\n")
    HTTP.put(f"{broker.http}/rdf-graph-store?graph=urn:g", content=body, headers=headers).raise_for_status()


def has_observations(broker, number):
    return sorted(row.strip("<>") for row in rows(broker, OBSERVATIONS)) == sorted(list_iris(number))


def has_first_terms(store):
    content = read_store(store)
    return any(text[10:40].encode() in content for n in range(20) for text in (make_text(0, n), list_iris(0)[n][10:]))


def wait_for_rewrite(broker):
    """Wait until the dead terms take too little room for another rewrite."""
    wait_until(lambda: read_health(broker)["dataset"]["dead_bytes"] < 5 * ROUND_BYTES, message=lambda: broker.log)


@pytest.mark.parametrize("isolation", ["process", "thread"])
def test_leader_and_follower_level_off_while_they_serve(tmp_path, start, isolation):
    """Inference, a trigger and a history read the store too, and must not keep its old files open."""
    settings = (
        f"scheduler.reader_isolation={isolation}",
        "inference.rules=rdfs-plus",
        "triggers.t.update=INSERT { ?s <urn:seen> true } WHERE { ?s <urn:round> ?n }",
        "history.h.query=SELECT ?s ?n { ?s <urn:round> ?n }",
        "history.h.key=s",
        "history.h.value=n",
    )
    leader = start(tmp_path / "leader", *settings)
    follower = start(tmp_path / "follower", f"follow.url={leader.http}", settings[0])
    stores = tmp_path / "leader/store", tmp_path / "follower/journal-copy/store"
    for number in range(16):
        replace_observations(leader, number)
        update(leader, f"INSERT DATA {{ <urn:round{number}> <urn:round> {number} }}")
        assert has_observations(leader, number)
        if number == 0:
            wait_until(lambda: all(map(has_first_terms, stores)))
        if number % 8 == 7:
            wait_until(lambda number=number: has_observations(follower, number))
            for broker, store in zip((leader, follower), stores, strict=True):
                wait_for_rewrite(broker)
                assert measure_tables(store) < 8 * ROUND_BYTES
    assert not any(map(has_first_terms, stores))
    assert len(rows(leader, "SELECT ?s { ?s <urn:seen> true }")) == 16
    for broker in leader, follower:
        assert read_health(broker)["dataset"]["failures"] == 0
        assert not logged_tracebacks(broker)
    follower.kill()
    follower = start(tmp_path / "follower", f"follow.url={leader.http}")
    assert_continued(follower)
    assert has_observations(follower, 15)


@pytest.mark.parametrize(
    ("is_follower", "sync", "loses_power"),
    [
        (True, "*/store/moving", False),  # CURRENT has just left.
        (False, "*/store/moving", False),
        (False, "*/store/moving", True),
        (True, "*/store/moving", True),
        (False, "*/store/draft-*/store/IDENTITY", False),  # The draft is complete.
        (True, "*/store/draft-*/store/IDENTITY", True),
        (False, "*/data/store/OPTIONS-*", False),  # The new files are being opened.
        (False, "*/data/store/OPTIONS-*", True),
        (True, "*/journal-copy/store/OPTIONS-*", True),
    ],
)
def test_kill_during_the_exchange_of_the_files_loses_nothing(tmp_path, start, is_follower, sync, loses_power):
    disk = SimulatedDisk(tmp_path)
    leader = start(tmp_path / "leader") if is_follower else None
    settings = [f"follow.url={leader.http}"] if is_follower else []
    broker = start(tmp_path / "data", *settings, env=disk.env)
    for number in range(5):  # just too few for a rewrite
        replace_observations(leader or broker, number)
    disk.kill_before_sync(sync)
    with contextlib.suppress(httpx.TransportError):
        replace_observations(leader or broker, 5)
    wait_until(lambda: not broker.alive, message=lambda: broker.log)
    if loses_power:
        disk.lose_power("data")
    broker = start(tmp_path / "data", *settings)
    assert "rebuilding" not in broker.log
    assert has_observations(broker, 5)
    for number in range(6, 12):
        replace_observations(leader or broker, number)
    wait_until(lambda: has_observations(broker, 11))
    wait_for_rewrite(broker)
    assert read_health(broker)["status"] == "ok"
    assert not [*tmp_path.glob("data/**/store/moving"), *tmp_path.glob("data/**/store/replaced")]


def test_follower_counts_the_terms_that_it_deletes_while_it_catches_up(tmp_path, start):
    leader = start(tmp_path / "leader")
    replace_observations(leader, 0)
    start(tmp_path / "data", f"follow.url={leader.http}").stop()
    for number in range(1, 8):
        replace_observations(leader, number)
    start(tmp_path / "data", f"follow.url={leader.http}")
    wait_until(lambda: not has_first_terms(tmp_path / "data/journal-copy/store"))


def test_broker_on_kafka_continues_from_its_rewritten_files(tmp_path, start, kafka):
    settings = f"journal.kafka={kafka.address}", f"journal.topic={tmp_path.name}"
    broker = start(tmp_path, *settings)
    for number in range(7):
        replace_observations(broker, number)
    wait_for_rewrite(broker)
    assert not has_first_terms(tmp_path / "journal-copy/store")
    replace_observations(broker, 7)
    broker.kill()
    broker = start(tmp_path, *settings)
    assert "continued from" in broker.log
    assert has_observations(broker, 7)


def test_rewrite_waits_for_room_and_leaves_the_rest_to_updates(tmp_path, start):
    with small_disk(tmp_path / "disk", 64) as disk:
        broker = start(disk / "data")
        for number in range(5):
            replace_observations(broker, number)
        # A flush or a snapshot that is still under way would take or free space after the disk has been filled.
        broker.stop()
        broker = start(disk / "data")
        filler = fill_disk(disk, left=3 * ROUND_BYTES)
        update(broker, "DROP ALL")
        wait_until(lambda: "rewrites" in read_health(broker)["problems"])
        update(broker, "INSERT DATA { <urn:a> <urn:b> 1 }")
        filler.unlink()
        wait_for_rewrite(broker)
        assert not has_first_terms(disk / "data/store")
        assert len(rows(broker, "SELECT * { ?s ?p ?o }")) == 1
        broker.kill()
