"""Stateful property test: whatever nodes do, the tracker's state stays consistent and leaks nothing."""

from __future__ import annotations

import random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from support.examples import examples
from support.simulated_nodes import DEGREE, TrackerSimulation, make_node_status

from triplewire.broker.rights import UNRESTRICTED_ACCESS
from triplewire.gates.relay.protocol.statuses import NodeStreamStatus

NAMES = [f"n{number}" for number in range(14)]
STREAMS = ["S", "T", "U"]

names = st.sampled_from(NAMES)
streams = st.sets(st.sampled_from(STREAMS))


class TrackerMachine(RuleBasedStateMachine):
    """A tracker with nodes that join, leave, die, lie, and fail to reach each other."""

    @initialize(seed=st.integers(0, 1000), collect_s=st.sampled_from([0.0, 4.0]))
    def begin(self, seed, collect_s):
        self.world = TrackerSimulation(seed=seed, collect_s=collect_s, improve_s=1.0, relink_s=20.0)
        self.apart = set()
        self.counters = {}

    @rule(name=names, wanted=streams, region=st.sampled_from(["", "eu", "us"]))
    def join_streams(self, name, wanted, region):
        """Add a node, or change the streams that it has joined."""
        if name not in self.world.nodes:
            node = self.world.join(name, *wanted or {"S"}, region=region)
            node.reaches = lambda one, other: frozenset((one, other)) not in self.apart
            return
        links = self.world.nodes[name].links
        for stream in STREAMS:
            if stream in wanted:
                links.setdefault(stream, set())
            else:
                links.pop(stream, None)
        self.world.speak(name)

    @precondition(lambda self: self.world.nodes)
    @rule(data=st.data())
    def deregister(self, data):
        """Let a node deregister from the tracker."""
        name = data.draw(st.sampled_from(sorted(self.world.nodes)))
        self.world.die(name)
        self.world.tracking.remove_node(name, self.world.now)

    @precondition(lambda self: self.world.nodes)
    @rule(data=st.data())
    def die(self, data):
        """Let a node fall silent."""
        self.world.die(data.draw(st.sampled_from(sorted(self.world.nodes))))

    @rule(seconds=st.sampled_from([0.02, 0.3, 3.0, 12.0]))
    def wait(self, seconds):
        """Let time pass, with heartbeats."""
        self.world.run(seconds, step_s=min(seconds, 0.25))

    @rule(one=names, other=names)
    def toggle_reachability(self, one, other):
        """Make two nodes unreachable for each other, or reachable again."""
        if one != other:
            self.apart ^= {frozenset((one, other))}

    @rule(
        name=names,
        stream=st.sampled_from(STREAMS),
        epoch=st.booleans(),
        counter=st.integers(0, 60),
        data=st.data(),
    )
    def lie(self, name, stream, epoch, counter, data):
        """Send an arbitrary stream status for an existing node."""
        if name in self.world.nodes and stream in self.world.nodes[name].links:
            reported_links = data.draw(
                st.dictionaries(
                    st.sampled_from([*NAMES, "x"]).filter(lambda peer: peer != name),
                    st.none() | st.floats(0, 200),
                )
            )
            true = self.world.nodes[name].build_status_report()
            one = NodeStreamStatus(self.world.tracking.epoch if epoch else "other", counter, reported_links)
            status = make_node_status(name, "1", true.region, streams={**true.streams, stream: one})
            self.world.tracking.handle_node_status(status, UNRESTRICTED_ACCESS, self.world.now)
            self.world.speak(name)

    @rule(seed=st.integers(0, 1000))
    def restart(self, seed):
        """Restart the tracker with an empty state."""
        self.world.started(seed)
        self.counters = {}

    @invariant()
    def links_are_consistent(self):
        """Check that links are symmetric and within the degree, and that only live nodes have state."""
        if not hasattr(self, "world"):
            return
        tracking = self.world.tracking
        pairs = set()
        for stream in tracking.overlay_manager.list_streams():
            nodes = tracking.describe_topology(stream)["nodes"]
            assert nodes, "a stream without nodes is removed"
            for name, node in nodes.items():
                assert len(node["neighbours"]) <= DEGREE
                for peer in node["neighbours"]:
                    assert name in nodes[peer]["neighbours"]
                    pairs.add(frozenset((name, peer)))
        assert tracking.collect_metrics()["links"] == len(pairs)
        assert set(tracking._unsent_change_times_by_node) <= set(tracking.nodes)

    @invariant()
    def counters_only_grow(self):
        """Check that a node's counter in a stream never decreases, and increases whenever its neighbors change."""
        if not hasattr(self, "world"):
            return
        for name in self.world.tracking.nodes:
            for stream, one in self.world.tracking.get_instructions_for_node(name).streams.items():
                assigned_neighbors = frozenset(neighbour.node for neighbour in one.neighbours)
                counter, before = self.counters.get((name, stream), (0, None))
                assert one.counter >= counter
                assert one.counter > counter or assigned_neighbors == before
                self.counters[name, stream] = (one.counter, assigned_neighbors)

    def teardown(self):
        """Check that all nodes converge on the tracker's topology, and that no state remains after they are gone."""
        if not hasattr(self, "world"):
            return
        world = self.world
        self.apart.clear()
        for name in world.nodes:
            if world.tracking.nodes.get(name) is None:
                world.speak(name)
        world.run(60.0)
        tracking = world.tracking
        assert set(tracking.nodes) == set(world.nodes)
        for stream in STREAMS:
            members = {name for name, node in world.nodes.items() if stream in node.links}
            assert (stream in tracking.overlay_manager.list_streams()) == bool(members)
            if members:
                shown = tracking.describe_topology(stream)["nodes"]
                assert set(shown) == members
                for name in members:
                    assert world.nodes[name].links[stream] == set(shown[name]["neighbours"])
                degrees = world.degrees(stream)
                assert sum(degrees.values()) >= len(members) * min(DEGREE, len(members) - 1) - 1
        for name in list(world.nodes):
            world.die(name)
        for _ in range(10):
            world.step(world.config.silent_s / 9)
        assert (
            tracking.collect_metrics()["nodes"]
            == tracking.collect_metrics()["streams"]
            == tracking.collect_metrics()["links"]
            == 0
        )
        assert not tracking._unsent_change_times_by_node
        assert not tracking.overlay_manager.delay_estimator._reported_rtts


TestNodes = TrackerMachine.TestCase
TestNodes.settings = settings(max_examples=examples(30), stateful_step_count=25, deadline=None)


@pytest.mark.slow
def test_overlay_stays_connected_under_heavy_churn():
    world = TrackerSimulation(seed=3, improve_s=0.0)
    rng = random.Random(3)
    for number in range(64):
        world.join(f"n{number}", region=f"r{number % 8}")
    world.settle()
    for number in range(64, 64 + 120):
        gone = rng.choice(sorted(world.nodes))
        world.die(gone)
        if number % 2:
            world.tracking.remove_node(gone, world.now)
        world.join(f"n{number}", region=f"r{number % 8}")
        world.run(1.0)
        reached, ahead = set(), [next(iter(world.nodes))]
        links = world.links()
        while ahead:
            node = ahead.pop()
            if node not in reached:
                reached.add(node)
                ahead += [peer for link in links if node in link for peer in link]
        assert reached == set(world.nodes)
    world.run(10)
    assert set(world.degrees().values()) == {DEGREE}
