"""One broker of several that share a dataset, by a journal that is a topic of Kafka.

One of them writes: it carries out updates, and answers when the topic has them.  The others carry out what comes from
there, and have the writer carry out what they are sent (shared_writes.py).  Whoever can't write any more takes back what the topic may not
have, reads on behind what it surely has, and is a reader like any other::

    reading --elected, and all read--> writing --not elected, or the topic refused--> reading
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
from triplewire.broker.dataset.copying import bring_forward, difference
from triplewire.broker.engine.scheduler import Scheduler
from triplewire.broker.errors import BrokerError, OutcomeUnknown, StoreError
from triplewire.broker.journal.receipts import decode_origin
from triplewire.broker.journal.record import Record
from triplewire.broker.model import QuadDelta, Replay, Updated
from triplewire.broker.runtime.backoff import Backoff
from triplewire.broker.runtime.kafka import reason_of
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.clients.kafka.journal import Head, JournalTopics, record_in

from .follower import MAX_RETRY_DELAY_S, Following
from .forwarder import Arrivals, Forwarder
from .leader import leader_auth
from .shared_writes import Election, SharedWrites
from .topic import Topic, TopicSnapshots

log = logging.getLogger("triplewire.broker.replication")

_READ_S = 0.2
_BEAT_S = 1.0
_ANSWER_S = 10.0  # so long Kafka may take for a commit, and for the steps of a takeover
_AGAIN_S = 0.1
_NOTHING = QuadDelta(frozenset(), frozenset())


class Replica:
    """`writes` takes the place of the scheduler for what writes; made on the event loop."""

    def __init__(self, config: Config, store: EmbeddedStore, scheduler: Scheduler) -> None:
        self.state = Following()
        self.trouble = ""
        journal = config.journal
        self._journal = journal
        self._dataset, self._repeats = store.dataset, store.repeats
        assert store.dataset.outgoing is not None
        self._outgoing = store.dataset.outgoing
        self._outgoing.send = self._send
        self._loop = asyncio.get_running_loop()
        topics = JournalTopics(journal)
        self._topic = Topic(topics)
        self._snapshots = TopicSnapshots(topics)
        self._election: Election | None = None
        self._arrivals = Arrivals()
        auth = leader_auth(config.follow, config.paths)
        forwarder = Forwarder(config.follow, config.paths, auth, self._arrivals)
        self.writes = SharedWrites(
            scheduler, self._outgoing, forwarder, config.follow.timeout_s, self.caught_up
        )
        self._committing = asyncio.Lock()
        self._next = 0  # the offset behind the last record that is here and surely in the topic
        self._unsaved_bytes = 0  # of records since the last snapshot
        self._snapshot: asyncio.Task[None] | None = None

    async def begin(self) -> None:
        """Fill the dataset with what there is; a Kafka that is not there yet is waited for.

        Raises:
            StoreError: what is there is not a whole dataset.
        """
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                await self._topic.open()
                await self._fill()
                return
            except (KafkaError, OSError, TimeoutError) as error:
                self._failed(f"waiting for it: {reason_of(error)}")
            await self._topic.close()
            await asyncio.sleep(backoff.next_s())

    async def _fill(self) -> None:
        store, sequence, self._next = await self._rebuilt()
        self._dataset.adopt(store, await asyncio.to_thread(len, store), sequence)
        self._arrivals.leapt(sequence)
        self.state.sequence = self.state.leader_sequence = sequence
        log.info("= %s: begun with record %d", self._topic.server, sequence)

    async def _rebuilt(self) -> tuple[pyoxigraph.Store, int, int]:
        """The dataset of now, its last record, and the offset behind that.

        A snapshot alone is the dataset of no known record: it may have some of those that follow its head.
        """
        head, store, receipts = await self._snapshots.newest()
        sequence, offset = 0, await self._topic.first()
        if head is not None:
            sequence, offset = head.sequence, head.offset
            await asyncio.to_thread(self._repeats.restore, receipts)
            self.state.snapshots += 1
        end = await self._topic.end()
        self._topic.go_to(offset)
        while await self._topic.position() < end:
            records = [record_in(message) for message in await self._topic.read(_READ_S)]
            for record in records:
                self._note(record)
                self._repeats.restore([decode_origin(record.origin, record.sequence, record.time_ms)])
                if record.sequence > sequence + 1:
                    raise StoreError(f"the topic {self._topic.name} has no record {sequence + 1}")
                sequence = max(sequence, record.sequence)
            await asyncio.to_thread(bring_forward, store, (record.delta() for record in records))
        return store, sequence, await self._topic.position()

    def _note(self, record: Record) -> None:
        self.state.time_ms = record.time_ms
        self._unsaved_bytes += len(record.inserted) + len(record.deleted)

    def join(self, url: str) -> None:
        """Others reach this broker there: from now on it may be the one who writes."""
        self._election = self.writes.election = Election(self._topic, url)

    async def run(self, scheduler: Scheduler) -> None:
        """Do this broker's part until cancelled."""
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        joined: asyncio.Task[None] | None = None
        try:
            while True:
                if joined is None and self._election is not None:
                    joined = asyncio.create_task(self._join(self._election))
                try:
                    await self._beat()
                    try:
                        await self._step(scheduler)
                    except OffsetOutOfRangeError:
                        await self._leap(scheduler)
                    backoff.reset()
                    continue
                except (KafkaError, BrokerError, TimeoutError, OSError) as error:
                    self._failed(reason_of(error))
                except Exception as error:  # an error of ours must not end it without a word
                    self._failed(repr(error))
                    log.exception("! %s can't be followed", self._topic.server)
                self.state.connected = False
                await asyncio.sleep(backoff.next_s())
        finally:
            for task in (joined, self._snapshot):
                if task is not None:
                    task.cancel()

    async def _join(self, election: Election) -> None:
        backoff = Backoff(max_s=MAX_RETRY_DELAY_S)
        while True:
            try:
                await election.join()
                return
            except (KafkaError, OSError) as error:
                self._failed(f"no election: {error!r:.200}")
                await election.leave()
            await asyncio.sleep(backoff.next_s())

    def _failed(self, trouble: str) -> None:
        if trouble != self.trouble:
            log.warning("= %s: %s", self._topic.server, trouble)
        self.trouble = trouble

    async def _beat(self) -> None:
        """Find out now and then whether Kafka is there, and how far the topic is."""
        state = self.state
        if state.connected and time.monotonic() - state.heard_at < _BEAT_S:
            return
        async with asyncio.timeout(_ANSWER_S):
            end = await self._topic.end()
        state.connections += not state.connected
        state.connected, state.heard_at, self.trouble = True, time.monotonic(), ""
        state.leader_time_ms = int(time.time() * 1000)
        is_behind = not self._outgoing.is_open and await self._topic.position() < end
        state.leader_sequence = state.sequence + is_behind

    async def _step(self, scheduler: Scheduler) -> None:
        outgoing, election = self._outgoing, self._election
        is_elected = election is not None and election.is_won
        if outgoing.is_lost or (outgoing.is_open and not is_elected):
            await self._step_down(scheduler)
        elif outgoing.is_open:
            if self._unsaved_bytes >= self._journal.snapshot_bytes and self._snapshot is None:
                self._snapshot = asyncio.create_task(self._make_snapshot())
            await asyncio.sleep(_AGAIN_S)
        elif election is not None and is_elected:
            await self._take_over(election, scheduler)
        else:
            await self._take_in(await self._topic.read(_READ_S), scheduler)
            self._next = await self._topic.position()  # what ends a transaction is no record

    async def _take_in(self, messages: list[Any], scheduler: Scheduler) -> None:
        """Carry out what others have written."""
        waiting: deque[tuple[Record, int, asyncio.Future[Updated | None]]] = deque()
        sequence = self.state.sequence
        try:
            for message in messages:
                record = record_in(message)
                if record.sequence > sequence:  # else a snapshot had it
                    change = Replay(record.delta(), record.sequence, client=record.origin)
                    waiting.append((record, message.offset, scheduler.replay(change)))
            while waiting:
                record, offset, future = waiting[0]
                updated = await asyncio.shield(future)
                waiting.popleft()
                self._next = offset + 1
                self._note(record)
                self.state.sequence = record.sequence
                self._arrivals.came(record.sequence, updated)
        except Exception:  # not where this ends: then nobody carries out anything any more
            await asyncio.gather(*(future for _, _, future in waiting), return_exceptions=True)
            for record, offset, future in waiting:
                if future.cancelled() or future.exception() is not None:
                    break
                self._next, self.state.sequence = offset + 1, record.sequence
                self._arrivals.came(record.sequence, future.result())
            self._topic.go_to(self._next)
            raise

    async def _take_over(self, election: Election, scheduler: Scheduler) -> None:
        """Shut out whoever wrote before, read what that one has written, and write."""
        async with asyncio.timeout(_ANSWER_S):
            await election.confirm()
            await self._topic.begin_writing()
            end = await self._topic.end()
        while await self._topic.position() < end:
            await self._take_in(await self._topic.read(_READ_S), scheduler)
        self._next = end
        self._outgoing.open(self.state.time_ms)
        log.info("= this broker writes from record %d on", self._dataset.sequence + 1)

    async def _step_down(self, scheduler: Scheduler) -> None:
        """Take back what the topic may not have, and read on from there."""
        if self._snapshot is not None:
            self._snapshot.cancel()
        async with self._committing:
            changes = await asyncio.to_thread(self._dataset.take_back)
            await self._topic.stop_writing()
        for change in changes:
            undone = Replay(
                change.delta.undone(), change.sequence - 1, leap=True, client=change.client, is_undone=True
            )
            await scheduler.replay(undone)
            self._outgoing.undone()
        # Behind this one, everybody who waited for an answer has had it
        await scheduler.replay(Replay(_NOTHING, self.state.sequence, leap=True))
        self._outgoing.settle()
        self._topic.go_to(self._next)
        self._arrivals.leapt(self.state.sequence)
        log.warning("= this broker writes no more; %d updates were taken back", len(changes))

    async def _leap(self, scheduler: Scheduler) -> None:
        """From whatever is here to the dataset of now, as one change."""
        self._failed("the topic has forgotten what comes next")
        try:
            store, sequence, offset = await self._rebuilt()
            if sequence < self.state.sequence:
                raise StoreError(f"the topic ends with record {sequence}, before this broker's dataset")
            delta = await asyncio.to_thread(difference, self._dataset.store, store)
            await scheduler.replay(Replay(delta, sequence, leap=True))
            self._next, self.state.sequence = offset, sequence
            self._arrivals.leapt(sequence)
        finally:
            self._topic.go_to(self._next)

    async def _make_snapshot(self) -> None:
        """For those who come later; only who may write can publish it."""
        try:
            size = self._unsaved_bytes
            sequence, offset = self.state.sequence, self._next
            _, receipts = await asyncio.to_thread(self._repeats.export)
            head = await self._snapshots.write(self._dataset, sequence, offset, receipts)
            until = self._dataset.sequence
            while self.state.sequence < until:  # noqa: ASYNC110 - it may hold so much; each commit would set an event for nobody
                await asyncio.sleep(_AGAIN_S)
            at = await self._commit(head)
            self._unsaved_bytes -= size
            self.state.snapshots += 1
            await self._snapshots.forget_others(head, at)
            young = await self._topic.since(int((time.time() - self._journal.keep_s) * 1000))
            await self._topic.forget_before(head.offset if young is None else min(head.offset, young))
        except (KafkaError, BrokerError, OSError) as error:
            log.warning("= no snapshot: %r", error)
        finally:
            self._snapshot = None

    def _send(self) -> None:
        """On the syncing thread: have the topic take what was written here."""
        asyncio.run_coroutine_threadsafe(self._commit(), self._loop).result()

    async def _commit(self, head: Head | None = None) -> int:
        """Commit all that waits, and the head of a snapshot; its offset.

        Raises:
            OutcomeUnknown: the topic may have it, or not; this broker does not write any more.
        """
        async with self._committing:
            if not self._outgoing.is_open:
                raise OutcomeUnknown("another broker writes now")
            changes = self._outgoing.take()
            count = len(changes)
            records = [change.data for change in changes]
            beside = None if head is None else (self._snapshots.heads, head.encode())
            if not records and beside is None:
                return 0
            try:
                async with asyncio.timeout(_ANSWER_S):
                    offsets = await self._topic.commit(records, beside)
            except BaseException as error:
                self._outgoing.lose()
                self._failed(f"it did not take an update: {reason_of(error)}")
                raise OutcomeUnknown(
                    f"Kafka did not confirm it: {reason_of(error)}; it may be carried out, or not"
                ) from error
            if count:
                self._next = offsets[count - 1] + 1
                self.state.sequence = changes[-1].sequence
                self._unsaved_bytes += sum(map(len, records))
                self._outgoing.confirm()
            return offsets[-1]

    async def caught_up(self, within_s: float) -> None:
        """Wait until all that is in the topic now is here, but no longer than that."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(within_s):
                end = await self._topic.end()
                while self._next < end:  # noqa: ASYNC110 - it is behind for as long as one read takes
                    await asyncio.sleep(_AGAIN_S)

    def health(self) -> dict[str, Any]:
        """The state, for operators."""
        return self.state.told("" if self._election is None else self._election.writer)

    async def close(self) -> None:
        """Let the others go on without this one."""
        if self._election is not None:
            await self._election.leave()
        await self._topic.close()
