"""Tests for accepting, batching and delivering a stream's events."""

from __future__ import annotations

import asyncio

import pytest
from support.loop_control import advance_loop_clock, run_ready_tasks
from support.stepped import BatchRecorder, SteppedLoop, ids, item, stream_of

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import Forbidden, ShuttingDown, StoreError
from triplewire.broker.wire.items import (
    HEARTBEAT_COMMAND,
    SOURCE_FINISHED_COMMAND,
    SOURCE_STARTED_COMMAND,
    STREAM_FINISHED_COMMAND,
    create_command_event,
    encode_event,
)
from triplewire.gates.stream.replay.buffer import ReplayBuffer
from triplewire.gates.stream.stream import open_stream
from triplewire.gates.stream.window import MAX_BATCH_BYTES, MAX_BATCH_EVENTS


@pytest.fixture
def loop():
    return SteppedLoop()


def test_accepted_event_gets_the_streams_id_appended_and_a_timestamp_if_it_has_none(loop):
    stream = stream_of(loop)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("e1", aggregator_ids=("relay-1",))], "us")
    loop.settle()
    (entry,) = reader.batches[0].entries
    assert entry.event.aggregator_ids == ("relay-1", "stream-1")
    assert entry.event.timestamp == "2026-01-01T00:00:00.000+00:00"
    assert (entry.event_number, entry.accepted_at) == (1, loop.wall())
    assert encode_event(entry.event).endswith(b"\r\n\r\n<a> <b> <c> .")


def test_publishers_timestamp_is_preserved(loop):
    stream = stream_of(loop)
    stream.accept_events([item("e1", timestamp="yesterday")], "us")
    assert stream.history.select_events_to_replay("?").entries[0].event.timestamp == "yesterday"


def test_without_batching_delay_events_are_sent_in_the_next_event_loop_iteration(loop):
    stream = stream_of(loop, window_s=0.0)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("e1")], "us")
    stream.accept_events([item("e2")], "us")
    loop.settle()
    stream.accept_events([item("e3")], "us")
    loop.settle()
    assert [ids(batch) for batch in reader.batches] == [["e1", "e2"], ["e3"]]
    assert [ids(batch) for batch in reader.now] == [["e1", "e2"], ["e3"]]


def test_events_that_arrive_within_the_batching_window_are_sent_as_one_batch(loop):
    stream = stream_of(loop, window_s=0.5, max_window_s=0.5)
    reader = BatchRecorder(stream, loop)
    for event_id in ("e1", "e2", "e3"):
        stream.accept_events([item(event_id)], "us")
        loop.advance(0.2)
    loop.advance(1)
    stream.accept_events([item("e4")], "us")
    loop.settle()
    assert [ids(batch) for batch in reader.batches] == [["e1"], ["e2", "e3"]]
    assert reader.times[2] == reader.times[1] + 0.5
    loop.advance(0.5)
    assert ids(reader.batches[-1]) == ["e4"]
    loop.advance(1)
    stream.accept_events([item("e5")], "us")
    loop.settle()
    assert ids(reader.batches[-1]) == ["e5"]
    assert [ids(batch) for batch in reader.now] == [["e1"], ["e2"], ["e3"], ["e4"], ["e5"]]


def test_batching_delay_grows_after_a_slow_send_and_shrinks_again_afterwards(loop):
    stream = stream_of(loop, window_s=0.0, max_window_s=1.0)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("e1")], "us")
    loop.settle()
    stream.record_batch_send_duration(0.2)
    began = loop.time()
    stream.accept_events([item("e2")], "us")
    loop.advance(1)
    assert reader.times[2] - began == pytest.approx(0.4)
    assert stream.batching_window.batch_period_s == pytest.approx(0.4)
    for number in range(3, 30):
        stream.accept_events([item(f"e{number}")], "us")
        loop.advance(1)
    assert stream.batching_window.batch_period_s < 1e-6


def test_batching_delay_is_based_on_the_total_time_that_all_listeners_take(loop):
    stream = stream_of(loop, window_s=0.0, max_window_s=1.0)
    for seconds in (0.05, 0.1):

        def write(_, seconds=seconds):
            loop.now += seconds

        stream.add_batch_listener(write)
    stream.accept_events([item("e1")], "us")
    loop.settle()
    assert stream.batching_window.batch_period_s == pytest.approx(0.3)


