"""Tests for the registry of consumers and long polls."""

from __future__ import annotations

import pytest
from support.streams import until

from triplewire.broker.config import LimitsConfig, StreamGateConfig
from triplewire.broker.errors import Overloaded
from triplewire.gates.stream.filters.selection import Selections
from triplewire.gates.stream.port.readers import Readers, TokenExpiry

from ..fanout.test_token_expiry import Judge
from ..serving import serving


async def test_groups_exist_only_while_they_have_clients():
    async with serving() as port:
        registry = port.server._readers
        one, other = await port.follow(), await port.follow("/events/compressed")
        await until(lambda: registry.consumers == 2)
        assert len(registry) == 1
        assert (registry.lanes, registry.skipped_in_all) == (2, 0)
        now = await port.follow("/events/priority")
        poll = await port.connect()
        await poll.ask("GET", "/events/long-polling")
        await until(lambda: len(registry) == 3)
        for client in (now, poll, one):
            await client.close()
        await until(lambda: registry.consumers == 1 and len(registry) == 1)
        await other.close()
        await until(lambda: not len(registry))
        assert registry.lanes == 0
        assert registry.consumers == 0


async def test_feed_is_notified_of_its_consumer_count():
    async with serving(select=Selections(StreamGateConfig(), LimitsConfig()).of) as port:
        changes = []
        port.stream.followed = changes.append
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
    registry = Readers(StreamGateConfig(consumers=1), TokenExpiry(Judge()))
    registry.check()
    registry.consumers = 1
    with pytest.raises(Overloaded, match=r"stream\.consumers"):
        registry.check()
    assert registry.shed == 1
