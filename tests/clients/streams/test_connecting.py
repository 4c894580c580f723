"""Tests for the order in which a consumer tries servers, and for which refusals it treats as final."""

import pytest
from support.manual_consumer import (
    AGAIN,
    EARLIER,
    OK,
    ONE,
    TRACKER,
    TWO,
    consume_for,
    make_direct_flow,
    make_tracked_flow,
    serialize_items,
    tracker_assignment,
)

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients.protocol.authorization import BearerToken, FetchTokenAction
from triplewire.clients.protocol.flows import HttpReply, HttpRequestAction, SleepAction
from triplewire.clients.streams.following import ReadResponseChunkAction
from triplewire.clients.streams.settings import StreamSettings


@pytest.mark.parametrize("status", [400, 403, 404, 406, 410, 429])
def test_client_error_status_stops_consumer(status):
    flow = make_direct_flow().iter_actions()
    next(flow)

    with pytest.raises(BrokerRefused) as caught:
        flow.send(HttpReply(status))
    assert caught.value.status == status


def test_overloaded_server_is_retried_after_retry_after():
    flow = make_direct_flow().iter_actions()
    next(flow)

    assert flow.send(HttpReply(503, {"retry-after": "7"})).seconds > 7
    assert isinstance(next(flow), HttpRequestAction)
    assert flow.send(HttpReply(500)).seconds < 1


def test_failure_of_first_connection_raises_but_failed_reconnects_retry_with_backoff():
    flow = make_direct_flow().iter_actions()
    next(flow)
    with pytest.raises(ConnectionLost):
        flow.throw(ConnectionLost("nobody"))

    flow = make_direct_flow().iter_actions()
    next(flow), flow.send(OK), flow.send(b"")
    waits = []
    for _ in range(30):
        next(flow)
        waits.append(flow.throw(ConnectionLost("nobody")).seconds)
    assert max(waits) > 3 * waits[0]
    assert max(waits) <= 30


def test_consumer_retries_with_a_new_token_after_401_and_raises_after_a_second_401():

    class Source:
        def known(self, refused=None):
            return BearerToken("old") if refused is None else None

    flow = make_direct_flow(authorization=Source()).iter_actions()
    assert next(flow).headers["authorization"] == "Bearer old"
    step = flow.send(HttpReply(401))
    assert isinstance(step, FetchTokenAction)
    assert step.refused_token == "old"
    assert flow.send(BearerToken("new")).headers["authorization"] == "Bearer new"
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(401))


def test_consumer_raises_on_401_if_no_other_token_is_available():
    flow = make_direct_flow(authorization=lambda: "only").iter_actions()
    next(flow)
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(401, {}, b"no"))


def test_consumer_follows_redirect_from_tracker_and_receives_events_from_that_relay(item):
    flow = make_tracked_flow(settings=StreamSettings(region="eu"))[0].iter_actions()

    step = next(flow)
    assert (step.url, step.query_params) == (TRACKER, (("region", "eu"),))
    step = flow.send(tracker_assignment(ONE))
    assert (step.url, step.query_params) == (ONE, ())
    assert flow.send(OK) == ReadResponseChunkAction(OK)
    assert flow.send(serialize_items(item(1))) == (item(1),)


@pytest.mark.parametrize(
    "silence",
    [ConnectionLost("dead"), HttpReply(503, {"retry-after": "7"}), HttpReply(502)],
    ids=["dead", "503", "502"],
)
def test_consumer_tries_its_previous_relay_and_then_other_urls_if_the_tracker_fails(item, silence):
    consumer, clock = make_tracked_flow("http://plain/events/stream")
    flow = consumer.iter_actions()
    consume_for(60, flow, clock, item)
    flow.send(b"")

    def fails(step):
        return flow.send(silence) if isinstance(silence, HttpReply) else flow.throw(silence)

    step = next(flow)
    assert step.url == TRACKER
    step = fails(step)
    assert (step.url, step.query_params) == (ONE, AGAIN)
    step = fails(step)
    assert (step.url, step.query_params) == ("http://plain/events/stream", EARLIER)
    step = fails(step)
    assert isinstance(step, SleepAction)
    assert (step.seconds > 7) is (isinstance(silence, HttpReply) and silence.status == 503)
    assert next(flow).url == TRACKER


def test_reconnecting_consumer_asks_tracker_to_avoid_a_relay_that_answered_404(item):
    consumer, clock = make_tracked_flow()
    flow = consumer.iter_actions()
    consume_for(60, flow, clock, item, node="r1")
    flow.send(b""), next(flow), flow.send(tracker_assignment(TWO, "r2"))
    assert flow.send(HttpReply(404)).url == ONE
    assert isinstance(flow.throw(ConnectionLost("gone")), SleepAction)
    assert next(flow).query_params[-1] == ("avoid", "r2")

    flow = make_tracked_flow()[0].iter_actions()
    next(flow), flow.send(tracker_assignment(TWO))
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(404))


