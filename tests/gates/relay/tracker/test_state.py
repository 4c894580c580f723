"""Tests of a tracker's decisions, with simulated nodes: joins, restarts, failed links, permissions and abuse."""

from __future__ import annotations

import itertools
from collections import Counter
from dataclasses import replace

import pytest
from support.simulated_nodes import (
    KEY,
    WALL_CLOCK_START,
    AllowAllPolicy,
    OnlyAnnPolicy,
    SimulatedNode,
    TrackerSimulation,
    make_node_status,
    make_overlay,
    publisher_statuses,
)

from triplewire.broker.errors import Conflict, Forbidden, NotFound, TooManyRequests
from triplewire.broker.rights import UNRESTRICTED_ACCESS, Access
from triplewire.gates.relay.protocol.signed_batches import derive_chain_id
from triplewire.gates.relay.protocol.statuses import NodeStreamStatus
from triplewire.gates.relay.protocol.tickets import TrustedTrackerKeys, decode_base64url

pytestmark = pytest.mark.slow

DEGREE = 4


def trusted_keys(world):
    keys = TrustedTrackerKeys()
    keys.add_tracker_keys(world.key.export_jwks(), "http://t")
    return keys


def stream_instructions(world, name, stream="S"):
    return world.tracking.get_instructions_for_node(name).streams[stream]


def test_first_two_nodes_become_neighbors():
    world = TrackerSimulation()
    world.join("a")
    assert world.nodes["a"].taken["S"][0] == world.tracking.epoch
    assert world.nodes["a"].links["S"] == set()
    world.join("b")
    assert world.nodes["b"].links["S"] == {"a"}
    assert world.nodes["a"].links["S"] == set()
    world.settle()
    assert world.nodes["a"].links["S"] == {"b"}


def test_all_nodes_get_the_full_degree_with_symmetric_links():
    world = make_overlay(40)
    assert set(world.degrees().values()) == {DEGREE}
    for name, node in world.nodes.items():
        assert node.links["S"] == {next(iter(link - {name})) for link in world.links() if name in link}


def test_both_ends_of_a_link_get_the_same_valid_ticket():
    world = make_overlay(8)
    keys = trusted_keys(world)
    world.now += 200
    found = {}
    for name in world.nodes:
        for neighbour in stream_instructions(world, name).neighbours:
            ticket = keys.verify_link_ticket(neighbour.ticket, WALL_CLOCK_START + world.now)
            assert ticket.node_id_pair == {name, neighbour.node}
            assert ticket.stream_name == "S"
            assert ticket.expires_at - (WALL_CLOCK_START + world.now) >= world.config.ticket_s / 2
            assert neighbour.links_at == f"ws://{neighbour.node}.example:8002/links"
            assert found.setdefault(ticket.node_id_pair, neighbour.ticket) == neighbour.ticket


def test_link_tickets_are_renewed_without_changing_neighbors_or_the_instruction_number():
    world = make_overlay(8)
    before = stream_instructions(world, "n000")
    world.now += world.config.ticket_s / 2 + 1
    after = stream_instructions(world, "n000")
    assert after.counter == before.counter
    assert {neighbour.node for neighbour in after.neighbours} == {neighbour.node for neighbour in before.neighbours}
    assert {neighbour.ticket for neighbour in after.neighbours}.isdisjoint(
        neighbour.ticket for neighbour in before.neighbours
    )


def test_join_notifies_at_most_five_other_nodes():
    """The number does not grow with the size of the overlay."""
    world = TrackerSimulation()
    change_size_counts = Counter()
    for number in range(512):
        node = SimulatedNode(f"n{number}", f"r{number % 16}", links={"S": set()})
        world.tracking.handle_node_status(node.build_status_report(), UNRESTRICTED_ACCESS, world.now)
        world.now += 0.001
        # No heartbeats are sent, so the clock must not advance enough for a timeout.
        due = world.tracking.pop_nodes_due_for_instructions(world.now + world.config.debounce_s)
        for name in due:
            world.tracking.get_instructions_for_node(name)
        change_size_counts[1 + len(due)] += 1
    assert max(change_size_counts) <= 6
    topology = world.tracking.describe_topology("S")["nodes"]
    assert {len(node["neighbours"]) for node in topology.values()} == {DEGREE}


