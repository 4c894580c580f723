"""Tests of the limits that a tracker sets on the harm from unreachable, lying or restless nodes."""

from __future__ import annotations

from dataclasses import replace

import pytest
from support.simulated_nodes import (
    DEGREE,
    AllowAllPolicy,
    TrackerSimulation,
    get_stream_instructions,
    isolate_tracker,
    make_node_status,
    make_overlay,
)

from triplewire.broker.errors import TooManyRequests
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access
from triplewire.gates.relay.protocol.statuses import NodeStreamStatus

pytestmark = pytest.mark.slow


# Links that cannot be established.


def test_pair_that_cannot_link_gets_other_neighbors():
    world = make_overlay(30, relink_s=30.0)
    a = "n004"
    b = min(world.nodes[a].links["S"])
    apart = {a, b}
    for node in world.nodes.values():
        node.reaches = lambda one, other: {one, other} != apart
    world.run(7)
    world.settle()
    assert world.tracking.counters.refused_pairs == 1
    assert frozenset(apart) not in world.links()
    assert set(world.degrees().values()) == {DEGREE}


def test_blocked_node_pair_in_a_small_overlay_is_linked_again_after_the_block_expires():
    world = make_overlay(3, relink_s=20.0)
    for node in world.nodes.values():
        node.reaches = lambda one, other: {one, other} != {"n000", "n001"}
    world.run(7)
    assert world.degrees() == {"n000": 1, "n001": 1, "n002": 2}
    for node in world.nodes.values():
        node.reaches = lambda _, __: True
    world.run(25)
    assert set(world.degrees().values()) == {2}


@pytest.mark.parametrize("is_believed_by_others", [False, True])
def test_node_that_refuses_every_link_gets_few_new_neighbors(is_believed_by_others):
    world = make_overlay(40, refusals=3, unlinked_s=1.0)
    seen = set()
    for name, node in world.nodes.items():
        if is_believed_by_others or name == "n000":
            node.reaches = lambda one, other: "n000" not in {one, other}
    for _ in range(50):
        world.run(1.0)
        seen |= world.nodes["n000"].links["S"]
    assert 1 <= world.tracking.counters.refused_pairs <= 3 + 1
    assert len(seen) <= DEGREE + 3 + 1


def test_nodes_that_refuse_all_but_a_victim_cannot_surround_it():
    world = make_overlay(64)
    before = world.links()
    victim, liars = "n005", {f"e{number}" for number in range(6)}
    for name in liars:
        world.join(name, region="r1")
    for node in world.nodes.values():
        node.reaches = lambda one, other: victim in {one, other} or liars.isdisjoint((one, other))
    surrounded = 0
    for _ in range(240):
        world.run(1.0)
        surrounded += world.nodes[victim].links["S"] <= liars
    assert not surrounded
    assert world.tracking.counters.refused_pairs <= 6 * (world.config.refusals + 8)
    assert len(world.links() & before) >= 0.5 * len(before)


def test_unreachable_node_causes_few_link_changes():
    world = make_overlay(64)
    for node in world.nodes.values():
        node.reaches = lambda one, other: "wrong" not in {one, other}
    world.join("wrong", region="r1", reaches=lambda *_: False)
    world.run(60.0)
    changes, refused = world.tracking.counters.changes, world.tracking.counters.refused_pairs
    assert refused <= world.config.refusals + 3
    before = world.links()
    world.run(120.0)
    assert world.tracking.counters.refused_pairs - refused <= 4 + 1
    assert world.tracking.counters.changes - changes <= (DEGREE + 2) * 5
    assert len(world.links() & before) >= len(before) - 5 * DEGREE


@pytest.mark.parametrize(("count", "few"), [(12, 4), (64, 32), (64, 16)])
def test_each_side_of_a_partition_becomes_connected(count, few):
    world = make_overlay(count, regions=1)
    parts = set(list(world.nodes)[:few]), set(list(world.nodes)[few:])
    for node in world.nodes.values():
        node.reaches = lambda one, other: (one in parts[0]) == (other in parts[0])
    world.run(20.0)
    for part in parts:
        reached, ahead = set(), [min(part)]
        while ahead:
            name = ahead.pop()
            if name not in reached:
                reached.add(name)
                ahead += world.nodes[name].links["S"] & part
        assert reached == part


# False, excessive and repeated statuses.


def test_node_that_understates_its_round_trips_gets_the_same_neighbors_as_an_honest_one():

    def links_of(claimed):
        world = TrackerSimulation(seed=11)
        for number in range(200):
            name = f"n{number:03}"
            node = world.join(name, region=f"r{number % 8}")
            node.rtt_ms = lambda one, _: claimed(one) if one == "n007" else 100.0
            for other in world.nodes:
                if number % 20 == 0:
                    world.speak(other)
            world.step(0.01)
        return world.degrees()["n007"], sorted(world.nodes["n007"].links["S"])

    honest, liar = links_of(lambda _: 100.0), links_of(lambda _: 0.001)
    assert honest == liar
    assert liar[0] == DEGREE


