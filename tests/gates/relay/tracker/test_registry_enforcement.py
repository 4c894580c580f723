"""Test that real relay processes enforce the registry's list of publishers."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack

import pytest
from support.running_relay import RunningRelay
from support.secured_overlay import GRAPH, PREFIXES, SecuredOverlay
from support.waiting import until

from triplewire.broker.errors import BrokerRefused
from triplewire.clients.streams import AsyncStreamConsumer, AsyncStreamPublisher, new_item

REMOVE_PUBLISHER = f"{PREFIXES} DELETE DATA {{ GRAPH <{GRAPH}> {{ <urn:s:weather> tw:mayPublish 'other' }} }}"


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        made = SecuredOverlay(stack, tmp_path / "site")
        # Frequent heartbeats let the relays learn of changes quickly.
        made.tracker = made.start_tracker("tracker.heartbeat_s=0.5")
        yield made


def start_relay(site, identity):
    """Start a relay with the given client identity. Its own stream port needs no token."""
    broker = site.broker
    running = RunningRelay.start(
        *("--tracker", site.tracker.http, "--identity", identity, "--url", broker.running.https),
        *("--ca", str(broker.authority.ca), "--node", f"node-{identity}"),
        *("--set", f"relay.credentials={site.directory / identity}.json"),
        *("--set", "relay.dial_s=30"),
        streams=("weather",),
    )
    site.stack.callback(running.stop)
    return running


async def try_publish(publisher):
    """Publish an event, and return the refusal, or None if it was accepted."""
    try:
        await publisher.publish(new_item("urn:test", "text/plain", b"late"))
    except BrokerRefused as error:
        return error
    return None


@pytest.mark.slow
async def test_publisher_removed_from_the_registry_gets_403(site):
    one, two = await asyncio.gather(*(asyncio.to_thread(start_relay, site, name) for name in ("other", "another")))
    got = []

    async def follow():
        async with AsyncStreamConsumer(f"{two.streams}/weather/stream") as consumer:
            async for items in consumer.batches():
                got.extend(item.body for item in items)

    following = asyncio.create_task(follow())
    try:
        async with (
            AsyncStreamPublisher(f"{one.streams}/weather/publish") as allowed,
            AsyncStreamPublisher(f"{two.streams}/weather/publish") as never,
        ):
            await allowed.publish(new_item("urn:test", "text/plain", b"early"))
            await until(lambda: b"early" in got)
            refused = await try_publish(never)
            assert refused is not None
            assert refused.status == 403
            assert site.broker.update(REMOVE_PUBLISHER, site.broker.headers("keeper")).status_code == 200

            async def is_out():
                refused = await try_publish(allowed)
                return refused is not None and refused.status == 403

            async with asyncio.timeout(30):
                while not await is_out():
                    await asyncio.sleep(0.05)
    finally:
        following.cancel()
        await asyncio.gather(following, return_exceptions=True)
