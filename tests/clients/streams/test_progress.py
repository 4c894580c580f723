"""Tests for a consumer's resume parameters and for its detection of gaps."""

from collections import deque

import pytest
from support.manual_consumer import (
    AGAIN,
    EARLIER,
    KNOWN,
    OK,
    ONE,
    TRACKER,
    TWO,
    consume_for,
    format_timestamp,
    make_direct_flow,
    make_tracked_flow,
    serialize_items,
    tracker_assignment,
)

from triplewire.broker.config import StreamConfig
from triplewire.broker.errors import ConnectionLost
from triplewire.clients.protocol.flows import HttpReply, SleepAction
from triplewire.clients.streams.following import ConsumerHooks, Gap
from triplewire.clients.streams.last_seen import LastSeen, LastSeenPositionFile
from triplewire.clients.streams.settings import StreamSettings
from triplewire.gates.stream.entry import StreamEntry
from triplewire.gates.stream.replay.buffer import ReplayBuffer


def test_consumer_switching_relay_requests_replay_of_earlier_events_and_drops_duplicates(item):
    consumer, clock = make_tracked_flow(settings=StreamSettings(overlap_s=7.5))
    flow = consumer.iter_actions()
    consume_for(60, flow, clock, item, node="r1")
    assert isinstance(flow.throw(ConnectionLost("broken")), SleepAction)

    asked = (("last-seen", "e58"), ("overlap", "7.5"), ("away", "2"))
    step = next(flow)
    assert (step.url, step.query_params) == (TRACKER, (*asked, ("avoid", "r1")))
    query = "last-seen=e58&overlap=7.5&away=2&avoid=r1&source=a"
    step = flow.send(tracker_assignment(f"{TWO}?{query}"))
    assert (step.url, step.query_params) == (f"{TWO}?source=a", asked)
    flow.send(KNOWN)
    assert flow.send(serialize_items(item(57), item(70), item(58), item(60), item(61))) == (
        item(70),
        item(61),
    )


def test_reconnect_to_same_relay_requests_replay_but_omits_the_time_spent_away(item):
    """A restarted relay may have a different order of events."""
    consumer, clock = make_tracked_flow()
    flow = consumer.iter_actions()
    consume_for(60, flow, clock, item)
    flow.send(b"")
    assert next(flow).query_params[:3] == EARLIER
    assert flow.send(tracker_assignment(f"{ONE}?last-seen=e58&overlap=10&away=2")).query_params == AGAIN


def test_reconnect_to_a_single_server_sends_only_the_last_seen_parameter(item):
    flow = make_direct_flow().iter_actions()
    next(flow), flow.send(OK), flow.send(serialize_items(item(1), item(2))), flow.send(None)
    flow.send(b"")
    assert next(flow).query_params == (("last-seen", "e1"),)


def test_no_gap_is_reported_if_new_relay_knows_the_last_seen_event(item):
    gaps = []
    consumer, clock = make_tracked_flow(hooks=ConsumerHooks(on_gap=gaps.append))
    flow = consumer.iter_actions()
    consume_for(60, flow, clock, item)
    flow.send(b""), next(flow), flow.send(tracker_assignment(TWO)), flow.send(KNOWN)
    assert flow.send(serialize_items(item(70), item(60), item(61))) == (item(70), item(61))
    assert gaps == []


def test_gap_is_reported_if_new_relay_does_not_know_the_last_seen_event(item):
    gaps = []
    consumer, clock = make_tracked_flow(hooks=ConsumerHooks(on_gap=gaps.append))
    flow = consumer.iter_actions()
    consume_for(60, flow, clock, item)
    flow.send(b""), next(flow), flow.send(tracker_assignment(TWO)), flow.send(OK)
    assert flow.send(serialize_items(item(70), item(71))) == (item(70), item(71))
    assert [(gap.last_seen, gap.first, gap.missing) for gap in gaps] == [("e60", item(70), None)]

    flow.send(None), flow.send(b""), next(flow), flow.send(tracker_assignment(ONE)), flow.send(OK)
    assert flow.send(serialize_items(item(71), item(72))) == (item(72),)
    assert len(gaps) == 1


def test_restarted_consumer_requests_extra_replay_only_from_a_relay_other_than_the_saved_one(item, tmp_path):
    state = LastSeenPositionFile(tmp_path / "seen")
    consumer, clock = make_tracked_flow(state=state)
    consume_for(3, consumer.iter_actions(), clock, item)
    assert state.read() == LastSeen("e3", "e2", ONE, 1_000_001_003.0)

    clock.now += 500.5
    flow = make_tracked_flow(state=state, clock=clock)[0].iter_actions()
    next(flow)
    assert flow.send(tracker_assignment(ONE)).query_params == (("last-seen", "e2"),)
    flow = make_tracked_flow(state=state, clock=clock)[0].iter_actions()
    next(flow)
    assert flow.send(tracker_assignment(TWO)).query_params == (
        ("last-seen", "e2"),
        ("overlap", "10"),
        ("away", "501"),
    )


@pytest.mark.parametrize("at", [None, 1e12, float("nan"), float("inf"), float("-inf")])
def test_reconnect_omits_the_away_parameter_if_saved_position_has_no_valid_timestamp(item, tmp_path, at):
    state = LastSeenPositionFile(tmp_path / "seen")
    state.save(LastSeen("e2", "e1", ONE, at))
    flow = make_tracked_flow(state=state)[0].iter_actions()
    next(flow)
    assert flow.send(tracker_assignment(TWO)).query_params == (("last-seen", "e1"), ("overlap", "10"))
    flow.send(KNOWN), flow.send(serialize_items(item(3))), flow.send(None)
    assert state.read() == LastSeen("e3", "e2", TWO)
    flow.send(b"")
    assert "away" not in dict(next(flow).query_params)


