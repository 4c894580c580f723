"""Tests of `Aggregator` and `AsyncAggregator`."""

import asyncio

from triplewire.clients import Aggregator, AsyncAggregator

INSERT_NINE = "INSERT DATA { <http://example.org/one> <http://example.org/value> 9 }"
ASK_ALARM = "ASK { <http://example.org/one> <http://example.org/alarm> 9 }"


def test_aggregator_can_send_sparql_updates_from_its_subscription_callbacks(fake, profile):

    class Alarm(Aggregator):
        def on_added(self, rows):
            for row in rows:
                self.update(sensor=row["sensor"], value=row["value"])

    with Alarm(profile, "ALL", "ALARM") as aggregator:
        aggregator.subscribe()
        fake.update(INSERT_NINE)

        fake.until(lambda: fake.store.query(ASK_ALARM))


async def test_async_aggregator_can_send_sparql_updates_from_its_subscription_callbacks(fake, profile):
    errors = []

    class Alarm(AsyncAggregator):
        async def on_added(self, rows):
            for row in rows:
                await self.update(sensor=row["sensor"], value=row["value"])

    async with Alarm(profile, "ALL", "ALARM", on_error=errors.append) as aggregator:
        await aggregator.subscribe()
        await asyncio.to_thread(fake.update, INSERT_NINE)

        await asyncio.to_thread(fake.until, lambda: fake.store.query(ASK_ALARM))
    assert errors == []
