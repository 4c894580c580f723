"""Tests for the filtered views of a stream."""

from __future__ import annotations

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.stepped import BatchRecorder, SteppedLoop, filter_past_events, ids, item, join, join_now, stream_of

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import MalformedRequest, Overloaded
from triplewire.broker.wire.gap_markers import MissingEvents, create_gap_marker
from triplewire.gates.stream.filters import parsed_event
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.filters.views import FILTER_RETENTION_S

ALARM = [("event-type", "alarm")]


@pytest.fixture
def loop():
    return SteppedLoop()


def filtered_feed_cache(loop, **config):
    return FilteredFeedCache(StreamGateConfig(**config), LimitsConfig(), loop.time, loop.call_later)


def unindexable(variable):
    return [("triple", f"?{variable} * *")]


def alarm(event_id, **fields):
    return item(event_id, event_type="alarm", **fields)


def test_request_without_filter_gets_the_stream_itself(loop):
    stream = stream_of(loop)
    assert filtered_feed_cache(loop).get_feed(stream, [("last-seen", "e1")]) is stream


def test_filtered_stream_keeps_the_batches_and_sequence_numbers_of_matching_events(loop):
    stream = stream_of(loop, window_s=1.0, max_window_s=1.0)
    filtered = filtered_feed_cache(loop).get_feed(stream, ALARM)
    reader, whole = BatchRecorder(filtered, loop), BatchRecorder(stream, loop)
    stream.accept_events([item("e0")], "us")
    loop.settle()
    stream.accept_events([item("e1"), alarm("e2"), item("e3"), alarm("e4")], "us")
    loop.settle()
    assert reader.heard_now == ["e2", "e4"]
    assert reader.heard == []
    loop.advance(1.0)
    stream.accept_events([alarm("e5")], "us")
    loop.advance(1.0)
    assert [ids(batch) for batch in reader.batches] == [["e2", "e4"], ["e5"]]
    assert [entry.event_number for entry in reader.batches[0].entries] == [3, 5]
    assert reader.batches[1] is whole.batches[2]
    assert (filtered.name, filtered.source_id, filtered.last_sent_event_number) == ("events", "stream-1", 6)


def test_requests_with_equal_filters_share_one_filtered_stream(loop):
    stream, cache = stream_of(loop), filtered_feed_cache(loop)
    one = cache.get_feed(stream, [("source", "a"), ("source", "b")])
    assert cache.get_feed(stream, [("source", "b"), ("source", "a")]) is one
    assert cache.get_feed(stream, ALARM) is not one
    assert cache.get_feed(stream_of(loop), ALARM) is not cache.get_feed(stream, ALARM)
    assert len(cache) == 3


def test_rdf_is_parsed_once_for_all_filters(loop, monkeypatch):
    parsed = []
    monkeypatch.setattr(parsed_event, "_parse_body", lambda each: parsed.append(each.event_id) or [])
    stream, cache = stream_of(loop), filtered_feed_cache(loop)
    for prefix in ("urn:a", "urn:b", "urn:c"):
        BatchRecorder(cache.get_feed(stream, [("vocabulary", prefix)]), loop)
    stream.accept_events([item("e1"), item("e2")], "us")
    loop.settle()
    assert parsed == ["e1", "e2"]


def test_new_filtered_stream_replays_the_matching_events_of_the_history(loop):
    stream = stream_of(loop)
    stream.accept_events([alarm("e1"), item("e2"), alarm("e3"), alarm("e4")], "us")
    loop.settle()
    filtered = filter_past_events(filtered_feed_cache(loop).get_feed(stream, ALARM), loop)
    batch, position = join(filtered, "e3", None)
    assert (ids(batch), position) == (["e4"], 4)
    assert ids(join(filtered, None, 2)[0]) == ["e3", "e4"]
    assert ids(join(filtered, "unknown", None)[0]) == ["e1", "e3", "e4"]
    assert ids(join(filtered, "e2", None)[0]) == ["e3", "e4"], "a heartbeat may name a rejected event"