def test_link_failures_reported_with_a_wrong_instruction_number_or_epoch_are_ignored():
    world = make_overlay(10, unlinked_s=1.0)
    name = "n003"
    epoch, counter = world.nodes[name].taken["S"]
    for version in ((epoch, counter - 1), ("another", counter), (epoch, counter + 1)):
        for _ in range(5):
            nothing = dict.fromkeys(world.nodes[name].links["S"])
            status = make_node_status(name, "1", "r3", streams={"S": NodeStreamStatus(*version, nothing)})
            answered = world.tracking.handle_node_status(status, UNRESTRICTED_ACCESS, world.now)
            assert answered.streams["S"].counter == counter
            world.now += 0.5
    assert world.tracking.counters.refused_pairs == 0


def test_out_of_order_node_status_is_ignored_and_answered_with_the_current_instructions():
    world = make_overlay(10)
    old = replace(world.nodes["n003"].build_status_report(), number=1, streams={})
    new = replace(world.nodes["n003"].build_status_report(), number=2)
    world.tracking.handle_node_status(new, UNRESTRICTED_ACCESS, world.now)
    answered = world.tracking.handle_node_status(old, UNRESTRICTED_ACCESS, world.now)
    assert set(answered.streams) == {"S"}
    assert world.tracking.counters.late == 1
    assert "n003" in world.tracking.describe_topology("S")["nodes"]


def test_nodes_and_streams_beyond_the_limits_are_refused():
    world = TrackerSimulation(nodes=3, streams=2)
    world.join("a", "S", "T")
    refused = world.tracking.handle_node_status(
        make_node_status("b", streams={"U": NodeStreamStatus(), "S": NodeStreamStatus()}),
        UNRESTRICTED_ACCESS,
        1000.0,
    )
    assert "tracker.streams" in refused.streams["U"].refused
    assert refused.streams["S"].refused == ""
    world.join("c")
    with pytest.raises(TooManyRequests):
        world.tracking.handle_node_status(make_node_status("d"), UNRESTRICTED_ACCESS, world.now)
    world.speak("a")


# Limits on the harm that one node or client can do.


def test_node_that_keeps_rejoining_is_rate_limited():
    world = make_overlay(20, rejoin_s=5.0, silent_s=1000.0)
    before = world.tracking.counters.changes
    for _ in range(300):  # ten times a second, for half a minute
        world.join("x")
        world.step(0.1)
        world.tracking.remove_node("x", world.now)
    joins = world.tracking.counters.joins - 20
    assert 5 <= joins <= 5 + 30 / 5 + 1
    assert world.tracking.counters.put_off == 300 - joins
    assert world.tracking.counters.changes - before <= joins * (2 * DEGREE + 4)
    for _ in range(2):
        world.tracking.remove_node("x", world.now)
        world.join("x")
    assert "S" not in world.tracking.get_instructions_for_node("x").streams  # so that it keeps its links
    world.join("y")
    assert "S" in world.tracking.get_instructions_for_node("y").streams
    world.run(6.0)
    assert len(get_stream_instructions(world, "x").neighbours) == DEGREE
    world.run(60.0)
    assert not len(world.tracking._node_join_rate_limiter)


def test_client_that_rejoins_under_new_node_ids_is_rate_limited():
    world = make_overlay(20, rejoin_s=5.0, client_nodes=10)
    ann, bob = Access("ann"), Access("bob")
    for number in range(6):
        world.tracking.handle_node_status(make_node_status(f"idle{number}", streams={}), ann, world.now)
    before = world.tracking.counters.joins
    for number in range(30):
        name = f"x{number}"
        world.tracking.handle_node_status(make_node_status(name), ann, world.now)
        world.tracking.remove_node(name, world.now)
        world.run(0.1, step_s=0.1)
    joins = world.tracking.counters.joins - before
    assert 10 + 5 <= joins <= 10 + 5 + 3 + 3
    assert world.tracking.counters.put_off == 30 - joins
    while "S" in world.tracking.handle_node_status(make_node_status("y"), ann, world.now).streams:
        world.tracking.remove_node("y", world.now)
    assert "S" in world.tracking.handle_node_status(make_node_status("b"), bob, world.now).streams
    streams = {"S": NodeStreamStatus(), "T": NodeStreamStatus()}
    assert set(world.tracking.handle_node_status(make_node_status("a", streams=streams), ann, world.now).streams) == {
        "T"
    }
    world.run(2.0)
    assert set(world.tracking.handle_node_status(make_node_status("a", streams=streams), ann, world.now).streams) == {
        "S",
        "T",
    }
    world.run(25.0)
    assert not len(world.tracking._client_join_rate_limiter)


