"""Who is linked with whom: newcomers, leavers, restarts, links that can't be made, and exchanges."""

from __future__ import annotations

import os
import random
import subprocess
import sys
from collections import Counter
from itertools import combinations

import pytest
from support.overlay_simulation import Regions, built, largest_part

from triplewire.gates.relay.overlays.exchanges import Most
from triplewire.gates.relay.overlays.topology import REFUSED, Topology


def far(here, there):
    """Nothing is known: all are as far."""
    return 70.0


def by_region(here, there):
    """Names begin with their region."""
    return 0.1 if here[0] == there[0] else 70.0


def joined(count, between=far, **how):
    topology = Topology(between, **how)
    for number in range(count):
        topology.join(f"n{number}")
    return topology


def links_of(topology):
    return {frozenset((a, b)) for a in topology for b in topology.neighbours(a)}


def check(topology, degree=4):
    """Simple, connected, symmetrical, and every slot taken that can be."""
    count = len(topology)
    for node in topology:
        peers = topology.neighbours(node)
        assert node not in peers
        assert all(node in topology.neighbours(peer) for peer in peers)
        assert len(peers) <= degree
    free = sum(min(degree, count - 1) - len(topology.neighbours(node)) for node in topology)
    assert free == (0 if count <= degree else count * degree % 2)
    assert largest_part(topology, topology.neighbours) == count


def matched(nodes, linked):
    """Whether all of them can be paired without those who are linked."""
    if not nodes:
        return True
    first, *others = nodes
    return any(
        frozenset((first, other)) not in linked and matched([n for n in others if n != other], linked)
        for other in others
    )


@pytest.mark.parametrize("count", range(6))
def test_a_few_are_linked_with_all(count):
    """Up to one more than the degree."""
    topology = joined(count)
    assert len(topology) == count
    assert links_of(topology) == {frozenset(pair) for pair in combinations(topology, 2)}


@pytest.mark.parametrize("degree", [2, 3, 4, 5, 6, 7])
@pytest.mark.parametrize("choice", ["detour", "uniform"])
def test_every_slot_is_taken_while_nodes_come_and_go(degree, choice):
    """All the way up, through replacements, and down to nobody."""
    rng = random.Random(degree)
    topology = Topology(by_region, degree=degree, choice=choice, seed=7)
    names = [f"{rng.choice('abc')}{number}" for number in range(60)]
    for name in names[:40]:
        topology.join(name)
        check(topology, degree)
    for name in names[40:]:
        topology.leave(rng.choice(list(topology)))
        check(topology, degree)
        topology.join(name)
        check(topology, degree)
    while len(topology):
        topology.leave(rng.choice(list(topology)))
        check(topology, degree)


@pytest.mark.parametrize("choice", ["detour", "uniform"])
@pytest.mark.slow
def test_joins_and_leaves_among_two_thousand_nodes_affect_few(choice):
    """At most the newcomer and four others; a leave tells four, and two more only where no pairs can be made."""
    world = Regions(2048)
    tracker = built(world, choice=choice)

    topology, rng = tracker.topology, random.Random(2)
    told = Counter()
    for number in range(500):
        gone = rng.choice(world.nodes)
        peers = topology.neighbours(gone)
        linked = links_of_among(topology, peers)
        world.take_over(f"new-{number}", gone)
        changed = tracker.leave(gone)
        assert changed == 4 or not matched(sorted(peers), linked)
        assert changed <= 8
        told[changed] += 1
        assert tracker.join(f"new-{number}") == 5
    assert told[4] >= 480
    check(topology)


def links_of_among(topology, nodes):
    return {frozenset((a, b)) for a in nodes for b in topology.neighbours(a) & nodes}


def test_a_join_answers_whose_lists_changed():
    """And only these: nobody else's list is other than before."""
    topology = joined(30)
    before = {node: topology.neighbours(node) for node in topology}
    changed = topology.join("new")
    assert changed == {"new"} | {node for node in before if topology.neighbours(node) != before[node]}
    assert topology.join("new") == frozenset()

    before = {node: topology.neighbours(node) for node in topology}
    changed = topology.leave("new")
    assert changed == {node for node in topology if topology.neighbours(node) != before[node]}
    assert topology.leave("new") == frozenset()
    assert topology.neighbours("new") == frozenset()


def test_the_first_one_is_told_that_it_is_alone():
    """It is among those who are told, as always."""
    topology = Topology(far)
    assert topology.join("first") == {"first"}
    assert topology.leave("first") == frozenset()


PROGRAM = """
from triplewire.gates.relay.overlays.exchanges import Most
from triplewire.gates.relay.overlays.topology import Topology
t = Topology(lambda a, b: 0.1 if a[0] == b[0] else 70.0, seed=5)
for n in range(60):
    t.join(f"{'abcde'[n % 5]}{n}")
for n in range(0, 60, 7):
    t.leave(f"{'abcde'[n % 5]}{n}")
t.refuse("b1", sorted(t.neighbours("b1"))[0])
t.adopt("x", ["b1", "c2"])
t.adopt("y", ["x", "d3"])
t.settle()
t.improve(most=Most(20))
print([(n, sorted(t.neighbours(n))) for n in t])
"""


