"""Simulations of overlay quality with up to 2,048 nodes, using delays that were measured between 16 regions."""

from __future__ import annotations

import random
from functools import cache

import pytest
from support.overlay_simulation import AwsRegionModel, build_overlay, largest_component_size, simulate_flood

from triplewire.gates.relay.overlays.paths import quantile

pytestmark = pytest.mark.slow

LARGE_NODE_COUNT = 2048


@cache
def large_overlay():
    return build_overlay(AwsRegionModel(LARGE_NODE_COUNT, seed=5), choice="detour", seed=5)


def mean(values):
    return sum(values) / len(values)


def test_large_overlay_is_nearly_as_fast_as_unicast():
    """The tracker knows only region labels. Each node has four links, and forwarding takes 0.5 ms."""
    measured = large_overlay().measured(sources=128)

    assert measured.mean_ms <= 75
    assert measured.p99_ms <= 170
    assert measured.mean_ms <= 1.12 * mean(large_overlay().world.unicast_ms())


def test_spread_of_node_delays_is_close_to_that_of_unicast():
    means, unicast = large_overlay().measured(sources=128).means_ms, large_overlay().world.unicast_means_ms()
    spread = quantile(means, 0.95) / quantile(means, 0.05)
    assert spread <= 1.1 * quantile(unicast, 0.95) / quantile(unicast, 0.05)


@pytest.mark.parametrize(("count", "tries", "rdp"), [(16, 160, 1.2), (64, 192, 1.12)])
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.soak) for seed in (1, 2))])
def test_link_swaps_bring_the_delays_of_a_small_overlay_close_to_direct_connections(count, tries, rdp, seed):
    world = AwsRegionModel(count, seed=seed)
    tracker = build_overlay(world, knows="reports", seed=seed)
    tracker.improve(tries)
    measured, unicast = tracker.measured(), world.unicast_ms()
    assert measured.mean_ms <= rdp * mean(unicast)
    assert measured.p99_ms <= 1.15 * quantile(unicast, 0.99)


@pytest.mark.parametrize("choice", ["detour", "uniform"])
def test_estimated_mean_and_p99_delays_are_within_five_percent_of_simulated_flooding(choice):
    """The tracker only knows half round trips, while true delays differ by direction."""
    tracker = build_overlay(AwsRegionModel(128, seed=2), knows="reports", choice=choice)
    estimate, neighbours, true = tracker.estimate(), tracker.neighbours(), []
    for source in tracker.world.nodes:
        arrived, _ = simulate_flood(neighbours, tracker.world.one_way_ms, source)
        true += [at for node, at in arrived.items() if node != source]

    assert estimate.mean_ms == pytest.approx(mean(true), rel=0.035)
    assert estimate.p99_ms == pytest.approx(quantile(sorted(true), 0.99), rel=0.05)


def test_overlay_stays_almost_fully_connected_after_losing_a_fifth_of_its_nodes_or_a_region():
    tracker, rng = large_overlay(), random.Random(1)
    nodes, neighbours = tracker.world.nodes, tracker.neighbours()
    alive = rng.sample(nodes, len(nodes) * 4 // 5)
    assert largest_component_size(alive, neighbours) >= 0.997 * len(alive)
    for gone in ("us-east-1", "sa-east-1", "ap-south-1"):
        alive = [node for node in nodes if tracker.world.region(node) != gone]
        assert largest_component_size(alive, neighbours) >= 0.995 * len(alive)


def test_overlay_stays_connected_and_fast_under_churn():
    world, rng = AwsRegionModel(256, seed=3), random.Random(3)
    tracker = build_overlay(world, knows="reports", seed=3)
    before, after = tracker.measured().mean_ms, []
    for number in range(4 * 256):
        gone = rng.choice(world.nodes)
        world.replace_node(f"new-{number}", gone)
        assert tracker.leave(gone) <= 6
        assert largest_component_size(tracker.topology, tracker.topology.get_neighbors) == 255
        assert all(len(tracker.topology.get_neighbors(node)) == 4 for node in tracker.topology)
        assert tracker.join(f"new-{number}") == 5
        if number % 256 == 255:
            after.append(tracker.measured().mean_ms)
    assert mean(after) <= 1.05 * before


def test_honest_nodes_get_nearly_all_events_when_a_fifth_does_not_forward():
    missed = total = 0
    for seed in range(5):
        world, rng = AwsRegionModel(64, seed=seed), random.Random(seed)
        tracker = build_overlay(world, knows="reports", seed=seed)
        tracker.improve(64)
        silent = frozenset(rng.sample(world.nodes, 13))
        for source in world.nodes:
            if source not in silent:
                arrived, _ = simulate_flood(tracker.neighbours(), world.one_way_ms, source, silent=silent)
                missed += sum(node not in arrived for node in world.nodes if node not in silent)
                total += 51
    assert missed <= 0.01 * total
