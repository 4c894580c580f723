"""Elects the one broker that writes a shared dataset, and has the updates of all carried out by that one."""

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

from triplewire.broker.dataset.outgoing import Outgoing
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    BrokerError,
    EndpointError,
    NotTheWriter,
    OutcomeUnknown,
    Overloaded,
    ShuttingDown,
)
from triplewire.broker.model import GraphWrite, Request, Update, Updated
from triplewire.broker.runtime.kafka import consumer_ended

from .forwarder import Forwarder
from .topic import Topic

# The least that Kafka allows, if it is not told otherwise
_SESSION_MS = 6000
_HEARTBEAT_MS = 500
_FOREVER_MS = 10**12
_AGAIN_S = 0.1
# What the writer answers when it has not done it
_NOT_DONE = frozenset({"not_the_writer", "shutting_down"})


class Election:
    """Who writes: the broker that has the journal's one partition in the consumer group of all that share it.

    Kafka notices who is gone, and has one of the others give the partition away.  That one leaves it where it is, if it
    can.  With it each broker is told the URL of the writer.  Being elected is not yet writing: that begins with a producer
    that shuts out the one before (topic.py).

    This is one broker's part; aiokafka asks it as it would ask one of its own assignors.
    """

    name = "triplewire"

    def __init__(self, topic: Topic, url: str) -> None:
        self.url = url
        self.writer = ""  # the URL of the one who writes
        self.is_won = False
        self.changed = asyncio.Event()  # of the present writer; the next one has another
        self._term = 0  # how often there was an election
        self._topic = topic
        self._group: Any = None

    async def join(self) -> None:
        """Take part.  Raises KafkaError."""
        group = AIOKafkaConsumer(
            self._topic.name,
            **self._topic.connection,
            group_id=self._topic.name,
            partition_assignment_strategy=(self,),
            session_timeout_ms=_SESSION_MS,
            heartbeat_interval_ms=_HEARTBEAT_MS,
            max_poll_interval_ms=_FOREVER_MS,  # nothing is read by it
            enable_auto_commit=False,
        )
        self._group = group
        await group.start()

    async def confirm(self) -> None:
        """Raises KafkaError where somebody else was elected, and it has not been told here yet."""
        await self._group.commit({self._topic.partition: 0})

    async def leave(self) -> None:
        """Let the others elect another one, at once."""
        group, self._group = self._group, None
        if group is not None:
            await consumer_ended(group)

    def metadata(self, topics: Iterable[str]) -> Any:
        """What the others are told of this one."""
        told = {"url": self.url, "term": self._term, "writes": self.is_won}
        return ConsumerProtocolMemberMetadata(0, sorted(topics), json.dumps(told).encode())

    def assign(self, _: object, members: Mapping[str, Any]) -> dict[str, Any]:
        """Who is elected: who was the last time, else anybody."""
        told = {member: json.loads(found.user_data) for member, found in members.items()}
        term = max(each["term"] for each in told.values())
        chosen = max(told, key=lambda member: (told[member]["writes"] * (told[member]["term"] + 1), member))
        message = json.dumps({"writer": told[chosen]["url"], "term": term + 1}).encode()
        return {
            member: ConsumerProtocolMemberAssignment(
                0, [(self._topic.name, [0])] if member == chosen else [], message
            )
            for member in members
        }

    def on_assignment(self, assignment: Any) -> None:
        """Who was elected."""
        told = json.loads(assignment.user_data)
        self._term = told["term"]
        self.is_won = bool(assignment.assignment)
        if told["writer"] != self.writer:
            self.writer = told["writer"]
            self.changed.set()
            self.changed = asyncio.Event()


class SharedWrites:
    """Carries out updates here, or has the broker that writes do it; see `gates.sparql.update.Writes`.

    Where that one is lost on the way, or there is none, an update is sent again.  It has a key, so it is carried out once.
    """

    def __init__(
        self,
        scheduler: Scheduler,
        outgoing: Outgoing,
        forwarder: Forwarder,
        timeout_s: float,
        caught_up: Callable[[float], Awaitable[None]],
    ) -> None:
        """`caught_up` waits until what the writer has carried out is here, too."""
        self.election: Election | None = None
        self._scheduler = scheduler
        self._outgoing = outgoing
        self._forwarder = forwarder
        self._timeout_s = timeout_s
        self._caught_up = caught_up
        self._lanes: list[_Lane] = []

    async def submit(self, request: Request, *, bulk: bool = False) -> Updated | None:
        """Have a write carried out by the broker that writes; while there is none, that is waited for.

        Raises:
            Overloaded: none has answered within follow.timeout_s.
            BrokerError: what the writer says.
        """
        if not isinstance(request, Update | GraphWrite) or request.key:
            return await self._carried_out(request, bulk=bulk)
        lane = self._lanes.pop() if self._lanes else _Lane()
        try:
            updated = await self._carried_out(replace(request, key=lane.next()), bulk=bulk)
            # The client has sent its request once, however often this broker did
            return updated and replace(updated, replayed=False)
        finally:
            self._lanes.append(lane)

    async def _carried_out(self, request: Request, *, bulk: bool) -> Updated | None:
        until, is_first = time.monotonic() + self._timeout_s, True
        while True:
            try:
                updated = await self._tried(request, bulk=bulk)
            except ShuttingDown:
                raise
            except (Overloaded, EndpointError) as error:
                if not may_be_sent_again(request, error):
                    raise
                if time.monotonic() > until:
                    raise NotTheWriter(f"no broker writes at this moment: {error.description}") from error
            else:
                if not is_first and not self._outgoing.is_open:  # it may have been done the first time
                    await self._caught_up(self._timeout_s)
                return updated
            is_first = False
            await asyncio.sleep(_AGAIN_S)

    async def _tried(self, request: Request, *, bulk: bool) -> Updated | None:
        if self._outgoing.is_open:
            return await self._scheduler.submit(request, bulk=bulk)
        election = self.election
        if election is None or election.is_won or not election.writer:
            raise NotTheWriter("one is being elected")
        self._forwarder.lead(election.writer, shared=True)
        sent = asyncio.create_task(self._forwarder.submit(request, bulk=bulk))
        changed = asyncio.create_task(election.changed.wait())
        try:
            await asyncio.wait({sent, changed}, return_when=asyncio.FIRST_COMPLETED)
            if sent.done():
                return sent.result()
        finally:
            sent.cancel()
            changed.cancel()
        raise OutcomeUnknown("another broker writes since it was sent")

    async def close(self) -> None:
        """Let go of the connections."""
        await self._forwarder.close()


class _Lane:
    """Keys for updates that come one after another."""

    def __init__(self) -> None:
        self._name = secrets.token_hex(8)
        self._number = 0

    def next(self) -> str:
        self._number += 1
        return f"{self._name}:{self._number}"


def may_be_sent_again(request: Request, error: BrokerError) -> bool:
    """Return whether a retry is safe: the request was not applied, or it has an idempotency key."""
    if error.code in _NOT_DONE or isinstance(error.__cause__, httpx.ConnectError | httpx.ConnectTimeout):
        return True
    has_key = isinstance(request, Update | GraphWrite) and bool(request.key)
    return has_key and (error.code == "outcome_unknown" or isinstance(error, EndpointError))
