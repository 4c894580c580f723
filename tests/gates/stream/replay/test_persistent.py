"""Tests that a persistent history survives restarts, disk errors and SIGKILL."""

from __future__ import annotations

import errno
import os
import queue
import random
import subprocess
import sys
import threading
import time
from contextlib import closing
from pathlib import Path

import pytest
from support.stepped import ids, item
from support.waiting import TIMEOUT_S, wait_until

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.wire.items import HEARTBEAT_COMMAND, create_command_event
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay import file as history_file
from triplewire.gates.stream.replay import persistent
from triplewire.gates.stream.replay.file import RECORD_HEADER_BYTES, ReplayFile, ReplayFileContents
from triplewire.gates.stream.replay.persistent import MIN_FILE_REWRITE_SAVINGS_BYTES, PersistentReplayBuffer

TESTS = Path(__file__).parents[3]
# Adds events of 300 bytes forever, and prints the number of each accepted event.
WRITER = """
import sys, time
from pathlib import Path
from support.stepped import item
from triplewire.broker.config import StreamConfig
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay.persistent import PersistentReplayBuffer
history = PersistentReplayBuffer("events", StreamConfig(history_items=300), Path(sys.argv[1]),
    sync_interval_s=0.01, rewrite_delay_s=0.01)
while True:
    number = history.last_event_number + 1
    history.add([StreamEntry(number, item(f"e{number}", b"x" * 300), time.time())])
    print(number, flush=True)
"""


def open_history(path, clock=time.time, rewrite_delay_s=0.0, **settings):
    config = StreamConfig(**settings)
    return PersistentReplayBuffer("events", config, path, clock, sync_interval_s=0.005, rewrite_delay_s=rewrite_delay_s)


def add(history, *numbers):
    for number in numbers:
        history.add([StreamEntry(number, item(f"e{number}"), history.clock())])


@pytest.fixture
def path(tmp_path):
    yield tmp_path / "events.items"
    assert not [each for each in threading.enumerate() if each.name.startswith("history of")]


def test_restart_restores_events_source_id_and_numbering(path):
    history = open_history(path)
    add(history, 1, 2, 3)
    history.close()
    reopened = open_history(path)
    assert ids(reopened) == ["e1", "e2", "e3"]
    assert reopened.source_id == history.source_id
    assert reopened.last_event_number == 3
    assert ids(reopened.select_events_to_replay("e1").entries) == ["e2", "e3"]
    reopened.close()


def test_configured_source_id_overrides_the_one_stored_in_the_history_file(path):
    open_history(path).close()
    history = open_history(path, source_id="mine")
    assert history.source_id == "mine"
    history.close()


def test_history_reopened_with_lower_count_or_age_limits_evicts_the_excess_events(path):
    history = open_history(path, clock=lambda: 1000.0)
    add(history, 1, 2, 3)
    history.close()
    smaller = open_history(path, clock=lambda: 1000.0, history_items=2)
    assert ids(smaller.select_events_to_replay("none").entries) == ["e2", "e3"]
    smaller.close()
    older = open_history(path, clock=lambda: 2000.0, history_s=60.0)
    older.evict_entries_over_limits()
    assert (len(older), older.last_event_number) == (0, 3)
    older.close()


def test_numbering_continues_after_all_events_expired(path):
    file, _ = ReplayFile.open(path, "source-1")
    file.rewrite(ReplayFileContents("source-1", [], 1000), file.size_bytes)
    file.close()
    history = open_history(path)
    assert (history.first_event_number, history.last_event_number) == (1001, 1000)
    history.close()


def test_history_file_is_compacted_when_it_reaches_twice_the_size_of_its_retained_events(path):
    history = open_history(path, history_items=100)

    def is_small():
        add(history, history.last_event_number + 1)
        return (
            path.stat().st_size
            < 2 * (len(history) * RECORD_HEADER_BYTES + history.size_bytes) + MIN_FILE_REWRITE_SAVINGS_BYTES
        )

    for _ in range(3):
        add(history, *range(history.last_event_number + 1, history.last_event_number + 1001))
        wait_until(is_small)
    wait_until(lambda: history._pending_rewrite_snapshot is None)
    last = history.last_event_number
    history.close()
    reopened = open_history(path, history_items=100)
    assert ids(reopened.select_events_to_replay("none").entries) == [
        f"e{number}" for number in range(last - 99, last + 1)
    ]
    assert reopened.source_id == history.source_id
    reopened.close()


