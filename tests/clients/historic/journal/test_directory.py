"""Tests of reading a journal from a data directory while a broker may be writing it."""

from __future__ import annotations

import shutil
import time
from datetime import UTC, datetime, timedelta

import pytest
from pyoxigraph import NamedNode, Quad, Store

from triplewire.broker.config import JournalConfig
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.segment import first_sequences
from triplewire.broker.journal.snapshot_writer import checkpoint
from triplewire.broker.model import QuadDelta
from triplewire.clients.historic.journal.directory import JournalDirectory
from triplewire.clients.historic.journal.place import JournalGap, OriginError, Place

from ..histories import P, append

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
    return [record.sequence for record in origin.records(after, upto)]


def test_split_ranges_cover_every_record_exactly_once(tmp_path):
    append(tmp_path, PAST, 40, SMALL_JOURNAL)
    origin = JournalDirectory(tmp_path)
    begin = origin.beginning()
    assert (begin.place.sequence, begin.snapshot, begin.time_ms) == (0, None, int(PAST.timestamp() * 1000))
    end = origin.end(begin.place, UNLIMITED_BYTES)
    assert end.sequence == 40
    assert origin.end(end, UNLIMITED_BYTES) == end
    pieces = origin.pieces(Place(3, ""), 38)
    assert len(pieces) > 5
    assert [number for after, upto in pieces for number in read_sequences(origin, after, upto)] == [
        *range(4, 39)
    ]
    assert origin.pieces(end, 40) == []


def test_small_batch_limit_still_advances_through_all_records(tmp_path):
    append(tmp_path, PAST, 40, SMALL_JOURNAL)
    origin = JournalDirectory(tmp_path)
    places = [origin.beginning().place]
    while (end := origin.end(places[-1], 1)) != places[-1]:
        places.append(end)
    assert places[-1].sequence == 40
    assert len(places) > 5


def test_record_is_readable_only_after_it_can_no_longer_be_undone(tmp_path, monkeypatch):
    clock = FakeTime(time.time())
    monkeypatch.setattr("triplewire.clients.historic.journal.directory.time", clock)
    append(tmp_path, PAST, 2)
    journal = Journal.open(tmp_path, JournalConfig())
    try:
        origin = JournalDirectory(tmp_path)
        begin = origin.beginning().place
        journal.append(insert_delta("refused"), "", clock.time())
        assert origin.end(begin, UNLIMITED_BYTES).sequence == 2
        journal.undo_last()
        assert origin.end(begin, UNLIMITED_BYTES).sequence == 2
        journal.append(insert_delta("instead"), "", clock.time())
        journal.settle()
        origin.settle()
        assert origin.end(begin, UNLIMITED_BYTES).sequence == 3
        (record,) = origin.records(Place(2, ""), 3)
        assert b"instead" in record.inserted
    finally:
        journal.close()


def test_trimmed_segments_raise_journal_gap_and_move_the_start(tmp_path):
    append(tmp_path, PAST, 40, SMALL_JOURNAL)
    journal = Journal.open(tmp_path, SMALL_JOURNAL)
    try:
        origin = JournalDirectory(tmp_path)
        late = origin.records(Place(0, ""), 40)
        assert next(late).sequence == 1
        checkpoint(journal, Store(), SMALL_JOURNAL, time.time())
        first = first_sequences(tmp_path)[0]
        assert first > 20
        with pytest.raises(JournalGap, match=f"no longer retained; it begins with record {first}"):
            list(late)
        with pytest.raises(
            JournalGap, match=rf"record 11 .* it begins with record {first}.*journal\.keep_bytes"
        ):
            origin.end(Place(10, ""), UNLIMITED_BYTES)
        begin = JournalDirectory(tmp_path).beginning()
        assert (begin.place.sequence, begin.snapshot, begin.until) == (first - 1, 40, 40)
        assert origin.snapshot_parts(40) == []
        with pytest.raises(JournalGap, match="snapshot 7 no longer exists"):
            origin.snapshot_parts(7)
    finally:
        journal.close()


def test_sequence_number_reused_in_another_epoch_raises_journal_gap(tmp_path):
    append(tmp_path / "a", PAST, 3)
    shutil.copytree(tmp_path / "a", tmp_path / "b")
    append(tmp_path / "a", PAST, 3)
    origin = JournalDirectory(tmp_path / "a")
    place = origin.end(origin.beginning().place, UNLIMITED_BYTES)
    append(tmp_path / "b", PAST, 5)
    append(tmp_path / "b", PAST, 5)
    with pytest.raises(JournalGap, match="lost record 6"):
        JournalDirectory(tmp_path / "b").end(place, UNLIMITED_BYTES)
    assert JournalDirectory(tmp_path / "b").end(place._replace(epoch=""), UNLIMITED_BYTES).sequence == 13


def test_missing_or_damaged_journal_raises_read_error_with_location(tmp_path):
    with pytest.raises(OriginError, match="there is no journal"):
        JournalDirectory(tmp_path / "none").beginning()
    append(tmp_path, PAST, 3)
    (path,) = (tmp_path / "journal").iterdir()
    data = bytearray(path.read_bytes())
    data[120] ^= 1
    path.write_bytes(data)
    with pytest.raises(OriginError, match=path.name):
        JournalDirectory(tmp_path).end(Place(0, ""), UNLIMITED_BYTES)
    with pytest.raises(OriginError, match=path.name):
        list(JournalDirectory(tmp_path).records(Place(0, ""), 3))
