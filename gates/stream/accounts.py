"""Quota accounting for the stream port, either in the main process or from a worker process.

Consumers are counted like server-sent events on the HTTP port: the connection is a socket of its address, and
the response is a subscription of its client and address. A long poll is one connection and one request.

A publisher that exceeds a quota gets 429. A consumer gets 503, because Ztreamy's consumers never reconnect
after a 4xx.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import fields
from typing import TypeAlias

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import ShuttingDown
from triplewire.gates.quotas import QuotaResource, Quotas

from .channel import (
    AcquireQuotaCall,
    BytesReceived,
    ChargeRequestCall,
    MainProcessCalls,
    ReleaseQuota,
    WorkerChannel,
)

# Kind of resource, client ("" if anonymous), and address (None if unknown).
QuotaUsageKey: TypeAlias = tuple[QuotaResource, str, str | None]


class QuotaAccounts(ABC):
    """Interface for charging usage to `Quotas`. If a method returns an awaitable, the caller must await it."""

    def __init__(self, limits: LimitsConfig) -> None:
        self._has_client_limits = _has_limit_with_prefix(limits, "client_")
        self._has_address_limits = _has_limit_with_prefix(limits, "address_")

    def has_limits_for(self, client: str, address: str | None) -> bool:
        """Return whether any quota applies to the client or the address. A worker can decide this locally."""
        return bool((client and self._has_client_limits) or (address and self._has_address_limits))

    @abstractmethod
    def charge_request(self, client: str, address: str | None) -> Awaitable[None] | None:
        """Count one request. Raise `TooManyRequests`, immediately or from the awaitable, if a quota is exceeded."""

    @abstractmethod
    def charge_received_bytes(self, client: str, address: str | None, size: int) -> None:
        """Count `size` bytes received from a client."""

    @abstractmethod
    def acquire_resource(self, key: QuotaUsageKey) -> Awaitable[None] | None:
        """Count one open socket or subscription against its quota.

        If the quota is exceeded, `TooManyRequests` is raised, either immediately or from the awaitable.
        """

    @abstractmethod
    def release_resource(self, key: QuotaUsageKey) -> None:
        """Stop counting a closed socket or subscription against its quota."""


class LocalQuotaAccounts(QuotaAccounts):
    """Quota accounts that are kept in this process."""

    def __init__(self, quotas: Quotas, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._quotas = quotas

    def charge_request(self, client: str, address: str | None) -> None:
        """Count one request against the client's and the address's quotas, or raise `TooManyRequests`."""
        self._quotas.count_request(client, address)

    def charge_received_bytes(self, client: str, address: str | None, size: int) -> None:
        """Count `size` bytes received from a client."""
        self._quotas.count_received_bytes(client, address, size)

    def acquire_resource(self, key: QuotaUsageKey) -> None:
        """Count one open socket or subscription, or raise `TooManyRequests`."""
        self._quotas.acquire_resource(*key)

    def release_resource(self, key: QuotaUsageKey) -> None:
        """Stop counting a closed socket or subscription against its quota."""
        self._quotas.release_resource(*key)


class RemoteQuotaAccounts(QuotaAccounts):
    """A worker's proxy for the main process's quota accounts. It sends nothing for clients without limits."""

    def __init__(self, channel: WorkerChannel, calls: MainProcessCalls, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._channel = channel
        self._calls = calls

    def charge_request(self, client: str, address: str | None) -> Awaitable[None] | None:
        """Ask the main process to count one request against the client's and the address's quotas, if any apply."""
        return self._calls.call(ChargeRequestCall(client, address)) if self.has_limits_for(client, address) else None

    def charge_received_bytes(self, client: str, address: str | None, size: int) -> None:
        """Report `size` received bytes to the main process."""
        if self.has_limits_for(client, address):
            self._channel.send(BytesReceived(client, address, size))

    def acquire_resource(self, key: QuotaUsageKey) -> Awaitable[None] | None:
        """Ask the main process to count one open socket or subscription."""
        return self._calls.call(AcquireQuotaCall(*key)) if self.has_limits_for(*key[1:]) else None

    def release_resource(self, key: QuotaUsageKey) -> None:
        """Report a closed socket or subscription to the main process."""
        if self.has_limits_for(*key[1:]):
            self._channel.send(ReleaseQuota(*key))


class WorkerQuotaLedger:
    """Count of the sockets and subscriptions that one worker process has charged to clients' quotas.

    The main process keeps it, so that they are released if the worker dies.
    """

    def __init__(self, quotas: Quotas) -> None:
        self._quotas = quotas
        self._held_count_by_quota_key: Counter[QuotaUsageKey] = Counter()
        self._is_closed = False

    def acquire(self, key: QuotaUsageKey) -> None:
        """Count one of the worker's sockets or subscriptions against a quota, or raise `TooManyRequests`."""
        if self._is_closed:
            raise ShuttingDown("the worker has exited")
        self._quotas.acquire_resource(*key)
        self._held_count_by_quota_key[key] += 1

    def release(self, key: QuotaUsageKey) -> None:
        """Stop counting one of the worker's sockets or subscriptions, if it was counted."""
        if self._held_count_by_quota_key[key]:
            self._quotas.release_resource(*key)
            self._held_count_by_quota_key[key] -= 1
        if not self._held_count_by_quota_key[key]:
            del self._held_count_by_quota_key[key]

    def close(self) -> None:
        """Release all sockets and subscriptions that are counted for the worker. This method is idempotent."""
        self._is_closed = True
        for key, count in self._held_count_by_quota_key.items():
            self._quotas.release_resource(*key, count)
        self._held_count_by_quota_key.clear()