def test_nodes_that_return_together_with_their_links_are_not_rate_limited():
    world = TrackerSimulation(client_nodes=12)
    names = [f"n{number}" for number in range(12)]
    ann = Access("ann")
    instructions_by_node = {}
    for round_number in range(4):
        for name in names:
            stream_status = NodeStreamStatus()
            if round_number > 0:
                previous = instructions_by_node[name].streams["S"]
                rtt_by_peer = {peer.node: 1.0 for peer in previous.neighbours}
                stream_status = NodeStreamStatus(instructions_by_node[name].epoch, previous.counter, rtt_by_peer)
            world.tracking.handle_node_status(make_node_status(name, streams={"S": stream_status}), ann, world.now)
        for _ in range(6):
            world.step(0.25)
        instructions_by_node = {name: world.tracking.get_instructions_for_node(name) for name in names}
        for instructions in instructions_by_node.values():
            assert len(instructions.streams["S"].neighbours) == DEGREE
        isolate_tracker(world, 9.0)
        assert not len(world.tracking.nodes)
    assert world.tracking.counters.put_off == 0


def test_rejoining_one_stream_is_rate_limited_without_affecting_others():
    world = TrackerSimulation(rejoin_s=5.0, silent_s=1000.0)
    for number in range(12):
        world.join(f"n{number}", "S", "T")
    world.settle()
    counters = {name: get_stream_instructions(world, name, "T").counter for name in world.nodes}
    for _ in range(100):
        del world.nodes["n3"].links["S"]
        world.speak("n3")
        world.nodes["n3"].links["S"] = set()
        world.speak("n3")
        world.step(0.1)
    assert world.tracking.counters.joins <= 2 * 12 + 5 + 2
    assert counters == {name: get_stream_instructions(world, name, "T").counter for name in world.nodes}


def test_streams_per_node_are_limited():
    world = TrackerSimulation(node_streams=3, streams=5)
    names = [f"S{number}" for number in range(10)]
    instructions_by_stream = world.tracking.handle_node_status(
        make_node_status("a", streams={name: NodeStreamStatus() for name in names}),
        UNRESTRICTED_ACCESS,
        world.now,
    ).streams
    assert [bool(instructions_by_stream[name].refused) for name in names] == 3 * [False] + 7 * [True]
    assert "tracker.node_streams" in instructions_by_stream["S9"].refused
    world.join("b", "T", "U")
    assert sorted(world.tracking.overlay_manager.list_streams()) == ["S0", "S1", "S2", "T", "U"]


def test_unregistered_streams_per_client_are_limited():

    class Judge(AllowAllPolicy):
        @staticmethod
        def is_stream_registered(stream):
            return stream.startswith("registered")

    def report_streams(name, who, *streams):
        return world.tracking.handle_node_status(
            make_node_status(name, streams={stream: NodeStreamStatus() for stream in streams}),
            Access(who),
            world.now,
        ).streams

    world = TrackerSimulation(judge=Judge(), streams=8, client_streams=2)
    assert not any(result.refused for result in report_streams("e0", "evil", "x0", "x1").values())
    for number in range(4):
        refused = report_streams(f"e{number}", "evil", f"y{number}")[f"y{number}"].refused
        assert bool(refused) == (number > 1)
    assert "tracker.client_streams" in refused
    for name in "abc":
        assert not any(result.refused for result in report_streams(name, name, f"{name}0", f"{name}1").values())
    found = report_streams("e2", "evil", "a0", "registered-1")
    assert not any(result.refused for result in found.values())
    assert "tracker.streams" in report_streams("z", "zoe", "z")["z"].refused
    assert not report_streams("z", "zoe", "registered-2")["registered-2"].refused
    for name in ("a", "b", "c", "z", "e0", "e1", "e2", "e3"):
        world.tracking.remove_node(name, world.now)
    assert not world.tracking._streams_per_client_quota._holders_by_stream_name
    assert not any(result.refused for result in report_streams("e", "evil", "u", "v").values())
    assert not any(result.refused for result in report_streams("o", "", *"abcdef").values())


def test_expiring_node_pair_blocks_trigger_link_repair_at_most_twice_a_second():
    world = make_overlay(30, relink_s=5.0, refusals=100, unlinked_s=0.1)
    overlay = world.tracking.overlay_manager.get_overlay_or_raise("S")
    settled = []
    settle = overlay._topology.repair_links
    overlay._topology.repair_links = lambda: settled.append(world.now) or settle()
    for number in range(100):
        overlay._link_failure_detector._blocked_node_pairs.append((world.now + number / 100, "n000", "n001"))
    for _ in range(100):
        world.step(0.02)
    assert 1 <= len(settled) <= 5


def test_node_that_reports_all_its_links_as_slow_gets_a_limited_number_of_new_neighbors():
    world = make_overlay(48, improve_s=0.5)
    for node in world.nodes.values():
        node.rtt_ms = lambda one, _: 59_999.0 if one == "n007" else 20.0
    seen = set(world.nodes["n007"].links["S"])
    for _ in range(240):
        world.run(0.25)
        seen |= world.nodes["n007"].links["S"]
    swap_quota = 4 * DEGREE
    assert len(seen) <= DEGREE + swap_quota * (1 + 60 / 300) + 1
