"""Tests for reading records in order across segments."""

from __future__ import annotations

import pyoxigraph
import pytest
from support.deltas import record, replacement, replacements

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import JournalDamaged, StoreError
from triplewire.broker.journal import reader as reader_module
from triplewire.broker.journal import record as record_module
from triplewire.broker.journal.reader import JournalReader
from triplewire.broker.journal.segment import list_segment_start_sequences, segment_path
from triplewire.broker.journal.snapshot_writer import take_snapshot


def read_sequences(reader):
    return [entry.sequence_number for entry in reader]


def test_directory_without_a_journal_has_no_records(tmp_path):
    with JournalReader(tmp_path) as reader:
        assert read_sequences(reader) == []


def test_reader_yields_only_the_records_after_the_given_sequence_number(journal, tmp_path):
    record(journal, replacements(30).deltas)
    for after in range(33):
        with JournalReader(tmp_path, after) as reader:
            assert read_sequences(reader) == list(range(after + 1, 31))


def test_iterating_again_continues_with_new_records(journal):
    record(journal, replacements(10).deltas)
    with journal.read(2) as reader:
        assert next(iter(reader)).sequence_number == 3
        assert next(iter(reader)).sequence_number == 4
        assert reader.next_sequence_number == 5
        assert read_sequences(reader) == list(range(5, 11))
        assert read_sequences(reader) == []
        record(journal, replacements(20).deltas)
        assert read_sequences(reader) == list(range(11, 31))


def test_partly_written_last_record_is_skipped(journal, tmp_path):
    record(journal, replacements(3).deltas)
    with segment_path(tmp_path, 1).open("ab") as file:
        file.write(b"TWJr, the beginning of")
    with JournalReader(tmp_path) as reader:
        assert read_sequences(reader) == [1, 2, 3]


def test_missing_middle_segment_file_raises_journal_damaged(journal, tmp_path):
    record(journal, replacements(30).deltas)
    segment_starts = list_segment_start_sequences(tmp_path)
    segment_path(tmp_path, segment_starts[2]).unlink()
    with JournalReader(tmp_path) as reader:
        with pytest.raises(
            JournalDamaged,
            match=f"a segment that begins with record {segment_starts[2]}, not {segment_starts[3]}",
        ):
            read_sequences(reader)
        assert reader.next_sequence_number == segment_starts[2]


def test_truncated_middle_segment_file_raises_journal_damaged(journal, tmp_path):
    record(journal, replacements(30).deltas)
    original = segment_path(tmp_path, 1).read_bytes()
    segment_path(tmp_path, 1).write_bytes(original[:-1])
    with JournalReader(tmp_path) as reader, pytest.raises(JournalDamaged, match="later segments exist"):
        read_sequences(reader)
    second = segment_path(tmp_path, list_segment_start_sequences(tmp_path)[1])
    segment_path(tmp_path, 1).write_bytes(original)
    second.write_bytes(second.read_bytes()[:60])
    with JournalReader(tmp_path) as reader, pytest.raises(JournalDamaged, match="in full"):
        read_sequences(reader)


def test_reading_deleted_records_raises_store_error(tmp_path, journal):
    store = pyoxigraph.Store()
    record(journal, replacements(30).deltas, store)
    slow_reader = journal.read()
    assert next(iter(slow_reader)).sequence_number == 1
    take_snapshot(journal, store, JournalConfig(), 0)
    journal.apply_retention(10**10)
    first_retained = journal.first_sequence_number
    with pytest.raises(
        StoreError, match=f"the journal begins with record {first_retained}; record 3 is no longer retained"
    ):
        read_sequences(journal.read(2))
    with pytest.raises(StoreError, match="was deleted from the journal before it could be read"):
        read_sequences(slow_reader)
    assert 1 < slow_reader.next_sequence_number < first_retained
    slow_reader.close()


def test_segment_deleted_between_listing_and_opening_raises_store_error(tmp_path, journal, monkeypatch):
    record(journal, replacements(3).deltas)
    monkeypatch.setattr(reader_module, "list_segment_start_sequences", lambda _: [2])
    with JournalReader(tmp_path, 2) as reader, pytest.raises(StoreError, match="before it could be read"):
        read_sequences(reader)


def test_nquads_written_by_another_writer_version_are_normalized_when_read(tmp_path, journal, monkeypatch):
    record(journal, [replacement(1)])
    monkeypatch.setattr(record_module, "WRITER_VERSION", "9.9.9")
    monkeypatch.setattr(record_module, "convert_nquads", lambda text, _: text.upper())
    with JournalReader(tmp_path) as reader:
        (entry,) = reader
    assert b"HTTP://EXAMPLE.ORG/SENSOR" in entry.inserted_nquads


def test_unparsable_record_with_a_valid_checksum_raises_journal_damaged(tmp_path, journal, monkeypatch):
    record(journal, [replacement(1)])
    monkeypatch.setattr(record_module, "WRITER_VERSION", "9.9.9")

    def refuse(text, _):
        raise SyntaxError("not N-Quads")

    monkeypatch.setattr(record_module, "convert_nquads", refuse)
    with JournalReader(tmp_path) as reader, pytest.raises(JournalDamaged, match="not N-Quads"):
        read_sequences(reader)


def test_corruption_error_names_the_file_and_byte_offset_being_read(tmp_path, journal):
    with JournalReader(tmp_path) as reader:
        assert reader.make_corruption_error("x").path == str(tmp_path / "journal")
        record(journal, [replacement(1)])
        read_sequences(reader)
        path = segment_path(tmp_path, 1)
        assert (reader.make_corruption_error("x").path, reader.make_corruption_error("x").byte_offset) == (
            str(path),
            path.stat().st_size,
        )