@pytest.mark.parametrize(("count", "body"), [(MAX_BATCH_EVENTS, b""), (5, bytes(MAX_BATCH_BYTES // 5))])
def test_full_batch_is_sent_without_waiting_for_the_batching_delay(loop, count, body):
    stream = stream_of(loop, window_s=60.0, max_window_s=60.0)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("first")], "us")
    loop.settle()
    for number in range(count):
        stream.accept_events([item(f"e{number}", body)], "us")
        loop.settle()
    assert len(reader.batches) == 2
    assert len(reader.batches[1]) == count


def test_batching_delay_applies_again_after_a_full_batch_was_sent_early(loop):
    stream = stream_of(loop, window_s=60.0, max_window_s=60.0)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("first")], "us")
    loop.advance(20)
    stream.accept_events([item("e0")], "us")
    for number in range(2):
        stream.accept_events([item(f"large{number}", bytes(MAX_BATCH_BYTES))], "us")
    loop.advance(1)
    assert reader.times[4] == 120.0
    for number in range(2):
        stream.accept_events([item(f"e{number + 1}")], "us")
        loop.advance(30)
    loop.advance(60)
    assert [ids(batch) for batch in reader.batches[2:]] == [["e1", "e2"]]
    assert reader.times[5] == 181.0  # 60 s after the first of the two


def test_publish_returns_before_listeners_are_notified(loop):
    stream = stream_of(loop)
    reader = BatchRecorder(stream, loop)
    receipt = asyncio.run(stream.publish([item("e1")], "us"))
    assert receipt == (1, 0, 0, 1)
    assert stream.history.find_entry_by_event_id("e1")
    assert reader.batches == reader.now == []
    loop.settle()
    assert reader.heard == reader.heard_now == ["e1"]


def test_events_with_duplicate_ids_are_dropped_and_counted_in_the_publish_result(loop):
    stream = stream_of(loop, window_s=1.0, max_window_s=1.0)
    reader = BatchRecorder(stream, loop)
    assert stream.accept_events([item("e1"), item("e2"), item("e1")], "us") == (2, 1, 0, 2)
    assert stream.accept_events([item("e2"), item("e3")], "others") == (1, 1, 0, 3)
    assert stream.accept_events([item("e3")], "others") == (0, 1, 0, 0)
    loop.advance(3)
    assert reader.heard == ["e1", "e2", "e3"]
    assert (stream.event_counters.taken, stream.event_counters.duplicates) == (3, 3)


def test_all_listeners_receive_events_in_same_order(loop):
    stream = stream_of(loop, window_s=0.1, max_window_s=0.1)
    readers = [BatchRecorder(stream, loop) for _ in range(3)]
    for number in range(50):
        stream.accept_events([item(f"{number % 7}-{number}")], f"publisher {number % 7}")
        loop.advance(0.03)
    loop.advance(1)
    numbers = [entry.event_number for batch in readers[0].batches for entry in batch.entries]
    assert numbers == list(range(1, 51))
    assert readers[0].heard == readers[1].heard == readers[2].heard == readers[0].heard_now
    assert readers[0].batches[-1] is readers[2].batches[-1]


def test_event_that_already_passed_through_this_stream_is_dropped_as_a_loop(loop):
    stream = stream_of(loop)
    reader = BatchRecorder(stream, loop)
    receipt = stream.accept_events([item("e1", aggregator_ids=("a", "stream-1", "b")), item("e2")], "relay")
    loop.settle()
    assert receipt == (1, 0, 1, 1)
    assert reader.heard == ["e2"]
    assert stream.event_counters.loops == 1


@pytest.mark.parametrize("name", [HEARTBEAT_COMMAND, SOURCE_STARTED_COMMAND, SOURCE_FINISHED_COMMAND])
def test_heartbeat_and_source_started_or_finished_commands_are_delivered_like_events(loop, name):
    stream = stream_of(loop)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([create_command_event(name, "c1", "src-1")], "us")
    loop.settle()
    assert reader.heard == ["c1"]
    assert (stream.history.find_entry_by_event_id("c1") is None) == (name == HEARTBEAT_COMMAND)


def test_publish_containing_a_stream_finished_command_is_rejected_entirely(loop):
    stream = stream_of(loop)
    with pytest.raises(Forbidden, match="Stream-Finished"):
        stream.accept_events([item("e1"), create_command_event(STREAM_FINISHED_COMMAND, "c1", "src-1")], "us")
    assert len(stream.history) == 0
    assert stream.event_counters.taken == 0


