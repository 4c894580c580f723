"""A follower with the disk engine continues from its files if the leader confirms them, and else rebuilds them."""

from __future__ import annotations

import contextlib
import json
import secrets
import shutil
import time
import zlib

import httpx
import pytest
from pyoxigraph import Store
from support.disk_copies import (
    assert_continued,
    assert_rebuilt,
    list_disk_options,
    pretend_reboot,
    read_aside_dataset,
    read_problems,
)
from support.faults import fill_disk, small_disk
from support.following import dataset, following, journal, rows, update, wait_until_caught_up
from support.identity_provider import OPEN_PERMISSIONS
from support.running import RunningBroker
from support.sharing import FailoverSubscription, wait_for_same_dataset
from support.value_histories import VALUES, read_points, set_value
from support.waiting import wait_until

from triplewire.broker.replication import forwarded_posts, write_format
from triplewire.clients import cli

pytestmark = pytest.mark.slow

DATA = "INSERT DATA { :a :p [ :q 1 ] . GRAPH :g { :b :p 'x'@en } } ; CREATE GRAPH :empty"
PRUNING = [f"--set=journal.{each}" for each in ("snapshot_bytes=2000", "segment_bytes=1000", "keep_bytes=0")]


@pytest.fixture
def copy(tmp_path):
    return tmp_path / "copy"


def read_health(broker):
    return httpx.get(f"{broker.http}/health").json()


def start_follower_and_write(pair, copy):
    """Return a follower whose files have a record after their checkpoint."""
    update(pair.leader, DATA)
    follower = pair.follow(*list_disk_options(copy))
    update(follower, "DELETE WHERE { :a :p ?o } ; INSERT DATA { :a :p 2, 3 }")
    return follower


def restart_leader(pair, *arguments):
    pair.leader.stop()
    pair.leader = pair.lead(*arguments, port=int(pair.leader.http.rpartition(":")[2]))


@pytest.mark.parametrize("end", ["kill", "stop"])
def test_follower_fetches_only_the_records_that_it_lacks(pair, copy, end):
    getattr(start_follower_and_write(pair, copy), end)()
    update(pair.leader, "DROP GRAPH :g ; INSERT DATA { :c :p [] }")
    restart_leader(pair)

    follower = pair.follow(*list_disk_options(copy))

    assert_continued(follower)
    assert dataset(follower) == dataset(pair.leader)
    assert read_health(follower)["dataset"]["quads"] == read_health(pair.leader)["dataset"]["quads"]


def test_files_of_an_earlier_version_are_rebuilt_once_if_the_leader_has_derived_literals(pair, copy):
    update(pair.leader, "INSERT DATA { :a :p '5'^^<http://www.w3.org/2001/XMLSchema#int> }")
    pair.follow(*list_disk_options(copy)).stop()
    position_file = copy / "journal-copy/store.json"
    position = json.loads(position_file.read_text())
    del position["knows_long_numbers"]
    position_file.write_text(json.dumps(position))
    watermark_file = copy / "journal-copy/mark"
    short_watermark = watermark_file.read_bytes()[:88]  # Version 1.2.0 had no fields for the confirmed record either.
    watermark_file.write_bytes(short_watermark + zlib.crc32(short_watermark).to_bytes(4, "little"))

    follower = pair.follow(*list_disk_options(copy))

    assert_rebuilt(follower, "an earlier version", pair.leader)
    follower.stop()
    assert_continued(pair.follow(*list_disk_options(copy)))


def test_follower_sets_aside_a_record_after_its_checkpoint_that_the_restored_leader_lacks(pair, copy, tmp_path):
    update(pair.leader, DATA)
    assert cli.run(["backup", str(tmp_path / "backup"), "--data", str(pair.directory)]) == 0
    follower = pair.follow(*list_disk_options(copy))
    update(follower, "INSERT DATA { :lost :p 1 }")
    before = dataset(follower)
    follower.kill()
    pair.directory = tmp_path / "restored"
    assert cli.run(["restore", str(tmp_path / "backup"), "--data", str(pair.directory)]) == 0
    restart_leader(pair)
    update(pair.leader, "INSERT DATA { :new :p 1 }")

    follower = pair.follow(*list_disk_options(copy))

    assert_rebuilt(follower, "restored", pair.leader, is_set_aside=True)
    follower.stop()
    follower = pair.follow(*list_disk_options(copy))
    assert "journal-copy.0.aside" in read_problems(follower)["storage"]["reason"]
    assert read_aside_dataset(copy) == before
    shutil.rmtree(copy / "journal-copy.0.aside")
    wait_until(lambda: not read_problems(follower))


