"""One of several brokers that share a dataset through a journal in a Kafka topic.

One broker is the writer: it applies updates, and responds once the topic has committed them. The other brokers
apply the records from the topic, and forward their updates to the writer (shared_writes.py). A writer that loses its
role undoes the changes that the topic may not have, and continues reading after its last confirmed record::

    reading --elected, and caught up--> writing --not elected, or a commit failed--> reading
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import deque
from typing import Any

import pyoxigraph
from aiokafka.errors import KafkaError, OffsetOutOfRangeError

from triplewire.broker.config import Config
from triplewire.broker.dataset.copying import apply_deltas, diff_stores
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError, StoreError, UpdateOutcomeUnknown
from triplewire.broker.journal.receipts import decode_receipt_from_record
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import JournalReplayRequest, QuadDelta, UpdateResult
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.kafka import describe_error
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.clients.kafka.journal import (
    KafkaJournalTopics,
    KafkaSnapshotManifest,
    parse_journal_record_message,
)

from .follower import MAX_RETRY_DELAY_S, ReplicationState
from .forwarder import AppliedRecordTracker, UpdateForwarder
from .leader import create_leader_auth
from .shared_writes import ElectedWriterRouter, WriterElection
from .topic import JournalTopicClient, KafkaSnapshotStore
from .writer_role import ElectedWriterRole

log = logging.getLogger("triplewire.broker.replication")

_TOPIC_READ_TIMEOUT_S = 0.2
_TOPIC_END_CHECK_INTERVAL_S = 1.0
_KAFKA_TIMEOUT_S = 10.0  # for a commit, and for the steps of a takeover
_STATE_POLL_INTERVAL_S = 0.1
_EMPTY_DELTA = QuadDelta(frozenset(), frozenset())


class KafkaReplica:
    """This broker's role in a shared Kafka journal, as reader or writer. Create it on the event loop.

    Gates submit writes to `write_router` instead of the scheduler.
    """

    def __init__(self, config: Config, store: EmbeddedStore, scheduler: Scheduler) -> None:
        self.replication_state = ReplicationState()
        self.last_error = ""
        self.writer_role = ElectedWriterRole()
        journal = config.journal
        self._journal_config = journal
        self._dataset, self._idempotency_tracker = store.dataset, store.idempotency_tracker
        assert store.dataset.shared_journal_queue is not None
        self._journal_queue = store.dataset.shared_journal_queue
        self._journal_queue.wait_for_commit = self._commit_queued_writes_blocking
        self._loop = asyncio.get_running_loop()
        topics = KafkaJournalTopics(journal)
        self._topic_client = JournalTopicClient(topics)
        self._snapshot_store = KafkaSnapshotStore(topics)
        self._writer_election: WriterElection | None = None
        self._applied_record_tracker = AppliedRecordTracker()
        auth = create_leader_auth(config.follow, config.paths)
        forwarder = UpdateForwarder(config.follow, config.paths, auth, self._applied_record_tracker)
        self.write_router = ElectedWriterRouter(
            scheduler, self._journal_queue, forwarder, config.follow.timeout_s, self.wait_until_caught_up
        )
        self._commit_lock = asyncio.Lock()
        self._next_offset = 0  # offset after the last record that is both applied here and committed
        self._bytes_since_snapshot = 0
        self._snapshot_task: asyncio.Task[None] | None = None

    async def load_initial_dataset(self) -> None:
        """Fill the dataset from the newest snapshot and the topic, waiting for Kafka if it is unavailable.

        Raises:
            StoreError: The topics do not hold a complete dataset.
        """
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                await self._topic_client.open()
                await self._install_dataset_from_topic()
                return
            except (KafkaError, OSError, TimeoutError) as error:
                self._report_error(f"waiting for Kafka: {describe_error(error)}")
            await self._topic_client.close()
            await asyncio.sleep(backoff.next_delay_s())

    async def _install_dataset_from_topic(self) -> None:
        store, sequence, self._next_offset = await self._rebuild_dataset_from_topic()
        self._dataset.set_initial_store(store, await asyncio.to_thread(len, store), sequence)
        self._applied_record_tracker.skip_to_sequence_number(sequence)
        self.replication_state.applied_sequence_number = self.replication_state.leader_sequence_number = (
            sequence
        )
        log.info("%s: started at record %d", self._topic_client.server_display_url, sequence)

    async def _rebuild_dataset_from_topic(self) -> tuple[pyoxigraph.Store, int, int]:
        """Rebuild the current dataset, and return its store, its last sequence number and the next offset.

        A snapshot alone matches no known record, because it may contain some of the records after its
        sequence number.
        """
        manifest, store, receipts = await self._snapshot_store.load_newest()
        sequence, offset = 0, await self._topic_client.first_offset()
        if manifest is not None:
            sequence, offset = manifest.sequence, manifest.offset
            await asyncio.to_thread(self._idempotency_tracker.restore_receipts, receipts)
            self.replication_state.snapshot_count += 1
        end = await self._topic_client.end_offset()
        self._topic_client.seek(offset)
        while await self._topic_client.position() < end:
            records = [
                parse_journal_record_message(message)
                for message in await self._topic_client.read(_TOPIC_READ_TIMEOUT_S)
            ]
            for record in records:
                self._track_record_time_and_size(record)
                self._idempotency_tracker.restore_receipts(
                    [
                        decode_receipt_from_record(
                            record.receipt_and_client, record.sequence_number, record.time_ms
                        )
                    ]
                )
                if record.sequence_number > sequence + 1:
                    raise StoreError(
                        f"the topic {self._topic_client.topic_name} has no record {sequence + 1}"
                    )
                sequence = max(sequence, record.sequence_number)
            await asyncio.to_thread(apply_deltas, store, (record.to_quad_delta() for record in records))
        return store, sequence, await self._topic_client.position()

    def _track_record_time_and_size(self, record: JournalRecord) -> None:
        self.replication_state.last_applied_record_time_ms = record.time_ms
        self._bytes_since_snapshot += len(record.inserted_nquads) + len(record.deleted_nquads)

    def join_writer_election(self, url: str) -> None:
        """Become a candidate for the one broker that writes to the shared journal. Other brokers reach it at `url`."""
        self._writer_election = self.write_router.election = WriterElection(self._topic_client, url)

    async def run(self, scheduler: Scheduler) -> None:
        """Read or write the shared journal, as the election decides, until canceled."""
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        join_task: asyncio.Task[None] | None = None
        try:
            while True:
                if join_task is None and self._writer_election is not None:
                    join_task = asyncio.create_task(self._join_election_with_retries(self._writer_election))
                try:
                    await self._poll_topic_end_offset()
                    try:
                        await self._run_replication_step(scheduler)
                    except OffsetOutOfRangeError:
                        await self._resync_from_snapshot(scheduler)
                    backoff.reset()
                    continue
                except (KafkaError, BrokerError, TimeoutError, OSError) as error:
                    self._report_error(describe_error(error))
                except Exception as error:  # a bug must not stop replication silently
                    self._report_error(repr(error))
                    log.exception("%s can't be followed", self._topic_client.server_display_url)
                self.replication_state.connected = False
                await asyncio.sleep(backoff.next_delay_s())
        finally:
            for task in (join_task, self._snapshot_task):
                if task is not None:
                    task.cancel()

    async def _join_election_with_retries(self, election: WriterElection) -> None:
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                await election.join()
                return
            except (KafkaError, OSError) as error:
                self._report_error(f"cannot join the election: {error!r:.200}")
                await election.leave()
            await asyncio.sleep(backoff.next_delay_s())

    def _report_error(self, message: str) -> None:
        if message != self.last_error:
            log.warning("%s: %s", self._topic_client.server_display_url, message)
        self.last_error = message

    async def _poll_topic_end_offset(self) -> None:
        """Check periodically that Kafka is reachable, and whether the topic has unread records."""
        state = self.replication_state
        if state.connected and time.monotonic() - state.last_received_at < _TOPIC_END_CHECK_INTERVAL_S:
            return
        async with asyncio.timeout(_KAFKA_TIMEOUT_S):
            end = await self._topic_client.end_offset()
        state.connection_count += not state.connected
        state.connected, state.last_received_at, self.last_error = True, time.monotonic(), ""
        state.leader_time_ms = int(time.time() * 1000)
        is_behind = not self._journal_queue.is_writer and await self._topic_client.position() < end
        state.leader_sequence_number = state.applied_sequence_number + is_behind

    async def _run_replication_step(self, scheduler: Scheduler) -> None:
        journal_queue, election = self._journal_queue, self._writer_election
        is_elected = election is not None and election.is_elected
        if journal_queue.needs_rollback or (journal_queue.is_writer and not is_elected):
            await self._give_up_writer_role(scheduler)
        elif journal_queue.is_writer:
            if (
                self._bytes_since_snapshot >= self._journal_config.snapshot_bytes
                and self._snapshot_task is None
            ):
                self._snapshot_task = asyncio.create_task(self._publish_snapshot())
            await asyncio.sleep(_STATE_POLL_INTERVAL_S)
        elif election is not None and is_elected:
            await self._become_writer(election, scheduler)
        else:
            await self._apply_messages(await self._topic_client.read(_TOPIC_READ_TIMEOUT_S), scheduler)
            # Transaction markers also take up offsets.
            self._next_offset = await self._topic_client.position()

    async def _apply_messages(self, messages: list[Any], scheduler: Scheduler) -> None:
        """Apply the records that another broker wrote to the topic."""
        pending: deque[tuple[JournalRecord, int, asyncio.Future[UpdateResult | None]]] = deque()
        sequence = self.replication_state.applied_sequence_number
        try:
            for message in messages:
                record = parse_journal_record_message(message)
                if record.sequence_number > sequence:  # earlier records were in the snapshot
                    change = JournalReplayRequest(
                        record.to_quad_delta(),
                        record.sequence_number,
                        origin_client_id=record.receipt_and_client,
                    )
                    pending.append((record, message.offset, scheduler.enqueue_replicated_delta(change)))
            while pending:
                record, offset, future = pending[0]
                result = await asyncio.shield(future)
                pending.popleft()
                self._next_offset = offset + 1
                self._track_record_time_and_size(record)
                self.replication_state.applied_sequence_number = record.sequence_number
                self._applied_record_tracker.mark_applied(record.sequence_number, result)
        except Exception:  # not on cancellation, when the scheduler no longer completes the futures
            await asyncio.gather(*(future for _, _, future in pending), return_exceptions=True)
            for record, offset, future in pending:
                if future.cancelled() or future.exception() is not None:
                    break
                self._next_offset, self.replication_state.applied_sequence_number = (
                    offset + 1,
                    record.sequence_number,
                )
                self._applied_record_tracker.mark_applied(record.sequence_number, future.result())
            self._topic_client.seek(self._next_offset)
            raise

    async def _become_writer(self, election: WriterElection, scheduler: Scheduler) -> None:
        """Lock the previous writer out of the Kafka topic, apply its remaining records, and start accepting writes."""
        async with asyncio.timeout(_KAFKA_TIMEOUT_S):
            await election.confirm_still_elected()
            await self._topic_client.start_transactional_producer()
            end = await self._topic_client.end_offset()
        while await self._topic_client.position() < end:
            await self._apply_messages(await self._topic_client.read(_TOPIC_READ_TIMEOUT_S), scheduler)
        self._next_offset = end
        self._journal_queue.take_writer_role(self.replication_state.last_applied_record_time_ms)
        self.writer_role.start_term()
        log.info("this broker writes from record %d on", self._dataset.last_sequence_number + 1)

    async def _give_up_writer_role(self, scheduler: Scheduler) -> None:
        """Give up the writer's role: undo the changes that the topic may not have, and resume reading."""
        self.writer_role.end_term()
        if self._snapshot_task is not None:
            self._snapshot_task.cancel()
        async with self._commit_lock:
            changes = await asyncio.to_thread(self._dataset.give_up_writer_role)
            await self._topic_client.stop_producer()
        for change in changes:
            undone = JournalReplayRequest(
                change.delta.inverse(),
                change.sequence_number - 1,
                allows_sequence_gap=True,
                origin_client_id=change.client,
                is_rollback=True,
            )
            await scheduler.enqueue_replicated_delta(undone)
            self._journal_queue.discard_rolled_back_write()
        # Once this empty change is applied, every waiting client has received its response.
        await scheduler.enqueue_replicated_delta(
            JournalReplayRequest(
                _EMPTY_DELTA, self.replication_state.applied_sequence_number, allows_sequence_gap=True
            )
        )
        self._journal_queue.finish_rollback()
        self._topic_client.seek(self._next_offset)
        self._applied_record_tracker.skip_to_sequence_number(self.replication_state.applied_sequence_number)
        log.warning("this broker is no longer the writer; %d updates were undone", len(changes))

    async def _resync_from_snapshot(self, scheduler: Scheduler) -> None:
        """Rebuild the current dataset from Kafka, and apply the difference to the local dataset as one change."""
        self._report_error("the topic no longer retains the next record")
        try:
            store, sequence, offset = await self._rebuild_dataset_from_topic()
            if sequence < self.replication_state.applied_sequence_number:
                raise StoreError(f"the topic ends with record {sequence}, before this broker's dataset")
            delta = await asyncio.to_thread(diff_stores, self._dataset.store, store)
            await scheduler.enqueue_replicated_delta(
                JournalReplayRequest(delta, sequence, allows_sequence_gap=True)
            )
            self._next_offset, self.replication_state.applied_sequence_number = offset, sequence
            self._applied_record_tracker.skip_to_sequence_number(sequence)
        finally:
            self._topic_client.seek(self._next_offset)

    async def _publish_snapshot(self) -> None:
        """Write a snapshot for brokers that start later, and delete the messages that it makes obsolete.

        Only the writer can publish a snapshot.
        """
        try:
            covered_bytes = self._bytes_since_snapshot
            sequence, offset = self.replication_state.applied_sequence_number, self._next_offset
            _, receipts = await asyncio.to_thread(self._idempotency_tracker.export_receipts)
            manifest = await self._snapshot_store.write(self._dataset, sequence, offset, receipts)
            until = self._dataset.last_sequence_number
            while self.replication_state.applied_sequence_number < until:  # noqa: ASYNC110 - the snapshot may hold these records; an event would cost every commit
                await asyncio.sleep(_STATE_POLL_INTERVAL_S)
            manifest_offset = await self._commit_queued_writes(manifest)
            self._bytes_since_snapshot -= covered_bytes
            self.replication_state.snapshot_count += 1
            await self._snapshot_store.delete_older(manifest, manifest_offset)
            retained_offset = await self._topic_client.offset_for_time(
                int((time.time() - self._journal_config.keep_s) * 1000)
            )
            await self._topic_client.delete_records_before_offset(
                manifest.offset if retained_offset is None else min(manifest.offset, retained_offset)
            )
        except (KafkaError, BrokerError, OSError) as error:
            log.warning("cannot write a snapshot: %r", error)
        finally:
            self._snapshot_task = None

    def _commit_queued_writes_blocking(self) -> None:
        """Commit the queued writes to the topic, and block until that is done. Runs on the sync thread."""
        asyncio.run_coroutine_threadsafe(self._commit_queued_writes(), self._loop).result()

    async def _commit_queued_writes(self, manifest: KafkaSnapshotManifest | None = None) -> int:
        """Commit the queued writes and an optional snapshot manifest in one transaction, and return the last offset.

        Raises:
            UpdateOutcomeUnknown: The commit may or may not have succeeded. This broker is no longer the writer.
        """
        async with self._commit_lock:
            if not self._journal_queue.is_writer:
                raise UpdateOutcomeUnknown("another broker writes now")
            changes = self._journal_queue.take_uncommitted_writes()
            count = len(changes)
            records = [change.encoded_record for change in changes]
            manifest_message = (
                None if manifest is None else (self._snapshot_store.manifest_partition, manifest.encode())
            )
            if not records and manifest_message is None:
                return 0
            try:
                async with asyncio.timeout(_KAFKA_TIMEOUT_S):
                    offsets = await self._topic_client.write_records_in_transaction(records, manifest_message)
            except BaseException as error:
                self._journal_queue.lose_writer_role()
                self._report_error(f"Kafka did not commit an update: {describe_error(error)}")
                raise UpdateOutcomeUnknown(
                    f"Kafka did not confirm the update: {describe_error(error)}; it may or may not have been applied"
                ) from error
            if count:
                self._next_offset = offsets[count - 1] + 1
                self.replication_state.applied_sequence_number = changes[-1].sequence_number
                self._bytes_since_snapshot += sum(map(len, records))
                self._journal_queue.confirm_commit()
            return offsets[-1]

    async def wait_until_caught_up(self, timeout_s: float) -> None:
        """Wait until all records that are now in the topic have been applied, for at most `timeout_s` seconds."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                end = await self._topic_client.end_offset()
                while self._next_offset < end:  # noqa: ASYNC110 - the lag lasts only as long as one read
                    await asyncio.sleep(_STATE_POLL_INTERVAL_S)

    def health(self) -> dict[str, Any]:
        """Return the replication state for `/health`."""
        return self.replication_state.to_health_report(
            "" if self._writer_election is None else self._writer_election.writer_url
        )

    async def close(self) -> None:
        """Leave the election, so that another broker can take over, and close the connections to Kafka."""
        if self._writer_election is not None:
            await self._writer_election.leave()
        await self._topic_client.close()
