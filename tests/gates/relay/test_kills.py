"""Tests that kill tracker and relay processes with SIGKILL, and check that the surviving nodes lose no event."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import httpx
import pytest
from support.overlay import STREAM, LocalOverlay, RecordingSink
from support.relay_clients import RecordingConsumer, SteadyPublisher
from support.relays import RelayProcesses
from support.resilience import (
    PublishingFlow,
    TrackerProbe,
    assert_complete,
    count_lost_links,
    kill_tracker,
    links_of,
    soon,
)
from support.running import RunningBroker
from support.running_tracker import RunningTracker
from support.waiting import until

pytestmark = pytest.mark.slow

NODE_COUNT = 8
OTHER_STREAM = "traffic"
# Node timeouts that are long enough for a busy machine.
LONG_TIMEOUTS = {"dial_s": 30.0, "silent_s": 30.0}
REGISTRY_UPDATE = """PREFIX tw: <urn:triplewire:> PREFIX dct: <http://purl.org/dc/terms/>
INSERT DATA {{ GRAPH <urn:triplewire:registry> {{
  <urn:s:1> dct:identifier "news" ; tw:mayPublish "*" ; tw:tracker (<{0}>) .
  <urn:s:2> dct:identifier "traffic" ; tw:mayPublish "*" ; tw:tracker (<{1}>) .
}} }}"""
# A new tracker has a short grace period, and no live node may time out on a busy machine.
TRACKER_SETTINGS = (
    "tracker.heartbeat_s=1",
    "tracker.collect_s=1.5",
    "tracker.silent_s=30",
    "tracker.gone_s=30",
)


def start_tracker(*settings):
    # Link exchanges would disturb the comparison of links.
    all_settings = ("tracker.improve_s=0", *TRACKER_SETTINGS, *settings)
    return RunningTracker.start(*(part for setting in all_settings for part in ("--set", setting)))


@asynccontextmanager
async def two_trackers(*settings):
    """Run two tracker processes until the block ends."""
    running = await asyncio.gather(*(asyncio.to_thread(start_tracker, *settings) for _ in range(2)))
    try:
        yield running
    finally:
        await asyncio.gather(*(asyncio.to_thread(process.stop) for process in running))


@asynccontextmanager
async def running_broker():
    broker = await asyncio.to_thread(RunningBroker.start)
    try:
        yield broker
    finally:
        await asyncio.to_thread(broker.stop)


async def tracker_matches_overlay(asked, overlay):
    """Return whether the tracker's grace period is over and it has the same links as the nodes."""
    return not await asked.is_collecting() and await asked.links() == links_of(overlay)


async def has_nodes(asked, stream, count):
    """Return whether the tracker has `count` nodes in the stream, each with four neighbors."""
    return sorted(map(len, (await asked.links(stream)).values())) == [4] * count


async def has_no_nodes(asked, stream=STREAM):
    """Return whether the tracker has no node in the stream."""
    return not await asked.links(stream)


async def test_killed_tracker_is_replaced_without_losing_events_or_links():
    """A second stream on the same nodes has its own tracker, and must not be affected."""
    async with (
        running_broker() as broker,
        two_trackers(f"tracker.registry={broker.http}") as running,
        LocalOverlay(*(one.http for one in running), **LONG_TIMEOUTS) as overlay,
        TrackerProbe(running[0].http) as asked,
        TrackerProbe(running[1].http) as others,
    ):
        await register_streams(broker, running)
        await overlay.grow(NODE_COUNT)
        sinks = {name: RecordingSink() for name in overlay.nodes}
        for name, node in overlay.nodes.items():
            node.add_stream(OTHER_STREAM, sinks[name])
            node.set_consumer_count(OTHER_STREAM, 1)
        await soon(lambda: has_nodes(others, OTHER_STREAM, NODE_COUNT), what="the other stream's tracker")
        await soon(lambda: has_nodes(asked, STREAM, NODE_COUNT), what="the stream's tracker")
        await soon(lambda: has_no_nodes(asked, OTHER_STREAM))
        await soon(lambda: has_no_nodes(others, STREAM))
        async with (
            PublishingFlow(overlay, "n00", "n03") as flow,
            PublishingFlow(overlay, "n01", stream=OTHER_STREAM) as unconcerned,
        ):
            links, others_links = links_of(overlay), await others.links(OTHER_STREAM)
            changes = (await others.fetch_metrics())["changes_total"]
            port = kill_tracker(running[0])
            await asyncio.sleep(3.5)  # the nodes consider a tracker dead after 2.5 s
            assert links_of(overlay) == links
            running[0] = await asyncio.to_thread(
                start_tracker, f"tracker.port={port}", f"tracker.registry={broker.http}"
            )
            await soon(lambda: tracker_matches_overlay(asked, overlay), "the tracker does not know its nodes")
            lost = count_lost_links(links, links_of(overlay))
            assert lost <= 0.05 * sum(map(len, links.values())) / 2
            await join(overlay, "late")
            await overlay.linked()
            await flow.stop()
            await unconcerned.stop()
            await flow.assert_all_received(late={"late"})
        for name, sink in sinks.items():
            if name != "n01":
                await until(lambda: unconcerned.sent["n01"][-1] in sink.times)  # noqa: B023
                assert_complete(sink.ids, unconcerned.sent, who=name)
        assert await others.links(OTHER_STREAM) == others_links
        assert (await others.fetch_metrics())["changes_total"] == changes


