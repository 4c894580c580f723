"""Tests for appending, undoing, syncing and reopening the journal."""

from __future__ import annotations

import errno
import itertools
import os
import threading

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.counting import measure_metric_increases
from support.deltas import examples, fresh_directory, record, replacement, replacements
from support.processes import find_open_path

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal import journal as journal_module
from triplewire.broker.journal import segment, segments
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.segment import list_segment_start_sequences, segment_path
from triplewire.broker.journal.snapshot_writer import take_snapshot
from triplewire.broker.telemetry import metrics

CONFIG = JournalConfig(segment_bytes=1000)


def read_sequences(journal, after=0):
    with journal.read(after) as reader:
        return [entry.sequence_number for entry in reader]


def test_new_journal_has_no_records_and_no_segment_files(journal):
    assert (
        journal.last_sequence_number,
        journal.committed_sequence_number,
        journal.first_sequence_number,
    ) == (0, 0, 1)
    assert read_sequences(journal) == []
    assert journal.statistics().segments == 0
    assert not journal.is_sync_due()
    journal.sync()


@pytest.mark.parametrize(("fsync", "released_before_sync"), [("always", 0), ("interval", 1)])
def test_record_is_released_when_it_is_as_durable_as_the_settings_promise(tmp_path, fsync, released_before_sync):
    journal = Journal.open(tmp_path, JournalConfig(fsync=fsync))
    releases = []
    journal.release_listeners.append(lambda: releases.append(journal.released_sequence_number))
    journal.append(replacement(1), "", 1.0)
    journal.commit_last_record()
    with journal.read_released(0) as reader:
        assert len(list(reader)) == released_before_sync
    journal.sync()
    assert releases == [1]
    journal.close()


def test_sync_does_not_cover_a_record_that_has_replaced_an_undone_one_meanwhile(journal, monkeypatch):
    def replace_record(_):
        monkeypatch.undo()
        journal.undo_last_record()
        journal.append(replacement(1), "", 1.0)
        journal.commit_last_record()

    journal.append(replacement(1), "", 1.0)
    monkeypatch.setattr(segments.SegmentFiles, "sync", replace_record)
    journal.sync()
    assert journal.released_sequence_number == 0
    assert journal.is_sync_due()


def test_records_are_numbered_from_one_and_keep_client_and_time(journal):
    assert journal.append(replacement(1), "alice", 12.5) == 1
    journal.commit_last_record()
    assert journal.append(replacement(2), "bob", 13.25) == 2
    journal.commit_last_record()
    records = [(entry.sequence_number, entry.client, entry.time_ms, entry.to_quad_delta()) for entry in journal.read()]
    assert records == [(1, "alice", 12_500, replacement(1)), (2, "bob", 13_250, replacement(2))]


def test_timestamps_do_not_decrease_across_a_restart(journal, tmp_path):
    record(journal, [replacement(1)], now=50)
    record(journal, [replacement(2)], now=20)
    journal.close()
    reopened = Journal.open(tmp_path, CONFIG)
    record(reopened, [replacement(3)], now=10)
    assert [entry.time_ms for entry in reopened.read()] == [50_000] * 3
    reopened.close()


def test_append_makes_one_write_system_call(journal, monkeypatch):
    record(journal, [replacement(1)])
    calls = []
    real_write = os.write
    monkeypatch.setattr(os, "write", lambda fd, data: calls.append(fd) or real_write(fd, data))
    record(journal, [replacement(2)])
    assert len(calls) == 1


def test_readers_see_only_committed_records(journal):
    journal.append(replacement(1), "", 0)
    assert read_sequences(journal) == []
    journal.append(replacement(2), "", 0)
    assert (read_sequences(journal), journal.committed_sequence_number) == ([1], 1)
    journal.commit_last_record()
    assert read_sequences(journal) == [1, 2]


def test_undoing_an_append_removes_the_record_and_reuses_its_sequence_number(journal):
    record(journal, [replacement(1)])
    before = journal.statistics()
    journal.append(replacement(2), "", 0)
    journal.undo_last_record()
    assert journal.statistics() == before
    with pytest.raises(AssertionError):
        journal.undo_last_record()
    assert journal.append(replacement(3), "", 0) == 2
    journal.commit_last_record()
    assert [entry.to_quad_delta() for entry in journal.read()] == [replacement(1), replacement(3)]