def test_leaving_node_causes_notifications_to_at_most_six_nodes_including_its_neighbors():
    world = make_overlay(60)
    neighbours = world.nodes["n010"].links["S"]
    world.die("n010")
    world.tracking.remove_node("n010", world.now)
    notified_nodes = set()
    for _ in range(30):
        notified_nodes.update(world.step())
    assert notified_nodes
    assert len(notified_nodes) <= DEGREE + 2
    assert neighbours <= notified_nodes
    assert set(world.degrees().values()) == {DEGREE}


def test_notifications_are_debounced_up_to_a_maximum_delay():
    world = TrackerSimulation()
    world.join("n")
    world.settle()
    for number in range(10):
        world.join(f"m{number}")
        world.now += 0.01
    assert world.tracking.pop_nodes_due_for_instructions(world.now) == []
    notified_nodes = world.tracking.pop_nodes_due_for_instructions(world.now + world.config.debounce_s)
    assert len(notified_nodes) == len(set(notified_nodes)) > 0
    world.settle()
    for number in range(10, 60):  # Nodes keep joining.
        world.join(f"m{number}")
        world.now += 0.05
        world.tracking.run_periodic_work(world.now)
        for name in world.tracking.pop_nodes_due_for_instructions(world.now):
            world.nodes[name].take(world.tracking.get_instructions_for_node(name))
    waiting = world.tracking._unsent_change_times_by_node.values()
    assert all(world.now - first <= world.config.max_debounce_s + 0.05 for first, _ in waiting)


def test_node_leaves_a_stream_by_omitting_it_from_its_status():
    world = TrackerSimulation()
    for number in range(12):
        world.join(f"n{number}", "S", "T")
        world.settle()
    node = world.nodes["n5"]
    counter = stream_instructions(world, "n5", "T").counter
    del node.links["S"]
    world.speak("n5")
    world.settle()
    assert set(world.tracking.get_instructions_for_node("n5").streams) == {"T"}
    assert stream_instructions(world, "n5", "T").counter == counter
    assert set(world.degrees("S").values()) == {DEGREE}
    assert "n5" not in world.degrees("S")


def test_silent_node_is_removed_and_its_neighbors_get_new_links():
    world = make_overlay(30)
    world.run(6)
    world.die("n007")
    began = world.now
    while world.tracking.nodes.get("n007") is not None:
        world.run(0.25)
    assert world.now - began <= world.config.silent_s + 0.5
    world.run(1.0)
    assert set(world.degrees().values()) == {DEGREE}
    assert world.tracking.counters.gone == 1


def test_no_state_remains_after_the_last_node_is_gone():
    world = TrackerSimulation()
    for number in range(20):
        world.join(f"n{number}", f"S{number % 3}", "T", region=f"r{number}")
    world.settle()
    for name in list(world.nodes):
        world.speak(name)
    for name in list(world.nodes):
        world.die(name)
        world.tracking.remove_node(name, world.now)
    tracking = world.tracking
    state = tracking.collect_metrics()
    assert (state["nodes"], state["streams"], state["members"], state["links"]) == (0, 0, 0, 0)
    assert tracking.overlay_manager.list_streams() == []
    assert not tracking.has_unsent_instructions
    assert tracking.consumer_redirector.choose_node("T") is None
    assert (
        tracking.overlay_manager.delay_estimator._reported_rtts,
        tracking.overlay_manager.delay_estimator._region_by_node,
    ) == ({}, {})
    with pytest.raises(NotFound):
        tracking.describe_topology("T")


def test_new_process_gets_a_node_id_only_after_the_old_one_has_ended():
    world = make_overlay(10)
    world.tracking.nodes.open_instruction_stream("n003", "1")
    again = SimulatedNode("n003", instance="2", links={"S": set()})
    with pytest.raises(Conflict):
        world.tracking.handle_node_status(again.build_status_report(), UNRESTRICTED_ACCESS, world.now)
    assert world.tracking.nodes.get("n003").last_reported_status.instance == "1"
    world.tracking.nodes.close_instruction_stream(world.tracking.nodes.get("n003"), world.now)
    before = stream_instructions(world, "n003").counter
    world.nodes["n003"] = again
    world.speak("n003")
    assert world.tracking.nodes.get("n003").last_reported_status.instance == "2"
    assert stream_instructions(world, "n003").counter > before
    world.settle()
    assert set(world.degrees().values()) == {DEGREE}


