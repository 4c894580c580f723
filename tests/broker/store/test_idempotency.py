"""Receipts of requests with idempotency keys are as durable as their changes."""

from __future__ import annotations

import json
import shutil
import time

import pytest
from pyoxigraph import NamedNode, Quad
from support.stores import embedded

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import UpdateAlreadyApplied
from triplewire.broker.journal.backup import back_up
from triplewire.broker.journal.receipts import encode_receipt_for_record, read_checkpoint_sequence_number
from triplewire.broker.model import IdempotencyReceipt, JournalReplayRequest, QuadDelta, Update
from triplewire.broker.store import idempotency

SMALL_JOURNAL = JournalConfig(segment_bytes=500, keep_bytes=0, keep_s=0, snapshots_kept=1, fsync="never")


def try_update(store, key="", sender="", text="INSERT DATA { [] <urn:p> 1 }"):
    """Send an update, and return whether it was applied."""
    try:
        store.apply_update(
            Update(text, idempotency_key=key, sender_client_id=sender, request_digest="f" if key else "")
        )
    except UpdateAlreadyApplied:
        return False
    return True


def simulate_kill(store):
    """Leave the directory as the death of the process would."""
    store.dataset.persistent_storage.journal.close()
    store.dataset._store_holder.store = None  # releases the files of the disk engine


@pytest.fixture(params=["memory", "disk"])
def open_store(request, tmp_path):
    return lambda name="data", **options: embedded(data=str(tmp_path / name), engine=request.param, **options)


@pytest.mark.quick_cases(4)
@pytest.mark.parametrize("key", ["a:7", "uuid", "a b:7 %20,\\"])
@pytest.mark.parametrize("sender", ["", "urn:Ann B%20"])
def test_update_repeated_with_its_idempotency_key_after_a_crash_is_not_applied_again(open_store, key, sender):
    store = open_store()
    try_update(store)
    assert try_update(store, key, sender)
    simulate_kill(store)
    store = open_store()
    assert [try_update(store, key, sender), try_update(store, key, "Bob")] == [False, True]
    store.close()


def test_large_update_repeated_with_its_idempotency_key_after_a_crash_is_not_applied_again(open_store):
    store = open_store()
    try_update(store, "large", text=f"INSERT DATA {{ [] <urn:p> '{'x' * 10_000}' }}")
    simulate_kill(store)
    store = open_store()
    assert not try_update(store, "large")
    store.close()


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("checkpoints", [True, False])
def test_idempotency_keys_survive_journal_pruning_and_backup(open_store, tmp_path, checkpoints):
    """The journal drops records only when the checkpoint has their receipts. A backup has both."""
    store = open_store(journal=SMALL_JOURNAL)
    for number in range(30):
        try_update(store, f"key-{number}")
        if checkpoints and number == 20:
            store.run_maintenance()
    store.dataset.write_snapshot()
    assert (store.dataset.persistent_storage.journal.first_sequence_number > 1) is checkpoints
    back_up(tmp_path / "data", tmp_path / "backup")
    simulate_kill(store)
    for name in ("data", "backup"):
        store = open_store(name)
        assert not any(try_update(store, f"key-{number}") for number in range(30))
        store.close()


def test_few_idempotency_keys_do_not_keep_a_quiet_journal(open_store, monkeypatch):
    monkeypatch.setattr("triplewire.broker.dataset.maintenance.schedule._compute_next_run_time", lambda *_: 0.0)
    store = open_store()
    try_update(store, "key")
    later_s = time.time() + 9 * 86_400
    monkeypatch.setattr(type(store.dataset.deletion_clock), "read_s", lambda _: later_s)
    for _ in range(4):
        store.run_maintenance()
    assert store.dataset.persistent_storage.journal.first_sequence_number == 2
    store.close()


@pytest.mark.parametrize(("update_count", "checkpoint"), [(9, 0), (10, 10)])
def test_stop_saves_the_idempotency_keys_of_many_records(open_store, monkeypatch, tmp_path, update_count, checkpoint):
    monkeypatch.setattr(idempotency, "MIN_RECORDS_FOR_CHECKPOINT_AT_STOP", 10)
    store = open_store()
    keys = [f"key-{number}" for number in range(update_count)]
    assert all(try_update(store, key) for key in keys)
    store.close()
    assert read_checkpoint_sequence_number(tmp_path / "data") == checkpoint
    store = open_store()
    assert not any(try_update(store, key) for key in keys)
    store.close()


