"""Queries that arrive while the files of an on-disk store are lost.

Unlike the broker, which has the files open, a new reader process needs them at their paths. The broker notices a loss
within about a second and rebuilds the files, so such a query waits for that instead of failing.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass

from triplewire.broker.dataset.copies.disk_copy import DiskCopy
from triplewire.broker.dataset.durability.disk_engine import DiskStoreManager
from triplewire.broker.errors import RequestError, StoreError
from triplewire.broker.model import QueryForm
from triplewire.broker.readers.query import SerializedResultSink
from triplewire.broker.wire.media import ResponseFormat

from .protocol import CancelableResultSink

_MAX_REBUILD_WAIT_S = 10.0  # after that, the client learns of the loss, which may need an operator
_POLL_INTERVAL_S = 0.05


def retry_after_rebuild(
    write_results: Callable[[SerializedResultSink], None],
    sink: CancelableResultSink,
    disk_store: DiskStoreManager | DiskCopy,
) -> None:
    """Call `write_results`. If it fails without output while the store's files are lost, retry once they are back."""
    rebuild_count = disk_store.rebuild_count
    observed_sink = ObservedSink(sink)
    try:
        write_results(observed_sink)
    except (StoreError, RequestError):  # Oxigraph reports half-built files like a mistake in the query
        if observed_sink.has_started:
            raise
        deadline = time.monotonic() + _MAX_REBUILD_WAIT_S
        while disk_store.has_lost_files() and time.monotonic() < deadline:
            sink.raise_if_canceled()
            time.sleep(_POLL_INTERVAL_S)
        if disk_store.rebuild_count == rebuild_count:
            raise
        write_results(sink)


@dataclass(slots=True)
class ObservedSink:
    """A sink that passes results on to another, and records whether they have begun."""

    sink: SerializedResultSink
    has_started: bool = False

    def start(self, form: QueryForm, format_: ResponseFormat) -> None:
        """Record the start of the results, and pass it on."""
        self.has_started = True
        self.sink.start(form, format_)

    def write(self, data: bytes) -> int:
        """Pass a chunk of the results on."""
        return self.sink.write(data)