def test_neighbors_learn_of_a_changed_link_url():
    world = make_overlay(6)
    moved = replace(world.nodes["n000"].build_status_report(), links_at="ws://moved:1/links")
    world.tracking.handle_node_status(moved, UNRESTRICTED_ACCESS, world.now)
    world.settle()
    for name in ("n001", "n002", "n003", "n004", "n005"):
        for neighbour in stream_instructions(world, name).neighbours:
            assert neighbour.node != "n000" or neighbour.links_at == "ws://moved:1/links"


# Restarts and failover.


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


def test_false_link_reports_cannot_repeatedly_make_the_tracker_wait_for_returning_nodes():
    world = make_overlay(10, return_s=5.0)

    def lie(name):
        status = make_node_status(name, streams={"S": NodeStreamStatus("elsewhere", 1, {"nobody": 1.0})})
        world.tracking.handle_node_status(status, UNRESTRICTED_ACCESS, world.now)
        return world.tracking.collect_metrics()["collecting"]

    assert lie("liar0") == 1
    world.run(6.0)
    assert world.tracking.collect_metrics()["collecting"] == 0
    assert lie("liar1") == 0
    world.now += 50
    assert lie("liar2") == 1


def isolate_tracker(world, seconds):
    """Let time pass without any contact between the tracker and its nodes."""
    for _ in range(int(seconds * 4)):
        world.now += 0.25
        world.tracking.run_periodic_work(world.now)
        world.tracking.pop_nodes_due_for_instructions(world.now)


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
    assert lie(world)
    began = world.now
    while lie(world):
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


def lie(world, name="liar"):
    """Add a node that reports a link to an unknown node, and return whether the stream is in a grace period."""
    status = make_node_status(name, streams={"S": NodeStreamStatus("elsewhere", 1, {"nobody": 1.0})})
    world.tracking.handle_node_status(status, UNRESTRICTED_ACCESS, world.now)
    return world.tracking.collect_metrics()["collecting"] == 1


def test_existing_nodes_keep_their_neighbors_while_the_tracker_waits_for_returning_nodes():
    world = make_overlay(16)
    world.nodes["n003"].more = {
        "publishes": True,
        "key": KEY,
        "proof": publisher_statuses("n003", "S")["S"].proof,
    }
    world.run(4.0)
    before = {name: stream_instructions(world, name) for name in world.nodes}
    assert before["n003"].certificate
    assert lie(world)
    for name in world.nodes:
        world.speak(name)
        assert stream_instructions(world, name) == replace(before[name], nodes=17)
    world.join("new")
    assert "S" not in world.tracking.get_instructions_for_node("new").streams
    gone = next(name for name in before if name not in world.nodes["n003"].links["S"] | {"n003"})
    bereaved = world.nodes[gone].links["S"]
    world.tracking.remove_node(gone, world.now)
    world.die(gone)
    world.step(0.2)
    for name in before.keys() & world.nodes.keys():
        instructions = stream_instructions(world, name)
        assert world.nodes[name].links["S"] == {one.node for one in instructions.neighbours}
        assert gone not in world.nodes[name].links["S"]
        assert (instructions.counter > before[name].counter) == (name in bereaved)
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
    assert lie(world)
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
    assert lie(world)
    world.join("a")
    world.run(6.0)
    assert lie(world)  # The liar keeps reporting.
    world.run(5.0)
    assert not world.tracking.collect_metrics()["collecting"]
    assert not lie(world, "liar2")
    assert lie(TrackerSimulation())
    world = make_overlay(8)
    assert not world.tracking.collect_metrics()["collecting"]
    assert lie(world)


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


# Permissions.


