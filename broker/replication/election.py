"""Election of the one broker that writes to the shared Kafka journal.

All brokers join one consumer group, and the broker that is assigned the journal's only partition is elected. Kafka
detects failed members and asks a remaining member to assign the partition, which stays with its owner if possible. The
assignment tells every broker the writer's URL, and the latest record that any member has. The group's offset holds the
writer's progress. Both reveal a topic that has lost its end (integrity.py).

An elected broker that cannot write resigns (writer_watchdog.py): it asks for a new election, in which it ranks last.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from aiokafka import AIOKafkaConsumer
from aiokafka.coordinator.protocol import ConsumerProtocolMemberAssignment, ConsumerProtocolMemberMetadata
from aiokafka.errors import InconsistentGroupProtocolError, KafkaError

from triplewire.broker.outbound.kafka import close_consumer, describe_error, rejoin_group
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.wire.peers import PROTOCOL, UPGRADE_ADVICE
from triplewire.clients.kafka.journal import KafkaJournalTopics

from .follower import MAX_RETRY_DELAY_S
from .topic import TopicPosition
from .topic_admin import TopicAdmin

_SESSION_TIMEOUT_MS = 6000  # the minimum that Kafka allows by default
_HEARTBEAT_INTERVAL_MS = 500
_UNLIMITED_POLL_INTERVAL_MS = 10**12
_PROGRESS_INTERVAL_MS = 1000
_LAST_PROGRESS_TIMEOUT_S = 1.0


async def read_writer_progress(admin: TopicAdmin) -> TopicPosition:
    """Return the position that the writer last stored in the consumer group. Earlier versions stored none."""
    offset, metadata = await admin.read_group_offset()
    generation, _, sequence = metadata.partition(":")
    if not (generation.isdecimal() and sequence.isdecimal()):
        return TopicPosition()
    return TopicPosition(int(generation), int(sequence), offset)


def _rank_candidacy(candidacy: Mapping[str, Any]) -> tuple[int, int]:
    """Rank the last writer highest, then the brokers that have never resigned, then the one that resigned first."""
    return candidacy["writes"] * (candidacy["term"] + 1), -candidacy["resigned"]


class WriterElection:
    """This broker's membership in the election, implemented as an aiokafka partition assignor."""

    name = f"triplewire-{PROTOCOL}"  # Kafka admits only members whose assignor has the same name

    def __init__(self, topics: KafkaJournalTopics, get_position: Callable[[], TopicPosition]) -> None:
        self.own_url = ""
        self.writer_url = ""
        self.is_elected = False
        self.last_error = ""
        self.writer_changed_event = asyncio.Event()  # replaced by a new event for each writer
        self._topics = topics
        self._partition = topics.journal_records_partition
        self._get_position = get_position
        self._is_candidate = asyncio.Event()
        self._term = 0  # number of elections so far
        self._resigned_term = 0  # the last term in which this broker has resigned
        self._latest_record = (0, 0)  # the generation and the sequence number
        self._stored_position: TopicPosition | None = None
        self._consumer: Any = None

    @property
    def known_sequence(self) -> int:
        """The latest record that any broker had at the last election, or 0 if the journal was republished since."""
        generation, sequence = self._latest_record
        return sequence if generation >= self._get_position().generation else 0

    def join(self, url: str) -> None:
        """Become a candidate. Other brokers reach this one at `url`."""
        self.own_url = url
        self._is_candidate.set()

    async def run(self) -> None:
        """Stay a member of the consumer group from `join` until canceled."""
        await self._is_candidate.wait()
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                await self._start_consumer()
                while True:
                    # After an error, aiokafka takes no part in the group until a poll has raised that error.
                    self._consumer.pause(*self._consumer.assignment())
                    await self._consumer.getmany(timeout_ms=_PROGRESS_INTERVAL_MS, max_records=1)
                    self.last_error = ""
                    backoff.reset()
                    await self._store_progress()
            except InconsistentGroupProtocolError:
                self.last_error = (
                    f"a broker of another version uses the topic {self._partition.topic}: {UPGRADE_ADVICE}"
                )
                await self.leave()
            except Exception as error:  # noqa: BLE001 - reported in /health, and retried
                self.last_error = f"cannot take part in the election: {describe_error(error, self._topics.acls)}"
                await self.leave()
            await asyncio.sleep(backoff.next_delay_s())

    async def _start_consumer(self) -> None:
        self._consumer = AIOKafkaConsumer(
            self._partition.topic,
            **self._topics.client_options,
            group_id=self._partition.topic,
            partition_assignment_strategy=(self,),
            session_timeout_ms=_SESSION_TIMEOUT_MS,
            heartbeat_interval_ms=_HEARTBEAT_INTERVAL_MS,
            max_poll_interval_ms=_UNLIMITED_POLL_INTERVAL_MS,
            enable_auto_commit=False,
        )
        await self._consumer.start()

    async def confirm_still_elected(self) -> None:
        """Store this broker's progress. Raise `KafkaError` if another broker has been elected meanwhile."""
        if self._consumer is None:
            raise KafkaError("this broker has left the election")
        position = self._get_position()
        generation, sequence = max((position.generation, position.sequence), self._latest_record)
        await self._consumer.commit({self._partition: (position.next_offset, f"{generation}:{sequence}")})
        self._stored_position = position

    async def _store_progress(self) -> None:
        if self.is_elected and self._get_position() != self._stored_position:
            with contextlib.suppress(KafkaError):  # an election is in progress
                await self.confirm_still_elected()

    def resign(self) -> None:
        """Ask for an election that prefers every other broker. This broker stays elected until the result arrives."""
        if not self.is_elected:
            return
        self._resigned_term = self._term
        if self._consumer is not None:
            rejoin_group(self._consumer)

    async def leave(self) -> None:
        """Leave the consumer group, so that the other brokers can elect a writer immediately."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LAST_PROGRESS_TIMEOUT_S):
                await self._store_progress()
        consumer = self._consumer
        self._consumer = None
        self.is_elected = False
        if consumer is not None:
            await close_consumer(consumer)

    def metadata(self, topics: Iterable[str]) -> Any:
        """Return this broker's candidacy, as group metadata for aiokafka."""
        position = self._get_position()
        candidacy = {
            "url": self.own_url,
            "term": self._term,
            "writes": self.is_elected and self._resigned_term != self._term,
            "resigned": self._resigned_term,
            "record": max((position.generation, position.sequence), self._latest_record),
        }
        return ConsumerProtocolMemberMetadata(0, sorted(topics), json.dumps(candidacy).encode())

    def assign(self, _: object, members: Mapping[str, Any]) -> dict[str, Any]:
        """Elect the writer by assigning the journal's Kafka partition to the member with the highest rank."""
        candidacies = {member: json.loads(metadata.user_data) for member, metadata in members.items()}
        elected = max(candidacies, key=lambda member: (_rank_candidacy(candidacies[member]), member))
        result = {
            "writer": candidacies[elected]["url"],
            "term": max(candidacy["term"] for candidacy in candidacies.values()) + 1,
            "record": max(candidacy["record"] for candidacy in candidacies.values()),
        }
        return {
            member: ConsumerProtocolMemberAssignment(
                0, [(self._partition.topic, [0])] if member == elected else [], json.dumps(result).encode()
            )
            for member in members
        }

    def on_assignment(self, assignment: Any) -> None:
        """Store the result of an election. Called by aiokafka."""
        result = json.loads(assignment.user_data)
        self._term = result["term"]
        self._latest_record = tuple(result["record"])
        self.is_elected = bool(assignment.assignment)
        if result["writer"] != self.writer_url:
            self.writer_url = result["writer"]
            self.writer_changed_event.set()
            self.writer_changed_event = asyncio.Event()
