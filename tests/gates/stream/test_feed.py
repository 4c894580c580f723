"""Tests that a consumer joins a feed without gaps or duplicates."""

from __future__ import annotations

from typing import TYPE_CHECKING

from support.stepped import BatchRecorder, SteppedLoop, ids, item, join, join_now, stream_of

if TYPE_CHECKING:
    from triplewire.gates.stream.feed import Feed


def busy_stream(**settings):
    """Return a loop and a stream with three sent events and two pending ones."""
    loop = SteppedLoop()
    stream = stream_of(loop, window_s=3.0, max_window_s=3.0, **settings)
    stream.accept_events([item("e1"), item("e2"), item("e3")], "us")
    loop.settle()
    stream.accept_events([item("e4"), item("e5")], "us")
    loop.settle()
    assert (stream.last_sent_event_number, stream.history.last_event_number) == (3, 5)
    return loop, stream


def received_after_joining(last_seen, limit=None):
    """Return the replay and the later batches of a consumer that joins while events are pending."""
    loop, stream = busy_stream()
    reader = BatchRecorder(stream, loop)
    first, position = join(stream, last_seen, limit)
    stream.accept_events([item("e6")], "us")
    loop.advance(10)
    return ids(first), [ids(batch.slice_after_event_number(position)) for batch in reader.batches]


def test_stream_is_assignable_to_the_feed_type_and_exposes_its_name():
    stream: Feed = stream_of(SteppedLoop())
    assert stream.name == "events"


def test_consumer_without_last_seen_starts_with_next_whole_batch():
    assert received_after_joining(None) == ([], [["e4", "e5", "e6"]])


def test_resuming_consumer_gets_missed_events_then_those_waiting_for_the_next_batch():
    assert received_after_joining("e1") == (["e2", "e3"], [["e4", "e5", "e6"]])
    assert received_after_joining("unknown") == (["e1", "e2", "e3"], [["e4", "e5", "e6"]])
    assert received_after_joining(None, 1) == (["e3"], [["e4", "e5", "e6"]])


def test_resuming_consumer_is_not_resent_an_event_it_saw_before_its_batch_was_sent():
    assert received_after_joining("e4") == ([], [["e5", "e6"]])
    assert received_after_joining("e3", 0) == ([], [["e4", "e5", "e6"]])


def test_replay_for_an_unbatched_consumer_includes_events_waiting_for_the_next_batch():
    """Ztreamy's relays lose these events when they reconnect."""
    loop, stream = busy_stream()
    first, position = join_now(stream, "e2", None)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("e6")], "us")
    loop.settle()
    assert ids(first) == ["e3", "e4", "e5"]
    assert [ids(batch.slice_after_event_number(position)) for batch in reader.now] == [["e6"]]


def test_unbatched_consumer_that_connects_during_a_publish_gets_no_duplicates():
    loop, stream = busy_stream()
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("e6")], "us")
    first, position = join_now(stream, "e5", None)
    stream.accept_events([item("e7")], "us")
    loop.settle()
    assert ids(first) == ["e6"]
    assert [ids(batch.slice_after_event_number(position)) for batch in reader.now] == [["e7"]]