def publisher_status(name, client="ann", streams=("S",)):
    return make_node_status(name, streams=publisher_statuses(name, *streams)), Access(client)


def test_refused_stream_does_not_affect_the_nodes_other_streams():
    world = TrackerSimulation(judge=OnlyAnnPolicy())
    status, who = publisher_status("a", "bob", streams=("S", "T"))
    found = world.tracking.handle_node_status(status, who, world.now).streams
    assert found["T"].refused == "not for you"
    assert (found["S"].refused, found["S"].certificate) == ("", "")
    assert world.tracking.overlay_manager.list_streams() == ["S"]


def test_publisher_gets_a_certificate_that_is_renewed_at_half_its_lifetime():
    world = TrackerSimulation(judge=OnlyAnnPolicy())
    status, who = publisher_status("a")
    certificate = world.tracking.handle_node_status(status, who, world.now).streams["S"].certificate
    verified = trusted_keys(world).verify_certificate(certificate, WALL_CLOCK_START + world.now)
    assert (verified.publisher_client_id, verified.node_id, verified.chain_id, verified.link_url) == (
        "ann",
        "a",
        derive_chain_id("S", "a", decode_base64url(KEY)),
        status.links_at,
    )
    assert world.tracking.handle_node_status(status, who, world.now).streams["S"].certificate == certificate
    world.now += world.config.ticket_s / 2 + 1
    assert world.tracking.handle_node_status(status, who, world.now).streams["S"].certificate != certificate


def test_revoked_rights_are_pushed_without_waiting_for_a_status():
    judge = OnlyAnnPolicy()
    world = TrackerSimulation(judge=judge)
    status, who = publisher_status("a", streams=("S", "T"))
    world.tracking.handle_node_status(status, who, world.now)
    assert stream_instructions(world, "a", "T").certificate
    judge.allowed = frozenset()
    world.tracking.reauthorize_nodes(world.now)
    assert world.tracking.pop_nodes_due_for_instructions(world.now + 1) == ["a"]
    assert stream_instructions(world, "a", "T").refused == "not for you"
    assert stream_instructions(world, "a", "S").certificate == ""
    assert world.tracking.overlay_manager.list_streams() == ["S"]


def test_stolen_public_key_gets_no_certificate_without_a_valid_proof():
    world = TrackerSimulation(judge=OnlyAnnPolicy())
    status, _ = publisher_status("n05")
    stream_status = status.streams["S"]
    thief = Access("ann")
    of_another = publisher_statuses("mallory", "S")["S"].proof
    for proof in ("A" * 86, of_another, publisher_statuses("n05", "T")["T"].proof):
        stolen = make_node_status("n05", streams={"S": replace(stream_status, proof=proof)})
        assert world.tracking.handle_node_status(stolen, thief, world.now).streams["S"].certificate == ""
    assert world.tracking.collect_metrics()["unproven"] == 3
    assert world.tracking.handle_node_status(status, thief, world.now).streams["S"].certificate


def test_instruction_number_rises_each_time_a_node_is_refused_or_readmitted():
    judge = OnlyAnnPolicy()
    world = TrackerSimulation(judge=judge)
    status, who = publisher_status("a", streams=("T",))
    numbers = []
    for allowed in ({"ann"}, (), {"ann"}, ()):
        judge.allowed = allowed
        for _ in range(2):
            instructions = world.tracking.handle_node_status(status, who, world.now).streams["T"]
            assert bool(instructions.refused) != bool(allowed)
            numbers.append(instructions.counter)
    admitted, refused = numbers[:2] + numbers[4:6], numbers[2:4] + numbers[6:]
    assert max(admitted[:2]) < min(refused[:2]) <= max(refused[:2]) < min(admitted[2:]) <= max(admitted[2:])
    assert max(admitted) < min(refused[2:])


class UnloadedPolicy(OnlyAnnPolicy):
    """A policy whose registry has not been read yet."""

    is_registry_loaded = False


