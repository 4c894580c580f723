"""Tests of the topology: joins, leaves, restarts, blocked pairs and link exchanges."""

from __future__ import annotations

import os
import random
import subprocess
import sys
from collections import Counter
from itertools import combinations

import pytest
from support.examples import slow_after
from support.overlay_simulation import AwsRegionModel, build_overlay, largest_component_size

from triplewire.gates.relay.overlays.exchanges import LinkSwapBudget
from triplewire.gates.relay.overlays.topology import MAX_BLOCKED_PEERS_PER_NODE, OverlayTopology


def uniform_delay(here, there):
    """Return the same delay for all pairs."""
    return 70.0


def delay_by_region(here, there):
    """Return the delay between two nodes whose names start with their region."""
    return 0.1 if here[0] == there[0] else 70.0


def make_topology(count, between=uniform_delay, **options):
    topology = OverlayTopology(between, **options)
    for number in range(count):
        topology.add_node(f"n{number}")
    return topology


def links_of(topology):
    return {frozenset((a, b)) for a in topology for b in topology.get_neighbors(a)}


def check_invariants(topology, degree=4):
    """Check that the graph is simple, connected and symmetric, and that all possible slots are filled."""
    count = len(topology)
    for node in topology:
        peers = topology.get_neighbors(node)
        assert node not in peers
        assert all(node in topology.get_neighbors(peer) for peer in peers)
        assert len(peers) <= degree
    free = sum(min(degree, count - 1) - len(topology.get_neighbors(node)) for node in topology)
    assert free == (0 if count <= degree else count * degree % 2)
    assert largest_component_size(topology, topology.get_neighbors) == count


def has_perfect_matching(nodes, linked):
    """Return whether the nodes can all be paired without using a pair that is already linked."""
    if not nodes:
        return True
    first, *others = nodes
    return any(
        frozenset((first, other)) not in linked and has_perfect_matching([n for n in others if n != other], linked)
        for other in others
    )


@pytest.mark.parametrize("count", range(6))
def test_small_overlay_is_a_complete_graph(count):
    topology = make_topology(count)
    assert len(topology) == count
    assert links_of(topology) == {frozenset(pair) for pair in combinations(topology, 2)}


@pytest.mark.quick_cases(4)
@pytest.mark.parametrize("degree", [2, 3, 4, 5, 6, 7])
@pytest.mark.parametrize("choice", ["detour", "uniform"])
def test_nodes_keep_their_full_number_of_neighbors_while_others_join_and_leave(degree, choice):
    rng = random.Random(degree)
    topology = OverlayTopology(delay_by_region, degree=degree, choice=choice, seed=7)
    names = [f"{rng.choice('abc')}{number}" for number in range(60)]
    for name in names[:40]:
        topology.add_node(name)
        check_invariants(topology, degree)
    for name in names[40:]:
        topology.remove_node(rng.choice(list(topology)))
        check_invariants(topology, degree)
        topology.add_node(name)
        check_invariants(topology, degree)
    while len(topology):
        topology.remove_node(rng.choice(list(topology)))
        check_invariants(topology, degree)


@pytest.mark.parametrize("choice", ["detour", "uniform"])
@pytest.mark.slow
def test_join_or_leave_in_a_large_overlay_changes_few_nodes(choice):
    world = AwsRegionModel(2048)
    tracker = build_overlay(world, choice=choice)

    topology, rng = tracker.topology, random.Random(2)
    change_size_counts = Counter()
    for number in range(500):
        gone = rng.choice(world.nodes)
        peers = topology.get_neighbors(gone)
        linked = links_of_among(topology, peers)
        world.replace_node(f"new-{number}", gone)
        changed = tracker.leave(gone)
        assert changed == 4 or not has_perfect_matching(sorted(peers), linked)
        assert changed <= 8
        change_size_counts[changed] += 1
        assert tracker.join(f"new-{number}") == 5
    assert change_size_counts[4] >= 480
    check_invariants(topology)


def links_of_among(topology, nodes):
    return {frozenset((a, b)) for a in nodes for b in topology.get_neighbors(a) & nodes}


