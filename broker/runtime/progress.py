"""Log lines about work that takes long, such as that of a start with a large dataset. Short work logs nothing."""

from __future__ import annotations

import logging
import mmap
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TypeVar

log = logging.getLogger("triplewire.broker.progress")

_T = TypeVar("_T")
FIRST_LINE_AFTER_S = 2.0
LINE_INTERVAL_S = 10.0
_COUNT_BYTES = 8


class Progress:
    """The amount of work that is done. It lies in shared memory, so a fork that does the work can set it too."""

    def __init__(self) -> None:
        self._memory = memoryview(mmap.mmap(-1, _COUNT_BYTES)).cast("Q")

    @property
    def count(self) -> int:
        """The number of units that are done."""
        return self._memory[0]

    @count.setter
    def count(self, count: int) -> None:
        self._memory[0] = count

    def track(self, items: Iterable[_T]) -> Iterator[_T]:
        """Yield some items, and count each when the caller is done with it."""
        for item in items:
            yield item
            self.count += 1


@contextmanager
def log_progress(activity: str, unit: str = "", total: int | None = None) -> Iterator[Progress]:
    """Log an activity at intervals while the block runs, with the count of `unit` that the block sets."""
    progress = Progress()
    has_ended = threading.Event()
    started_at = time.monotonic()

    def log_until_end() -> None:
        if has_ended.wait(FIRST_LINE_AFTER_S):
            return
        while not has_ended.is_set():
            amount = f"{progress.count:,}" if total is None else f"{progress.count:,} of {total:,}"
            suffix = f", {amount} {unit}" if unit else ""
            log.info("%s: %.0f s so far%s", activity, time.monotonic() - started_at, suffix)
            has_ended.wait(LINE_INTERVAL_S)
        log.info("%s: ended after %.1f s", activity, time.monotonic() - started_at)

    thread = threading.Thread(target=log_until_end, name="progress", daemon=True)
    thread.start()
    try:
        yield progress
    finally:
        has_ended.set()
        thread.join()
