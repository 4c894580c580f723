"""Tests of reading a journal from a running broker over HTTP."""

from __future__ import annotations

import gzip
import json

import httpx
import pytest
from support.archives import send_sample_updates, start_persistent_broker
from support.following import journal
from support.waiting import wait_until

from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.clients.historic.journal.broker import HttpJournalSource
from triplewire.clients.historic.journal.origin import (
    JournalGap,
    JournalPosition,
    JournalReadError,
    JournalUnavailable,
)
from triplewire.clients.protocol.authorization import as_token_source
from triplewire.clients.settings import ClientSettings

UNLIMITED_BYTES = 1 << 62
FREQUENT_SNAPSHOT_OPTIONS = ("--set=journal.segment_bytes=4096", "--set=journal.snapshot_bytes=8192")


def create_origin(url, tokens=None):
    return HttpJournalSource(url, as_token_source(tokens), ClientSettings(timeout_s=30))


def wait_for_snapshots(broker):
    """Wait until no snapshot is due."""
    wait_until(lambda: journal(broker)["bytes_since_snapshot"] <= 8192)


@pytest.mark.slow
def test_http_journal_source_reads_records_and_snapshot_and_raises_on_missing_history(tmp_path):
    with start_persistent_broker(tmp_path, *FREQUENT_SNAPSHOT_OPTIONS) as broker:
        send_sample_updates(broker, 60)
        origin = create_origin(broker.http)
        begin = origin.find_oldest_state()
        assert begin.position.sequence == 0
        assert begin.snapshot_end_sequence == journal(broker)["last_sequence"]
        end = origin.find_batch_end(begin.position, UNLIMITED_BYTES)
        assert end.sequence == begin.snapshot_end_sequence
        assert list(origin.read_records(begin.position, end.sequence)) == list(
            iter_journal_records(tmp_path, up_to=end.sequence)
        )
        assert begin.position.sequence < origin.find_batch_end(begin.position, 1000).sequence < end.sequence
        assert origin.find_batch_end(end, UNLIMITED_BYTES) == end
        wait_until(lambda: origin.find_oldest_state().snapshot_sequence is not None)
        wait_for_snapshots(broker)
        snapshot = origin.find_oldest_state().snapshot_sequence
        (part,) = origin.list_snapshot_parts(snapshot)
        texts = list(origin.read_snapshot_part(snapshot, part))
        assert all(text.endswith(b"\n") for text in texts)
        assert sum(text.count(b"\n") for text in texts) > snapshot // 2
        with pytest.raises(JournalGap, match="has been replaced by"):
            list(origin.read_snapshot_part(snapshot - 1, part))
        with pytest.raises(JournalGap, match="begin a new archive"):
            origin.find_batch_end(JournalPosition(3, "another"), UNLIMITED_BYTES)
        with pytest.raises(JournalGap, match="begin a new archive"):
            origin.find_batch_end(JournalPosition(end.sequence + 5, end.epoch), UNLIMITED_BYTES)


def test_unreachable_broker_raises_retryable_error_with_address():
    with pytest.raises(JournalUnavailable, match=r"127\.0\.0\.1:9"):
        create_origin("http://127.0.0.1:9").find_oldest_state()


def test_broker_without_journal_raises_read_error(tmp_path):
    from support.running import RunningBroker

    broker = RunningBroker.start()
    try:
        with pytest.raises(JournalReadError, match="there is no journal to follow"):
            create_origin(broker.http).find_oldest_state()
    finally:
        broker.stop()


def origin_with_mock_transport(monkeypatch, answer):
    """Return an origin whose HTTP responses come from the function `answer`."""
    origin = create_origin("http://broker", lambda: "first")
    client = httpx.Client

    def create_client(self):
        from triplewire.clients.historic.journal.broker import _BearerTokenAuth

        return client(transport=httpx.MockTransport(answer), auth=_BearerTokenAuth(self._token_source, self._base_url))

    monkeypatch.setattr(HttpJournalSource, "_create_client", create_client)
    return origin


def test_response_that_is_not_a_journal_raises_read_error(monkeypatch):
    origin = origin_with_mock_transport(monkeypatch, lambda _: httpx.Response(200, content=iter([b"<html>" * 100])))
    with pytest.raises(JournalReadError, match="invalid journal feed"):
        origin.find_batch_end(JournalPosition(0, ""), UNLIMITED_BYTES)
    with pytest.raises(JournalReadError, match="not a snapshot"):
        list(origin.read_snapshot_part(1, "1"))


def test_snapshot_with_missing_quads_raises_read_error(monkeypatch):
    head = {"epoch": "e", "sequence": 4, "graphs": [], "quads": 3, "writer": "another"}
    data = gzip.compress(json.dumps(head).encode() + b"\n") + gzip.compress(b"<a:a> <a:a> <a:a> .\n")
    origin = origin_with_mock_transport(
        monkeypatch, lambda _: httpx.Response(200, content=iter([data[:50], data[50:]]))
    )
    with pytest.raises(JournalReadError, match=r"1 of .* 3 quads"):
        list(origin.read_snapshot_part(4, "4"))


def test_unauthorized_request_is_retried_once_and_then_reported(monkeypatch):
    seen = []

    def answer(request):
        seen.append(request.headers.get("Authorization"))
        return httpx.Response(401, json={"error_description": "who are you?"})

    origin = origin_with_mock_transport(monkeypatch, answer)
    with pytest.raises(JournalReadError, match="401 who are you"):
        origin.find_batch_end(JournalPosition(0, ""), UNLIMITED_BYTES)
    assert seen == ["Bearer first", "Bearer first"]
