"""Tests of the overlay graph: free slots, change tracking and connected components."""

from __future__ import annotations

from itertools import pairwise

from hypothesis import given
from hypothesis import strategies as st

from triplewire.gates.relay.overlays.graph import OverlayGraph

names = st.sampled_from("abcdefgh")


def make_graph(*links, degree=4):
    graph = OverlayGraph(degree)
    for link in links:
        for node in link:
            if node not in graph.neighbors_by_node:
                graph.add_node(node)
        if len(link) == 2:
            graph.add_link(*link)
    return graph


def test_node_is_listed_as_below_max_degree_only_while_it_has_room_for_a_neighbor():
    graph = make_graph("ab", "ac", degree=2)
    assert graph.count_missing_neighbors("a") == 0
    assert list(graph.nodes_below_max_degree) == ["b", "c"]
    graph.remove_link("a", "b")
    assert list(graph.nodes_below_max_degree) == ["b", "c", "a"]


def test_changed_nodes_are_reported_once_and_only_for_net_changes():
    graph = make_graph("ab", "cd", "x")
    graph.pop_nodes_with_new_neighbors()
    graph.swap_link_ends("a", "b", "c", "d")
    graph.add_link("x", "a")
    graph.remove_link("x", "a")
    assert graph.remove_node("x") == []
    assert graph.pop_nodes_with_new_neighbors() == set("abcd")
    assert graph.pop_nodes_with_new_neighbors() == frozenset()

    graph.swap_link_ends("a", "c", "b", "d")
    graph.swap_link_ends("a", "b", "c", "d")
    assert graph.pop_nodes_with_new_neighbors() == frozenset()


def test_removing_a_node_removes_its_links():
    graph = make_graph("ab", "ac", "d")
    assert graph.remove_node("a") == ["b", "c"]
    assert graph.nodes == ["d", "b", "c"]
    assert graph.neighbors_by_node == {"b": [], "c": [], "d": []}
    graph.remove_node("d")
    assert graph.nodes == ["c", "b"]


def test_nodes_whose_links_differ_from_their_reported_neighbors_count_as_changed():
    graph = make_graph("ab", "cd")
    graph.set_previous_neighbors({"a": ["b"], "c": ["x"]})
    assert graph.pop_nodes_with_new_neighbors() == set("bcd")


def test_component_search_stops_once_a_small_component_is_complete():
    chain = [f"{at:03}" for at in range(300)]
    graph = make_graph(("x", "y"), *pairwise(chain))
    small, large = graph.find_connected_components(["x", "000"])
    assert small == ["x", "y"]
    assert len(large) < 10


@given(st.lists(st.tuples(names, names)), st.lists(names, unique=True))
def test_components_agree_with_a_plain_breadth_first_search(links, roots):
    graph = OverlayGraph(8)
    for name in "abcdefgh":
        graph.add_node(name)
    for a, b in links:
        if a != b and b not in graph.neighbors_by_node[a]:
            graph.add_link(a, b)
    expected = {}
    for root in roots:
        reached = [root]
        for node in reached:
            reached += [peer for peer in graph.neighbors_by_node[node] if peer not in reached]
        expected[root] = frozenset(reached) & set(roots)

    parts = graph.find_connected_components(roots)
    assert {frozenset(part) & set(roots) for part in parts} == set(expected.values())
    assert sum(len(part) for part in parts) == len({node for part in parts for node in part})