def test_restarted_tracker_changes_no_links_and_admits_no_node_until_it_reads_the_registry():
    judge, degrees = UnloadedPolicy(), {}
    judge.is_registry_loaded = True
    world = TrackerSimulation(judge=judge, degree=lambda _: degrees.get("S", 0), collect_s=4.0)
    degrees["S"] = 6
    for number in range(20):
        world.join(f"n{number:03}")
    world.run(6)
    world.settle()
    before = world.links()
    assert set(world.degrees().values()) == {6}
    counters = {name: node.apply_stream_instructions for name, node in world.nodes.items()}

    judge.is_registry_loaded, degrees["S"] = False, 0
    world.started(seed=2)
    world.run(60)
    status, who = publisher_status("p")
    assert not world.tracking.handle_node_status(status, who, world.now).streams
    world.tracking.remove_node("p", world.now)
    refused, who = publisher_status("b", "bob", streams=("T",))
    assert world.tracking.handle_node_status(refused, who, world.now).streams["T"].refused
    assert world.links() == before
    assert counters == {name: node.apply_stream_instructions for name, node in world.nodes.items()}

    judge.is_registry_loaded, degrees["S"] = True, 6
    world.tracking.reauthorize_nodes(world.now)
    # Still in the grace period.
    assert not world.tracking.handle_node_status(replace(status, instance="2"), who, world.now).streams
    world.tracking.remove_node("p", world.now)
    world.run(6)
    world.settle()
    assert world.links() == before


def test_instructions_include_the_number_of_nodes_in_the_stream():
    world = TrackerSimulation()
    world.join("a")
    assert stream_instructions(world, "a").nodes == 1
    world.join("b", "S", "T")
    assert (stream_instructions(world, "a").nodes, stream_instructions(world, "b", "T").nodes) == (2, 1)


def test_same_key_gives_a_different_publisher_id_for_each_node_and_stream():
    world = TrackerSimulation()
    keys = trusted_keys(world)
    replies = [world.tracking.handle_node_status(*publisher_status(name, streams="ST"), world.now) for name in "ab"]
    chains = {
        keys.verify_certificate(instructions.certificate, WALL_CLOCK_START + world.now).chain_id
        for reply in replies
        for instructions in reply.streams.values()
    }
    assert len(chains) == 4


def test_only_nodes_in_a_stream_get_a_ticket_to_connect_to_its_publishing_node():
    world = make_overlay(12)
    world.tracking.handle_node_status(*publisher_status("p"), world.now)
    chain = derive_chain_id("S", "p", decode_base64url(KEY)).hex()
    found = world.tracking.find_publishing_node("n002", "S", chain)
    ticket = trusted_keys(world).verify_link_ticket(found.ticket, WALL_CLOCK_START + world.now)
    assert (found.node, found.links_at) == ("p", "ws://p.example:8002/links")
    assert (ticket.stream_name, ticket.node_id_pair) == ("S", {"n002", "p"})
    for name, stream, asked, error in (
        ("stranger", "S", chain, Forbidden),
        ("n002", "T", chain, Forbidden),
        ("n002", "S", "00" * 8, NotFound),
        ("p", "S", chain, Forbidden),
    ):
        with pytest.raises(error):
            world.tracking.find_publishing_node(name, stream, asked)
    world.tracking.remove_node("p", world.now)
    with pytest.raises(NotFound):
        world.tracking.find_publishing_node("n002", "S", "ab" * 8)


# Redirects of consumers.


# Topology, degree and delays.


def test_topology_lists_each_link_at_both_ends_with_the_same_delay():
    world = make_overlay(10)
    found = world.tracking.describe_topology("S")
    assert (found["stream"], found["epoch"], found["degree"]) == ("S", world.tracking.epoch, DEGREE)
    nodes = found["nodes"]
    assert set(nodes) == set(world.nodes)
    for name, node in nodes.items():
        assert node["streams_at"] == f"http://{name}.example:8001"
        for peer, delay_ms in node["neighbours"].items():
            assert nodes[peer]["neighbours"][name] == delay_ms > 0
    assert world.tracking.overlay_manager.get_overlay_or_raise("S").summarize_member_counts() == {
        "nodes": 10,
        "consumers": 0,
        "publishers": 0,
        "degree": DEGREE,
        "collecting": False,
    }


