"""Who writes: the broker that has the journal's one partition in the consumer group of all that share it.

Kafka notices who is gone, and has one of the others give the partition away.  That one leaves it where it is, if it
can.  With it each broker is told the URL of the writer.  Being elected is not yet writing: that begins with a producer
that shuts out the one before (topic.py).
"""

from __future__ import annotations

import asyncio
import json
from typing import TYPE_CHECKING, Any

from aiokafka import AIOKafkaConsumer
from aiokafka.coordinator.protocol import ConsumerProtocolMemberAssignment, ConsumerProtocolMemberMetadata

from triplewire.clients.kafka.connection import consumer_ended

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from .topic import Topic

# The least that Kafka allows, if it is not told otherwise
_SESSION_MS = 6000
_HEARTBEAT_MS = 500
_FOREVER_MS = 10**12


class Election:
    """One broker's part; aiokafka asks it as it would ask one of its own assignors."""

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