def test_undoing_the_first_record_of_a_segment_survives_a_restart(journal, tmp_path):
    while len(list_segment_start_sequences(tmp_path)) < 2:
        journal.commit_last_record()
        last = journal.append(replacement(1), "", 0)
    journal.undo_last_record()
    assert read_sequences(journal) == list(range(1, last))
    journal.close()
    reopened = Journal.open(tmp_path, CONFIG)
    assert reopened.append(replacement(1), "", 0) == last
    reopened.commit_last_record()
    assert read_sequences(reopened) == list(range(1, last + 1))
    reopened.close()


def test_failed_undo_blocks_further_appends(journal, monkeypatch):
    """The journal would otherwise hold a change that the store lacks."""
    journal.append(replacement(1), "", 0)

    def refuse(fd, size):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "ftruncate", refuse)
    with pytest.raises(StoreError):
        journal.undo_last_record()
    monkeypatch.undo()
    with pytest.raises(StoreError, match="not in the store"):
        journal.append(replacement(2), "", 0)


def test_segments_rotate_at_the_size_limit_without_splitting_records(journal, tmp_path):
    record(journal, replacements(30).deltas)
    record(journal, [replacement(31)], client="x" * 3000)
    record(journal, [replacement(32)])
    segment_starts = list_segment_start_sequences(tmp_path)
    assert len(segment_starts) > 5
    assert segment_starts[-2:] == [31, 32]
    sizes = [segment_path(tmp_path, first).stat().st_size for first in segment_starts]
    assert all(size <= 1000 for size in sizes[:-2])
    assert read_sequences(journal) == list(range(1, 33))
    assert read_sequences(journal, after=17) == list(range(18, 33))
    statistics = journal.statistics()
    assert (statistics.size, statistics.segments) == (sum(sizes), len(sizes))


def test_reopened_journal_continues_in_the_last_segment(journal, tmp_path):
    record(journal, replacements(3).deltas)
    journal.close()
    reopened = Journal.open(tmp_path, CONFIG)
    assert (reopened.last_sequence_number, reopened.committed_sequence_number) == (3, 3)
    record(reopened, [replacement(4)])
    assert read_sequences(reopened) == [1, 2, 3, 4]
    assert list_segment_start_sequences(tmp_path) == [1]
    reopened.close()


@pytest.mark.slow
def test_partly_written_last_record_is_truncated_when_the_journal_is_opened():
    with fresh_directory() as directory:
        journal = Journal.open(directory, CONFIG)
        record(journal, replacements(3).deltas)
        journal.close()
        path = segment_path(directory, 1)
        original = path.read_bytes()
        for size in range(len(original)):
            path.write_bytes(original[:size])
            reopened = Journal.open(directory, CONFIG)
            retained = reopened.last_sequence_number
            assert reopened.incomplete_tail_bytes == size - (path.stat().st_size if path.exists() else 0)
            record(reopened, replacements(3).deltas[retained:])
            with reopened.read() as reader:
                assert [entry.to_quad_delta() for entry in reader] == replacements(3).deltas
            reopened.close()


def test_damaged_journal_fails_to_open_and_releases_the_lock(journal, tmp_path):
    record(journal, replacements(3).deltas)
    journal.close()
    path = segment_path(tmp_path, 1)
    data = bytearray(path.read_bytes())
    data[100] ^= 1
    path.write_bytes(data)
    for _ in range(2):
        with pytest.raises(JournalDamaged, match=r"00000000000000000001\.twj is damaged at byte 48: expected"):
            Journal.open(tmp_path, CONFIG)


def test_journal_fails_to_open_if_an_earlier_segment_file_has_an_incomplete_header(journal, tmp_path):
    record(journal, replacements(20).deltas)
    journal.close()
    segment_starts = list_segment_start_sequences(tmp_path)
    os.truncate(segment_path(tmp_path, segment_starts[-2]), 10)
    with pytest.raises(JournalDamaged, match="a segment header"):
        Journal.open(tmp_path, CONFIG)


def test_last_segment_file_without_a_header_is_dropped_only_if_the_previous_one_is_complete(journal, tmp_path):
    """A segment starts only after its predecessor was synced, so the predecessor cannot be torn."""
    record(journal, replacements(3).deltas)
    journal.close()
    segment_path(tmp_path, 4).write_bytes(b"TWJ")
    reopened = Journal.open(tmp_path, CONFIG)
    assert (reopened.last_sequence_number, reopened.incomplete_tail_bytes) == (3, 3)
    assert list_segment_start_sequences(tmp_path) == [1]
    reopened.close()
    segment_path(tmp_path, 4).write_bytes(b"")
    os.truncate(segment_path(tmp_path, 1), segment_path(tmp_path, 1).stat().st_size - 1)
    with pytest.raises(JournalDamaged, match="record 3 in full"):
        Journal.open(tmp_path, CONFIG)


