"""Tokens that lapse in the middle of subscriptions, over real sockets.

Most tests revoke a token instead of waiting for its expiry, so that they choose the moment.
"""

from __future__ import annotations

import time

import pytest
from support.secured import SecuredBroker
from support.subscriber import values
from support.waiting import wait_until
from websockets.exceptions import ConnectionClosed

pytestmark = pytest.mark.slow

QUERY = "SELECT ?o { ?s <p> ?o }"
TOKEN_LIFETIME_S = 1.0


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


def get_added_values(notification):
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


def test_message_without_a_valid_token_gets_401_and_keeps_the_socket(client, broker):
    for message in (
        {"subscribe": {"sparql": QUERY, "alias": "a"}},
        {"unsubscribe": {"spuid": "sepa://subscription/1", "alias": "a"}},
        {"renew": {"alias": "a"}},
    ):
        received = client.exchange(message)
        assert (received["error"], received["status_code"], received["alias"]) == (
            "invalid_request",
            401,
            "a",
        )
    for wrong in ("x", "Bearer x.y.z", broker.token()[:-8] + "AAAAAAAA", 7, ""):
        received = client.exchange({"subscribe": {"sparql": QUERY, "alias": "a", "authorization": wrong}})
        assert (received["status_code"], received["alias"]) == (401, "a")
        assert received["error"] in {"invalid_grant", "invalid_request"}
    assert subscribe(client, broker)["sequence"] == 0


def test_token_without_bearer_prefix_at_the_top_level_of_the_message_is_accepted(client, broker):
    """sepy sends its token this way."""
    received = client.exchange({"subscribe": {"sparql": QUERY}, "authorization": broker.token()})

    assert received["notification"]["sequence"] == 0


def test_token_without_the_subscribe_scope_gets_403(client, broker):
    received = client.exchange({"subscribe": {"sparql": QUERY, "alias": "a", "authorization": broker.token("reader")}})

    assert (received["error"], received["status_code"], received["alias"]) == ("insufficient_scope", 403, "a")


def test_changes_withheld_after_revocation_arrive_as_one_notification_after_renewal(client, broker):
    spuid = subscribe(client, broker, alias="mine")["spuid"]
    token = broker.tokens[-1]
    broker.update("INSERT DATA { <a> <p> 1 }")
    assert get_added_values(client.notification()) == ["1"]
    revoke(broker, token)
    received = client.hear()
    assert (received["error"], received["status_code"]) == ("invalid_grant", 401)
    assert (received["alias"], received["spuid"]) == ("mine", spuid)
    for number in (2, 3, 4):
        broker.update(f"INSERT DATA {{ <a> <p> {number} }}")
    broker.update("DELETE DATA { <a> <p> 3 }")
    assert_nothing_is_pending(client)

    received = client.exchange({"renew": {"authorization": f"Bearer {broker.token()}", "alias": "r"}})
    assert set(received) == {"renewed"}
    assert received["renewed"]["alias"] == "r"
    assert 0 <= received["renewed"]["expires_in"] <= 3600
    notification = client.notification()
    assert (notification["spuid"], notification["sequence"]) == (spuid, 2)
    assert get_added_values(notification) == ["2", "4"]


def test_notifications_continue_without_error_if_the_token_is_renewed_before_it_is_revoked(client, broker):
    token = broker.token()
    client.subscribe(QUERY, authorization=token)
    for number in range(3):
        previous, token = token, broker.token()
        assert "renewed" in client.exchange({"renew": {"authorization": token}})
        revoke(broker, previous)
        broker.update(f"INSERT DATA {{ <a> <p> {number} }}")
        assert client.notification()["sequence"] == number + 1


def test_new_token_in_a_subscribe_or_unsubscribe_message_also_renews_other_subscriptions(client, broker):
    first_spuid = subscribe_and_lapse(client, broker, alias="one")
    broker.update("INSERT DATA { <a> <p> 1 }")
    client.say({"subscribe": {"sparql": "ASK {}", "alias": "two", "authorization": broker.token()}})
    by_alias = {message["notification"]["alias"]: message["notification"] for message in (client.hear(), client.hear())}
    assert (by_alias["one"]["spuid"], by_alias["one"]["sequence"]) == (first_spuid, 1)
    revoke(broker, broker.tokens[-1])
    assert client.hear()["status_code"] == client.hear()["status_code"] == 401
    broker.update("INSERT DATA { <a> <p> 2 }")
    client.say({"unsubscribe": {"spuid": by_alias["two"]["spuid"], "authorization": broker.token()}})
    assert get_added_values(client.notification()) == ["2"]
    assert client.hear() == {"unsubscribed": {"spuid": by_alias["two"]["spuid"]}}


