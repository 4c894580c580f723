"""Tests for the consumer's flow, driven step by step with scripted server responses."""

import pytest
from support.manual_consumer import (
    KNOWN,
    OK,
    ONE,
    TWO,
    URL,
    consume_for,
    make_direct_flow,
    make_tracked_flow,
    serialize_items,
    tracker_assignment,
)

from triplewire.broker.errors import BrokerMisbehaved, ConnectionLost
from triplewire.broker.wire.gap_markers import GAP_EVENT_TYPE, MissingEvents, create_gap_marker
from triplewire.broker.wire.items import Item, create_command_event, encode_event
from triplewire.clients.protocol.flows import SleepAction
from triplewire.clients.streams.following import ConsumerHooks, Gap, ReadResponseChunkAction
from triplewire.clients.streams.last_seen import LastSeen, LastSeenPositionFile
from triplewire.clients.streams.settings import StreamSettings


def test_consumer_sends_get_request_and_yields_the_events_of_a_body_chunk_as_one_batch(item):
    flow = make_direct_flow().iter_actions()

    call = next(flow)
    assert (call.method, call.url, call.query_params, call.is_response_streamed) == ("GET", URL, (), True)
    assert flow.send(OK) == ReadResponseChunkAction(OK)
    assert flow.send(serialize_items(item(1), item(2))) == (item(1), item(2))
    assert flow.send(None) == ReadResponseChunkAction(OK)


@pytest.mark.parametrize("end", [b"", ConnectionLost("broken")])
def test_reconnect_requests_events_after_second_to_last_id_and_drops_the_repeated_event(item, end):
    lost = []
    flow = make_direct_flow(ConsumerHooks(on_disconnect=lost.append)).iter_actions()
    next(flow), flow.send(OK), flow.send(serialize_items(item(1), item(2), item(3))), flow.send(None)

    step = flow.send(end) if end == b"" else flow.throw(end)
    assert isinstance(step, SleepAction)
    assert lost == [None if end == b"" else end]
    assert next(flow).query_params == (("last-seen", "e2"),)
    flow.send(OK)
    assert flow.send(serialize_items(item(3), item(4))) == (item(4),)


def test_truncated_event_is_delivered_after_reconnect(item):
    flow = make_direct_flow().iter_actions()
    (
        next(flow),
        flow.send(OK),
        flow.send(serialize_items(item(1)) + serialize_items(item(2))[:20]),
        flow.send(None),
    )
    flow.send(b""), next(flow), flow.send(OK)

    assert flow.send(serialize_items(item(2))) == (item(2),)


def test_gap_is_reported_if_reconnected_stream_does_not_repeat_the_last_seen_event(item):
    gaps = []
    flow = make_direct_flow(ConsumerHooks(on_gap=gaps.append)).iter_actions()
    next(flow), flow.send(OK), flow.send(serialize_items(item(1), item(2))), flow.send(None)
    flow.send(b""), next(flow), flow.send(OK)

    assert flow.send(serialize_items(item(7), item(8))) == (item(7), item(8))
    assert [(gap.last_seen, gap.first.event_id) for gap in gaps] == [("e2", "e7")]


def test_no_gap_is_reported_if_reconnected_stream_repeats_already_seen_events(item):
    gaps = []
    flow = make_direct_flow(ConsumerHooks(on_gap=gaps.append)).iter_actions()
    next(flow), flow.send(OK), flow.send(serialize_items(*map(item, range(1, 6)))), flow.send(None)
    flow.send(b""), next(flow), flow.send(OK)

    assert flow.send(serialize_items(*map(item, range(3, 8)))) == (item(6), item(7))
    assert gaps == []


def test_no_gap_is_reported_when_resuming_from_a_single_user_given_event_id(item):
    gaps = []
    flow = make_direct_flow(ConsumerHooks(on_gap=gaps.append), last_seen="e1").iter_actions()

    assert next(flow).query_params == (("last-seen", "e1"),)
    flow.send(OK), flow.send(serialize_items(item(7)))
    assert gaps == []


