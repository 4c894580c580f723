"""Tests for the limit on failed attempts from one address."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import TooManyRequests
from triplewire.broker.security.secrets import FailedAttemptLimiter


class ManualClock:
    now = 1000.0

    def __call__(self):
        return self.now


def is_refused(attempts, address):
    try:
        attempts.check_address_not_blocked(address)
    except TooManyRequests:
        return True
    return False


def test_address_is_blocked_after_the_failure_limit_with_retry_after():
    clock = ManualClock()
    attempts = FailedAttemptLimiter(3, clock)
    for _ in range(3):
        attempts.check_address_not_blocked("192.0.2.1")
        attempts.record_failure("192.0.2.1")
        clock.now += 10
    with pytest.raises(TooManyRequests, match=r"security\.attempts") as refused:
        attempts.check_address_not_blocked("192.0.2.1")
    assert refused.value.status == 429
    assert refused.value.retry_after_s == 30
    attempts.check_address_not_blocked("192.0.2.2")


def test_failed_attempts_expire_one_by_one_in_a_sliding_window():
    clock = ManualClock()
    attempts = FailedAttemptLimiter(3, clock)
    for _ in range(3):
        attempts.record_failure("192.0.2.1")
        clock.now += 10
    clock.now = 1060.0
    assert not is_refused(attempts, "192.0.2.1")
    attempts.record_failure("192.0.2.1")
    assert is_refused(attempts, "192.0.2.1")
    clock.now = 1071.0
    assert not is_refused(attempts, "192.0.2.1")


def test_failed_attempt_limit_of_zero_never_blocks_an_address():
    attempts = FailedAttemptLimiter(0)
    for _ in range(1000):
        attempts.record_failure("192.0.2.1")
        attempts.check_address_not_blocked("192.0.2.1")
    assert len(attempts) == 0


def test_ipv6_addresses_in_one_64_bit_prefix_share_the_failed_attempt_limit():
    attempts = FailedAttemptLimiter(2)
    attempts.record_failure("2001:db8::1")
    attempts.record_failure("2001:db8::ffff:2")
    assert is_refused(attempts, "2001:db8::3")
    assert not is_refused(attempts, "2001:db8:0:1::3")


def test_ipv4_mapped_address_counts_as_its_ipv4_address():
    """Otherwise all such addresses would share one IPv6 prefix."""
    attempts = FailedAttemptLimiter(2)
    attempts.record_failure("::ffff:192.0.2.1")
    attempts.record_failure("192.0.2.1")
    assert is_refused(attempts, "::ffff:192.0.2.1")
    assert not is_refused(attempts, "::ffff:192.0.2.2")


@pytest.mark.parametrize("address", ["", "unix", "fe80::1%eth0", "testclient"])
def test_address_that_is_not_a_plain_ip_is_also_blocked_after_failed_attempts(address):
    attempts = FailedAttemptLimiter(1)
    attempts.record_failure(address)
    assert is_refused(attempts, address)


def test_tracked_addresses_are_bounded_and_the_oldest_is_evicted():
    attempts = FailedAttemptLimiter(2)
    attempts.record_failure("192.0.2.1")
    attempts.record_failure("192.0.2.2")
    for number in range(12_000):
        if number == 9000:
            attempts.record_failure("192.0.2.1")
        attempts.record_failure(f"10.0.{number // 250}.{number % 250}")
    attempts.record_failure("10.0.47.249")
    for _ in range(100):
        attempts.record_failure("10.0.47.249")
    assert len(attempts) == 10_000
    assert max(len(failures) for failures in attempts._failure_times_by_address.values()) == 2
    assert is_refused(attempts, "10.0.47.249")
    assert is_refused(attempts, "192.0.2.1")
    assert not is_refused(attempts, "192.0.2.2")
