"""Tests for the checkpoint of how far a persistent stream has been read."""

from __future__ import annotations

import os

import pytest

from triplewire.broker.errors import StoreError
from triplewire.gates.stream.sources.checkpoint import ReaderCheckpoint


def save_checkpoint(path, number, whose="s urn:g"):
    """Write a checkpoint file with `number`, and close it."""
    checkpoint = ReaderCheckpoint(path, whose, 10**9)
    checkpoint.save(number)
    checkpoint.close()
    checkpoint.close()


@pytest.fixture
def path(tmp_path):
    return tmp_path / "events.stored"


@pytest.mark.parametrize("number", [0, 1, 2**40])
def test_saved_number_of_the_last_stored_event_is_read_back_after_close_or_crash(path, number):
    save_checkpoint(path, number)
    checkpoint = ReaderCheckpoint(path, "s urn:g", 2**41)
    assert checkpoint.event_number == number
    checkpoint.save(number + 1)
    again = ReaderCheckpoint(path, "s urn:g", 2**41)
    assert again.event_number == number + 1
    for each in (checkpoint, again):
        each.close()
    assert path.stat().st_size == 16


@pytest.mark.parametrize(("whose", "last"), [("other urn:g", 100), ("s urn:h", 100), ("s urn:g", 4)])
def test_checkpoint_resets_to_zero_if_it_is_for_another_stream_or_graph_or_too_far_ahead(path, whose, last):
    save_checkpoint(path, 5)
    checkpoint = ReaderCheckpoint(path, whose, last)
    assert checkpoint.event_number == 0
    checkpoint.close()
    checkpoint = ReaderCheckpoint(path, whose, 100)
    assert checkpoint.event_number == 0
    checkpoint.close()


def test_corrupt_checkpoint_reads_as_zero(path):
    save_checkpoint(path, 77)
    data = path.read_bytes()
    for place in range(len(data)):
        for broken in (data[:place], data[:place] + bytes([data[place] ^ 1]) + data[place + 1 :]):
            path.write_bytes(broken)
            checkpoint = ReaderCheckpoint(path, "s urn:g", 10**9)
            assert checkpoint.event_number == 0
            checkpoint.close()


def test_unopenable_checkpoint_raises_store_error_with_path(tmp_path):
    with pytest.raises(StoreError, match=rf"Is a directory \({tmp_path}"):
        ReaderCheckpoint(tmp_path, "s", 1)


def test_checkpoint_write_error_is_logged_once_and_not_raised(path, monkeypatch, caplog):
    checkpoint = ReaderCheckpoint(path, "s", 100)
    with monkeypatch.context() as patch:
        patch.setattr(os, "pwrite", lambda *_: (_ for _ in ()).throw(OSError(28, "No space left on device")))
        checkpoint.save(1)
        checkpoint.save(2)
    (record,) = caplog.records
    assert f"No space left on device ({path})" in record.message
    checkpoint.save(3)
    checkpoint.close()
    checkpoint = ReaderCheckpoint(path, "s", 100)
    assert checkpoint.event_number == 3
    checkpoint.close()
