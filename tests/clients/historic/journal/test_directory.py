"""Tests of reading a journal from a data directory while a broker may be writing it."""

from __future__ import annotations

import shutil
import time
from datetime import UTC, datetime, timedelta

import pytest
from pyoxigraph import NamedNode, Quad, Store

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.segment import list_segment_start_sequences
from triplewire.broker.journal.snapshot_writer import take_snapshot
from triplewire.broker.model import QuadDelta
from triplewire.clients.historic.journal.directory import DirectoryJournalSource
from triplewire.clients.historic.journal.origin import JournalGap, JournalPosition, JournalReadError

from ..histories import P, append_records

PAST = datetime.now(UTC) - timedelta(hours=1)
UNLIMITED_BYTES = 1 << 62
SMALL_JOURNAL = JournalConfig(segment_bytes=1_000, keep_bytes=1, snapshots_kept=1)


class FakeTime:
    """A stand-in for the module `time`, whose clock advances only in `sleep`."""

    def __init__(self, now):
        self._now = float(int(now))  # whole seconds, because records round their time to milliseconds

    def time(self):
        return self._now

    def sleep(self, seconds):
        self._now += seconds


def insert_delta(number):
    return QuadDelta(frozenset({Quad(P, P, NamedNode(f"http://example.org/{number}"))}), frozenset())


def read_sequences(origin, after, upto):
    return [record.sequence_number for record in origin.read_records(after, upto)]


def test_split_ranges_cover_every_record_exactly_once(tmp_path):
    append_records(tmp_path, PAST, 40, SMALL_JOURNAL)
    origin = DirectoryJournalSource(tmp_path)
    begin = origin.find_oldest_state()
    assert (begin.position.sequence, begin.snapshot_sequence, begin.time_ms) == (
        0,
        None,
        int(PAST.timestamp() * 1000),
    )
    end = origin.find_batch_end(begin.position, UNLIMITED_BYTES)
    assert end.sequence == 40
    assert origin.find_batch_end(end, UNLIMITED_BYTES) == end
    pieces = origin.split_record_range(JournalPosition(3, ""), 38)
    assert len(pieces) > 5
    assert [number for after, upto in pieces for number in read_sequences(origin, after, upto)] == [*range(4, 39)]
    assert origin.split_record_range(end, 40) == []


def test_small_batch_limit_still_advances_through_all_records(tmp_path):
    append_records(tmp_path, PAST, 40, SMALL_JOURNAL)
    origin = DirectoryJournalSource(tmp_path)
    places = [origin.find_oldest_state().position]
    while (end := origin.find_batch_end(places[-1], 1)) != places[-1]:
        places.append(end)
    assert places[-1].sequence == 40
    assert len(places) > 5


def test_journal_record_is_readable_only_after_it_can_no_longer_be_rolled_back(tmp_path, monkeypatch):
    clock = FakeTime(time.time())
    monkeypatch.setattr("triplewire.clients.historic.journal.directory.time", clock)
    append_records(tmp_path, PAST, 2)
    journal = Journal.open(tmp_path, JournalConfig())
    try:
        origin = DirectoryJournalSource(tmp_path)
        begin = origin.find_oldest_state().position
        journal.append(insert_delta("refused"), "", clock.time())
        assert origin.find_batch_end(begin, UNLIMITED_BYTES).sequence == 2
        journal.undo_last_record()
        assert origin.find_batch_end(begin, UNLIMITED_BYTES).sequence == 2
        journal.append(insert_delta("instead"), "", clock.time())
        journal.commit_last_record()
        origin.wait_until_records_irrevocable()
        assert origin.find_batch_end(begin, UNLIMITED_BYTES).sequence == 3
        (record,) = origin.read_records(JournalPosition(2, ""), 3)
        assert b"instead" in record.inserted_nquads
    finally:
        journal.close()


def test_reading_trimmed_records_raises_gap_error_and_oldest_position_moves_forward(tmp_path):
    append_records(tmp_path, PAST, 40, SMALL_JOURNAL)
    journal = Journal.open(tmp_path, SMALL_JOURNAL)
    try:
        origin = DirectoryJournalSource(tmp_path)
        late = origin.read_records(JournalPosition(0, ""), 40)
        assert next(late).sequence_number == 1
        take_snapshot(journal, Store(), SMALL_JOURNAL, time.time())
        first = list_segment_start_sequences(tmp_path)[0]
        assert first > 20
        with pytest.raises(JournalGap, match=f"no longer retained; it begins with record {first}"):
            list(late)
        with pytest.raises(JournalGap, match=rf"record 11 .* it begins with record {first}.*journal\.keep_bytes"):
            origin.find_batch_end(JournalPosition(10, ""), UNLIMITED_BYTES)
        begin = DirectoryJournalSource(tmp_path).find_oldest_state()
        assert (begin.position.sequence, begin.snapshot_sequence, begin.snapshot_end_sequence) == (
            first - 1,
            40,
            40,
        )
        assert origin.list_snapshot_parts(40) == []
        with pytest.raises(JournalGap, match="snapshot 7 no longer exists"):
            origin.list_snapshot_parts(7)
    finally:
        journal.close()


def test_sequence_number_reused_by_a_diverged_journal_copy_raises_gap_error(tmp_path):
    append_records(tmp_path / "a", PAST, 3)
    shutil.copytree(tmp_path / "a", tmp_path / "b")
    append_records(tmp_path / "a", PAST, 3)
    origin = DirectoryJournalSource(tmp_path / "a")
    place = origin.find_batch_end(origin.find_oldest_state().position, UNLIMITED_BYTES)
    append_records(tmp_path / "b", PAST, 5)
    append_records(tmp_path / "b", PAST, 5)
    with pytest.raises(JournalGap, match="lost record 6"):
        DirectoryJournalSource(tmp_path / "b").find_batch_end(place, UNLIMITED_BYTES)
    assert (
        DirectoryJournalSource(tmp_path / "b").find_batch_end(place._replace(epoch=""), UNLIMITED_BYTES).sequence == 13
    )


def test_missing_or_damaged_journal_raises_read_error_with_location(tmp_path):
    with pytest.raises(JournalReadError, match="there is no journal"):
        DirectoryJournalSource(tmp_path / "none").find_oldest_state()
    append_records(tmp_path, PAST, 3)
    (path,) = (tmp_path / "journal").iterdir()
    data = bytearray(path.read_bytes())
    data[120] ^= 1
    path.write_bytes(data)
    with pytest.raises(JournalReadError, match=path.name):
        DirectoryJournalSource(tmp_path).find_batch_end(JournalPosition(0, ""), UNLIMITED_BYTES)
    with pytest.raises(JournalReadError, match=path.name):
        list(DirectoryJournalSource(tmp_path).read_records(JournalPosition(0, ""), 3))
