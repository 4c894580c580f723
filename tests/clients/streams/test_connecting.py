"""Tests for the order in which a consumer tries servers, and for which refusals it treats as final."""

import pytest
from support.followed_by_hand import (
    AGAIN,
    EARLIER,
    OK,
    ONE,
    TRACKER,
    TWO,
    followed_for,
    following,
    sent_to,
    tracked,
    wire,
)

from triplewire.broker.errors import BrokerRefused, ConnectionLost
from triplewire.clients.protocol.authorization import Authorize, Token
from triplewire.clients.protocol.flows import Call, Reply, Wait
from triplewire.clients.streams.following import Read
from triplewire.clients.streams.settings import StreamSettings


@pytest.mark.parametrize("status", [400, 403, 404, 406, 410, 429])
def test_client_error_status_stops_consumer(status):
    flow = following().flow()
    next(flow)

    with pytest.raises(BrokerRefused) as caught:
        flow.send(Reply(status))
    assert caught.value.status == status


def test_overloaded_server_is_retried_after_retry_after():
    flow = following().flow()
    next(flow)

    assert flow.send(Reply(503, {"retry-after": "7"})).seconds > 7
    assert isinstance(next(flow), Call)
    assert flow.send(Reply(500)).seconds < 1


def test_first_connection_failure_is_fatal_and_later_ones_back_off():
    flow = following().flow()
    next(flow)
    with pytest.raises(ConnectionLost):
        flow.throw(ConnectionLost("nobody"))

    flow = following().flow()
    next(flow), flow.send(OK), flow.send(b"")
    waits = []
    for _ in range(30):
        next(flow)
        waits.append(flow.throw(ConnectionLost("nobody")).seconds)
    assert max(waits) > 3 * waits[0]
    assert max(waits) <= 30


def test_rejected_token_is_replaced_once():

    class Source:
        def known(self, refused=None):
            return Token("old") if refused is None else None

    flow = following(authorization=Source()).flow()
    assert next(flow).headers["authorization"] == "Bearer old"
    step = flow.send(Reply(401))
    assert isinstance(step, Authorize)
    assert step.refused == "old"
    assert flow.send(Token("new")).headers["authorization"] == "Bearer new"
    with pytest.raises(BrokerRefused):
        flow.send(Reply(401))


def test_rejected_token_without_replacement_is_fatal():
    flow = following(authorization=lambda: "only").flow()
    next(flow)
    with pytest.raises(BrokerRefused):
        flow.send(Reply(401, {}, b"no"))


def test_consumer_follows_tracker_redirect_to_relay(item):
    flow = tracked(settings=StreamSettings(region="eu"))[0].flow()

    step = next(flow)
    assert (step.url, step.params) == (TRACKER, (("region", "eu"),))
    step = flow.send(sent_to(ONE))
    assert (step.url, step.params) == (ONE, ())
    assert flow.send(OK) == Read(OK)
    assert flow.send(wire(item(1))) == (item(1),)


@pytest.mark.parametrize(
    "silence",
    [ConnectionLost("dead"), Reply(503, {"retry-after": "7"}), Reply(502)],
    ids=["dead", "503", "502"],
)
def test_failed_tracker_falls_back_to_previous_relay_then_other_urls(item, silence):
    consumer, clock = tracked("http://plain/events/stream")
    flow = consumer.flow()
    followed_for(60, flow, clock, item)
    flow.send(b"")

    def fails(step):
        return flow.send(silence) if isinstance(silence, Reply) else flow.throw(silence)

    step = next(flow)
    assert step.url == TRACKER
    step = fails(step)
    assert (step.url, step.params) == (ONE, AGAIN)
    step = fails(step)
    assert (step.url, step.params) == ("http://plain/events/stream", EARLIER)
    step = fails(step)
    assert isinstance(step, Wait)
    assert (step.seconds > 7) is (isinstance(silence, Reply) and silence.status == 503)
    assert next(flow).url == TRACKER


