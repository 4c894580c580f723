"""Election of the single writer of a shared dataset, and routing of all updates to that writer."""

from __future__ import annotations

import asyncio
import json
import secrets
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

import httpx
from aiokafka import AIOKafkaConsumer
from aiokafka.coordinator.protocol import ConsumerProtocolMemberAssignment, ConsumerProtocolMemberMetadata

from triplewire.broker.dataset.shared_journal_queue import SharedJournalQueue
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    NotTheJournalWriter,
    Overloaded,
    ShuttingDown,
    UpdateOutcomeUnknown,
)
from triplewire.broker.model import CoreRequest, GraphStoreWrite, Update, UpdateResult
from triplewire.broker.runtime.kafka import close_consumer

from .forwarder import UpdateForwarder
from .topic import JournalTopicClient

# The minimum that Kafka allows by default.
_KAFKA_SESSION_TIMEOUT_MS = 6000
_KAFKA_HEARTBEAT_INTERVAL_MS = 500
_UNLIMITED_KAFKA_POLL_INTERVAL_MS = 10**12
_WRITE_RETRY_DELAY_S = 0.1
# Error codes with which the writer reports that it did not apply an update.
_WRITE_NOT_APPLIED_ERROR_CODES = frozenset({"not_the_writer", "shutting_down"})


class WriterElection:
    """This broker's membership in the election of the one broker that writes to the shared Kafka journal.

    It is implemented as an aiokafka partition assignor.

    All brokers join one consumer group, and the broker that is assigned the journal's only partition is
    elected. Kafka detects failed members and asks a remaining member to assign the partition, which stays with its
    owner if possible. The assignment tells every broker the writer's URL. An elected broker starts writing only after
    its producer has fenced the previous writer (topic.py).
    """

    name = "triplewire"

    def __init__(self, topic: JournalTopicClient, url: str) -> None:
        self.own_url = url
        self.writer_url = ""
        self.is_elected = False
        self.writer_changed_event = asyncio.Event()  # replaced by a new event for each writer
        self._term = 0  # number of elections so far
        self._topic_client = topic
        self._group_consumer: Any = None

    async def join(self) -> None:
        """Join the consumer group that elects the writer.

        Raises:
            KafkaError: Kafka is unavailable, or refuses the member.
        """
        consumer = AIOKafkaConsumer(
            self._topic_client.topic_name,
            **self._topic_client.connection_options,
            group_id=self._topic_client.topic_name,
            partition_assignment_strategy=(self,),
            session_timeout_ms=_KAFKA_SESSION_TIMEOUT_MS,
            heartbeat_interval_ms=_KAFKA_HEARTBEAT_INTERVAL_MS,
            max_poll_interval_ms=_UNLIMITED_KAFKA_POLL_INTERVAL_MS,  # this consumer never reads
            enable_auto_commit=False,
        )
        self._group_consumer = consumer
        await consumer.start()

    async def confirm_still_elected(self) -> None:
        """Raise `KafkaError` if another broker has been elected and this broker has not been notified yet."""
        await self._group_consumer.commit({self._topic_client.partition: 0})

    async def leave(self) -> None:
        """Leave the consumer group, so that the other brokers can elect a writer immediately."""
        consumer, self._group_consumer = self._group_consumer, None
        if consumer is not None:
            await close_consumer(consumer)

    def metadata(self, topics: Iterable[str]) -> Any:
        """Return this broker's URL, election count and whether it is the writer, as group metadata for aiokafka."""
        candidacy = {"url": self.own_url, "term": self._term, "writes": self.is_elected}
        return ConsumerProtocolMemberMetadata(0, sorted(topics), json.dumps(candidacy).encode())

    def assign(self, _: object, members: Mapping[str, Any]) -> dict[str, Any]:
        """Elect the writer by assigning it the journal's Kafka partition: the last writer if present, else any member."""
        candidacies = {member: json.loads(metadata.user_data) for member, metadata in members.items()}
        term = max(candidacy["term"] for candidacy in candidacies.values())
        elected = max(
            candidacies,
            key=lambda member: (candidacies[member]["writes"] * (candidacies[member]["term"] + 1), member),
        )
        message = json.dumps({"writer": candidacies[elected]["url"], "term": term + 1}).encode()
        return {
            member: ConsumerProtocolMemberAssignment(
                0, [(self._topic_client.topic_name, [0])] if member == elected else [], message
            )
            for member in members
        }

    def on_assignment(self, assignment: Any) -> None:
        """Store the result of an election. Called by aiokafka."""
        result = json.loads(assignment.user_data)
        self._term = result["term"]
        self.is_elected = bool(assignment.assignment)
        if result["writer"] != self.writer_url:
            self.writer_url = result["writer"]
            self.writer_changed_event.set()
            self.writer_changed_event = asyncio.Event()