def test_subscribing_again_replaces_the_expired_subscription(client, broker):
    """sepa-js reacts to a 401 by subscribing with the same alias and query."""
    old = subscribe_and_lapse(client, broker, alias="mine")
    broker.update("INSERT DATA { <a> <p> 1 }")
    first = subscribe(client, broker, alias="mine")
    assert (first["sequence"], get_added_values(first)) == (0, ["1"])
    assert first["spuid"] != old
    broker.update("INSERT DATA { <a> <p> 2 }")

    assert [client.notification()["spuid"]] == [first["spuid"]]
    received = client.exchange({"unsubscribe": {"spuid": old, "authorization": broker.token()}})
    assert received["error"] == "sid_not_found"


def test_expired_token_stops_notifications_and_then_ends_the_subscription(tmp_path):
    """Each step that needs a token is repeated if the token expires before the broker has checked it."""
    settings = f"security.token_s={TOKEN_LIFETIME_S}", "security.renew_s=2"
    with SecuredBroker(tmp_path, *settings) as broker, broker.subscriber() as client:

        def try_subscribe():
            request = {"sparql": QUERY, "alias": "mine", "authorization": broker.token()}
            response = client.exchange({"subscribe": request})
            if "spuid" in response:  # accepted, but the token expired before the initial results
                assert client.hear()["error"] == "subscription_failed"
            return "notification" in response

        def count_subscriptions():
            return broker.http.get("/health", headers=broker.headers("admin")).json().get("subscriptions")

        wait_until(try_subscribe)
        time.sleep(TOKEN_LIFETIME_S)
        wait_until(lambda: broker.update("INSERT DATA { <a> <p> 1 }").is_success)
        assert client.hear()["error"] == "invalid_grant"
        failure = client.hear()
        assert (failure["error"], failure["status_code"], failure["alias"]) == (
            "subscription_failed",
            401,
            "mine",
        )
        wait_until(lambda: count_subscriptions() == 0)
        assert_nothing_is_pending(client)


def test_client_cannot_end_another_clients_subscription_on_the_same_connection(client, broker):
    spuid = subscribe(client, broker)["spuid"]
    received = client.exchange({"unsubscribe": {"spuid": spuid, "authorization": broker.token("admin")}})
    assert received["error"] == "sid_not_found"
    received = client.exchange({"unsubscribe": {"spuid": spuid, "authorization": broker.token()}})

    assert received == {"unsubscribed": {"spuid": spuid}}


def test_resuming_needs_a_valid_token_and_delivers_withheld_changes(client, broker):
    with broker.subscriber() as lost:
        spuid = subscribe_and_lapse(lost, broker, resume={})
        broker.update("INSERT DATA { <a> <p> 1 }")
        lost.cut()
    received = client.exchange({"subscribe": {"sparql": QUERY, "resume": {"spuid": spuid, "sequence": 0}}})
    assert received["status_code"] == 401
    received = subscribe(client, broker, resume={"spuid": spuid, "sequence": 0})

    assert (received["spuid"], received["sequence"], get_added_values(received)) == (spuid, 1, ["1"])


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


def test_connection_without_a_valid_token_is_closed_after_the_timeout(tmp_path):
    with (
        SecuredBroker(tmp_path, "security.unauthenticated_timeout_s=1") as secured,
        connect_with_token(secured) as authenticated,
        secured.subscriber() as silent,
        secured.subscriber() as refused,
    ):
        for wait_for_close in (lambda: subscribe_without_token_forever(refused), silent.hear):
            with pytest.raises(ConnectionClosed) as closed_error:
                wait_for_close()
            assert closed_error.value.rcvd.code == 1008
        assert authenticated.subscribe("ASK {}", authorization=f"Bearer {secured.token()}")["sequence"] == 0