def test_rewrite_keeps_the_recently_evicted_events_for_the_next_start(path):
    history = open_history(path, history_items=10, history_bytes=200_000, rewrite_delay_s=3600.0)
    inode = path.stat().st_ino
    add(history, *range(1, 3001))
    wait_until(lambda: path.stat().st_ino != inode)
    history.close()
    reopened = open_history(path, history_items=10)
    assert 1 < reopened.first_event_number < 1000
    assert ids(reopened) == [f"e{number}" for number in range(reopened.first_event_number, 3001)]
    reopened.close()


def test_heartbeats_are_not_written_to_file(path):
    history = open_history(path)
    add(history, 1)
    size = path.stat().st_size
    history.add([StreamEntry(2, create_command_event(HEARTBEAT_COMMAND, "t"), 1.0)])
    assert path.stat().st_size == size
    assert history.last_event_number == 2
    history.close()


def test_event_is_rejected_if_write_fails(path, monkeypatch):
    history = open_history(path)
    add(history, 1)

    def full(fd, data):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(history_file.os, "write", full)
        with pytest.raises(StoreError):
            add(history, 2)
    assert history.find_entry_by_event_id("e2") is None
    assert history.last_event_number == 1
    assert "No space left" in history.last_persistence_error
    add(history, 2)
    assert ids(history) == ["e1", "e2"]
    assert history.last_persistence_error == ""
    history.close()


class SteppedSyncs:
    """A replacement for `os.fsync` in which a history's thread waits for the test's outcome, until `repair`."""

    def __init__(self, monkeypatch):
        self.last_synced_size = 0
        self._calls = queue.SimpleQueue()
        self._outcomes = queue.SimpleQueue()
        self._is_repaired = False
        self._fsync = os.fsync
        monkeypatch.setattr(os, "fsync", self)

    def __call__(self, fd):
        self.last_synced_size = os.fstat(fd).st_size
        if not self._is_repaired and threading.current_thread().name.startswith("history of"):
            self._calls.put(fd)
            if error := self._outcomes.get(timeout=TIMEOUT_S):
                raise error
        self._fsync(fd)

    def wait_for_call(self):
        self._calls.get(timeout=TIMEOUT_S)

    def succeed(self):
        self._outcomes.put(None)

    def fail(self):
        self._outcomes.put(OSError(errno.EIO, "Input/output error"))

    def repair(self):
        self._is_repaired = True


def assert_rejected(history, number):
    with pytest.raises(StoreError, match="Input/output error"):
        add(history, number)


def read_ids(path):
    with closing(open_history(path)) as history:
        return ids(history)


@pytest.mark.parametrize("failing_step", range(3), ids=["draft", "file", "folder"])
def test_event_that_is_rejected_during_a_failing_recovery_causes_another(path, monkeypatch, caplog, failing_step):
    with closing(open_history(path)) as history, path.open("rb") as first_file:
        syncs = SteppedSyncs(monkeypatch)
        add(history, 1)
        syncs.wait_for_call()
        syncs.fail()
        wait_until(lambda: history.last_persistence_error)
        assert_rejected(history, 2)
        history.add([StreamEntry(2, create_command_event(HEARTBEAT_COMMAND, "t"), 1.0)])
        for _ in range(failing_step):
            syncs.wait_for_call()
            syncs.succeed()
        syncs.wait_for_call()
        assert_rejected(history, 3)
        syncs.repair()
        syncs.fail()
        wait_until(lambda: not history.last_persistence_error)
        assert path.stat().st_ino != os.fstat(first_file.fileno()).st_ino
        add(history, 3)
        assert ids(history) == ["e1", "e3"]
    assert read_ids(path) == ["e1", "e3"]
    assert [record.levelname for record in caplog.records] == ["ERROR"]


def test_close_after_a_failed_sync_writes_all_accepted_events_again(path, monkeypatch):
    with closing(open_history(path)) as history:
        syncs = SteppedSyncs(monkeypatch)
        add(history, 1)
        syncs.wait_for_call()
        add(history, 2)
        path.write_bytes(bytes(path.stat().st_size))  # After a failed sync, the file can have any content.
        syncs.repair()
        syncs.fail()
        wait_until(lambda: history.last_persistence_error)
    assert read_ids(path) == ["e1", "e2"]