class ElectedWriterRouter:
    """`WriteExecutor` that applies updates locally if this broker is the writer, and forwards them otherwise.

    An update is retried if there is no writer or the writer is lost. Its idempotency key ensures it is applied once.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        journal_queue: SharedJournalQueue,
        forwarder: UpdateForwarder,
        timeout_s: float,
        wait_until_caught_up: Callable[[float], Awaitable[None]],
    ) -> None:
        """Create the router. `wait_until_caught_up` waits until the writer's changes have been applied locally."""
        self.election: WriterElection | None = None
        self._scheduler = scheduler
        self._journal_queue = journal_queue
        self._forwarder = forwarder
        self._timeout_s = timeout_s
        self._wait_until_caught_up = wait_until_caught_up
        self._idle_idempotency_key_generators: list[_IdempotencyKeyGenerator] = []

    async def submit(self, request: CoreRequest, *, bulk: bool = False) -> UpdateResult | None:
        """Submit a write to the current writer, waiting for an election if there is no writer.

        Raises:
            Overloaded: No writer responded within `follow.timeout_s`.
            BrokerError: The writer rejected the request.
        """
        if not isinstance(request, Update | GraphStoreWrite) or request.idempotency_key:
            return await self._submit_with_retries(request, bulk=bulk)
        key_sequence = (
            self._idle_idempotency_key_generators.pop()
            if self._idle_idempotency_key_generators
            else _IdempotencyKeyGenerator()
        )
        try:
            result = await self._submit_with_retries(
                replace(request, idempotency_key=key_sequence.next_key()), bulk=bulk
            )
            # The client sent its request only once, however often this broker retried.
            return result and replace(result, was_already_applied=False)
        finally:
            self._idle_idempotency_key_generators.append(key_sequence)

    async def _submit_with_retries(self, request: CoreRequest, *, bulk: bool) -> UpdateResult | None:
        deadline, is_first_attempt = time.monotonic() + self._timeout_s, True
        while True:
            try:
                result = await self._submit_once(request, bulk=bulk)
            except ShuttingDown:
                raise
            except (Overloaded, EndpointError) as error:
                if not is_safe_to_retry(request, error):
                    raise
                if time.monotonic() > deadline:
                    raise NotTheJournalWriter(
                        f"no broker writes at this moment: {error.description}"
                    ) from error
            else:
                if not is_first_attempt and not self._journal_queue.is_writer:
                    # An earlier attempt may have been applied.
                    await self._wait_until_caught_up(self._timeout_s)
                return result
            is_first_attempt = False
            await asyncio.sleep(_WRITE_RETRY_DELAY_S)

    async def _submit_once(self, request: CoreRequest, *, bulk: bool) -> UpdateResult | None:
        if self._journal_queue.is_writer:
            return await self._scheduler.submit(request, bulk=bulk)
        election = self.election
        if election is None or election.is_elected or not election.writer_url:
            raise NotTheJournalWriter("a writer is being elected")
        self._forwarder.set_leader(election.writer_url, shared=True)
        forward_task = asyncio.create_task(self._forwarder.submit(request, bulk=bulk))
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


def is_safe_to_retry(request: CoreRequest, error: BrokerError) -> bool:
    """Return whether a retry is safe: the request was not applied, or it has an idempotency key."""
    if error.code in _WRITE_NOT_APPLIED_ERROR_CODES or isinstance(
        error.__cause__, httpx.ConnectError | httpx.ConnectTimeout
    ):
        return True
    has_key = isinstance(request, Update | GraphStoreWrite) and bool(request.idempotency_key)
    return has_key and (error.code == "outcome_unknown" or isinstance(error, EndpointError))
