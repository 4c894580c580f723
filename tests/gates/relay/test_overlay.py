"""Tests of whole overlays: real nodes and a real tracker on one event loop, over real sockets, in simulated time."""

from __future__ import annotations

import asyncio

import pytest
from support.overlay import STREAM, LocalOverlay, items, tracker
from support.resilience import PublishingFlow, TrackerProbe, links_of, reachable_nodes
from support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("simulated_time")]


async def publish(overlay, name, events, together=3, apart_s=0.0):
    """Publish events at one node, `together` at a time."""
    await overlay.nodes[name].wait_until_allowed_to_publish(STREAM)
    for start in range(0, len(events), together):
        await overlay.nodes[name].publish_events(STREAM, events[start : start + together])
        await asyncio.sleep(apart_s)


async def assert_all_received(overlay, sent):
    """Wait until each node has all other nodes' events, and check that they came once each and in order."""
    ids = {name: [item.event_id for item in some] for name, some in sent.items()}
    for name in overlay.nodes:
        sink = overlay.sinks[name]
        others = [publisher for publisher in ids if publisher != name]
        expected_count = sum(len(ids[publisher]) for publisher in others)
        await until(
            lambda: len(sink.ids) >= expected_count,  # noqa: B023
            message=lambda: f"{name} of {expected_count}: {overlay.received()}, {overlay.sinks[name].gaps}",  # noqa: B023
        )
        for publisher in others:
            assert [each for each in sink.ids if each.startswith(publisher)] == ids[publisher]
        assert len(sink.ids) == expected_count
        assert not sink.gaps


def duplicates_per_event(overlay):
    """Return the mean number of duplicates that a node received for each event."""
    counted = [node.counters for node in overlay.nodes.values()]
    published = sum(one.published_items for one in counted)
    return sum(one.duplicate_items for one in counted) / published / len(counted)


async def test_every_node_gets_every_event_once_and_in_order():
    """With degree d and N nodes, each node also drops d - 2 + 2/N duplicates of an event."""
    async with tracker(improve_s=100.0) as url, LocalOverlay(url) as overlay:
        await overlay.grow(16)
        sent = {name: items(300, name) for name in ("n00", "n07")}
        await asyncio.gather(*(publish(overlay, name, some) for name, some in sent.items()))
        await assert_all_received(overlay, sent)
        assert set(overlay.degrees().values()) == {4}
        for name in sent:
            # A publisher sends one copy per link, whatever the size of the overlay.
            counted = overlay.nodes[name].counters
            assert counted.data_out == 4 * counted.published + 3 * counted.parcels
        await asyncio.sleep(1.0)  # the last duplicates arrive
        assert duplicates_per_event(overlay) == pytest.approx(2 + 2 / 16, abs=0.1)


async def test_killing_one_node_loses_no_event_at_the_others():
    async with tracker() as url, LocalOverlay(url) as overlay:
        await overlay.grow(16)
        some = items(300, "n00")
        publishing = asyncio.create_task(publish(overlay, "n00", some, apart_s=0.01))
        await until(lambda: len(overlay.sinks["n05"].ids) > 60)
        await overlay.lose("n09")
        await publishing
        await assert_all_received(overlay, {"n00": some})
        await overlay.linked()


async def test_lossy_links_and_killed_nodes_lose_no_event():
    async with tracker() as url, LocalOverlay(url, lost=0.01) as overlay:
        await overlay.grow(16)
        sent = {name: items(300, name) for name in ("n00", "n03")}
        publishing = [
            asyncio.create_task(publish(overlay, name, some, together=1, apart_s=0.006)) for name, some in sent.items()
        ]
        for name in ("n15", "n11"):
            await asyncio.sleep(0.5)
            await overlay.lose(name)
        await asyncio.gather(*publishing)
        await assert_all_received(overlay, sent)


