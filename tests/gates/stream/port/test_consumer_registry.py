"""Tests for the registry of consumers and long polls."""

from __future__ import annotations

import pytest
from support.waiting import until

from tests.gates.stream.fanout.test_token_expiry import FakeAuthority
from tests.gates.stream.serving import serving
from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import Overloaded
from triplewire.gates.stream.filters.filtered_feeds import FilteredFeedCache
from triplewire.gates.stream.port.consumer_registry import ConsumerRegistry, ConsumerTokenExpiryMonitor


async def test_group_of_stream_consumers_is_removed_when_its_last_client_disconnects():
    async with serving() as port:
        registry = port.server._consumers
        one, other = await port.follow(), await port.follow("/events/compressed")
        await until(lambda: registry.consumer_count == 2)
        assert len(registry) == 1
        assert (registry.active_format_count, registry.slow_consumer_skip_count) == (2, 0)
        now = await port.follow("/events/priority")
        poll = await port.connect()
        await poll.ask("GET", "/events/long-polling")
        await until(lambda: len(registry) == 3)
        for client in (now, poll, one):
            await client.close()
        await until(lambda: registry.consumer_count == 1 and len(registry) == 1)
        await other.close()
        await until(lambda: not len(registry))
        assert registry.active_format_count == 0
        assert registry.consumer_count == 0


async def test_stream_is_notified_whenever_a_consumer_or_long_poll_connects_or_leaves():
    async with serving(get_filtered_feed=FilteredFeedCache(StreamGateConfig(), LimitsConfig()).get_feed) as port:
        changes = []
        port.stream.adjust_consumer_count = changes.append
        paths = ["stream", "stream", "priority", "stream?event-type=alarm"]
        clients = [await port.follow(f"/events/{path}") for path in paths]
        poll = await port.connect()
        await poll.ask("GET", "/events/long-polling")
        await until(lambda: sum(changes) == 5)
        await port.publish("a")
        assert await poll.head() == 200
        assert sum(changes) == 4
        changes.clear()
        await port.request("GET", "/events/long-polling?past-events-limit=9")
        assert changes == [1, -1]
        for client in clients:
            await client.close()
        await until(lambda: sum(changes) == -4)


def test_consumer_beyond_limit_is_rejected_and_counted():
    registry = ConsumerRegistry(StreamGateConfig(consumers=1), ConsumerTokenExpiryMonitor(FakeAuthority()))
    registry.check_consumer_limit()
    registry.consumer_count = 1
    with pytest.raises(Overloaded, match=r"stream\.consumers"):
        registry.check_consumer_limit()
    assert registry.rejected_consumer_count == 1