def test_failed_sync_of_a_compacted_file_is_reported_although_the_next_sync_succeeds(path, monkeypatch):
    with closing(open_history(path, history_items=10)) as history:
        syncs = SteppedSyncs(monkeypatch)
        history.add([StreamEntry(number, item(f"e{number}"), history.clock()) for number in range(1, 1001)])
        syncs.wait_for_call()
        syncs.succeed()  # the draft, before it replaces the file
        syncs.wait_for_call()
        syncs.repair()
        syncs.fail()
        wait_until(lambda: history.last_persistence_error)
        assert_rejected(history, 1001)


@pytest.mark.parametrize("rewrite_delay_s", [0.0, 3600.0], ids=["requested", "delayed"])
def test_compaction_from_before_a_failed_sync_is_not_applied_to_the_recovered_file(path, monkeypatch, rewrite_delay_s):
    with closing(open_history(path, history_items=10, rewrite_delay_s=rewrite_delay_s)) as history:
        syncs = SteppedSyncs(monkeypatch)
        add(history, 1)
        syncs.wait_for_call()
        add(history, *range(2, 1001))
        syncs.repair()
        syncs.fail()
        wait_until(lambda: history.last_persistence_error)
        assert_rejected(history, 1001)
        wait_until(lambda: not history.last_persistence_error)
        monkeypatch.setattr(persistent, "MIN_REMEMBERED_EVENTS", 1)  # This ends the delay.
        add(history, 1001)
    assert read_ids(path)[-10:] == [f"e{number}" for number in range(992, 1002)]


def test_failed_rewrite_is_retried_with_next_event(path, monkeypatch, caplog):
    history = open_history(path, history_items=10)

    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(history_file, "_write_records", full)
        add(history, *range(1, 1001))
        wait_until(lambda: "No space left on device" in caplog.text and history._pending_rewrite_snapshot is None)
    large = path.stat().st_size
    add(history, 1001)
    wait_until(lambda: path.stat().st_size < large)
    history.close()


def test_close_syncs_file_and_is_idempotent(path, monkeypatch):
    synced = []
    real = os.fsync
    history = PersistentReplayBuffer("events", StreamConfig(), path, sync_interval_s=60.0)
    monkeypatch.setattr(history_file.os, "fsync", lambda fd: synced.append(fd) or real(fd))
    add(history, 1)
    history.close()
    history.close()
    assert synced


def test_close_during_a_sync_also_syncs_the_events_that_were_added_since(path, monkeypatch):
    history = open_history(path)
    syncs = SteppedSyncs(monkeypatch)
    add(history, 1)
    syncs.wait_for_call()
    add(history, 2)
    join = threading.Thread.join

    def end_sync_and_join(thread):
        syncs.repair()
        syncs.succeed()
        join(thread)

    with monkeypatch.context() as patched:
        patched.setattr(threading.Thread, "join", end_sync_and_join)
        history.close()
    assert syncs.last_synced_size == path.stat().st_size


@pytest.mark.slow
def test_accepted_events_survive_sigkill(path):
    rng = random.Random(7)
    environment = {**os.environ, "PYTHONPATH": str(TESTS)}
    taken = 0
    for _ in range(4):
        with subprocess.Popen(
            [sys.executable, "-c", WRITER, str(path)], stdout=subprocess.PIPE, env=environment
        ) as writer:
            assert writer.stdout is not None
            value = [int(writer.stdout.readline()) for _ in range(300)]
            first = value[0]
            time.sleep(rng.uniform(0.05, 0.25))
            writer.kill()
            value += map(int, writer.stdout.read().split(b"\n")[:-1])
        assert first == taken + 1
        assert value == list(range(first, value[-1] + 1))
        history = open_history(path, history_items=300)
        # The file may have one event more than the writer printed.
        assert value[-1] <= history.last_event_number <= value[-1] + 1
        taken = history.last_event_number
        kept = ids(history.select_events_to_replay("none").entries)
        assert kept == [f"e{number}" for number in range(max(1, taken - 299), taken + 1)]
        history.close()
    assert taken > 1000
    assert path.stat().st_size < taken * 400