def test_relay_that_left_the_stream_is_avoided(item):
    consumer, clock = tracked()
    flow = consumer.flow()
    followed_for(60, flow, clock, item, node="r1")
    flow.send(b""), next(flow), flow.send(sent_to(TWO, "r2"))
    assert flow.send(Reply(404)).url == ONE
    assert isinstance(flow.throw(ConnectionLost("gone")), Wait)
    assert next(flow).params[-1] == ("avoid", "r2")

    flow = tracked()[0].flow()
    next(flow), flow.send(sent_to(TWO))
    with pytest.raises(BrokerRefused):
        flow.send(Reply(404))


@pytest.mark.parametrize("status", [401, 403, 404])
def test_refusal_is_fatal_only_after_second_relay_confirms_it(status):
    consumer, _ = tracked(authorization=lambda: "secret")
    flow = consumer.flow()
    next(flow), flow.send(sent_to(ONE, "r1"))
    assert isinstance(flow.send(Reply(status)), Wait)
    assert next(flow).params == (("avoid", "r1"),)
    flow.send(sent_to(TWO, "r2"))
    with pytest.raises(BrokerRefused) as caught:
        flow.send(Reply(status))
    assert caught.value.status == status

    flow = tracked(authorization=lambda: "secret")[0].flow()
    next(flow), flow.send(sent_to(ONE, "r1")), flow.send(Reply(status)), next(flow)
    flow.send(sent_to(TWO, "r2"))
    assert flow.send(OK) == Read(OK)
    flow.send(b""), next(flow), flow.send(sent_to(ONE, "r1"))
    assert flow.send(Reply(403)) != Read(OK), "a successful connection clears earlier refusals"


def test_refusal_by_tracker_is_fatal():
    flow = tracked(authorization=lambda: "secret")[0].flow()
    next(flow), flow.send(sent_to(ONE, "r1")), flow.send(Reply(404)), next(flow)
    with pytest.raises(BrokerRefused):
        flow.send(Reply(403))


def test_repeated_refusal_by_only_relay_is_fatal():
    flow = tracked(authorization=lambda: "secret")[0].flow()
    next(flow), flow.send(sent_to(ONE, "r1")), flow.send(Reply(403))
    assert next(flow).params == (("avoid", "r1"),)
    assert isinstance(flow.send(Reply(503)), Wait)
    assert next(flow).params == ()
    flow.send(sent_to(ONE, "r1"))
    with pytest.raises(BrokerRefused):
        flow.send(Reply(403))


def test_previous_relay_alone_cannot_confirm_its_refusal(item):

    def refused_twice():
        consumer, clock = tracked(authorization=lambda: "secret")
        flow = consumer.flow()
        followed_for(3, flow, clock, item, node="r1")
        flow.send(b"")
        for _ in range(3):
            assert next(flow).url == TRACKER
            assert flow.throw(ConnectionLost("away")).url == ONE
            assert isinstance(flow.send(Reply(403)), Wait)
        assert next(flow).url == TRACKER
        return flow

    with pytest.raises(BrokerRefused):
        refused_twice().send(Reply(403))
    flow = refused_twice()
    flow.send(sent_to(TWO, "r2"))
    with pytest.raises(BrokerRefused):
        flow.send(Reply(403))
    flow = refused_twice()
    flow.send(sent_to(TWO, "r2"))
    assert flow.send(OK) == Read(OK)

    flow = refused_twice()
    flow.send(sent_to(ONE, "r1"))
    assert flow.send(Reply(403)).url == ONE
    assert isinstance(flow.send(Reply(403)), Wait)
    assert next(flow).params[-1] == ("avoid", "r1")
    flow.send(sent_to(ONE, "r1"))
    with pytest.raises(BrokerRefused):
        flow.send(Reply(403))


def test_relay_refusal_is_fatal_without_reconnect():
    flow = tracked(settings=StreamSettings(reconnect=False))[0].flow()
    next(flow), flow.send(sent_to(ONE, "r1"))
    with pytest.raises(BrokerRefused):
        flow.send(Reply(403))


@pytest.mark.parametrize(
    "location", ["http://two/events/compressed", "https://tracker/consume/events/compressed"]
)
def test_relay_with_unusable_redirect_is_avoided(location):
    url = "https://tracker/consume/events/compressed"
    flow = tracked(url=url)[0].flow()
    next(flow)
    assert isinstance(flow.send(sent_to(location, "r1")), Wait)
    assert next(flow).params == (("avoid", "r1"),)
    flow.send(sent_to("https://two/events/compressed", "r2"))
    with pytest.raises(BrokerRefused, match="circular"):
        flow.send(sent_to(url))


