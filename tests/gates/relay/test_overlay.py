"""Whole overlays: real nodes and a real tracker on one event loop, over real sockets, in simulated time."""

from __future__ import annotations

import asyncio

import pytest
from support.overlay import STREAM, Overlay, items, tracker, until
from support.resilience import Asked, Flow, links_of, reached

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("simulated_time")]


async def publish(overlay, name, some, together=3, apart_s=0.0):
    """Publish at one node, so many items at a time."""
    await overlay.nodes[name].ready(STREAM)
    for start in range(0, len(some), together):
        await overlay.nodes[name].publish(STREAM, some[start : start + together])
        await asyncio.sleep(apart_s)


async def all_have(overlay, sent):
    """Each node has the items of all other nodes, each chain in order, each item once."""
    ids = {name: [item.event_id for item in some] for name, some in sent.items()}
    for name in overlay.nodes:
        sink = overlay.sinks[name]
        others = [one for one in ids if one != name]
        whole = sum(len(ids[one]) for one in others)
        await until(
            lambda: len(sink.ids) >= whole,  # noqa: B023
            what=lambda: f"{name} of {whole}: {overlay.received()}, {overlay.sinks[name].gaps}",  # noqa: B023
        )
        for one in others:
            assert [each for each in sink.ids if each.startswith(one)] == ids[one]
        assert len(sink.ids) == whole
        assert not sink.gaps


def duplicates(overlay):
    """Copies that were not needed, by item and node."""
    counted = [node.counted for node in overlay.nodes.values()]
    published = sum(one.published_items for one in counted)
    return sum(one.duplicate_items for one in counted) / published / len(counted)


async def test_each_item_is_everywhere_once_and_in_order():
    """Two publishers: nothing is missing, nothing comes twice; and each node drops d - 2 + 2/N copies of an item."""
    async with tracker(improve_s=100.0) as url, Overlay(url) as overlay:
        await overlay.grow(16)
        sent = {name: items(300, name) for name in ("n00", "n07")}
        await asyncio.gather(*(publish(overlay, name, some) for name, some in sent.items()))
        await all_have(overlay, sent)
        assert set(overlay.degrees().values()) == {4}
        for name in sent:
            # A publisher sends one copy for each link, however many nodes follow
            counted = overlay.nodes[name].counted
            assert counted.data_out == 4 * counted.published + 3 * counted.parcels
        await asyncio.sleep(1.0)  # the last duplicates arrive
        assert duplicates(overlay) == pytest.approx(2 + 2 / 16, abs=0.1)


async def test_one_is_killed_and_nobody_else_misses_anything():
    """While items are under way; and the others have four neighbours again soon after."""
    async with tracker() as url, Overlay(url) as overlay:
        await overlay.grow(16)
        some = items(300, "n00")
        publishing = asyncio.create_task(publish(overlay, "n00", some, apart_s=0.01))
        await until(lambda: len(overlay.sinks["n05"].ids) > 60)
        await overlay.lose("n09")
        await publishing
        await all_have(overlay, {"n00": some})
        await overlay.linked()


async def test_what_links_lose_is_filled_in():
    """One send in a hundred is lost, and two nodes are killed meanwhile: nobody misses an item."""
    async with tracker() as url, Overlay(url, lost=0.01) as overlay:
        await overlay.grow(16)
        sent = {name: items(300, name) for name in ("n00", "n03")}
        publishing = [
            asyncio.create_task(publish(overlay, name, some, together=1, apart_s=0.006))
            for name, some in sent.items()
        ]
        for name in ("n15", "n11"):
            await asyncio.sleep(0.5)
            await overlay.lose(name)
        await asyncio.gather(*publishing)
        await all_have(overlay, sent)


async def test_even_a_third_of_all_sends_may_be_lost():
    """Then copies of an item are missing at many nodes, and all of them are had from neighbours, who are asked again."""
    async with tracker() as url, Overlay(url, lost=0.35, gap_tries=15) as overlay:
        await overlay.grow(8)
        some = items(300, "n00")
        await publish(overlay, "n00", some, together=1, apart_s=0.002)
        await all_have(overlay, {"n00": some})
        assert sum(node.counted.wants for node in overlay.nodes.values()) > 0
        assert sum(node.counted.resent for node in overlay.nodes.values()) > 0


async def test_a_last_item_that_is_lost_comes_all_the_same():
    """Nothing follows it: neighbours say what they have when it has been quiet for a moment."""
    async with tracker() as url, Overlay(url) as overlay:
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
        await all_have(overlay, {"n00": some})


async def test_a_newcomer_has_what_was_published_just_before():
    """And one who was away for a while has what it missed, once and in order."""
    async with tracker() as url, Overlay(url, linger_s=0.2) as overlay:
        await overlay.grow(5)
        some = items(60, "n00")
        await publish(overlay, "n00", some[:20])
        await until(lambda: len(overlay.sinks["n04"].ids) == 20)
        overlay.nodes["n04"].follow(STREAM, 0)
        await until(lambda: overlay.nodes["n04"].health()["members"] == 0)
        await overlay.add("late")
        await publish(overlay, "n00", some[20:40])
        overlay.nodes["n04"].follow(STREAM, 1)
        await overlay.linked()
        await publish(overlay, "n00", some[40:])
        await all_have(overlay, {"n00": some})


async def test_a_lone_publisher_is_heard_by_who_comes_later():
    """There is no neighbour when it publishes: what it sent is kept for the first that comes."""
    async with tracker() as url, Overlay(url) as overlay:
        await overlay.add("n00")
        some = items(30, "n00")
        await publish(overlay, "n00", some)
        await overlay.add("n01")
        await all_have(overlay, {"n00": some})


async def test_the_publishers_own_node_may_be_killed():
    """In the middle of its items: what one of the others has, all of them have."""
    async with tracker(improve_s=0) as url, Overlay(url, delayed=True) as overlay:
        await overlay.grow(8)
        some = items(300, "n00")
        await overlay.nodes["n00"].ready(STREAM)
        for item in some:
            await overlay.nodes["n00"].publish(STREAM, [item])
            if overlay.received(["n01"])["n01"] > 50:
                break
        await overlay.lose("n00")
        await asyncio.sleep(10)  # longer than any node waits before it asks for missing items
        count = overlay.received()
        assert {*count.values()} == {count["n01"]}
        assert 50 < count["n01"] < 300
        wanted = [item.event_id for item in some[: count["n01"]]]
        assert all(overlay.sinks[name].ids == wanted for name in overlay.nodes)


@pytest.mark.parametrize(
    ("node_count", "replacements"), [(12, 4), pytest.param(64, 32, marks=pytest.mark.soak)]
)
async def test_overlay_recovers_while_nodes_are_replaced(node_count, replacements):
    """Nodes are killed or leave in turn. The overlay stays connected, regains its degree, and loses no item."""
    async with tracker() as url, Overlay(url, delayed=True) as overlay, Asked(url) as asked:
        await overlay.grow(node_count)
        newcomers = [f"m{number:02d}" for number in range(replacements)]
        async with Flow(overlay, "n00", "n01", per_s=5.0) as flow:
            for number, newcomer in enumerate(newcomers):
                victim = f"n{number + 2:02d}"
                await (overlay.nodes.pop(victim).close() if number % 2 else overlay.lose(victim))
                assert reached(links_of(overlay)) == overlay.nodes.keys()
                await overlay.linked()
                await overlay.add(newcomer)
                await overlay.linked()
        await flow.all_have(late=newcomers)
        assert (await asked.figures())["members"] == node_count
