"""How the log is written: a line of text for people, or a JSON object a line for programs that keep logs."""

from __future__ import annotations

import atexit
import contextlib
import json
import logging
import os
import sys
import time
from collections import deque
from collections.abc import Callable
from datetime import UTC, datetime
from functools import lru_cache

from .tracing import COURSE

_TEXT = "%(asctime)s %(levelname)s %(name)s %(message)s"
_write: Callable[[str], object] | None = None  # where lines of text go, once `configure` has said so
_waiting: deque[tuple[float, str, str, tuple[object, ...]]] = deque()


def configure(level: str, form: str) -> None:
    """Log to standard error from `level` on, as `text` or as `json`."""
    # Nobody is told these, and finding them out takes half the time of a line (see logging's HOWTO, "Optimization")
    for name in ("logThreads", "logProcesses", "logMultiprocessing", "logAsyncioTasks"):
        setattr(logging, name, False)
    setattr(logging, "_srcfile", None)  # noqa: B010 - where a line comes from
    global _write  # noqa: PLW0603 - logging is the process's, too
    _write = None if form == "json" else sys.stderr.write
    target = logging.StreamHandler(sys.stderr)
    target.setFormatter(JsonLines() if form == "json" else logging.Formatter(_TEXT))
    target.addFilter(write_waiting)
    atexit.register(write_waiting)
    os.register_at_fork(after_in_child=_waiting.clear)
    logging.basicConfig(level=level.upper(), handlers=[target])


def put_down(logger: logging.Logger, text: str, values: tuple[object, ...]) -> bool:
    """As `logger.info`, at a small part of the cost: lines of text wait for `write_waiting`, or for any other line.

    Returns whether this is the first that waits.
    """
    if not logger.isEnabledFor(logging.INFO):
        return False
    if _write is None:
        logger.info(text, *values)
        return False
    _waiting.append((time.time(), logger.name, text, values))
    return len(_waiting) == 1


def write_waiting(_: logging.LogRecord | None = None) -> bool:
    """Write the lines that wait; on any thread.  As a filter of other lines, it lets each pass."""
    lines = []
    with contextlib.suppress(IndexError):
        while True:
            at, name, text, values = _waiting.popleft()
            lines.append(f"{_second(int(at))},{int(at % 1 * 1000):03d} INFO {name} {text % values}\n")
    if lines and _write is not None:
        with contextlib.suppress(OSError, ValueError):  # nobody reads the log any more
            _write("".join(lines))
    return True


@lru_cache(maxsize=1)
def _second(at: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(at))


class JsonLines(logging.Formatter):
    """One object a line: time (RFC 3339), level, logger, message; trace_id and exception where there are such."""

    def format(self, record: logging.LogRecord) -> str:
        """See `logging.Formatter`."""
        at = datetime.fromtimestamp(record.created, UTC)
        said = {
            "time": at.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            "level": record.levelname,
            "logger": record.name,
            "message": record.getMessage(),
        }
        course = COURSE.get()
        if course is not None and course.trace_id:
            said["trace_id"] = course.trace_id
        if record.exc_info:
            said["exception"] = self.formatException(record.exc_info)
        # A lone surrogate, which a client may send, is no UTF-8: it stays escaped
        return json.dumps(said)
