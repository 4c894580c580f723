"""Trackers and relays run in processes of their own and are killed with SIGKILL. The surviving nodes lose no item."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import httpx
import pytest
from support.overlay import STREAM, Overlay, Recorder, until
from support.relay_readers import Poster, Reader
from support.relays import Relays
from support.resilience import Asked, Flow, check_whole, kill, links_lost, links_of, soon
from support.running import RunningBroker
from support.running_tracker import RunningTracker

pytestmark = pytest.mark.slow

NODES = 8
OTHER = "traffic"
# Timeouts of a node that a busy machine does not overrun
PATIENT = {"dial_s": 30.0, "silent_s": 30.0}
REGISTERED = """PREFIX tw: <urn:triplewire:> PREFIX dct: <http://purl.org/dc/terms/>
INSERT DATA {{ GRAPH <urn:triplewire:registry> {{
  <urn:s:1> dct:identifier "news" ; tw:mayPublish "*" ; tw:tracker (<{0}>) .
  <urn:s:2> dct:identifier "traffic" ; tw:mayPublish "*" ; tw:tracker (<{1}>) .
}} }}"""
# A new tracker waits for the nodes that others name. No living node is to count as silent on a busy machine.
SOON = ("tracker.heartbeat_s=1", "tracker.collect_s=1.5", "tracker.silent_s=30", "tracker.gone_s=30")


def a_tracker(*settings):
    # The exchanges of links for better ones are not what is looked at here
    every = ("tracker.improve_s=0", *SOON, *settings)
    return RunningTracker.start(*(part for setting in every for part in ("--set", setting)))


@asynccontextmanager
async def trackers(*settings):
    """Two of them; those that are alive at the end are ended."""
    running = await asyncio.gather(*(asyncio.to_thread(a_tracker, *settings) for _ in range(2)))
    try:
        yield running
    finally:
        await asyncio.gather(*(asyncio.to_thread(one.stop) for one in running))


@asynccontextmanager
async def a_broker():
    broker = await asyncio.to_thread(RunningBroker.start)
    try:
        yield broker
    finally:
        await asyncio.to_thread(broker.stop)


async def knows_all(asked, overlay):
    """The tracker has decided, and has the links that the nodes have."""
    return not await asked.is_collecting() and await asked.links() == links_of(overlay)


async def has_nodes(asked, stream, count):
    """The tracker has so many nodes in the stream, all of which have four neighbours."""
    return sorted(map(len, (await asked.links(stream)).values())) == [4] * count


async def has_nobody(asked, stream=STREAM):
    """The tracker has no node in the stream."""
    return not await asked.links(stream)


async def test_a_tracker_dies_and_an_empty_one_takes_its_place():
    """Nothing is lost without one, nor when one comes that knows nothing, and that one keeps the links.

    Two streams are at all nodes, with a tracker each by the registry: the other stream notices nothing.
    """
    async with (
        a_broker() as broker,
        trackers(f"tracker.registry={broker.http}") as running,
        Overlay(*(one.http for one in running), **PATIENT) as overlay,
        Asked(running[0].http) as asked,
        Asked(running[1].http) as others,
    ):
        await register(broker, running)
        await overlay.grow(NODES)
        sinks = {name: Recorder() for name in overlay.nodes}
        for name, node in overlay.nodes.items():
            node.carry(OTHER, sinks[name])
            node.follow(OTHER, 1)
        await soon(lambda: has_nodes(others, OTHER, NODES), what="the other stream's tracker")
        await soon(lambda: has_nodes(asked, STREAM, NODES), what="the stream's tracker")
        await soon(lambda: has_nobody(asked, OTHER))
        await soon(lambda: has_nobody(others, STREAM))
        async with Flow(overlay, "n00", "n03") as flow, Flow(overlay, "n01", stream=OTHER) as unconcerned:
            links, others_links = links_of(overlay), await others.links(OTHER)
            changes = (await others.figures())["changes_total"]
            port = kill(running[0])
            await asyncio.sleep(3.5)  # the nodes consider a tracker dead after 2.5 s
            assert links_of(overlay) == links
            running[0] = await asyncio.to_thread(
                a_tracker, f"tracker.port={port}", f"tracker.registry={broker.http}"
            )
            await soon(lambda: knows_all(asked, overlay), "the tracker does not know its nodes")
            lost = links_lost(links, links_of(overlay))
            assert lost <= 0.05 * sum(map(len, links.values())) / 2
            await join(overlay, "late")
            await overlay.linked()
            await flow.stop()
            await unconcerned.stop()
            await flow.all_have(late={"late"})
        for name, sink in sinks.items():
            if name != "n01":
                await until(lambda: unconcerned.sent["n01"][-1] in sink.times)  # noqa: B023
                check_whole(sink.ids, unconcerned.sent, who=name)
        assert await others.links(OTHER) == others_links
        assert (await others.figures())["changes_total"] == changes


async def register(broker, running):
    """Which tracker has which stream."""
    update = REGISTERED.format(*(one.http for one in running))
    async with httpx.AsyncClient(timeout=30) as http:
        answer = await http.post(f"{broker.http}/update", data={"update": update})
        assert answer.is_success, answer.text
        for one in running:
            for place, stream in enumerate((STREAM, OTHER)):
                wanted = [running[place].http]
                await soon(lambda: has_trackers(http, one.http, stream, wanted))  # noqa: B023


async def has_trackers(http, url, stream, wanted):
    return (await http.get(f"{url}/streams/{stream}")).json()["trackers"] == wanted


async def test_where_the_first_tracker_is_dead_the_next_one_lets_nodes_in(monkeypatch):
    """Nodes move to the second tracker, and back when the first one returns. Neither move costs an item or a link."""
    monkeypatch.setattr("triplewire.gates.relay.node.trackers._BACK_S", 3.0)
    async with (
        trackers() as running,
        Overlay(*(one.http for one in running), **PATIENT) as overlay,
        Asked(running[0].http) as first,
        Asked(running[1].http) as second,
    ):
        await overlay.grow(NODES)
        assert await second.links() == {}
        async with Flow(overlay, "n00", "n03") as flow:
            links = links_of(overlay)
            port = kill(running[0])
            await join(overlay, "early")
            await soon(lambda: knows_all(second, overlay), "not all nodes are at the next tracker")
            assert links_lost(links, links_of(overlay)) <= 2  # in which the newcomer took its place
            await join(overlay, "late")
            await overlay.linked()
            links = links_of(overlay)
            running[0] = await asyncio.to_thread(a_tracker, f"tracker.port={port}")
            await soon(lambda: knows_all(first, overlay), "not all nodes came back")
            assert links_lost(links, links_of(overlay)) <= 0.05 * sum(map(len, links.values())) / 2
            await join(overlay, "again")
            await flow.stop()
            await flow.all_have(late={"early", "late", "again"})


async def join(overlay, name):
    """Add a node, and wait until it has received an item."""
    await overlay.add(name)
    await until(lambda: overlay.sinks[name].ids, what=f"{name} has no item")


@pytest.mark.parametrize(
    ("relay_count", "node_count", "rounds"), [(3, 7, 2), pytest.param(6, 18, 6, marks=pytest.mark.soak)]
)
async def test_killed_relays_and_lossy_links_cost_no_item(relay_count, node_count, rounds):
    """Links lose one parcel in a hundred. In each round a relay and a node are killed and replaced."""
    async with AsyncExitStack() as stack:
        tracking = await asyncio.to_thread(a_tracker, "tracker.collect_s=0", "tracker.gone_s=2")
        stack.push_async_callback(asyncio.to_thread, tracking.stop)
        # The nodes have no capacity, so the tracker sends consumers to the relays
        overlay = await stack.enter_async_context(
            Overlay(tracking.http, delayed=True, lost=0.01, capacity=0, **PATIENT)
        )
        relays = await stack.enter_async_context(Relays(overlay))
        settings = [f"relay.{name}={value}" for name, value in PATIENT.items()]
        first, *others = await asyncio.gather(*(relays.start(*settings) for _ in range(relay_count)))
        for number in range(node_count):
            await overlay.add(f"n{number:02d}")
        original_nodes = [*overlay.nodes]
        poster = await stack.enter_async_context(Poster(relays.at(first), "poster"))
        for name in others:  # a relay joins the stream when its first consumer arrives
            async with Reader(relays.at(name)) as reader:
                await until(lambda: reader.given)
        readers = [
            await stack.enter_async_context(
                Reader(f"{tracking.http}/consume/{STREAM}", region=relays.region(name))
            )
            for name in (first, *others)
        ]
        await until(lambda: all(reader.given for reader in readers), what="a consumer has nothing")
        flow = await stack.enter_async_context(Flow(overlay, "n00", "n01", per_s=40.0))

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

        await flow.all_have(poster.sent, late=overlay.nodes.keys() - original_nodes)
        last_ids = [ids[-1] for ids in (flow.sent | poster.sent).values()]
        await until(lambda: all(last in reader.times for reader in readers for last in last_ids))
        for reader in readers:
            posted = {each for each in reader.ids if each.startswith("poster-")}
            check_whole([each for each in reader.ids if each in posted], poster.sent, is_late=True)
            check_whole([each for each in reader.ids if each not in posted], flow.sent)
            assert not reader.told
        assert any(reader.reconnections for reader in readers)
