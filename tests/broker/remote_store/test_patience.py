"""Subscriptions and other people's updates, while the endpoint is slow, busy or away."""

from __future__ import annotations

import asyncio
import json
import threading

import httpx
import pytest
import websockets
from support.running import RunningBroker
from support.streams import until
from support.stub_endpoint import Stub

RESULTS = "application/sparql-results+json"


def rows(*values):
    found = [{"x": {"type": "literal", "value": str(value)}} for value in values]
    return 200, RESULTS, json.dumps({"head": {"vars": ["x"]}, "results": {"bindings": found}})


@pytest.fixture
def endpoint():
    one = Stub()
    yield one
    one.close()


@pytest.fixture
def broker(endpoint):
    places = (f"--set=store.query_endpoint={endpoint.url}/q", f"--set=store.update_endpoint={endpoint.url}/u")
    # A core that waits for a blocked request must hang, not time out and go on.
    settings = ("--set=store.query_method=URL_ENCODED_POST", "--set=store.endpoint_timeout_s=600")
    one = RunningBroker.start(*places, *settings, memory=False)
    yield one
    one.stop()


def update(broker, subject="a"):
    response = httpx.post(
        f"{broker.http}/update", data={"update": f"INSERT DATA {{ <urn:{subject}> <urn:p> 1 }}"}, timeout=60
    )
    assert response.status_code == 200, response.text


async def subscribed(socket, subject="a"):
    await socket.send(json.dumps({"subscribe": {"sparql": f"SELECT ?x {{ <urn:{subject}> <urn:p> ?x }}"}}))
    return json.loads(await socket.recv())["notification"]


def told(message, side="addedResults"):
    found = json.loads(message)["notification"][side]["results"]["bindings"]
    return sorted(row["x"]["value"] for row in found)


async def test_a_subscription_outlives_refusals(endpoint, broker):
    """What changed meanwhile comes as one change, when the endpoint answers again."""
    endpoint.answer = rows(1)
    async with websockets.connect(broker.ws) as socket:
        await subscribed(socket)
        left = [2]

        def busy(body):
            if "update=" in body or "INSERT" in body:
                return rows()
            if left[0]:
                left[0] -= 1
                return 503, "text/plain", "busy"
            return rows(2, 3)

        endpoint.answer = busy
        update(broker)
        update(broker)
        message = await socket.recv()
        assert (told(message), told(message, "removedResults")) == (["2", "3"], ["1"])
        assert json.loads(message)["notification"]["sequence"] == 1


async def test_a_slow_update_holds_up_nobody(endpoint, broker):
    """Others publish and subscribe meanwhile; its sender gets the response when it is made, and its subscribers the change."""
    arrived, release = threading.Event(), threading.Event()
    made = {1}

    def answer(body):
        if "INSERT" in body and "urn:slow" in body:
            arrived.set()
            release.wait(100)
            made.add(2)
            return rows()
        return rows(*made)

    endpoint.answer = answer
    async with websockets.connect(broker.ws) as socket:
        await subscribed(socket, "slow")
        slow = [asyncio.create_task(asyncio.to_thread(update, broker, "slow")) for _ in range(3)]
        await until(arrived.is_set)
        for _ in range(5):
            await asyncio.to_thread(update, broker)
        assert (await subscribed(socket))["sequence"] == 0
        assert not any(task.done() for task in slow)
        release.set()
        await asyncio.gather(*slow)
        assert told(await socket.recv()) == ["2"]


async def test_what_a_slow_update_may_have_done_before_it_failed(endpoint, broker):
    """Its sender is told, and the next update looks at it."""
    arrived, release = threading.Event(), threading.Event()
    answer = [rows(1)]

    def late(body):
        if "INSERT" in body and "urn:slow" in body:
            arrived.set()
            release.wait(100)
            return 500, "text/plain", "out of luck"
        return answer[0]

    endpoint.answer = late
    async with websockets.connect(broker.ws) as socket:
        await subscribed(socket, "slow")
        text = {"update": "INSERT DATA { <urn:slow> <urn:p> 1 }"}
        slow = asyncio.create_task(
            asyncio.to_thread(httpx.post, f"{broker.http}/update", data=text, timeout=60)
        )
        await until(arrived.is_set)
        await asyncio.to_thread(update, broker)  # answered once the core has stopped waiting
        answer[0] = rows(1, 2)
        release.set()
        refused = await slow
        assert refused.status_code == 502
        assert "out of luck" in refused.text
        await asyncio.to_thread(update, broker)
        assert told(await socket.recv()) == ["2"]


async def test_a_slow_query_holds_up_nobody(endpoint, broker):
    """Its subscriber hears of a change when the endpoint has the answer; others' updates go on."""
    arrived, release = threading.Event(), threading.Event()
    slow = [False]

    def answer(body):
        if "urn%3Aslow" in body and "query=" in body and slow[0]:
            arrived.set()
            release.wait(100)
            return rows(1, 2)
        return rows(1)

    endpoint.answer = answer
    async with websockets.connect(broker.ws) as socket:
        await subscribed(socket, "slow")
        slow[0] = True
        update(broker, "slow")
        await until(arrived.is_set)
        for _ in range(5):
            update(broker, "slow")
        release.set()
        assert told(await socket.recv()) == ["2"]