def test_the_same_seed_and_calls_make_the_same_overlay_in_every_process():
    """Whatever order a set of strings has there."""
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


def test_another_seed_makes_another_overlay():
    """Or there would be nothing random in it."""
    assert links_of(joined(30, seed=1)) != links_of(joined(30, seed=2))


def test_the_published_choice_links_all_pairs_alike():
    """Over 600 overlays of 12, each pair 4/11 of the times: within five standard deviations; early joiners are no exception."""
    runs = 600
    counts = Counter(
        link for seed in range(runs) for link in links_of(joined(12, seed=seed, choice="uniform"))
    )
    expected = runs * 4 / 11
    deviation = (runs * 4 / 11 * 7 / 11) ** 0.5
    assert len(counts) == 66
    assert all(abs(count - expected) < 5 * deviation for count in counts.values())


def test_near_ones_are_linked_more_often_and_regions_stay_together():
    """Most links stay in their region, and some leave each."""
    topology = Topology(by_region)
    for number in range(300):
        topology.join(f"{'abcdef'[number % 6]}{number}")
    links = links_of(topology)
    crossing = [link for link in links if len({node[0] for node in link}) == 2]
    assert len(crossing) < len(links) / 3
    assert {region for link in crossing for region in (node[0] for node in link)} == set("abcdef")


def restarted(topology, **how):
    return Topology(by_region, seed=99, **how)


@pytest.mark.parametrize("seed", range(3))
def test_after_a_restart_links_are_kept(seed):
    """In whatever order reports come, and where a few say nothing and one reports links to unknown nodes."""
    old = Topology(by_region, seed=seed)
    rng = random.Random(seed)
    for number in range(200):
        old.join(f"{rng.choice('abcdefgh')}{number}")
    new = restarted(old)
    nodes = list(old)
    rng.shuffle(nodes)
    for node in nodes[4:]:
        new.adopt(node, [*sorted(old.neighbours(node)), f"gone-{node}"])
    for node in nodes[:4]:
        new.adopt(node, [])
    changed = new.settle()

    check(new)
    kept = links_of(old) & links_of(new)
    assert len(kept) == len(links_of(old))
    # Those who said nothing have links again, and the others have lost one that there is not.
    assert changed == set(nodes)


def test_whoever_reported_what_it_has_is_told_nothing():
    """A restart of the tracker changes nothing where all is well."""
    old = joined(50)
    new = restarted(old)
    for node in old:
        new.adopt(node, sorted(old.neighbours(node)))
    assert new.settle() == frozenset()
    assert links_of(new) == links_of(old)


def test_what_waits_for_a_node_is_dropped_when_it_is_settled():
    """Until then links are waited for, whoever reports them first; none is made before."""
    topology = Topology(far)
    topology.adopt("a", ["b", "c"])
    topology.adopt("b", [])
    assert topology.neighbours("a") == frozenset()
    topology.settle()
    assert topology.neighbours("a") == {"b"}
    topology.adopt("c", [])
    assert topology.neighbours("c") == frozenset()
    topology.settle()
    assert topology.neighbours("c") == {"a", "b"}


@pytest.mark.parametrize("is_first", [True, False])
def test_a_false_report_costs_nobody_a_link(is_first):
    """Not even where the liar is the first to report, and names everybody."""
    old = joined(40)
    new = restarted(old)
    reports = [(node, old.neighbours(node)) for node in old]
    reports.insert(0 if is_first else len(reports), ("liar", list(old)))
    for node, reported in reports:
        new.adopt(node, reported)
        assert all(len(new.neighbours(peer)) <= 4 for peer in new)
    new.settle()

    check(new)
    # The liar comes like any newcomer: in between two links.
    assert len(links_of(old) - links_of(new)) == 2


def test_who_lies_in_the_middle_of_a_streams_life_takes_nobodys_links():
    """Some of those who are there tell what they have, others do not come to it, and four name one victim."""
    beside = 0
    for seed in range(40):
        rng = random.Random(seed)
        topology = Topology(by_region, seed=seed)
        nodes = [f"{'abc'[number % 3]}{number}" for number in range(24)]
        for node in nodes:
            topology.join(node)
        before, victim = links_of(topology), nodes[5]
        for number in range(4):
            topology.adopt(f"liar{number}", [victim])
        for node in nodes:
            if rng.random() < 0.4:
                topology.adopt(node, sorted(topology.neighbours(node)))
        topology.settle()

        check(topology)
        # Each liar comes like any newcomer: in between two links that it does not choose
        assert len(before - links_of(topology)) <= 2 * 4
        beside += sum(node.startswith("liar") for node in topology.neighbours(victim))
    # 4 of 27 would be beside anybody; were they believed, 2 would be beside the victim each time
    assert beside <= 40


def test_who_is_alone_comes_like_a_newcomer():
    """Two hundred that report nothing are linked as if they had come one after another."""
    topology = Topology(by_region, seed=3)
    for number in range(200):
        topology.adopt(f"{'abcd'[number % 4]}{number}", [])
    assert topology.settle() == set(topology)
    check(topology)
    crossing = [link for link in links_of(topology) if len({node[0] for node in link}) == 2]
    assert len(crossing) < len(links_of(topology)) / 3


