"""Quotas for each client and each address: requests and bytes per second, and resources that are open at the same time.

Rates use the generic cell rate algorithm (ITU-T I.371, A.1). An account stores one timestamp, up to which its
allowance is spent. Each request moves the timestamp forward by its cost, and is allowed while the timestamp is no
further ahead than the burst. Bytes are counted after they have arrived, so a client that sent too many waits until
they are paid off.

Evicting an account without open resources grants at most one extra burst, so the least recently used of these
accounts are evicted. Accounts with open resources are never evicted; other limits bound their number.

Anonymous callers count as one client for each address. Together they may hold only half of the broker's sockets and
subscriptions, so that the other half stays free for clients with a login.

Use this module only on the event loop. It never blocks and has no locks.
"""

from __future__ import annotations

import math
import time
from collections import Counter, OrderedDict
from collections.abc import Callable
from typing import Literal, NamedTuple, Self, TypeAlias

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import TooManyRequests
from triplewire.broker.security.anonymous import is_anonymous_client_id
from triplewire.broker.security.sites import rate_limit_key

QuotaResource: TypeAlias = Literal["queries", "subscriptions", "sockets"]

# The limit applies separately to clients and to addresses.
MAX_IDLE_QUOTA_ACCOUNTS = 100_000
_BYTE_RATE_BURST_WINDOW_S = 1.0  # a burst may contain the bytes of this many seconds


class Quotas:
    """The rate limits and the limits on open queries, subscriptions and sockets, per client and per IP address.

    A client is identified by its client_id, which is "" if security is disabled. An address is None if it is
    unknown, as on a Unix socket. Neither "" nor None has any limits.
    """

    def __init__(
        self,
        limits: LimitsConfig,
        clock: Callable[[], float] = time.monotonic,
        max_idle_accounts: int = MAX_IDLE_QUOTA_ACCOUNTS,
    ) -> None:
        clients = _QuotaAccountTable("this client", "client", _get_client_limits(limits), max_idle_accounts)
        addresses = _QuotaAccountTable("this address", "address", _get_ip_address_limits(limits), max_idle_accounts)
        self._clock = clock
        self._client_accounts = clients if clients.has_limits else None
        self._ip_address_accounts = addresses if addresses.has_limits else None
        self.has_ip_address_limits = addresses.has_limits
        self._free_anonymous_resources = {
            "sockets": math.ceil(limits.sockets / 2),
            "subscriptions": math.ceil(limits.subscriptions / 2),
        }

    def count_request(self, client: str, address: str | None) -> None:
        """Count one HTTP request or WebSocket message against the rate limits of its client and IP address.

        Raises:
            TooManyRequests: The rate of requests or bytes is exceeded. The request is then not counted.
        """
        accounts = self._find_client_and_address_accounts(client, address)
        if accounts:
            now = self._clock()
            for table, account in accounts:
                table.check_rate_limits(account, now)
            for table, account in accounts:
                table.charge_request(account, now)

    def refund_requests(self, client: str, address: str | None, count: int) -> None:
        """Take back `count` calls of `count_request`, for updates of a bundle that were not attempted."""
        for table, account in self._find_client_and_address_accounts(client, address):
            table.refund_requests(account, count)

    def count_received_bytes(self, client: str, address: str | None, size: int) -> None:
        """Count the received bytes of a body or message. Any excess makes the next `count_request` fail."""
        for table, account in self._find_client_and_address_accounts(client, address):
            table.charge_bytes(account, size, self._clock())

    def acquire_resource(self, resource: QuotaResource, client: str, address: str | None) -> None:
        """Count one more open query, subscription or socket for a client and address, until `release_resource`.

        Raises:
            TooManyRequests: The limit is reached. The resource is then not counted.
        """
        accounts = self._find_client_and_address_accounts(client, address)
        for table, account in accounts:
            table.check_can_acquire(account, resource)
        if resource in self._free_anonymous_resources and is_anonymous_client_id(client):
            if not self._free_anonymous_resources[resource]:
                raise TooManyRequests(f"callers without a login already hold half of limits.{resource}")
            self._free_anonymous_resources[resource] -= 1
        for table, account in accounts:
            table.acquire_resource(account, resource)

    def release_resource(self, resource: QuotaResource, client: str, address: str | None, count: int = 1) -> None:
        """Stop counting `count` queries, subscriptions or sockets against the quotas of a client and address."""
        for table, account in self._find_client_and_address_accounts(client, address):
            table.release_resource(account, resource, count)
        if resource in self._free_anonymous_resources and is_anonymous_client_id(client):
            self._free_anonymous_resources[resource] += count

    def hold_resource(self, resource: QuotaResource, client: str, address: str | None) -> QuotaReservation:
        """Return a context manager that counts one query, subscription or socket against the quotas while open."""
        return QuotaReservation(self, resource, client, address)

    def _find_client_and_address_accounts(
        self, client: str, address: str | None
    ) -> tuple[tuple[_QuotaAccountTable, _QuotaAccount], ...]:
        """Return the quota usage records of the client and the address, each with the table that holds its limits.

        A client or address to which no limits apply is omitted.
        """
        clients = self._client_accounts if client else None
        addresses = self._ip_address_accounts if address else None
        if clients is None:
            if addresses is None:
                return ()
            assert address is not None
            return ((addresses, addresses.get_or_create_account(rate_limit_key(address))),)
        if addresses is None:
            return ((clients, clients.get_or_create_account(client)),)
        assert address is not None
        return (
            (clients, clients.get_or_create_account(client)),
            (addresses, addresses.get_or_create_account(rate_limit_key(address))),
        )


