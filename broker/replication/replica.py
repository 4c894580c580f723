"""One of several brokers that share a dataset through a journal in a Kafka topic.

One broker is the writer (election.py): it applies updates, and responds once Kafka has committed them (writer.py). The
other brokers apply the messages from the topic (local_copy.py), and forward their updates (shared_writes.py)::

    reading --elected, topics intact, and caught up--> writing
    writing --not elected, a commit or the disk failed, or damage--> rollback --> reading
    reading --the next message is gone, or the journal was republished--> reload --> reading

One task makes these transitions. Other tasks check the topics (integrity.py), take part in the election, and resign if
a takeover does not succeed (writer_watchdog.py), so that a request that hangs in one of them never delays the others.

Safety does not depend on the election. A new writer fences its predecessor, commits a marker, and reads the topic up to
that marker, so it has everything that was ever committed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncGenerator
from functools import partial
from typing import Any, NamedTuple

import httpx
from aiokafka.errors import KafkaError, OffsetOutOfRangeError

from triplewire.broker.config import Config
from triplewire.broker.dataset.copies.copy_evidence import UnprovenCopy
from triplewire.broker.dataset.copies.saved_copy import SavedCopy
from triplewire.broker.dataset.disk.store_draft import StoreDraft
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import (
    BrokerError,
    Conflict,
    Gone,
    JournalTopicDamaged,
    Overloaded,
    StoreError,
    UpdateOutcomeUnknown,
)
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.outbound.kafka import close_consumer, describe_error
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.clients.kafka.journal import KafkaJournalTopics, parse_journal_record_message, read_message_batches

from .election import WriterElection, read_writer_progress
from .follower import MAX_RETRY_DELAY_S
from .forwarder import UpdateForwarder
from .integrity import TopicInspector, TopicSurvey, describe_lost_records
from .local_copy import LocalCopy
from .shared_writes import ElectedWriterRouter
from .snapshots import TopicContent
from .topic import (
    KAFKA_TIMEOUT_S,
    JournalProducer,
    JournalRepublished,
    TopicPosition,
    create_protocol_marker,
    find_offset_before_record,
)
from .topic_admin import REFUSALS, TopicAdmin, warn_about_weak_replication
from .topic_checkpoint import SavedTopic
from .writer import JournalWriter, publish_new_generation
from .writer_probe import WriterProbe
from .writer_role import ElectedWriterRole
from .writer_watchdog import WriterWatchdog

log = logging.getLogger("triplewire.broker.replication")

_READ_TIMEOUT_MS = 200
_MAX_MESSAGES_PER_READ = 1000
_CHECK_INTERVAL_S = 1.0
_POLL_INTERVAL_S = 0.1
_CATCH_UP_POLL_INTERVAL_S = 0.01
# A Kafka node can briefly give outdated answers, so damage counts only when it is found this often in a row.
_CHECKS_TO_CONFIRM_DAMAGE = 3
_MAX_CLOCK_DIFFERENCE_MS = 60_000  # between the time of a record and that of its message
_RECOVERY_HINT = "run `triplewire journal republish` at a broker that still has the dataset"


class _FilesAhead(JournalTopicDamaged):
    """The topics lack confirmed records of this broker's files. The description has the remedies."""


class _Resignation(NamedTuple):
    reason: str
    position: TopicPosition


