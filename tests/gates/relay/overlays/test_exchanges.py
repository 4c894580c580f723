"""Tests of link exchanges, which are kept only if they shorten the paths."""

from __future__ import annotations

import math
import random

import pytest

from triplewire.gates.relay.overlays.exchanges import (
    MAX_FAILED_LINK_SWAP_PROPOSALS,
    LinkSwapBudget,
    _sum_shortest_path_delays_ms,
    try_link_swaps,
)
from triplewire.gates.relay.overlays.graph import OverlayGraph
from triplewire.gates.relay.overlays.paths import find_shortest_routes

RING = ["aA", "bB", "Ab", "Ba"]


def make_ring():
    """Return a ring of four nodes that crosses between two regions, lowercase and uppercase, at every link."""
    graph = OverlayGraph(2)
    for node in "abAB":
        graph.add_node(node)
    for a, b in RING:
        graph.add_link(a, b)
    graph.pop_nodes_with_new_neighbors()
    return graph


def delay_by_case(a, b):
    return 1.0 if a.isupper() == b.isupper() else 50.0


def links(graph):
    return {frozenset((a, b)) for a in graph.neighbors_by_node for b in graph.neighbors_by_node[a]}


@pytest.mark.parametrize("judges", [["a", "b", "A", "B"], ["a"]])
def test_link_swap_that_shortens_path_delays_is_kept(judges):
    graph = make_ring()
    improved = try_link_swaps(graph, delay_by_case, judges, lambda: ("a", "A", "b", "B"), hop_ms=0.5)
    assert links(graph) == {frozenset(pair) for pair in ("ab", "AB", "Ab", "Ba")}
    assert improved.nodes_with_new_neighbors == set("abAB")


def test_link_swap_that_does_not_shorten_path_delays_is_undone():
    graph = make_ring()
    improved = try_link_swaps(graph, lambda _a, _b: 1.0, graph.nodes, lambda: ("a", "A", "b", "B"), hop_ms=0.5)
    assert links(graph) == {frozenset(pair) for pair in RING}
    assert improved.nodes_with_new_neighbors == frozenset()


def test_link_swap_that_disconnects_the_graph_is_undone():
    graph = OverlayGraph(2)
    for node in "abcABC":
        graph.add_node(node)
    for pair in ("ab", "bc", "cA", "AB", "BC", "Ca"):
        graph.add_link(*pair)
    before = links(graph)
    try_link_swaps(graph, delay_by_case, ["a"], lambda: ("a", "C", "c", "A"), hop_ms=0.5)
    assert links(graph) == before


def test_link_swap_search_stops_after_repeatedly_finding_no_candidate():
    asked = []
    assert (
        try_link_swaps(
            make_ring(), delay_by_case, ["a"], lambda: asked.append(1), hop_ms=0.5, budget=LinkSwapBudget(9)
        ).attempt_count
        == 0
    )
    assert len(asked) == MAX_FAILED_LINK_SWAP_PROPOSALS
    proposed = iter([None, None, ("a", "A", "b", "B")])
    assert try_link_swaps(
        make_ring(), delay_by_case, ["a"], lambda: next(proposed), hop_ms=0.5, budget=LinkSwapBudget(9)
    ).nodes_with_new_neighbors


def make_cycle(count=8, degree=2):
    graph = OverlayGraph(degree)
    for number in range(count):
        graph.add_node(str(number))
    for number in range(count):
        graph.add_link(str(number), str((number + 1) % count))
    return graph


def count_attempts_and_searches(graph, judges, proposed, *most):
    proposals = iter(proposed)
    improved = try_link_swaps(
        graph,
        lambda _a, _b: 1.0,
        judges,
        lambda: next(proposals, None),
        hop_ms=0.5,
        budget=LinkSwapBudget(*most),
    )
    return improved.attempt_count, improved.shortest_path_search_count


def test_link_swap_attempts_after_the_first_run_only_four_shortest_path_searches_each():
    turned = ("0", "1", "4", "5")  # This gives the same ring again, so nothing gets faster.
    assert count_attempts_and_searches(make_cycle(), [str(number) for number in range(8)], 3 * [turned], 9) == (
        3,
        8 + 8 + 2 * 4,
    )
    # The four nodes are not sources here, so they also need a search before the exchange.
    assert count_attempts_and_searches(make_cycle(), ["2", "6"], 3 * [turned], 9) == (
        3,
        2 + 4 + 4 + 2 + 2 * 4,
    )


def test_link_swapping_stops_at_its_search_budget_but_makes_at_least_one_attempt():
    turned = 9 * [("0", "1", "4", "5")]
    nodes = [str(number) for number in range(8)]
    assert count_attempts_and_searches(make_cycle(), nodes, turned, 9, 1) == (1, 16)
    assert count_attempts_and_searches(make_cycle(), nodes, turned, 9, 17) == (2, 20)
    assert count_attempts_and_searches(make_cycle(), nodes, turned, 1) == (1, 16)


def test_link_swapping_stops_after_the_first_successful_swap():
    asked = []

    def propose():
        asked.append(1)
        return ("a", "A", "b", "B")

    assert (
        try_link_swaps(make_ring(), delay_by_case, ["a"], propose, hop_ms=0.5, budget=LinkSwapBudget(9)).attempt_count
        == 1
    )
    assert asked == [1]


def test_total_path_delay_from_a_node_equals_the_sum_over_its_shortest_routes():
    rng = random.Random(1)
    graph = make_cycle(20, degree=4)
    for number in range(0, 20, 3):
        graph.add_link(str(number), str((number + 9) % 20))
    ms = {frozenset((a, b)): rng.uniform(1, 50) for a in graph.neighbors_by_node for b in graph.neighbors_by_node[a]}
    links = {a: [(b, ms[frozenset((a, b))]) for b in graph.neighbors_by_node[a]] for a in graph.neighbors_by_node}
    for source in graph.nodes:
        routes = find_shortest_routes(graph.neighbors_by_node.__getitem__, lambda a, b: ms[frozenset((a, b))], source)
        assert _sum_shortest_path_delays_ms(links, source) == pytest.approx(
            sum(route.delay_ms for route in routes.values())
        )
    assert _sum_shortest_path_delays_ms(links | {"far": []}, "0") == math.inf
