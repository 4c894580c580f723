"""Checkpoints for a broker on Kafka, which verify that its files match an earlier state of the topic.

Offsets and sequence numbers prove nothing, because a truncated or recreated topic grows again. So the topic must still
have the messages at which the checkpoint was taken, and the records that follow must have the checksum in the mark.
A writer also marks the records that Kafka has yet to confirm. If one of them was never committed, the checksum differs.
"""

from __future__ import annotations

import contextlib
import json
import zlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from triplewire.broker.dataset.copy_files import SavedCopy, UnprovenCopy
from triplewire.broker.errors import JournalTopicDamaged
from triplewire.broker.journal.receipts import decode_receipts, encode_receipts
from triplewire.broker.model import IdempotencyReceipt
from triplewire.broker.outbound.kafka import close_consumer
from triplewire.clients.kafka.journal import KafkaJournalTopics, read_message_batches, read_partition_offset_range

from .integrity import TopicSurvey
from .journal_state import JournalState
from .snapshots import TopicContent
from .topic import JournalRepublished, TopicPosition, read_next_record


def encode_topic_details(
    topic: str,
    position: TopicPosition,
    time_ms: int,
    receipts: Sequence[IdempotencyReceipt],
    state_lines: Iterable[bytes],
) -> bytes:
    """Encode the details of a checkpoint: a header, the idempotency keys, an empty line, and the shared state."""
    header = json.dumps({"topic": topic, "position": position._asdict(), "time_ms": time_ms}).encode()
    return b"\n".join([header, *encode_receipts(receipts), b"", b"".join(state_lines)])


@dataclass(slots=True)
class SavedTopic:
    """The content of the topic `name` as an earlier run has saved it, up to its checkpoint."""

    name: str
    saved: SavedCopy
    content: TopicContent

    @classmethod
    def decode(cls, saved: SavedCopy, *, skips_damage: bool) -> SavedTopic:
        """Read the details of a checkpoint. Raise `UnprovenCopy` if a broker on Kafka has not written them."""
        head, _, state_lines = saved.checkpoint.details.partition(b"\n\n")
        header, *receipt_lines = head.split(b"\n")
        try:
            fields = json.loads(header)
            name, position = fields["topic"], TopicPosition(**fields["position"])
        except (ValueError, KeyError, TypeError) as error:
            raise UnprovenCopy("the files are not the copy of a topic") from error
        state = JournalState()
        state.apply_message(state_lines)
        content = TopicContent(
            saved, skips_damage, state=state, position=position, last_record_time_ms=fields["time_ms"]
        )
        for line in receipt_lines:
            content.receipts += decode_receipts(line)
        return cls(name, saved, content)

    def is_best_remainder(self, survey: TopicSurvey) -> bool:
        """Return whether the files have exactly one state of this topic, and the topics have no later snapshot."""
        position, manifest = self.content.position, survey.manifest
        return (
            self.name == survey.journal_topic.name
            and self.saved.is_mark_reliable
            and self.saved.mark.sequence == position.sequence
            and (manifest is None or (manifest.generation, manifest.sequence) <= position[:2])
        )

    async def prove(self, topics: KafkaJournalTopics, survey: TopicSurvey) -> None:
        """Check that the topic has all that the files may have. This changes nothing.

        Raises:
            UnprovenCopy: The topic does not show that.
            KafkaError, OSError: Kafka is unavailable.
        """
        position = self.content.position
        generation = 0 if survey.manifest is None else survey.manifest.generation
        if self.name != survey.journal_topic.name:
            raise UnprovenCopy(f"the files are a copy of another topic, {self.name}")
        if generation != position.generation:
            raise UnprovenCopy("the topic has been republished, restored or recreated")
        if position.anchor_offset < survey.journal_range.start:
            raise UnprovenCopy(f"the topic has been pruned, and no longer reaches back to record {position.sequence}")
        if not self.saved.is_mark_reliable:
            raise UnprovenCopy("the system went down while the broker was running")
        consumer = await topics.open_consumer()
        try:
            if position.next_offset > survey.journal_range.stop or not await self._has_last_messages(topics, consumer):
                raise UnprovenCopy("the topic has been truncated or recreated")
            if not await self._has_marked_records(topics, consumer):
                raise UnprovenCopy(
                    f"the files may have a write up to record {self.saved.mark.sequence} "
                    "that Kafka has never confirmed, or has lost"
                )
        finally:
            await close_consumer(consumer)

    async def _has_last_messages(self, topics: KafkaJournalTopics, consumer: Any) -> bool:
        position = self.content.position
        checksums = {position.anchor_offset: position.anchor_checksum, position.last_offset: position.last_checksum}
        for offset, checksum in checksums.items():
            batches = read_message_batches(consumer, topics.journal_records_partition, offset, offset + 1)
            if [zlib.crc32(message.value or b"") async for batch in batches for message in batch] != [checksum]:
                return False
        return True

    async def _has_marked_records(self, topics: KafkaJournalTopics, consumer: Any) -> bool:
        position, mark = self.content.position, self.saved.mark
        if position.sequence == mark.sequence:
            return position.witness == mark.witness
        partition = topics.journal_records_partition
        _, end = await read_partition_offset_range(consumer, partition)
        with contextlib.suppress(JournalTopicDamaged, JournalRepublished):
            batches = read_message_batches(consumer, partition, position.next_offset, end)
            async with contextlib.aclosing(batches):
                async for messages in batches:
                    for message in messages:
                        sequence = position.sequence + (read_next_record(message, position) is not None)
                        position = position.advance(message.offset, message.key, message.value or b"", sequence)
                        if sequence == mark.sequence:
                            return position.witness == mark.witness
        return False