def test_reported_time_away_is_not_reset_by_replayed_events_while_catching_up(item, tmp_path):
    """Otherwise a third relay would skip events not yet replayed."""
    state = LastSeenPositionFile(tmp_path / "seen")
    consumer, clock = make_tracked_flow(state=state)
    flow = consumer.iter_actions()
    consume_for(60, flow, clock, item)
    clock.now += 300.0
    flow.send(b""), next(flow), flow.send(tracker_assignment(TWO)), flow.send(KNOWN)
    for number in range(61, 71):
        clock.now += 1.0
        flow.send(serialize_items(item(number))), flow.send(None)
    assert state.read().published_at == 1_000_000_000.0 + 1058.0
    flow.send(b"")
    assert next(flow).query_params[:3] == (("last-seen", "e68"), ("overlap", "10"), ("away", "312"))


@pytest.mark.parametrize("is_stamped", [True, False])
def test_consumer_lagging_behind_the_relay_history_gets_all_of_it_replayed_on_reconnect(item, is_stamped):
    consumer, clock = make_tracked_flow()
    history = ReplayBuffer("events", StreamConfig(history_items=1000), clock)
    flow = consumer.iter_actions()
    next(flow), flow.send(tracker_assignment(ONE)), flow.send(OK)
    sent = deque()
    for number in range(2500):
        clock.now += 0.1
        created = item(number, timestamp=format_timestamp(clock) if is_stamped else "early in the morning")
        history.add([StreamEntry(number + 1, created, clock.now)])
        sent.append(created)
        if number % 2:
            flow.send(serialize_items(sent.popleft())), flow.send(None)
    flow.send(b""), next(flow)
    parameters = dict(flow.send(tracker_assignment(TWO)).query_params)
    assert history.last_evicted_event_number == 1500, "the consumer has read only up to 1250"
    away_s, overlap_s = float(parameters["away"]), float(parameters["overlap"])
    assert (
        history.select_events_to_replay(parameters["last-seen"], overlap_s=overlap_s, away_s=away_s).first_event_number
        == history.first_event_number
    )


@pytest.mark.parametrize("ahead_s", [0.0, 300.0])
def test_up_to_date_consumer_requests_replay_of_only_recent_events_at_a_new_relay(item, ahead_s):
    consumer, clock = make_tracked_flow()
    flow = consumer.iter_actions()
    next(flow), flow.send(tracker_assignment(ONE)), flow.send(OK)
    for number in range(100):
        clock.now += 60.0
        flow.send(serialize_items(item(number, timestamp=format_timestamp(clock, ahead_s)))), flow.send(None)
    flow.send(b""), next(flow)
    assert flow.send(tracker_assignment(TWO)).query_params == (
        ("last-seen", "e98"),
        ("overlap", "10"),
        ("away", "60"),
    )


def test_publisher_clock_running_ahead_does_not_shorten_the_reported_time_away(item):
    consumer, clock = make_tracked_flow()
    flow = consumer.iter_actions()
    next(flow), flow.send(tracker_assignment(ONE)), flow.send(OK)
    for number in range(100):
        clock.now += 10.0
        late_s = 0.0 if number < 30 else 600.0
        (
            flow.send(serialize_items(item(number, timestamp=format_timestamp(clock, 300.0 - late_s)))),
            flow.send(None),
        )
    flow.send(b""), next(flow)
    assert dict(flow.send(tracker_assignment(TWO)).query_params)["away"] == "610"


def test_too_short_replay_reports_a_gap_only_for_a_publisher_last_seen_before_it(item):
    gaps = []
    consumer, clock = make_tracked_flow(hooks=ConsumerHooks(on_gap=gaps.append))
    flow = consumer.iter_actions()
    next(flow), flow.send(tracker_assignment(ONE)), flow.send(OK)
    for number in range(60):
        clock.now += 1.0
        source = "slow" if number in {1, 30} else "quick"
        flow.send(serialize_items(item(number, aggregator_ids=(source, "r1")))), flow.send(None)
    flow.send(b"")
    step = next(flow)
    assert step.query_params[:2] == (("last-seen", "e57"), ("overlap", "40"))
    flow.send(tracker_assignment(TWO)), flow.send(HttpReply(200, {"triplewire-overlap": "20.000"}))
    quick, *slow = (
        item(70, aggregator_ids=("quick",)),
        item(71, aggregator_ids=("slow",)),
        item(72, aggregator_ids=("slow",)),
    )
    assert flow.send(serialize_items(item(50, aggregator_ids=("quick",)), quick, *slow)) == (quick, *slow)
    assert gaps == [Gap("e59", slow[0])]


@pytest.mark.parametrize(
    ("covered", "first"), [("40.000", 71), ("39.999", 71), ("28.000", 71), ("much", 71), ("0.000", 30)]
)
def test_no_gap_is_reported_if_replay_reaches_back_to_last_event_of_an_idle_publisher(item, covered, first):
    gaps = []
    consumer, clock = make_tracked_flow(hooks=ConsumerHooks(on_gap=gaps.append))
    flow = consumer.iter_actions()
    next(flow), flow.send(tracker_assignment(ONE)), flow.send(OK)
    for number in range(60):
        clock.now += 1.0
        source = "slow" if number == 30 else "quick"
        flow.send(serialize_items(item(number, aggregator_ids=(source,)))), flow.send(None)
    flow.send(b""), next(flow), flow.send(tracker_assignment(TWO))
    flow.send(HttpReply(200, {"triplewire-overlap": covered}))
    flow.send(serialize_items(item(first, aggregator_ids=("slow",)), item(72, aggregator_ids=("slow",))))
    assert gaps == []
