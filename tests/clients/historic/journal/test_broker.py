"""Tests of reading a journal from a running broker over HTTP."""

from __future__ import annotations

import gzip
import json

import httpx
import pytest
from support.archives import broker_at, fill
from support.faults import until
from support.following import journal

from triplewire.broker.journal.inspection import dump
from triplewire.clients.historic.journal.broker import JournalBroker
from triplewire.clients.historic.journal.place import JournalGap, OriginAway, OriginError, Place
from triplewire.clients.protocol.authorization import source_of
from triplewire.clients.settings import ClientSettings

UNLIMITED_BYTES = 1 << 62
FREQUENT_SNAPSHOT_OPTIONS = ("--set=journal.segment_bytes=4096", "--set=journal.snapshot_bytes=8192")


def create_origin(url, tokens=None):
    return JournalBroker(url, source_of(tokens), ClientSettings(timeout_s=30))


def wait_for_snapshots(broker):
    """Wait until no snapshot is due."""
    until(lambda: journal(broker)["bytes_since_snapshot"] <= 8192)


def test_http_origin_reads_records_and_snapshot_and_detects_gaps(tmp_path):
    with broker_at(tmp_path, *FREQUENT_SNAPSHOT_OPTIONS) as broker:
        fill(broker, 60)
        origin = create_origin(broker.http)
        begin = origin.beginning()
        assert begin.place.sequence == 0
        assert begin.until == journal(broker)["last_sequence"]
        end = origin.end(begin.place, UNLIMITED_BYTES)
        assert end.sequence == begin.until
        assert list(origin.records(begin.place, end.sequence)) == list(dump(tmp_path, up_to=end.sequence))
        assert begin.place.sequence < origin.end(begin.place, 1000).sequence < end.sequence
        assert origin.end(end, UNLIMITED_BYTES) == end
        until(lambda: origin.beginning().snapshot is not None)
        wait_for_snapshots(broker)
        snapshot = origin.beginning().snapshot
        (part,) = origin.snapshot_parts(snapshot)
        texts = list(origin.snapshot_texts(snapshot, part))
        assert all(text.endswith(b"\n") for text in texts)
        assert sum(text.count(b"\n") for text in texts) > snapshot // 2
        with pytest.raises(JournalGap, match="has been replaced by"):
            list(origin.snapshot_texts(snapshot - 1, part))
        with pytest.raises(JournalGap, match="begin a new archive"):
            origin.end(Place(3, "another"), UNLIMITED_BYTES)
        with pytest.raises(JournalGap, match="begin a new archive"):
            origin.end(Place(end.sequence + 5, end.epoch), UNLIMITED_BYTES)


def test_unreachable_broker_raises_retryable_error_with_address():
    with pytest.raises(OriginAway, match=r"127\.0\.0\.1:9"):
        create_origin("http://127.0.0.1:9").beginning()


def test_broker_without_journal_raises_read_error(tmp_path):
    from support.running import RunningBroker

    broker = RunningBroker.start()
    try:
        with pytest.raises(OriginError, match="there is no journal to follow"):
            create_origin(broker.http).beginning()
    finally:
        broker.stop()


def origin_with_mock_transport(monkeypatch, answer):
    """Return an origin whose HTTP responses come from the function `answer`."""
    origin = create_origin("http://broker", lambda: "first")
    client = httpx.Client

    def create_client(self):
        from triplewire.clients.historic.journal.broker import _Bearer

        return client(transport=httpx.MockTransport(answer), auth=_Bearer(self._tokens, self._base))

    monkeypatch.setattr(JournalBroker, "_client", create_client)
    return origin


def test_response_that_is_not_a_journal_raises_read_error(monkeypatch):
    origin = origin_with_mock_transport(
        monkeypatch, lambda _: httpx.Response(200, content=iter([b"<html>" * 100]))
    )
    with pytest.raises(OriginError, match="invalid journal feed"):
        origin.end(Place(0, ""), UNLIMITED_BYTES)
    with pytest.raises(OriginError, match="not a snapshot"):
        list(origin.snapshot_texts(1, "1"))


def test_snapshot_with_missing_quads_raises_read_error(monkeypatch):
    head = {"epoch": "e", "sequence": 4, "graphs": [], "quads": 3, "writer": "another"}
    data = gzip.compress(json.dumps(head).encode() + b"\n") + gzip.compress(b"<a:a> <a:a> <a:a> .\n")
    origin = origin_with_mock_transport(
        monkeypatch, lambda _: httpx.Response(200, content=iter([data[:50], data[50:]]))
    )
    with pytest.raises(OriginError, match=r"1 of .* 3 quads"):
        list(origin.snapshot_texts(4, "4"))


def test_unauthorized_request_is_retried_once_and_then_reported(monkeypatch):
    seen = []

    def answer(request):
        seen.append(request.headers.get("Authorization"))
        return httpx.Response(401, json={"error_description": "who are you?"})

    origin = origin_with_mock_transport(monkeypatch, answer)
    with pytest.raises(OriginError, match="401 who are you"):
        origin.end(Place(0, ""), UNLIMITED_BYTES)
    assert seen == ["Bearer first", "Bearer first"]
