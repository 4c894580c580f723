"""A broker on a real Kafka continues from its files if the topic proves them, and else rebuilds them."""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.cluster_clients import PERMISSIONS, log_in, register
from support.disk_copies import (
    assert_continued,
    assert_rebuilt,
    pretend_reboot,
    read_aside_dataset,
    read_marked_sequence,
)
from support.faults import fill_disk, small_disk
from support.following import dataset, following, rows, update
from support.kafka_topics import administer, delete_records
from support.sharing import FailoverSubscription, send_update, wait_for_same_dataset
from support.value_histories import VALUES, read_points, set_value
from support.waiting import wait_until

from triplewire.clients import cli

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

DATA = "INSERT DATA { :a :p [ :q 1 ] . GRAPH :g { :b :p 'x'@en } } ; CREATE GRAPH :empty"
COUNTED = "SELECT ?n { ?s :n ?n }"
# A change of the shared state, such as a login, arrives just before each snapshot is committed.
CHANGE_STATE_WITH_SNAPSHOT = """
from triplewire.broker.replication.writer import JournalWriter

commit = JournalWriter.commit

async def commit_with_state(writer, manifest=None):
    if manifest is not None:
        writer.queue_state_changes("test", {"key": "value"})
    return await commit(writer, manifest)

JournalWriter.commit = commit_with_state
"""


@pytest.fixture
def kafka(kafka_relay):
    kafka_relay.max_produce_bytes = None
    return kafka_relay.kafka


@pytest.fixture
def copy(tmp_path):
    return tmp_path / "copy"


def add_once(broker, number, padding=""):
    """Send an update that shows if it is applied twice, and return the response."""
    text = f"INSERT DATA {{ [] :n {number} ; :padding '{padding}' }}"
    return send_update(broker, text, {"Idempotency-Key": f"key-{number}"})


def start_writer_and_replica(sharing, copy):
    """Return a writer in memory, and a replica on disk whose files have a record after their checkpoint."""
    writer = sharing.start()
    update(writer, DATA)
    add_once(writer, 1).raise_for_status()
    replica = sharing.start(data=copy)
    add_once(replica, 2).raise_for_status()
    return writer, replica


def stop(sharing, broker):
    sharing.brokers.remove(broker)
    assert broker.stop(60) == 0


def delete_topics(sharing, *suffixes):
    names = {sharing.topic + suffix for suffix in suffixes or ("", "-snapshots")}
    administer(sharing.kafka, lambda admin: admin.delete_topics(list(names)))
    wait_until(lambda: names.isdisjoint(administer(sharing.kafka, lambda admin: admin.list_topics())))


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_replica_continues_with_its_quads_and_keys_and_can_take_over(sharing, copy, end):
    writer, replica = start_writer_and_replica(sharing, copy)
    sharing.kill(replica) if end == "kill" else stop(sharing, replica)
    add_once(writer, 3).raise_for_status()

    replica = sharing.start(data=copy)

    assert_continued(replica)
    assert dataset(replica) == dataset(writer)
    assert sharing.health(replica)["dataset"]["quads"] == sharing.health(writer)["dataset"]["quads"]
    stop(sharing, writer)
    assert [add_once(replica, number).json().get("replayed", False) for number in (1, 2, 3, 4)] == [True] * 3 + [False]
    assert rows(replica, COUNTED) == ["1", "2", "3", "4"]


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_writer_continues_if_kafka_has_all_its_writes(sharing, copy, end):
    sharing.settings += VALUES
    writer = sharing.start(data=copy)
    wait_until((copy / "journal-copy/checkpoint").exists)
    for value in range(3):
        set_value(writer, "a", value)
    expected = dataset(writer), read_points(writer)
    sharing.kill(writer) if end == "kill" else stop(sharing, writer)

    writer = sharing.start(data=copy)

    assert "rebuilding" not in writer.log
    assert (dataset(writer), read_points(writer)) == expected
    assert "history" not in sharing.health(writer)["problems"]


