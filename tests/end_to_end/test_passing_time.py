"""What time alone changes reaches everybody once: followers, events, streams, and Python clients over a restart."""

from __future__ import annotations

import json
import time
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

import httpx
import pytest
from support.events import EventStream
from support.faults import until
from support.running import RunningBroker
from support.streams import until as until_async
from support.subscriber import values

from triplewire.broker.wire.item_reader import ItemReader
from triplewire.clients import AsyncSubscriber, ClientSettings, Subscriber

DUE = "SELECT ?s { ?s <urn:due> ?t FILTER(?t <= NOW()) }"
QUICK = ClientSettings(backoff_first_s=0.01, backoff_longest_s=0.1)


def due_at(broker, moment, *names):
    quads = " ".join(f"<urn:{name}> <urn:due> '{moment.isoformat()}'^^xsd:dateTime ." for name in names)
    httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ {quads} }}"}).raise_for_status()


def in_s(seconds):
    return datetime.now(UTC) + timedelta(seconds=seconds)


def wait_for(moment):
    time.sleep(max(0.0, (moment - datetime.now(UTC)).total_seconds()))


@pytest.fixture
def started(tmp_path):
    """Starts brokers that keep their data in one directory."""
    running = []

    def start(*arguments, data="data"):
        where = ("--data", str(tmp_path / data)) if data else ()
        running.append(RunningBroker.start(*where, *arguments, memory=False))
        return running[-1]

    yield start
    for broker in reversed(running):
        if broker.alive:
            assert broker.stop() == 0


def test_a_follower_tells_by_its_own_clock(started):
    """What the leader has been told, in the same order, and each once."""
    leader = started()
    follower = started("--follow", leader.http, data=None)
    heard = [], []
    subscribers = [Subscriber(broker.ws) for broker in (leader, follower)]
    try:
        for subscriber, told in zip(subscribers, heard, strict=True):
            subscriber.subscribe(
                DUE, on_added=lambda rows, told=told: told.extend(r["s"].value for r in rows)
            )
        for name, broker in (("a", leader), ("b", follower), ("last", leader)):
            due_at(broker, in_s(0.3), name)
            until(lambda name=name: all(f"urn:{name}" in names for names in heard))
        assert heard == (["urn:a", "urn:b", "urn:last"],) * 2
    finally:
        for subscriber in subscribers:
            subscriber.close()


def test_an_event_stream_that_was_away_hears_what_became_due(started):
    """As one event, and not again."""
    broker = started()
    with httpx.Client(base_url=broker.http, timeout=30) as client:
        with EventStream(client, DUE) as stream:
            first = stream.next_event()
        moment = in_s(0.3)
        due_at(broker, moment, "a", "b")
        wait_for(moment + timedelta(seconds=0.3))
        with EventStream(client, DUE, headers={"Last-Event-ID": first.id}) as stream:
            missed = stream.next_event().notification
            due_at(broker, in_s(0.3), "c")
            told = stream.next_event().notification
    assert sorted(row["s"] for row in values(missed["addedResults"])) == ["urn:a", "urn:b"]
    assert [row["s"] for row in values(told["addedResults"])] == ["urn:c"]
    assert [missed["sequence"], told["sequence"]] == [1, 2]


def test_a_stream_made_of_a_query_has_an_event_for_each_moment(started):
    """Also for consumers that come later."""
    settings = ("streams.due.kind=subscription", f"streams.due.query={DUE}")
    broker = started(*(part for each in settings for part in ("--set", each)))
    asked = {"past-events-limit": "100", "non-blocking": "1"}

    def events():
        answer = httpx.get(f"{broker.streams}/due/long-polling", params=asked, timeout=30)
        return ItemReader().feed(answer.content) if answer.content else []

    until(events)
    due_at(broker, in_s(0.3), "a")
    until(lambda: len(events()) >= 2)
    due_at(broker, in_s(0.3), "b")
    until(lambda: len(events()) >= 3)
    told = [(item.event_type, json.loads(item.body)["notification"]["addedResults"]) for item in events()]
    names = [(kind, [row["s"] for row in values(added)]) for kind, added in told]
    assert names == [("first", []), ("added", ["urn:a"]), ("added", ["urn:b"])]


@pytest.mark.slow
async def test_python_clients_hear_once_what_became_due_while_the_broker_was_away(started):
    """What was told before it stopped is not told again; the rest is."""
    broker = started()
    ports = [
        f"--set=http.port={urlsplit(broker.http).port}",
        f"--set=websocket.port={urlsplit(broker.ws).port}",
    ]
    heard = {"blocking": [], "async": []}

    def hears(name):
        return lambda rows: heard[name].extend((True, row["s"].value) for row in rows)

    def loses(name):
        return lambda rows: heard[name].extend((False, row["s"].value) for row in rows)

    async with AsyncSubscriber(broker.ws, settings=QUICK) as there:
        with Subscriber(broker.ws, settings=QUICK) as subscriber:
            await there.subscribe(DUE, on_added=hears("async"), on_removed=loses("async"))
            subscriber.subscribe(DUE, on_added=hears("blocking"), on_removed=loses("blocking"))
            due_at(broker, in_s(0), "before")
            moment = in_s(1)
            due_at(broker, moment, "meanwhile")
            await until_async(lambda: all(heard.values()))
            broker.stop()
            wait_for(moment)
            broker = started(*ports)
            due_at(broker, in_s(0.3), "after")
            await until_async(lambda: all((True, "urn:after") in told for told in heard.values()))
    expected = [(True, "urn:after"), (True, "urn:before"), (True, "urn:meanwhile")]
    assert {name: sorted(told) for name, told in heard.items()} == {"blocking": expected, "async": expected}
