"""Tests of the links that survive a tracker's restart, failover or outage, with simulated nodes."""

from __future__ import annotations

from dataclasses import replace

import pytest
from support.simulated_nodes import (
    DEGREE,
    KEY,
    TrackerSimulation,
    get_stream_instructions,
    isolate_tracker,
    make_node_status,
    make_overlay,
    publisher_statuses,
)

from triplewire.broker.rights import UNRESTRICTED_ACCESS
from triplewire.gates.relay.protocol.statuses import NodeStreamStatus

pytestmark = pytest.mark.slow


def restart_tracker(world, *, together_s=3.0):
    """Restart the tracker, let each node report within `together_s`, and return the previous links."""
    before = world.links()
    world.started(seed=2)
    step_s = together_s / len(world.nodes)
    for name in world.nodes:
        world.step(step_s)
        world.speak(name)
    return before


@pytest.mark.parametrize("count", [3, 16, 64])
def test_tracker_restart_keeps_at_least_95_percent_of_the_links(count):
    world = make_overlay(count, collect_s=4.0, seed=5)
    world.run(5)
    before = restart_tracker(world)
    assert world.links() == before
    for _ in range(200):
        world.step()
        if not world.tracking.collect_metrics()["collecting"]:
            break
    world.settle()
    assert len(world.links() & before) >= 0.95 * len(before)
    assert set(world.degrees().values()) == {min(DEGREE, count - 1)}
    assert {epoch for node in world.nodes.values() for epoch, _ in node.taken.values()} == {world.tracking.epoch}


def test_node_leaving_just_after_a_tracker_restart_keeps_95_percent_of_the_other_links():
    world = make_overlay(64, collect_s=4.0, seed=5)
    world.run(5)
    before = world.links()
    world.started(seed=2)
    names = list(world.nodes)
    for number, name in enumerate(names):
        world.speak(name)
        if number == len(names) // 2:
            gone = names[3]
            world.die(gone)
            world.tracking.remove_node(gone, world.now)
            for node in world.nodes.values():
                node.links["S"].discard(gone)
    world.run(5)
    world.settle()
    left = {link for link in before if gone not in link}
    assert len(world.links() & left) >= 0.95 * len(left)
    assert set(world.degrees().values()) == {DEGREE}


def test_new_node_gets_no_neighbors_until_a_restarted_tracker_has_collected_existing_links():
    world = make_overlay(16, collect_s=4.0)
    world.run(5)
    world.started(seed=3)
    world.join("new")
    assert "S" not in world.tracking.get_instructions_for_node("new").streams
    for name in list(world.nodes):
        world.speak(name)
    world.run(5)
    world.settle()
    assert set(world.degrees().values()) == {DEGREE}


def test_restarted_tracker_stops_waiting_for_a_dead_node_once_no_neighbor_reports_it():
    world = make_overlay(24, collect_s=4.0)
    world.run(5)
    world.started(seed=4)
    world.die("n011")
    for name in list(world.nodes):
        world.speak(name)
    world.run(4.5)
    assert world.tracking.collect_metrics()["collecting"] == 1
    for node in world.nodes.values():
        node.links["S"].discard("n011")  # The nodes notice the dead link themselves.
    world.run(4.0)
    world.settle()
    assert world.tracking.collect_metrics()["collecting"] == 0
    assert set(world.degrees().values()) == {DEGREE}


def test_nodes_that_fail_over_one_by_one_keep_their_links():
    world = make_overlay(24)
    before = world.links()
    world.started(seed=5)
    for name in world.nodes:
        world.run(1.0, heartbeat_s=1e9)
        world.speak(name)
        assert world.links() == before
        for other in world.nodes:  # heartbeats of the nodes that have arrived
            if world.tracking.nodes.get(other) is not None:
                world.speak(other)
    world.run(4.0)
    world.settle()
    assert len(world.links() & before) >= 0.95 * len(before)


