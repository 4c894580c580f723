"""Tests for verifying and dumping a journal that may be open or damaged."""

from __future__ import annotations

import pyoxigraph
import pytest
from support.deltas import record, replacement, replacements

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal.inspection import dump, verify
from triplewire.broker.journal.segment import list_segment_starts, segment_path
from triplewire.broker.journal.snapshot_writer import take_snapshot


@pytest.fixture
def directory(journal):
    """The directory of an open journal with twenty records in several segments, and a snapshot after ten."""
    store = pyoxigraph.Store()
    deltas = replacements(20).deltas
    record(journal, deltas[:10], store)
    take_snapshot(journal, store, JournalConfig(), 0)
    record(journal, deltas[10:], store)
    return journal.directory


def test_verify_lists_the_files_of_an_intact_journal(directory):
    report = verify(directory)
    assert report.problems == ()
    assert [segment.first_sequence for segment in report.segments] == list_segment_starts(directory)
    assert [segment.last_sequence + 1 for segment in report.segments] == [
        *list_segment_starts(directory)[1:],
        21,
    ]
    assert all(segment.size == segment.path.stat().st_size for segment in report.segments)
    (snapshot,) = report.snapshots
    assert (snapshot.sequence, snapshot.quads, snapshot.problem) == (10, 1, "")
    assert snapshot.size > 0


def test_verify_reports_every_damaged_file(directory):
    segment_starts = list_segment_starts(directory)
    path = segment_path(directory, segment_starts[1])
    data = bytearray(path.read_bytes())
    data[-10] ^= 4
    path.write_bytes(data)
    segment_path(directory, segment_starts[-2]).unlink()
    with segment_path(directory, segment_starts[-1]).open("ab") as file:
        file.write(b"TW")
    (directory / "snapshots" / f"{10:020}" / "manifest.json").unlink()
    report = verify(directory)
    assert [segment.torn_bytes for segment in report.segments][-1] == 2
    damaged, missing, snapshot = report.problems
    assert f"{path} is damaged at byte" in damaged
    assert f"a segment that begins with record {segment_starts[-2]}, not {segment_starts[-1]}" in missing
    assert "manifest.json is damaged" in snapshot


def test_verify_finds_no_problems_in_an_empty_directory(tmp_path):
    report = verify(tmp_path)
    assert (report.segments, report.snapshots, report.problems) == ((), (), ())


def test_dump_yields_the_requested_range_of_records(directory):
    dumped = list(dump(directory, 3, 6))
    assert [entry.sequence for entry in dumped] == [4, 5, 6]
    assert [entry.delta() for entry in dumped] == [replacement(n) for n in (4, 5, 6)]
    assert len(list(dump(directory))) == 20
    assert list(dump(directory, 20)) == []


def test_dump_raises_for_damaged_or_deleted_records(directory):
    path = segment_path(directory, list_segment_starts(directory)[1])
    path.write_bytes(path.read_bytes()[:-1])
    dumped = []
    with pytest.raises(JournalDamaged):
        dumped.extend(entry.sequence for entry in dump(directory))
    segment_path(directory, 1).unlink()
    with pytest.raises(StoreError, match="record 1 is not kept"):
        list(dump(directory))