class QuotaReservation:
    """A context manager that counts one open query, subscription or socket against a client's quota."""

    __slots__ = ("_client_and_address", "_quotas", "_resource_type")

    def __init__(self, quotas: Quotas, resource_type: QuotaResource, client: str, address: str | None) -> None:
        self._quotas = quotas
        self._resource_type: QuotaResource = resource_type
        self._client_and_address = (client, address)

    def __enter__(self) -> Self:
        self._quotas.acquire_resource(self._resource_type, *self._client_and_address)
        return self

    def __exit__(self, *_: object) -> None:
        self._quotas.release_resource(self._resource_type, *self._client_and_address)


class ConnectionQuotaUsage:
    """The sockets and subscriptions that one long-lived connection counts against quotas until it closes.

    They may belong to several clients.
    """

    def __init__(self, quotas: Quotas, address: str | None) -> None:
        """Count the connection against the socket quota of `address`. Raise TooManyRequests if that is exhausted."""
        self._quotas = quotas
        self._address = address
        self._acquired_resource_counts: Counter[tuple[QuotaResource, str, str | None]] = Counter()
        self._acquire("sockets", "", address)

    def count_message(self, client: str, size: int) -> None:
        """Count a message of `size` bytes against the rate limits of its client and the connection's address.

        The first message of each client also counts the connection against that client's socket quota.

        Raises:
            TooManyRequests: A rate is exceeded, or the client has too many sockets.
        """
        self._quotas.count_request(client, self._address)
        self._quotas.count_received_bytes(client, self._address, size)
        if client and not self._acquired_resource_counts["sockets", client, None]:
            self._acquire("sockets", client, None)

    def acquire_subscription(self, client: str) -> None:
        """Count one more subscription of a client. Raise TooManyRequests if it has too many."""
        self._acquire("subscriptions", client, self._address)

    def release_subscription(self, client: str) -> None:
        """Stop counting one of this connection's subscriptions against the quota of `client`, if it has any."""
        key: tuple[QuotaResource, str, str | None] = ("subscriptions", client, self._address)
        if self._acquired_resource_counts[key]:
            self._acquired_resource_counts[key] -= 1
            self._quotas.release_resource(*key)

    def close(self) -> None:
        """Stop counting the connection's sockets and subscriptions against the quotas."""
        for key, count in self._acquired_resource_counts.items():
            if count:
                self._quotas.release_resource(*key, count)
        self._acquired_resource_counts.clear()

    def _acquire(self, resource: QuotaResource, client: str, address: str | None) -> None:
        self._quotas.acquire_resource(resource, client, address)
        self._acquired_resource_counts[resource, client, address] += 1


class _AccountLimits(NamedTuple):
    """The maximum rates and open resources allowed for each client, or for each IP address. 0 means no limit."""

    requests_per_s: float
    burst: int
    queries: int
    subscriptions: int
    sockets: int
    bytes_per_s: float


def _get_client_limits(limits: LimitsConfig) -> _AccountLimits:
    return _AccountLimits(
        requests_per_s=limits.client_requests_per_s,
        burst=limits.client_burst,
        queries=limits.client_queries,
        subscriptions=limits.client_subscriptions,
        sockets=limits.client_sockets,
        bytes_per_s=limits.client_bytes_per_s,
    )


def _get_ip_address_limits(limits: LimitsConfig) -> _AccountLimits:
    return _AccountLimits(
        requests_per_s=limits.address_requests_per_s,
        burst=limits.address_burst,
        queries=limits.address_queries,
        subscriptions=limits.address_subscriptions,
        sockets=limits.address_sockets,
        bytes_per_s=limits.address_bytes_per_s,
    )


