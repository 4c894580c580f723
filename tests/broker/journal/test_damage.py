"""Tests that recovery from damaged files gives the dataset of some record or an error, and never other data."""

from __future__ import annotations

import logging

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.deltas import ModelDataset, examples, fresh_directory, histories, record

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged
from triplewire.broker.journal.inspection import verify_data_directory
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.recovery import recover
from triplewire.broker.journal.snapshot_writer import take_snapshot

pytestmark = pytest.mark.slow

CONFIG = JournalConfig(segment_bytes=1500, snapshots_kept=2)


def write_journal_files(directory, history, data):
    """Write a journal with several segments and snapshots, and return the paths of its files."""
    store = pyoxigraph.Store()
    journal = Journal.open(directory, CONFIG)
    for delta in history.deltas:
        record(journal, [delta], store)
        if data.draw(st.integers(0, 3)) == 0:
            take_snapshot(journal, store, CONFIG, 0)
    journal.close()
    return sorted(
        path for folder in ("journal", "snapshots") for path in (directory / folder).rglob("*") if path.is_file()
    )


def try_recover(directory):
    """Return the sequence number and dataset that recovery reaches, or None if it reports damage."""
    store = pyoxigraph.Store()
    try:
        return recover(directory, store).last_sequence_number, ModelDataset.of(store)
    except JournalDamaged:
        return None


@given(histories(min_size=3, max_size=10), st.data())
@examples(40)
def test_flipped_bit_is_reported_or_does_not_affect_recovery(history, data):
    logging.disable()
    with fresh_directory() as directory:
        files = write_journal_files(directory, history, data)
        for _ in range(12):
            path = data.draw(st.sampled_from(files))
            original = path.read_bytes()
            bit_index = data.draw(st.integers(0, len(original) * 8 - 1))
            corrupted = bytearray(original)
            corrupted[bit_index // 8] ^= 1 << bit_index % 8
            path.write_bytes(corrupted)
            result = try_recover(directory)
            if result is not None:
                assert result == (len(history.deltas), history.worlds[-1])
            if path.suffix == ".twj":
                assert str(path) in "".join(verify_data_directory(directory).problems)
            path.write_bytes(original)
    logging.disable(logging.NOTSET)


@given(histories(min_size=3, max_size=10), st.data())
@examples(40)
def test_truncated_file_is_reported_or_loses_only_the_journal_tail(history, data):
    logging.disable()
    with fresh_directory() as directory:
        files = write_journal_files(directory, history, data)
        last = max(path for path in files if path.suffix == ".twj")
        for _ in range(12):
            path = data.draw(st.sampled_from([*files, last, last]))
            original = path.read_bytes()
            size = data.draw(st.integers(0, len(original) - 1))
            path.write_bytes(original[:size] + bytes(data.draw(st.sampled_from([0, 0, 1, 100]))))
            result = try_recover(directory)
            if result is not None:
                sequence, world = result
                assert world == history.worlds[sequence]
                assert path == last or sequence == len(history.deltas)
            path.write_bytes(original)
    logging.disable(logging.NOTSET)
