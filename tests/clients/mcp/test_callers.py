"""Tests of MCP callers and the lifetime of their subscriptions."""

from __future__ import annotations

import asyncio
import time
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from support.applications import run_service
from support.waiting import until

from triplewire.broker.errors import BrokerRefused
from triplewire.broker.model import Failure, Query
from triplewire.clients.application import OperationWithEndpoint
from triplewire.clients.mcp.callers import McpCallerRegistry
from triplewire.clients.mcp.errors import ToolRefused
from triplewire.clients.mcp.limits import McpLimits
from triplewire.clients.settings import ClientSettings

ALL = "SELECT ?o { ?s ?p ?o }"


class PublishedUpdates(list):
    """A `publish` callback that records the URIs of updated resources, and in `gone` those of removed ones."""

    def __init__(self):
        super().__init__()
        self.gone = []

    async def __call__(self, uri, gone):
        (self.gone if gone else self).append(uri)


@pytest.fixture
def published():
    return PublishedUpdates()


@pytest.fixture
async def make(published):
    """Provide a factory of caller registries with given limits, which are closed after the test."""
    registries = []

    def callers(**limits):
        registries.append(
            McpCallerRegistry(ClientSettings(), None, McpLimits(**{"notify_s": 0.05, **limits}), published)
        )
        return registries[-1]

    yield callers
    for registry in registries:
        await registry.close()


def subscription_request(fake, sparql=ALL):
    return OperationWithEndpoint(Query(sparql), fake.ws)


async def test_result_changes_within_the_notify_interval_cause_one_resource_update_notification(
    fake, make, published, monkeypatch
):
    """All changes can be read before the resource update is published."""
    notify_s, interval_over, sleep = 3600, asyncio.Event(), asyncio.sleep
    monkeypatch.setattr(asyncio, "sleep", lambda s: interval_over.wait() if s == notify_s else sleep(s))
    subscription = await make(notify_s=notify_s).get_or_create(None).subscribe(subscription_request(fake))
    for number in range(10):
        await asyncio.to_thread(fake.update, f"INSERT DATA {{ <x:s> <x:p> {number} }}")
    await until(lambda: subscription.read_changes_and_results(0, 100)["number"] == 10)
    assert published == []
    interval_over.set()
    await until(lambda: published)
    assert published == [subscription.resource_uri]


async def test_same_token_gets_same_caller_state_and_an_idle_caller_is_evicted_at_the_limit(fake, make):
    callers = make(callers=2)
    first, second = callers.get_or_create("a"), callers.get_or_create("b")
    assert callers.get_or_create("a") is first
    assert first is not second
    await first.subscribe(subscription_request(fake))
    assert callers.get_or_create(None) not in {first, second}  # replaces "b"
    callers.get_or_create(None).active_tool_call_count += 1
    with pytest.raises(ToolRefused, match="too many callers"):
        callers.get_or_create("b")
    assert callers.get_or_create("a") is first


async def test_refused_subscription_does_not_count_against_limit(fake, make):
    fake.refusals.append(Failure("parsing failed", 400, "line 1"))
    caller = make(subscriptions=1).get_or_create(None)
    with pytest.raises(BrokerRefused, match="line 1"):
        await caller.subscribe(subscription_request(fake))
    assert caller.subscriptions == ()
    await caller.subscribe(subscription_request(fake))


async def test_long_unread_subscription_is_evicted_for_a_new_one_at_the_subscription_limit(fake, make, monkeypatch):
    clock = SimpleNamespace(monotonic=lambda: 0.0)
    monkeypatch.setattr("triplewire.clients.mcp.callers.time", clock)
    caller = make(subscriptions=2, abandoned_s=300).get_or_create(None)
    listened, abandoned = (
        await caller.subscribe(subscription_request(fake)),
        await caller.subscribe(subscription_request(fake)),
    )
    caller.adjust_resource_listener_count(listened.id, 1)
    with pytest.raises(ToolRefused, match="limit of 2 subscriptions"):
        await caller.subscribe(subscription_request(fake))
    clock.monotonic = lambda: 301.0
    third = await caller.subscribe(subscription_request(fake))
    assert caller.subscriptions == (listened, third)
    assert "needed its place" in abandoned.end_reason
    await until(lambda: fake.subscriptions == 2)


async def test_idle_subscription_ends_unless_exempt_from_expiry_or_a_client_listens_to_it(fake, make, published):
    caller = make().get_or_create(None)
    pinned, listened, idle = [await caller.subscribe(subscription_request(fake)) for _ in range(3)]
    caller.exempt_from_idle_expiry(pinned.id)
    caller.adjust_resource_listener_count(listened.id, 1)
    await caller.end_idle_subscriptions(time.monotonic() + 1)
    assert caller.subscriptions == (pinned, listened)
    assert "not read" in idle.end_reason
    await until(lambda: published.gone == [idle.resource_uri])
    await until(lambda: fake.subscriptions == 2)
    caller.adjust_resource_listener_count(listened.id, -1)
    await caller.end_idle_subscriptions(time.monotonic() + 1)
    assert caller.subscriptions == (pinned,)


async def test_idle_caller_without_subscriptions_is_removed(fake, make):
    callers = make(callers=2, idle_s=0.1)
    busy = callers.get_or_create("busy")
    subscription = await busy.subscribe(subscription_request(fake))
    busy.adjust_resource_listener_count(subscription.id, 1)
    idle = callers.get_or_create("idle")
    idle.close = AsyncMock(wraps=idle.close)
    async with run_service(callers.evict_idle_callers_periodically()):
        await until(lambda: idle.close.await_count)
    assert callers.get_or_create("idle") is not idle
    assert callers.get_or_create("busy") is busy


async def test_cancelled_subscribe_completes_and_can_be_unsubscribed(fake, make):
    caller = make().get_or_create(None)
    subscribing = asyncio.create_task(caller.subscribe(subscription_request(fake)))
    await asyncio.sleep(0)
    subscribing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await subscribing
    await until(lambda: fake.subscriptions == 1 and caller.subscriptions[0].broker_subscription is not None)
    await caller.unsubscribe(caller.subscriptions[0].resource_uri)
    await until(lambda: fake.subscriptions == 0)


@pytest.mark.parametrize("row_count", [3, 4])
async def test_late_subscription_is_refused_as_soon_as_its_query_has_too_many_rows(fake, make, monkeypatch, row_count):
    monkeypatch.setattr("triplewire.clients.mcp.callers.ROW_CHECK_DELAY_S", 0)
    caller = make(subscription_rows=3).get_or_create(None)
    client = caller.broker_client
    subscribe, has_more_rows = client.subscribe, client.has_more_rows
    has_few_rows = asyncio.Event()

    async def check(*arguments):
        if not (has_more := await has_more_rows(*arguments)):
            has_few_rows.set()
        return has_more

    async def subscribe_late(*arguments):
        await has_few_rows.wait()
        return await subscribe(*arguments)

    client.subscribe, client.has_more_rows = subscribe_late, check
    await asyncio.to_thread(fake.update, f"INSERT DATA {{ <x:s> <x:p> {', '.join(map(str, range(row_count)))} }}")
    async with asyncio.timeout(30):
        (outcome,) = await asyncio.gather(
            caller.subscribe(subscription_request(fake), OperationWithEndpoint(Query(ALL), f"{fake.http}/query")),
            return_exceptions=True,
        )
    assert isinstance(outcome, ToolRefused) == (row_count == 4)
    await until(lambda: caller.subscriptions == (() if row_count == 4 else (outcome,)))
