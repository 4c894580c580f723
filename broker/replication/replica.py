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
from triplewire.broker.errors import BrokerError, OutcomeUnknown, StoreError
from triplewire.broker.journal.receipts import decode_origin
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.model import QuadDelta, ReplayRequest, UpdateResult
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.kafka import describe_error
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.clients.kafka.journal import JournalTopics, KafkaSnapshotManifest, parse_record_message

from .follower import MAX_RETRY_DELAY_S, ReplicationState
from .forwarder import AppliedRecords, UpdateForwarder
from .leader import create_leader_auth
from .shared_writes import SharedWriteRouter, WriterElection
from .topic import JournalTopicClient, TopicSnapshots

log = logging.getLogger("triplewire.broker.replication")

_READ_TIMEOUT_S = 0.2
_HEARTBEAT_INTERVAL_S = 1.0
_KAFKA_TIMEOUT_S = 10.0  # for a commit, and for the steps of a takeover
_POLL_INTERVAL_S = 0.1
_EMPTY_DELTA = QuadDelta(frozenset(), frozenset())


class KafkaReplica:
    """This broker's role in a shared Kafka journal, as reader or writer. Create it on the event loop.

    Gates submit writes to `writes` instead of the scheduler.
    """

    def __init__(self, config: Config, store: EmbeddedStore, scheduler: Scheduler) -> None:
        self.state = ReplicationState()
        self.last_error = ""
        journal = config.journal
        self._journal_config = journal
        self._dataset, self._idempotency = store.dataset, store.idempotency
        assert store.dataset.shared_queue is not None
        self._journal_queue = store.dataset.shared_queue
        self._journal_queue.wait_for_commit = self._commit_blocking
        self._loop = asyncio.get_running_loop()
        topics = JournalTopics(journal)
        self._topic = JournalTopicClient(topics)
        self._snapshots = TopicSnapshots(topics)
        self._election: WriterElection | None = None
        self._applied_records = AppliedRecords()
        auth = create_leader_auth(config.follow, config.paths)
        forwarder = UpdateForwarder(config.follow, config.paths, auth, self._applied_records)
        self.writes = SharedWriteRouter(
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
                await self._topic.open()
                await self._adopt_rebuilt_dataset()
                return
            except (KafkaError, OSError, TimeoutError) as error:
                self._report_error(f"waiting for Kafka: {describe_error(error)}")
            await self._topic.close()
            await asyncio.sleep(backoff.next_s())

    async def _adopt_rebuilt_dataset(self) -> None:
        store, sequence, self._next_offset = await self._rebuild_dataset()
        self._dataset.install_store(store, await asyncio.to_thread(len, store), sequence)
        self._applied_records.skip_to(sequence)
        self.state.sequence = self.state.leader_sequence = sequence
        log.info("%s: started at record %d", self._topic.server, sequence)

    async def _rebuild_dataset(self) -> tuple[pyoxigraph.Store, int, int]:
        """Rebuild the current dataset, and return its store, its last sequence number and the next offset.

        A snapshot alone matches no known record, because it may contain some of the records after its
        sequence number.
        """
        manifest, store, receipts = await self._snapshots.load_newest()
        sequence, offset = 0, await self._topic.first_offset()
        if manifest is not None:
            sequence, offset = manifest.sequence, manifest.offset
            await asyncio.to_thread(self._idempotency.restore, receipts)
            self.state.snapshot_count += 1
        end = await self._topic.end_offset()
        self._topic.seek(offset)
        while await self._topic.position() < end:
            records = [parse_record_message(message) for message in await self._topic.read(_READ_TIMEOUT_S)]
            for record in records:
                self._track_record(record)
                self._idempotency.restore([decode_origin(record.origin, record.sequence, record.time_ms)])
                if record.sequence > sequence + 1:
                    raise StoreError(f"the topic {self._topic.name} has no record {sequence + 1}")
                sequence = max(sequence, record.sequence)
            await asyncio.to_thread(apply_deltas, store, (record.delta() for record in records))
        return store, sequence, await self._topic.position()

    def _track_record(self, record: JournalRecord) -> None:
        self.state.time_ms = record.time_ms
        self._bytes_since_snapshot += len(record.inserted) + len(record.deleted)

    def join_election(self, url: str) -> None:
        """Become a candidate for the writer's role. `url` is the address at which other brokers reach this broker."""
        self._election = self.writes.election = WriterElection(self._topic, url)

    async def run(self, scheduler: Scheduler) -> None:
        """Read or write the shared journal, as the election decides, until canceled."""
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        join_task: asyncio.Task[None] | None = None
        try:
            while True:
                if join_task is None and self._election is not None:
                    join_task = asyncio.create_task(self._join_with_retries(self._election))
                try:
                    await self._poll_topic_end()
                    try:
                        await self._run_step(scheduler)
                    except OffsetOutOfRangeError:
                        await self._resync(scheduler)
                    backoff.reset()
                    continue
                except (KafkaError, BrokerError, TimeoutError, OSError) as error:
                    self._report_error(describe_error(error))
                except Exception as error:  # a bug must not stop replication silently
                    self._report_error(repr(error))
                    log.exception("%s can't be followed", self._topic.server)
                self.state.connected = False
                await asyncio.sleep(backoff.next_s())
        finally:
            for task in (join_task, self._snapshot_task):
                if task is not None:
                    task.cancel()

    async def _join_with_retries(self, election: WriterElection) -> None:
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                await election.join()
                return
            except (KafkaError, OSError) as error:
                self._report_error(f"cannot join the election: {error!r:.200}")
                await election.leave()
            await asyncio.sleep(backoff.next_s())

    def _report_error(self, message: str) -> None:
        if message != self.last_error:
            log.warning("%s: %s", self._topic.server, message)
        self.last_error = message

    async def _poll_topic_end(self) -> None:
        """Check periodically that Kafka is reachable, and whether the topic has unread records."""
        state = self.state
        if state.connected and time.monotonic() - state.last_received_at < _HEARTBEAT_INTERVAL_S:
            return
        async with asyncio.timeout(_KAFKA_TIMEOUT_S):
            end = await self._topic.end_offset()
        state.connection_count += not state.connected
        state.connected, state.last_received_at, self.last_error = True, time.monotonic(), ""
        state.leader_time_ms = int(time.time() * 1000)
        is_behind = not self._journal_queue.is_writer and await self._topic.position() < end
        state.leader_sequence = state.sequence + is_behind

    async def _run_step(self, scheduler: Scheduler) -> None:
        journal_queue, election = self._journal_queue, self._election
        is_elected = election is not None and election.is_elected
        if journal_queue.needs_rollback or (journal_queue.is_writer and not is_elected):
            await self._step_down(scheduler)
        elif journal_queue.is_writer:
            if (
                self._bytes_since_snapshot >= self._journal_config.snapshot_bytes
                and self._snapshot_task is None
            ):
                self._snapshot_task = asyncio.create_task(self._publish_snapshot())
            await asyncio.sleep(_POLL_INTERVAL_S)
        elif election is not None and is_elected:
            await self._become_writer(election, scheduler)
        else:
            await self._apply_messages(await self._topic.read(_READ_TIMEOUT_S), scheduler)
            self._next_offset = await self._topic.position()  # transaction markers also take up offsets

    async def _apply_messages(self, messages: list[Any], scheduler: Scheduler) -> None:
        """Apply the records that another broker wrote to the topic."""
        pending: deque[tuple[JournalRecord, int, asyncio.Future[UpdateResult | None]]] = deque()
        sequence = self.state.sequence
        try:
            for message in messages:
                record = parse_record_message(message)
                if record.sequence > sequence:  # earlier records were in the snapshot
                    change = ReplayRequest(record.delta(), record.sequence, client=record.origin)
                    pending.append((record, message.offset, scheduler.replay(change)))
            while pending:
                record, offset, future = pending[0]
                result = await asyncio.shield(future)
                pending.popleft()
                self._next_offset = offset + 1
                self._track_record(record)
                self.state.sequence = record.sequence
                self._applied_records.mark_applied(record.sequence, result)
        except Exception:  # not on cancellation, when the scheduler no longer completes the futures
            await asyncio.gather(*(future for _, _, future in pending), return_exceptions=True)
            for record, offset, future in pending:
                if future.cancelled() or future.exception() is not None:
                    break
                self._next_offset, self.state.sequence = offset + 1, record.sequence
                self._applied_records.mark_applied(record.sequence, future.result())
            self._topic.seek(self._next_offset)
            raise

    async def _become_writer(self, election: WriterElection, scheduler: Scheduler) -> None:
        """Fence the previous writer, apply its remaining records, and start accepting writes."""
        async with asyncio.timeout(_KAFKA_TIMEOUT_S):
            await election.confirm()
            await self._topic.start_writing()
            end = await self._topic.end_offset()
        while await self._topic.position() < end:
            await self._apply_messages(await self._topic.read(_READ_TIMEOUT_S), scheduler)
        self._next_offset = end
        self._journal_queue.start_writing(self.state.time_ms)
        log.info("this broker writes from record %d on", self._dataset.sequence + 1)

    async def _step_down(self, scheduler: Scheduler) -> None:
        """Give up the writer's role: undo the changes that the topic may not have, and resume reading."""
        if self._snapshot_task is not None:
            self._snapshot_task.cancel()
        async with self._commit_lock:
            changes = await asyncio.to_thread(self._dataset.stop_writing)
            await self._topic.stop_writing()
        for change in changes:
            undone = ReplayRequest(
                change.delta.inverse(),
                change.sequence - 1,
                skips_records=True,
                client=change.client,
                is_rollback=True,
            )
            await scheduler.replay(undone)
            self._journal_queue.pop_undone_write()
        # Once this empty change is applied, every waiting client has received its response.
        await scheduler.replay(ReplayRequest(_EMPTY_DELTA, self.state.sequence, skips_records=True))
        self._journal_queue.finish_rollback()
        self._topic.seek(self._next_offset)
        self._applied_records.skip_to(self.state.sequence)
        log.warning("this broker is no longer the writer; %d updates were undone", len(changes))

    async def _resync(self, scheduler: Scheduler) -> None:
        """Rebuild the current dataset from Kafka, and apply the difference to the local dataset as one change."""
        self._report_error("the topic no longer retains the next record")
        try:
            store, sequence, offset = await self._rebuild_dataset()
            if sequence < self.state.sequence:
                raise StoreError(f"the topic ends with record {sequence}, before this broker's dataset")
            delta = await asyncio.to_thread(diff_stores, self._dataset.store, store)
            await scheduler.replay(ReplayRequest(delta, sequence, skips_records=True))
            self._next_offset, self.state.sequence = offset, sequence
            self._applied_records.skip_to(sequence)
        finally:
            self._topic.seek(self._next_offset)

    async def _publish_snapshot(self) -> None:
        """Write a snapshot for brokers that start later, and delete the messages that it makes obsolete.

        Only the writer can publish a snapshot.
        """
        try:
            covered_bytes = self._bytes_since_snapshot
            sequence, offset = self.state.sequence, self._next_offset
            _, receipts = await asyncio.to_thread(self._idempotency.export)
            manifest = await self._snapshots.write(self._dataset, sequence, offset, receipts)
            until = self._dataset.sequence
            while self.state.sequence < until:  # noqa: ASYNC110 - the snapshot may hold these records; an event would cost every commit
                await asyncio.sleep(_POLL_INTERVAL_S)
            manifest_offset = await self._commit(manifest)
            self._bytes_since_snapshot -= covered_bytes
            self.state.snapshot_count += 1
            await self._snapshots.delete_older(manifest, manifest_offset)
            retained_offset = await self._topic.offset_for_time(
                int((time.time() - self._journal_config.keep_s) * 1000)
            )
            await self._topic.delete_before(
                manifest.offset if retained_offset is None else min(manifest.offset, retained_offset)
            )
        except (KafkaError, BrokerError, OSError) as error:
            log.warning("cannot write a snapshot: %r", error)
        finally:
            self._snapshot_task = None

    def _commit_blocking(self) -> None:
        """Commit the queued writes to the topic, and block until that is done. Runs on the sync thread."""
        asyncio.run_coroutine_threadsafe(self._commit(), self._loop).result()

    async def _commit(self, manifest: KafkaSnapshotManifest | None = None) -> int:
        """Commit the queued writes and an optional snapshot manifest in one transaction, and return the last offset.

        Raises:
            OutcomeUnknown: The commit may or may not have succeeded. This broker is no longer the writer.
        """
        async with self._commit_lock:
            if not self._journal_queue.is_writer:
                raise OutcomeUnknown("another broker writes now")
            changes = self._journal_queue.take_uncommitted()
            count = len(changes)
            records = [change.encoded_record for change in changes]
            manifest_message = (
                None if manifest is None else (self._snapshots.manifest_partition, manifest.encode())
            )
            if not records and manifest_message is None:
                return 0
            try:
                async with asyncio.timeout(_KAFKA_TIMEOUT_S):
                    offsets = await self._topic.commit(records, manifest_message)
            except BaseException as error:
                self._journal_queue.lose_writer_role()
                self._report_error(f"Kafka did not commit an update: {describe_error(error)}")
                raise OutcomeUnknown(
                    f"Kafka did not confirm the update: {describe_error(error)}; it may or may not have been applied"
                ) from error
            if count:
                self._next_offset = offsets[count - 1] + 1
                self.state.sequence = changes[-1].sequence
                self._bytes_since_snapshot += sum(map(len, records))
                self._journal_queue.confirm_commit()
            return offsets[-1]

    async def wait_until_caught_up(self, timeout_s: float) -> None:
        """Wait until all records that are now in the topic have been applied, for at most `timeout_s` seconds."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                end = await self._topic.end_offset()
                while self._next_offset < end:  # noqa: ASYNC110 - the lag lasts only as long as one read
                    await asyncio.sleep(_POLL_INTERVAL_S)

    def health(self) -> dict[str, Any]:
        """Return the replication state for `/health`."""
        return self.state.to_health_report("" if self._election is None else self._election.writer_url)

    async def close(self) -> None:
        """Leave the election, so that another broker can take over, and close the connections to Kafka."""
        if self._election is not None:
            await self._election.leave()
        await self._topic.close()
