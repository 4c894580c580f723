"""Tests of computing and caching an overlay's delay estimates."""

from __future__ import annotations

import asyncio
import itertools
from collections import Counter
from dataclasses import replace

import pytest
from support.simulated_nodes import TrackerSimulation

from triplewire.broker.errors import NotFound, Overloaded
from triplewire.gates.relay.overlays.paths import (
    compute_delay_statistics,
    find_shortest_routes,
    reconstruct_path,
)
from triplewire.gates.relay.tracker import estimates
from triplewire.gates.relay.tracker.estimates import LatencyEstimates


class ComputationCounter:
    """Counts the calls that compute statistics and routes."""

    def __init__(self, monkeypatch):
        self.figures = self.fastest = 0
        monkeypatch.setattr(estimates, "compute_delay_statistics", self._figures)
        monkeypatch.setattr(estimates, "find_shortest_routes", self._fastest)

    def _figures(self, *arguments):
        self.figures += 1
        return compute_delay_statistics(*arguments)

    def _fastest(self, *arguments):
        self.fastest += 1
        return find_shortest_routes(*arguments)


@pytest.fixture
def counting(monkeypatch):
    return ComputationCounter(monkeypatch)


def make_world(count=20):
    world = TrackerSimulation()
    for number in range(count):
        world.join(f"n{number}", region=f"r{number % 3}")
    world.settle()
    return world, LatencyEstimates(world.tracking.overlay_manager, world.config, lambda: world.now)


async def test_delay_statistics_of_a_small_overlay_are_computed_from_all_nodes():
    world, found = make_world()
    links = world.tracking.overlay_manager.get_overlay_or_raise("S").get_link_delays()
    assert await found.get_statistics("S") == compute_delay_statistics(
        list(links), links.__getitem__, lambda a, b: links[a][b], world.config.hop_ms
    )


async def test_statistics_are_recomputed_only_when_stale(counting):
    world, found = make_world()
    for _ in range(5):
        await found.get_statistics("S")
    world.join("new")
    await found.get_statistics("S")
    assert counting.figures == 1
    world.now += world.config.estimate_interval_s
    await found.get_statistics("S")
    assert counting.figures == 2
    world.now += world.config.estimate_interval_s
    await found.refresh()
    assert counting.figures == 2
    world.now += 12 * world.config.estimate_interval_s
    await found.refresh()
    assert counting.figures == 3


async def test_concurrent_requests_share_one_computation(counting):
    _, found = make_world()
    await asyncio.gather(
        *(found.get_statistics("S") for _ in range(20)),
        *(found.get_shortest_routes("S", "n3") for _ in range(20)),
    )
    assert (counting.figures, counting.fastest) == (1, 1)


async def test_routes_follow_the_links_and_are_none_for_an_unknown_node():
    world, found = make_world()
    routes = await found.get_shortest_routes("S", "n0")
    assert set(routes) == {f"n{number}" for number in range(20)}
    path = reconstruct_path(routes, "n9")
    assert (path[0], path[-1]) == ("n0", "n9")
    links = world.tracking.overlay_manager.get_overlay_or_raise("S").get_link_delays()
    total = sum(links[a][b] + world.config.hop_ms for a, b in itertools.pairwise(path))
    assert routes["n9"].delay_ms == pytest.approx(total)
    assert await found.get_shortest_routes("S", "x") is None
    world.tracking.remove_node("n9", world.now)
    world.now += world.config.estimate_interval_s
    assert "n9" not in await found.get_shortest_routes("S", "n0")


async def test_route_cache_evicts_the_oldest_source(counting):
    _, found = make_world()
    for number in range(17):
        await found.get_shortest_routes("S", f"n{number}")
    await found.get_shortest_routes("S", "n16")
    assert counting.fastest == 17
    await found.get_shortest_routes("S", "n0")
    assert counting.fastest == 18