def test_new_filtered_stream_includes_matching_events_still_waiting_to_be_batched(loop):
    stream = stream_of(loop, window_s=1.0, max_window_s=1.0)
    stream.accept_events([item("e0")], "us")
    loop.settle()
    stream.accept_events([alarm("e1"), item("e2")], "us")
    loop.step()
    filtered = filtered_feed_cache(loop).get_feed(stream, ALARM)
    reader = BatchRecorder(filtered, loop)
    assert ids(join(filtered, None, 10)[0]) == []
    assert ids(join_now(filtered, None, 10)[0]) == ["e1"]
    loop.advance(1.0)
    assert reader.heard == ["e1"]


@given(
    st.lists(st.tuples(st.sampled_from("ab"), st.sampled_from(["take", "settle", "advance", "join"])), max_size=30),
    st.sampled_from([0.0, 1.0]),
)
def test_each_consumer_gets_matching_events_once_and_in_order(steps, window_s):
    loop = SteppedLoop()
    stream = stream_of(loop, window_s=window_s, max_window_s=1.0)
    cache = filtered_feed_cache(loop)
    taken, readers = [], []
    for kind, step in steps:
        if step == "take":
            taken.append((f"e{len(taken)}", kind))
            stream.accept_events([item(taken[-1][0], event_type=kind)], "us")
        elif step == "settle":
            loop.settle()
        elif step == "advance":
            loop.advance(0.4)
        else:
            filtered = filter_past_events(cache.get_feed(stream, [("event-type", kind)]), loop)
            first, position = join(filtered, None, 1000)
            got = ids(first)
            filtered.add_batch_listener(
                lambda batch, got=got, position=position: got.extend(ids(batch.slice_after_event_number(position)))
            )
            readers.append((kind, got))
    loop.advance(5.0)
    for kind, got in readers:
        assert got == [event_id for event_id, its in taken if its == kind]


def test_heartbeat_passes_every_filter(loop):
    stream = stream_of(loop, silence_s=10.0)
    reader = BatchRecorder(filtered_feed_cache(loop).get_feed(stream, ALARM), loop)
    loop.advance(11.0)
    (entry,) = reader.batches[0].entries
    assert entry.event.command == "Test-Connection"


def test_heartbeat_is_sent_if_no_event_matches(loop):
    stream = stream_of(loop, silence_s=10.0, max_window_s=0.0)
    filtered = filtered_feed_cache(loop).get_feed(stream, ALARM)
    reader = BatchRecorder(filtered, loop)
    for number in range(1, 8):
        loop.advance(3)
        stream.accept_events([item(f"e{number}")], "us")
        loop.settle()
    (batch,) = reader.batches
    assert reader.now == [batch]
    (heartbeat,) = batch.entries
    assert (heartbeat.event.command, heartbeat.event_number) == ("Test-Connection", 4)
    stream.accept_events([alarm("e8")], "us")
    loop.settle()
    assert [ids(each) for each in reader.batches[1:]] == [["e8"]]
    assert ids(join(filtered, heartbeat.event.event_id, None)[0]) == ["e8"]
    for number in range(9, 12):
        loop.advance(3)
        stream.accept_events([item(f"e{number}")], "us")
        loop.settle()
    assert len(reader.batches) == 2, "something has passed since"


def test_no_heartbeat_is_created_without_listeners(loop):
    stream = stream_of(loop, silence_s=10.0, max_window_s=0.0)
    filtered = filtered_feed_cache(loop).get_feed(stream, ALARM)
    stream.add_batch_listener(lambda _: None)
    for number in range(10):
        loop.advance(3)
        stream.accept_events([item(f"e{number}")], "us")
        loop.settle()
    assert filtered.history.last_event_number == 0
    reader = BatchRecorder(filtered, loop)
    loop.advance(1)
    stream.accept_events([item("e10")], "us")
    loop.settle()
    assert [entry.event.command for batch in reader.batches for entry in batch.entries] == ["Test-Connection"]


def test_notice_of_lost_events_passes_every_filter(loop):
    stream = stream_of(loop)
    markers = [create_gap_marker(MissingEvents("ab", "", first, first), "s") for first in (1, 2)]
    stream.accept_events([item("e1"), markers[0]], "us")
    filtered = filtered_feed_cache(loop).get_feed(stream, ALARM)
    assert ids(filtered.history) == [markers[0].event_id]
    reader = BatchRecorder(filtered, loop)
    stream.accept_events([item("e2"), markers[1]], "us")
    loop.settle()
    assert reader.heard_now == [markers[1].event_id]
    assert reader.heard == [marker.event_id for marker in markers]