def test_join_and_leave_return_exactly_the_changed_nodes():
    topology = make_topology(30)
    before = {node: topology.get_neighbors(node) for node in topology}
    changed = topology.add_node("new")
    assert changed == {"new"} | {node for node in before if topology.get_neighbors(node) != before[node]}
    assert topology.add_node("new") == frozenset()

    before = {node: topology.get_neighbors(node) for node in topology}
    changed = topology.remove_node("new")
    assert changed == {node for node in topology if topology.get_neighbors(node) != before[node]}
    assert topology.remove_node("new") == frozenset()
    assert topology.get_neighbors("new") == frozenset()


def test_first_node_is_reported_as_changed():
    topology = OverlayTopology(uniform_delay)
    assert topology.add_node("first") == {"first"}
    assert topology.remove_node("first") == frozenset()


PROGRAM = """
from triplewire.gates.relay.overlays.exchanges import LinkSwapBudget
from triplewire.gates.relay.overlays.topology import OverlayTopology
t = OverlayTopology(lambda a, b: 0.1 if a[0] == b[0] else 70.0, seed=5)
for n in range(60):
    t.add_node(f"{'abcde'[n % 5]}{n}")
for n in range(0, 60, 7):
    t.remove_node(f"{'abcde'[n % 5]}{n}")
t.forbid_link("b1", sorted(t.get_neighbors("b1"))[0])
t.add_node_with_reported_links("x", ["b1", "c2"])
t.add_node_with_reported_links("y", ["x", "d3"])
t.repair_links()
t.swap_links_to_reduce_delay(budget=LinkSwapBudget(20))
print([(n, sorted(t.get_neighbors(n))) for n in t])
"""


