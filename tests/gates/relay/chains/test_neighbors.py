"""Tests of the per-node limit on resent bytes."""

from __future__ import annotations

from triplewire.gates.relay.chains.neighbors import ResendRateLimiter


def test_resend_byte_allowance_refills_over_time_up_to_one_seconds_worth():
    allowances = ResendRateLimiter(100)
    assert [allowances.try_acquire("a", 60, 0.0) for _ in range(3)] == [True, True, False]
    assert not allowances.try_acquire("a", 60, 0.1)
    assert allowances.try_acquire("a", 60, 0.3)
    assert [allowances.try_acquire("a", 60, 99.0) for _ in range(3)] == [True, True, False]


def test_resend_rate_limiter_tracks_nodes_separately_and_forgets_the_oldest():
    allowances = ResendRateLimiter(1)
    assert all(allowances.try_acquire(f"n{number}", 1, 0.0) for number in range(1_001))
    assert not allowances.try_acquire("n1000", 1, 0.0)
    assert not allowances.try_acquire("n1", 1, 0.0)
    assert allowances.try_acquire("n0", 1, 0.0)
