"""Tests of the JOIN and LEAVE handshake for one stream, with messages and instructions in any order."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from support.fake_link import FakeLink
from support.overlay import RecordingSink, until

from triplewire.broker.config.overlay import RelayConfig
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.forwarding import StreamForwarder
from triplewire.gates.relay.node import membership
from triplewire.gates.relay.node.membership import StreamMembership
from triplewire.gates.relay.protocol.messages import JoinMessage, LeaveMessage
from triplewire.gates.relay.protocol.statuses import Neighbor, StreamInstructions

pytestmark = pytest.mark.usefixtures("simulated_time")

TICKET = "a.b.c"


@pytest.fixture
async def member():
    forwarding = StreamForwarder(
        RecordingSink(), RelayConfig(), NodeCounts(), lambda *_: None, lambda _: None, lambda: False
    )
    changed = []
    found = StreamMembership("news", forwarding, changed.append, dial_timeout_s=0.05)
    found.changed = changed
    found.join_stream()
    yield found
    await forwarding.close()


def instruct(member, counter, *peers, epoch="e", **more):
    """Apply instructions that assign `peers`, and offer the stream to those that are given as links."""
    names = [peer if isinstance(peer, str) else peer.peer for peer in peers]
    neighbors = tuple(Neighbor(name, "ws://x:1/links", TICKET) for name in names)
    is_applied = member.apply_instructions(epoch, StreamInstructions(counter, neighbors, **more))
    if is_applied:
        for peer in peers:
            if not isinstance(peer, str):
                member.offer_stream(peer)
        member.reconcile()
    return is_applied


async def test_stream_is_shared_once_both_ends_have_sent_join(member):
    a, b = FakeLink("a"), FakeLink("b")
    instruct(member, 1, a, "b")
    assert a.said == [JoinMessage("news", TICKET)] and "a" not in member.forwarder
    member.handle_join(a)
    assert "a" in member.forwarder
    member.handle_join(b)
    assert b.said == [JoinMessage("news", TICKET)] and "b" in member.forwarder
    instruct(member, 1, a, b)
    assert len(a.said) == len(b.said) == 1
    assert member.build_status().neighbours == {"a": 7.0, "b": 7.0}
    assert member.changed == ["news", "news"]


async def test_older_instructions_are_ignored_unless_the_epoch_is_new(member):
    """Instructions with the same counter apply, because their tickets may be newer."""
    assert instruct(member, 5, "a")
    assert not instruct(member, 4, "b")
    assert instruct(member, 5, "a", "b")
    assert instruct(member, 1, "c", epoch="f")
    assert set(member.assigned_neighbors) == {"c"}
    assert (member.build_status().epoch, member.build_status().counter) == ("f", 1)


async def test_refusals_are_ordered_with_other_instructions(member):
    assert instruct(member, 5, "a")
    assert not instruct(member, 4, refused="not for you")
    assert not member.refusal_reason
    assert instruct(member, 6, refused="not for you")
    assert not instruct(member, 5, "a")
    assert (member.refusal_reason, member.assigned_neighbors) == ("not for you", {})
    assert instruct(member, 7, "a")
    assert not member.refusal_reason


async def test_node_without_neighbors_is_disconnected_unless_it_is_the_only_node(member, monkeypatch):
    now = [1000.0]
    monkeypatch.setattr(member, "_loop", SimpleNamespace(time=lambda: now[0]))

    def is_connected_later():
        now[0] += 1.0
        return member.is_connected

    member.join_stream()
    assert member.is_connected
    assert not is_connected_later()  # never instructed
    a = FakeLink("a")
    member.handle_join(a)
    for counter, peers, nodes, expected in (
        (1, (), 1, True),
        (2, ("b",), 2, False),
        (3, (a, "b"), 3, True),
        (4, ("b",), 2, False),
        (5, (), 2, False),  # unreachable for all other nodes
        (6, (), 1, True),
    ):
        instruct(member, counter, *peers, nodes=nodes)
        assert is_connected_later() is expected, counter
    instruct(member, 7, refused="not for you", nodes=0)
    assert not is_connected_later()
    instruct(member, 8, nodes=1)
    assert is_connected_later()
    member.reconcile()
    instruct(member, 9, "c", nodes=2)
    assert member.is_connected  # It was connected until just now.


async def test_old_neighbor_is_left_when_its_replacement_joins(member):
    a, b, c = FakeLink("a"), FakeLink("b"), FakeLink("c")
    for link in (a, b):
        member.handle_join(link)
    instruct(member, 1, a, b)
    instruct(member, 2, b, c)
    assert set(member.forwarder.neighbors) == {"a", "b"}
    assert LeaveMessage("news") not in a.said
    member.handle_join(c)
    assert set(member.forwarder.neighbors) == {"b", "c"}
    assert a.said[-1] == LeaveMessage("news")


async def test_old_neighbor_is_left_if_its_replacement_fails_or_times_out(member, monkeypatch):
    monkeypatch.setattr(membership, "_MIN_JOIN_INTERVAL_S", 0.0)
    a, b = FakeLink("a"), FakeLink("b")
    for link in (a, b):
        member.handle_join(link)
    instruct(member, 1, a, b)
    instruct(member, 2, b, "c")
    member.handle_dial_failure("c")
    assert set(member.forwarder.neighbors) == {"b"}
    assert member.build_status().neighbours == {"b": 7.0, "c": None}
    member.handle_join(a)
    instruct(member, 3, a, b)
    instruct(member, 4, a, "d")
    monkeypatch.setattr(membership, "_REPLACEMENT_TIMEOUT_S", 0.0)
    member.reconcile()
    assert set(member.forwarder.neighbors) == {"a"}


async def test_surplus_neighbors_are_left_at_once(member):
    links = [FakeLink(name) for name in "abcd"]
    for link in links:
        member.handle_join(link)
    instruct(member, 1, *links)
    instruct(member, 2, *links[:2])
    assert set(member.forwarder.neighbors) == {"a", "b"}


async def test_unassigned_peer_is_sent_leave_after_a_timeout(member, monkeypatch):
    monkeypatch.setattr(membership, "_UNASSIGNED_JOIN_TIMEOUT_S", 0.05)
    x, y = FakeLink("x"), FakeLink("y")
    member.handle_join(x)
    member.handle_join(y)
    assert not member.forwarder.neighbors
    assert member.has_ticket_from(x) and member.needs_link("x")
    instruct(member, 1, y)
    assert "y" in member.forwarder

    def sent_away():
        member.reconcile()
        return x.said == [LeaveMessage("news")]

    await until(sent_away)
    assert not member.has_ticket_from(x) and not member.needs_link("x")
    assert "y" in member.forwarder


async def test_repeated_joins_to_one_peer_are_rate_limited(member, monkeypatch):
    monkeypatch.setattr(membership, "_MIN_JOIN_INTERVAL_S", 0.1)
    a = FakeLink("a")
    instruct(member, 1, a)
    shared = 0
    for _ in range(50):
        member.handle_join(a)
        shared += "a" in member.forwarder
        member.remove_link(a)
    assert shared == 1
    member.handle_join(a)

    def let_in():
        member.reconcile()
        return "a" in member.forwarder

    await until(let_in)


async def test_join_is_sent_again_after_a_leave_only_with_new_instructions(member, monkeypatch):
    monkeypatch.setattr(membership, "_MIN_JOIN_INTERVAL_S", 0.0)
    a = FakeLink("a")
    member.handle_join(a)
    instruct(member, 1, a)
    member.remove_link(a)
    assert "a" not in member.forwarder
    assert len(a.said) == 1
    instruct(member, 2, a)
    assert a.said == [JoinMessage("news", TICKET)] * 2
    member.handle_join(a)
    assert "a" in member.forwarder


async def test_neighbor_that_does_not_join_in_time_is_reported_unreachable(member):
    a = FakeLink("a")
    instruct(member, 1, "a", "b")
    assert member.build_status().neighbours == {}

    def missed():
        member.reconcile()
        return member.build_status().neighbours == {"a": None, "b": None}

    await until(missed)
    member.handle_join(a)
    assert member.build_status().neighbours == {"a": 7.0, "b": None}
    instruct(member, 2, a)
    assert member.build_status().neighbours == {"a": 7.0}


async def test_leaving_the_stream_sends_leave_to_all_peers(member):
    a, x = FakeLink("a"), FakeLink("x")
    member.handle_join(a)
    member.handle_join(x)
    instruct(member, 1, a)
    member.leave_stream()
    assert a.said[-1] == x.said[-1] == LeaveMessage("news")
    assert not member.forwarder.neighbors and not member.assigned_neighbors
    member.handle_join(a)
    assert "a" not in member.forwarder