def fail_over(world, *, before=(), together_s=4.0, count=None):
    """Move the nodes one by one to a new tracker that already has the nodes `before`. Return the previous links."""
    links = world.links()
    old, nodes = list(world.nodes), dict(world.nodes)
    world.started(seed=9)
    world.nodes.clear()
    for name in before:
        world.join(name)
    world.run(1.0)
    for name in old[:count]:
        world.nodes[name] = nodes[name]
        world.speak(name)
        world.run(together_s / len(old))
    return links


def test_failover_to_a_tracker_that_has_a_node_keeps_the_links():
    world = make_overlay(24)
    links = fail_over(world, before=["new"])
    world.run(2.0)
    world.settle()
    assert len(world.links() & links) >= 0.9 * len(links)  # The new node is inserted into two links.
    assert set(world.degrees().values()) == {DEGREE}
    assert world.tracking.collect_metrics()["links"] == 2 * 25


def test_nodes_that_leave_during_a_failover_leave_no_links_behind():
    world = make_overlay(12, return_s=9.0)
    fail_over(world, before=["x", "a"], count=9)
    assert world.tracking.collect_metrics()["collecting"] == 1
    for name in ("a", "x", "n003"):
        world.die(name)
        world.tracking.remove_node(name, world.now)
    world.run(8.0)
    world.settle()
    assert len(world.nodes) == 8
    assert set(world.degrees().values()) == {DEGREE}
    assert world.tracking.collect_metrics()["links"] == 2 * 8


def report_false_link(world, name="liar"):
    """Add a node that reports a link to an unknown node, and return whether the stream is in a grace period."""
    stream_status = NodeStreamStatus("unknown-epoch", 1, {"unknown-node": 1.0})
    status = make_node_status(name, streams={"S": stream_status})
    world.tracking.handle_node_status(status, UNRESTRICTED_ACCESS, world.now)
    return world.tracking.collect_metrics()["collecting"] == 1


def test_false_link_reports_cannot_repeatedly_make_the_tracker_wait_for_returning_nodes():
    world = make_overlay(10, return_s=5.0)
    assert report_false_link(world, "liar0")
    world.run(6.0)
    assert world.tracking.collect_metrics()["collecting"] == 0
    report_false_link(world, "liar1")
    assert world.tracking.collect_metrics()["collecting"] == 0
    world.now += 50
    assert report_false_link(world, "liar2")


@pytest.mark.parametrize("count", [2, 64])
def test_nodes_that_return_after_an_outage_keep_their_links(count):
    world = make_overlay(count)
    before, epoch = world.links(), world.tracking.epoch
    isolate_tracker(world, 12.0)
    assert not len(world.tracking.nodes)
    world.run(8.0)
    assert world.tracking.epoch == epoch
    assert world.links() == before
    assert set(world.degrees().values()) == {min(DEGREE, count - 1)}
    assert not world.tracking.collect_metrics()["collecting"]


def test_returning_half_of_the_nodes_keeps_its_internal_links():
    world = make_overlay(40)
    apart = dict(list(world.nodes.items())[:20])
    among = {link for link in world.links() if link <= apart.keys()}
    for name in apart:
        world.die(name)
    world.run(10.0)
    assert len(world.tracking.nodes) == 20
    world.nodes |= apart
    world.run(4.0)
    world.settle()
    assert world.links() >= among
    world.run(10.0)
    world.settle()
    assert set(world.degrees().values()) == {DEGREE}


def test_tracker_stall_removes_no_node_and_changes_no_link():
    world = make_overlay(40)
    before = world.links()
    changes = world.tracking.counters.changes
    world.now += 60.0
    world.tracking.run_periodic_work(world.now)
    assert len(world.tracking.nodes) == 40
    world.run(10.0)
    assert world.links() == before
    assert (world.tracking.counters.gone, world.tracking.counters.changes) == (0, changes)


def test_new_nodes_without_links_do_not_extend_the_trackers_wait_for_returning_nodes():
    world = make_overlay(12)
    assert report_false_link(world)
    began = world.now
    while report_false_link(world):
        world.join(f"new{len(world.nodes)}")
        world.run(1.0)
    assert 9.0 <= world.now - began <= 12.0
    world.run(1.0)
    world.settle()
    assert min(world.degrees().values()) >= DEGREE - 1  # The liar holds some slots too.