@pytest.mark.parametrize("status", [401, 403, 404])
def test_consumer_raises_on_401_403_or_404_only_after_a_second_relay_also_refuses(status):
    consumer, _ = make_tracked_flow(authorization=lambda: "secret")
    flow = consumer.iter_actions()
    next(flow), flow.send(tracker_assignment(ONE, "r1"))
    assert isinstance(flow.send(HttpReply(status)), SleepAction)
    assert next(flow).query_params == (("avoid", "r1"),)
    flow.send(tracker_assignment(TWO, "r2"))
    with pytest.raises(BrokerRefused) as caught:
        flow.send(HttpReply(status))
    assert caught.value.status == status

    flow = make_tracked_flow(authorization=lambda: "secret")[0].iter_actions()
    next(flow), flow.send(tracker_assignment(ONE, "r1")), flow.send(HttpReply(status)), next(flow)
    flow.send(tracker_assignment(TWO, "r2"))
    assert flow.send(OK) == ReadResponseChunkAction(OK)
    flow.send(b""), next(flow), flow.send(tracker_assignment(ONE, "r1"))
    assert flow.send(HttpReply(403)) != ReadResponseChunkAction(OK), "a successful connection clears earlier refusals"


def test_consumer_raises_if_the_tracker_itself_answers_403():
    flow = make_tracked_flow(authorization=lambda: "secret")[0].iter_actions()
    next(flow), flow.send(tracker_assignment(ONE, "r1")), flow.send(HttpReply(404)), next(flow)
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(403))


def test_consumer_raises_if_the_only_available_relay_refuses_it_twice():
    flow = make_tracked_flow(authorization=lambda: "secret")[0].iter_actions()
    next(flow), flow.send(tracker_assignment(ONE, "r1")), flow.send(HttpReply(403))
    assert next(flow).query_params == (("avoid", "r1"),)
    assert isinstance(flow.send(HttpReply(503)), SleepAction)
    assert next(flow).query_params == ()
    flow.send(tracker_assignment(ONE, "r1"))
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(403))


def test_consumer_keeps_retrying_a_refusing_relay_while_the_tracker_is_unreachable(item):

    def refused_twice():
        consumer, clock = make_tracked_flow(authorization=lambda: "secret")
        flow = consumer.iter_actions()
        consume_for(3, flow, clock, item, node="r1")
        flow.send(b"")
        for _ in range(3):
            assert next(flow).url == TRACKER
            assert flow.throw(ConnectionLost("away")).url == ONE
            assert isinstance(flow.send(HttpReply(403)), SleepAction)
        assert next(flow).url == TRACKER
        return flow

    with pytest.raises(BrokerRefused):
        refused_twice().send(HttpReply(403))
    flow = refused_twice()
    flow.send(tracker_assignment(TWO, "r2"))
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(403))
    flow = refused_twice()
    flow.send(tracker_assignment(TWO, "r2"))
    assert flow.send(OK) == ReadResponseChunkAction(OK)

    flow = refused_twice()
    flow.send(tracker_assignment(ONE, "r1"))
    assert flow.send(HttpReply(403)).url == ONE
    assert isinstance(flow.send(HttpReply(403)), SleepAction)
    assert next(flow).query_params[-1] == ("avoid", "r1")
    flow.send(tracker_assignment(ONE, "r1"))
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(403))


def test_consumer_raises_on_first_403_from_a_relay_if_reconnect_is_disabled():
    flow = make_tracked_flow(settings=StreamSettings(reconnect=False))[0].iter_actions()
    next(flow), flow.send(tracker_assignment(ONE, "r1"))
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(403))


@pytest.mark.parametrize("location", ["http://two/events/compressed", "https://tracker/consume/events/compressed"])
def test_consumer_asks_tracker_for_another_relay_after_an_insecure_or_circular_redirect(location):
    url = "https://tracker/consume/events/compressed"
    flow = make_tracked_flow(url=url)[0].iter_actions()
    next(flow)
    assert isinstance(flow.send(tracker_assignment(location, "r1")), SleepAction)
    assert next(flow).query_params == (("avoid", "r1"),)
    flow.send(tracker_assignment("https://two/events/compressed", "r2"))
    with pytest.raises(BrokerRefused, match="circular"):
        flow.send(tracker_assignment(url))


