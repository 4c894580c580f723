"""Sort keys, steps, sync and cancel on the wire."""

from __future__ import annotations

import pytest
from support.running import RunningBroker
from support.subscriber import Subscriber, values

from triplewire.clients import SparqlClient

RANKED = "SELECT ?s { ?s <urn:rank> ?rank } ORDER BY DESC(?rank)"
ENDLESS = "SELECT (COUNT(*) AS ?n) { ?a ?p ?b . ?c ?p ?d . ?e ?p ?f . ?g ?p ?h }"


def request(query, alias):
    return {"subscribe": {"sparql": query, "alias": alias, "order": True, "steps": True}}


def hear_step(subscriber):
    """Return the messages of the next step that has any."""
    messages = []
    while "step" not in (message := subscriber.hear()) or not messages:
        if "step" not in message:
            messages.append(message.get("notification", message))
    return messages


def test_client_that_does_not_ask_gets_neither_keys_nor_steps(subscriber, sparql):
    sparql.update("INSERT DATA { <urn:a> <urn:rank> 1 }")
    assert subscriber.subscribe(RANKED).keys() == {"spuid", "sequence", "addedResults", "removedResults"}
    sparql.update("DELETE DATA { <urn:a> <urn:rank> 1 }; INSERT DATA { <urn:a> <urn:rank> 2 }")
    assert subscriber.all_so_far() == []


def test_row_that_moves_is_removed_with_its_old_key_and_added_with_the_new_one(subscriber, sparql):
    sparql.update("INSERT DATA { <urn:a> <urn:rank> 1 . <urn:b> <urn:rank> 9 }")
    first = subscriber.subscribe(RANKED, order=True)
    keys = {row["s"]: key for row, key in zip(values(first["addedResults"]), first["addedKeys"], strict=True)}
    sparql.update("DELETE DATA { <urn:a> <urn:rank> 1 }; INSERT DATA { <urn:a> <urn:rank> 10 }")
    change = subscriber.notification()
    assert change["addedResults"]["head"]["vars"] == ["s"]
    assert values(change["addedResults"]) == values(change["removedResults"]) == [{"s": "urn:a"}]
    assert change["addedKeys"][0] < keys["urn:b"] < keys["urn:a"] == change["removedKeys"][0]


def test_error_describes_the_query_as_the_client_wrote_it(subscriber):
    query = "SELECT ?s { ?s ?p ?o BIND(1 AS ?o) } ORDER BY ?o"
    plain = subscriber.exchange({"subscribe": {"sparql": query}})
    assert plain["status_code"] == 400
    assert subscriber.exchange({"subscribe": {"sparql": query, "order": True}}) == plain


def test_first_step_precedes_even_an_error(subscriber):
    assert subscriber.exchange(request("SELECT", "a")) == {"step": {}}
    assert subscriber.hear()["status_code"] == 400


def test_notifications_of_one_update_form_one_step_before_the_sync(subscriber, sparql):
    for alias in "ab":
        subscriber.say(request(f"SELECT ?s {{ ?s <urn:{alias}> 1 }}", alias))
        hear_step(subscriber)
    sparql.update("INSERT DATA { <urn:s> <urn:a> 1; <urn:b> 1 }")
    subscriber.say({"sync": {"id": 7}})
    assert [subscriber.notification()["alias"] for _ in "ab"] == ["a", "b"]
    assert [subscriber.hear(), subscriber.hear()] == [{"step": {}}, {"step": {"synced": 7}}]


def test_cancelled_subscribes_fail_and_leave_nothing_behind(subscriber, sparql):
    sparql.update(f"INSERT DATA {{ <urn:s> <urn:p> {', '.join(map(str, range(300)))} }}")
    subscriber.say(request(ENDLESS, "running"))
    sparql.wait_for_health(subscriptions=1)
    subscriber.say({"cancel": {"alias": "running"}})
    assert [(error["error"], error["alias"]) for error in hear_step(subscriber)] == [("cancelled", "running")]
    subscriber.say(request(ENDLESS, "queued"))
    subscriber.say({"cancel": {"alias": "queued"}})
    assert [(error["error"], error["alias"]) for error in hear_step(subscriber)] == [("cancelled", "queued")]
    sparql.wait_for_health(subscriptions=0)


def test_cancel_after_the_initial_results_does_nothing(subscriber, sparql):
    subscriber.say(request(RANKED, "a"))
    hear_step(subscriber)
    subscriber.say({"cancel": {"alias": "a"}})
    assert subscriber.exchange({"sync": {"id": 1}}) == {"step": {"synced": 1}}
    sparql.update("INSERT DATA { <urn:a> <urn:rank> 1 }")
    assert subscriber.notification()["sequence"] == 1


@pytest.mark.parametrize("message", [{"cancel": {}}, {"cancel": "a"}, {"sync": 1}, {"sync": {"id": "1"}}])
def test_malformed_requests_get_an_error(subscriber, message):
    assert subscriber.exchange(message)["status_code"] == 400


@pytest.mark.slow
def test_subscription_that_has_failed_leaves_room_in_the_quota_for_its_retry():
    broker = RunningBroker.start("--set=limits.address_subscriptions=1", "--set=limits.result_rows=2")
    try:
        with Subscriber(broker.ws) as subscriber, SparqlClient(broker.http) as client:
            spuid = subscriber.subscribe("SELECT * { ?s ?p ?o }")["spuid"]
            client.update("INSERT DATA { <urn:s> <urn:p> 1, 2, 3, 4 }")
            assert subscriber.hear()["spuid"] == spuid
            assert subscriber.subscribe("ASK {}")["sequence"] == 0
    finally:
        broker.stop()
