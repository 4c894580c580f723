"""Resuming subscriptions after a lost connection, over real sockets."""

from __future__ import annotations

import pytest
from support.sparql import Sparql
from support.subscriber import Subscriber, values

ALL = "SELECT ?s ?o { ?s <p> ?o }"
OTHER = "SELECT ?o { ?s <p> ?o }"


@pytest.fixture(scope="module")
def broker(broker_with):
    """A broker that keeps the subscriptions of a lost connection for longer than any test waits."""
    return broker_with("limits.resume_s=600")


@pytest.fixture(scope="module")
def short_resume_broker(broker_with):
    """A broker that keeps the subscriptions of a lost connection for half a second."""
    return broker_with("limits.resume_s=0.5")


def get_objects(results):
    return sorted(row["o"] for row in values(results))


def test_resumed_subscription_gets_all_missed_changes_in_one_notification(subscriber, sparql, url):
    lost = Subscriber(url)
    spuid = lost.subscribe(ALL, alias="then", resume={})["spuid"]
    sparql.update("INSERT DATA { <a> <p> 1 }")
    lost.notification()
    lost.cut()
    sparql.wait_for_health(sockets=1, subscriptions=0, away=1)
    sparql.update("INSERT DATA { <a> <p> 2, 3 }")
    sparql.update("DELETE DATA { <a> <p> 1, 3 }")

    received = subscriber.subscribe(ALL, alias="now", resume={"spuid": spuid, "sequence": 1})
    assert (received["spuid"], received["alias"], received["sequence"]) == (spuid, "now", 2)
    assert (get_objects(received["addedResults"]), get_objects(received["removedResults"])) == (["2"], ["1"])
    sparql.update("INSERT DATA { <a> <p> 4 }")
    received = subscriber.notification()
    assert (received["spuid"], received["alias"], received["sequence"]) == (spuid, "now", 3)
    assert sparql.health()["away"] == 0


def test_resume_replays_notifications_that_were_sent_but_not_received(subscriber, sparql, url):
    lost = Subscriber(url)
    spuid = lost.subscribe(ALL, resume={})["spuid"]
    for number in range(5):
        sparql.update(f"INSERT DATA {{ <a> <p> {number} }}")
    lost.all_so_far()
    lost.cut()

    received = subscriber.subscribe(ALL, resume={"spuid": spuid, "sequence": 2})
    assert received["sequence"] == 3
    assert get_objects(received["addedResults"]) == ["2", "3", "4"]


def test_resume_without_missed_changes_gets_an_empty_notification(subscriber, sparql, url):
    lost = Subscriber(url)
    spuid = lost.subscribe(ALL, resume={})["spuid"]
    lost.cut()
    received = subscriber.subscribe(ALL, resume={"spuid": spuid, "sequence": 0})

    empty = {"head": {"vars": ["s", "o"]}, "results": {"bindings": []}}
    assert received == {"spuid": spuid, "sequence": 1, "addedResults": empty, "removedResults": empty}


def test_resuming_closes_the_old_connection_if_still_open_and_continues_its_subscription(subscriber, sparql, url):
    with Subscriber(url) as half_open:
        spuid = half_open.subscribe(ALL, resume={})["spuid"]
        received = subscriber.subscribe(ALL, resume={"spuid": spuid, "sequence": 0})
        assert (received["spuid"], received["sequence"]) == (spuid, 1)
        sparql.wait_for_health(sockets=1, subscriptions=1, away=0)
        sparql.update("INSERT DATA { <a> <p> 1 }")
        assert subscriber.notification()["sequence"] == 2


@pytest.mark.parametrize("resume", [None, True])
def test_subscription_not_marked_as_resumable_ends_as_soon_as_its_connection_is_lost(subscriber, sparql, url, resume):
    lost = Subscriber(url)
    spuid = lost.subscribe(ALL, resume=resume)["spuid"]
    lost.cut()
    sparql.wait_for_health(sockets=1, subscriptions=0, away=0, units=0)
    received = subscriber.subscribe(ALL, resume={"spuid": spuid, "sequence": 0})
    assert (received["sequence"], received["spuid"] == spuid) == (0, False)


def test_normal_closure_ends_resumable_subscriptions_immediately(subscriber, sparql, url):
    with Subscriber(url) as client:
        spuid = client.subscribe(ALL, resume={})["spuid"]
    sparql.wait_for_health(sockets=1, subscriptions=0, away=0, units=0)
    assert subscriber.subscribe(ALL, resume={"spuid": spuid, "sequence": 0})["sequence"] == 0


def test_resume_with_another_query_starts_a_new_subscription(subscriber, sparql, url):
    lost = Subscriber(url)
    spuid = lost.subscribe(ALL, resume={})["spuid"]
    lost.cut()
    received = subscriber.subscribe(OTHER, resume={"spuid": spuid, "sequence": 0})
    assert (received["sequence"], received["spuid"] == spuid) == (0, False)
    sparql.wait_for_health(subscriptions=1, away=0)


@pytest.mark.parametrize("sequence", [-1, 1, 10**30])
def test_resume_from_an_unsent_sequence_number_starts_a_new_subscription(subscriber, sparql, url, sequence):
    lost = Subscriber(url)
    spuid = lost.subscribe(ALL, resume={})["spuid"]
    lost.cut()
    received = subscriber.subscribe(ALL, resume={"spuid": spuid, "sequence": sequence})
    assert (received["sequence"], received["spuid"] == spuid) == (0, False)
    sparql.wait_for_health(subscriptions=1, away=0)


def test_only_resumable_subscriptions_are_kept_after_their_connection_is_lost(subscriber, sparql, url):
    lost = Subscriber(url)
    spuids = [lost.subscribe(ALL, **extra)["spuid"] for extra in ({"resume": {}}, {})]
    lost.cut()
    sparql.wait_for_health(sockets=1, subscriptions=0, away=1)
    received = [subscriber.subscribe(ALL, resume={"spuid": spuid, "sequence": 0}) for spuid in spuids]
    assert [notification["sequence"] for notification in received] == [1, 0]


@pytest.mark.slow
def test_resume_after_the_timeout_starts_a_new_subscription(short_resume_broker):
    with Sparql(short_resume_broker.http) as sparql:
        lost = Subscriber(short_resume_broker.ws)
        spuid = lost.subscribe(ALL, resume={})["spuid"]
        lost.cut()
        sparql.wait_for_health(subscriptions=0, away=0, units=0)
        sparql.update("INSERT DATA { <a> <p> 1 }")
        with Subscriber(short_resume_broker.ws) as client:
            received = client.subscribe(ALL, resume={"spuid": spuid, "sequence": 0})
            assert (received["sequence"], get_objects(received["addedResults"])) == (0, ["1"])


@pytest.mark.slow
def test_resume_timeout_of_zero_keeps_no_subscriptions_after_a_lost_connection(broker_with):
    running = broker_with("limits.resume_s=0")
    with Sparql(running.http) as sparql:
        lost = Subscriber(running.ws)
        lost.subscribe(ALL, resume={})
        lost.cut()
        sparql.wait_for_health(subscriptions=0, away=0, units=0)