def test_replica_continues_with_the_shared_logins(sharing, copy, tmp_path):
    (tmp_path / "permissions.toml").write_text(PERMISSIONS)
    (tmp_path / "cluster.key").write_text(secrets.token_hex(32))
    sharing.configure("security.enabled=true", f"security.permissions={tmp_path}/permissions.toml")
    sharing.configure(f"security.cluster_key={tmp_path}/cluster.key")
    writer = sharing.start()
    operator = register(writer, "operator")
    stop(sharing, sharing.start(data=copy))
    sensor = register(writer, "sensor")

    replica = sharing.start(data=copy)

    sharing.headers = log_in(replica, operator)
    assert log_in(replica, sensor)
    assert sharing.health(replica)["following"]["snapshots"] == 0


def test_replica_continues_from_a_snapshot_that_was_committed_with_shared_state_alone(sharing, copy, tmp_path):
    (tmp_path / "sitecustomize.py").write_text(CHANGE_STATE_WITH_SNAPSHOT)
    writer = sharing.start(env={"PYTHONPATH": str(tmp_path)})
    wait_until(lambda: following(writer)["snapshots"])
    stop(sharing, sharing.start(data=copy))

    assert_continued(sharing.start(data=copy))


@contextlib.contextmanager
def unconfirmed_write(sharing, kafka_relay, copy):
    """Yield a writer on disk that has written a record which never reaches Kafka, and a replica."""
    sharing.configure(f"journal.kafka={kafka_relay.address}", "follow.timeout_s=1")
    writer = sharing.start(data=copy)
    wait_until(lambda: following(writer)["snapshots"] and (copy / "journal-copy/checkpoint").exists())
    add_once(writer, 1).raise_for_status()
    sharing.configure(f"journal.kafka={kafka_relay.kafka.address}", "follow.timeout_s=60")
    replica = sharing.start()
    kafka_relay.max_produce_bytes = 5000
    with ThreadPoolExecutor(1) as pool:
        pool.submit(add_once, writer, 2, secrets.token_hex(20_000))
        wait_until(lambda: rows(writer, COUNTED) == ["1", "2"])
        yield writer, replica


@pytest.mark.parametrize("is_number_reused", [True, False])
def test_writer_that_is_killed_with_an_unconfirmed_write_rebuilds(sharing, kafka_relay, copy, is_number_reused):
    with unconfirmed_write(sharing, kafka_relay, copy) as (writer, replica):
        sharing.kill(writer)
    if is_number_reused:
        add_once(replica, 3).raise_for_status()

    restarted = sharing.start(data=copy)

    assert_rebuilt(restarted, "never confirmed", replica)
    assert "2" not in rows(restarted, COUNTED)


def test_writer_that_has_rolled_a_write_back_continues_without_it_and_its_key(sharing, kafka_relay, copy):
    sharing.configure("store.flush_s=0.1")
    with unconfirmed_write(sharing, kafka_relay, copy) as (writer, replica):
        stop(sharing, replica)
    wait_until(lambda: rows(writer, COUNTED) == ["1"] and read_marked_sequence(copy) == 1)
    stop(sharing, writer)

    writer = sharing.start(data=copy)

    assert "rebuilding" not in writer.log
    assert rows(writer, COUNTED) == ["1"]
    add_once(writer, 2).raise_for_status()
    assert rows(writer, COUNTED) == ["1", "2"]


@pytest.mark.parametrize("reason", ["journal.topic", "recreated"])
def test_replica_of_other_topics_refuses_to_start_until_its_files_are_deleted(sharing, copy, reason):
    writer, replica = start_writer_and_replica(sharing, copy)
    stop(sharing, replica)
    stop(sharing, writer)
    if reason == "recreated":
        delete_topics(sharing)
    else:
        sharing.configure(f"journal.topic={sharing.topic}-other")
    writer = sharing.start()
    for number in range(10, 20):
        add_once(writer, number).raise_for_status()

    with pytest.raises(RuntimeError, match=reason):
        sharing.start(data=copy)
    shutil.rmtree(copy / "journal-copy")
    assert dataset(sharing.start(data=copy)) == dataset(writer)


def test_replica_rebuilds_after_the_topic_has_been_pruned(sharing, copy):
    sharing.configure("journal.snapshot_bytes=20000", "journal.keep_s=0")
    writer, replica = start_writer_and_replica(sharing, copy)
    stop(sharing, replica)
    for number in range(3, 6):
        snapshot_count = following(writer)["snapshots"]
        add_once(writer, number, secrets.token_hex(30_000)).raise_for_status()
        wait_until(lambda count=snapshot_count: following(writer)["snapshots"] > count)

    assert_rebuilt(sharing.start(data=copy), "pruned", writer)