def test_follower_that_is_killed_within_a_large_record_completes_it_before_it_serves(pair, copy):
    follower = start_follower_and_write(pair, copy)
    numbers = " ".join(map(str, range(200)))
    update(pair.leader, f"INSERT {{ [] :large ?a }} WHERE {{ VALUES ?a {{ {numbers} }} VALUES ?b {{ {numbers} }} }}")

    def has_begun():
        """Return whether RocksDB's log has some batches. On a busy machine, the write may already be complete."""
        with contextlib.suppress(FileNotFoundError):
            if any(log.stat().st_size > 500_000 for log in copy.glob("journal-copy/store/*.log")):
                return True
        return time.monotonic() > deadline

    deadline = time.monotonic() + 10
    wait_until(has_begun)
    follower.kill()

    follower = pair.follow(*list_disk_options(copy))

    assert_continued(follower)
    assert rows(follower, "SELECT (COUNT(*) AS ?n) { ?s :large ?o }") == ["40000"]
    assert read_health(follower)["dataset"]["quads"] == read_health(pair.leader)["dataset"]["quads"]


def test_follower_of_another_leader_rebuilds_its_files(pair, copy, tmp_path):
    start_follower_and_write(pair, copy).stop()
    pair.directory = tmp_path / "other"
    other = pair.lead()
    for number in range(3):
        update(other, f"INSERT DATA {{ :other :p {number} }}")

    assert_rebuilt(pair.follow(*list_disk_options(copy), url=other.http), "replaced", other, is_set_aside=True)


def test_follower_rebuilds_its_files_after_the_leader_has_pruned_the_next_record(pair, copy):
    restart_leader(pair, *PRUNING)
    start_follower_and_write(pair, copy).stop()

    def prune():
        update(pair.leader, f"INSERT DATA {{ [] :p '{secrets.token_hex(500)}' }}")
        return journal(pair.leader)["first_sequence"] > 3

    wait_until(prune)
    assert_rebuilt(pair.follow(*list_disk_options(copy)), "pruned", pair.leader)


def test_follower_rebuilds_damaged_files(pair, copy):
    start_follower_and_write(pair, copy).stop()
    for table in copy.glob("journal-copy/store/*.sst"):
        table.write_bytes(bytes(20) + table.read_bytes()[20:])

    assert_rebuilt(pair.follow(*list_disk_options(copy)), "damaged", pair.leader)


def test_files_survive_a_power_loss_unless_the_leader_has_restarted_too(pair, copy):
    start_follower_and_write(pair, copy).kill()
    pretend_reboot(copy)
    follower = pair.follow(*list_disk_options(copy))
    assert_continued(follower)
    assert dataset(follower) == dataset(pair.leader)

    follower.kill()
    pretend_reboot(copy)
    restart_leader(pair)
    assert_rebuilt(pair.follow(*list_disk_options(copy)), "went down", pair.leader)


def test_follower_gets_a_delta_that_a_power_loss_has_left_only_in_the_store_of_its_leader(pair, copy):
    restart_leader(pair, "--set=store.engine=disk")
    start_follower_and_write(pair, copy).stop()
    pair.leader.kill()
    Store(str(pair.directory / "store")).update("INSERT DATA { <urn:only> <urn:in> <urn:store> }")
    pretend_reboot(pair.directory, "store.json")
    leader = pair.lead("--set=store.engine=disk")

    follower = pair.follow(*list_disk_options(copy), url=leader.http)

    assert rows(follower, "SELECT ?o { <urn:only> ?p ?o }") == ["urn:store"]


def test_running_follower_adopts_another_journal_and_then_continues_from_it(pair, copy, tmp_path):
    follower = start_follower_and_write(pair, copy)
    before = dataset(follower)
    subscription = FailoverSubscription([follower], "SELECT ?o { :a :p ?o }")
    pair.directory = tmp_path / "other"
    other = pair.lead()
    update(other, f"INSERT DATA {{ :a :p 3, 4 . :b :p {', '.join(map(str, range(6000)))} . GRAPH :h {{ [] :p 1 }} }}")
    other.stop()
    checkpoint = (copy / "journal-copy/checkpoint").read_bytes()
    restart_leader(pair)
    wait_for_same_dataset([pair.leader, follower])
    wait_until(lambda: sorted(subscription.rows.elements()) == [("3",), ("4",)])
    subscription.close()
    wait_until(lambda: (copy / "journal-copy/checkpoint").read_bytes() != checkpoint)
    follower.stop()

    follower = pair.follow(*list_disk_options(copy))
    assert_continued(follower)
    assert dataset(follower) == dataset(pair.leader)
    assert not list(copy.glob("journal-copy/draft-*"))
    assert read_aside_dataset(copy) == before


