"""Reading a running broker's journal for an administrator, on a thread."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from typing import TypeVar

from triplewire.broker.errors import Forbidden, ShuttingDown, TooManyRequests, UnsupportedOperation
from triplewire.broker.history.reload.catch_up import RecordSource
from triplewire.broker.journal.record import JournalRecord
from triplewire.broker.replication.peer_gate import require_post
from triplewire.broker.server.parts.part import PartContext
from triplewire.broker.server.parts.record_sources import create_record_source
from triplewire.gates.http.request import HttpRequest

_T = TypeVar("_T")
_MAX_WAITING_REQUESTS = 8


def check_request(request: HttpRequest, context: PartContext) -> None:
    """Raise `RequestError` unless there is a journal, and the request is a POST with the right to read it all."""
    require_post(request)
    if request.client_access.rights.readable_graphs is not None:
        raise Forbidden("the journal has the changes of all graphs, so this client needs the right to read them all")
    config = context.config
    if context.engine.embedded_store is None:
        raise UnsupportedOperation("this broker has no journal, because it uses a remote store (store.query_endpoint)")
    if not (config.store.data or config.journal.kafka or config.follow.url):
        raise UnsupportedOperation(
            "this broker has no journal of its earlier updates, because it has no data directory; "
            "start it without --memory, or with --data"
        )


class RequestLock:
    """A lock for requests that take much time or memory, with a limit on the number of waiting requests."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._request_count = 0

    @contextlib.asynccontextmanager
    async def enter(self) -> AsyncIterator[None]:
        """Hold the lock during the block. Raise `TooManyRequests` if too many requests are already waiting."""
        if self._request_count > _MAX_WAITING_REQUESTS:
            raise TooManyRequests(f"{self._request_count} requests read the journal already; try again later")
        self._request_count += 1
        try:
            async with self._lock:
                yield
        finally:
            self._request_count -= 1


class JournalView:
    """The records of the journal, in a data directory or in Kafka, up to a fixed point. Create the view with `open`.

    Attributes:
        last_sequence: The sequence number of the last record when the view was opened.
    """

    def __init__(self, source: RecordSource, last_sequence: int, canceled: threading.Event) -> None:
        self.last_sequence = last_sequence
        self._source = source
        self._canceled = canceled

    @classmethod
    async def open(cls, context: PartContext, on_open: Callable[[], None] = lambda: None) -> JournalView:
        """Open the view between two writes, and call `on_open` on the core thread before the next write."""
        loop = asyncio.get_running_loop()
        dataset = context.engine.require_embedded_store().dataset
        canceled = threading.Event()

        def open_on_core() -> JournalView:
            source = create_record_source(context, loop, lambda: _raise_if_set(canceled))
            view = cls(source, dataset.last_sequence_number, canceled)
            on_open()
            return view

        return await context.engine.compute_on_core(open_on_core)  # which also waits until Kafka has the records

    async def read(self, first: int, last: int, since_ms: int, consume: Callable[[Iterator[JournalRecord]], _T]) -> _T:
        """Pass the records `first` to `last` to a function on a thread, and return the function's result.

        Raises:
            Gone: A record is no longer retained.
        """

        def read_on_thread() -> _T:
            if max(first, 1) > last:
                return consume(iter(()))
            with contextlib.closing(self._source.read_records(first, last, since_ms)) as records:
                return consume(self._stop_if_canceled(records))

        try:
            return await asyncio.to_thread(read_on_thread)
        except asyncio.CancelledError:
            self._canceled.set()
            raise

    def _stop_if_canceled(self, records: Iterator[JournalRecord]) -> Iterator[JournalRecord]:
        for record in records:
            _raise_if_set(self._canceled)
            yield record


def _raise_if_set(canceled: threading.Event) -> None:
    if canceled.is_set():
        raise ShuttingDown("the request was canceled")
