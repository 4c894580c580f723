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
QuotaKey: TypeAlias = tuple[QuotaResource, str, str | None]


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
    def charge_bytes(self, client: str, address: str | None, size: int) -> None:
        """Count `size` bytes received from a client."""

    @abstractmethod
    def acquire(self, key: QuotaKey) -> Awaitable[None] | None:
        """Count one open socket or subscription. Raise `TooManyRequests`, immediately or from the awaitable."""

    @abstractmethod
    def release(self, key: QuotaKey) -> None:
        """Release a socket or subscription that was acquired."""


class LocalQuotaAccounts(QuotaAccounts):
    """Quota accounts that are kept in this process."""

    def __init__(self, quotas: Quotas, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._quotas = quotas

    def charge_request(self, client: str, address: str | None) -> None:
        """Count one request, or raise `TooManyRequests`."""
        self._quotas.count_request(client, address)

    def charge_bytes(self, client: str, address: str | None, size: int) -> None:
        """Count `size` bytes received from a client."""
        self._quotas.count_bytes(client, address, size)

    def acquire(self, key: QuotaKey) -> None:
        """Count one open socket or subscription, or raise `TooManyRequests`."""
        self._quotas.acquire(*key)

    def release(self, key: QuotaKey) -> None:
        """Release a socket or subscription that was acquired."""
        self._quotas.release(*key)


class RemoteQuotaAccounts(QuotaAccounts):
    """A worker's proxy for the main process's quota accounts. It sends nothing for clients without limits."""

    def __init__(self, channel: WorkerChannel, calls: MainProcessCalls, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._channel = channel
        self._calls = calls

    def charge_request(self, client: str, address: str | None) -> Awaitable[None] | None:
        """Ask the main process to count one request."""
        return (
            self._calls.call(ChargeRequestCall(client, address))
            if self.has_limits_for(client, address)
            else None
        )

    def charge_bytes(self, client: str, address: str | None, size: int) -> None:
        """Report `size` received bytes to the main process."""
        if self.has_limits_for(client, address):
            self._channel.send(BytesReceived(client, address, size))

    def acquire(self, key: QuotaKey) -> Awaitable[None] | None:
        """Ask the main process to count one open socket or subscription."""
        return self._calls.call(AcquireQuotaCall(*key)) if self.has_limits_for(*key[1:]) else None

    def release(self, key: QuotaKey) -> None:
        """Report a closed socket or subscription to the main process."""
        if self.has_limits_for(*key[1:]):
            self._channel.send(ReleaseQuota(*key))


class WorkerQuotaLedger:
    """The main process's record of the quota slots that one worker holds, so that they are released if it dies."""

    def __init__(self, quotas: Quotas) -> None:
        self._quotas = quotas
        self._acquired_counts: Counter[QuotaKey] = Counter()
        self._closed = False

    def acquire(self, key: QuotaKey) -> None:
        """Acquire a quota slot for the worker, or raise `TooManyRequests`."""
        if self._closed:
            raise ShuttingDown("the worker has exited")
        self._quotas.acquire(*key)
        self._acquired_counts[key] += 1

    def release(self, key: QuotaKey) -> None:
        """Release one quota slot, if the worker holds it."""
        if self._acquired_counts[key]:
            self._quotas.release(*key)
            self._acquired_counts[key] -= 1
        if not self._acquired_counts[key]:
            del self._acquired_counts[key]

    def close(self) -> None:
        """Release all of the worker's quota slots. This method is idempotent."""
        self._closed = True
        for key, count in self._acquired_counts.items():
            self._quotas.release(*key, count)
        self._acquired_counts.clear()


class QuotaSlot:
    """One socket or subscription that counts against a quota, from its creation until `release`."""

    __slots__ = ("_accounts", "_is_released", "_key", "_pending_acquire")

    def __init__(self, accounts: QuotaAccounts, key: QuotaKey) -> None:
        """Request the slot. A refusal raises `TooManyRequests` either here or in `wait_acquired`."""
        self._accounts = accounts
        self._key = key
        self._is_released = False
        pending = accounts.acquire(key)
        self._pending_acquire = None if pending is None else asyncio.ensure_future(pending)

    async def wait_acquired(self) -> None:
        """Wait until the slot is acquired, or raise `TooManyRequests`."""
        if self._pending_acquire is not None:
            await asyncio.shield(self._pending_acquire)

    def on_refused(self, callback: Callable[[], object]) -> None:
        """Call `callback` if the main process refuses the slot."""
        if self._pending_acquire is not None:
            self._pending_acquire.add_done_callback(
                lambda pending: None if _was_acquired(pending) else callback()
            )

    def release(self) -> None:
        """Release the slot. This method is idempotent, and may be called before the slot is acquired."""
        if self._is_released:
            return
        self._is_released = True
        if self._pending_acquire is None:
            self._accounts.release(self._key)
        else:  # Release only after the acquisition is confirmed.
            self._pending_acquire.add_done_callback(self._release_if_acquired)

    def _release_if_acquired(self, pending: asyncio.Future[None]) -> None:
        if _was_acquired(pending):
            self._accounts.release(self._key)


def _was_acquired(pending: asyncio.Future[None]) -> bool:
    return not pending.cancelled() and pending.exception() is None


def _has_limit_with_prefix(limits: LimitsConfig, prefix: str) -> bool:
    names = [setting.name for setting in fields(limits) if setting.name.startswith(prefix)]
    return any(getattr(limits, name) for name in names if not name.endswith("burst"))
