"""One broker's copy of what the journal's topics hold. Every change to its dataset goes through the core."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any

from triplewire.broker.config import Config
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import StoreError
from triplewire.broker.journal.receipts import encode_receipt_for_record
from triplewire.broker.model import JournalReplayRequest, QuadDelta, UpdateResult
from triplewire.broker.store.embedded import EmbeddedStore

from .applied_records import AppliedRecordTracker
from .copy_keeper import CopyKeeper, CopyProgress
from .follower import ReplicationState
from .journal_state import JournalState
from .snapshots import TopicContent
from .topic import STATE_KEY, TopicPosition, read_next_record
from .topic_checkpoint import encode_topic_details

_EMPTY_DELTA = QuadDelta(frozenset(), frozenset())


class LocalCopy:
    """The dataset and the shared state of this broker, with the position in the topic that they have reached."""

    def __init__(self, config: Config, store: EmbeddedStore, scheduler: Scheduler) -> None:
        assert store.dataset.shared_journal_queue is not None
        self.store = store
        self.journal_queue = store.dataset.shared_journal_queue
        self.state = JournalState()
        self.position = TopicPosition()
        self.progress = ReplicationState()
        self.applied_records = AppliedRecordTracker()
        self.needs_reload = False
        self.bytes_at_snapshot = 0  # the position's `total_bytes` at the last snapshot
        self.skipped_damage = ""  # why the dataset may lack some of the records up to `position`
        self.keeper = CopyKeeper(store.dataset, config.store.flush_s, self._read_progress)
        self._topic_name = config.journal.topic
        self._enqueue = scheduler.enqueue_replicated_delta

    def _read_progress(self) -> CopyProgress | None:
        position = self.position
        if self.needs_reload or self.skipped_damage or self.state.has_incomplete_line or position.anchor_offset < 0:
            return None
        return CopyProgress(position.sequence, position, self._capture_details)

    def _capture_details(self) -> Callable[[], bytes]:
        position = self.position._replace(total_bytes=self.position.total_bytes - self.bytes_at_snapshot)
        time_ms, state_lines = self.progress.last_applied_record_time_ms, self.state.export()

        def encode() -> bytes:
            _, receipts = self.store.idempotency_tracker.export_receipts()
            return encode_topic_details(self._topic_name, position, time_ms, receipts, state_lines)

        return encode

    def check_store_has_not_failed(self) -> None:
        """Raise `StoreError` if the store's files cannot be written at the moment."""
        if (disk_copy := self.store.dataset.disk_copy) is not None:
            disk_copy.check_has_not_failed()

    @property
    def has_failed_store(self) -> bool:
        """Whether the store's files cannot be written at the moment."""
        disk_copy = self.store.dataset.disk_copy
        return disk_copy is not None and disk_copy.needs_reopening

    def move_to(self, position: TopicPosition) -> None:
        """Record that all messages up to `position` are both committed and applied."""
        self.position = position
        self.progress.applied_sequence_number = position.sequence

    async def install(self, content: TopicContent, *, supersedes_files: bool) -> None:
        """Take over the loaded content, before the broker serves its first request. See `CopyKeeper.install`."""
        position = content.position
        await self.keeper.install(content.draft, position.sequence, position.witness, supersedes_files=supersedes_files)
        await self._adopt_keys_and_state(content)

    async def replace(self, content: TopicContent) -> None:
        """Take over the loaded content. Subscribers receive the difference as one change."""
        sequence = content.position.sequence
        delta = await asyncio.to_thread(content.draft.compute_delta_from, self.store.dataset.store)
        is_newer = content.position.generation == self.position.generation and sequence >= self.position.sequence
        await self.keeper.prepare_replacement(delta, supersedes_files=is_newer)
        await self._enqueue(
            JournalReplayRequest(
                delta,
                sequence,
                allows_sequence_gap=True,
                time_ms=content.last_record_time_ms,
                follows_lost_records=sequence < self.position.sequence,
            )
        )
        if content.position.generation != self.position.generation:
            # Requests whose records are lost count as not applied.
            _, receipts = await asyncio.to_thread(self.store.idempotency_tracker.export_receipts)
            valid_keys = {(receipt.sender_client_id, receipt.key) for receipt in content.receipts if receipt}
            for receipt in receipts:
                if (receipt.sender_client_id, receipt.key) not in valid_keys:
                    await self._enqueue_undo(_EMPTY_DELTA, sequence, encode_receipt_for_record(receipt))
        await self._adopt_keys_and_state(content)
        self.keeper.start_revision(sequence, content.position.witness)

    async def _adopt_keys_and_state(self, content: TopicContent) -> None:
        await asyncio.to_thread(self.store.idempotency_tracker.restore_receipts, content.receipts)
        self.state.replace_with(content.state)
        self.move_to(content.position)
        self.needs_reload = False
        self.skipped_damage = content.damage
        self.bytes_at_snapshot = 0
        self.progress.last_applied_record_time_ms = content.last_record_time_ms
        self.applied_records.skip_to_sequence_number(content.position.sequence)

    async def apply_messages(self, messages: list[Any]) -> None:
        """Apply the messages that another broker has committed. After an error, reading must resume at `position`.

        Raises:
            JournalTopicDamaged, JournalRepublished: See `read_next_record`. The earlier messages are applied.
            BrokerError: The core cannot apply a record.
        """
        position = self.position
        failure = None
        times_ms: dict[int, int] = {}
        pending: list[tuple[Any, TopicPosition, asyncio.Future[UpdateResult | None] | None]] = []
        try:
            for message in messages:
                record = read_next_record(message, position)
                sequence = position.sequence if record is None else record.sequence_number
                position = position.advance(message.offset, message.key, message.value or b"", sequence)
                future = None
                if record is not None:
                    self.progress.note_received(sequence, record.time_ms)
                    self.keeper.write_watermark(sequence, position.witness)
                    future = self._enqueue(
                        JournalReplayRequest(
                            record.to_quad_delta(),
                            sequence,
                            origin_client_id=record.receipt_and_client,
                            time_ms=record.time_ms,
                        )
                    )
                    times_ms[sequence] = record.time_ms
                pending.append((message, position, future))
        except Exception as error:  # noqa: BLE001 - raised below, after the records that the core already has
            failure = error
        for message, position, future in pending:
            if future is not None:  # if it fails, the core refuses the later records as out of order
                self.applied_records.mark_applied(position.sequence, await asyncio.shield(future))
                self.progress.last_applied_record_time_ms = times_ms[position.sequence]
            elif message.key == STATE_KEY:
                self.state.apply_message(message.value)
            self.move_to(position)
        if failure is not None:
            raise failure

    async def roll_back(self) -> int:
        """Undo the writes that Kafka has not confirmed, and return their number. No commit may be in progress.

        The core thread withholds all outcomes until the rollback ends (`broker/engine/rollback.py`).
        """
        writes = await asyncio.to_thread(self.store.dataset.give_up_writer_role)
        futures = [
            self._enqueue_undo(write.delta.inverse(), write.sequence_number - 1, write.client) for write in writes
        ]
        end_of_rollback = JournalReplayRequest(_EMPTY_DELTA, self.position.sequence, allows_sequence_gap=True)
        outcomes = await asyncio.gather(*futures, self._enqueue(end_of_rollback), return_exceptions=True)
        self.needs_reload |= any(isinstance(outcome, BaseException) for outcome in outcomes)
        if writes and not self.needs_reload:
            # After a failure, the old watermark still covers the writes, and the next watermark revokes the
            # checkpoints.
            with contextlib.suppress(StoreError):
                self.keeper.start_revision(self.position.sequence, self.position.witness)
        for _ in writes:
            self.journal_queue.discard_rolled_back_write()
        self.journal_queue.finish_rollback()
        await self._enqueue(end_of_rollback)  # releases the outcomes of requests that arrived meanwhile
        self.applied_records.skip_to_sequence_number(self.position.sequence)
        return len(writes)

    def _enqueue_undo(self, delta: QuadDelta, sequence: int, client: str) -> asyncio.Future[UpdateResult | None]:
        return self._enqueue(
            JournalReplayRequest(delta, sequence, allows_sequence_gap=True, origin_client_id=client, is_rollback=True)
        )
