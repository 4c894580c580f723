"""Access to the earlier records of a broker's journal, wherever that is, for a thread that reads them."""

from __future__ import annotations

import asyncio
import concurrent.futures
import time
from collections.abc import AsyncGenerator, Callable, Generator

from triplewire.broker.errors import Overloaded
from triplewire.broker.history.reload.catch_up import RecordSource
from triplewire.broker.journal.record import JournalRecord

from .part import PartContext

_MAX_RECORD_WAIT_S = 30.0
_BATCH_S = 0.005
_CANCEL_CHECK_INTERVAL_S = 0.1


def create_record_source(
    context: PartContext, loop: asyncio.AbstractEventLoop, check_canceled: Callable[[], None], *, is_start: bool = False
) -> RecordSource:
    """Describe the journal up to the dataset's last record, on the core thread. `loop` is the broker's event loop.

    Reading raises `Overloaded` if the leader or Kafka does not answer, except at a start, which waits for them anyway.
    """
    dataset, follower = context.engine.require_embedded_store().dataset, context.replication.follower
    if dataset.persistent_storage is not None:
        return RecordSource.from_own_journal(dataset.persistent_storage.journal)
    assert follower is not None, "the settings require a journal"
    if dataset.shared_journal_queue is not None and context.replication.writer_role.is_writer:
        time_ms = dataset.shared_journal_queue.last_record_time_ms
    else:  # the event loop may not have learned of the last record yet
        state = follower.replication_state
        is_known = state.applied_sequence_number == dataset.last_sequence_number
        time_ms = state.last_applied_record_time_ms if is_known else 0

    def read_records(first: int, last: int, not_before_ms: int) -> Generator[JournalRecord, None, None]:
        records = follower.read_past_records(first, last, not_before_ms)
        return _read_through_event_loop(records, loop, check_canceled, None if is_start else _MAX_RECORD_WAIT_S)

    return RecordSource(read_records, time_ms, is_shared=True)


def _read_through_event_loop(
    records: AsyncGenerator[JournalRecord, None],
    loop: asyncio.AbstractEventLoop,
    check_canceled: Callable[[], None],
    max_wait_s: float | None,
) -> Generator[JournalRecord, None, None]:
    """Yield another broker's records in a thread. The connections belong to the event loop."""
    lock = asyncio.Lock()  # a canceled read must end before the generator is closed

    async def read_batch() -> list[JournalRecord]:
        batch, deadline = [], time.monotonic() + _BATCH_S
        async with lock, asyncio.timeout(max_wait_s):
            async for record in records:
                batch.append(record)
                if time.monotonic() > deadline:
                    break
        return batch

    async def close() -> None:
        async with lock:
            await records.aclose()

    try:
        while batch := _wait_for_batch(asyncio.run_coroutine_threadsafe(read_batch(), loop), check_canceled):
            yield from batch
    except TimeoutError:
        raise Overloaded("earlier records are needed, but the leader or Kafka does not answer") from None
    finally:
        asyncio.run_coroutine_threadsafe(close(), loop).result()


def _wait_for_batch(
    future: concurrent.futures.Future[list[JournalRecord]], check_canceled: Callable[[], None]
) -> list[JournalRecord]:
    try:
        while not concurrent.futures.wait([future], _CANCEL_CHECK_INTERVAL_S).done:
            check_canceled()
        return future.result()
    finally:
        future.cancel()