class KafkaReplica:
    """This broker's role in a shared Kafka journal, as reader or writer. Create it on the event loop.

    Gates submit writes to `write_router` instead of the scheduler. It logs in at the writer with `auth`.

    Attributes:
        writer: The writer of the current term, or None while this broker reads.
        skips_damage: Whether to start with what is readable of damaged topics, so that it can be republished.
    """

    def __init__(self, config: Config, store: EmbeddedStore, scheduler: Scheduler, auth: httpx.Auth | None) -> None:
        self._config = config.journal
        self._topics = KafkaJournalTopics(config.journal, KAFKA_TIMEOUT_S)
        self.display_url = self._topics.address.display_url
        self.copy = LocalCopy(config, store, scheduler)
        self.copy_keeper = self.copy.keeper
        self.replication_state = self.copy.progress
        self.last_error = ""
        self.skips_damage = False
        self.writer: JournalWriter | None = None
        self.writer_role = ElectedWriterRole()
        self.election = WriterElection(self._topics, lambda: self.copy.position)
        forwarder = UpdateForwarder(config.follow, config.paths, auth, self.copy.applied_records)
        self.write_router = ElectedWriterRouter(self, scheduler, forwarder, config.follow.timeout_s)
        self.writer_probe = WriterProbe(self.election, forwarder, lambda: self.replication_state.connected)
        self._inspector = TopicInspector(self._topics)
        self._survey: TopicSurvey
        self._consumer: Any = None
        self._transition_lock = asyncio.Lock()
        self._transition_error = ""
        self._watchdog = WriterWatchdog(self._resign)
        self._is_republishing = False
        self._resignation: _Resignation | None = None
        # The damage that the periodic check has found, and that reading has met.
        self._checked_damage = self._read_damage = ""

    # --- loading ------------------------------------------------------------------------------------------------

    async def load_initial_dataset(self) -> None:
        """Fill the dataset from saved files or the newest snapshot, and from the topic. Wait for Kafka if needed.

        Raises:
            StoreError: Kafka refuses this broker, or the topics do not hold a complete dataset, or lack records that
                this broker's files have.
        """
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        damage_count = 0
        url = self.display_url
        while True:
            try:
                await self._prepare_and_load_topics()
                break
            except REFUSALS as error:
                raise StoreError(f"{url} can't be used: {error}{self._topics.acls.advise(error)}") from error
            except JournalTopicDamaged as error:
                damage_count += 1
                if damage_count == _CHECKS_TO_CONFIRM_DAMAGE:
                    remedy = (
                        "" if isinstance(error, _FilesAhead) else f": {_RECOVERY_HINT}, or else start with --repair"
                    )
                    raise StoreError(error.description + remedy) from error
                await asyncio.sleep(_CHECK_INTERVAL_S)
            except (KafkaError, OSError, JournalRepublished) as error:
                self._report_error(f"waiting for Kafka: {describe_error(error)}")
                await asyncio.sleep(backoff.next_delay_s())
        warn_about_weak_replication([self._survey.journal_topic, self._survey.snapshot_topic])
        self._record_survey(self._survey)
        log.info("%s: started at record %d", url, self.copy.position.sequence)

    async def _prepare_and_load_topics(self) -> None:
        async with TopicAdmin.connect(self._topics) as admin:
            await admin.prepare_topics(repair=self.skips_damage)
            progress = await read_writer_progress(admin)
        topic = SavedTopic.decode(await self.copy_keeper.read_evidence())
        loss = ""
        if topic is not None:
            self._survey = await self._inspector.survey()
            loss = await topic.describe_loss(self._topics, self._survey)
            if loss and not (self.skips_damage and topic.name == self._config.topic):
                raise _FilesAhead(self._describe_refusal(topic, loss))
        async with contextlib.AsyncExitStack() as stack:
            content = await self.copy_keeper.resume(partial(self._continue_saved_copy, topic, loss, progress))
            if content is None:
                draft = await stack.enter_async_context(self.copy_keeper.open_draft())
                content = await self._load_topics(draft, skips_damage=self.skips_damage)
                self._check_has_reached(content, progress)
            supersedes_files = topic is not None and not loss and topic.is_superseded_by(content, self._survey)
            await self.copy.install(content, supersedes_files=supersedes_files)

    def _describe_refusal(self, topic: SavedTopic, loss: str) -> str:
        folder = self.copy.store.dataset.directory
        if topic.name == self._config.topic:
            recovery = "start the broker that has the most with --repair, and run `triplewire journal republish` at it"
        else:
            recovery = f"set journal.topic to {topic.name} again"
        return (
            f"{folder} has confirmed records up to number {topic.confirmed_sequence}, and may be their last copy, "
            f"because {loss}. To keep them, {recovery}. To discard them, delete {folder}"
        )

    async def _continue_saved_copy(
        self, topic: SavedTopic | None, loss: str, progress: TopicPosition, saved: SavedCopy
    ) -> TopicContent:
        """Prove that the topic has the records that the files may have, and replay from their checkpoint."""
        if topic is None:
            raise UnprovenCopy("the files are not the copy of a topic")
        content = await asyncio.to_thread(topic.restore_content, saved, skips_damage=self.skips_damage)
        survey = self._survey
        if loss:
            return await self._keep_saved_copy(saved, content, loss)
        with content.handle_damage():
            survey.check_completeness()
        try:
            await topic.prove(self._topics, survey, saved)
        except UnprovenCopy:
            if not content.damage or topic.has_later_snapshot(survey):
                raise
            return await self._keep_saved_copy(saved, content, content.damage)

        def write_watermark(position: TopicPosition) -> None:
            if position.sequence > saved.watermark.sequence:
                self.copy_keeper.write_watermark(position.sequence, position.witness)

        try:
            await content.catch_up(self._topics, survey, write_watermark)
        except JournalTopicDamaged as error:  # The newest snapshot may be later than the damage.
            raise UnprovenCopy(error.description) from error
        if content.position.sequence < min(saved.watermark.sequence, saved.last_wanted_sequence):
            raise KafkaError("the topic has changed during the start")
        if not saved.write_error:
            self._check_has_reached(content, progress)
        return content

    @staticmethod
    async def _keep_saved_copy(saved: SavedCopy, content: TopicContent, damage: str) -> TopicContent:
        """Take the files as they are, so that they can be republished. A replay would undo their later records."""
        await asyncio.to_thread(saved.accept_without_replay)
        content.damage = damage
        log.warning("repair: serving this broker's own files, because %s", damage)
        watermark, position = saved.watermark, content.position
        if watermark.sequence > position.sequence or not saved.is_watermark_reliable:
            log.warning(
                "repair: the broker was not stopped in order, so its last update may be incomplete, and the "
                "idempotency keys and the shared state are those of record %d",
                position.sequence,
            )
        if watermark.sequence > position.sequence:
            content.position = position._replace(sequence=watermark.sequence, records_checksum=int(watermark.witness))
        return content

    def _check_has_reached(self, content: TopicContent, progress: TopicPosition) -> None:
        """Raise unless the loaded content has all records that the last writer has reported."""
        loaded = content.position
        if (loaded.generation, loaded.sequence) < (progress.generation, progress.sequence):
            if loaded.next_offset < progress.next_offset <= self._survey.journal_range.stop and not self.skips_damage:
                raise KafkaError("the last transaction is not complete yet")
            with content.handle_damage():
                raise describe_lost_records(self._survey, progress.sequence)

    async def _load_topics(self, draft: StoreDraft, *, skips_damage: bool = False) -> TopicContent:
        survey = self._survey = await self._inspector.survey()
        content = TopicContent(draft, skips_damage)
        await content.load(self._topics, survey)
        self.replication_state.snapshot_count += survey.manifest is not None
        return content

    async def read_past_records(self, first: int, last: int, not_before_ms: int) -> AsyncGenerator[JournalRecord, None]:
        """Yield the records `first` to `last`, which the dataset has. Wait for Kafka if needed.

        `not_before_ms` is a time at which the search for the first record can start, or 0. If `first` is 0, the records
        begin with the first one that the search finds.

        Raises:
            Gone: The topic no longer has one of them.
        """
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                async with contextlib.aclosing(self._read_records_near(first, not_before_ms)) as records:
                    async for record in records:
                        first = first or record.sequence_number
                        if record.sequence_number > first:
                            raise Gone(f"the topic no longer has record {first}")
                        if record.sequence_number == first <= last:
                            yield record
                            first += 1
                        if first > last:
                            return
                if not first:
                    return
                raise Gone(f"the topic no longer has record {first}")
            except (OffsetOutOfRangeError, StoreError) as error:
                raise Gone(f"record {first} can't be read: {describe_error(error)}") from error
            except (KafkaError, OSError) as error:
                self._report_error(f"waiting for Kafka: {describe_error(error)}")
            await asyncio.sleep(backoff.next_delay_s())

    async def _read_records_near(self, first: int, not_before_ms: int) -> AsyncGenerator[JournalRecord, None]:
        """Yield the committed records from a little before a time, or without a time from before record `first`."""
        partition = self._topics.journal_records_partition
        consumer = await self._topics.open_consumer()
        try:
            times = {partition: max(0, not_before_ms - _MAX_CLOCK_DIFFERENCE_MS)}
            oldest = (await consumer.offsets_for_times(times))[partition]
            start = self._survey.journal_range.start if oldest is None else oldest.offset
            end = self.copy.position.next_offset
            if first and not not_before_ms:
                start = await find_offset_before_record(consumer, partition, first, start, end)
            async for messages in read_message_batches(consumer, partition, start, end):
                for message in messages:
                    if message.key is None:
                        yield parse_journal_record_message(message)
        finally:
            await close_consumer(consumer)

    async def _reload(self) -> None:
        async with self.copy_keeper.open_draft() as draft:
            content = await self._load_topics(draft)
            own = self.copy.position
            if (content.position.generation, content.position.sequence) < (own.generation, own.sequence):
                raise describe_lost_records(self._survey, own.sequence)
            await self._close_consumer()
            await self.copy.replace(content)
        self._checked_damage = self._read_damage = ""
        log.warning("loaded the dataset again, up to record %d", content.position.sequence)

    # --- transitions --------------------------------------------------------------------------------------------

    async def run(self, _: Scheduler) -> None:
        """Read or write the shared journal, as the election decides, until canceled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.election.run())
            tasks.create_task(self._check_topics_periodically())
            tasks.create_task(self._watch_takeovers())
            tasks.create_task(self._make_transitions())

    async def _watch_takeovers(self) -> None:
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            # Republishing would discard the updates that another writer accepts meanwhile.
            is_taking_over = self.election.is_elected and self.writer is None and not self._is_republishing
            self._watchdog.check(is_taking_over=is_taking_over)

    def _resign(self) -> None:
        if not self._describe_resignation():
            log.warning("this broker cannot write, and lets any other broker try")
        self._resignation = _Resignation(self.last_error or "Kafka confirms no commit", self.copy.position)
        self.election.resign()

    def _describe_resignation(self) -> str:
        """Describe why this broker has resigned, or return "" if it has not, or if it has seen a commit since.

        Each takeover commits a marker, so the description ends as soon as any broker becomes the writer.
        """
        if self._resignation is None:
            return ""
        reason, then = self._resignation
        now = self.copy.position
        if (now.generation, now.last_offset) != (then.generation, then.last_offset):
            return ""
        return f"this broker could not write, and has seen no other broker write since: {reason}"

    async def _make_transitions(self) -> None:
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            async with self._transition_lock:
                try:
                    await self._advance()
                    self._transition_error = ""
                    backoff.reset()
                    continue
                except JournalRepublished:
                    self.copy.needs_reload = True
                except JournalTopicDamaged as error:
                    self._read_damage = error.description
                except Exception as error:  # noqa: BLE001 - not even a bug may stop replication
                    self._transition_error = self._report_failure(error)
                await self._close_consumer()  # it may be ahead of the position
            if self.writer is None:
                await asyncio.sleep(backoff.next_delay_s())

    async def _advance(self) -> None:
        if (writer := self.writer) is not None:
            has_failed = writer.ended.is_set() or self.copy.has_failed_store
            is_elected = self.election.is_elected
            if has_failed or not is_elected or self.damage or self.copy.needs_reload:
                await self._step_down(writer)
                if has_failed and is_elected:
                    self._watchdog.record_failed_term()
                return
            await writer.run_due_work(self._survey)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_POLL_INTERVAL_S):
                    await writer.ended.wait()
        elif self.copy.needs_reload:
            await self._reload()
        elif self._checked_damage or self.copy.skipped_damage:
            await asyncio.sleep(_POLL_INTERVAL_S)
        elif self.election.is_elected:
            await self._take_over()
        else:
            await self._read_messages()

    async def _read_messages(self) -> None:
        partition = self._topics.journal_records_partition
        copy = self.copy
        if self._consumer is None:
            self._consumer = await self._topics.open_consumer(max_wait_ms=_READ_TIMEOUT_MS)
            self._consumer.assign([partition])
            self._consumer.seek(partition, copy.position.next_offset)
        try:
            batches = await self._consumer.getmany(timeout_ms=_READ_TIMEOUT_MS, max_records=_MAX_MESSAGES_PER_READ)
        except OffsetOutOfRangeError:
            survey = await self._check_topics(thorough=True)
            copy.needs_reload = copy.position.next_offset < survey.journal_range.start
            raise
        if messages := batches.get(partition):
            await copy.apply_messages(messages)
            self._read_damage = ""
        # Transaction markers also take up offsets.
        copy.move_to(copy.position._replace(next_offset=await self._consumer.position(partition)))

    async def _take_over(self) -> None:
        """Fence the previous writer, apply its remaining messages, and start accepting writes."""
        copy = self.copy
        copy.check_store_has_not_failed()
        survey = await self._check_topics(thorough=True)
        known_sequence = self.election.known_sequence
        producer = JournalProducer(self._topics, survey.journal_topic.max_value_bytes)
        try:
            async with asyncio.timeout(2 * KAFKA_TIMEOUT_S):
                await self.election.confirm_still_elected()
                await producer.start()
                (marker_offset,) = await producer.send(
                    self._topics.journal_records_partition, [create_protocol_marker()]
                )
                if marker_offset < copy.position.next_offset:
                    raise describe_lost_records(survey, copy.position.sequence)  # noqa: TRY301 - the handler only cleans up
                await producer.commit()
            await self._read_up_to(marker_offset)
            if copy.position.sequence < known_sequence:
                raise describe_lost_records(survey, known_sequence)  # noqa: TRY301
            await self._close_consumer()
        except BaseException:
            await producer.close()
            raise
        writer = self.writer = JournalWriter(self._config, self._topics, producer, copy)
        loop = asyncio.get_running_loop()
        copy.journal_queue.wait_for_commit = lambda: asyncio.run_coroutine_threadsafe(writer.commit(), loop).result()
        copy.journal_queue.take_writer_role(copy.progress.last_applied_record_time_ms, copy.position.records_checksum)
        self._resignation = None
        self.writer_role.start_term()
        log.info("this broker is the writer, starting at record %d", copy.position.sequence + 1)

    async def _read_up_to(self, offset: int) -> None:
        last_progress_at = time.monotonic()
        while (previous := self.copy.position).next_offset <= offset:
            await self._read_messages()
            if self.copy.position != previous:
                last_progress_at = time.monotonic()
            elif time.monotonic() - last_progress_at > KAFKA_TIMEOUT_S:
                raise KafkaError(f"the topic can't be read beyond offset {previous.next_offset}")

    async def _step_down(self, writer: JournalWriter) -> None:
        self.writer = None
        self.writer_role.end_term()
        try:
            if self.copy.has_failed_store:  # It could not undo the queued writes.
                with contextlib.suppress(UpdateOutcomeUnknown):
                    await writer.commit()
            await writer.stop()
            log.warning("this broker is no longer the writer; %d updates were undone", await self.copy.roll_back())
        finally:
            await writer.producer.close()

    async def _close_consumer(self) -> None:
        consumer = self._consumer
        self._consumer = None
        if consumer is not None:
            await close_consumer(consumer)

    # --- damage -------------------------------------------------------------------------------------------------

    @property
    def damage(self) -> str:
        """A description of the damage that stops updates, with its remedy, or an empty string."""
        damage = self.copy.skipped_damage or self._checked_damage or self._read_damage
        return f"{damage}: {_RECOVERY_HINT}" if damage else ""

    async def _check_topics_periodically(self) -> None:
        damage_count = 0
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            generation = self.copy.position.generation
            try:
                await self._check_topics()
                self._checked_damage = ""
                damage_count = 0
            except JournalRepublished:
                self.copy.needs_reload |= generation == self.copy.position.generation
            except JournalTopicDamaged as error:
                damage_count = damage_count + 1 if generation == self.copy.position.generation else 0
                if damage_count >= _CHECKS_TO_CONFIRM_DAMAGE:
                    self._checked_damage = self.last_error = error.description
            except Exception as error:  # noqa: BLE001 - not even a bug may stop the checks
                self._report_failure(error)
                self.replication_state.connected = False

    async def _check_topics(self, *, thorough: bool = False) -> TopicSurvey:
        survey = await self._inspector.check(self.copy.position, self.election.known_sequence, thorough=thorough)
        self._record_survey(survey)
        return survey

    def _record_survey(self, survey: TopicSurvey) -> None:
        state = self.replication_state
        # The previous end gives the reader time for messages that have only just arrived.
        is_behind = self.writer is None and self.copy.position.next_offset < self._survey.journal_range.stop
        self._survey = survey
        self.copy.journal_queue.max_record_bytes = survey.journal_topic.max_value_bytes
        state.connection_count += not state.connected
        state.connected = True
        state.last_received_at = time.monotonic()
        self.last_error = self._transition_error
        state.leader_time_ms = int(time.time() * 1000)
        if not is_behind:
            state.caught_up_at_ms = state.leader_time_ms
        state.leader_sequence_number = state.applied_sequence_number + is_behind

    async def republish(self, *, force: bool) -> int:
        """Replace the content of the topics with this broker's copy, and return the number of its last record.

        Raises:
            Conflict: Updates would be lost, because another broker is ahead or is writing. `force` skips this check.
            Overloaded: Kafka is unavailable or refuses.
        """
        async with self._transition_lock:
            self._is_republishing = True
            try:
                async with TopicAdmin.connect(self._topics) as admin:
                    if not force:
                        await self._check_may_republish(admin)
                    if self.writer is not None:
                        await self._step_down(self.writer)
                    await admin.prepare_topics(repair=True)
                # All Kafka nodes must learn of the new topics and settings first.
                await asyncio.sleep(_CHECK_INTERVAL_S)
                survey = await self._inspector.survey()
                await self._close_consumer()
                await publish_new_generation(self._topics, self.copy, survey)
            except (KafkaError, OSError) as error:
                raise Overloaded(f"cannot republish the dataset: {describe_error(error)}") from error
            finally:
                self._is_republishing = False
            self.copy.skipped_damage = self._checked_damage = self._read_damage = ""
            warn_about_weak_replication([survey.journal_topic, survey.snapshot_topic])
            log.warning("republished the dataset up to record %d", self.copy.position.sequence)
            return self.copy.position.sequence

    async def _check_may_republish(self, admin: TopicAdmin) -> None:
        try:
            await self._check_topics(thorough=True)
        except JournalRepublished:
            raise Conflict("another broker has already republished the dataset") from None
        except JournalTopicDamaged:
            pass
        else:
            if self.writer is None and not (self.copy.skipped_damage or self._read_damage):
                raise Conflict("this broker has found no damage, and is not the writer")
        progress = await read_writer_progress(admin)
        own = self.copy.position
        latest = max(self.election.known_sequence, progress.sequence if progress.generation == own.generation else 0)
        if own.sequence < latest:
            raise Conflict(
                f"this broker has only the records up to {own.sequence} of {latest}: choose another broker, "
                "or discard the later records with --force"
            )

    # --- status and shutdown ------------------------------------------------------------------------------------

    async def wait_until_caught_up(self, timeout_s: float) -> None:
        """Wait until all messages that are now in the topic have been applied, for at most `timeout_s` seconds."""
        if self.writer is None:
            with contextlib.suppress(OSError, KafkaError):
                async with asyncio.timeout(timeout_s):
                    await self.wait_for_offset(await self._inspector.read_end_offset())

    async def wait_for_offset(self, offset: int) -> None:
        """Wait until the messages before `offset` have been applied."""
        while self.writer is None and self.copy.position.next_offset < offset:  # noqa: ASYNC110 - an event would cost every message
            await asyncio.sleep(_CATCH_UP_POLL_INTERVAL_S)

    def health(self) -> dict[str, Any]:
        """Return the replication state for `/health`."""
        return self.replication_state.to_health_report(self.election.writer_url)

    def health_problems(self) -> dict[str, str]:
        """Return a description of each current problem, by its name in the health report."""
        topics = self._survey.journal_topic, self._survey.snapshot_topic
        error = self._transition_error or self.election.last_error or self._describe_resignation()
        kafka_problem = self.damage or (f"{self.display_url}: {error}" if error else "")
        problems = {
            "updates": kafka_problem or self.writer_probe.describe_problem(),
            "syncing": "; ".join(filter(None, (topic.describe_retention_problem() for topic in topics))),
            "snapshots": "" if self.writer is None else self.writer.snapshot_error,
        }
        return {name: reason for name, reason in problems.items() if reason}

    def _report_failure(self, error: Exception) -> str:
        is_bug = not isinstance(error, KafkaError | BrokerError | OSError)
        self._report_error(describe_error(error, self._topics.acls), error if is_bug else None)
        return self.last_error

    def _report_error(self, message: str, bug: Exception | None = None) -> None:
        if message != self.last_error:
            log.warning("%s: %s", self.display_url, message, exc_info=bug)
        self.last_error = message

    async def close(self) -> None:
        """Leave the election, so that another broker can take over, and close the connections to Kafka."""
        if self.writer is not None:
            await self.writer.stop()
            await self.writer.producer.close()
        await asyncio.gather(self.election.leave(), self._close_consumer(), self._inspector.close())
