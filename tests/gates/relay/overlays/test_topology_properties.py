"""Stateful property test: any sequence of calls keeps the topology's invariants and reports every change."""

from __future__ import annotations

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule
from support.examples import examples
from support.overlay_simulation import largest_component_size

from triplewire.gates.relay.overlays.exchanges import LinkSwapBudget
from triplewire.gates.relay.overlays.topology import OverlayTopology

names = st.integers(0, 13).map(lambda number: f"{'abc'[number % 3]}{number}")


def delay_by_region(here, there):
    return 0.1 if here[0] == there[0] else 40.0 + 10 * abs(ord(here[0]) - ord(there[0]))


class TopologyMachine(RuleBasedStateMachine):
    """Runs random calls on a topology, and tracks the neighbors that each node would have been told.

    A change that the topology does not report makes these differ from the real neighbors.
    """

    @initialize(degree=st.integers(2, 6), choice=st.sampled_from(["detour", "uniform"]), seed=st.integers(0, 9))
    def begin(self, degree, choice, seed):
        self.degree = degree
        self.topology = OverlayTopology(delay_by_region, degree=degree, choice=choice, seed=seed, sample_size=4)
        self.assigned_neighbors = {}
        self.refused = set()
        self.is_adopting = False

    def tell(self, changed):
        for node in changed:
            self.assigned_neighbors[node] = self.topology.get_neighbors(node)

    @rule(node=names)
    def join(self, node):
        is_new = node not in self.topology
        changed = self.topology.add_node(node)
        assert (node in changed) == is_new
        if is_new and not self.refused and not self.is_adopting:
            assert len(changed) <= self.degree + 1
        self.tell(changed)

    @rule(node=names)
    def leave(self, node):
        self.assigned_neighbors.pop(node, None)
        self.refused = {pair for pair in self.refused if node not in pair}
        peers = self.topology.get_neighbors(node)
        changed = self.topology.remove_node(node)
        if not self.refused and not self.is_adopting:
            assert peers <= changed | {p for p in peers if self.topology.get_neighbors(p) == self.assigned_neighbors[p]}
        self.tell(changed)
        self.settle()

    @rule(node=names, reported=st.lists(names, max_size=9))
    def adopt(self, node, reported):
        self.topology.add_node_with_reported_links(node, reported)
        self.assigned_neighbors[node] = frozenset(reported)
        self.is_adopting = True
        assert all(len(self.topology.get_neighbors(peer)) <= self.degree for peer in self.topology)
        assert all(peer not in self.topology.get_neighbors(peer) for peer in self.topology)

    @rule()
    def settle(self):
        self.tell(self.topology.repair_links())
        self.is_adopting = False

    @rule(node=names, peer=names)
    def refuse(self, node, peer):
        self.settle()
        is_one = node != peer and node in self.topology and peer in self.topology
        changed = self.topology.forbid_link(node, peer)
        if is_one:
            self.refused.add(frozenset((node, peer)))
        else:
            assert not changed
        self.tell(changed)

    @rule(node=names, peer=names)
    def forgive(self, node, peer):
        self.topology.allow_link(node, peer)
        self.refused.discard(frozenset((node, peer)))
        self.settle()

    @rule(tries=st.integers(1, 5))
    def improve(self, tries):
        self.settle()
        before = {node: self.topology.get_neighbors(node) for node in self.topology}
        changed = self.topology.swap_links_to_reduce_delay(budget=LinkSwapBudget(tries)).nodes_with_new_neighbors
        assert len(changed) in {0, 4}
        assert all(len(self.topology.get_neighbors(node)) == len(before[node]) for node in before)
        self.tell(changed)

    @invariant()
    def is_whole(self):
        topology, degree, count = self.topology, self.degree, len(self.topology)
        links = {frozenset((a, b)) for a in topology for b in topology.get_neighbors(a)}
        assert all(len(link) == 2 for link in links)
        assert not links & self.refused
        assert all(a in topology.get_neighbors(b) for a in topology for b in topology.get_neighbors(a))
        assert all(len(topology.get_neighbors(node)) <= degree for node in topology)
        if self.is_adopting:
            return
        assert self.assigned_neighbors == {node: topology.get_neighbors(node) for node in topology}
        if not self.refused:
            free = sum(min(degree, count - 1) - len(topology.get_neighbors(node)) for node in topology)
            assert free == (0 if count <= degree else count * degree % 2)
            assert largest_component_size(topology, topology.get_neighbors) == count


TestOverlay = TopologyMachine.TestCase
TestOverlay.settings = settings(max_examples=examples(100), stateful_step_count=30, deadline=None)


def test_small_overlay_is_complete_even_with_a_small_sample_size():
    topology = OverlayTopology(delay_by_region, degree=6, seed=1, sample_size=4)
    for node in ("a6", "a0", "c2", "c5", "b1", "a3", "b4"):
        topology.add_node(node)
    assert {len(topology.get_neighbors(node)) for node in topology} == {6}
