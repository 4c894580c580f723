"""Tests of the offsets and partitions of the streaming journal reader."""

from __future__ import annotations

import pickle
from datetime import UTC, datetime, timedelta

import pytest

pytest.importorskip("pyspark.sql.streaming.datasource", reason="this PySpark cannot limit batches")

from pyspark.sql.streaming.datasource import ReadAllAvailable, ReadMaxBytes

from triplewire.clients.historic.journal.limited_stream import LimitedStreamReader
from triplewire.clients.historic.journal.options import JournalSourceOptions
from triplewire.clients.historic.journal.origin import JournalGap, JournalPosition, JournalReadError
from triplewire.clients.historic.journal.readers import (
    RecordRangePartition,
    UnlimitedStreamReader,
    parse_integer_option,
    parse_start_position,
    read_partition,
)

from ..histories import append_records

PAST = datetime.now(UTC) - timedelta(hours=1)


def create_reader(directory, **options):
    return LimitedStreamReader({"data": str(directory), **options})


def test_offsets_advance_only_when_records_are_appended(tmp_path):
    append_records(tmp_path, PAST, 10)
    reader = create_reader(tmp_path)
    start = reader.initialOffset()
    assert start["sequence"] == 0
    end = reader.latestOffset(start, ReadAllAvailable())
    assert end["sequence"] == 10
    assert reader.latestOffset(end, ReadAllAvailable()) is end
    assert reader.partitions(end, end) == []
    append_records(tmp_path, PAST, 3)
    later = reader.latestOffset(end, ReadAllAvailable())
    assert later["sequence"] == 13
    assert later["epoch"] != end["epoch"]
    assert create_reader(tmp_path, after="5", epoch="e").initialOffset() == {"sequence": 5, "epoch": "e"}


def test_batch_bytes_option_limits_the_size_of_a_streaming_batch(tmp_path):
    append_records(tmp_path, PAST, 10)
    reader = create_reader(tmp_path, batch_bytes="300")
    assert reader.getDefaultReadLimit() == ReadMaxBytes(300)
    end = reader.latestOffset(reader.initialOffset(), reader.getDefaultReadLimit())
    assert 0 < end["sequence"] < 5


@pytest.mark.slow
def test_spark_available_now_trigger_ignores_records_appended_after_its_start(tmp_path):
    append_records(tmp_path, PAST, 4)
    reader = create_reader(tmp_path)
    reader.prepareForTriggerAvailableNow()
    start = reader.initialOffset()
    half = reader.latestOffset(start, ReadMaxBytes(1))
    append_records(tmp_path, PAST, 4)
    end = reader.latestOffset(half, ReadAllAvailable())
    assert (half["sequence"], end["sequence"]) == (1, 4)
    assert reader.latestOffset(end, ReadAllAvailable()) is end


@pytest.mark.slow
def test_reader_for_older_spark_reads_to_the_end_and_notices_another_journal(tmp_path):
    append_records(tmp_path, PAST, 4)
    reader = UnlimitedStreamReader({"data": str(tmp_path)})
    start = reader.latestOffset()
    append_records(tmp_path, PAST, 2)
    end = reader.latestOffset()
    batches = [batch for partition in reader.partitions(start, end) for batch in reader.read(partition)]
    assert {row["sequence"] for batch in batches for row in batch.to_pylist()} == {5, 6}
    for checkpoint in ({"sequence": 2, "epoch": "other"}, {"sequence": 9, "epoch": ""}):
        with pytest.raises(JournalGap):
            reader.partitions(checkpoint, end)


def test_pickled_reader_and_partitions_read_the_requested_records(tmp_path):
    append_records(tmp_path, PAST, 6)
    reader = pickle.loads(pickle.dumps(create_reader(tmp_path)))
    pieces = pickle.loads(pickle.dumps(reader.partitions({"sequence": 1, "epoch": ""}, {"sequence": 5, "epoch": ""})))
    rows = [row for piece in pieces for batch in reader.read(piece) for row in batch.to_pylist()]
    assert sorted({row["sequence"] for row in rows}) == [2, 3, 4, 5]
    assert len(rows) == 8
    again = read_partition(JournalSourceOptions(data=str(tmp_path)), RecordRangePartition(JournalPosition(1, ""), 5))
    assert [row for batch in again for row in batch.to_pylist()] == rows


def test_integer_options_are_parsed_and_invalid_values_rejected():
    assert parse_start_position({}) is None
    assert parse_start_position({"after": "3", "epoch": "e"}) == JournalPosition(3, "e")
    assert parse_integer_option({}, "snapshot", 4) == 4
    for options in ({}, {"snapshot": "-1"}, {"snapshot": "x"}, {"snapshot": "\u0663"}):
        with pytest.raises(JournalReadError, match="`snapshot` must be a number"):
            parse_integer_option(options, "snapshot")
