"""Tests of the streams, certificates and tickets that a tracker grants to simulated nodes."""

from __future__ import annotations

from dataclasses import replace

import pytest
from support.simulated_nodes import (
    KEY,
    WALL_CLOCK_START,
    OnlyAnnPolicy,
    TrackerSimulation,
    build_trusted_keys,
    get_stream_instructions,
    make_node_status,
    make_overlay,
    publisher_statuses,
)

from triplewire.broker.errors import Forbidden, NotFound
from triplewire.broker.rights import Access
from triplewire.gates.relay.protocol.signed_batches import derive_chain_id
from triplewire.gates.relay.protocol.tickets import decode_base64url

pytestmark = pytest.mark.slow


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
    verified = build_trusted_keys(world).verify_certificate(certificate, WALL_CLOCK_START + world.now)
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
    assert get_stream_instructions(world, "a", "T").certificate
    judge.allowed = frozenset()
    world.tracking.reauthorize_nodes(world.now)
    assert world.tracking.pop_nodes_due_for_instructions(world.now + 1) == ["a"]
    assert get_stream_instructions(world, "a", "T").refused == "not for you"
    assert get_stream_instructions(world, "a", "S").certificate == ""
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
    counters = {name: node.applied_instruction_count for name, node in world.nodes.items()}

    judge.is_registry_loaded, degrees["S"] = False, 0
    world.started(seed=2)
    world.run(60)
    status, who = publisher_status("p")
    assert not world.tracking.handle_node_status(status, who, world.now).streams
    world.tracking.remove_node("p", world.now)
    refused, who = publisher_status("b", "bob", streams=("T",))
    assert world.tracking.handle_node_status(refused, who, world.now).streams["T"].refused
    assert world.links() == before
    assert counters == {name: node.applied_instruction_count for name, node in world.nodes.items()}

    judge.is_registry_loaded, degrees["S"] = True, 6
    world.tracking.reauthorize_nodes(world.now)
    # Still in the grace period.
    assert not world.tracking.handle_node_status(replace(status, instance="2"), who, world.now).streams
    world.tracking.remove_node("p", world.now)
    world.run(6)
    world.settle()
    assert world.links() == before


def test_same_key_gives_a_different_publisher_id_for_each_node_and_stream():
    world = TrackerSimulation()
    keys = build_trusted_keys(world)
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
    ticket = build_trusted_keys(world).verify_link_ticket(found.ticket, WALL_CLOCK_START + world.now)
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