def test_idempotency_keys_are_recovered_from_the_journal_if_their_file_is_damaged(open_store, monkeypatch, tmp_path):
    monkeypatch.setattr(idempotency, "MAX_RECORDS_BETWEEN_CHECKPOINTS", 10)
    store = open_store()
    for number in range(25):
        try_update(store, f"a:{number}")
        store.run_maintenance()
    simulate_kill(store)
    assert read_checkpoint_sequence_number(tmp_path / "data") == 20
    (tmp_path / "data" / "repeats.json").write_text("damaged")
    store = open_store()
    assert [try_update(store, "a:24"), try_update(store, "a:25")] == [False, True]
    store.close()


def test_store_opens_with_its_recent_keys_despite_journal_damage_older_than_the_snapshot(tmp_path):
    store = embedded(data=str(tmp_path), journal=SMALL_JOURNAL)
    for number in range(20):
        try_update(store, f"key-{number}")
    store.dataset.write_snapshot()
    try_update(store, "recent")
    store.close()
    segment = min((tmp_path / "journal").iterdir())
    segment.write_bytes(segment.read_bytes().replace(b"urn:p", b"urn:q"))
    store = embedded(data=str(tmp_path), journal=SMALL_JOURNAL)
    assert not try_update(store, "recent")
    store.close()


def test_idempotency_key_can_be_reused_if_its_update_is_missing_from_the_journal(monkeypatch, tmp_path):
    """The checkpoint is newer than the journal, as after a repair."""
    monkeypatch.setattr(idempotency, "MAX_RECORDS_BETWEEN_CHECKPOINTS", 1)
    store = embedded(data=str(tmp_path / "data"))
    try_update(store, "kept")
    back_up(tmp_path / "data", tmp_path / "short")
    try_update(store, "lost")
    store.run_maintenance()
    store.close()
    shutil.copy(tmp_path / "data" / "repeats.json", tmp_path / "short")
    for expected in ([False, True], [False, False]):
        store = embedded(data=str(tmp_path / "short"))
        assert [try_update(store, "kept"), try_update(store, "lost")] == expected
        store.close()


def test_idempotency_keys_stored_by_an_earlier_version_still_prevent_duplicates(open_store, tmp_path):
    store = open_store()
    node = NamedNode("urn:x")
    store.dataset.write_delta(QuadDelta(frozenset({Quad(node, node, node)}), frozenset()), "Ann B late:3")
    store.close()
    (tmp_path / "data" / "repeats.json").write_text(json.dumps({"record": 0, "last": {"early": 5}}))
    store = open_store()
    assert [try_update(store, "early:5"), try_update(store, "late:3", "Ann B")] == [False, False]
    assert [try_update(store, "early:6"), try_update(store, "late:4", "Ann B")] == [True, True]
    assert [record.client for record in store.dataset.persistent_storage.journal.read(1)] == [
        "early:6",
        "Ann B late:4",
    ]
    store.close()


@pytest.mark.parametrize("key", ["a:7", "uuid"])
def test_idempotency_key_of_a_rolled_back_update_can_be_reused(key):
    store = embedded()
    nothing, origin = (
        QuadDelta(frozenset(), frozenset()),
        encode_receipt_for_record(IdempotencyReceipt("Ann", key, "f")),
    )
    store.apply_replicated_delta(JournalReplayRequest(nothing, 1, origin_client_id=origin))
    assert not try_update(store, key, "Ann")
    store.apply_replicated_delta(
        JournalReplayRequest(nothing, 0, allows_sequence_gap=True, origin_client_id=origin, is_rollback=True)
    )
    assert try_update(store, key, "Ann")


def test_no_idempotency_key_file_is_written_if_no_update_had_a_key(open_store, tmp_path):
    store = open_store()
    try_update(store)
    store.close()
    assert not (tmp_path / "data" / "repeats.json").exists()