def test_consumer_asks_tracker_to_avoid_a_relay_that_redirects_to_a_dead_server():
    flow = make_tracked_flow()[0].iter_actions()
    next(flow), flow.send(tracker_assignment(ONE, "r1")), flow.send(tracker_assignment(TWO))
    assert isinstance(flow.throw(ConnectionLost("dead")), SleepAction)
    assert next(flow).query_params == (("avoid", "r1"),)


def test_consumer_stops_excluding_failed_relays_when_tracker_has_no_others():
    flow = make_tracked_flow()[0].iter_actions()
    next(flow)
    for node in ("r1", "r2"):
        flow.send(tracker_assignment(f"http://{node}/events/compressed", node))
        assert isinstance(flow.throw(ConnectionLost("slow")), SleepAction)
        step = next(flow)
    assert step.query_params == (("avoid", "r1"), ("avoid", "r2"))
    assert isinstance(flow.send(HttpReply(503)), SleepAction)
    assert next(flow).query_params == ()


def test_consumer_keeps_excluding_failed_relays_while_a_second_tracker_offers_others():
    other = "http://other/consume/events/compressed"
    flow = make_tracked_flow(other)[0].iter_actions()
    next(flow)
    for number in range(3):
        step = flow.send(HttpReply(503))
        assert (step.url, len(step.query_params)) == (other, number)
        flow.send(tracker_assignment(f"http://r{number}/events/compressed", f"r{number}"))
        flow.throw(ConnectionLost("dead")), next(flow)


def test_consumer_asks_tracker_for_another_relay_if_its_first_relay_is_unreachable(item):
    flow = make_tracked_flow()[0].iter_actions()
    next(flow), flow.send(tracker_assignment(ONE))
    assert isinstance(flow.throw(ConnectionLost("dead")), SleepAction)
    assert next(flow).query_params == (("avoid", "http://one"),)

    flow = make_tracked_flow("http://plain/events")[0].iter_actions()
    next(flow)
    assert flow.throw(ConnectionLost("first")).url == "http://plain/events"
    with pytest.raises(ConnectionLost, match="first"):
        flow.throw(ConnectionLost("second"))


def test_consumer_raises_on_404_only_after_every_tracker_has_returned_it():
    flow = make_tracked_flow("http://other/consume/events/compressed")[0].iter_actions()
    next(flow)
    assert flow.send(HttpReply(404)).url == "http://other/consume/events/compressed"
    with pytest.raises(BrokerRefused):
        flow.send(HttpReply(404))


def test_consumer_without_reconnect_raises_the_first_error_after_all_urls_failed():
    flow = make_tracked_flow("http://plain/events", settings=StreamSettings(reconnect=False))[0].iter_actions()
    next(flow), flow.send(HttpReply(503))
    with pytest.raises(BrokerRefused) as caught:
        flow.throw(ConnectionLost("dead"))
    assert caught.value.status == 503


def test_token_is_sent_to_the_relay_a_tracker_redirects_to_but_not_on_further_redirects():
    flow = make_tracked_flow(authorization=lambda: "secret")[0].iter_actions()
    assert next(flow).headers["authorization"] == "Bearer secret"
    assert flow.send(tracker_assignment(ONE)).headers["authorization"] == "Bearer secret"
    step = flow.send(tracker_assignment("http://third/events/compressed"))
    assert "authorization" not in step.headers
    with pytest.raises(BrokerRefused, match=r"no token is sent on to http://third/.*trusted_redirects"):
        flow.send(HttpReply(401))


def test_redirect_by_a_non_tracker_server_drops_the_token_unless_target_is_trusted():
    url = "http://host/events/compressed"
    flow = make_tracked_flow(url=url, authorization=lambda: "secret")[0].iter_actions()
    next(flow)
    assert "authorization" not in flow.send(tracker_assignment(ONE)).headers
    settings = StreamSettings(trusted_redirects=("http://one",))
    flow = make_tracked_flow(url=url, settings=settings, authorization=lambda: "secret")[0].iter_actions()
    next(flow)
    assert flow.send(tracker_assignment(ONE)).headers["authorization"] == "Bearer secret"


def test_401_from_a_relay_is_retried_at_the_same_relay_with_a_new_token():

    class Source:
        def known(self, refused=None):
            return BearerToken("old") if refused is None else BearerToken("new")

    flow = make_tracked_flow(authorization=Source())[0].iter_actions()
    next(flow), flow.send(tracker_assignment(ONE))
    step = flow.send(HttpReply(401))
    assert (step.url, step.headers["authorization"]) == (ONE, "Bearer new")
    assert flow.send(OK) == ReadResponseChunkAction(OK)
