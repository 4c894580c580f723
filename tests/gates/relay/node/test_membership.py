"""Tests of the JOIN and LEAVE handshake for one stream, with messages and instructions in any order."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from support.fake_link import FakeLink
from support.overlay import RecordingSink
from support.waiting import until

from triplewire.broker.config.overlay import RelayConfig
from triplewire.gates.relay.chains.counts import RelayNodeCounters
from triplewire.gates.relay.chains.forwarding import StreamForwarder
from triplewire.gates.relay.node import membership
from triplewire.gates.relay.node.membership import StreamMembership
from triplewire.gates.relay.protocol.messages import JoinStreamMessage, LeaveStreamMessage
from triplewire.gates.relay.protocol.statuses import NeighborContact, StreamInstructions

pytestmark = pytest.mark.usefixtures("simulated_time")

TICKET = "a.b.c"


@pytest.fixture
async def member():
    forwarding = StreamForwarder(
        RecordingSink(), RelayConfig(), RelayNodeCounters(), lambda *_: None, lambda _: None, lambda: False
    )
    changed = []
    found = StreamMembership("news", forwarding, changed.append, dial_timeout_s=0.05)
    found.changed = changed
    found.join_stream()
    yield found
    await forwarding.close()


def instruct(member, counter, *peers, epoch="e", **more):
    """Apply instructions that assign `peers`, and offer the stream to those that are given as links."""
    names = [peer if isinstance(peer, str) else peer.peer_id for peer in peers]
    neighbors = tuple(NeighborContact(name, "ws://x:1/links", TICKET) for name in names)
    is_applied = member.apply_stream_instructions(epoch, StreamInstructions(counter, neighbors, **more))
    if is_applied:
        for peer in peers:
            if not isinstance(peer, str):
                member.offer_stream_to_peer(peer)
        member.reconcile_neighbors()
    return is_applied


async def test_peer_becomes_a_forwarding_neighbor_once_both_ends_have_sent_join(member):
    a, b = FakeLink("a"), FakeLink("b")
    instruct(member, 1, a, "b")
    assert a.sent_messages == [JoinStreamMessage("news", TICKET)] and "a" not in member.event_forwarder
    member.handle_join_message(a)
    assert "a" in member.event_forwarder
    member.handle_join_message(b)
    assert b.sent_messages == [JoinStreamMessage("news", TICKET)] and "b" in member.event_forwarder
    instruct(member, 1, a, b)
    assert len(a.sent_messages) == len(b.sent_messages) == 1
    assert member.build_status_report().neighbours == {"a": 7.0, "b": 7.0}
    assert member.changed == ["news", "news"]


async def test_older_tracker_instructions_are_ignored_unless_the_tracker_epoch_changed(member):
    """Instructions with the same counter apply, because their tickets may be newer."""
    assert instruct(member, 5, "a")
    assert not instruct(member, 4, "b")
    assert instruct(member, 5, "a", "b")
    assert instruct(member, 1, "c", epoch="f")
    assert set(member.assigned_neighbors) == {"c"}
    assert (member.build_status_report().epoch, member.build_status_report().counter) == ("f", 1)


async def test_trackers_join_refusal_applies_only_if_it_is_the_newest_instruction(member):
    assert instruct(member, 5, "a")
    assert not instruct(member, 4, refused="not for you")
    assert not member.join_refusal_reason
    assert instruct(member, 6, refused="not for you")
    assert not instruct(member, 5, "a")
    assert (member.join_refusal_reason, member.assigned_neighbors) == ("not for you", {})
    assert instruct(member, 7, "a")
    assert not member.join_refusal_reason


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
    member.handle_join_message(a)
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
    member.reconcile_neighbors()
    instruct(member, 9, "c", nodes=2)
    assert member.is_connected  # It was connected until just now.


async def test_old_neighbor_is_dropped_only_when_its_replacement_has_joined(member):
    a, b, c = FakeLink("a"), FakeLink("b"), FakeLink("c")
    for link in (a, b):
        member.handle_join_message(link)
    instruct(member, 1, a, b)
    instruct(member, 2, b, c)
    assert set(member.event_forwarder.neighbor_links) == {"a", "b"}
    assert LeaveStreamMessage("news") not in a.sent_messages
    member.handle_join_message(c)
    assert set(member.event_forwarder.neighbor_links) == {"b", "c"}
    assert a.sent_messages[-1] == LeaveStreamMessage("news")


async def test_old_neighbor_is_dropped_if_its_replacement_fails_or_times_out(member, monkeypatch):
    monkeypatch.setattr(membership, "_MIN_JOIN_MESSAGE_INTERVAL_S", 0.0)
    a, b = FakeLink("a"), FakeLink("b")
    for link in (a, b):
        member.handle_join_message(link)
    instruct(member, 1, a, b)
    instruct(member, 2, b, "c")
    member.handle_dial_failure("c")
    assert set(member.event_forwarder.neighbor_links) == {"b"}
    assert member.build_status_report().neighbours == {"b": 7.0, "c": None}
    member.handle_join_message(a)
    instruct(member, 3, a, b)
    instruct(member, 4, a, "d")
    monkeypatch.setattr(membership, "_NEIGHBOR_REPLACEMENT_TIMEOUT_S", 0.0)
    member.reconcile_neighbors()
    assert set(member.event_forwarder.neighbor_links) == {"a"}


async def test_neighbors_that_the_tracker_removes_without_replacement_are_dropped_at_once(member):
    links = [FakeLink(name) for name in "abcd"]
    for link in links:
        member.handle_join_message(link)
    instruct(member, 1, *links)
    instruct(member, 2, *links[:2])
    assert set(member.event_forwarder.neighbor_links) == {"a", "b"}


async def test_joining_peer_that_the_tracker_never_assigns_gets_a_leave_message_after_a_timeout(member, monkeypatch):
    monkeypatch.setattr(membership, "_UNASSIGNED_PEER_JOIN_TIMEOUT_S", 0.05)
    x, y = FakeLink("x"), FakeLink("y")
    member.handle_join_message(x)
    member.handle_join_message(y)
    assert not member.event_forwarder.neighbor_links
    assert member.is_peer_authorized(x) and member.needs_link_to("x")
    instruct(member, 1, y)
    assert "y" in member.event_forwarder

    def sent_away():
        member.reconcile_neighbors()
        return x.sent_messages == [LeaveStreamMessage("news")]

    await until(sent_away)
    assert not member.is_peer_authorized(x) and not member.needs_link_to("x")
    assert "y" in member.event_forwarder


async def test_repeated_joins_to_one_peer_are_rate_limited(member, monkeypatch):
    monkeypatch.setattr(membership, "_MIN_JOIN_MESSAGE_INTERVAL_S", 0.1)
    a = FakeLink("a")
    instruct(member, 1, a)
    shared = 0
    for _ in range(50):
        member.handle_join_message(a)
        shared += "a" in member.event_forwarder
        member.remove_link(a)
    assert shared == 1
    member.handle_join_message(a)

    def let_in():
        member.reconcile_neighbors()
        return "a" in member.event_forwarder

    await until(let_in)


async def test_join_message_is_resent_to_a_departed_peer_only_after_new_tracker_instructions(member, monkeypatch):
    monkeypatch.setattr(membership, "_MIN_JOIN_MESSAGE_INTERVAL_S", 0.0)
    a = FakeLink("a")
    member.handle_join_message(a)
    instruct(member, 1, a)
    member.remove_link(a)
    assert "a" not in member.event_forwarder
    assert len(a.sent_messages) == 1
    instruct(member, 2, a)
    assert a.sent_messages == [JoinStreamMessage("news", TICKET)] * 2
    member.handle_join_message(a)
    assert "a" in member.event_forwarder


async def test_neighbor_that_does_not_join_in_time_is_reported_unreachable(member):
    a = FakeLink("a")
    instruct(member, 1, "a", "b")
    assert member.build_status_report().neighbours == {}

    def missed():
        member.reconcile_neighbors()
        return member.build_status_report().neighbours == {"a": None, "b": None}

    await until(missed)
    member.handle_join_message(a)
    assert member.build_status_report().neighbours == {"a": 7.0, "b": None}
    instruct(member, 2, a)
    assert member.build_status_report().neighbours == {"a": 7.0}


async def test_leaving_the_stream_sends_leave_to_all_peers(member):
    a, x = FakeLink("a"), FakeLink("x")
    member.handle_join_message(a)
    member.handle_join_message(x)
    instruct(member, 1, a)
    member.leave_stream()
    assert a.sent_messages[-1] == x.sent_messages[-1] == LeaveStreamMessage("news")
    assert not member.event_forwarder.neighbor_links and not member.assigned_neighbors
    member.handle_join_message(a)
    assert "a" not in member.event_forwarder
