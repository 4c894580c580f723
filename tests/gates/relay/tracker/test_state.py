"""Tests of the links that a tracker chooses as simulated nodes join, leave and report their delays."""

from __future__ import annotations

import itertools
from collections import Counter
from dataclasses import replace

import pytest
from support.simulated_nodes import (
    DEGREE,
    WALL_CLOCK_START,
    SimulatedNode,
    TrackerSimulation,
    build_trusted_keys,
    get_stream_instructions,
    make_overlay,
)

from triplewire.broker.errors import Conflict, NotFound
from triplewire.broker.rights import UNRESTRICTED_ACCESS

pytestmark = pytest.mark.slow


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
    keys = build_trusted_keys(world)
    world.now += 200
    found = {}
    for name in world.nodes:
        for neighbour in get_stream_instructions(world, name).neighbours:
            ticket = keys.verify_link_ticket(neighbour.ticket, WALL_CLOCK_START + world.now)
            assert ticket.node_id_pair == {name, neighbour.node}
            assert ticket.stream_name == "S"
            assert ticket.expires_at - (WALL_CLOCK_START + world.now) >= world.config.ticket_s / 2
            assert neighbour.links_at == f"ws://{neighbour.node}.example:8002/links"
            assert found.setdefault(ticket.node_id_pair, neighbour.ticket) == neighbour.ticket


def test_link_tickets_are_renewed_without_changing_neighbors_or_the_instruction_number():
    world = make_overlay(8)
    before = get_stream_instructions(world, "n000")
    world.now += world.config.ticket_s / 2 + 1
    after = get_stream_instructions(world, "n000")
    assert after.counter == before.counter
    assert {neighbour.node for neighbour in after.neighbours} == {neighbour.node for neighbour in before.neighbours}
    assert {neighbour.ticket for neighbour in after.neighbours}.isdisjoint(
        neighbour.ticket for neighbour in before.neighbours
    )


def test_instructions_include_the_number_of_nodes_in_the_stream():
    world = TrackerSimulation()
    world.join("a")
    assert get_stream_instructions(world, "a").nodes == 1
    world.join("b", "S", "T")
    assert (get_stream_instructions(world, "a").nodes, get_stream_instructions(world, "b", "T").nodes) == (2, 1)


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
    counter = get_stream_instructions(world, "n5", "T").counter
    del node.links["S"]
    world.speak("n5")
    world.settle()
    assert set(world.tracking.get_instructions_for_node("n5").streams) == {"T"}
    assert get_stream_instructions(world, "n5", "T").counter == counter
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
    before = get_stream_instructions(world, "n003").counter
    world.nodes["n003"] = again
    world.speak("n003")
    assert world.tracking.nodes.get("n003").last_reported_status.instance == "2"
    assert get_stream_instructions(world, "n003").counter > before
    world.settle()
    assert set(world.degrees().values()) == {DEGREE}


def test_neighbors_learn_of_a_changed_link_url():
    world = make_overlay(6)
    moved = replace(world.nodes["n000"].build_status_report(), links_at="ws://moved:1/links")
    world.tracking.handle_node_status(moved, UNRESTRICTED_ACCESS, world.now)
    world.settle()
    for name in ("n001", "n002", "n003", "n004", "n005"):
        for neighbour in get_stream_instructions(world, name).neighbours:
            assert neighbour.node != "n000" or neighbour.links_at == "ws://moved:1/links"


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
    assert get_stream_instructions(world, "n000").p99_ms == 0.0
    world.tracking.overlay_manager.get_overlay_or_raise("S").delivery_delay_p99_ms = 123.457
    assert get_stream_instructions(world, "n000").p99_ms == 123.457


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
