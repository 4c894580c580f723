"""Tests that a segment writer appends a record completely or not at all, even if the disk fails."""

from __future__ import annotations

import errno
import os
import resource
from contextlib import contextmanager

import pytest
from support import faults
from support.deltas import record, replacement, replacements

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.segment import SEGMENT_HEADER_BYTES, SegmentWriter, segment_path


@pytest.fixture
def writer(tmp_path):
    """A writer for a new segment."""
    (tmp_path / "journal").mkdir()
    segment_writer = SegmentWriter.create(tmp_path, 1, 0)
    yield segment_writer
    segment_writer.close()


def read_body(writer):
    return writer.path.read_bytes()[SEGMENT_HEADER_BYTES:]


def test_appends_are_contiguous_and_update_the_size(writer):
    writer.append(b"one")
    writer.append(b"two")
    assert read_body(writer) == b"onetwo"
    assert writer.size == SEGMENT_HEADER_BYTES + 6


def test_append_writes_all_bytes_even_if_os_write_accepts_only_a_part(writer, monkeypatch):
    real_write = os.write
    monkeypatch.setattr(os, "write", lambda fd, data: real_write(fd, data[:2]))
    writer.append(b"seven77")
    assert read_body(writer) == b"seven77"


def test_partial_write_on_a_full_disk_is_truncated(writer, monkeypatch):
    writer.append(b"one")
    real_write = os.write

    def full(fd, data):
        if len(data) < 5:
            raise OSError(errno.ENOSPC, "No space left on device")
        return real_write(fd, data[:2])

    monkeypatch.setattr(os, "write", full)
    with pytest.raises(StoreError, match="can't be written: No space left on device"):
        writer.append(b"abcdef")
    assert read_body(writer) == b"one"
    monkeypatch.undo()
    writer.append(b"two")
    assert read_body(writer) == b"onetwo"


def test_failed_truncation_is_retried_before_the_next_append(writer, monkeypatch):
    real_write = os.write

    def broken(fd, data):
        if len(data) < 5:
            raise OSError(errno.EIO, "Input/output error")
        return real_write(fd, data[:2])

    def refuse(fd, size):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "write", broken)
    monkeypatch.setattr(os, "ftruncate", refuse)
    for _ in range(2):
        with pytest.raises(StoreError):
            writer.append(b"abcdef")
    assert read_body(writer) == b"ab"
    monkeypatch.undo()
    writer.append(b"two")
    assert read_body(writer) == b"two"


def test_failed_segment_creation_leaves_no_file(tmp_path, monkeypatch):
    (tmp_path / "journal").mkdir()

    def full(fd, data):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "write", full)
    with pytest.raises(StoreError, match="No space left"):
        SegmentWriter.create(tmp_path, 1, 0)
    assert not segment_path(tmp_path, 1).exists()
    with pytest.raises(StoreError, match="No such file"):
        SegmentWriter.create(tmp_path / "absent", 1, 0)


def test_reopening_a_segment_file_truncates_it_to_the_given_size(writer):
    writer.append(b"onetwo")
    reopened = SegmentWriter.reopen(writer.path, SEGMENT_HEADER_BYTES + 3)
    reopened.append(b"2")
    reopened.close()
    assert read_body(writer) == b"one2"
    with pytest.raises(StoreError, match="No such file"):
        SegmentWriter.reopen(writer.path.with_name("absent"), 0)


def test_failed_sync_after_truncation_raises_store_error(writer, monkeypatch):
    """After a power loss, the truncated bytes could reappear."""

    def fail(fd):
        raise OSError(errno.EIO, "Input/output error")

    writer.append(b"one")
    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(StoreError, match="Input/output error"):
        writer.truncate_durably(SEGMENT_HEADER_BYTES)
    writer.path.write_bytes(b"longer")
    with pytest.raises(StoreError, match="Input/output error"):
        SegmentWriter.reopen(writer.path, 3)


@contextmanager
def limit_file_size(size):
    """Limit the size of all files that this process writes."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))


def test_append_beyond_the_file_size_limit_fails_and_leaves_the_journal_unchanged(tmp_path):
    journal = Journal.open(tmp_path, JournalConfig())
    record(journal, replacements(3).deltas)
    size = segment_path(tmp_path, 1).stat().st_size
    with limit_file_size(size + 50):
        for _ in range(2):
            with pytest.raises(StoreError, match="can't be written: File too large"):
                journal.append(replacement(4), "x", 0)
            assert segment_path(tmp_path, 1).stat().st_size == size
    assert journal.last_sequence_number == 3
    record(journal, [replacement(4)])
    assert [entry.sequence_number for entry in journal.read()] == [1, 2, 3, 4]
    journal.close()


@pytest.fixture
def small_disk(tmp_path):
    """A mounted file system of one MiB."""
    with faults.small_disk(tmp_path / "disk", megabytes=1) as path:
        yield path


def test_journal_on_a_full_disk_keeps_exactly_the_acknowledged_records(small_disk):
    journal = Journal.open(small_disk, JournalConfig(segment_bytes=100_000))
    number = 0

    def fill():
        nonlocal number
        while True:
            record(journal, [replacement(number + 1)], client="x" * 500)
            number += 1

    with pytest.raises(StoreError, match="No space left on device"):
        fill()
    with pytest.raises(StoreError, match="No space left on device"):
        journal.append(replacement(number + 1), os.urandom(5000).hex(), 0)
    assert [entry.sequence_number for entry in journal.read()] == list(range(1, number + 1))
    for path in sorted(small_disk.glob("journal/*"))[:2]:
        path.unlink()
    record(journal, [replacement(number + 1)])
    journal.close()
    journal = Journal.open(small_disk, JournalConfig())
    assert journal.last_sequence_number == number + 1
    assert journal.incomplete_tail_bytes == 0
    journal.close()