def test_registry_sets_the_number_of_neighbors_per_node_for_a_stream():
    world = TrackerSimulation(degree=lambda stream: 3 if stream == "T" else 0)
    for number in range(12):
        world.join(f"n{number}", "S", "T")
    world.settle()
    assert set(world.degrees("S").values()) == {4}
    assert set(world.degrees("T").values()) == {3}


def test_degree_change_keeps_as_many_links_as_possible():
    degrees = {"S": 4}
    world = TrackerSimulation(degree=lambda stream: degrees[stream])
    for number in range(20):
        world.join(f"n{number}")
    world.settle()
    before = world.links()
    for degree in (6, 3):
        degrees["S"] = degree
        world.tracking.reauthorize_nodes(world.now)
        world.settle()
        assert set(world.degrees().values()) == {degree}
        assert world.tracking.collect_metrics()["links"] == 20 * degree / 2 == len(world.links())
        assert before <= world.links() or degree < 4
    world.started(seed=3)
    degrees["S"] = 4
    for name in world.nodes:
        world.speak(name)
    degrees["S"] = 5
    world.tracking.reauthorize_nodes(world.now)  # during the grace period
    world.run(3)
    world.settle()
    assert set(world.degrees().values()) == {5}


def test_link_delay_is_half_of_the_larger_reported_round_trip():
    world = make_overlay(6)
    for node in world.nodes.values():
        node.rtt_ms = lambda one, _: 40.0 if one == "n000" else 10.0
    for name in world.nodes:
        world.speak(name)
    neighbours = world.tracking.describe_topology("S")["nodes"]["n000"]["neighbours"]
    assert set(neighbours.values()) == {20.0}
    assert world.tracking.describe_topology("S")["nodes"]["n001"]["neighbours"].get("n002", 5.0) == 5.0


def test_measured_round_trip_replaces_the_default_once_both_ends_report_or_after_a_timeout():
    for first, other in (("a", "b"), ("b", "a")):
        world = TrackerSimulation()
        world.join("a", region="eu", rtt_ms=lambda _, __: 0.001)
        world.join("b", region="us", rtt_ms=lambda _, __: 300.0)
        world.settle()
        delays = world.tracking.overlay_manager.delay_estimator
        world.speak(first)
        assert delays.estimate_delay_ms("a", "b") == 70.0
        world.speak(other)
        assert delays.estimate_delay_ms("a", "b") == 150.0
    world = TrackerSimulation()
    for name in ("a", "b"):
        world.join(name, region="eu", rtt_ms=lambda _, __: 300.0)
    world.settle()
    world.nodes["b"].rtt_ms = lambda _, __: 0.0  # not measured yet
    for _ in range(5):
        assert world.tracking.overlay_manager.delay_estimator.estimate_delay_ms("a", "b") == 0.1
        world.run(1.0)
        world.speak("a")
    world.run(10.0)
    assert world.tracking.overlay_manager.delay_estimator.estimate_delay_ms("a", "b") == 150.0


def record_exchanges(world, seconds):
    """Let time pass, and return the time and the nodes of each link exchange."""
    overlay = world.tracking.overlay_manager.get_overlay_or_raise("S")
    exchanged, improve = [], type(overlay).swap_links_to_reduce_delay

    def improving(most, now):
        improved = improve(overlay, most, now)
        if improved.nodes_with_new_neighbors:
            exchanged.append((now, improved.nodes_with_new_neighbors))
        return improved

    world.tracking.overlay_manager._overlays_by_stream["S"] = OverlayProxy(overlay, improving)
    world.run(seconds, step_s=0.05)
    world.tracking.overlay_manager._overlays_by_stream["S"] = overlay
    return exchanged


class OverlayProxy:
    """A proxy for an overlay that replaces its `improve` method."""

    def __init__(self, overlay, improve):
        self._overlay, self.swap_links_to_reduce_delay = overlay, improve

    def __getattr__(self, name):
        return getattr(self._overlay, name)


