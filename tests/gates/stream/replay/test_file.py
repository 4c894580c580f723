"""Tests for the history file after torn writes, corruption, a full disk and rewrites."""

from __future__ import annotations

import errno
import logging
import os

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.stepped import ids, item

from triplewire.broker.errors import StoreError
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay import file as history_file
from triplewire.gates.stream.replay.file import RECORD_HEADER_BYTES, ReplayFile, ReplayFileContents


def entry(number, body=b"body"):
    return StreamEntry(number, item(f"e{number}", body, headers=(("X-Foo", "bär"),)), 1000.25 + number)


def write_entries(path, *numbers):
    """Append the numbered entries to a history file, close it, and return its bytes."""
    file, _ = ReplayFile.open(path, "source-1")
    for number in numbers:
        file.append([entry(number)])
    file.close()
    return path.read_bytes()


def read(path):
    file, contents = ReplayFile.open(path, "other")
    file.close()
    return contents


def test_entries_and_source_id_round_trip(tmp_path):
    path = tmp_path / "streams" / "events.items"
    write_entries(path, 1, 2, 7)
    assert read(path) == ReplayFileContents("source-1", [entry(1), entry(2), entry(7)], 7)


def test_new_file_persists_its_source_id(tmp_path):
    path = tmp_path / "events.items"
    file, contents = ReplayFile.open(path, "source-1")
    file.close()
    assert contents == ReplayFileContents("source-1", [], 0)
    assert read(path) == contents


def test_partly_written_last_record_is_cut_off_on_open_whatever_its_length(tmp_path, caplog):
    path = tmp_path / "events.items"
    two = len(write_entries(path, 1, 2))
    whole = write_entries(path, 3)
    for length in range(two, len(whole)):
        path.write_bytes(whole[:length])
        file, contents = ReplayFile.open(path, "other")
        assert ids(contents.entries) == ["e1", "e2"]
        file.append([entry(4)])
        file.close()
        assert ids(read(path).entries) == ["e1", "e2", "e4"]
    assert not (tmp_path / "events.items.damaged").exists()
    assert "a torn record of 1 bytes was cut off" in caplog.text


def test_trailing_zero_bytes_are_cut_off_when_the_history_file_is_opened(tmp_path):
    """File systems can leave them after a power loss."""
    path = tmp_path / "events.items"
    whole = write_entries(path, 1)
    path.write_bytes(whole + bytes(5000))
    assert ids(read(path).entries) == ["e1"]
    assert path.stat().st_size == len(whole)


def test_corrupt_file_is_backed_up_and_logged(tmp_path, caplog):
    path = tmp_path / "events.items"
    one = len(write_entries(path, 1))
    bytes_ = bytearray(write_entries(path, 2, 3))
    bytes_[one + RECORD_HEADER_BYTES + 3] ^= 1
    path.write_bytes(bytes_)
    with caplog.at_level(logging.ERROR, logger="triplewire.gates.stream"):
        assert ids(read(path).entries) == ["e1"]
    assert (tmp_path / "events.items.damaged").read_bytes() == bytes_
    assert f"is damaged at byte {one}" in caplog.text


def test_file_in_an_unknown_format_is_backed_up_and_replaced_by_an_empty_history(tmp_path):
    path = tmp_path / "events.items"
    path.write_bytes(b"something else that stands here " * 10)
    assert read(path) == ReplayFileContents("other", [], 0)
    assert (tmp_path / "events.items.damaged").read_bytes().startswith(b"something else")


@given(st.binary(max_size=200), st.integers(0, 400))
@settings(max_examples=examples(50), deadline=None)
def test_arbitrary_corruption_leaves_a_prefix_of_the_entries(tmp_path_factory, noise, at):
    path = tmp_path_factory.mktemp("any") / "events.items"
    whole = write_entries(path, 1, 2)
    path.write_bytes(whole[:at] + noise)
    contents = read(path)
    assert contents.entries == [entry(1), entry(2)][: len(contents.entries)]
    assert read(path) == contents


