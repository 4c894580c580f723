"""Quota accounting for the stream port, either in the main process or from a worker process.

Consumers are counted like server-sent events on the HTTP port: the connection is a socket of its address, and
the response
is a subscription of its client and address. A long poll is one connection and one request.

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
from triplewire.gates.quotas import Opened, Quotas

from .channel import Asking, Channel, Gave, Received, Requested, Take

# Kind of resource, client ("" if anonymous), and address (None if unknown).
QuotaKey: TypeAlias = tuple[Opened, str, str | None]


class Accounts(ABC):
    """Interface for charging usage to `Quotas`. If a method returns an awaitable, the caller must await it."""

    def __init__(self, limits: LimitsConfig) -> None:
        self._has_client_limits = _has_limit_with_prefix(limits, "client_")
        self._has_address_limits = _has_limit_with_prefix(limits, "address_")

    def counts(self, client: str, address: str | None) -> bool:
        """Return whether any quota applies to the client or the address. A worker can decide this locally."""
        return bool((client and self._has_client_limits) or (address and self._has_address_limits))

    @abstractmethod
    def request(self, client: str, address: str | None) -> Awaitable[None] | None:
        """Count one request. Raise `TooManyRequests`, immediately or from the awaitable, if a quota is exceeded."""

    @abstractmethod
    def received(self, client: str, address: str | None, size: int) -> None:
        """Count `size` bytes received from a client."""

    @abstractmethod
    def take(self, key: QuotaKey) -> Awaitable[None] | None:
        """Count one open socket or subscription. Raise `TooManyRequests`, immediately or from the awaitable."""

    @abstractmethod
    def give(self, key: QuotaKey) -> None:
        """Release a socket or subscription that was acquired."""


class OwnAccounts(Accounts):
    """Quota accounts that are kept in this process."""

    def __init__(self, quotas: Quotas, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._quotas = quotas

    def request(self, client: str, address: str | None) -> None:
        """Count one request, or raise `TooManyRequests`."""
        self._quotas.request(client, address)

    def received(self, client: str, address: str | None, size: int) -> None:
        """Count `size` bytes received from a client."""
        self._quotas.received(client, address, size)

    def take(self, key: QuotaKey) -> None:
        """Count one open socket or subscription, or raise `TooManyRequests`."""
        self._quotas.take(*key)

    def give(self, key: QuotaKey) -> None:
        """Release a socket or subscription that was acquired."""
        self._quotas.give(*key)


class AskedAccounts(Accounts):
    """A worker's proxy for the main process's quota accounts. It sends nothing for clients without limits."""

    def __init__(self, channel: Channel, calls: Asking, limits: LimitsConfig) -> None:
        super().__init__(limits)
        self._channel = channel
        self._asking = calls

    def request(self, client: str, address: str | None) -> Awaitable[None] | None:
        """Ask the main process to count one request."""
        return self._asking.ask(Requested(client, address)) if self.counts(client, address) else None

    def received(self, client: str, address: str | None, size: int) -> None:
        """Report `size` received bytes to the main process."""
        if self.counts(client, address):
            self._channel.send(Received(client, address, size))

    def take(self, key: QuotaKey) -> Awaitable[None] | None:
        """Ask the main process to count one open socket or subscription."""
        return self._asking.ask(Take(*key)) if self.counts(*key[1:]) else None

    def give(self, key: QuotaKey) -> None:
        """Report a closed socket or subscription to the main process."""
        if self.counts(*key[1:]):
            self._channel.send(Gave(*key))


class Ledger:
    """The main process's record of the quota slots that one worker holds, so that they are released if it dies."""

    def __init__(self, quotas: Quotas) -> None:
        self._quotas = quotas
        self._taken: Counter[QuotaKey] = Counter()
        self._closed = False

    def take(self, key: QuotaKey) -> None:
        """Acquire a quota slot for the worker, or raise `TooManyRequests`."""
        if self._closed:
            raise ShuttingDown("the worker has exited")
        self._quotas.take(*key)
        self._taken[key] += 1

    def give(self, key: QuotaKey) -> None:
        """Release one quota slot, if the worker holds it."""
        if self._taken[key]:
            self._quotas.give(*key)
            self._taken[key] -= 1
        if not self._taken[key]:
            del self._taken[key]

    def close(self) -> None:
        """Release all of the worker's quota slots. This method is idempotent."""
        self._closed = True
        for key, count in self._taken.items():
            self._quotas.give(*key, count)
        self._taken.clear()


class Hold:
    """One socket or subscription that counts against a quota, from its creation until `release`."""

    __slots__ = ("_accounts", "_asked", "_is_released", "_key")

    def __init__(self, accounts: Accounts, key: QuotaKey) -> None:
        """Request the slot. A refusal raises `TooManyRequests` either here or in `wait_acquired`."""
        self._accounts = accounts
        self._key = key
        self._is_released = False
        pending = accounts.take(key)
        self._asked = None if pending is None else asyncio.ensure_future(pending)

    async def sure(self) -> None:
        """Wait until the slot is acquired, or raise `TooManyRequests`."""
        if self._asked is not None:
            await asyncio.shield(self._asked)

    def when_refused(self, callback: Callable[[], object]) -> None:
        """Call `callback` if the main process refuses the slot."""
        if self._asked is not None:
            self._asked.add_done_callback(lambda pending: None if _was_acquired(pending) else callback())

    def give(self) -> None:
        """Release the slot. This method is idempotent, and may be called before the slot is acquired."""
        if self._is_released:
            return
        self._is_released = True
        if self._asked is None:
            self._accounts.give(self._key)
        else:  # Release only after the acquisition is confirmed.
            self._asked.add_done_callback(self._release_if_acquired)

    def _release_if_acquired(self, pending: asyncio.Future[None]) -> None:
        if _was_acquired(pending):
            self._accounts.give(self._key)


def _was_acquired(pending: asyncio.Future[None]) -> bool:
    return not pending.cancelled() and pending.exception() is None


def _has_limit_with_prefix(limits: LimitsConfig, prefix: str) -> bool:
    names = [setting.name for setting in fields(limits) if setting.name.startswith(prefix)]
    return any(getattr(limits, name) for name in names if not name.endswith("burst"))
