"""Changes of `NOW()` queries reach followers, event streams, streams and Python clients exactly once."""

from __future__ import annotations

import json
import time
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

import httpx
import pytest
from support.events import EventStream
from support.running import RunningBroker
from support.subscriber import values
from support.waiting import until, wait_until

from triplewire.broker.wire.event_reader import EventReader
from triplewire.clients import AsyncSubscriber, ClientSettings, Subscriber

pytestmark = pytest.mark.slow

DUE_QUERY = "SELECT ?s { ?s <urn:due> ?t FILTER(?t <= NOW()) }"
FAST_RECONNECT = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.1)


def insert_due_at(broker, due_time, *names):
    quads = " ".join(f"<urn:{name}> <urn:due> '{due_time.isoformat()}'^^xsd:dateTime ." for name in names)
    httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ {quads} }}"}).raise_for_status()


def seconds_from_now(seconds):
    return datetime.now(UTC) + timedelta(seconds=seconds)


def sleep_until(due_time):
    time.sleep(max(0.0, (due_time - datetime.now(UTC)).total_seconds()))


@pytest.fixture
def start_broker(tmp_path):
    """Function that starts brokers, by default on one shared data directory."""
    running = []

    def start(*arguments, data="data"):
        where = ("--data", str(tmp_path / data)) if data else ()
        running.append(RunningBroker.start(*where, *arguments, memory=False))
        return running[-1]

    yield start
    for broker in reversed(running):
        if broker.alive:
            assert broker.stop() == 0


def test_leader_and_follower_notify_rows_once_and_in_order_as_a_now_filter_becomes_true(start_broker):
    leader = start_broker()
    follower = start_broker("--follow", leader.http, data=None)
    received = [], []
    subscribers = [Subscriber(broker.ws) for broker in (leader, follower)]
    try:
        for subscriber, changes in zip(subscribers, received, strict=True):
            subscriber.subscribe(
                DUE_QUERY, on_added=lambda rows, changes=changes: changes.extend(r["s"].value for r in rows)
            )
        for name, broker in (("a", leader), ("b", follower), ("last", leader)):
            insert_due_at(broker, seconds_from_now(0.3), name)
            wait_until(lambda name=name: all(f"urn:{name}" in names for names in received))
        assert received == (["urn:a", "urn:b", "urn:last"],) * 2
    finally:
        for subscriber in subscribers:
            subscriber.close()


def test_resumed_event_stream_gets_rows_whose_now_filter_became_true_while_disconnected(start_broker):
    broker = start_broker()
    with httpx.Client(base_url=broker.http) as client:
        with EventStream(client, DUE_QUERY) as stream:
            first = stream.next_event()
        due_time = seconds_from_now(0.3)
        insert_due_at(broker, due_time, "a", "b")
        sleep_until(due_time + timedelta(seconds=0.3))
        with EventStream(client, DUE_QUERY, headers={"Last-Event-ID": first.id}) as stream:
            missed = stream.next_event().notification
            insert_due_at(broker, seconds_from_now(0.3), "c")
            changes = stream.next_event().notification
    assert sorted(row["s"] for row in values(missed["addedResults"])) == ["urn:a", "urn:b"]
    assert [row["s"] for row in values(changes["addedResults"])] == ["urn:c"]
    assert [missed["sequence"], changes["sequence"]] == [1, 2]


def test_stream_of_a_query_gets_one_event_each_time_its_now_filter_admits_a_row(start_broker):
    settings = ("streams.due.kind=subscription", f"streams.due.query={DUE_QUERY}")
    broker = start_broker(*(part for setting in settings for part in ("--set", setting)))
    params = {"past-events-limit": "100", "non-blocking": "1"}

    def events():
        response = httpx.get(f"{broker.streams}/due/long-polling", params=params)
        return EventReader().feed(response.content) if response.content else []

    wait_until(events)
    insert_due_at(broker, seconds_from_now(0.3), "a")
    wait_until(lambda: len(events()) >= 2)
    insert_due_at(broker, seconds_from_now(0.3), "b")
    wait_until(lambda: len(events()) >= 3)
    changes = [(item.event_type, json.loads(item.body)["notification"]["addedResults"]) for item in events()]
    names = [(kind, [row["s"] for row in values(added)]) for kind, added in changes]
    assert names == [("first", []), ("added", ["urn:a"]), ("added", ["urn:b"])]


async def test_python_clients_get_rows_once_whose_now_filter_became_true_during_a_broker_restart(
    start_broker,
):
    broker = start_broker()
    ports = [
        f"--set=http.port={urlsplit(broker.http).port}",
        f"--set=websocket.port={urlsplit(broker.ws).port}",
    ]
    received = {"blocking": [], "async": []}

    def record_added(name):
        return lambda rows: received[name].extend((True, row["s"].value) for row in rows)

    def record_removed(name):
        return lambda rows: received[name].extend((False, row["s"].value) for row in rows)

    async with AsyncSubscriber(broker.ws, settings=FAST_RECONNECT) as async_subscriber:
        with Subscriber(broker.ws, settings=FAST_RECONNECT) as subscriber:
            await async_subscriber.subscribe(
                DUE_QUERY, on_added=record_added("async"), on_removed=record_removed("async")
            )
            subscriber.subscribe(DUE_QUERY, on_added=record_added("blocking"), on_removed=record_removed("blocking"))
            insert_due_at(broker, seconds_from_now(0), "before")
            due_time = seconds_from_now(1)
            insert_due_at(broker, due_time, "meanwhile")
            await until(lambda: all(received.values()))
            broker.stop()
            sleep_until(due_time)
            broker = start_broker(*ports)
            insert_due_at(broker, seconds_from_now(0.3), "after")
            await until(lambda: all((True, "urn:after") in changes for changes in received.values()))
    expected = [(True, "urn:after"), (True, "urn:before"), (True, "urn:meanwhile")]
    assert {name: sorted(changes) for name, changes in received.items()} == {
        "blocking": expected,
        "async": expected,
    }
