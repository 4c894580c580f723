"""Lines about work that takes long, such as a start or a load with a large dataset. Short work gets no line."""

from __future__ import annotations

import logging
import mmap
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import TypeVar

log = logging.getLogger("triplewire.broker.progress")

_T = TypeVar("_T")
FIRST_LINE_AFTER_S = 2.0
LINE_INTERVAL_S = 10.0
PRINTED_LINE_INTERVAL_S = 30.0  # a script's log should not get a line for each short delay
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

    def add(self, count: int) -> None:
        """Count further units as done."""
        self.count += count

    def track(self, items: Iterable[_T]) -> Iterator[_T]:
        """Yield some items, and count each when the caller is done with it."""
        for item in items:
            yield item
            self.count += 1


def log_progress(activity: str, unit: str = "", total: int | None = None) -> AbstractContextManager[Progress]:
    """Log an activity at intervals while the block runs, with the count of `unit` that the block sets."""
    return _report_progress(
        lambda text: log.info("%s: %s", activity, text), unit, total, FIRST_LINE_AFTER_S, LINE_INTERVAL_S
    )


def print_progress(activity: str, unit: str, total: int) -> AbstractContextManager[Progress]:
    """Print the lines of `log_progress` to standard error, and less often. This is for a command without a terminal."""
    interval_s = PRINTED_LINE_INTERVAL_S
    return _report_progress(lambda text: sys.stderr.write(f"{activity}: {text}\n"), unit, total, interval_s, interval_s)


@contextmanager
def _report_progress(
    write_line: Callable[[str], object], unit: str, total: int | None, first_line_after_s: float, interval_s: float
) -> Iterator[Progress]:
    progress = Progress()
    has_ended = threading.Event()
    started_at = time.monotonic()

    def report_until_end() -> None:
        if has_ended.wait(first_line_after_s):
            return
        while not has_ended.is_set():
            amount = f"{progress.count:,}" if total is None else f"{progress.count:,} of {total:,}"
            suffix = f", {amount} {unit}" if unit else ""
            write_line(f"{time.monotonic() - started_at:.0f} s so far{suffix}")
            has_ended.wait(interval_s)
        write_line(f"ended after {time.monotonic() - started_at:.1f} s")

    thread = threading.Thread(target=report_until_end, name="progress", daemon=True)
    thread.start()
    try:
        yield progress
    finally:
        has_ended.set()
        thread.join()
