"""The counts in an update's receipt, and the sync request that follows it, across brokers and restarts."""

from __future__ import annotations

import asyncio
import json
from urllib.parse import urlsplit

import httpx
import pytest
from support.bundles import post_bundle, post_keyless_bundle, summarize
from support.cutting_proxy import CuttingProxy
from support.following import rows
from support.running import RunningBroker
from support.subscriber import Subscriber

from triplewire.broker.journal.receipts import decode_receipts, encode_receipts
from triplewire.broker.model import IdempotencyReceipt, QuadCounts

SUBSCRIBE = {"subscribe": {"sparql": "SELECT * { ?s ?p ?o }", "steps": True}}


def post_update(broker, key="client:1"):
    parameters = {"receipt": "true", "idempotency-key": key}
    form = {"update": "INSERT DATA { [] <urn:p> 1, 2 }"}
    return httpx.post(f"{broker.http}/update", params=parameters, data=form).raise_for_status().json()


def check_replay(broker):
    response = post_update(broker)
    assert (response["replayed"], response["receipt"]["added"], response["receipt"]["removed"]) == (True, 2, 0)


def check_bundle(first_broker, second_broker, name):
    texts = ["INSERT DATA { [] <urn:p> 1 }", "INSERT DATA { [] <urn:p> 1, 2 }", "nonsense", "CLEAR ALL"]
    for broker in (first_broker, second_broker):
        outcomes = []
        while len(outcomes) < 3:  # a slow broker ends a bundle early
            outcomes += post_bundle(
                f"{broker.http}/update", name, texts[len(outcomes) :], first_number=len(outcomes) + 1
            )
        assert summarize(outcomes) == [1, 2, 400]
        assert ("replayed" in outcomes[0]) == (broker is second_broker)


def subscribe(subscriber):
    subscriber.say(SUBSCRIBE)
    assert [next(iter(subscriber.hear())) for _ in range(3)] == ["step", "notification", "step"]


def count_notifications_until_synced(subscriber):
    count = 0
    while "synced" not in (message := subscriber.hear()).get("step", {}):
        count += "notification" in message
    return count


def test_stored_receipts_keep_the_eight_fields_that_earlier_versions_read():
    receipts = [
        IdempotencyReceipt("", "a", quad_counts=QuadCounts(3, 0)),
        IdempotencyReceipt("", "b", was_graph_created=True, created_graph_iri="urn:1-2"),
    ]
    (line,) = encode_receipts(receipts)
    assert decode_receipts(line) == receipts
    assert list(map(len, json.loads(line))) == [8, 8]


@pytest.mark.slow
def test_retry_gets_the_first_counts_after_a_crash_and_through_a_follower(pair):
    post_update(pair.leader)
    pair.leader.kill()
    pair.leader = pair.lead()
    check_replay(pair.leader)
    follower = pair.follow()
    check_replay(follower)
    check_bundle(follower, pair.leader, "bundle")


@pytest.mark.slow
async def test_follower_confirms_a_sync_only_when_it_has_the_update_that_its_leader_acknowledged(pair):
    async with CuttingProxy(lambda _: urlsplit(pair.leader.http).port) as link:
        follower = await asyncio.to_thread(pair.follow, "--set=follow.updates=refuse", url=link.url)
        with Subscriber(follower.ws) as subscriber:
            subscribe(subscriber)
            link.is_flowing.clear()
            subscriber.say({"sync": {"id": 1, "after": post_update(pair.leader)["receipt"]["position"]}})
            assert subscriber.all_so_far() == []
            link.is_flowing.set()
            assert await asyncio.to_thread(count_notifications_until_synced, subscriber) == 1


def hear_lag(subscriber):
    while "lagging" not in (step := subscriber.hear().get("step", {})):
        pass
    return step["lagging"]


@pytest.mark.slow
def test_only_subscribers_that_ask_hear_that_a_follower_has_lost_its_leader(pair):
    follower = pair.follow()
    with Subscriber(follower.ws) as asking, Subscriber(follower.ws) as released, Subscriber(follower.ws) as late:
        subscribe(released)
        asking.say({"subscribe": SUBSCRIBE["subscribe"] | {"lag": True}})
        pair.leader.kill()
        assert hear_lag(asking)
        late.say({"subscribe": SUBSCRIBE["subscribe"] | {"lag": True}})
        assert hear_lag(late)
        assert released.all_so_far() == []
        pair.leader = pair.lead(port=urlsplit(pair.leader.http).port)
        assert not hear_lag(asking)


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_brokers_on_kafka_confirm_and_count_each_others_updates(sharing):
    first, second = sharing.start(), sharing.start()
    sharing.writer()
    for name, (updated, subscribed) in {"client": (first, second), "other": (second, first)}.items():
        with Subscriber(subscribed.ws) as subscriber:
            subscribe(subscriber)
            for number in range(1, 6):
                receipt = post_update(updated, f"{name}:{number}")["receipt"]
                subscriber.say({"sync": {"id": number, "after": receipt["position"]}})
                assert count_notifications_until_synced(subscriber) == 1
        check_replay(subscribed)
        check_bundle(updated, subscribed, f"bundle-{name}")


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_subscribers_of_brokers_that_have_lost_kafka_hear_of_it(sharing, kafka):
    first, second = sharing.start(), sharing.start()
    sharing.writer()
    with Subscriber(first.ws) as one, Subscriber(second.ws) as other:
        for subscriber in (one, other):
            subscriber.say({"subscribe": SUBSCRIBE["subscribe"] | {"lag": True}})
        kafka.pause()
        try:
            assert hear_lag(one)
            assert hear_lag(other)
        finally:
            kafka.resume()
        assert not hear_lag(one)
        assert not hear_lag(other)


def test_remote_store_gives_no_counts_even_for_an_empty_update(oxigraph):
    """The clients conclude from this that a retry could be applied twice."""
    endpoints = f"--set=store.query_endpoint={oxigraph.query}", f"--set=store.update_endpoint={oxigraph.update}"
    broker = RunningBroker.start(*endpoints, memory=False)
    try:
        url = f"{broker.http}/update?quads=count&receipt=true"
        response = httpx.post(url, data={"update": "INSERT DATA {}"}, timeout=60).json()
    finally:
        broker.stop()
    assert "quads" not in response
    assert response["receipt"]["added"] is response["receipt"]["removed"] is None


@pytest.mark.slow
def test_remote_store_takes_the_updates_of_a_bundle_up_to_a_failure(oxigraph, request):
    endpoints = f"--set=store.query_endpoint={oxigraph.query}", f"--set=store.update_endpoint={oxigraph.update}"
    broker = RunningBroker.start(*endpoints, memory=False)
    request.addfinalizer(broker.stop)
    texts = ["INSERT DATA { [] <urn:bundled> 1 }", "INSERT DATA { [] <urn:bundled> 2 }", "nonsense", "CLEAR ALL"]
    outcomes = []
    while len(outcomes) < 3:  # a slow broker ends a bundle early
        outcomes += post_keyless_bundle(f"{broker.http}/update", texts[len(outcomes) :])
    assert summarize(outcomes) == [None, None, 400]
    assert rows(broker, "SELECT ?n { ?s <urn:bundled> ?n }") == ["1", "2"]
