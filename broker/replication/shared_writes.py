"""Routing of all changes to the elected writer of a shared dataset."""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Protocol, TypeVar

import httpx

from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    JournalTopicDamaged,
    NotTheJournalWriter,
    Overloaded,
    ShuttingDown,
    UpdateOutcomeUnknown,
)
from triplewire.broker.model import CoreRequest, GraphStoreWrite, HistoryEditRequest, Update, UpdateResult
from triplewire.broker.values.redaction import redact_url_credentials
from triplewire.gates.sparql.idempotency import BROKER_REQUEST_FINGERPRINT

from .election import WriterElection
from .forwarder import UpdateForwarder
from .writer import JournalWriter
from .writer_probe import WriterProbe

_T = TypeVar("_T")

_RETRY_DELAY_S = 0.1
# Error codes with which the writer reports that it did not apply an update, and that another broker may.
_NOT_APPLIED_ERROR_CODES = frozenset({NotTheJournalWriter.code, ShuttingDown.code})


class ClusterMember(Protocol):
    """The broker's role in the cluster, as used by the router."""

    writer: JournalWriter | None
    election: WriterElection
    writer_probe: WriterProbe

    @property
    def damage(self) -> str:
        """A description of the damage that stops updates, or an empty string."""

    async def wait_until_caught_up(self, timeout_s: float) -> None:
        """Wait until the writer's changes so far have been applied locally."""


class ElectedWriterRouter:
    """`WriteExecutor` that applies updates locally if this broker is the writer, and forwards them otherwise.

    An update is retried if there is no writer or the writer is lost. Its idempotency key ensures it is applied once.
    """

    def __init__(
        self, member: ClusterMember, scheduler: Scheduler, forwarder: UpdateForwarder, timeout_s: float
    ) -> None:
        self._member = member
        self._scheduler = scheduler
        self._forwarder = forwarder
        self._timeout_s = timeout_s
        self._idle_key_generators: list[_IdempotencyKeyGenerator] = []

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Submit a write to the current writer, under an idempotency key. The errors are those of `call_writer`."""
        if isinstance(request, HistoryEditRequest):  # its own ID serves as the key
            return await self._submit_with_key(request, bulk=bulk)
        assert isinstance(request, Update | GraphStoreWrite)
        if request.idempotency_key:
            return await self._submit_with_key(request, bulk=bulk)
        keys = self._idle_key_generators.pop() if self._idle_key_generators else _IdempotencyKeyGenerator()
        try:
            request = replace(request, idempotency_key=keys.next_key(), request_digest=BROKER_REQUEST_FINGERPRINT)
            result = await self._submit_with_key(request, bulk=bulk)
            if result is None or not result.was_already_applied:
                return result
            # The client sent its request only once. What this broker's first attempt changed is no longer known.
            return replace(result, was_already_applied=False, delta=None)
        finally:
            self._idle_key_generators.append(keys)

    async def catch_up(self) -> None:
        """Wait until the writer's changes so far have reached this broker. The errors are those of `call_writer`."""
        await self.call_writer(lambda _: self._scheduler.call_on_core(), UpdateForwarder.catch_up)

    async def _submit_with_key(self, request: CoreRequest, *, bulk: bool) -> UpdateResult | None:
        result = await self.call_writer(
            lambda _: self._scheduler.submit(request, bulk=bulk),
            lambda forwarder: forwarder.submit(request, bulk=bulk),
        )
        if result is not None and result.was_already_applied:  # an old receipt may not name the record to wait for
            await self._member.wait_until_caught_up(self._timeout_s)
        return result

    async def call_writer(
        self,
        apply: Callable[[JournalWriter], Awaitable[_T]],
        forward: Callable[[UpdateForwarder], Awaitable[_T]],
    ) -> _T:
        """Call `apply` if this broker is the writer, and else `forward`, until a writer responds.

        Both must be idempotent.

        Raises:
            UpdateOutcomeUnknown: An attempt may have succeeded, and no writer has told within `follow.timeout_s`.
            NotTheJournalWriter: No attempt has reached a writer within that time.
            BrokerError: The writer rejected the request, or the journal is damaged.
        """
        deadline = time.monotonic() + self._timeout_s
        is_in_doubt = False
        while True:
            try:
                return await self._attempt(apply, forward)
            except (Overloaded, EndpointError) as error:
                is_in_doubt |= leaves_outcome_unknown(error)
                is_retryable = leaves_outcome_unknown(error) or _has_missed_the_writer(error)
                if is_retryable and time.monotonic() < deadline:
                    await asyncio.sleep(_RETRY_DELAY_S)
                elif is_in_doubt:
                    raise UpdateOutcomeUnknown(
                        f"the update may or may not have been applied: {self._explain(error)}"
                    ) from error
                elif is_retryable:
                    raise NotTheJournalWriter(f"the update was not applied: {self._explain(error)}") from error
                else:
                    raise

    def _explain(self, error: BrokerError) -> str:
        """Say why the last attempt has failed, and at which URL if it was forwarded."""
        election = self._member.election
        if election.is_elected or not election.writer_url:
            return error.description
        url = redact_url_credentials(election.writer_url)
        return self._member.writer_probe.describe_failure() or f"at the last known writer, {url}: {error.description}"

    async def _attempt(
        self,
        apply: Callable[[JournalWriter], Awaitable[_T]],
        forward: Callable[[UpdateForwarder], Awaitable[_T]],
    ) -> _T:
        member = self._member
        election = self._member.election
        if member.damage:
            raise JournalTopicDamaged(member.damage)
        if member.writer is not None:
            return await apply(member.writer)
        if election.is_elected or not election.writer_url:
            raise NotTheJournalWriter(election.last_error or "a writer is being elected, or Kafka is unavailable")
        self._forwarder.set_leader(election.writer_url)
        forward_task = asyncio.ensure_future(forward(self._forwarder))
        writer_changed_task = asyncio.create_task(election.writer_changed_event.wait())
        try:
            await asyncio.wait({forward_task, writer_changed_task}, return_when=asyncio.FIRST_COMPLETED)
            if forward_task.done():
                return forward_task.result()
        finally:
            forward_task.cancel()
            writer_changed_task.cancel()
        raise UpdateOutcomeUnknown("the writer changed after the update was sent")

    async def close(self) -> None:
        """Close the HTTP connections to the writer."""
        await self._forwarder.close()


class _IdempotencyKeyGenerator:
    """Generator of numbered idempotency keys for updates that are sent one after another."""

    def __init__(self) -> None:
        self._key_prefix = secrets.token_hex(8)
        self._last_number = 0

    def next_key(self) -> str:
        self._last_number += 1
        return f"{self._key_prefix}:{self._last_number}"


def leaves_outcome_unknown(error: BrokerError) -> bool:
    """Return whether the request that failed with `error` may nevertheless have been applied."""
    return error.code == UpdateOutcomeUnknown.code or (
        isinstance(error, EndpointError) and not _has_missed_the_writer(error)
    )


def _has_missed_the_writer(error: BrokerError) -> bool:
    if isinstance(error, ShuttingDown):  # this broker itself, which cannot wait
        return False
    return error.code in _NOT_APPLIED_ERROR_CODES or isinstance(
        error.__cause__, httpx.ConnectError | httpx.ConnectTimeout
    )
