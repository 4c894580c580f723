"""Outputs, from the subscription to the receiver, across restarts and delivery failures."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest
from support.applications import run_service
from support.scheduling import SchedulerHarness
from support.waiting import until
from support.webhooks import WebhookServer, accumulate_notifications, deduplicate_notifications

from triplewire.broker.config import LimitsConfig
from triplewire.broker.config.connectors import OutputConfig
from triplewire.broker.model import Query, Update
from triplewire.gates.connectors.outputs.output import OutputConnector
from triplewire.gates.connectors.state.event_queue import UndeliveredEventQueue
from triplewire.gates.connectors.transports.webhook import WebhookSink

VALUES = Query("SELECT ?v { ?s <urn:v> ?v }")


def put(*values):
    rows = " ".join(f"<urn:s{value}> <urn:v> {value} ." for value in values)
    return Update(f"DELETE {{ ?s <urn:v> ?v }} INSERT {{ {rows} }} WHERE {{ OPTIONAL {{ ?s <urn:v> ?v }} }}")


@pytest.fixture
async def broker():
    running = SchedulerHarness()
    yield running
    await running.scheduler.close()


@pytest.fixture
def server():
    running_ = WebhookServer().start()
    yield running_
    running_.stop()


@pytest.fixture
def output(broker, server, tmp_path):
    """Return a factory for an output that runs while the test uses it."""

    @asynccontextmanager
    async def make(**settings):
        config = OutputConfig(url=server.url, timeout_s=30.0, **settings)
        queue = UndeliveredEventQueue(tmp_path / "a.db", config)
        hook = WebhookSink("outputs.a", "/outputs/a", config)
        connector = OutputConnector("a", VALUES, (queue, hook), broker.scheduler, LimitsConfig())
        try:
            async with run_service(connector.run()):
                yield connector
        finally:
            await connector.close()

    return make


def receiver_values(server):
    return sorted(
        int(row[0].value) for row in accumulate_notifications(deduplicate_notifications(server.came)).elements()
    )


async def test_initial_results_and_each_change_are_delivered_in_order(broker, server, output):
    await broker.scheduler.submit(put(1))
    async with output():
        for number, change in enumerate((put(1, 2), put(2), put(3)), 1):
            await until(lambda number=number: len(server.came) == number)
            await broker.scheduler.submit(change)
        await until(lambda: len(server.came) == 4)
    types = [each.headers["ce-type"].removeprefix("triplewire.") for each in server.came]
    assert types == ["added", "added", "removed", "changed"]
    assert [each.notification.sequence for each in server.came] == [0, 1, 2, 3]
    assert receiver_values(server) == [3]


async def test_changes_made_while_an_output_is_stopped_are_delivered_as_one_message(broker, server, output):
    async with output() as connector:
        await until(lambda: connector.sent_event_count == 1)
    for value in range(5):
        await broker.scheduler.submit(put(value, 9))
    async with output():
        await until(lambda: len(server.came) == 2)
    assert receiver_values(server) == [4, 9]


@pytest.mark.slow
async def test_refused_messages_are_retried_in_order_and_shown_in_health(broker, server, output):
    server.answer = lambda _: 500
    async with output() as connector:
        await until(lambda: connector.health()["trouble"] == "127.0.0.1 answered 500 not now")
        server.answer = lambda number: 200 if number % 2 else 500
        for value in range(5):
            await broker.scheduler.submit(put(value))
        await until(lambda: receiver_values(server) == [4] and connector.sent_event_count == len(server.came))
        assert (connector.health()["waiting"], connector.health()["trouble"]) == (0, "")
    assert [each.notification.sequence for each in server.came] == [*range(len(server.came))]


@pytest.mark.slow
async def test_unreachable_receiver_bounds_the_queue_and_coalesces_changes(broker, server, output):
    server.answer = lambda _: 500
    async with output(waiting_bytes=3000) as connector:
        for value in range(200):
            await broker.scheduler.submit(put(value))
        await until(lambda: broker.scheduler.subscriber_count == 0)
        assert connector.health()["waiting_bytes"] < 6000 + 200 * 400
        await until(lambda: "500" in connector.health()["trouble"])
        for value in range(200, 300):
            await broker.scheduler.submit(put(value))
        server.answer = lambda _: 200
        await until(lambda: receiver_values(server) == [299])
        await until(lambda: connector.health()["waiting"] == 0)
    assert len(server.came) < 250


async def test_key_that_is_not_a_result_variable_is_reported_in_health(output):
    async with output(key="room") as connector:
        await until(lambda: "the results have no ?room; their variables are ?v" in connector.health()["trouble"])