def test_heartbeat_event_is_neither_delivered_nor_used_as_last_seen_id(item):
    gaps = []
    alive = encode_event(create_command_event("Test-Connection", "k"))
    flow = make_direct_flow(ConsumerHooks(on_gap=gaps.append, deliver_command_events=True)).iter_actions()
    next(flow), flow.send(OK), flow.send(serialize_items(item(1), item(2)) + alive), flow.send(None)
    flow.send(b"")

    assert next(flow).query_params == (("last-seen", "e1"),)
    flow.send(OK)
    assert flow.send(alive + encode_event(create_command_event("Stream-Finished", "f"))) == ReadResponseChunkAction(OK)
    assert flow.send(serialize_items(item(2), item(3))) == (item(3),)
    assert gaps == []


@pytest.mark.parametrize("wanted", [True, False])
def test_control_event_announcing_a_started_source_is_delivered_only_if_requested(item, wanted):
    started = create_command_event("Event-Source-Started", "c", "s")
    flow = make_direct_flow(
        ConsumerHooks(filters=(lambda item: item.event_id == "e1",), deliver_command_events=wanted)
    ).iter_actions()
    next(flow), flow.send(OK)

    assert flow.send(serialize_items(started, item(1))) == ((started, item(1)) if wanted else (item(1),))


def test_event_rejected_by_a_filter_still_advances_the_resume_position(item):
    gaps = []
    even = ConsumerHooks(filters=(lambda item: int(item.event_id[1:]) % 2 == 0,), on_gap=gaps.append)
    flow = make_direct_flow(even).iter_actions()
    next(flow), flow.send(OK)

    assert flow.send(serialize_items(item(1), item(2), item(3))) == (item(2),)
    flow.send(None), flow.send(b"")
    assert next(flow).query_params == (("last-seen", "e2"),)
    flow.send(OK)
    assert flow.send(serialize_items(item(3), item(4))) == (item(4),)
    assert gaps == []


def test_event_not_marked_processed_before_closing_is_delivered_again(item):
    consumer = make_direct_flow()
    flow = consumer.iter_actions()
    next(flow), flow.send(OK)
    consumer.mark_event_delivered(flow.send(serialize_items(item(1), item(2), item(3)))[0])
    flow.close()
    assert consumer.last_seen is None

    flow = consumer.iter_actions()
    next(flow), flow.send(OK)
    one, _, _ = flow.send(serialize_items(item(1), item(2), item(3)))
    consumer.mark_event_delivered(one)
    consumer.mark_processed_and_save_position()
    flow.close()
    assert consumer.last_seen == "e1"

    flow = consumer.iter_actions()
    next(flow), flow.send(OK)
    assert flow.send(serialize_items(item(1), item(2))) == (item(2),)


def test_event_is_no_longer_deduplicated_once_its_id_is_evicted_from_memory(item):
    flow = make_direct_flow(settings=StreamSettings(remembered_ids=2)).iter_actions()
    next(flow), flow.send(OK), flow.send(serialize_items(item(1), item(2), item(3))), flow.send(None)

    assert flow.send(serialize_items(item(1), item(3))) == (item(1),)


def test_state_file_is_saved_after_each_chunk_and_read_at_start(item, tmp_path):
    state = LastSeenPositionFile(tmp_path / "seen")
    flow = make_direct_flow(state=state).iter_actions()
    next(flow), flow.send(OK), flow.send(serialize_items(item(1), item(2)))
    assert state.read() is None
    flow.send(None)
    assert state.read() == LastSeen("e2", "e1")

    gaps = []
    flow = make_direct_flow(ConsumerHooks(on_gap=gaps.append), state=state, last_seen="other").iter_actions()
    assert next(flow).query_params == (("last-seen", "e1"),)
    flow.send(OK)
    assert flow.send(serialize_items(item(3))) == (item(3),)
    assert gaps[0].last_seen == "e2"


def test_closing_consumer_saves_position_of_last_processed_not_last_delivered_event(item, tmp_path):
    state = LastSeenPositionFile(tmp_path / "seen")
    consumer = make_direct_flow(state=state)
    flow = consumer.iter_actions()
    next(flow), flow.send(OK)
    batch = flow.send(serialize_items(item(1), item(2), item(3)))
    for each in batch[:2]:
        consumer.mark_event_delivered(each)
        consumer.mark_delivered_events_processed()
    consumer.mark_event_delivered(batch[2])
    flow.close()
    assert state.read() == LastSeen("e2", "e1")