@pytest.mark.parametrize("reason", ["damaged", "went down"])
def test_replica_rebuilds_files_that_it_cannot_trust(sharing, copy, reason):
    writer, replica = start_writer_and_replica(sharing, copy)
    sharing.kill(replica)
    if reason == "damaged":
        min(copy.glob("journal-copy/store/*.sst")).unlink()
    else:
        pretend_reboot(copy)

    assert_rebuilt(sharing.start(data=copy), reason, writer)


def test_republishing_replaces_the_files_of_a_running_and_of_a_stopped_replica(sharing, copy, tmp_path):
    writer, running = start_writer_and_replica(sharing, copy)
    stop(sharing, sharing.start(data=tmp_path / "stopped"))
    subscription = FailoverSubscription([running], COUNTED)
    running.process.send_signal(signal.SIGSTOP)
    add_once(writer, 3).raise_for_status()
    assert cli.run(["journal", "republish", "--url", writer.http]) == 0
    running.process.send_signal(signal.SIGCONT)

    wait_until(lambda: "loaded the dataset again" in running.log)
    add_once(running, 4).raise_for_status()
    wait_until(lambda: sorted(subscription.rows.elements()) == [("1",), ("2",), ("3",), ("4",)])
    subscription.close()
    assert_rebuilt(sharing.start(data=tmp_path / "stopped"), "republished", writer, is_set_aside=True)
    stop(sharing, running)
    restarted = sharing.start(data=copy)
    assert "rebuilding" not in restarted.log
    assert dataset(restarted) == dataset(writer)


def test_files_outlast_damaged_topics_and_can_be_republished(sharing, copy):
    writer, replica = start_writer_and_replica(sharing, copy)
    expected = dataset(replica)
    stop(sharing, replica)
    stop(sharing, writer)
    delete_records(sharing.kafka, sharing.topic)
    with pytest.raises(RuntimeError, match="--repair"):
        sharing.start(data=copy)

    sharing.settings.append("--repair")
    repairing = sharing.start(data=copy)
    sharing.settings.remove("--repair")

    assert add_once(repairing, 3).json()["error"] == "journal_damaged"
    assert cli.run(["journal", "republish", "--url", repairing.http]) == 0
    assert dataset(sharing.start()) == expected
    assert add_once(repairing, 2).json()["replayed"]


def refuse_and_recover(sharing, copy, expected):
    """Check that a start names the loss and its remedies, and that a repair brings the whole dataset back."""
    with pytest.raises(RuntimeError, match=r"truncated or recreated.*--repair.*delete .*journal-copy"):
        sharing.start(data=copy)
    sharing.settings.append("--repair")
    sharing.kill(sharing.start(data=copy))  # an interrupted repair loses nothing either
    repairing = sharing.start(data=copy)
    sharing.settings.remove("--repair")
    assert dataset(repairing) == expected
    assert "updates" in sharing.health(repairing)["problems"]
    assert cli.run(["journal", "republish", "--url", repairing.http]) == 0
    replica = sharing.start()
    assert dataset(replica) == expected
    assert sharing.health(repairing)["dataset"]["quads"] == sharing.health(replica)["dataset"]["quads"]
    add_once(replica, 99).raise_for_status()


def start_writer_with_checkpoint(sharing, copy):
    """Return a writer on disk whose next records follow its last checkpoint."""
    sharing.configure("store.flush_s=3600")
    writer = sharing.start(data=copy)
    update(writer, DATA)
    wait_until(lambda: following(writer)["snapshots"])
    stop(sharing, writer)
    writer = sharing.start(data=copy)
    add_once(writer, 1).raise_for_status()
    return writer