def test_link_swaps_within_half_a_second_involve_different_nodes():
    world = make_overlay(48, improve_s=0.5, choice="uniform")
    found = record_exchanges(world, 10)
    pairs = [(one, other) for one, other in itertools.combinations(found, 2) if other[0] - one[0] < 0.49]
    assert len(pairs) > 10
    assert all(one[1].isdisjoint(other[1]) for one, other in pairs)
    for now, _ in found:
        assert sum(len(nodes) for moment, nodes in found if now - 0.49 < moment <= now) <= 48 / 4 + 3


def test_link_swap_uses_more_of_a_nodes_quota_if_only_that_node_reports_the_link_as_slow():
    world = make_overlay(24, improve_s=0.5, choice="uniform")
    for node in world.nodes.values():
        node.rtt_ms = lambda one, other: 59_999.0 if one == "n007" else 10.0 + abs(int(one[1:]) - int(other[1:]))
    for name in world.nodes:
        world.speak(name)
    found = Counter(name for _, nodes in record_exchanges(world, 20) for name in nodes)
    spent = world.tracking.overlay_manager.get_overlay_or_raise(
        "S"
    )._link_swap_rate_limiter._allowance_used_until_by_key
    step_s = 300 / (4 * DEGREE)
    assert found["n007"] > 3
    assert spent["n007"] - world.now > (found["n007"] - 2.5) * step_s
    honest = [name for name in found if name != "n007" and found[name] > 5]
    assert honest
    assert all(spent[name] - world.now < 0.75 * found[name] * step_s for name in honest)


def test_instructions_carry_the_p99_delay_once_it_is_estimated():
    world = make_overlay(6)
    assert stream_instructions(world, "n000").p99_ms == 0.0
    world.tracking.overlay_manager.get_overlay_or_raise("S").delivery_delay_p99_ms = 123.457
    assert stream_instructions(world, "n000").p99_ms == 123.457


def test_links_are_swapped_only_in_overlays_up_to_the_configured_size():
    world = make_overlay(24, improve_s=1.0, choice="uniform")
    world.run(60)
    assert world.tracking.counters.improvements > 0
    assert set(world.degrees().values()) == {DEGREE}
    large = make_overlay(24, improve_s=1.0, improve_nodes=10)
    large.run(20)
    assert large.tracking.counters.improvements == 0


def test_same_seed_and_calls_build_the_same_overlay():
    first, again, other = make_overlay(50, seed=1), make_overlay(50, seed=1), make_overlay(50, seed=2)
    assert first.links() == again.links() != other.links()
    assert first.tracking.epoch == again.tracking.epoch != other.tracking.epoch


# Limits on the harm that one node or client can do.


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
    assert len(stream_instructions(world, "x").neighbours) == DEGREE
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
    for again in range(4):
        for name in names:
            stream_status = NodeStreamStatus()
            if again:
                one = instructions_by_node[name].streams["S"]
                stream_status = NodeStreamStatus(
                    instructions_by_node[name].epoch, one.counter, {peer.node: 1.0 for peer in one.neighbours}
                )
            world.tracking.handle_node_status(make_node_status(name, streams={"S": stream_status}), ann, world.now)
        for _ in range(6):
            world.step(0.25)
        instructions_by_node = {name: world.tracking.get_instructions_for_node(name) for name in names}
        assert all(len(one.streams["S"].neighbours) == DEGREE for one in instructions_by_node.values())
        isolate_tracker(world, 9.0)
        assert not len(world.tracking.nodes)
    assert world.tracking.counters.put_off == 0


def test_rejoining_one_stream_is_rate_limited_without_affecting_others():
    world = TrackerSimulation(rejoin_s=5.0, silent_s=1000.0)
    for number in range(12):
        world.join(f"n{number}", "S", "T")
    world.settle()
    counters = {name: stream_instructions(world, name, "T").counter for name in world.nodes}
    for _ in range(100):
        del world.nodes["n3"].links["S"]
        world.speak("n3")
        world.nodes["n3"].links["S"] = set()
        world.speak("n3")
        world.step(0.1)
    assert world.tracking.counters.joins <= 2 * 12 + 5 + 2
    assert counters == {name: stream_instructions(world, name, "T").counter for name in world.nodes}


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
    most = 4 * DEGREE
    assert len(seen) <= DEGREE + most * (1 + 60 / 300) + 1