async def test_events_are_recovered_when_a_third_of_all_sends_is_lost():
    async with tracker() as url, LocalOverlay(url, lost=0.35, gap_tries=15) as overlay:
        await overlay.grow(8)
        some = items(300, "n00")
        await publish(overlay, "n00", some, together=1, apart_s=0.002)
        await assert_all_received(overlay, {"n00": some})
        assert sum(node.counters.wants for node in overlay.nodes.values()) > 0
        assert sum(node.counters.resent for node in overlay.nodes.values()) > 0


async def test_dropped_last_event_is_recovered_without_any_later_event_being_published():
    async with tracker() as url, LocalOverlay(url) as overlay:
        await overlay.grow(5)
        some = items(20, "n00")
        await publish(overlay, "n00", some[:19])
        await until(lambda: len(overlay.sinks["n04"].ids) == 19)
        for name in ("n00", "n01", "n02", "n03"):
            overlay.networks[name].silent.add("n04")
        await publish(overlay, "n00", some[19:])
        await until(lambda: len(overlay.sinks["n03"].ids) == 20)
        for network in overlay.networks.values():
            network.silent.clear()
        await assert_all_received(overlay, {"n00": some})


async def test_new_and_returning_nodes_receive_recent_events():
    async with tracker() as url, LocalOverlay(url, on_demand=True, linger_s=0.2) as overlay:
        await overlay.grow(5)
        some = items(60, "n00")
        await publish(overlay, "n00", some[:20])
        await until(lambda: len(overlay.sinks["n04"].ids) == 20)
        overlay.nodes["n04"].set_consumer_count(STREAM, 0)
        await until(lambda: overlay.nodes["n04"].health()["members"] == 0)
        await overlay.add("late")
        await publish(overlay, "n00", some[20:40])
        overlay.nodes["n04"].set_consumer_count(STREAM, 1)
        await overlay.linked()
        await publish(overlay, "n00", some[40:])
        await assert_all_received(overlay, {"n00": some})


async def test_events_of_a_lone_publisher_reach_the_first_node_that_joins():
    async with tracker() as url, LocalOverlay(url) as overlay:
        await overlay.add("n00")
        some = items(30, "n00")
        await publish(overlay, "n00", some)
        await overlay.add("n01")
        await assert_all_received(overlay, {"n00": some})


async def test_all_nodes_end_up_with_the_same_events_after_the_publishing_node_is_killed():
    async with tracker(improve_s=0) as url, LocalOverlay(url, delayed=True) as overlay:
        await overlay.grow(8)
        some = items(300, "n00")
        await overlay.nodes["n00"].wait_until_allowed_to_publish(STREAM)
        for item in some:
            await overlay.nodes["n00"].publish_events(STREAM, [item])
            if overlay.received(["n01"])["n01"] > 50:
                break
        await overlay.lose("n00")
        await asyncio.sleep(10)  # longer than any node waits before it asks for missing items
        count = overlay.received()
        assert {*count.values()} == {count["n01"]}
        assert 50 < count["n01"] < 300
        wanted = [item.event_id for item in some[: count["n01"]]]
        assert all(overlay.sinks[name].ids == wanted for name in overlay.nodes)


@pytest.mark.parametrize(("node_count", "replacements"), [(12, 4), pytest.param(64, 32, marks=pytest.mark.soak)])
async def test_overlay_stays_connected_and_loses_no_event_while_nodes_are_replaced(node_count, replacements):
    """Nodes are killed or leave in turn. The overlay stays connected, regains its degree, and loses no event."""
    async with tracker() as url, LocalOverlay(url, delayed=True) as overlay, TrackerProbe(url) as asked:
        await overlay.grow(node_count)
        newcomers = [f"m{number:02d}" for number in range(replacements)]
        async with PublishingFlow(overlay, "n00", "n01", per_s=5.0) as flow:
            for number, newcomer in enumerate(newcomers):
                victim = f"n{number + 2:02d}"
                await (overlay.nodes.pop(victim).close() if number % 2 else overlay.lose(victim))
                assert reachable_nodes(links_of(overlay)) == overlay.nodes.keys()
                await overlay.linked()
                await overlay.add(newcomer)
                await overlay.linked()
        await flow.assert_all_received(late=newcomers)
        assert (await asked.fetch_metrics())["members"] == node_count