def test_append_that_fails_on_a_full_disk_leaves_none_of_its_entries_in_the_file(tmp_path, monkeypatch):
    path = tmp_path / "events.items"
    file, _ = ReplayFile.open(path, "source-1")
    file.append([entry(1)])
    real = os.write

    def full(fd, data):
        if len(data) < 100:
            raise OSError(errno.ENOSPC, "No space left on device")
        return real(fd, data[: len(data) // 2])

    with monkeypatch.context() as patched:
        patched.setattr(history_file.os, "write", full)
        with pytest.raises(StoreError, match="No space left on device"):
            file.append([entry(2), entry(3)])
    file.append([entry(4)])
    file.close()
    assert ids(read(path).entries) == ["e1", "e4"]


def test_partial_record_is_removed_before_next_append(tmp_path, monkeypatch):
    path = tmp_path / "events.items"
    file, _ = ReplayFile.open(path, "source-1")
    real = os.write

    def failing(fd, data):
        real(fd, data[:40])
        raise OSError(errno.EIO, "Input/output error")

    def no_truncate(fd, size):
        raise OSError(errno.EIO, "Input/output error")

    with monkeypatch.context() as patched:
        patched.setattr(history_file.os, "write", failing)
        patched.setattr(history_file.os, "ftruncate", no_truncate)
        for _ in range(2):
            with pytest.raises(StoreError):
                file.append([entry(1)])
    file.append([entry(2)])
    file.close()
    assert ids(read(path).entries) == ["e2"]


def test_rewrite_keeps_retained_and_newly_appended_entries(tmp_path):
    path = tmp_path / "events.items"
    file, _ = ReplayFile.open(path, "source-1")
    for number in range(1, 101):
        file.append([entry(number)])
    offset, large = file.size_bytes, path.stat().st_size
    file.append([entry(101)])
    file.rewrite(ReplayFileContents("source-1", [entry(99), entry(100)], 100), offset)
    file.append([entry(102)])
    assert file.size_bytes == path.stat().st_size < large / 10
    file.sync()
    file.close()
    assert read(path) == ReplayFileContents("source-1", [entry(99), entry(100), entry(101), entry(102)], 102)


def test_last_event_number_is_kept_when_the_file_is_rewritten_without_events(tmp_path):
    path = tmp_path / "events.items"
    file, _ = ReplayFile.open(path, "source-1")
    file.append([entry(1000)])
    file.rewrite(ReplayFileContents("source-1", [], 1000), file.size_bytes)
    file.close()
    assert read(path) == ReplayFileContents("source-1", [], 1000)


def test_rewritten_file_keeps_a_last_event_number_higher_than_its_last_stored_event(tmp_path):
    path = tmp_path / "events.items"
    file, _ = ReplayFile.open(path, "source-1")
    file.append([entry(4)])
    file.rewrite(ReplayFileContents("source-1", [entry(4)], 6), file.size_bytes)
    file.close()
    assert read(path).last_event_number == 6


def test_append_is_a_single_write_call(tmp_path, monkeypatch):
    file, _ = ReplayFile.open(tmp_path / "events.items", "source-1")
    calls = []
    real = os.write
    monkeypatch.setattr(history_file.os, "write", lambda fd, data: calls.append(len(data)) or real(fd, data))
    monkeypatch.setattr(history_file.os, "ftruncate", lambda *_: calls.append("cut"))
    before = file.size_bytes
    file.append([entry(1), entry(2)])
    first = file.size_bytes
    file.append([entry(3)])
    file.close()
    assert calls == [first - before, file.size_bytes - first]


def test_failed_rewrite_leaves_the_history_file_unchanged_and_no_temporary_file(tmp_path, monkeypatch):
    path = tmp_path / "events.items"
    file, _ = ReplayFile.open(path, "source-1")
    file.append([entry(1), entry(2)])

    def full(fd):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patched:
        patched.setattr(history_file.os, "fsync", full)
        with pytest.raises(StoreError):
            file.rewrite(ReplayFileContents("source-1", [entry(2)], 2), file.size_bytes)
        with pytest.raises(StoreError):
            file.sync()
    file.append([entry(3)])
    file.close()
    assert ids(read(path).entries) == ["e1", "e2", "e3"]
    assert [each.name for each in tmp_path.iterdir()] == ["events.items"]


def test_unwritable_folder_raises_store_error(tmp_path):
    (tmp_path / "streams").write_text("a file")
    with pytest.raises(StoreError, match=r"events\.items"):
        ReplayFile.open(tmp_path / "streams" / "events.items", "source-1")
