"""Tests of shortest routes, compared with Bellman-Ford, and of the delay statistics."""

from __future__ import annotations

import math
import random
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.gates.relay.overlays.paths import (
    DelayStatistics,
    ShortestRoute,
    compute_delay_statistics,
    count_hops,
    find_shortest_routes,
    quantile,
    reconstruct_path,
)

LINE = {"a": ["b"], "b": ["a", "c"], "c": ["b"], "lone": []}


def unit_delay(here, there):
    return 1.0


def bellman_ford(links, source, hop_ms):
    """Return the shortest delays from `source`, by relaxing every link once for each node."""
    delays = {source: 0.0}
    for _ in links:
        for node, peers in links.items():
            for peer, weight in peers.items():
                if node in delays:
                    delays[peer] = min(delays.get(peer, math.inf), delays[node] + weight + hop_ms)
    return delays


@st.composite
def graphs(draw):
    names = [str(number) for number in range(draw(st.integers(1, 9)))]
    weights = st.floats(0, 100, allow_nan=False)
    return {a: {b: draw(weights) for b in names if a != b and draw(st.booleans())} for a in names}


@given(graphs(), st.sampled_from([0.0, 0.5, 20.0]))
def test_routes_agree_with_bellman_ford_and_follow_real_links(links, hop_ms):
    routes = find_shortest_routes(links.__getitem__, lambda a, b: links[a][b], "0", hop_ms)
    expected = bellman_ford(links, "0", hop_ms)

    assert {node: route.delay_ms for node, route in routes.items()} == pytest.approx(expected)
    for node, route in routes.items():
        nodes = reconstruct_path(routes, node)
        assert nodes[0] == "0" and nodes[-1] == node
        taken = sum(links[a][b] + hop_ms for a, b in pairwise(nodes))
        assert taken == pytest.approx(route.delay_ms)
    assert [route.delay_ms for route in routes.values()] == sorted(expected.values())


def test_shortest_route_uses_the_link_delay_for_its_direction_of_travel():
    delays = {("a", "b"): 1.0, ("b", "a"): 5.0}
    there = find_shortest_routes(lambda node: "ab".replace(node, ""), lambda a, b: delays[a, b], "a")
    back = find_shortest_routes(lambda node: "ab".replace(node, ""), lambda a, b: delays[a, b], "b")

    assert there == {"a": ShortestRoute(0.0, ""), "b": ShortestRoute(1.0, "a")}
    assert back["a"].delay_ms == 5.0


def test_unreachable_node_has_no_route():
    routes = find_shortest_routes(LINE.__getitem__, unit_delay, "a", 0.5)

    assert "lone" not in routes
    assert reconstruct_path(routes, "lone") == []
    assert reconstruct_path(routes, "c") == ["a", "b", "c"]
    assert count_hops(LINE.__getitem__, "a") == {"a": 0, "b": 1, "c": 2}


def test_delay_statistics_count_each_connected_node_pair_in_both_directions():
    """Four pairs are one link apart and two are two apart. A link takes 1 ms, and forwarding 0.5 ms."""
    found = compute_delay_statistics(list(LINE), LINE.__getitem__, unit_delay, 0.5)

    assert found == DelayStatistics(mean_ms=2.0, p50_ms=1.5, p99_ms=3.0, most_ms=3.0, diameter_hops=2, pairs=6)


@pytest.mark.parametrize("nodes", [[], ["lone"]])
def test_delay_statistics_are_zero_for_fewer_than_two_nodes(nodes):
    assert compute_delay_statistics(nodes, LINE.__getitem__, unit_delay) == DelayStatistics(0.0, 0.0, 0.0, 0.0, 0, 0)


def test_sampled_statistics_are_reproducible_and_close_to_the_full_ones():
    rng = random.Random(1)
    ring = {str(at): {str((at + by) % 60): rng.uniform(1, 9) for by in (-7, -1, 1, 7)} for at in range(60)}

    def weight(a, b):
        return ring[a][b]

    every = compute_delay_statistics(list(ring), ring.__getitem__, weight)
    some = compute_delay_statistics(list(ring), ring.__getitem__, weight, source_count=20, seed=3)
    assert every.pairs == 60 * 59
    assert some.pairs == 20 * 59
    assert some == compute_delay_statistics(list(ring), ring.__getitem__, weight, source_count=20, seed=3)
    assert some.mean_ms == pytest.approx(every.mean_ms, rel=0.05)
    assert every == compute_delay_statistics(list(ring), ring.__getitem__, weight, source_count=60)


@given(st.lists(st.integers(0, 99), min_size=1), st.sampled_from([0.0, 0.01, 0.5, 0.99, 1.0]))
def test_quantile_matches_its_definition(values, share):
    ordered = sorted(values)
    expected = next(v for v in ordered if sum(o <= v for o in ordered) >= share * len(ordered) - 1e-9)
    assert quantile(ordered, share) == expected