def test_event_is_not_delivered_if_history_write_fails(loop):

    class Full(ReplayBuffer):
        def add(self, _):
            raise StoreError("there is no room")

    stream = stream_of(loop, history=Full("events", StreamConfig(), loop.wall))
    reader = BatchRecorder(stream, loop)
    with pytest.raises(StoreError):
        stream.accept_events([item("e1")], "us")
    loop.settle()
    assert reader.heard == []
    assert (stream.event_counters.taken, stream.history.last_event_number) == (0, 0)


def test_idle_stream_sends_repeated_heartbeats(loop):
    stream = stream_of(loop, silence_s=60.0)
    reader = BatchRecorder(stream, loop)
    loop.advance(30)
    stream.accept_events([item("e1")], "us")
    loop.advance(59)
    assert reader.heard == ["e1"]
    loop.advance(62)
    heartbeats = [batch.entries[0] for batch in reader.batches[1:]]
    assert [heartbeat.event.command for heartbeat in heartbeats] == [HEARTBEAT_COMMAND] * 2
    assert heartbeats[0].event.event_id != heartbeats[1].event.event_id
    assert encode_event(heartbeats[0].event).startswith(b"Event-Id: ")
    assert b"\r\nSource-Id: \r\nSyntax: ztreamy-command\r\n" in encode_event(heartbeats[0].event)
    assert b"\r\nAggregator-Ids: stream-1\r\nTimestamp: 2026-" in encode_event(heartbeats[0].event)
    assert encode_event(heartbeats[0].event).endswith(b"\r\nBody-Length: 15\r\n\r\nTest-Connection")
    assert len(reader.now) == 3
    assert ids(stream.history) == ["e1"]
    stream.accept_events([item("e2")], "us")
    loop.settle()
    assert reader.batches[-1].first_event_number == 4


def test_heartbeat_is_sent_when_rounding_makes_the_idle_time_fall_short(loop):
    stream = stream_of(loop, silence_s=10.0, max_window_s=0.0)
    reader = BatchRecorder(stream, loop)
    loop.advance(8.2)
    stream.accept_events([item("e1")], "us")
    loop.advance(25)  # the second heartbeat is due at 128.2, and 128.2 - 118.2 < 10
    assert [batch.entries[0].event.command for batch in reader.batches[1:]] == [HEARTBEAT_COMMAND] * 2


def test_heartbeat_id_can_be_used_to_resume_on_another_server_with_the_same_events(loop):
    stream, other = stream_of(loop, silence_s=60.0), stream_of(loop)
    reader = BatchRecorder(stream, loop)
    for each in (stream, other):
        each.accept_events([item("e1"), item("e2")], "us")
    loop.advance(61)
    other.accept_events([item("e3")], "us")
    (heartbeat,) = reader.batches[-1].entries
    assert heartbeat.event.event_id.startswith("alive:")
    assert ids(other.history.select_events_to_replay(heartbeat.event.event_id).entries) == ["e3"]
    assert ids(stream.history.select_events_to_replay(heartbeat.event.event_id).entries) == []


def test_heartbeats_are_suspended_while_other_relays_are_unreachable(loop):
    stream = stream_of(loop, silence_s=60.0)
    is_reachable = True
    stream.are_other_relays_reachable = lambda: is_reachable
    reader = BatchRecorder(stream, loop)
    loop.advance(61)
    assert len(reader.batches) == len(reader.now) == 1
    is_reachable = False
    loop.advance(600)
    assert len(reader.batches) == len(reader.now) == 1
    assert stream.heartbeat_interval_s == 61, "the announced interval does not change"
    is_reachable = True
    loop.advance(1)
    assert len(reader.batches) == len(reader.now) == 2
    loop.advance(59)
    assert len(reader.batches) == 2


def test_stream_counts_as_cut_off_after_other_relays_are_unreachable_for_three_heartbeats(loop, caplog):
    streams = [stream_of(loop, silence_s=silence_s) for silence_s in (10.0, 0.0)]
    stream, silent = streams
    is_reachable = False
    for each in streams:
        each.are_other_relays_reachable = lambda: is_reachable
    stream.accept_events([item("e1")], "us")
    loop.advance(39)
    assert not stream.is_cut_off_from_relays
    loop.advance(2)
    assert (stream.is_cut_off_from_relays, silent.is_cut_off_from_relays) == (True, False)
    assert [record.levelname for record in caplog.records] == ["WARNING"]
    is_reachable = True
    assert not stream.is_cut_off_from_relays, "recovery is immediate"
    loop.advance(1)
    is_reachable = False
    loop.advance(39)
    assert not stream.is_cut_off_from_relays, "the time counts from the next due heartbeat"
    loop.advance(2)
    assert stream.is_cut_off_from_relays


