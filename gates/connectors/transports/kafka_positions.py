"""Where an input continues in each partition of its Kafka topic.

Theory of operation. The input stores an offset for each partition after it has processed the records of one read. Its
state file and the journal become durable at different moments, so either can be ahead after a kill, a power loss or a
restore. The idempotency keys settle this. A record's key is `NAME:OFFSET`, with a name that is stored before its first
use, and the journal has the key if and only if it has the update. So at startup, the input looks up its keys:

| the dataset has                        | because                     | the input continues                          |
|----------------------------------------|-----------------------------|----------------------------------------------|
| the key of the stored offset           | the file is behind          | after the highest key                        |
| the key of the last journaled update   | both agree                  | at the stored offset                         |
| only lower keys                        | the journal is behind       | after the highest key                        |
| no key with the name                   | the journal is far behind   | at the fallback offset, if there still is one |

The keys alone are not enough, because a record that is filtered out, is set aside or changes nothing leaves no key in
the journal. The fallback offset expires, because the store evicts an idle name once many other names have been used.

The input also commits its offsets to its consumer group, with `OWN_COMMIT_METADATA`. It reads the group's offset if it
has no position, or if someone else has moved that offset ahead: an operator, or a writer of an earlier version. Its own
commits do not count, because they are ahead of a restored backup.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from functools import partial
from typing import NamedTuple

from triplewire.gates.connectors.message import KeyLookup
from triplewire.gates.connectors.state.input_state import InputConnectorStateFile
from triplewire.gates.connectors.state.positions import PartitionPosition

OWN_COMMIT_METADATA = "triplewire"
FALLBACK_DURATION_S = 3600.0  # far longer than a journal takes to be synced, or a backup to copy the input's file
_MAX_SHARING_DELAY_S = 30.0


class PartitionOffsets(NamedTuple):
    """A partition's offsets in Kafka: the range of its records, and the commit of the input's consumer group.

    The range includes the records of open transactions, because an operator can move the commit past them.
    """

    beginning: int
    end: int
    committed: int | None = None
    is_own_commit: bool = False


class KafkaPositions:
    """The positions of the input `section` in one topic. The coroutines raise `StoreError` if its file fails."""

    def __init__(self, section: str, topic: str, state_file: InputConnectorStateFile, keys: KeyLookup) -> None:
        self._section = section
        self._topic = topic
        self._state_file = state_file
        self._keys = keys
        self._positions: dict[int, PartitionPosition] = {}
        self._is_loaded = False
        self._unstored_partitions: set[int] = set()
        self._fallbacks_end_at = 0.0
        self._sharing_due_at: float | None = None

    @property
    def next_offsets(self) -> dict[int, int]:
        """The offset of the first unprocessed record, by partition."""
        return {partition: position.next_offset for partition, position in self._positions.items()}

    def build_key(self, partition: int, offset: int) -> str:
        """Return the idempotency key of a record."""
        return f"{self._positions[partition].key_name}:{offset}"

    async def load(self) -> None:
        """Read the stored positions and make them agree with the dataset, unless that is done already."""
        if not self._is_loaded:
            stored = await self._state_file.call(self._state_file.positions.read, self._topic)
            self._positions = {partition: await self._match_dataset(each) for partition, each in stored.items()}
            self._fallbacks_end_at = time.monotonic() + FALLBACK_DURATION_S
            self._is_loaded = True

    async def match_topic(self, cluster_id: str, topic_id: str, partitions: Mapping[int, PartitionOffsets]) -> None:
        """Give each of `partitions` a position within its range of offsets, and report any records that are lost."""
        positions = dict(self._positions)
        first = next(iter(positions.values()), None)
        is_known_cluster = first is not None and first.cluster_id == cluster_id
        is_known_topic = first is not None and is_known_cluster and first.topic_id in {topic_id, ""}
        losses = []
        if first is not None and not is_known_topic:
            positions = {}
            # A mirror in another cluster has the group's offsets, and continues the topic.
            if is_known_cluster or all(offsets.committed is None for offsets in partitions.values()):
                losses.append(
                    f"the topic {self._topic} was created anew, so any unread records of the old one are lost"
                )

        start_at = partial(PartitionPosition.start_at, cluster_id, topic_id)
        deleted_count = 0
        for partition, offsets in partitions.items():
            position = positions.get(partition)
            # The input's own commit may have reached a recreated topic before the input noticed the change.
            committed = None if offsets.is_own_commit and is_known_cluster else offsets.committed
            if committed is not None and (position is None or position.next_offset < committed <= offsets.end):
                position = start_at(committed)
            elif position is None:
                position = start_at(0 if is_known_cluster else offsets.beginning)
            if position.next_offset > offsets.end:
                losses.append(
                    f"partition {partition} of {self._topic} now ends at offset {offsets.end}, before the input's "
                    f"position {position.next_offset}, so records may be lost"
                )
                # Only the ID shows that the remaining records are those that the input has read.
                position = start_at(offsets.end if is_known_topic and position.topic_id == topic_id != "" else 0)
            deleted_count += max(0, offsets.beginning - position.next_offset)
            next_offset = max(position.next_offset, offsets.beginning)
            positions[partition] = position._replace(topic_id=topic_id, next_offset=next_offset)

        if deleted_count:  # Some of those offsets may have been markers of transactions, or aborted records.
            losses.append(
                f"Kafka has deleted up to {deleted_count} records of {self._topic} before the input read them"
            )
        self._positions = positions  # also if a write fails, so that the next attempt does not count the loss again
        # A crash between the two writes repeats the report. In the other order, it would hide the loss.
        if losses:
            await self._state_file.call(self._state_file.losses.record, self._section, "; ".join(losses), deleted_count)
        await self._state_file.call(self._state_file.positions.replace, self._topic, positions.items())
        self._unstored_partitions.clear()

    def advance(self, next_offsets: Mapping[int, int]) -> bool:
        """Note that all records before these offsets are processed, and return whether any position has changed."""
        has_changed = False
        for partition, next_offset in next_offsets.items():
            position = self._positions[partition]
            if next_offset <= position.next_offset:
                continue
            if (journaled_offset := self._keys.take_journaled_number(position.key_name)) is not None:
                if position.journaled_offset is None:
                    position = position._replace(fallback_offset=position.next_offset)
                    self._fallbacks_end_at = time.monotonic() + FALLBACK_DURATION_S
                position = position._replace(journaled_offset=journaled_offset)
            self._positions[partition] = position._replace(next_offset=next_offset)
            self._unstored_partitions.add(partition)
            has_changed = True
        return has_changed

    async def store(self, *, is_final: bool = False) -> None:
        """Write the changed positions in one transaction.

        Brokers that share a journal in Kafka replicate the positions together with the next records' keys, which saves
        a commit. If no records follow, the positions are replicated after `_MAX_SHARING_DELAY_S`.
        """
        now, state = time.monotonic(), self._state_file
        if now >= self._fallbacks_end_at:
            self._end_fallbacks()
        if changes := [(partition, self._positions[partition]) for partition in self._unstored_partitions]:
            # Without a key in the journal, only this file keeps a record from being applied again after a power loss.
            is_durable = any(position.journaled_offset is None for _, position in changes)
            await state.call(partial(state.positions.update, self._topic, changes, is_durable=is_durable))
            self._unstored_partitions.clear()
            self._sharing_due_at = self._sharing_due_at or now + _MAX_SHARING_DELAY_S
        if self._sharing_due_at is not None and (is_final or now >= self._sharing_due_at):
            await state.call(state.share_deferred_changes)
            self._sharing_due_at = None

    def _end_fallbacks(self) -> None:
        for partition, position in self._positions.items():
            if position.fallback_offset is not None:
                self._positions[partition] = position._replace(fallback_offset=None)
                self._unstored_partitions.add(partition)

    async def _match_dataset(self, position: PartitionPosition) -> PartitionPosition:
        keys, name = self._keys, position.key_name
        if await keys.is_applied(name, position.next_offset):
            return position._replace(next_offset=await keys.find_highest_number(name, position.next_offset) + 1)
        if position.journaled_offset is None or await keys.is_applied(name, position.journaled_offset):
            return position
        if await keys.is_applied(name, 0):
            highest = await keys.find_highest_number(name, 0)
            return position._replace(next_offset=highest + 1, journaled_offset=highest)
        next_offset = position.next_offset if position.fallback_offset is None else position.fallback_offset
        return position._replace(next_offset=next_offset, journaled_offset=None, fallback_offset=None)