def test_sequence_numbers_of_deleted_segments_are_not_reused(journal, tmp_path):
    """Existing snapshots still refer to those numbers."""
    store = pyoxigraph.Store()
    record(journal, replacements(5).deltas, store)
    take_snapshot(journal, store, CONFIG, 0)
    journal.close()
    for first in list_segment_start_sequences(tmp_path):
        segment_path(tmp_path, first).unlink()
    reopened = Journal.open(tmp_path, CONFIG)
    assert (reopened.last_sequence_number, reopened.first_sequence_number) == (5, 6)
    record(reopened, [replacement(6)])
    assert read_sequences(reopened, after=5) == [6]
    reopened.close()


def test_writer_version_change_makes_the_journal_start_a_new_segment_file(journal, tmp_path, monkeypatch):
    """Each segment must have lines of one version, so that they can be normalized."""
    record(journal, replacements(2).deltas)
    journal.close()
    monkeypatch.setattr(segment, "WRITER_VERSION", "9.9.9")
    monkeypatch.setattr(segments, "WRITER_VERSION", "9.9.9")
    for _ in range(2):
        reopened = Journal.open(tmp_path, CONFIG)
        reopened.append(replacement(3), "", 0)
        reopened.undo_last_record()
        assert list_segment_start_sequences(tmp_path) == [1, 3]
        reopened.close()
    monkeypatch.undo()
    with segment_path(tmp_path, 3).open("ab") as file:
        file.write(b"TW")
    reopened = Journal.open(tmp_path, CONFIG)
    assert reopened.incomplete_tail_bytes == 2
    record(reopened, [replacement(3)])
    assert [entry.to_quad_delta() for entry in reopened.read()] == replacements(3).deltas
    assert list_segment_start_sequences(tmp_path) == [1, 3]
    assert reopened.statistics().segments == 2
    reopened.close()


@pytest.mark.parametrize(("policy", "due"), [("always", True), ("interval", True), ("never", False)])
def test_sync_is_due_after_an_append_unless_the_fsync_setting_is_never(tmp_path, policy, due):
    journal = Journal.open(tmp_path, JournalConfig(fsync=policy))
    assert not journal.is_sync_due()
    record(journal, [replacement(1)])
    assert journal.is_sync_due() == due
    assert journal.statistics().unsynced_bytes > 0
    journal.sync()
    assert journal.statistics().unsynced_bytes == 0
    assert not journal.is_sync_due()
    journal.close()


def test_record_that_is_appended_during_an_fsync_needs_another_sync(tmp_path, monkeypatch):
    journal = Journal.open(tmp_path, JournalConfig(fsync="always"))
    record(journal, [replacement(1)])
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", lambda _: record(journal, [replacement(2)]))
        journal.sync()
    assert journal.is_sync_due()
    journal.sync()
    assert not journal.is_sync_due()
    journal.close()


def test_failed_sync_blocks_further_appends(journal, monkeypatch):
    """The kernel reports an fsync error only once, so it is unknown what was lost."""
    record(journal, [replacement(1)])

    def fail(fd):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "fsync", fail)
    failures = {"sync": metrics.JOURNAL_FSYNC_FAILURES, "append": metrics.JOURNAL_APPEND_FAILURES}
    with measure_metric_increases(**failures, syncs=metrics.JOURNAL_FSYNC_DURATION_HISTOGRAM) as counted:
        with pytest.raises(StoreError, match="can't be synced to disk: Input/output error"):
            journal.sync()
        monkeypatch.undo()
        with pytest.raises(StoreError, match="can't be synced to disk"):
            journal.append(replacement(2), "", 0)
    assert counted == {"sync": 1, "append": 1, "syncs": 1}


def test_full_segment_is_synced_before_the_next_is_created(journal, tmp_path, monkeypatch):
    """Otherwise a segment other than the last could have a torn tail."""
    order = []
    real_sync, real_open = os.fsync, os.open
    monkeypatch.setattr(os, "fsync", lambda fd: order.append(str(find_open_path(fd))) or real_sync(fd))
    monkeypatch.setattr(os, "open", lambda path, *rest: order.append(f"open {path}") or real_open(path, *rest))
    record(journal, [replacement(1)])
    order.clear()
    while len(list_segment_start_sequences(tmp_path)) < 2:
        record(journal, [replacement(1)])
    first, second = (str(segment_path(tmp_path, first)) for first in list_segment_start_sequences(tmp_path))
    open_index = order.index(f"open {second}")
    assert first in order[:open_index]
    assert order[open_index + 1 : open_index + 4] == [
        second,
        f"open {tmp_path / 'journal'}",
        str(tmp_path / "journal"),
    ]


