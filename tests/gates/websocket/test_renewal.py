"""Tokens that lapse in the middle of subscriptions, over real sockets.

Most tests revoke a token instead of waiting for its expiry, so that they choose the moment.
"""

from __future__ import annotations

import time

import pytest
from support.secured import SecuredBroker
from support.subscriber import values
from websockets.exceptions import ConnectionClosed

pytestmark = pytest.mark.slow

QUERY = "SELECT ?o { ?s <p> ?o }"
LIFE_S = 1.0


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("secured"), "security.renew_s=600") as secured:
        yield secured


@pytest.fixture
def client(broker):
    """A connection to an empty broker."""
    assert broker.update("DROP ALL").status_code == 200
    with broker.subscriber() as connection:
        yield connection


def added(notification):
    return sorted(row["o"] for row in values(notification["addedResults"]))


def subscribe(client, broker, **members):
    token = broker.token(members.pop("identity", "all"))
    return client.subscribe(QUERY, authorization=f"Bearer {token}", **members)


def revoke(broker, token):
    response = broker.http.post("/oauth/revoke", data={"token": token}, auth=("all", broker.secret("all")))
    assert response.status_code == 200


def subscribe_and_lapse(client, broker, **members):
    """Subscribe, revoke the token, and read the error that reports it. Return the subscription's spuid."""
    spuid = subscribe(client, broker, **members)["spuid"]
    revoke(broker, broker.tokens[-1])
    assert client.hear()["spuid"] == spuid
    return spuid


def assert_nothing_is_pending(client):
    """Send a message that needs no valid token, and check that its response is the next to arrive."""
    assert client.exchange({"renew": {"alias": "marker"}}).get("alias") == "marker"


def test_nothing_is_heard_without_a_token(client, broker):
    """401 with the alias, for each kind of message, and the socket stays usable."""
    for message in (
        {"subscribe": {"sparql": QUERY, "alias": "a"}},
        {"unsubscribe": {"spuid": "sepa://subscription/1", "alias": "a"}},
        {"renew": {"alias": "a"}},
    ):
        heard = client.exchange(message)
        assert (heard["error"], heard["status_code"], heard["alias"]) == ("invalid_request", 401, "a")
    for wrong in ("x", "Bearer x.y.z", broker.token()[:-8] + "AAAAAAAA", 7, ""):
        heard = client.exchange({"subscribe": {"sparql": QUERY, "alias": "a", "authorization": wrong}})
        assert (heard["status_code"], heard["alias"]) == (401, "a")
        assert heard["error"] in {"invalid_grant", "invalid_request"}
    assert subscribe(client, broker)["sequence"] == 0


def test_a_token_beside_the_request_does_as_well(client, broker):
    """As sepy sends it: raw, at the top."""
    heard = client.exchange({"subscribe": {"sparql": QUERY}, "authorization": broker.token()})

    assert heard["notification"]["sequence"] == 0


def test_a_scope_is_needed(client, broker):
    """403 for a token that is good for something else."""
    heard = client.exchange(
        {"subscribe": {"sparql": QUERY, "alias": "a", "authorization": broker.token("reader")}}
    )

    assert (heard["error"], heard["status_code"], heard["alias"]) == ("insufficient_scope", 403, "a")


def test_what_happens_without_a_token_is_told_after_the_renewal(client, broker):
    """Silence meanwhile, then one change with the next number."""
    spuid = subscribe(client, broker, alias="mine")["spuid"]
    token = broker.tokens[-1]
    broker.update("INSERT DATA { <a> <p> 1 }")
    assert added(client.notification()) == ["1"]
    revoke(broker, token)
    heard = client.hear()
    assert (heard["error"], heard["status_code"]) == ("invalid_grant", 401)
    assert (heard["alias"], heard["spuid"]) == ("mine", spuid)
    for number in (2, 3, 4):
        broker.update(f"INSERT DATA {{ <a> <p> {number} }}")
    broker.update("DELETE DATA { <a> <p> 3 }")
    assert_nothing_is_pending(client)

    heard = client.exchange({"renew": {"authorization": f"Bearer {broker.token()}", "alias": "r"}})
    assert set(heard) == {"renewed"}
    assert heard["renewed"]["alias"] == "r"
    assert 0 <= heard["renewed"]["expires_in"] <= 3600
    notification = client.notification()
    assert (notification["spuid"], notification["sequence"]) == (spuid, 2)
    assert added(notification) == ["2", "4"]


def test_a_token_that_comes_in_time_is_never_noticed(client, broker):
    """Each token lapses after it has been replaced."""
    token = broker.token()
    client.subscribe(QUERY, authorization=token)
    for number in range(3):
        previous, token = token, broker.token()
        assert "renewed" in client.exchange({"renew": {"authorization": token}})
        revoke(broker, previous)
        broker.update(f"INSERT DATA {{ <a> <p> {number} }}")
        assert client.notification()["sequence"] == number + 1


