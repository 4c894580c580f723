"""The quotas of clients in a running broker: requests, subscriptions and sockets."""

from __future__ import annotations

import pytest
from support.secured import SecuredBroker
from support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    """A broker with low quotas: a burst of 20 requests, and then one every 1000 seconds."""
    settings = ("client_requests_per_s=0.001", "client_burst=20", "client_subscriptions=2", "client_sockets=1")
    directory = tmp_path_factory.mktemp("quotas")
    with SecuredBroker(directory, *(f"limits.{setting}" for setting in settings)) as broker:
        yield broker


def test_client_over_its_rate_gets_429_without_affecting_other_clients(secured):
    reader, other = secured.headers("reader"), secured.headers("all")
    responses = [secured.http.get("/query", params={"query": "ASK {}"}, headers=reader) for _ in range(25)]
    refused = [response for response in responses if response.status_code != 200]

    assert len(refused) == 5
    assert refused[0].status_code == 429
    assert 1 <= int(refused[0].headers["retry-after"]) <= 1000
    assert refused[0].json()["error"] == "too_many_requests"
    assert "0.001 requests a second (limits.client_requests_per_s)" in refused[0].json()["error_description"]
    assert secured.http.get("/query", params={"query": "ASK {}"}, headers=other).status_code == 200
    assert secured.http.get("/health").status_code == 200


def test_subscription_and_socket_quotas_span_all_connections_of_a_client(secured):
    token = f"Bearer {secured.token('some')}"

    def subscribe(client, sparql="SELECT * { ?s ?p ?o }", **members):
        return client.exchange({"subscribe": {"sparql": sparql, "authorization": token} | members})

    with secured.subscriber() as client:
        assert subscribe(client, "no query")["status_code"] == 400
        spuid = subscribe(client)["notification"]["spuid"]
        assert "notification" in subscribe(client)
        refused = subscribe(client, alias="third")
        assert (refused["error"], refused["alias"]) == ("too_many_requests", "third")
        assert "has 2 subscriptions open" in refused["error_description"]
        ended = client.exchange({"unsubscribe": {"spuid": spuid, "authorization": token}})
        assert ended == {"unsubscribed": {"spuid": spuid}}
        assert "notification" in subscribe(client)
        with secured.subscriber() as second:
            refused = subscribe(second, alias="other")
            assert "limits.client_sockets" in refused["error_description"]
    wait_until(lambda: secured.http.get("/health", headers=secured.headers("admin")).json()["sockets"] == 0)
    with secured.subscriber() as client:
        assert "notification" in subscribe(client)
        assert "notification" in subscribe(client)