def test_relay_that_redirects_to_dead_server_is_avoided():
    flow = tracked()[0].flow()
    next(flow), flow.send(sent_to(ONE, "r1")), flow.send(sent_to(TWO))
    assert isinstance(flow.throw(ConnectionLost("dead")), Wait)
    assert next(flow).params == (("avoid", "r1"),)


def test_avoid_list_is_cleared_when_no_relay_is_left():
    flow = tracked()[0].flow()
    next(flow)
    for node in ("r1", "r2"):
        flow.send(sent_to(f"http://{node}/events/compressed", node))
        assert isinstance(flow.throw(ConnectionLost("slow")), Wait)
        step = next(flow)
    assert step.params == (("avoid", "r1"), ("avoid", "r2"))
    assert isinstance(flow.send(Reply(503)), Wait)
    assert next(flow).params == ()


def test_avoid_list_persists_while_another_tracker_offers_relays():
    other = "http://other/consume/events/compressed"
    flow = tracked(other)[0].flow()
    next(flow)
    for number in range(3):
        step = flow.send(Reply(503))
        assert (step.url, len(step.params)) == (other, number)
        flow.send(sent_to(f"http://r{number}/events/compressed", f"r{number}"))
        flow.throw(ConnectionLost("dead")), next(flow)


def test_dead_relay_on_first_connection_is_avoided(item):
    flow = tracked()[0].flow()
    next(flow), flow.send(sent_to(ONE))
    assert isinstance(flow.throw(ConnectionLost("dead")), Wait)
    assert next(flow).params == (("avoid", "http://one"),)

    flow = tracked("http://plain/events")[0].flow()
    next(flow)
    assert flow.throw(ConnectionLost("first")).url == "http://plain/events"
    with pytest.raises(ConnectionLost, match="first"):
        flow.throw(ConnectionLost("second"))


def test_tracker_404_is_fatal_only_if_all_trackers_return_it():
    flow = tracked("http://other/consume/events/compressed")[0].flow()
    next(flow)
    assert flow.send(Reply(404)).url == "http://other/consume/events/compressed"
    with pytest.raises(BrokerRefused):
        flow.send(Reply(404))


def test_first_failure_is_raised_without_reconnect():
    flow = tracked("http://plain/events", settings=StreamSettings(reconnect=False))[0].flow()
    next(flow), flow.send(Reply(503))
    with pytest.raises(BrokerRefused) as caught:
        flow.throw(ConnectionLost("dead"))
    assert caught.value.status == 503


def test_token_is_forwarded_to_trackers_relay_and_no_further():
    flow = tracked(authorization=lambda: "secret")[0].flow()
    assert next(flow).headers["authorization"] == "Bearer secret"
    assert flow.send(sent_to(ONE)).headers["authorization"] == "Bearer secret"
    step = flow.send(sent_to("http://third/events/compressed"))
    assert "authorization" not in step.headers
    with pytest.raises(BrokerRefused, match=r"no token is sent on to http://third/.*trusted_redirects"):
        flow.send(Reply(401))


def test_redirect_by_ordinary_server_drops_token_unless_trusted():
    url = "http://host/events/compressed"
    flow = tracked(url=url, authorization=lambda: "secret")[0].flow()
    next(flow)
    assert "authorization" not in flow.send(sent_to(ONE)).headers
    settings = StreamSettings(trusted_redirects=("http://one",))
    flow = tracked(url=url, settings=settings, authorization=lambda: "secret")[0].flow()
    next(flow)
    assert flow.send(sent_to(ONE)).headers["authorization"] == "Bearer secret"


def test_token_rejected_by_relay_is_replaced_at_that_relay():

    class Source:
        def known(self, refused=None):
            return Token("old") if refused is None else Token("new")

    flow = tracked(authorization=Source())[0].flow()
    next(flow), flow.send(sent_to(ONE))
    step = flow.send(Reply(401))
    assert (step.url, step.headers["authorization"]) == (ONE, "Bearer new")
    assert flow.send(OK) == Read(OK)
