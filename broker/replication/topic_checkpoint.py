"""Checkpoints for a broker on Kafka, which verify that its files match an earlier state of the topic.

Offsets and sequence numbers prove nothing, because a truncated or recreated topic grows again. So the topic must still
have the messages at which the checkpoint was taken, and the records that follow must have the checksum in the
watermark. A writer also marks the records that Kafka has yet to confirm. If one of them was never committed, the
checksum differs.

A start asks two questions. `describe_loss` tells whether the topic lacks a confirmed record of the files, which may
then be its last copy. `prove` tells whether the files can be brought up to date, or must be rebuilt.
"""

from __future__ import annotations

import contextlib
import json
import zlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from triplewire.broker.dataset.copies.copy_evidence import CopyEvidence, CopyWatermark, UnprovenCopy
from triplewire.broker.dataset.copies.saved_copy import SavedCopy
from triplewire.broker.errors import JournalTopicDamaged
from triplewire.broker.journal.receipts import decode_receipts, encode_receipts
from triplewire.broker.model import IdempotencyReceipt
from triplewire.broker.outbound.kafka import close_consumer
from triplewire.clients.kafka.journal import KafkaJournalTopics, read_message_batches, read_partition_offset_range

from .integrity import TopicSurvey, describe_lost_records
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
    """The position in the topic `name` at which an earlier run has written its checkpoint, and its later watermark.

    Attributes:
        encoded_content: The idempotency keys and the shared state at `position`.
        is_same_revision: Whether the watermark's witnesses continue the checksum of `position`.
    """

    name: str
    position: TopicPosition
    time_ms: int
    encoded_content: bytes
    watermark: CopyWatermark
    is_same_revision: bool

    @classmethod
    def decode(cls, evidence: CopyEvidence) -> SavedTopic | None:
        """Read the details of a checkpoint, or return None if there is none that a broker on Kafka has written."""
        checkpoint = evidence.checkpoint
        if checkpoint is None:
            return None
        header = checkpoint.details.partition(b"\n")[0]
        try:
            fields = json.loads(header)
            name, position = fields["topic"], TopicPosition(**fields["position"])
        except (ValueError, KeyError, TypeError):
            return None
        watermark = evidence.watermark or CopyWatermark("")
        content = checkpoint.details[len(header) :]
        return cls(name, position, fields["time_ms"], content, watermark, watermark.revision == checkpoint.revision)

    @property
    def confirmed_sequence(self) -> int:
        """The last record that Kafka is known to have committed."""
        return max(self.position.sequence, self.watermark.confirmed_sequence)

    def restore_content(self, saved: SavedCopy, *, skips_damage: bool) -> TopicContent:
        """Return the content of the topic as of the checkpoint."""
        receipt_lines, _, state_lines = self.encoded_content.partition(b"\n\n")
        state = JournalState()
        state.apply_message(state_lines)
        content = TopicContent(
            saved, skips_damage, state=state, position=self.position, last_record_time_ms=self.time_ms
        )
        for line in receipt_lines.split(b"\n")[1:]:
            content.receipts += decode_receipts(line)
        return content

    async def describe_loss(self, topics: KafkaJournalTopics, survey: TopicSurvey) -> str:
        """Say why the topic lacks confirmed records of the files, or return "" if it has them, or has been restored.

        Raises:
            KafkaError, OSError: Kafka is unavailable.
        """
        name = survey.journal_topic.name
        if survey.generation > self.position.generation:  # Only an operator starts a generation.
            return ""
        if self.name != name:
            return f"the topic {name} is not the topic {self.name}"
        if survey.generation == self.position.generation and await self._has_confirmed_records(topics, survey):
            return ""
        return describe_lost_records(survey, self.confirmed_sequence).description

    def is_superseded_by(self, content: TopicContent, survey: TopicSurvey) -> bool:
        """Return whether the content of topics without a loss is at least as new as the files.

        Another generation may have begun before the files' last record, and have other records with the same numbers.
        """
        if not self.watermark.knows_confirmed_record and self.watermark.sequence > self.position.sequence:
            return False
        is_same_journal = (self.name, self.position.generation) == (survey.journal_topic.name, survey.generation)
        return is_same_journal and not content.damage and content.position.sequence >= self.confirmed_sequence

    def has_later_snapshot(self, survey: TopicSurvey) -> bool:
        """Return whether the topics' snapshot is newer than the files."""
        manifest = survey.manifest
        own = self.position.generation, self.confirmed_sequence
        return manifest is not None and (manifest.generation, manifest.sequence) > own

    async def prove(self, topics: KafkaJournalTopics, survey: TopicSurvey, saved: SavedCopy) -> None:
        """Check that topics without a loss also have everything else that the files may have. This changes nothing.

        Raises:
            UnprovenCopy: The topic does not show that.
            KafkaError, OSError: Kafka is unavailable.
        """
        position, watermark = self.position, self.watermark
        if self.name != survey.journal_topic.name:
            raise UnprovenCopy(f"the files are a copy of another topic, {self.name}")
        if survey.generation != position.generation:
            raise UnprovenCopy("the topic has been republished or restored")
        if position.anchor_offset < survey.journal_range.start:
            raise UnprovenCopy(f"the topic has been pruned, and no longer reaches back to record {position.sequence}")
        if not saved.is_watermark_reliable:
            raise UnprovenCopy("the system went down while the broker was running")
        if (watermark.sequence, watermark.witness) == (watermark.confirmed_sequence, watermark.confirmed_witness):
            return
        if await _find_witness(topics, position, watermark.sequence) != watermark.witness:
            raise UnprovenCopy(
                f"the files may have a write up to record {watermark.sequence} that Kafka has never confirmed"
            )

    async def _has_confirmed_records(self, topics: KafkaJournalTopics, survey: TopicSurvey) -> bool:
        position, manifest, watermark = self.position, survey.manifest, self.watermark
        if position.anchor_offset < survey.journal_range.start:  # Pruned messages can be recognized only by number.
            if manifest is None or manifest.sequence < position.sequence:
                return False
            if manifest.sequence >= self.confirmed_sequence:
                return True
            start = TopicPosition(manifest.generation, manifest.sequence, manifest.offset)
            is_retained = manifest.offset in survey.journal_range
            return is_retained and await _find_witness(topics, start, self.confirmed_sequence) is not None
        if position.next_offset > survey.journal_range.stop or not await self._has_last_messages(topics):
            return False
        witness = await _find_witness(topics, position, self.confirmed_sequence)
        if self.is_same_revision and watermark.confirmed_sequence >= position.sequence:
            return witness == watermark.confirmed_witness
        return witness is not None

    async def _has_last_messages(self, topics: KafkaJournalTopics) -> bool:
        position = self.position
        checksums = {position.anchor_offset: position.anchor_checksum, position.last_offset: position.last_checksum}
        consumer = await topics.open_consumer()
        try:
            for offset, checksum in checksums.items():
                batches = read_message_batches(consumer, topics.journal_records_partition, offset, offset + 1)
                if [zlib.crc32(message.value or b"") async for batch in batches for message in batch] != [checksum]:
                    return False
            return True
        finally:
            await close_consumer(consumer)


async def _find_witness(topics: KafkaJournalTopics, position: TopicPosition, last_sequence: int) -> str | None:
    """Read on from `position`, and return the witness after a record, or None if the topic lacks that record."""
    if position.sequence == last_sequence:
        return position.witness
    partition = topics.journal_records_partition
    consumer = await topics.open_consumer()
    try:
        _, end = await read_partition_offset_range(consumer, partition)
        with contextlib.suppress(JournalTopicDamaged, JournalRepublished):
            batches = read_message_batches(consumer, partition, position.next_offset, end)
            async with contextlib.aclosing(batches):
                async for messages in batches:
                    for message in messages:
                        sequence = position.sequence + (read_next_record(message, position) is not None)
                        position = position.advance(message.offset, message.key, message.value or b"", sequence)
                        if sequence == last_sequence:
                            return position.witness
        return None
    finally:
        await close_consumer(consumer)
