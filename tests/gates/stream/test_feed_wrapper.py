"""Tests for feeds that wrap another feed."""

from __future__ import annotations

import asyncio

import pytest
from support.stepped import BatchRecorder, SteppedLoop, item, stream_of

from triplewire.broker.errors import Forbidden
from triplewire.gates.stream.feed import FeedWrapper, ReadOnlyDerivedFeed


def test_stream_wrapper_delegates_attributes_publishing_and_listeners_to_its_stream():
    loop = SteppedLoop()
    stream = stream_of(loop)
    feed = FeedWrapper(stream)
    reader = BatchRecorder(feed, loop)
    assert (feed.name, feed.config, feed.source_id) == (stream.name, stream.config, stream.source_id)
    assert feed.history is stream.history
    receipt = asyncio.run(feed.publish([item("e1")], "us"))
    loop.settle()
    assert (receipt.accepted_event_count, feed.last_sent_event_number) == (1, 1)
    assert reader.heard == reader.heard_now == ["e1"]
    feed.record_batch_send_duration(1.0)
    assert stream.batching_window.batch_period_s > 0
    stream.close()
    assert (feed.closed, reader.closed) == (True, 1)


def test_publishing_to_a_stream_derived_from_other_streams_is_forbidden():
    stream = stream_of(SteppedLoop(), kind="join", of=("a",))
    with pytest.raises(Forbidden, match="events: it is a join"):
        asyncio.run(ReadOnlyDerivedFeed(stream).publish([item("e1")], "us"))
    assert stream.event_counters.taken == 0