def test_reused_id_with_different_body_is_counted_and_logged_once_a_minute(loop, caplog):
    stream = stream_of(loop)
    assert stream.accept_events([item("e1"), item("e1"), item("e1", b"<x> <y> <z> .")], "us") == (1, 2, 0, 1)
    for _ in range(3):
        assert stream.accept_events([item("e1"), item("e1", b"<x> <y> <z> .")], "them") == (0, 2, 0, 0)
    assert (stream.event_counters.duplicates, stream.event_counters.conflicts) == (8, 4)
    (record,) = caplog.records
    assert record.args == ("events", "e1", "us")
    loop.advance(60)
    stream.accept_events([item("e1", b"")], "them")
    assert len(caplog.records) == 2


def test_no_heartbeat_without_listeners_or_if_disabled(loop):
    alone = stream_of(loop, silence_s=60.0)
    never = stream_of(loop, silence_s=0.0)
    reader = BatchRecorder(never, loop)
    loop.advance(1000)
    assert alone.history.last_event_number == never.history.last_event_number == 0
    assert reader.heard == []


def test_no_heartbeat_is_sent_while_an_event_waits_for_its_batch(loop):
    stream = stream_of(loop, window_s=100.0, max_window_s=100.0, silence_s=60.0)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("e1")], "us")
    loop.advance(50)
    stream.accept_events([item("e2")], "us")
    loop.advance(51)
    assert reader.heard == ["e1", "e2"]


def test_removed_listener_receives_nothing(loop):
    stream = stream_of(loop)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("e1")], "us")
    for end in reader.ends:
        end()
    loop.settle()
    stream.close()
    assert reader.heard == reader.heard_now == []
    assert reader.closed == 0


def test_close_flushes_pending_events_and_rejects_new_ones(loop):
    stream = stream_of(loop, window_s=5.0, max_window_s=5.0, silence_s=60.0)
    reader = BatchRecorder(stream, loop)
    stream.accept_events([item("e1")], "us")
    loop.settle()
    stream.accept_events([item("e2")], "us")
    stream.close()
    stream.close()
    assert reader.heard == reader.heard_now == ["e1", "e2"]
    assert reader.closed == 1
    with pytest.raises(ShuttingDown, match="events has ended"):
        stream.accept_events([item("e3")], "us")
    loop.advance(1000)
    assert reader.heard == ["e1", "e2"]


def test_stream_counts_accepted_events_and_batches(loop):
    stream = stream_of(loop)
    for number in range(3):
        stream.accept_events([item(f"e{number}"), item(f"f{number}")], "us")
        loop.settle()
    assert (stream.event_counters.taken, stream.event_counters.batches) == (6, 3)


def test_persistent_stream_keeps_its_id_numbering_and_duplicate_detection_after_restart(loop, tmp_path):
    config = StreamConfig(keep=True)
    stream = open_stream("events", config, loop, folder=tmp_path)
    stream.accept_events([item("e1"), item("e2")], "us")
    stream.close()
    again = open_stream("events", config, loop, folder=tmp_path)
    assert again.source_id == stream.source_id
    assert again.last_sent_event_number == 2
    assert again.accept_events([item("e2"), item("e3")], "us") == (1, 1, 0, 3)
    assert again.history.select_events_to_replay("e1").entries[0].event.aggregator_ids == (stream.source_id,)
    again.close()
    assert [each.name for each in tmp_path.iterdir()] == ["events.items"]


def test_in_memory_stream_gets_new_id_and_writes_no_file(loop, tmp_path):
    first = open_stream("events", StreamConfig(), loop, folder=tmp_path)
    second = open_stream("events", StreamConfig(), loop)
    assert first.source_id != second.source_id
    assert open_stream("events", StreamConfig(source_id="mine"), loop).source_id == "mine"
    assert not [*tmp_path.iterdir()]
    for stream in (first, second):
        stream.close()


async def test_batches_are_sent_on_a_real_event_loop():
    running = asyncio.get_running_loop()
    stream = open_stream("events", StreamConfig(window_s=60, max_window_s=60), running)
    reader = BatchRecorder(stream, running)
    await stream.publish([item("e1")], "us")
    await run_ready_tasks()
    for event_id in ("e2", "e3", "e4"):
        await stream.publish([item(event_id)], "us")
    await run_ready_tasks()
    assert reader.heard == ["e1"]
    await advance_loop_clock(60)
    assert [ids(batch) for batch in reader.batches] == [["e1"], ["e2", "e3", "e4"]]
    stream.close()