def test_journal_cannot_be_opened_twice(journal, tmp_path):
    with pytest.raises(StoreError, match="in use by another broker"):
        Journal.open(tmp_path, CONFIG)
    journal.close()
    Journal.open(tmp_path, CONFIG).close()


def test_opening_a_journal_in_an_unwritable_directory_raises_store_error(tmp_path, monkeypatch):
    (tmp_path / "journal").touch()
    with pytest.raises(StoreError, match="is not writable"):
        Journal.open(tmp_path, CONFIG)
    monkeypatch.setattr(journal_module, "fsync_folder", lambda _: None)
    (tmp_path / "journal").unlink()
    Journal.open(tmp_path, CONFIG).close()


def test_retention_deletes_only_segment_files_whose_records_are_in_a_snapshot(tmp_path):
    config = JournalConfig(segment_bytes=1000, keep_bytes=3000, snapshots_kept=2)
    journal = Journal.open(tmp_path, config)
    store = pyoxigraph.Store()
    record(journal, replacements(40).deltas, store)
    assert journal.apply_retention(0) == 0
    assert journal.apply_retention(10**10) == 0
    take_snapshot(journal, store, config, 0)
    assert journal.statistics().size <= 3000
    segment_starts = list_segment_start_sequences(tmp_path)
    assert journal.first_sequence_number == segment_starts[0] > 20
    assert journal.apply_retention(10**10) == len(segment_starts) - 1
    assert list_segment_start_sequences(tmp_path) == segment_starts[-1:]
    record(journal, [replacement(41)])
    assert read_sequences(journal, after=40) == [41]
    journal.close()


def test_snapshot_is_due_once_the_journal_grew_by_the_configured_bytes_even_after_restart(tmp_path):
    config = JournalConfig(segment_bytes=1000, snapshot_bytes=2000)
    journal, store = Journal.open(tmp_path, config), pyoxigraph.Store()
    numbers = itertools.count(1)
    while not journal.is_snapshot_due():
        record(journal, [replacement(next(numbers))], store)
    assert 2000 <= journal.statistics().bytes_since_snapshot < 2300
    journal.close()
    journal = Journal.open(tmp_path, config)
    assert journal.is_snapshot_due()
    take_snapshot(journal, store, config, 0)
    assert not journal.is_snapshot_due()
    assert journal.statistics().bytes_since_snapshot == 0
    journal.close()
    journal = Journal.open(tmp_path, config)
    assert journal.statistics().bytes_since_snapshot == 0
    journal.close()


@given(st.lists(st.sampled_from(["append", "undo", "reopen", "tear"]), max_size=25))
@examples(60)
def test_committed_records_survive_any_sequence_of_undo_reopen_and_tear(steps):
    with fresh_directory() as directory:
        journal = Journal.open(directory, CONFIG)
        retained = []
        for number, step in enumerate(steps):
            if step == "append":
                record(journal, [replacement(number)])
                retained.append(replacement(number))
            elif step == "undo":
                journal.append(replacement(number), "x" * 300, 0)
                journal.undo_last_record()
            else:
                journal.close()
                segment_starts = list_segment_start_sequences(directory)
                if step == "tear" and segment_starts:
                    with segment_path(directory, segment_starts[-1]).open("ab") as file:
                        file.write(b"TWJr torn")
                journal = Journal.open(directory, CONFIG)
            assert journal.last_sequence_number == len(retained)
        with journal.read() as reader:
            assert [entry.to_quad_delta() for entry in reader] == retained
        journal.close()


@pytest.mark.slow
def test_concurrent_reader_sees_all_committed_and_no_undone_records(tmp_path):
    journal = Journal.open(tmp_path, JournalConfig(segment_bytes=5000))
    count = 1000
    records = []

    def follow():
        with journal.read() as reader:
            while len(records) < count:
                records.extend(entry.to_quad_delta() for entry in reader)

    reader = threading.Thread(target=follow)
    reader.start()
    for number in range(1, count + 1):
        if number % 7 == 0:
            journal.append(replacement(number + 1), "not to be seen", 0)
            journal.undo_last_record()
        record(journal, [replacement(number)])
    reader.join(60)
    assert records == replacements(count).deltas
    journal.close()