class _QuotaAccount:
    """The quota usage of one client or IP address: its rate limit state and its open resources."""

    __slots__ = (
        "byte_allowance_used_until",
        "client_id_or_address",
        "open_resource_count",
        "queries",
        "request_allowance_used_until",
        "sockets",
        "subscriptions",
    )

    def __init__(self, client_id_or_address: str) -> None:
        self.client_id_or_address = client_id_or_address
        self.request_allowance_used_until = self.byte_allowance_used_until = -math.inf
        self.queries = self.subscriptions = self.sockets = 0
        self.open_resource_count = 0


class _QuotaAccountTable:
    """The quota usage of all clients, or of all IP addresses, and the limits that apply to each of them."""

    def __init__(
        self, error_message_subject: str, setting_prefix: str, limits: _AccountLimits, max_idle_accounts: int
    ) -> None:
        self._error_message_subject = error_message_subject
        self._setting_prefix = setting_prefix
        self._limits = limits
        self._max_idle_accounts = max_idle_accounts
        self._seconds_per_allowed_request = 1 / limits.requests_per_s if limits.requests_per_s else 0.0
        # Tolerate rounding errors.
        self._request_burst_window_s = max(limits.burst - 1, 0) * self._seconds_per_allowed_request + 1e-9
        self._idle_accounts: OrderedDict[str, _QuotaAccount] = OrderedDict()
        self._accounts_with_open_resources: dict[str, _QuotaAccount] = {}

    @property
    def has_limits(self) -> bool:
        return any(self._limits._replace(burst=0))

    def get_or_create_account(self, key: str) -> _QuotaAccount:
        account = self._accounts_with_open_resources.get(key)
        if account is not None:
            return account
        account = self._idle_accounts.get(key)
        if account is not None:
            self._idle_accounts.move_to_end(key)
            return account
        account = self._idle_accounts[key] = _QuotaAccount(key)
        self._evict_idle_account()
        return account

    def check_rate_limits(self, account: _QuotaAccount, now: float) -> None:
        if account.request_allowance_used_until - now > self._request_burst_window_s:
            setting = self._format_setting_name("requests_per_s")
            violation = f"sends more than {self._limits.requests_per_s:g} requests a second ({setting})"
            raise self._build_quota_error(
                violation, account.request_allowance_used_until - now - self._request_burst_window_s
            )
        if account.byte_allowance_used_until - now > _BYTE_RATE_BURST_WINDOW_S:
            setting = self._format_setting_name("bytes_per_s")
            violation = f"has sent more than {self._limits.bytes_per_s:g} bytes a second ({setting})"
            raise self._build_quota_error(
                violation, account.byte_allowance_used_until - now - _BYTE_RATE_BURST_WINDOW_S
            )

    def charge_request(self, account: _QuotaAccount, now: float) -> None:
        if self._seconds_per_allowed_request:
            account.request_allowance_used_until = (
                max(now, account.request_allowance_used_until) + self._seconds_per_allowed_request
            )

    def refund_requests(self, account: _QuotaAccount, count: int) -> None:
        account.request_allowance_used_until -= count * self._seconds_per_allowed_request

    def charge_bytes(self, account: _QuotaAccount, size: int, now: float) -> None:
        if self._limits.bytes_per_s:
            account.byte_allowance_used_until = (
                max(account.byte_allowance_used_until, now) + size / self._limits.bytes_per_s
            )

    def check_can_acquire(self, account: _QuotaAccount, resource: QuotaResource) -> None:
        limit = getattr(self._limits, resource)
        if limit and getattr(account, resource) >= limit:
            raise self._build_quota_error(
                f"has {limit} {resource} open, and may have no more ({self._format_setting_name(resource)})",
                1,
            )

    def acquire_resource(self, account: _QuotaAccount, resource: QuotaResource) -> None:
        setattr(account, resource, getattr(account, resource) + 1)
        account.open_resource_count += 1
        if account.open_resource_count == 1:
            self._accounts_with_open_resources[account.client_id_or_address] = self._idle_accounts.pop(
                account.client_id_or_address
            )

    def release_resource(self, account: _QuotaAccount, resource: QuotaResource, count: int) -> None:
        setattr(account, resource, getattr(account, resource) - count)
        account.open_resource_count -= count
        assert getattr(account, resource) >= 0, f"more {resource} were released than acquired"
        if not account.open_resource_count:
            self._idle_accounts[account.client_id_or_address] = self._accounts_with_open_resources.pop(
                account.client_id_or_address
            )
            self._evict_idle_account()

    def _evict_idle_account(self) -> None:
        if len(self._idle_accounts) > self._max_idle_accounts:
            self._idle_accounts.popitem(last=False)

    def _format_setting_name(self, setting: str) -> str:
        return f"limits.{self._setting_prefix}_{setting}"

    def _build_quota_error(self, violation: str, wait_s: float) -> TooManyRequests:
        error = TooManyRequests(f"{self._error_message_subject} {violation}")
        error.retry_after_s = max(1, math.ceil(wait_s))
        return error
