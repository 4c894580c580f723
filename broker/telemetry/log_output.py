"""Log output that never blocks the broker, even if its target stalls, and that limits repeated lines."""

from __future__ import annotations

import contextlib
import logging
import os
import threading
import time
from collections import Counter, deque
from collections.abc import Callable
from typing import TextIO

MAX_QUEUED_CHARS = 4 * 1024 * 1024
MAX_SIMILAR_LINES = 20
SIMILAR_LINES_PERIOD_S = 60.0
_MAX_KINDS_OF_LINES = 10_000
_MAX_FLUSH_WAIT_S = 2.0

log = logging.getLogger("triplewire.broker.log")


class QueuedWriter:
    """A text stream whose `write` never blocks, because a thread passes the text on to a file descriptor.

    If the queue is full, new lines are dropped. Their number is logged when the reader has caught up.
    """

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._pid = os.getpid()
        self._condition = threading.Condition()
        self._texts: deque[str] = deque()
        self._queued_chars = 0  # including the text that the thread is writing
        self._dropped_line_count = 0
        threading.Thread(target=self._run, name="log", daemon=True).start()

    def write(self, text: str) -> None:
        """Queue whole lines, or drop them if the queue is full."""
        if os.getpid() != self._pid:  # a fork has no thread, and may have copied the lock while it was held
            return
        with self._condition:
            if self._queued_chars >= MAX_QUEUED_CHARS:
                self._dropped_line_count += text.count("\n")
                return
            self._texts.append(text)
            self._queued_chars += len(text)
            self._condition.notify_all()

    def wait_until_written(self) -> None:
        """Wait briefly for the queue to become empty, before the process exits."""
        with self._condition:
            self._condition.wait_for(lambda: not self._queued_chars, _MAX_FLUSH_WAIT_S)

    def _run(self) -> None:
        while True:
            with self._condition:
                self._condition.wait_for(lambda: self._texts)
                text = "".join(self._texts)
                self._texts.clear()
            self._write_fully(text.encode(errors="backslashreplace"))
            with self._condition:
                self._queued_chars -= len(text)
                dropped_line_count = self._dropped_line_count
                self._dropped_line_count = 0
                self._condition.notify_all()
            if dropped_line_count:
                log.warning("%d lines were dropped, because standard error was blocked", dropped_line_count)

    def _write_fully(self, data: bytes) -> None:
        # `os.write` needs no lock of `sys.stderr`, which the interpreter takes when it exits.
        remainder = memoryview(data)
        with contextlib.suppress(OSError):  # the reader has gone
            while remainder:
                try:
                    remainder = remainder[os.write(self._descriptor, remainder) :]
                except BlockingIOError:  # the parent process has made the pipe non-blocking
                    time.sleep(0.01)


def open_nonblocking(stream: TextIO) -> TextIO | QueuedWriter:
    """Wrap a stream in a `QueuedWriter` if it has a descriptor. Even a file can block, if its disk stalls."""
    try:
        descriptor = stream.fileno()
    except (OSError, ValueError, AttributeError):  # the stream is closed, or not backed by a descriptor
        return stream
    return QueuedWriter(descriptor)


class RepetitionFilter(logging.Filter):
    """A filter that passes `MAX_SIMILAR_LINES` similar warnings or errors a minute, and counts the others.

    Lines are similar if they have the same logger, format string and subject. The subject is the first argument, if
    that is a string, such as the name of an input. The counts are logged before the first line of a later minute.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__()
        self._clock = clock
        self._period_ends_at = 0.0
        self._counts: Counter[tuple[str, str, str]] = Counter()
        self._last_omitted_messages: dict[tuple[str, str, str], str] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether to write a record. Threads take no lock here, so a count can be slightly too low."""
        if record.name == log.name:
            return True
        if self._clock() >= self._period_ends_at or len(self._counts) >= _MAX_KINDS_OF_LINES:
            self.report_omitted_lines()
        if record.levelno < logging.WARNING:
            return True
        subject = record.args[0] if isinstance(record.args, tuple) and record.args else ""
        kind = (record.name, str(record.msg)[:200], subject[:200] if isinstance(subject, str) else "")
        self._counts[kind] += 1
        if self._counts[kind] <= MAX_SIMILAR_LINES:
            return True
        self._last_omitted_messages[kind] = record.getMessage()[:500]
        return False

    def report_omitted_lines(self) -> None:
        """Log how many lines of each kind were omitted, and start a new period."""
        counts = self._counts
        messages = self._last_omitted_messages
        self._counts = Counter()
        self._last_omitted_messages = {}
        self._period_ends_at = self._clock() + SIMILAR_LINES_PERIOD_S
        for kind, message in list(messages.items()):
            log.warning("%d similar lines were omitted; the last was: %s", counts[kind] - MAX_SIMILAR_LINES, message)