def test_without_reconnect_end_of_stream_stops_iteration_and_lost_connection_raises():
    settings = StreamSettings(reconnect=False)
    flow = make_direct_flow(settings=settings).iter_actions()
    next(flow), flow.send(OK)
    with pytest.raises(StopIteration):
        flow.send(b"")

    flow = make_direct_flow(settings=settings).iter_actions()
    next(flow), flow.send(OK)
    with pytest.raises(ConnectionLost):
        flow.throw(ConnectionLost("broken"))


def test_invalid_stream_data_raises_after_the_preceding_events_are_delivered(item):
    flow = make_direct_flow().iter_actions()
    next(flow), flow.send(OK)

    assert flow.send(serialize_items(item(1)) + b"\r\n") == (item(1),)
    with pytest.raises(BrokerMisbehaved, match="stream of events"):
        flow.send(None)


def test_on_reconnect_is_not_called_for_first_connection():
    reported = []
    flow = make_direct_flow(ConsumerHooks(on_reconnect=lambda: reported.append(1))).iter_actions()
    next(flow), flow.send(OK)
    assert reported == []
    flow.send(b""), next(flow), flow.send(OK)
    assert reported == [1]


def test_consumer_switches_to_another_relay_after_receiving_invalid_data(item):
    lost = []
    consumer, clock = make_tracked_flow(hooks=ConsumerHooks(on_disconnect=lost.append))
    flow = consumer.iter_actions()
    consume_for(5, flow, clock, item, node="r1")
    assert isinstance(flow.send(b"\r\n"), SleepAction)
    assert isinstance(lost[0], BrokerMisbehaved)
    assert dict(next(flow).query_params)["avoid"] == "r1"
    flow.send(tracker_assignment(TWO, "r2")), flow.send(KNOWN)
    assert flow.send(serialize_items(item(5), item(6))) == (item(6),)
    flow.send(None)
    assert isinstance(flow.send(b"\r\n"), SleepAction)
    next(flow), flow.send(tracker_assignment(ONE, "r1")), flow.send(KNOWN)
    with pytest.raises(BrokerMisbehaved):
        flow.send(serialize_items(item(6)) + b"\r\n")


MISSING = MissingEvents("0011223344556677", "client-1", 7, 9)


@pytest.mark.parametrize("commands", [False, True])
def test_server_notice_of_missing_events_calls_on_gap_after_the_preceding_events(item, commands):
    marker = create_gap_marker(MISSING, "stream-1")
    reported = []
    consumer = make_direct_flow(
        ConsumerHooks(filters=(lambda _: True,), on_gap=reported.append, deliver_command_events=commands)
    )
    flow = consumer.iter_actions()
    next(flow), flow.send(OK)

    assert flow.send(serialize_items(item(1), marker, item(2))) == (item(1),)
    assert reported == []
    assert flow.send(None) == ((marker, item(2)) if commands else (item(2),))
    assert reported == [Gap("e1", marker, MISSING)]
    flow.send(None), flow.send(b"")
    assert next(flow).query_params == (("last-seen", "e1"),), "a marker is not a resume position"
    flow.send(OK)
    assert flow.send(serialize_items(marker, item(2), item(3))) == (item(3),)
    assert len(reported) == 1, "a repeated marker is not reported again"


def test_missing_events_notice_before_any_event_is_reported_with_empty_last_seen_id():
    reported = []
    flow = make_direct_flow(ConsumerHooks(on_gap=reported.append)).iter_actions()
    next(flow), flow.send(OK)
    flow.send(serialize_items(create_gap_marker(MISSING, "s")))
    assert [(gap.last_seen, gap.missing) for gap in reported] == [("", MISSING)]


def test_malformed_notice_of_missing_events_is_delivered_as_an_ordinary_event():
    other = Item("e", "s", "application/json", b'{"gap": "of the teeth"}', event_type=GAP_EVENT_TYPE)
    flow = make_direct_flow().iter_actions()
    next(flow), flow.send(OK)
    assert flow.send(serialize_items(other)) == (other,)