async def register_streams(broker, running):
    """Assign each stream its own tracker in the registry, and wait until both trackers have read that."""
    update = REGISTRY_UPDATE.format(*(one.http for one in running))
    async with httpx.AsyncClient() as http:
        response = await http.post(f"{broker.http}/update", data={"update": update})
        assert response.is_success, response.text
        for one in running:
            for place, stream in enumerate((STREAM, OTHER_STREAM)):
                wanted = [running[place].http]
                await soon(lambda: has_trackers(http, one.http, stream, wanted))  # noqa: B023


async def has_trackers(http, url, stream, wanted):
    return (await http.get(f"{url}/streams/{stream}")).json()["trackers"] == wanted


async def test_nodes_fail_over_to_the_second_tracker_and_back_without_loss(monkeypatch):
    monkeypatch.setattr("triplewire.gates.relay.node.trackers._FAILBACK_INTERVAL_S", 3.0)
    async with (
        two_trackers() as running,
        LocalOverlay(*(one.http for one in running), **LONG_TIMEOUTS) as overlay,
        TrackerProbe(running[0].http) as first,
        TrackerProbe(running[1].http) as second,
    ):
        await overlay.grow(NODE_COUNT)
        assert await second.links() == {}
        async with PublishingFlow(overlay, "n00", "n03") as flow:
            links = links_of(overlay)
            port = kill_tracker(running[0])
            await join(overlay, "early")
            await soon(lambda: tracker_matches_overlay(second, overlay), "not all nodes are at the next tracker")
            # The new node was inserted into two links.
            assert count_lost_links(links, links_of(overlay)) <= 2
            await join(overlay, "late")
            await overlay.linked()
            links = links_of(overlay)
            running[0] = await asyncio.to_thread(start_tracker, f"tracker.port={port}")
            await soon(lambda: tracker_matches_overlay(first, overlay), "not all nodes came back")
            assert count_lost_links(links, links_of(overlay)) <= 0.05 * sum(map(len, links.values())) / 2
            await join(overlay, "again")
            await flow.stop()
            await flow.assert_all_received(late={"early", "late", "again"})


async def join(overlay, name):
    """Add a node, and wait until it has received an item."""
    await overlay.add(name)
    await until(lambda: overlay.sinks[name].ids, message=f"{name} has no item")


@pytest.mark.parametrize(
    ("relay_count", "node_count", "rounds"), [(3, 7, 2), pytest.param(6, 18, 6, marks=pytest.mark.soak)]
)
async def test_killed_relays_and_lossy_links_lose_no_event(relay_count, node_count, rounds):
    """Links lose one batch in a hundred. In each round, a relay and a node are killed and replaced."""
    async with AsyncExitStack() as stack:
        tracking = await asyncio.to_thread(start_tracker, "tracker.collect_s=0", "tracker.gone_s=2")
        stack.push_async_callback(asyncio.to_thread, tracking.stop)
        # The nodes have no capacity, so the tracker sends consumers to the relays
        overlay = await stack.enter_async_context(
            LocalOverlay(tracking.http, delayed=True, lost=0.01, capacity=0, **LONG_TIMEOUTS)
        )
        relays = await stack.enter_async_context(RelayProcesses(overlay))
        settings = [f"relay.{name}={value}" for name, value in LONG_TIMEOUTS.items()]
        first, *others = await asyncio.gather(*(relays.start(*settings) for _ in range(relay_count)))
        for number in range(node_count):
            await overlay.add(f"n{number:02d}")
        original_nodes = [*overlay.nodes]
        poster = await stack.enter_async_context(SteadyPublisher(relays.at(first), "poster"))
        for name in others:  # until each relay receives events
            async with RecordingConsumer(relays.at(name)) as reader:
                await until(lambda: reader.given)
        readers = [
            await stack.enter_async_context(
                RecordingConsumer(f"{tracking.http}/consume/{STREAM}", region=relays.region(name))
            )
            for name in (first, *others)
        ]
        await until(lambda: all(reader.given for reader in readers), message="a consumer has nothing")
        flow = await stack.enter_async_context(PublishingFlow(overlay, "n00", "n01", per_s=40.0))

        def has_consumer(name):
            return any(relays.at(name).startswith(reader.relay) for reader in readers if reader.relay)

        for number in range(rounds):
            await asyncio.sleep(1.0)  # items are published between the kills
            relays.running.pop(max(sorted(relays.running.keys() - {first}), key=has_consumer)).kill()
            await relays.start(*settings)
            await asyncio.sleep(1.0)
            await overlay.lose(original_nodes[2 + number])
            await join(overlay, f"m{number:02d}")
        await flow.stop()
        await poster.stop()

        await flow.assert_all_received(poster.sent, late=overlay.nodes.keys() - original_nodes)
        last_ids = [ids[-1] for ids in (flow.sent | poster.sent).values()]
        await until(lambda: all(last in reader.times for reader in readers for last in last_ids))
        for reader in readers:
            posted = {each for each in reader.ids if each.startswith("poster-")}
            assert_complete([each for each in reader.ids if each in posted], poster.sent, is_late=True)
            assert_complete([each for each in reader.ids if each not in posted], flow.sent)
            assert not reader.reported_gaps
        assert any(reader.reconnections for reader in readers)
