"""Subscriptions and updates continue while the endpoint is slow, busy or unavailable."""

from __future__ import annotations

import asyncio
import json
import threading

import httpx
import pytest
import websockets
from support.running import RunningBroker
from support.stub_endpoint import StubEndpoint
from support.waiting import until

JSON_RESULTS_TYPE = "application/sparql-results+json"


def rows_response(*values):
    bindings = [{"x": {"type": "literal", "value": str(value)}} for value in values]
    return 200, JSON_RESULTS_TYPE, json.dumps({"head": {"vars": ["x"]}, "results": {"bindings": bindings}})


@pytest.fixture
def endpoint():
    stub = StubEndpoint()
    yield stub
    stub.close()


@pytest.fixture
def broker(endpoint):
    urls = (f"--set=store.query_endpoint={endpoint.url}/q", f"--set=store.update_endpoint={endpoint.url}/u")
    # A core that waits for a blocked request must hang, not time out and go on.
    settings = ("--set=store.query_method=URL_ENCODED_POST", "--set=store.endpoint_timeout_s=600")
    running_broker = RunningBroker.start(*urls, *settings, memory=False)
    yield running_broker
    running_broker.stop()


def post_update(broker, subject="a"):
    response = httpx.post(f"{broker.http}/update", data={"update": f"INSERT DATA {{ <urn:{subject}> <urn:p> 1 }}"})
    assert response.status_code == 200, response.text


async def subscribe(socket, subject="a"):
    await socket.send(json.dumps({"subscribe": {"sparql": f"SELECT ?x {{ <urn:{subject}> <urn:p> ?x }}"}}))
    return json.loads(await socket.recv())["notification"]


def notified_values(message, side="addedResults"):
    bindings = json.loads(message)["notification"][side]["results"]["bindings"]
    return sorted(row["x"]["value"] for row in bindings)


@pytest.mark.slow
async def test_subscription_survives_503_from_the_endpoint_and_gets_one_combined_notification(endpoint, broker):
    endpoint.answer = rows_response(1)
    async with websockets.connect(broker.ws) as socket:
        await subscribe(socket)
        remaining_failures = [2]

        def respond(body):
            if "update=" in body or "INSERT" in body:
                return rows_response()
            if remaining_failures[0]:
                remaining_failures[0] -= 1
                return 503, "text/plain", "busy"
            return rows_response(2, 3)

        endpoint.answer = respond
        post_update(broker)
        post_update(broker)
        message = await socket.recv()
        assert (notified_values(message), notified_values(message, "removedResults")) == (["2", "3"], ["1"])
        assert json.loads(message)["notification"]["sequence"] == 1


@pytest.mark.slow
async def test_slow_update_does_not_block_other_clients(endpoint, broker):
    arrived, release = threading.Event(), threading.Event()
    stored_values = {1}

    def respond(body):
        if "INSERT" in body and "urn:slow" in body:
            arrived.set()
            release.wait(100)
            stored_values.add(2)
            return rows_response()
        return rows_response(*stored_values)

    endpoint.answer = respond
    async with websockets.connect(broker.ws) as socket:
        await subscribe(socket, "slow")
        slow_updates = [asyncio.create_task(asyncio.to_thread(post_update, broker, "slow")) for _ in range(3)]
        await until(arrived.is_set)
        for _ in range(5):
            await asyncio.to_thread(post_update, broker)
        assert (await subscribe(socket))["sequence"] == 0
        assert not any(task.done() for task in slow_updates)
        release.set()
        await asyncio.gather(*slow_updates)
        assert notified_values(await socket.recv()) == ["2"]


@pytest.mark.slow
async def test_changes_of_a_failed_slow_update_are_notified(endpoint, broker):
    arrived, release = threading.Event(), threading.Event()
    query_response = [rows_response(1)]

    def respond(body):
        if "INSERT" in body and "urn:slow" in body:
            arrived.set()
            release.wait(100)
            return 500, "text/plain", "out of luck"
        return query_response[0]

    endpoint.answer = respond
    async with websockets.connect(broker.ws) as socket:
        await subscribe(socket, "slow")
        text = {"update": "INSERT DATA { <urn:slow> <urn:p> 1 }"}
        slow_update = asyncio.create_task(asyncio.to_thread(httpx.post, f"{broker.http}/update", data=text, timeout=60))
        await until(arrived.is_set)
        await asyncio.to_thread(post_update, broker)  # returns once the core has stopped waiting
        query_response[0] = rows_response(1, 2)
        release.set()
        response = await slow_update
        assert response.status_code == 502
        assert "out of luck" in response.text
        assert notified_values(await socket.recv()) == ["2"]


@pytest.mark.slow
async def test_slow_subscription_query_does_not_block_updates(endpoint, broker):
    arrived, release = threading.Event(), threading.Event()
    is_slow = [False]

    def respond(body):
        if "urn%3Aslow" in body and "query=" in body and is_slow[0]:
            arrived.set()
            release.wait(100)
            return rows_response(1, 2)
        return rows_response(1)

    endpoint.answer = respond
    async with websockets.connect(broker.ws) as socket:
        await subscribe(socket, "slow")
        is_slow[0] = True
        post_update(broker, "slow")
        await until(arrived.is_set)
        for _ in range(5):
            post_update(broker, "slow")
        release.set()
        assert notified_values(await socket.recv()) == ["2"]


def test_explain_reports_full_evaluation_and_the_patterns_that_route_updates(broker):
    explanation = httpx.get(f"{broker.http}/explain", params={"query": "SELECT ?x { ?s <urn:p> ?x }"}).json()

    assert explanation["followed"].startswith("full: ")
    assert explanation["plan"] == []
    assert explanation["touched_by"][0].startswith("?s <urn:p> ?x")