def test_filtered_stream_without_consumers_is_evicted_after_its_retention_time(loop):
    stream, cache = stream_of(loop), filtered_feed_cache(loop)
    one = cache.get_feed(stream, ALARM)
    end = one.add_batch_listener(lambda _: None)
    loop.advance(2 * FILTER_RETENTION_S)
    stream.accept_events([item("e1")], "us")
    loop.settle()
    assert len(cache) == 1
    end()
    loop.advance(FILTER_RETENTION_S - 1)
    stream.accept_events([item("e2")], "us")
    loop.settle()
    assert cache.get_feed(stream, ALARM) is one
    loop.advance(2)
    stream.accept_events([item("e3")], "us")
    loop.settle()
    assert len(cache) == 0
    assert cache.get_feed(stream, ALARM) is not one


def test_new_filter_over_the_filter_limit_gets_503_unless_an_unused_one_can_be_evicted(loop):
    stream, cache = stream_of(loop), filtered_feed_cache(loop, unindexed_filters=2)
    ends = [cache.get_feed(stream, unindexable(name)).add_batch_listener(lambda _: None) for name in "ab"]
    with pytest.raises(Overloaded, match=r"stream\.unindexed_filters") as refused:
        cache.get_feed(stream, unindexable("c"))
    assert refused.value.status == 503
    ends[0]()
    loop.advance(2)
    assert cache.get_feed(stream, unindexable("c")).closed is False
    assert len(cache) == 2


def test_filtered_stream_closes_when_the_underlying_stream_closes(loop):
    stream, cache = stream_of(loop), filtered_feed_cache(loop)
    filtered = cache.get_feed(stream, ALARM)
    reader = BatchRecorder(filtered, loop)
    stream.accept_events([alarm("e1")], "us")
    stream.close()
    assert (reader.heard, reader.closed, filtered.closed) == (["e1"], 1, True)
    other = stream_of(loop)
    cache.get_feed(other, ALARM)
    assert len(cache) == 1


def test_filtered_stream_passes_published_events_and_send_durations_to_the_underlying_one(loop):
    stream = stream_of(loop)
    filtered = filtered_feed_cache(loop).get_feed(stream, ALARM)
    durations = []
    stream.record_batch_send_duration = durations.append
    filtered.add_batch_listener(lambda _: setattr(loop, "now", loop.now + 0.5))
    asyncio.run(filtered.publish([alarm("e1")], "us"))
    loop.settle()
    assert stream.event_counters.taken == 1
    assert durations == [0.5]


def test_invalid_filter_raises_malformed_request(loop):
    with pytest.raises(MalformedRequest):
        filtered_feed_cache(loop).get_feed(stream_of(loop), [("triple", "x")])


def test_consumer_can_resume_from_a_heartbeat_that_refers_to_a_filtered_out_event(loop):
    stream, other = stream_of(loop, silence_s=10.0), stream_of(loop)
    reader = BatchRecorder(filtered_feed_cache(loop).get_feed(stream, ALARM), loop)
    for each in (stream, other):
        each.accept_events([alarm("e1"), alarm("e2"), item("e3")], "us")
    loop.advance(11)
    heartbeat = reader.heard[-1]
    assert heartbeat.startswith("alive:")
    assert heartbeat.endswith(":e3")
    for each in (stream, other):
        filtered = filter_past_events(filtered_feed_cache(loop).get_feed(each, ALARM), loop)
        assert ids(join(filtered, heartbeat, None)[0]) == []
        assert ids(filtered.history.select_events_to_replay(heartbeat, overlap_s=60.0)) == ["e1", "e2"]
        assert filtered.history.seconds_retained_before_event(
            heartbeat, 60.0
        ) == each.history.seconds_retained_before_event(heartbeat, 60.0)
        each.accept_events([alarm("e4"), item("e5")], "us")
        loop.settle()
        assert ids(join(filtered, heartbeat, None)[0]) == ["e4"]
