"""Lost connections are retained and expire in order, on a fake clock."""

from __future__ import annotations

from collections import Counter

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.resumable import LostConnections
from triplewire.broker.model import BindingsDelta


class FakeLoop:
    """The timer methods of an event loop, on a clock that the test sets."""

    def __init__(self):
        self.now = 0.0
        self.due = []

    def time(self):
        return self.now

    def call_at(self, when, function):
        entry = [when, function]
        self.due.append(entry)
        entry_cancel = lambda: self.due.remove(entry)  # noqa: E731
        return type("Handle", (), {"cancel": staticmethod(entry_cancel)})

    def turn(self, now):
        self.now = now
        while ready := [entry for entry in self.due if entry[0] <= now]:
            self.due.remove(ready[0])
            ready[0][1]()


class FakeSendQueue:
    """A send queue whose missed changes echo the spuid and sequence number that were requested."""

    def hand_over(self, spuid, sequence):
        return BindingsDelta((spuid, str(sequence)), Counter(), Counter())


def make_registry(**limits):
    clock, expired = FakeLoop(), []
    return LostConnections(LimitsConfig(**limits), clock, expired.append), clock, expired


def lose_connection(registry, subscriber, *spuids):
    for spuid in spuids:
        registry.own(spuid, subscriber)
    send_queue = FakeSendQueue()
    registry.wait_for(subscriber, send_queue, frozenset(spuids))
    return send_queue


def test_lost_connections_expire_in_order_with_a_single_timer():
    registry, clock, expired = make_registry(resume_s=10)
    for subscriber in range(1, 4):
        clock.turn(subscriber)
        lose_connection(registry, subscriber, f"s{subscriber}")
        assert len(clock.due) == 1
    clock.turn(10.9)
    assert (expired, registry.subscriptions) == ([], 3)
    clock.turn(12)
    assert (expired, registry.subscriptions, len(registry)) == ([1, 2], 1, 1)
    assert [registry.owner(f"s{number}") for number in range(1, 4)] == [None, None, 3]
    clock.turn(99)
    assert expired == [1, 2, 3]
    assert clock.due == []


def test_oldest_connections_are_dropped_beyond_the_resumable_limit():
    registry, _, expired = make_registry(resumable=4)
    lose_connection(registry, 1, "a", "b")
    lose_connection(registry, 2, "c")
    lose_connection(registry, 3, "d", "e")
    assert (expired, registry.subscriptions) == ([1], 3)
    lose_connection(registry, 4, *"fghij")
    assert (expired, registry.subscriptions, registry._owners, registry._owned) == ([1, 2, 3, 4], 0, {}, {})


def test_pinned_connection_outlives_its_timeout_and_the_limit():
    registry, clock, expired = make_registry(resume_s=10, resumable=1)
    send_queue = lose_connection(registry, 1, "a")
    registry.hold(1)
    registry.hold(1)
    lose_connection(registry, 2, "b")
    clock.turn(1000)
    assert (expired, registry.inbox(1)) == ([2], send_queue)
    registry.release(1)
    clock.turn(2000)
    assert registry.inbox(1) is send_queue
    registry.release(1)
    clock.turn(3000)
    assert (expired, registry._asked) == ([2, 1], Counter())


def test_popping_missed_changes_removes_the_subscription():
    registry, clock, expired = make_registry(resume_s=10)
    lose_connection(registry, 1, "a", "b")
    assert registry.hand_over("a", 7).vars == ("a", "7")
    assert registry.hand_over("a", 7) is None
    assert (registry.owner("a"), registry.subscriptions, len(registry)) == (None, 1, 1)
    registry.ended("b")
    assert (registry.subscriptions, len(registry), registry._owned) == (0, 0, {})
    clock.turn(99)
    assert expired == []


def test_removing_an_open_connection_forgets_its_subscriptions():
    registry, _, expired = make_registry()
    registry.own("a", 1)
    registry.own("b", 1)
    registry.own("c", 2)
    registry.forget(1)
    registry.forget(9)
    assert [registry.owner(spuid) for spuid in "abc"] == [None, None, 2]
    assert (registry.subscriptions, expired) == (0, [])


def test_subscription_whose_response_was_never_sent_is_not_retained():
    registry, _, _ = make_registry()
    registry.own("unknown", 1)
    lose_connection(registry, 1, "a")
    assert (registry.owner("unknown"), registry.owner("a"), registry.subscriptions) == (None, 1, 1)


def test_close_cancels_the_expiry_timer():
    registry, clock, _ = make_registry()
    lose_connection(registry, 1, "a")
    registry.close()
    assert (clock.due, len(registry)) == ([], 0)


def test_subscription_has_no_owner_for_another_client():
    registry, _, _ = make_registry()
    registry.own("a", 1, "lamp")
    assert (registry.owner("a", "lamp"), registry.owner("a", "thief"), registry.owner("a")) == (1, None, None)