def test_a_subscribe_renews_what_there_is(client, broker):
    """And an unsubscribe does, too."""
    one = subscribe_and_lapse(client, broker, alias="one")
    broker.update("INSERT DATA { <a> <p> 1 }")
    client.say({"subscribe": {"sparql": "ASK {}", "alias": "two", "authorization": broker.token()}})
    told = {
        message["notification"]["alias"]: message["notification"]
        for message in (client.hear(), client.hear())
    }
    assert (told["one"]["spuid"], told["one"]["sequence"]) == (one, 1)
    revoke(broker, broker.tokens[-1])
    assert client.hear()["status_code"] == client.hear()["status_code"] == 401
    broker.update("INSERT DATA { <a> <p> 2 }")
    client.say({"unsubscribe": {"spuid": told["two"]["spuid"], "authorization": broker.token()}})
    assert added(client.notification()) == ["2"]
    assert client.hear() == {"unsubscribed": {"spuid": told["two"]["spuid"]}}


def test_subscribing_again_begins_anew(client, broker):
    """The same alias and query, as sepa-js does on a 401: another spuid, sequence 0, and the old one is gone."""
    old = subscribe_and_lapse(client, broker, alias="mine")
    broker.update("INSERT DATA { <a> <p> 1 }")
    first = subscribe(client, broker, alias="mine")
    assert (first["sequence"], added(first)) == (0, ["1"])
    assert first["spuid"] != old
    broker.update("INSERT DATA { <a> <p> 2 }")

    assert [client.notification()["spuid"]] == [first["spuid"]]
    heard = client.exchange({"unsubscribe": {"spuid": old, "authorization": broker.token()}})
    assert heard["error"] == "sid_not_found"


def test_expired_token_stops_notifications_and_then_ends_the_subscription(tmp_path):
    """Each step that needs a token is repeated if the token expires before the broker has checked it."""
    settings = f"security.token_s={LIFE_S}", "security.renew_s=2"
    with SecuredBroker(tmp_path, *settings) as broker, broker.subscriber() as client:

        def try_subscribe():
            request = {"sparql": QUERY, "alias": "mine", "authorization": broker.token()}
            response = client.exchange({"subscribe": request})
            if "spuid" in response:  # accepted, but the token expired before the first results
                assert client.hear()["error"] == "subscription_failed"
            return "notification" in response

        def count_subscriptions():
            return broker.http.get("/health", headers=broker.headers("admin")).json().get("subscriptions")

        broker.wait(try_subscribe)
        time.sleep(LIFE_S)
        broker.wait(lambda: broker.update("INSERT DATA { <a> <p> 1 }").is_success)
        assert client.hear()["error"] == "invalid_grant"
        failure = client.hear()
        assert (failure["error"], failure["status_code"], failure["alias"]) == (
            "subscription_failed",
            401,
            "mine",
        )
        broker.wait(lambda: count_subscriptions() == 0)
        assert_nothing_is_pending(client)


def test_a_stranger_can_not_unsubscribe(client, broker):
    """On the same connection, with a token of its own."""
    spuid = subscribe(client, broker)["spuid"]
    heard = client.exchange({"unsubscribe": {"spuid": spuid, "authorization": broker.token("admin")}})
    assert heard["error"] == "sid_not_found"
    heard = client.exchange({"unsubscribe": {"spuid": spuid, "authorization": broker.token()}})

    assert heard == {"unsubscribed": {"spuid": spuid}}


def test_a_lost_connection_is_resumed_by_its_own_client_only(client, broker):
    """With a good token; what it missed while its old one had run out is told."""
    with broker.subscriber() as lost:
        spuid = subscribe_and_lapse(lost, broker, resume={})
        broker.update("INSERT DATA { <a> <p> 1 }")
        lost.cut()
    heard = client.exchange({"subscribe": {"sparql": QUERY, "resume": {"spuid": spuid, "sequence": 0}}})
    assert heard["status_code"] == 401
    heard = subscribe(client, broker, resume={"spuid": spuid, "sequence": 0})

    assert (heard["spuid"], heard["sequence"], added(heard)) == (spuid, 1, ["1"])


def connect_with_token(broker):
    """Connect and subscribe; repeat that if the broker closes the connection before it has seen the token."""
    token = broker.token()
    while True:
        client = broker.subscriber()
        try:
            client.subscribe("ASK {}", authorization=token)
        except ConnectionClosed:
            client.close()
        else:
            return client


def subscribe_without_token_forever(client):
    while True:
        assert client.exchange({"subscribe": {"sparql": "ASK {}"}})["status_code"] == 401
        time.sleep(0.2)


def test_who_shows_no_token_has_to_go(tmp_path):
    """After a while, be it silent or refused again and again; who has shown one stays."""
    with (
        SecuredBroker(tmp_path, "security.stranger_s=1") as closed,
        connect_with_token(closed) as known,
        closed.subscriber() as silent,
        closed.subscriber() as refused,
    ):
        for wait_for_close in (lambda: subscribe_without_token_forever(refused), silent.hear):
            with pytest.raises(ConnectionClosed) as went:
                wait_for_close()
            assert went.value.rcvd.code == 1008
        assert known.subscribe("ASK {}", authorization=f"Bearer {closed.token()}")["sequence"] == 0