async def test_route_queries_from_different_nodes_reuse_one_snapshot_of_the_link_delays(monkeypatch):
    world, found = make_world()
    overlay = world.tracking.overlay_manager.get_overlay_or_raise("S")
    copies = []
    links = type(overlay).get_link_delays
    monkeypatch.setattr(type(overlay), "get_link_delays", lambda self: copies.append(1) or links(self))
    for number in range(20):
        await found.get_shortest_routes("S", f"n{number}")
    await found.get_shortest_routes("S", "nobody")
    assert len(copies) == 1
    world.join("new")
    assert "new" in await found.get_shortest_routes("S", "new")
    assert len(copies) == 2
    world.now += world.config.estimate_interval_s
    await found.get_shortest_routes("S", "n0")
    assert len(copies) == 3
    world.now += world.config.estimate_interval_s
    await found.refresh()
    assert not found._link_delay_snapshots_by_stream
    assert not found._route_cache


async def test_link_delay_snapshots_are_kept_only_for_the_four_most_recent_streams():
    world = TrackerSimulation()
    world.join("a", *(f"S{number}" for number in range(9)))
    found = LatencyEstimates(world.tracking.overlay_manager, world.config, lambda: world.now)
    for number in range(9):
        await found.get_shortest_routes(f"S{number}", "a")
    assert list(found._link_delay_snapshots_by_stream) == ["S5", "S6", "S7", "S8"]


async def test_too_many_waiting_requests_raise_overloaded():
    world, found = make_world()
    await found.get_statistics("S")
    asked = [asyncio.ensure_future(found.get_shortest_routes("S", f"n{number % 20}")) for number in range(200)]
    await asyncio.sleep(0)
    assert (await found.get_statistics("S")).pairs == 380
    answers = await asyncio.gather(*asked, return_exceptions=True)
    counts = Counter(type(answer) for answer in answers)
    assert counts.keys() == {dict, Overloaded}
    assert counts[dict] >= 64  # a computation can end before the last request arrives
    assert await found.get_shortest_routes("S", "n3") is not None
    world.now += world.config.estimate_interval_s
    await found.refresh()


async def test_refresh_skips_a_stream_that_has_ended(monkeypatch):
    world, found = make_world()
    monkeypatch.setattr(world.tracking.overlay_manager, "list_streams", lambda: ["gone", "S"])
    await found.refresh()
    assert set(found._statistics_cache) == {"S"}


async def test_unknown_stream_raises_not_found_and_ended_streams_are_evicted():
    world, found = make_world(3)
    with pytest.raises(NotFound):
        await found.get_statistics("T")
    with pytest.raises(NotFound):
        await found.get_shortest_routes("T", "n0")
    await found.refresh()
    for name in list(world.nodes):
        world.tracking.remove_node(name, world.now)
    await found.refresh()
    assert found._statistics_cache == {}


async def test_instructions_include_the_estimated_p99_delay():
    world, found = make_world()
    await found.refresh()
    p99_ms = (await found.get_statistics("S")).p99_ms
    assert world.tracking.get_instructions_for_node("n0").streams["S"].p99_ms == round(p99_ms, 3) > 0


async def test_delay_statistics_of_a_large_overlay_are_computed_from_a_sample_of_nodes():
    world, _ = make_world(80)
    found = LatencyEstimates(
        world.tracking.overlay_manager, replace(world.config, estimate_sources=4), lambda: world.now
    )
    assert (await found.get_statistics("S")).pairs == 4 * 79


async def test_recreated_stream_gets_new_statistics():
    world, found = make_world(6)
    await found.get_statistics("S")
    names = list(world.nodes)
    for name in names:
        world.tracking.remove_node(name, world.now)
        world.die(name)
    world.now += 2 * world.config.estimate_interval_s
    for name in names:
        world.join(name, region=name)
    overlay = world.tracking.overlay_manager.get_overlay_or_raise("S")
    await found.get_statistics("S")
    assert overlay.delivery_delay_p99_ms > 0


async def test_p99_delay_in_instructions_is_capped():
    """Otherwise a node that reports very slow links would make all nodes wait long for missing events."""
    world, found = make_world(6)
    world.nodes["n0"].rtt_ms = lambda _, __: 60_000.0
    for _ in range(2):
        for name in world.nodes:
            world.speak(name)
    assert (await found.get_statistics("S")).p99_ms > 10_000
    assert world.tracking.overlay_manager.get_overlay_or_raise("S").delivery_delay_p99_ms == 1000.0