@pytest.mark.parametrize("name", ["", "journal-copy/store", "journal-copy/mark", "journal-copy/checkpoint"])
def test_files_that_are_deleted_under_a_running_follower_are_written_again(pair, copy, tmp_path, name):
    follower = start_follower_and_write(pair, copy)
    (copy / name).rename(tmp_path / "deleted")
    wait_until(lambda: "saved its data again" in follower.log)
    update(follower, "INSERT DATA { :after :p 1 }")
    assert dataset(follower) == dataset(pair.leader)
    follower.stop()

    follower = pair.follow(*list_disk_options(copy))
    assert_continued(follower)
    assert dataset(follower) == dataset(pair.leader)


def test_follower_reports_a_full_disk_and_catches_up_when_it_has_space(pair, tmp_path):
    with small_disk(tmp_path / "disk", 64) as disk:
        follower = start_follower_and_write(pair, disk / "copy")
        before = dataset(follower)
        filler = fill_disk(disk)
        update(pair.leader, f"DELETE WHERE {{ :a :p ?o }} ; INSERT DATA {{ :a :p '{secrets.token_hex(500_000)}' }}")
        wait_until(lambda: read_health(follower)["problems"].keys() & {"updates", "leader"})
        assert following(follower)["sequence"] == 2
        assert dataset(follower) == before
        filler.unlink()
        wait_until_caught_up(pair.leader, follower)
        assert dataset(follower) == dataset(pair.leader)
        follower.kill()
        follower = pair.follow(*list_disk_options(disk / "copy"))
        assert_continued(follower)
        assert dataset(follower) == dataset(pair.leader)
        follower.stop()


def test_histories_and_logins_are_in_the_data_directory(pair, copy):
    restart_leader(pair, *VALUES)
    follower = pair.follow(*VALUES, *list_disk_options(copy))
    set_value(follower, "a", 1)
    follower.kill()
    set_value(pair.leader, "a", 2)
    follower = pair.follow(*VALUES, *list_disk_options(copy))
    assert read_points(follower) == read_points(pair.leader)
    assert (copy / "history/values.sqlite").exists()
    follower.stop()

    pair.follow(*list_disk_options(copy), "--set=security.enabled=true")
    assert (copy / "clients.db").exists()


def test_engine_does_not_change_where_clients_register(pair, copy):
    secured = "--set=security.enabled=true", f"--set=security.provider={pair.leader.http}", f"--set={OPEN_PERMISSIONS}"
    followers = pair.follow(*secured), pair.follow(*secured, *list_disk_options(copy))
    with_own_clients = pair.follow(*secured, f"--set=security.directory={copy.parent / 'logins'}")
    issues_tokens = [httpx.get(f"{follower.http}/oauth/jwks").is_success for follower in (*followers, with_own_clients)]
    assert issues_tokens == [False, False, True]


def test_stream_with_keep_survives_a_restart_of_a_follower(pair, copy):
    options = *list_disk_options(copy), "--set=streams.events.keep=true"
    event = copy.with_name("event.ttl")
    event.write_text("<urn:kept> <urn:p> 1 .")
    follower = pair.follow(*options)
    assert cli.run(["publish", f"{follower.streams}/events", str(event), "--source=a", "--syntax=text/turtle"]) == 0
    follower.stop()
    follower = pair.follow(*options)
    assert "urn:kept" in httpx.get(f"{follower.streams}/events/long-polling?past-events-limit=5").text


def test_follower_has_no_routes_that_write_to_its_own_copy(pair, copy):
    in_memory, on_disk = pair.follow(), pair.follow(*list_disk_options(copy))
    for subpath in forwarded_posts.SUBPATH, write_format.WRITE_SUBPATH:
        responses = [httpx.post(f"{each.http}/journal{subpath}") for each in (in_memory, on_disk)]
        assert [response.status_code for response in responses] == [404, 404]


def test_no_command_takes_a_copy_for_a_dataset_or_a_dataset_for_a_copy(pair, copy, tmp_path):
    start_follower_and_write(pair, copy).stop()
    pair.leader.stop()
    (tmp_path / "file.nt").write_text("<urn:s> <urn:p> <urn:o> .\n")
    paths = set(tmp_path.rglob("*"))

    for options in [], ["--repair"], ["--set=store.engine=disk"]:
        with pytest.raises(RuntimeError, match="only the copy"):
            RunningBroker.start(f"--data={copy}", *options, memory=False)
    for options in [], ["--repair"], ["--set=security.enabled=true"]:
        with pytest.raises(RuntimeError, match="single broker"):
            pair.follow(*list_disk_options(pair.directory), *options)
    assert cli.run(["load", str(tmp_path / "file.nt"), "--data", str(copy)]) == 1
    assert cli.run(["backup", str(tmp_path / "backup"), "--data", str(copy)]) == 1

    assert set(tmp_path.rglob("*")) == paths
