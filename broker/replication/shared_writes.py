"""Routing of all changes to the elected writer of a shared dataset."""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import Protocol, TypeVar

from triplewire.broker.engine.bundles import BundleOutcome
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
from .forwarder import UpdateForwarder, has_not_connected, leaves_outcome_unknown
from .writer import JournalWriter
from .writer_probe import WriterProbe

_T = TypeVar("_T")
_Write = TypeVar("_Write", bound=Update | GraphStoreWrite)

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
    """`BundleExecutor` that applies updates locally if this broker is the writer, and forwards them otherwise.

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
        with self._borrow_keys() as keys:
            result = await self._submit_with_key(keys.attach_next_key(request), bulk=bulk)
        return None if result is None else _hide_own_retry(result)

    async def submit_bundle(self, updates: Sequence[Update], *, bulk: bool = False) -> BundleOutcome:
        """Submit a bundle like `submit`. A retry has only the updates that are still without a result."""
        with self._borrow_keys() as keys:
            keyed = [update if update.idempotency_key else keys.attach_next_key(update) for update in updates]
            outcome = await self._submit_bundle_with_keys(keyed, bulk=bulk)
        for index, update in enumerate(updates[: len(outcome.results)]):
            if not update.idempotency_key:
                outcome.results[index] = _hide_own_retry(outcome.results[index])
        return outcome

    async def _submit_bundle_with_keys(self, updates: Sequence[Update], *, bulk: bool) -> BundleOutcome:
        results: list[UpdateResult] = []
        reach = 0  # the number of updates that any attempt may have applied

        async def attempt(executor: Scheduler | UpdateForwarder) -> None:
            nonlocal reach
            earlier_reach, reach = reach, len(updates)  # a change of the writer can cancel the attempt
            outcome = await executor.submit_bundle(updates[len(results) :], bulk=bulk)
            results.extend(outcome.results)
            reach = max(earlier_reach, len(results) + outcome.unconfirmed_count)
            if outcome.error is not None:
                raise outcome.error

        outcome = BundleOutcome(results)
        try:
            # A bundle may end early, but not before an update that an earlier attempt may have applied.
            while len(results) < max(reach, 1):
                await self.call_writer(lambda _: attempt(self._scheduler), attempt)
        except BrokerError as error:
            outcome = BundleOutcome(results, error, reach - len(results))
        if any(result.was_already_applied for result in results):  # as in `_submit_with_key`
            await self._member.wait_until_caught_up(self._timeout_s)
        return outcome

    @contextmanager
    def _borrow_keys(self) -> Iterator[_IdempotencyKeyGenerator]:
        keys = self._idle_key_generators.pop() if self._idle_key_generators else _IdempotencyKeyGenerator()
        try:
            yield keys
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

    def attach_next_key(self, write: _Write) -> _Write:
        self._last_number += 1
        key = f"{self._key_prefix}:{self._last_number}"
        return replace(write, idempotency_key=key, request_digest=BROKER_REQUEST_FINGERPRINT)


def _hide_own_retry(result: UpdateResult) -> UpdateResult:
    """Return the result for a client that sent its request only once, whether or not this broker repeated it."""
    if not result.was_already_applied:
        return result
    return replace(result, was_already_applied=False, delta=None)  # what the first attempt changed is no longer known


def _has_missed_the_writer(error: BrokerError) -> bool:
    if isinstance(error, ShuttingDown):  # this broker itself, which cannot wait
        return False
    return error.code in _NOT_APPLIED_ERROR_CODES or has_not_connected(error)