def test_restarted_tracker_stops_waiting_for_nodes_ten_seconds_after_the_last_one_returned():
    world = make_overlay(12)
    gone = {f"n{number:03}" for number in range(4)}
    world.started(seed=6)
    stay = [name for name in world.nodes if name not in gone]
    for name in gone:
        world.die(name)
    for name in stay:
        world.speak(name)
    world.run(9.0)
    assert world.tracking.collect_metrics()["collecting"] == 1
    world.run(2.0)
    world.settle()
    assert world.tracking.collect_metrics()["collecting"] == 0
    assert set(world.degrees().values()) == {DEGREE}


def test_returning_nodes_extend_a_restarted_trackers_wait_only_up_to_the_configured_limit():
    world = make_overlay(12, return_s=20.0)
    nodes, world.nodes = world.nodes, {}
    world.started(seed=6)
    for name in list(nodes)[:5]:
        world.nodes[name] = nodes[name]
        world.speak(name)
        assert world.tracking.collect_metrics()["collecting"] == (world.now < 1000.0 + 20.5 + 12 * 0.02)
        world.run(6.0)
    assert world.tracking.collect_metrics()["collecting"] == 0


def test_existing_nodes_keep_their_neighbors_while_the_tracker_waits_for_returning_nodes():
    world = make_overlay(16)
    world.nodes["n003"].more = {
        "publishes": True,
        "key": KEY,
        "proof": publisher_statuses("n003", "S")["S"].proof,
    }
    world.run(4.0)
    before = {name: get_stream_instructions(world, name) for name in world.nodes}
    assert before["n003"].certificate
    assert report_false_link(world)
    for name in world.nodes:
        world.speak(name)
        assert get_stream_instructions(world, name) == replace(before[name], nodes=17)
    world.join("new")
    assert "S" not in world.tracking.get_instructions_for_node("new").streams
    gone = next(name for name in before if name not in world.nodes["n003"].links["S"] | {"n003"})
    former_neighbors = world.nodes[gone].links["S"]
    world.tracking.remove_node(gone, world.now)
    world.die(gone)
    world.step(0.2)
    for name in before.keys() & world.nodes.keys():
        instructions = get_stream_instructions(world, name)
        assert world.nodes[name].links["S"] == {neighbor.node for neighbor in instructions.neighbours}
        assert gone not in world.nodes[name].links["S"]
        assert (instructions.counter > before[name].counter) == (name in former_neighbors)
    world.run(14.0)
    world.settle()
    assert not world.tracking.collect_metrics()["collecting"]
    assert set(world.degrees().values()) == {DEGREE}


def test_degree_change_alters_no_link_while_the_tracker_waits_for_returning_nodes():
    degrees = {"S": 4}
    world = TrackerSimulation(degree=lambda stream: degrees[stream])
    for number in range(16):
        world.join(f"n{number}")
    world.settle()
    before = world.links()
    assert report_false_link(world)
    degrees["S"] = 5
    world.tracking.reauthorize_nodes(world.now)
    world.settle()
    assert world.links() == before
    world.run(12.0)
    world.settle()
    assert len(before - world.links()) <= 2  # The liar was inserted into two links.
    assert set(world.degrees().values()) == {5}


def test_trackers_wait_for_returning_nodes_is_not_restarted_soon_after_it_timed_out():
    world = TrackerSimulation()
    assert report_false_link(world)
    world.join("a")
    world.run(6.0)
    assert report_false_link(world)  # The liar keeps reporting.
    world.run(5.0)
    assert not world.tracking.collect_metrics()["collecting"]
    assert not report_false_link(world, "liar2")
    assert report_false_link(TrackerSimulation())
    world = make_overlay(8)
    assert not world.tracking.collect_metrics()["collecting"]
    assert report_false_link(world)