class StreamQuotaReservation:
    """One socket or subscription that counts against a quota, from its creation until `release`."""

    __slots__ = ("_acquire_future", "_is_released", "_quota_accounts", "_quota_key")

    def __init__(self, quota_accounts: QuotaAccounts, quota_key: QuotaUsageKey) -> None:
        """Ask `quota_accounts` to count one socket or subscription against the quota that `quota_key` identifies.

        A refusal raises `TooManyRequests` either here or in `wait_acquired`.
        """
        self._quota_accounts = quota_accounts
        self._quota_key = quota_key
        self._is_released = False
        pending = quota_accounts.acquire_resource(quota_key)
        self._acquire_future = None if pending is None else asyncio.ensure_future(pending)

    async def wait_acquired(self) -> None:
        """Wait until the reservation is granted, or raise `TooManyRequests`."""
        if self._acquire_future is not None:
            await asyncio.shield(self._acquire_future)

    def add_refusal_callback(self, callback: Callable[[], object]) -> None:
        """Call `callback` if the main process refuses the reservation."""
        if self._acquire_future is not None:
            self._acquire_future.add_done_callback(
                lambda pending: None if _has_acquire_succeeded(pending) else callback()
            )

    def release(self) -> None:
        """Release the reservation. This method is idempotent, and may be called before it is granted."""
        if self._is_released:
            return
        self._is_released = True
        if self._acquire_future is None:
            self._quota_accounts.release_resource(self._quota_key)
        else:  # Release only after the acquisition is confirmed.
            self._acquire_future.add_done_callback(self._release_if_acquired)

    def _release_if_acquired(self, pending: asyncio.Future[None]) -> None:
        if _has_acquire_succeeded(pending):
            self._quota_accounts.release_resource(self._quota_key)


def _has_acquire_succeeded(pending: asyncio.Future[None]) -> bool:
    return not pending.cancelled() and pending.exception() is None


def _has_limit_with_prefix(limits: LimitsConfig, prefix: str) -> bool:
    names = [setting.name for setting in fields(limits) if setting.name.startswith(prefix)]
    return any(getattr(limits, name) for name in names if not name.endswith("burst"))
