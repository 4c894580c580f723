"""Tests for the wire format between a leader and its followers."""

from __future__ import annotations

import io

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.deltas import ModelDataset, examples, fresh_directory, histories, record, replacement

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import StoreError
from triplewire.broker.journal import feed
from triplewire.broker.journal.feed import (
    JournalFeedParser,
    JournalHeartbeat,
    RecordTooLarge,
    SnapshotStream,
    decode_and_normalize_record,
    encode_heartbeat,
    load_snapshot,
)
from triplewire.broker.journal.journal import Journal
from triplewire.broker.journal.quad_lines import WRITER_VERSION
from triplewire.broker.journal.snapshot_writer import take_snapshot

MAX_RECORD_BYTES = 1_000_000


@examples(60)
@given(histories(), st.data())
def test_records_and_heartbeats_are_parsed_from_any_split(history, data):
    with fresh_directory() as directory:
        journal = Journal.open(directory, JournalConfig(segment_bytes=300))
        record(journal, history.deltas)
        with journal.read() as reader:
            sent = b"".join(encoded + encode_heartbeat(sequence) for sequence, encoded in reader.encoded_records())
        journal.close()
    parser = JournalFeedParser(MAX_RECORD_BYTES)
    messages = []
    while sent:
        size = data.draw(st.integers(1, len(sent)))
        messages += parser.feed(sent[:size])
        sent = sent[size:]
    assert [message.last_sequence_number for message in messages if isinstance(message, JournalHeartbeat)] == list(
        range(1, len(history.deltas) + 1)
    )
    records = [
        decode_and_normalize_record(message, WRITER_VERSION)
        for message in messages
        if not isinstance(message, JournalHeartbeat)
    ]
    assert [entry.to_quad_delta() for entry in records] == history.deltas


@pytest.fixture
def sent(journal):
    record(journal, [replacement(number) for number in range(1, 4)])
    return b"".join(encoded for _, encoded in journal.read().encoded_records()) + encode_heartbeat(3)


def test_flipped_bit_in_the_replication_stream_never_yields_a_wrong_message(sent):
    expected = JournalFeedParser(MAX_RECORD_BYTES).feed(sent)
    for index in range(len(sent)):
        corrupted = bytearray(sent)
        corrupted[index] ^= 1 << (index % 8)
        try:
            messages = JournalFeedParser(MAX_RECORD_BYTES).feed(bytes(corrupted))
        except ValueError:
            continue
        assert messages == expected[: len(messages)]
        assert len(messages) < len(expected)


def test_oversized_replicated_record_is_rejected_as_soon_as_its_header_arrives(sent):
    with pytest.raises(RecordTooLarge):
        JournalFeedParser(10).feed(sent[:60])


def write_history_and_snapshot(journal, history, config):
    store = pyoxigraph.Store()
    record(journal, history.deltas, store)
    take_snapshot(journal, store, config, 2000.0)
    return store


@examples(30)
@given(histories())
def test_streamed_snapshot_round_trips(history):
    config = JournalConfig()
    with fresh_directory() as directory:
        journal = Journal.open(directory, config)
        write_history_and_snapshot(journal, history, config)
        journal.close()
        stream = SnapshotStream(directory, "epoch")
        sent = b"".join(stream.chunks())
        stream.close()
    store = pyoxigraph.Store()
    header = load_snapshot(io.BytesIO(sent), store)
    assert (header.epoch, header.sequence) == ("epoch", len(history.deltas))
    assert header.quads == len(history.worlds[-1].quads)
    assert ModelDataset.of(store) == history.worlds[-1]


def test_empty_journal_streams_an_empty_snapshot(tmp_path):
    Journal.open(tmp_path, JournalConfig()).close()
    stream = SnapshotStream(tmp_path, "e")
    header = load_snapshot(io.BytesIO(b"".join(stream.chunks())), pyoxigraph.Store())
    assert (header.sequence, header.quads) == (0, 0)


def test_snapshot_deleted_during_streaming_is_still_sent(tmp_path, monkeypatch):
    monkeypatch.setattr(feed, "_READ_CHUNK_BYTES", 10)
    config = JournalConfig(snapshots_kept=1)
    journal = Journal.open(tmp_path, config)
    store = pyoxigraph.Store()
    record(journal, [replacement(1)], store)
    take_snapshot(journal, store, config, 2000.0)
    stream = SnapshotStream(tmp_path, "e")
    chunks = stream.chunks()
    sent = next(chunks)
    record(journal, [replacement(2)], store)
    take_snapshot(journal, store, config, 2001.0)
    sent += b"".join(chunks)
    stream.close()
    journal.close()
    loaded_store = pyoxigraph.Store()
    assert load_snapshot(io.BytesIO(sent), loaded_store).sequence == 1
    assert frozenset(loaded_store) == replacement(1).inserted


@pytest.mark.parametrize("cut", [0, 1, 20, -1, -30])
def test_truncated_snapshot_stream_is_rejected(tmp_path, cut):
    config = JournalConfig()
    journal = Journal.open(tmp_path, config)
    store = pyoxigraph.Store()
    record(journal, [replacement(1)], store)
    take_snapshot(journal, store, config, 2000.0)
    journal.close()
    stream = SnapshotStream(tmp_path, "e")
    sent = b"".join(stream.chunks())
    stream.close()
    with pytest.raises(ValueError, match="snapshot"):
        load_snapshot(io.BytesIO(sent[:cut]), pyoxigraph.Store())


def test_snapshot_streaming_fails_if_no_snapshot_is_intact_and_early_records_are_deleted(tmp_path):
    config = JournalConfig(segment_bytes=200, keep_bytes=0, snapshots_kept=1)
    journal = Journal.open(tmp_path, config)
    store = pyoxigraph.Store()
    record(journal, [replacement(number) for number in range(1, 10)], store)
    snapshot = take_snapshot(journal, store, config, 2000.0)
    journal.close()
    (snapshot.path / "manifest.json").unlink()
    with pytest.raises(StoreError, match="no intact snapshot"):
        SnapshotStream(tmp_path, "e")