@pytest.mark.parametrize(
    ("end", "lost"), [("kill", "both"), ("kill", "journal"), ("stop", "both"), ("power loss", "both")]
)
def test_last_copy_outlasts_deleted_topics(sharing, copy, end, lost):
    writer = start_writer_with_checkpoint(sharing, copy)
    update(writer, "DROP GRAPH :g")
    expected = dataset(writer)
    stop(sharing, writer) if end == "stop" else sharing.kill(writer)
    if end == "power loss":
        pretend_reboot(copy)
    delete_topics(sharing, *(["", "-snapshots"] if lost == "both" else [""]))

    refuse_and_recover(sharing, copy, expected)


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_last_copy_outlasts_the_loss_of_its_last_record(sharing, kafka, copy, end):
    """After a kill, only the watermark tells this record from one that Kafka has never confirmed."""
    writer = start_writer_with_checkpoint(sharing, copy)
    update(writer, "DROP GRAPH :g ; INSERT DATA { :a :p 'lost' }")
    expected = dataset(writer)
    stop(sharing, writer) if end == "stop" else sharing.kill(writer)
    kafka.kill()
    (segment,) = (kafka.folder / "data" / f"{sharing.topic}-0").glob("*.log")
    os.truncate(segment, segment.read_bytes().index(b"lost"))
    kafka.go_on()

    refuse_and_recover(sharing, copy, expected)


def test_files_are_set_aside_if_a_broker_with_fewer_records_has_republished(sharing, copy, tmp_path):
    writer = sharing.start(data=copy)
    update(writer, DATA)
    stop(sharing, sharing.start(data=tmp_path / "behind"))
    behind = dataset(writer)
    add_once(writer, 1).raise_for_status()
    ahead = dataset(writer)
    stop(sharing, writer)
    delete_topics(sharing)
    sharing.settings.append("--repair")
    repairing = sharing.start(data=tmp_path / "behind")
    sharing.settings.remove("--repair")
    assert cli.run(["journal", "republish", "--url", repairing.http, "--force"]) == 0
    assert dataset(repairing) == behind
    update(repairing, "INSERT DATA { :a :p 'another record with the same number' }")

    assert_rebuilt(sharing.start(data=copy), "republished", repairing, is_set_aside=True)
    assert read_aside_dataset(copy) == ahead


def test_writer_with_a_full_disk_lets_another_broker_write(sharing, tmp_path):
    with small_disk(tmp_path / "disk", 64) as disk:
        writer = sharing.start(data=disk / "copy")
        add_once(writer, 1).raise_for_status()
        replica = sharing.start()
        filler = fill_disk(disk)
        padding = secrets.token_hex(200_000)
        wait_until(lambda: add_once(replica, 2, padding).is_success, 180)
        assert following(replica)["leader"] == replica.http
        assert sharing.health(writer)["status"] != "ok"
        filler.unlink()
        wait_until(lambda: sharing.health(writer)["status"] == "ok")
        wait_for_same_dataset(sharing.brokers)
        assert rows(writer, COUNTED) == ["1", "2"]
        stop(sharing, writer)


def test_backup_and_restore_with_the_settings_of_a_broker_on_disk(sharing, copy, tmp_path):
    sharing.settings += [*VALUES, "--set=store.engine=disk"]
    writer = sharing.start(data=copy)
    update(writer, DATA)
    set_value(writer, "a", 1)
    expected = dataset(writer), read_points(writer)
    backup, restored = tmp_path / "backup", tmp_path / "restored"

    assert cli.run(["backup", str(backup), *sharing.settings, f"--data={copy}"]) == 0
    assert not [*backup.glob("journal-copy"), *backup.glob("draft-*")]
    stop(sharing, writer)
    sharing.configure(f"journal.topic={sharing.topic}-restored")
    assert cli.run(["restore", str(backup), *sharing.settings, f"--set=store.data={restored}"]) == 0

    writer = sharing.start(data=restored)
    assert (dataset(writer), read_points(writer)) == expected
    assert_rebuilt(sharing.start(data=copy), "another topic", writer, is_set_aside=True)


def test_single_broker_moves_to_brokers_on_disk(sharing, pair, copy):
    pair.leader.stop()
    single = pair.lead(*VALUES)
    update(single, DATA)
    set_value(single, "a", 1)
    expected = dataset(single), read_points(single)
    single.stop()
    sharing.settings += [*VALUES, "--set=store.engine=disk"]

    assert cli.run(["restore", str(pair.directory), *sharing.settings, f"--set=store.data={pair.directory}"]) == 1
    assert cli.run(["restore", str(pair.directory), *sharing.settings, f"--set=store.data={copy}"]) == 0

    writer = sharing.start(data=copy)
    assert (dataset(writer), read_points(writer)) == expected
