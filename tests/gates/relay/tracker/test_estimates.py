"""Tests of computing and caching an overlay's delay estimates."""

from __future__ import annotations

import asyncio
import itertools
from collections import Counter
from dataclasses import replace

import pytest
from support.simulated_nodes import World

from triplewire.broker.errors import NotFound, Overloaded
from triplewire.gates.relay.overlays.paths import fastest, figures, way
from triplewire.gates.relay.tracker import estimates
from triplewire.gates.relay.tracker.estimates import Estimates


class ComputationCounter:
    """Counts the calls that compute statistics and routes."""

    def __init__(self, monkeypatch):
        self.figures = self.fastest = 0
        monkeypatch.setattr(estimates, "figures", self._figures)
        monkeypatch.setattr(estimates, "fastest", self._fastest)

    def _figures(self, *arguments):
        self.figures += 1
        return figures(*arguments)

    def _fastest(self, *arguments):
        self.fastest += 1
        return fastest(*arguments)


@pytest.fixture
def counting(monkeypatch):
    return ComputationCounter(monkeypatch)


def make_world(count=20):
    world = World()
    for number in range(count):
        world.join(f"n{number}", region=f"r{number % 3}")
    world.settle()
    return world, Estimates(world.tracking.overlays, world.config, lambda: world.now)


async def test_statistics_of_a_small_overlay_use_all_nodes():
    world, found = make_world()
    links = world.tracking.overlays.there("S").links()
    assert await found.figures("S") == figures(
        list(links), links.__getitem__, lambda a, b: links[a][b], world.config.hop_ms
    )


async def test_statistics_are_recomputed_only_when_stale(counting):
    world, found = make_world()
    for _ in range(5):
        await found.figures("S")
    world.join("new")
    await found.figures("S")
    assert counting.figures == 1
    world.now += world.config.figures_s
    await found.figures("S")
    assert counting.figures == 2
    world.now += world.config.figures_s
    await found.refresh()
    assert counting.figures == 2
    world.now += 12 * world.config.figures_s
    await found.refresh()
    assert counting.figures == 3


async def test_concurrent_requests_share_one_computation(counting):
    _, found = make_world()
    await asyncio.gather(
        *(found.figures("S") for _ in range(20)), *(found.routes("S", "n3") for _ in range(20))
    )
    assert (counting.figures, counting.fastest) == (1, 1)


async def test_routes_follow_the_links_and_are_none_for_an_unknown_node():
    world, found = make_world()
    routes = await found.routes("S", "n0")
    assert set(routes) == {f"n{number}" for number in range(20)}
    path = way(routes, "n9")
    assert (path[0], path[-1]) == ("n0", "n9")
    links = world.tracking.overlays.there("S").links()
    total = sum(links[a][b] + world.config.hop_ms for a, b in itertools.pairwise(path))
    assert routes["n9"].delay_ms == pytest.approx(total)
    assert await found.routes("S", "x") is None
    world.tracking.remove("n9", world.now)
    world.now += world.config.figures_s
    assert "n9" not in await found.routes("S", "n0")


async def test_route_cache_evicts_the_oldest_source(counting):
    _, found = make_world()
    for number in range(17):
        await found.routes("S", f"n{number}")
    await found.routes("S", "n16")
    assert counting.fastest == 17
    await found.routes("S", "n0")
    assert counting.fastest == 18


async def test_link_snapshot_is_shared_between_sources(monkeypatch):
    world, found = make_world()
    overlay = world.tracking.overlays.there("S")
    copies = []
    links = type(overlay).links
    monkeypatch.setattr(type(overlay), "links", lambda self: copies.append(1) or links(self))
    for number in range(20):
        await found.routes("S", f"n{number}")
    await found.routes("S", "nobody")
    assert len(copies) == 1
    world.join("new")
    assert "new" in await found.routes("S", "new")
    assert len(copies) == 2
    world.now += world.config.figures_s
    await found.routes("S", "n0")
    assert len(copies) == 3
    world.now += world.config.figures_s
    await found.refresh()
    assert not found._copies
    assert not found._routes


async def test_number_of_link_snapshots_is_bounded():
    world = World()
    world.join("a", *(f"S{number}" for number in range(9)))
    found = Estimates(world.tracking.overlays, world.config, lambda: world.now)
    for number in range(9):
        await found.routes(f"S{number}", "a")
    assert list(found._copies) == ["S5", "S6", "S7", "S8"]


async def test_too_many_waiting_requests_raise_overloaded():
    world, found = make_world()
    await found.figures("S")
    asked = [asyncio.ensure_future(found.routes("S", f"n{number % 20}")) for number in range(200)]
    await asyncio.sleep(0)
    assert (await found.figures("S")).pairs == 380
    answers = await asyncio.gather(*asked, return_exceptions=True)
    assert Counter(type(one) for one in answers) == {dict: 64, Overloaded: 136}
    assert await found.routes("S", "n3") is not None
    world.now += world.config.figures_s
    await found.refresh()


async def test_refresh_skips_a_stream_that_has_ended(monkeypatch):
    world, found = make_world()
    monkeypatch.setattr(world.tracking.overlays, "names", lambda: ["gone", "S"])
    await found.refresh()
    assert set(found._figures) == {"S"}


async def test_unknown_stream_raises_not_found_and_ended_streams_are_evicted():
    world, found = make_world(3)
    with pytest.raises(NotFound):
        await found.figures("T")
    with pytest.raises(NotFound):
        await found.routes("T", "n0")
    await found.refresh()
    for name in list(world.nodes):
        world.tracking.remove(name, world.now)
    await found.refresh()
    assert found._figures == {}


async def test_instructions_include_the_estimated_p99_delay():
    world, found = make_world()
    await found.refresh()
    p99_ms = (await found.figures("S")).p99_ms
    assert world.tracking.instructions("n0").streams["S"].p99_ms == round(p99_ms, 3) > 0


async def test_statistics_of_a_large_overlay_use_a_sample_of_sources():
    world, _ = make_world(80)
    found = Estimates(world.tracking.overlays, replace(world.config, figures_sources=4), lambda: world.now)
    assert (await found.figures("S")).pairs == 4 * 79


async def test_recreated_stream_gets_new_statistics():
    world, found = make_world(6)
    await found.figures("S")
    names = list(world.nodes)
    for name in names:
        world.tracking.remove(name, world.now)
        world.die(name)
    world.now += 2 * world.config.figures_s
    for name in names:
        world.join(name, region=name)
    overlay = world.tracking.overlays.there("S")
    await found.figures("S")
    assert overlay.p99_ms > 0


async def test_p99_delay_in_instructions_is_capped():
    """Otherwise a node that reports very slow links would make all nodes wait long for missing events."""
    world, found = make_world(6)
    world.nodes["n0"].rtt_ms = lambda _, __: 60_000.0
    for _ in range(2):
        for name in world.nodes:
            world.speak(name)
    assert (await found.figures("S")).p99_ms > 10_000
    assert world.tracking.overlays.there("S").p99_ms == 1000.0