def test_same_seed_builds_the_same_overlay_under_any_hash_seed():
    answers = {
        subprocess.run(
            [sys.executable, "-c", PROGRAM],
            env=os.environ | {"PYTHONHASHSEED": seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed in ("1", "2", "3")
    }
    assert len(answers) == 1
    assert len(answers.pop()) > 1000


def test_different_seeds_build_different_overlays():
    assert links_of(make_topology(30, seed=1)) != links_of(make_topology(30, seed=2))


@pytest.mark.slow
def test_uniform_choice_links_all_pairs_equally_often():
    """In 600 overlays of 12 nodes, each pair is linked 4/11 of the time, within five standard deviations."""
    runs = 600
    counts = Counter(link for seed in range(runs) for link in links_of(make_topology(12, seed=seed, choice="uniform")))
    expected = runs * 4 / 11
    deviation = (runs * 4 / 11 * 7 / 11) ** 0.5
    assert len(counts) == 66
    assert all(abs(count - expected) < 5 * deviation for count in counts.values())


def test_most_links_stay_in_their_region_and_every_region_has_outside_links():
    topology = OverlayTopology(delay_by_region)
    for number in range(300):
        topology.add_node(f"{'abcdef'[number % 6]}{number}")
    links = links_of(topology)
    crossing = [link for link in links if len({node[0] for node in link}) == 2]
    assert len(crossing) < len(links) / 3
    assert {region for link in crossing for region in (node[0] for node in link)} == set("abcdef")


def make_restarted(topology, **how):
    return OverlayTopology(delay_by_region, seed=99, **how)


@pytest.mark.parametrize("seed", slow_after(1, range(3)))
def test_reported_links_survive_a_restart(seed):
    old = OverlayTopology(delay_by_region, seed=seed)
    rng = random.Random(seed)
    for number in range(200):
        old.add_node(f"{rng.choice('abcdefgh')}{number}")
    new = make_restarted(old)
    nodes = list(old)
    rng.shuffle(nodes)
    for node in nodes[4:]:
        new.add_node_with_reported_links(node, [*sorted(old.get_neighbors(node)), f"gone-{node}"])
    for node in nodes[:4]:
        new.add_node_with_reported_links(node, [])
    changed = new.repair_links()

    check_invariants(new)
    kept = links_of(old) & links_of(new)
    assert len(kept) == len(links_of(old))
    # Nodes that reported nothing have links again, and the others have lost their link to an unknown node.
    assert changed == set(nodes)


def test_restart_with_complete_reports_changes_no_node():
    old = make_topology(50)
    new = make_restarted(old)
    for node in old:
        new.add_node_with_reported_links(node, sorted(old.get_neighbors(node)))
    assert new.repair_links() == frozenset()
    assert links_of(new) == links_of(old)


def test_links_reported_by_nodes_are_created_only_when_the_topology_is_repaired():
    topology = OverlayTopology(uniform_delay)
    topology.add_node_with_reported_links("a", ["b", "c"])
    topology.add_node_with_reported_links("b", [])
    assert topology.get_neighbors("a") == frozenset()
    topology.repair_links()
    assert topology.get_neighbors("a") == {"b"}
    topology.add_node_with_reported_links("c", [])
    assert topology.get_neighbors("c") == frozenset()
    topology.repair_links()
    assert topology.get_neighbors("c") == {"a", "b"}


@pytest.mark.parametrize("is_first", [True, False])
def test_node_that_falsely_reports_links_to_all_nodes_is_placed_like_any_new_node(is_first):
    old = make_topology(40)
    new = make_restarted(old)
    reports = [(node, old.get_neighbors(node)) for node in old]
    reports.insert(0 if is_first else len(reports), ("liar", list(old)))
    for node, reported in reports:
        new.add_node_with_reported_links(node, reported)
        assert all(len(new.get_neighbors(peer)) <= 4 for peer in new)
    new.repair_links()

    check_invariants(new)
    # The liar joins like any new node, by insertion into two links.
    assert len(links_of(old) - links_of(new)) == 2


def test_false_link_reports_do_not_help_attackers_become_neighbors_of_a_chosen_node():
    beside = 0
    for seed in range(40):
        rng = random.Random(seed)
        topology = OverlayTopology(delay_by_region, seed=seed)
        nodes = [f"{'abc'[number % 3]}{number}" for number in range(24)]
        for node in nodes:
            topology.add_node(node)
        before, victim = links_of(topology), nodes[5]
        for number in range(4):
            topology.add_node_with_reported_links(f"liar{number}", [victim])
        for node in nodes:
            if rng.random() < 0.4:
                topology.add_node_with_reported_links(node, sorted(topology.get_neighbors(node)))
        topology.repair_links()

        check_invariants(topology)
        # Each liar is inserted into two links that it does not choose.
        assert len(before - links_of(topology)) <= 2 * 4
        beside += sum(node.startswith("liar") for node in topology.get_neighbors(victim))
    # By chance, 4 of 27 neighbors are liars. If their reports counted, the victim would have 2 each time.
    assert beside <= 40


def test_nodes_that_report_no_links_are_placed_like_new_nodes():
    topology = OverlayTopology(delay_by_region, seed=3)
    for number in range(200):
        topology.add_node_with_reported_links(f"{'abcd'[number % 4]}{number}", [])
    assert topology.repair_links() == set(topology)
    check_invariants(topology)
    crossing = [link for link in links_of(topology) if len({node[0] for node in link}) == 2]
    assert len(crossing) < len(links_of(topology)) / 3


def test_repair_connects_separate_components_even_if_all_nodes_are_at_max_degree():
    topology = OverlayTopology(uniform_delay, degree=2)
    for ring in ("abcd", "efgh"):
        for at, node in enumerate(ring):
            topology.add_node_with_reported_links(node, [ring[at - 1], ring[(at + 1) % 4]])
    assert topology.repair_links()
    check_invariants(topology, 2)
    assert len(links_of(topology)) == 8


@pytest.mark.parametrize("degree", [3, 4])
def test_blocked_pair_gets_other_neighbors_and_stays_apart(degree):
    topology = make_topology(30, degree=degree)
    for node in list(topology):
        peer = min(topology.get_neighbors(node))
        changed = topology.forbid_link(node, peer)
        assert len(changed) <= 4
        assert peer not in topology.get_neighbors(node)
        topology.remove_node("n29" if node != "n29" else "n28")
        assert peer not in topology.get_neighbors(node)
        check_invariants(topology, degree)
        topology.allow_link(peer, node)
        topology.add_node("n29")
        topology.add_node("n28")
        check_invariants(topology, degree)


def test_two_node_overlay_is_linked_again_after_its_pair_is_unblocked():
    topology = make_topology(2)
    assert topology.forbid_link("n0", "n1") == {"n0", "n1"}
    assert topology.repair_links() == frozenset()
    assert topology.get_neighbors("n0") == frozenset()
    topology.allow_link("n1", "n0")
    assert topology.repair_links() == {"n0", "n1"}


def test_blocking_oneself_or_an_unknown_node_changes_nothing():
    topology = make_topology(2)
    assert topology.forbid_link("n0", "n0") == frozenset()
    assert topology.forbid_link("n0", "nobody") == frozenset()
    topology.remove_node("n1")
    topology.add_node("n1")
    assert topology.get_neighbors("n0") == {"n1"}


def test_node_that_blocks_too_many_peers_can_link_again_to_those_it_blocked_first():
    topology = make_topology(MAX_BLOCKED_PEERS_PER_NODE + 20, degree=2)
    for number in range(1, MAX_BLOCKED_PEERS_PER_NODE + 20):
        topology.forbid_link("n0", f"n{number}")
        assert topology.get_neighbors("n0") or number > MAX_BLOCKED_PEERS_PER_NODE - 2
    for number in range(1, 15):
        topology.remove_node(f"n{number + 40}")
    assert topology.repair_links() is not None
    assert topology.get_neighbors("n0") <= {f"n{number}" for number in range(1, 20)}
    assert topology.get_neighbors("n0")


@pytest.mark.slow
def test_link_swaps_keep_node_degrees_and_lower_the_mean_delay():
    world = AwsRegionModel(32, seed=4)
    tracker = build_overlay(world, choice="uniform", knows="delays")
    before = tracker.figures().mean_ms
    for _ in range(100):
        mean_ms = tracker.figures().mean_ms
        changed = tracker.topology.swap_links_to_reduce_delay().nodes_with_new_neighbors
        assert len(changed) in {0, 4}
        if changed:
            check_invariants(tracker.topology)
            assert tracker.figures().mean_ms < mean_ms
        else:
            assert tracker.figures().mean_ms == pytest.approx(mean_ms)
    assert tracker.figures().mean_ms < 0.8 * before


@pytest.mark.parametrize("count", range(6))
def test_link_swapping_changes_nothing_in_a_complete_graph(count):
    assert (
        make_topology(count).swap_links_to_reduce_delay(budget=LinkSwapBudget(5)).nodes_with_new_neighbors
        == frozenset()
    )


def test_link_swaps_judged_from_a_sample_of_nodes_lower_the_mean_delay_of_a_large_overlay():
    world = AwsRegionModel(100, seed=4)
    tracker = build_overlay(world, choice="uniform", knows="delays")
    before = tracker.figures().mean_ms
    for _ in range(10):
        tracker.topology.swap_links_to_reduce_delay(budget=LinkSwapBudget(2))
    check_invariants(tracker.topology)
    assert tracker.figures().mean_ms < before


@pytest.mark.parametrize("wrong", [{"degree": 1}, {"sample_size": 0}, {"choice": "best"}])
def test_invalid_topology_options_are_refused(wrong):
    with pytest.raises(ValueError, match="degree"):
        OverlayTopology(uniform_delay, **wrong)


def test_node_leaving_while_links_are_being_reported_does_not_displace_the_other_links():
    nodes = [f"n{number:02}" for number in range(32)]
    first = OverlayTopology(lambda _, __: 1.0, seed=1)
    for node in nodes:
        first.add_node(node)
    again = OverlayTopology(lambda _, __: 1.0, seed=2)
    for node in nodes[:16]:
        again.add_node_with_reported_links(node, sorted(first.get_neighbors(node)))
    again.remove_node(nodes[3])
    assert all(again.get_neighbors(node) <= first.get_neighbors(node) for node in again)
    for node in nodes[16:]:
        again.add_node_with_reported_links(node, sorted(first.get_neighbors(node)))
    again.repair_links()
    kept = [(node, peer) for node in nodes for peer in first.get_neighbors(node) if nodes[3] not in {node, peer}]
    assert all(peer in again.get_neighbors(node) for node, peer in kept)
    assert {len(again.get_neighbors(node)) for node in again} == {4}
