"""Tests of the keyed rate limiter."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.runtime.rate_limits import KeyedRateLimiter


def test_each_key_gets_a_burst_and_then_a_steady_rate():
    paces = KeyedRateLimiter(2.0, 3)
    assert [paces.try_acquire("a", 0.0) for _ in range(4)] == [True, True, True, False]
    assert paces.try_acquire("b", 0.0)
    assert [paces.try_acquire("a", moment) for moment in (1.9, 2.0, 2.1, 4.0)] == [False, True, False, True]


def test_consuming_more_than_the_burst_blocks_the_key_until_the_excess_is_paid_off():
    paces = KeyedRateLimiter(1.0, 2)
    paces.consume_allowance("a", 10, 0.0)
    assert not paces.try_acquire("a", 8.9)
    assert paces.try_acquire("a", 9.0)
    paces.consume_allowance("b", 0, 0.0)
    assert len(paces) == 1


def test_zero_interval_disables_the_limit():
    paces = KeyedRateLimiter(0.0, 1)
    assert all(paces.try_acquire("a", 0.0) for _ in range(1000))
    assert len(paces) == 0


@given(
    st.lists(st.tuples(st.sampled_from("abc"), st.floats(0, 3)), max_size=200),
    st.floats(0.1, 2.0),
    st.integers(1, 5),
)
def test_no_key_exceeds_its_burst_plus_rate_in_any_window(asked, step_s, at_once):
    paces = KeyedRateLimiter(step_s, at_once)
    now = 0.0
    did = {name: [] for name in "abc"}
    for name, later_s in asked:
        now += later_s
        if paces.try_acquire(name, now):
            did[name].append(now)
    for times in did.values():
        for first, since in enumerate(times):
            for last in range(first, len(times)):
                assert last - first + 1 <= at_once + (times[last] - since) / step_s + 1e-6
    paces.evict_idle_keys(now + at_once * step_s + 1.0)
    assert len(paces) == 0


def test_large_action_may_overdraw_the_allowance_and_then_blocks_only_its_key():
    bytes_by_node = KeyedRateLimiter(1 / 100, 100)
    assert [bytes_by_node.try_acquire("a", 0.0, 60) for _ in range(3)] == [True, True, False]
    assert bytes_by_node.try_acquire("b", 0.0, 60)
    assert not bytes_by_node.try_acquire("a", 0.1, 60)
    assert bytes_by_node.try_acquire("a", 0.3, 60)
    assert [bytes_by_node.try_acquire("a", 99.0, 60) for _ in range(3)] == [True, True, False]
