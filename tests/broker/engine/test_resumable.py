"""Lost connections are retained and expire in order, on a fake clock."""

from __future__ import annotations

from collections import Counter

from triplewire.broker.config import LimitsConfig
from triplewire.broker.engine.resumable import LostConnectionRegistry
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

    def advance_to(self, now):
        self.now = now
        while ready := [entry for entry in self.due if entry[0] <= now]:
            self.due.remove(ready[0])
            ready[0][1]()


class FakeSendQueue:
    """A send queue whose missed changes echo the spuid and sequence number that were requested."""

    def put(self, message):
        """Ignore the end of a subscription."""

    def pop_missed_changes(self, spuid, sequence):
        return BindingsDelta((spuid, str(sequence)), Counter(), Counter())


def make_registry(**limits):
    clock, expired = FakeLoop(), []
    return LostConnectionRegistry(LimitsConfig(**limits), clock, expired.append), clock, expired


def lose_connection(registry, subscriber, *spuids):
    for spuid in spuids:
        registry.set_subscription_owner(spuid, subscriber)
    send_queue = FakeSendQueue()
    registry.retain_for_resume(subscriber, send_queue, frozenset(spuids))
    return send_queue


def test_lost_connections_expire_in_order_with_a_single_timer():
    registry, clock, expired = make_registry(resume_s=10)
    for subscriber in range(1, 4):
        clock.advance_to(subscriber)
        lose_connection(registry, subscriber, f"s{subscriber}")
        assert len(clock.due) == 1
    clock.advance_to(10.9)
    assert (expired, registry.subscription_count) == ([], 3)
    clock.advance_to(12)
    assert (expired, registry.subscription_count, len(registry)) == ([1, 2], 1, 1)
    assert [registry.find_subscription_owner(f"s{number}") for number in range(1, 4)] == [None, None, 3]
    clock.advance_to(99)
    assert expired == [1, 2, 3]
    assert clock.due == []


def test_oldest_lost_connections_are_dropped_when_too_many_subscriptions_await_resumption():
    registry, _, expired = make_registry(resumable=4)
    lose_connection(registry, 1, "a", "b")
    lose_connection(registry, 2, "c")
    lose_connection(registry, 3, "d", "e")
    assert (expired, registry.subscription_count) == ([1], 3)
    lose_connection(registry, 4, *"fghij")
    assert (
        expired,
        registry.subscription_count,
        registry._owners_by_subscription_id,
        registry._subscription_ids_by_subscriber,
    ) == ([1, 2, 3, 4], 0, {}, {})


def test_lost_connection_with_suspended_expiry_survives_its_timeout_and_the_size_limit():
    registry, clock, expired = make_registry(resume_s=10, resumable=1)
    send_queue = lose_connection(registry, 1, "a")
    registry.suspend_expiry(1)
    registry.suspend_expiry(1)
    lose_connection(registry, 2, "b")
    clock.advance_to(1000)
    assert (expired, registry.get_send_queue(1)) == ([2], send_queue)
    registry.resume_expiry(1)
    clock.advance_to(2000)
    assert registry.get_send_queue(1) is send_queue
    registry.resume_expiry(1)
    clock.advance_to(3000)
    assert (expired, registry._expiry_suspension_counts) == ([2, 1], Counter())


def test_popping_missed_changes_removes_the_subscription():
    registry, clock, expired = make_registry(resume_s=10)
    lose_connection(registry, 1, "a", "b")
    assert registry.pop_missed_result_changes("a", 7).vars == ("a", "7")
    assert registry.pop_missed_result_changes("a", 7) is None
    assert (registry.find_subscription_owner("a"), registry.subscription_count, len(registry)) == (None, 1, 1)
    registry.remove_subscription("b")
    assert (registry.subscription_count, len(registry), registry._subscription_ids_by_subscriber) == (
        0,
        0,
        {},
    )
    clock.advance_to(99)
    assert expired == []


def test_removing_an_open_connection_forgets_its_subscriptions():
    registry, _, expired = make_registry()
    registry.set_subscription_owner("a", 1)
    registry.set_subscription_owner("b", 1)
    registry.set_subscription_owner("c", 2)
    registry.remove_subscriber(1)
    registry.remove_subscriber(9)
    assert [registry.find_subscription_owner(spuid) for spuid in "abc"] == [None, None, 2]
    assert (registry.subscription_count, expired) == (0, [])


def test_subscription_whose_response_was_never_sent_is_not_retained():
    registry, _, _ = make_registry()
    registry.set_subscription_owner("unknown", 1)
    lose_connection(registry, 1, "a")
    assert (
        registry.find_subscription_owner("unknown"),
        registry.find_subscription_owner("a"),
        registry.subscription_count,
    ) == (
        None,
        1,
        1,
    )


def test_close_cancels_the_expiry_timer():
    registry, clock, _ = make_registry()
    lose_connection(registry, 1, "a")
    registry.close()
    assert (clock.due, len(registry)) == ([], 0)


def test_looking_up_a_subscription_under_another_client_id_finds_no_owner():
    registry, _, _ = make_registry()
    registry.set_subscription_owner("a", 1, "lamp")
    assert (
        registry.find_subscription_owner("a", "lamp"),
        registry.find_subscription_owner("a", "thief"),
        registry.find_subscription_owner("a"),
    ) == (1, None, None)