def test_settling_connects_what_is_apart():
    """Two rings of which nobody has a slot free."""
    topology = Topology(far, degree=2)
    for ring in ("abcd", "efgh"):
        for at, node in enumerate(ring):
            topology.adopt(node, [ring[at - 1], ring[(at + 1) % 4]])
    assert topology.settle()
    check(topology, 2)
    assert len(links_of(topology)) == 8


@pytest.mark.parametrize("degree", [3, 4])
def test_a_link_that_cannot_be_made_is_not_asked_for_again(degree):
    """Both get others, at most two more hear of it, and all slots are taken; until it is forgiven."""
    topology = joined(30, degree=degree)
    for node in list(topology):
        peer = min(topology.neighbours(node))
        changed = topology.refuse(node, peer)
        assert len(changed) <= 4
        assert peer not in topology.neighbours(node)
        topology.leave("n29" if node != "n29" else "n28")
        assert peer not in topology.neighbours(node)
        check(topology, degree)
        topology.forgive(peer, node)
        topology.join("n29")
        topology.join("n28")
        check(topology, degree)


def test_two_who_refused_each_other_are_paired_when_it_is_forgiven():
    """There is nobody else."""
    topology = joined(2)
    assert topology.refuse("n0", "n1") == {"n0", "n1"}
    assert topology.settle() == frozenset()
    assert topology.neighbours("n0") == frozenset()
    topology.forgive("n1", "n0")
    assert topology.settle() == {"n0", "n1"}


def test_refusing_what_is_no_link_changes_nothing():
    """It is remembered; of oneself and of strangers it is not."""
    topology = joined(2)
    assert topology.refuse("n0", "n0") == frozenset()
    assert topology.refuse("n0", "nobody") == frozenset()
    topology.leave("n1")
    topology.join("n1")
    assert topology.neighbours("n0") == {"n1"}


def test_so_many_refusals_are_remembered_and_no_more():
    """The oldest are forgiven, on both sides."""
    topology = joined(REFUSED + 20, degree=2)
    for number in range(1, REFUSED + 20):
        topology.refuse("n0", f"n{number}")
        assert topology.neighbours("n0") or number > REFUSED - 2
    for number in range(1, 15):
        topology.leave(f"n{number + 40}")
    assert topology.settle() is not None
    assert topology.neighbours("n0") <= {f"n{number}" for number in range(1, 20)}
    assert topology.neighbours("n0")


def test_an_exchange_is_kept_where_delays_become_less():
    """All nodes keep their degree, four hear of each, and in the end all is much faster."""
    world = Regions(32, seed=4)
    tracker = built(world, choice="uniform", knows="delays")
    before = tracker.figures().mean_ms
    for _ in range(100):
        mean_ms = tracker.figures().mean_ms
        changed = tracker.topology.improve().changed
        assert len(changed) in {0, 4}
        if changed:
            check(tracker.topology)
            assert tracker.figures().mean_ms < mean_ms
        else:
            assert tracker.figures().mean_ms == pytest.approx(mean_ms)
    assert tracker.figures().mean_ms < 0.8 * before


@pytest.mark.parametrize("count", range(6))
def test_where_all_are_linked_nothing_can_be_exchanged(count):
    """There is no other link to be had."""
    assert joined(count).improve(most=Most(5)).changed == frozenset()


def test_a_larger_network_is_judged_from_some_nodes():
    """It stays whole, and becomes no slower."""
    world = Regions(100, seed=4)
    tracker = built(world, choice="uniform", knows="delays")
    before = tracker.figures().mean_ms
    for _ in range(10):
        tracker.topology.improve(most=Most(2))
    check(tracker.topology)
    assert tracker.figures().mean_ms < before


@pytest.mark.parametrize("wrong", [{"degree": 1}, {"sampled": 0}, {"choice": "best"}])
def test_what_makes_no_overlay_is_refused(wrong):
    """With what is possible."""
    with pytest.raises(ValueError, match="a degree from 2 on"):
        Topology(far, **wrong)


def test_leaving_between_adopting_and_settling():
    """Slots stay free for what is still to be reported."""
    nodes = [f"n{number:02}" for number in range(32)]
    first = Topology(lambda _, __: 1.0, seed=1)
    for node in nodes:
        first.join(node)
    again = Topology(lambda _, __: 1.0, seed=2)
    for node in nodes[:16]:
        again.adopt(node, sorted(first.neighbours(node)))
    again.leave(nodes[3])
    assert all(again.neighbours(node) <= first.neighbours(node) for node in again)
    for node in nodes[16:]:
        again.adopt(node, sorted(first.neighbours(node)))
    again.settle()
    kept = [(node, peer) for node in nodes for peer in first.neighbours(node) if nodes[3] not in {node, peer}]
    assert all(peer in again.neighbours(node) for node, peer in kept)
    assert {len(again.neighbours(node)) for node in again} == {4}
