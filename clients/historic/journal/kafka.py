"""The journal of brokers that share a dataset, read from their topics with its snapshots, for the archive.

The epoch of a place is a bookmark: the offset, number and time of a record.  Reading goes on from there, and a topic that
was made anew shows by having another record there.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, Awaitable, Generator, Iterator
from typing import Any, Final, NamedTuple, TypeVar

from aiokafka.errors import KafkaError, OffsetOutOfRangeError

from triplewire.broker.config import JournalConfig
from triplewire.broker.errors import ConfigError, StoreError
from triplewire.broker.journal.record import Record
from triplewire.broker.runtime.kafka import consumer_ended, reason_of
from triplewire.clients.kafka.journal import JournalTopics, batches, bounds, record_in
from triplewire.clients.protocol.loop_thread import LOOP

from .broker import snapshot_in
from .place import Beginning, JournalGap, Origin, OriginAway, OriginError, Place

_T = TypeVar("_T")
_ANSWER_S: Final = 30.0


class _Bookmark(NamedTuple):
    offset: int
    sequence: int
    time_ms: int

    def place(self) -> Place:
        return Place(self.sequence, ":".join(map(str, self)))


class JournalTopic(Origin):
    """An `Origin` in Kafka: the topic has one partition, and what is committed is settled."""

    def __init__(self, config: JournalConfig) -> None:
        """Raises OriginError where the settings can't be used."""
        try:
            self._topics = JournalTopics(config)
        except ConfigError as error:
            raise OriginError(str(error)) from error
        self._name = self._topics.address.shown

    def beginning(self) -> Beginning:
        """See `Origin`."""
        with self._reader() as reader:
            head = _awaited(self._topics.newest(reader))
            records = self._between(reader, *_awaited(bounds(reader, self._topics.records)))
            first = next((record for _, record in records), None)
            snapshot = None if head is None else head.sequence
            if first is None:
                return Beginning(Place(snapshot or 0, ""), int(time.time() * 1000), snapshot, snapshot or 0)
            if first.sequence == 1:
                return Beginning(Place(0, ""), first.time_ms, None, 0)
            if snapshot is None or snapshot < first.sequence - 1:
                raise JournalGap(f"{self._name}: no snapshot has what was before record {first.sequence}")
            until = max((record.sequence for _, record in records), default=first.sequence)
            return Beginning(Place(first.sequence - 1, ""), first.time_ms, snapshot, until)

    def end(self, after: Place, most_bytes: int) -> Place:
        """See `Origin`; what is between is fetched to see where it ends, and again to be read."""
        last, size = after, 0
        with contextlib.closing(self._after(after)) as records:
            for bookmark, record in records:
                last = bookmark.place()
                size += len(record.inserted) + len(record.deleted)
                if size >= most_bytes:
                    break
        return last

    def records(self, after: Place, upto: int) -> Iterator[Record]:
        """See `Origin`."""
        if after.sequence >= upto:
            return
        with contextlib.closing(self._after(after)) as records:
            for _, record in records:
                yield record
                if record.sequence >= upto:
                    return
        raise self._gap(f"it has no record {upto}")

    def snapshot_texts(self, snapshot: int, part: str) -> Iterator[bytes]:  # noqa: ARG002 - there is one part
        """See `Origin`."""
        with self._reader() as reader:
            head = _awaited(self._topics.newest(reader))
            if head is None or head.sequence != snapshot:
                raise JournalGap(f"{self._name}: snapshot {snapshot} has been replaced: try again")
            yield from snapshot_in(_each(self._topics.chunks(reader, head)), self._name)[1]

    def _after(self, after: Place) -> Generator[tuple[_Bookmark, Record], None, None]:
        """The records behind a place that are there now.  Raises JournalGap."""
        try:
            known = _Bookmark(*map(int, after.epoch.split(":"))) if after.epoch else _Bookmark(-1, 0, 0)
        except (TypeError, ValueError):
            raise self._gap("what was read before is of another journal") from None
        with self._reader() as reader:
            first, end = _awaited(bounds(reader, self._topics.records))
            if known.offset >= end:
                raise self._gap("it has been made anew")
            start = max(first, known.offset) if known.sequence <= after.sequence else first
            is_checked, sequence = known.offset < first, after.sequence
            for bookmark, record in self._between(reader, start, end):
                if not is_checked and bookmark.offset >= known.offset:
                    if bookmark != known:
                        raise self._gap("it has been made anew")
                    is_checked = True
                if record.sequence > sequence + 1:
                    raise self._gap(f"it has forgotten record {sequence + 1} (journal.keep_s)")
                if record.sequence > sequence:
                    sequence = record.sequence
                    yield bookmark, record
            # There may be no record left to show a gap
            if known.offset < first and sequence == after.sequence:
                head = _awaited(self._topics.newest(reader))
                if head is not None and head.sequence > sequence and head.offset <= end:
                    raise self._gap(f"it has forgotten record {sequence + 1} (journal.keep_s)")

    def _between(self, reader: Any, first: int, end: int) -> Iterator[tuple[_Bookmark, Record]]:
        for messages in _each(batches(reader, self._topics.records, first, end)):
            for message in messages:
                record = record_in(message)
                yield _Bookmark(message.offset, record.sequence, record.time_ms), record

    def _gap(self, why: str) -> JournalGap:
        return JournalGap(f"{self._name}: {why}: begin a new archive")

    @contextlib.contextmanager
    def _reader(self) -> Iterator[Any]:
        try:
            reader = _awaited(self._topics.reader())
            try:
                # Asked for by name, Kafka would make them, with settings that brokers refuse
                if not {self._topics.records.topic, self._topics.heads.topic} <= _awaited(reader.topics()):
                    raise OriginError(f"{self._name}: no broker has its journal there (journal.topic)")
                yield reader
            finally:
                LOOP.run(consumer_ended(reader))
        except OffsetOutOfRangeError as error:
            raise JournalGap(f"{self._name}: it has forgotten what was being read: try again") from error
        except (KafkaError, OSError) as error:
            raise OriginAway(f"{self._name}: {reason_of(error)}") from error
        except StoreError as error:
            raise OriginError(error.description) from error


def _awaited(answer: Awaitable[_T]) -> _T:
    return LOOP.run(asyncio.wait_for(answer, _ANSWER_S))


def _each(items: AsyncGenerator[_T, None]) -> Iterator[_T]:
    async def following() -> _T | None:
        return await anext(items, None)

    while (item := _awaited(following())) is not None:
        yield item
