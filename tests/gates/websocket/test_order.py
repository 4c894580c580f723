"""A client receives its messages in the core's order, also under concurrent requests."""

from __future__ import annotations

import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.sparql import Sparql
from support.subscriber import Subscriber, bag, fold, values

ALL = "SELECT ?s ?n { ?s <n> ?n }"


def build_counter_update(number):
    return f"DELETE {{ <c> <n> ?o }} INSERT {{ <c> <n> {number} }} WHERE {{ OPTIONAL {{ <c> <n> ?o }} }}"


def group_notifications(messages):
    """Return the notifications among the messages, grouped by spuid."""
    by_spuid = {}
    for message in messages:
        if "notification" in message:
            by_spuid.setdefault(message["notification"]["spuid"], []).append(message["notification"])
    return by_spuid


@pytest.mark.slow
def test_each_update_produces_one_notification_in_order(subscriber, sparql):
    """SEPA's reference tests count notifications exactly, so nothing may be coalesced here."""
    subscriber.subscribe(ALL)
    for number in range(100):
        sparql.update(build_counter_update(number))

    notifications = [message["notification"] for message in subscriber.all_so_far()]
    assert [notification["sequence"] for notification in notifications] == list(range(1, 101))
    assert [values(notification["addedResults"])[0]["n"] for notification in notifications] == list(
        map(str, range(100))
    )


def test_notifications_are_sent_before_the_response_to_the_update(subscriber, sparql):
    subscriber.subscribe(ALL)
    response = sparql.post_update(build_counter_update(1))

    assert response.json()["response"]["body"] == "Update done, 1 notifications"
    assert len(subscriber.all_so_far()) == 1


def test_pipelined_valid_and_invalid_messages_are_answered_in_order(subscriber):
    for number in range(50):
        text = ALL if number % 3 else "nonsense"
        subscriber.say({"subscribe": {"sparql": text, "alias": str(number)}})
    received = [subscriber.hear() for _ in range(50)]

    assert [message.get("notification", message)["alias"] for message in received] == [str(n) for n in range(50)]
    assert ["error" in message for message in received] == [number % 3 == 0 for number in range(50)]


@pytest.mark.slow
def test_subscriptions_made_during_updates_miss_no_change(broker, subscriber, sparql, url):
    publishers = [Sparql(broker.http) for _ in range(4)]

    def publish(publisher):
        for number in range(50):
            publishers[publisher].update(f"INSERT DATA {{ <s{publisher}> <n> {number} }}")
            publishers[publisher].update(f"DELETE DATA {{ <s{publisher}> <n> {number - 3} }}")

    with ThreadPoolExecutor(4) as pool, Subscriber(url) as second:
        publishing = [pool.submit(publish, publisher) for publisher in range(4)]
        for _ in range(20):
            subscriber.say({"subscribe": {"sparql": ALL}})
            second.say({"subscribe": {"sparql": ALL}})
        for future in publishing:
            future.result()
        received = [group_notifications(client.all_so_far()) for client in (subscriber, second)]
    for client in publishers:
        client.http.close()

    expected = bag(sparql.query(ALL).json())
    assert sum(expected.values()) == 12
    assert [len(subscription_messages) for subscription_messages in received] == [20, 20]
    for subscription_messages in (*received[0].values(), *received[1].values()):
        assert fold(subscription_messages) == expected


@pytest.mark.quick_cases(1)
def test_all_subscriptions_of_a_socket_get_one_update_before_the_next(broker, subscriber, sparql):
    queries = [ALL, "SELECT ?n { ?s <n> ?n }", "SELECT ?n { ?s <n> ?n FILTER(?n >= 0) }"]
    for query in queries:
        subscriber.subscribe(query)
    with ThreadPoolExecutor(2) as pool:
        updating = pool.submit(lambda: [sparql.update(build_counter_update(number)) for number in range(60)])
        for number in range(20):
            subscriber.say({"subscribe": {"sparql": queries[number % 3]}})
        updating.result()

    seen = [
        int(row["n"]) for message in subscriber.all_so_far() for row in values(message["notification"]["addedResults"])
    ]
    assert seen == sorted(seen)
    assert seen.count(59) == 23


@pytest.mark.quick_cases(1)
def test_no_notification_follows_the_unsubscribed_message(broker, subscriber, sparql):
    rng = random.Random(7)
    with ThreadPoolExecutor(1) as pool:
        updating = pool.submit(lambda: [sparql.update(build_counter_update(number)) for number in range(100)])
        active_spuids, received, subscribes = [], [], 0
        while not updating.done() or active_spuids or subscribes <= 5:
            if active_spuids and (updating.done() or rng.random() < 0.5):
                subscriber.say({"unsubscribe": {"spuid": active_spuids.pop(rng.randrange(len(active_spuids)))}})
            else:
                subscriber.say({"subscribe": {"sparql": ALL, "alias": "x"}})
                subscribes += 1
            while True:
                message = subscriber.hear()
                received.append(message)
                notification = message.get("notification")
                if notification is None or notification["sequence"] == 0:
                    active_spuids += [notification["spuid"]] if notification else []
                    break
        received += subscriber.all_so_far()

    ended_spuids = set()
    for message in received:
        if "unsubscribed" in message:
            ended_spuids.add(message["unsubscribed"]["spuid"])
        else:
            assert message["notification"]["spuid"] not in ended_spuids
    assert len(ended_spuids) == len(group_notifications(received)) > 5


def test_closed_or_lost_socket_ends_only_its_own_subscriptions(url, sparql):
    clients = [Subscriber(url) for _ in range(4)]
    for client in clients:
        client.subscribe(ALL)
    sparql.wait_for_health(subscriptions=4)

    clients[0].close()
    clients[1].cut()
    sparql.wait_for_health(subscriptions=2)
    sparql.update("DROP ALL")
    sparql.update(build_counter_update(1))
    assert [client.notification()["sequence"] for client in clients[2:]] == [1, 1]
    for client in clients[2:]:
        client.close()
    sparql.wait_for_health(subscriptions=0, units=0, sockets=0)
