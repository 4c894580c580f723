"""Rate limits, limits on open resources, and the eviction of accounts, with a simulated clock."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import TooManyRequests
from triplewire.gates.quotas import ConnectionQuotaUsage, Quotas

LOW_LIMITS = replace(
    LimitsConfig(),
    client_requests_per_s=10.0,
    client_burst=5,
    client_queries=2,
    client_subscriptions=3,
    client_sockets=1,
    client_bytes_per_s=1000.0,
    address_requests_per_s=4.0,
    address_burst=2,
    address_queries=1,
    address_bytes_per_s=0.0,
)
CLIENT_LIMITS_ONLY = replace(LOW_LIMITS, address_requests_per_s=0.0, address_queries=0)
ADDRESS = "192.0.2.1"


class FakeClock:
    """A clock that advances only when the test sets it."""

    def __init__(self) -> None:
        self.now = 1000.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock():
    return FakeClock()


def expect_rejection(call, *arguments):
    """Assert that the call raises TooManyRequests, and return the error."""
    with pytest.raises(TooManyRequests) as raised:
        call(*arguments)
    return raised.value


def count_allowed_requests(quotas, client, address, limit=1000):
    """Count requests until one is rejected, and return how many were allowed."""
    for number in range(limit):
        try:
            quotas.count_request(client, address)
        except TooManyRequests:
            return number
    return limit


def test_client_may_send_a_burst_of_requests_and_is_then_held_to_its_rate_limit(clock):
    quotas = Quotas(CLIENT_LIMITS_ONLY, clock)

    assert count_allowed_requests(quotas, "a", ADDRESS) == 5
    clock.now += 0.1
    assert count_allowed_requests(quotas, "a", ADDRESS) == 1
    clock.now += 100
    assert count_allowed_requests(quotas, "a", ADDRESS) == 5
    error = expect_rejection(quotas.count_request, "a", ADDRESS)
    assert error.description == "this client sends more than 10 requests a second (limits.client_requests_per_s)"
    assert (error.code, error.status, error.retry_after_s) == ("too_many_requests", 429, 1)


def test_request_succeeds_after_waiting_for_retry_after(clock):
    quotas = Quotas(replace(CLIENT_LIMITS_ONLY, client_requests_per_s=0.1, client_burst=1), clock)
    quotas.count_request("a", None)
    clock.now += 2
    wait = expect_rejection(quotas.count_request, "a", None).retry_after_s

    assert wait == 8
    clock.now += wait
    quotas.count_request("a", None)


def test_clients_have_separate_rate_limits_and_rejected_requests_use_no_quota(clock):
    quotas = Quotas(CLIENT_LIMITS_ONLY, clock)
    assert count_allowed_requests(quotas, "a", ADDRESS) == 5
    for _ in range(100):
        expect_rejection(quotas.count_request, "a", ADDRESS)

    assert count_allowed_requests(quotas, "b", ADDRESS) == 5
    clock.now += 0.1
    assert count_allowed_requests(quotas, "a", ADDRESS) == 1


def test_ip_rate_limit_is_shared_by_its_clients_and_its_rejections_use_no_client_quota(clock):
    quotas = Quotas(LOW_LIMITS, clock)
    quotas.count_request("a", ADDRESS)
    quotas.count_request("", ADDRESS)
    error = expect_rejection(quotas.count_request, "b", ADDRESS)

    assert "this address sends more than 4 requests a second (limits.address_requests_per_s)" in str(error)
    for _ in range(100):
        expect_rejection(quotas.count_request, "a", ADDRESS)
    assert count_allowed_requests(quotas, "a", None) == 4


def test_default_quotas_do_not_limit_anonymous_clients(clock):
    quotas = Quotas(LimitsConfig(), clock)

    assert count_allowed_requests(quotas, "", ADDRESS, limit=20_000) == 20_000
    for resource in ("queries", "subscriptions", "sockets"):
        for _ in range(10_000):
            quotas.acquire_resource(resource, "", ADDRESS)
        quotas.release_resource(resource, "", ADDRESS, 10_000)
    assert count_allowed_requests(quotas, "a", ADDRESS, limit=20_000) == LimitsConfig().client_burst


def test_client_over_its_byte_rate_is_rejected_until_the_retry_after_time_has_passed(clock):
    quotas = Quotas(CLIENT_LIMITS_ONLY, clock)
    quotas.count_request("a", ADDRESS)
    quotas.count_received_bytes("a", ADDRESS, 6000)
    error = expect_rejection(quotas.count_request, "a", ADDRESS)

    assert "this client has sent more than 1000 bytes a second (limits.client_bytes_per_s)" in str(error)
    assert error.retry_after_s == 5
    clock.now += 5
    quotas.count_request("a", ADDRESS)
    quotas.count_request("b", ADDRESS)


@pytest.mark.parametrize(("resource", "limit"), [("queries", 2), ("subscriptions", 3), ("sockets", 1)])
def test_client_at_its_query_subscription_or_socket_limit_is_rejected_until_it_releases_one(clock, resource, limit):
    quotas = Quotas(CLIENT_LIMITS_ONLY, clock)
    for _ in range(limit):
        quotas.acquire_resource(resource, "a", ADDRESS)
    error = expect_rejection(quotas.acquire_resource, resource, "a", ADDRESS)

    assert error.description == (
        f"this client has {limit} {resource} open, and may have no more (limits.client_{resource})"
    )
    quotas.acquire_resource(resource, "b", ADDRESS)
    quotas.release_resource(resource, "a", ADDRESS)
    quotas.acquire_resource(resource, "a", ADDRESS)
    quotas.release_resource(resource, "a", ADDRESS, limit)
    quotas.acquire_resource(resource, "a", ADDRESS)


def test_query_rejected_by_the_ip_address_limit_does_not_use_the_clients_quota(clock):
    quotas = Quotas(LOW_LIMITS, clock)
    quotas.acquire_resource("queries", "a", ADDRESS)
    for _ in range(5):
        expect_rejection(quotas.acquire_resource, "queries", "a", ADDRESS)

    quotas.acquire_resource("queries", "a", "192.0.2.2")
    assert "client_queries" in str(expect_rejection(quotas.acquire_resource, "queries", "a", "192.0.2.3"))


def test_hold_resource_releases_its_quota_on_normal_exit_and_on_exception(clock):
    quotas = Quotas(CLIENT_LIMITS_ONLY, clock)
    with pytest.raises(KeyError), quotas.hold_resource("sockets", "a", ADDRESS):
        raise KeyError
    with quotas.hold_resource("sockets", "a", ADDRESS):
        with pytest.raises(TooManyRequests), quotas.hold_resource("sockets", "a", ADDRESS):
            pass
        expect_rejection(quotas.acquire_resource, "sockets", "a", ADDRESS)
    quotas.acquire_resource("sockets", "a", ADDRESS)


def test_closing_a_connection_releases_the_socket_and_subscription_quota_of_all_its_clients(clock):
    quotas = Quotas(replace(CLIENT_LIMITS_ONLY, address_sockets=2), clock)
    usage = ConnectionQuotaUsage(quotas, ADDRESS)
    for client in ("a", "b", "a"):
        usage.count_message(client, 10)
        usage.acquire_subscription(client)
    usage.acquire_subscription("a")
    assert "client_subscriptions" in str(expect_rejection(usage.acquire_subscription, "a"))
    usage.release_subscription("a")
    usage.acquire_subscription("a")
    other_usage = ConnectionQuotaUsage(quotas, ADDRESS)
    assert "client_sockets" in str(expect_rejection(other_usage.count_message, "a", 10))
    assert "address_sockets" in str(expect_rejection(ConnectionQuotaUsage, quotas, ADDRESS))
    for connection in (usage, other_usage, usage):
        connection.close()
    usage.release_subscription("a")

    assert quotas._client_accounts is not None
    assert quotas._ip_address_accounts is not None
    assert not quotas._client_accounts._accounts_with_open_resources
    assert not quotas._ip_address_accounts._accounts_with_open_resources


def test_messages_count_against_the_request_and_byte_rates(clock):
    connection = ConnectionQuotaUsage(Quotas(CLIENT_LIMITS_ONLY, clock), None)
    for _ in range(5):
        connection.count_message("a", 1)
    assert "client_requests_per_s" in str(expect_rejection(connection.count_message, "a", 1))
    clock.now += 10
    connection.count_message("a", 5000)
    clock.now += 1
    assert "client_bytes_per_s" in str(expect_rejection(connection.count_message, "a", 1))


def test_idle_quota_records_are_evicted_but_those_of_clients_with_open_queries_are_kept(clock):
    quotas = Quotas(LOW_LIMITS, clock, max_idle_accounts=10)
    quotas.acquire_resource("queries", "holder", ADDRESS)
    assert count_allowed_requests(quotas, "spent", None) == 5
    for number in range(1000):
        quotas.count_request(f"c{number}", f"10.0.{number // 250}.{number % 250}")

    assert quotas._client_accounts is not None
    assert quotas._ip_address_accounts is not None
    assert len(quotas._client_accounts._idle_accounts) == len(quotas._ip_address_accounts._idle_accounts) == 10
    assert set(quotas._client_accounts._accounts_with_open_resources) == {"holder"}
    assert "address_queries" in str(expect_rejection(quotas.acquire_resource, "queries", "x", ADDRESS))
    quotas.release_resource("queries", "holder", ADDRESS)
    assert not quotas._client_accounts._accounts_with_open_resources
    assert len(quotas._client_accounts._idle_accounts) == 10


def test_quota_record_of_the_least_recently_seen_client_is_evicted_first(clock):
    quotas = Quotas(CLIENT_LIMITS_ONLY, clock, max_idle_accounts=2)
    assert count_allowed_requests(quotas, "a", None) == 5
    quotas.count_request("b", None)
    expect_rejection(quotas.count_request, "a", None)
    quotas.count_request("c", None)

    expect_rejection(quotas.count_request, "a", None)


@given(st.lists(st.floats(0, 1), max_size=200), st.integers(1, 20), st.integers(1, 50))
def test_any_time_window_allows_at_most_burst_plus_rate(gaps, burst, rate):
    clock = FakeClock()
    quotas = Quotas(replace(CLIENT_LIMITS_ONLY, client_requests_per_s=float(rate), client_burst=burst), clock)
    allowed_at: list[float] = []
    for gap in gaps:
        clock.now += gap / rate
        if count_allowed_requests(quotas, "a", None, limit=1):
            allowed_at.append(clock.now)

    for first, start in enumerate(allowed_at):
        for last in range(first, len(allowed_at)):
            assert last - first + 1 <= burst + rate * (allowed_at[last] - start) + 1e-6
