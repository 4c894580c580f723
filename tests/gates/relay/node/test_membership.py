"""Tests of the JOIN and LEAVE handshake for one stream, with messages and instructions in any order."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from support.fake_link import FakeLink
from support.overlay import Recorder, until

from triplewire.broker.config.overlay import RelayConfig
from triplewire.gates.relay.chains.counts import NodeCounts
from triplewire.gates.relay.chains.forwarding import Forwarding
from triplewire.gates.relay.node import membership
from triplewire.gates.relay.node.membership import Membership
from triplewire.gates.relay.protocol.messages import Join, Leave
from triplewire.gates.relay.protocol.statuses import Neighbour, StreamInstructions

pytestmark = pytest.mark.usefixtures("simulated_time")

TICKET = "a.b.c"


@pytest.fixture
async def member():
    forwarding = Forwarding(
        Recorder(), RelayConfig(), NodeCounts(), lambda *_: None, lambda _: None, lambda: False
    )
    changed = []
    found = Membership("news", forwarding, changed.append, dial_s=0.05)
    found.changed = changed
    found.begin()
    yield found
    await forwarding.close()


def instruct(member, counter, *peers, epoch="e", **more):
    """Apply instructions that assign `peers`, and offer the stream to those that are given as links."""
    names = [peer if isinstance(peer, str) else peer.peer for peer in peers]
    neighbors = tuple(Neighbour(name, "ws://x:1/links", TICKET) for name in names)
    is_applied = member.take(epoch, StreamInstructions(counter, neighbors, **more))
    if is_applied:
        for peer in peers:
            if not isinstance(peer, str):
                member.offer(peer)
        member.settle()
    return is_applied


async def test_stream_is_shared_once_both_ends_have_sent_join(member):
    a, b = FakeLink("a"), FakeLink("b")
    instruct(member, 1, a, "b")
    assert a.said == [Join("news", TICKET)] and "a" not in member.forwarding
    member.asked(a)
    assert "a" in member.forwarding
    member.asked(b)
    assert b.said == [Join("news", TICKET)] and "b" in member.forwarding
    instruct(member, 1, a, b)
    assert len(a.said) == len(b.said) == 1
    assert member.status().neighbours == {"a": 7.0, "b": 7.0}
    assert member.changed == ["news", "news"]


async def test_older_instructions_are_ignored_unless_the_epoch_is_new(member):
    """Instructions with the same counter apply, because their tickets may be newer."""
    assert instruct(member, 5, "a")
    assert not instruct(member, 4, "b")
    assert instruct(member, 5, "a", "b")
    assert instruct(member, 1, "c", epoch="f")
    assert set(member.wanted) == {"c"}
    assert (member.status().epoch, member.status().counter) == ("f", 1)


async def test_refusals_are_ordered_with_other_instructions(member):
    assert instruct(member, 5, "a")
    assert not instruct(member, 4, refused="not for you")
    assert not member.refused
    assert instruct(member, 6, refused="not for you")
    assert not instruct(member, 5, "a")
    assert (member.refused, member.wanted) == ("not for you", {})
    assert instruct(member, 7, "a")
    assert not member.refused


async def test_node_without_neighbors_is_disconnected_unless_it_is_the_only_node(member, monkeypatch):
    now = [1000.0]
    monkeypatch.setattr(member, "_loop", SimpleNamespace(time=lambda: now[0]))

    def is_connected_later():
        now[0] += 1.0
        return member.is_in

    member.begin()
    assert member.is_in
    assert not is_connected_later()  # never instructed
    a = FakeLink("a")
    member.asked(a)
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
    member.settle()
    instruct(member, 9, "c", nodes=2)
    assert member.is_in  # It was connected until just now.


async def test_old_neighbor_is_left_when_its_replacement_joins(member):
    a, b, c = FakeLink("a"), FakeLink("b"), FakeLink("c")
    for link in (a, b):
        member.asked(link)
    instruct(member, 1, a, b)
    instruct(member, 2, b, c)
    assert set(member.forwarding.neighbours) == {"a", "b"}
    assert Leave("news") not in a.said
    member.asked(c)
    assert set(member.forwarding.neighbours) == {"b", "c"}
    assert a.said[-1] == Leave("news")


async def test_old_neighbor_is_left_if_its_replacement_fails_or_times_out(member, monkeypatch):
    monkeypatch.setattr(membership, "_AGAIN_S", 0.0)
    a, b = FakeLink("a"), FakeLink("b")
    for link in (a, b):
        member.asked(link)
    instruct(member, 1, a, b)
    instruct(member, 2, b, "c")
    member.failed("c")
    assert set(member.forwarding.neighbours) == {"b"}
    assert member.status().neighbours == {"b": 7.0, "c": None}
    member.asked(a)
    instruct(member, 3, a, b)
    instruct(member, 4, a, "d")
    monkeypatch.setattr(membership, "_BREAK_S", 0.0)
    member.settle()
    assert set(member.forwarding.neighbours) == {"a"}


async def test_surplus_neighbors_are_left_at_once(member):
    links = [FakeLink(name) for name in "abcd"]
    for link in links:
        member.asked(link)
    instruct(member, 1, *links)
    instruct(member, 2, *links[:2])
    assert set(member.forwarding.neighbours) == {"a", "b"}


async def test_unassigned_peer_is_sent_leave_after_a_timeout(member, monkeypatch):
    monkeypatch.setattr(membership, "_HELD_S", 0.05)
    x, y = FakeLink("x"), FakeLink("y")
    member.asked(x)
    member.asked(y)
    assert not member.forwarding.neighbours
    assert member.may_ask(x) and member.knows("x")
    instruct(member, 1, y)
    assert "y" in member.forwarding

    def sent_away():
        member.settle()
        return x.said == [Leave("news")]

    await until(sent_away)
    assert not member.may_ask(x) and not member.knows("x")
    assert "y" in member.forwarding


async def test_repeated_joins_to_one_peer_are_rate_limited(member, monkeypatch):
    monkeypatch.setattr(membership, "_AGAIN_S", 0.1)
    a = FakeLink("a")
    instruct(member, 1, a)
    shared = 0
    for _ in range(50):
        member.asked(a)
        shared += "a" in member.forwarding
        member.left(a)
    assert shared == 1
    member.asked(a)

    def let_in():
        member.settle()
        return "a" in member.forwarding

    await until(let_in)


async def test_join_is_sent_again_after_a_leave_only_with_new_instructions(member, monkeypatch):
    monkeypatch.setattr(membership, "_AGAIN_S", 0.0)
    a = FakeLink("a")
    member.asked(a)
    instruct(member, 1, a)
    member.left(a)
    assert "a" not in member.forwarding
    assert len(a.said) == 1
    instruct(member, 2, a)
    assert a.said == [Join("news", TICKET)] * 2
    member.asked(a)
    assert "a" in member.forwarding


async def test_neighbor_that_does_not_join_in_time_is_reported_unreachable(member):
    a = FakeLink("a")
    instruct(member, 1, "a", "b")
    assert member.status().neighbours == {}

    def missed():
        member.settle()
        return member.status().neighbours == {"a": None, "b": None}

    await until(missed)
    member.asked(a)
    assert member.status().neighbours == {"a": 7.0, "b": None}
    instruct(member, 2, a)
    assert member.status().neighbours == {"a": 7.0}


async def test_leaving_the_stream_sends_leave_to_all_peers(member):
    a, x = FakeLink("a"), FakeLink("x")
    member.asked(a)
    member.asked(x)
    instruct(member, 1, a)
    member.end()
    assert a.said[-1] == x.said[-1] == Leave("news")
    assert not member.forwarding.neighbours and not member.wanted
    member.asked(a)
    assert "a" not in member.forwarding
