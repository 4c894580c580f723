"""Logging setup: lines of text for people, or one JSON object on each line for log collectors.

Messages and exceptions quote texts from devices and clients. In both formats, such a text can neither begin a line nor
control a terminal.
"""

from __future__ import annotations

import atexit
import json
import logging
import sys
from collections.abc import Callable
from datetime import UTC, datetime

from triplewire.broker.values.control_characters import escape_control_characters
from triplewire.broker.values.redaction import redact_url_credentials

from .log_output import QueuedWriter, RepetitionFilter, open_nonblocking
from .tracing import CURRENT_TRACE

# Pass as `extra` to list an INFO line in GET /errors, which otherwise shows only warnings and errors.
FAILED_REQUEST_LOG_EXTRA = {"is_failure": True}

_TEXT_FORMAT = "%(asctime)s %(levelname)s %(name)s %(message)s"
_TRACEBACK_MARGIN = "  | "
_callbacks_to_finish: list[Callable[[], object]] = []


def configure_logging(level: str, log_format: str) -> None:
    """Configure logging to standard error at `level`, in the format `text` or `json`."""
    # These record attributes are never shown, and take half the time of a line (logging HOWTO, "Optimization").
    for name in ("logThreads", "logProcesses", "logMultiprocessing", "logAsyncioTasks"):
        setattr(logging, name, False)
    setattr(logging, "_srcfile", None)  # noqa: B010 - skips the lookup of the caller's source line
    stream = open_nonblocking(sys.stderr)
    handler = logging.StreamHandler(stream)
    handler.setFormatter(JsonLinesFormatter() if log_format == "json" else TextFormatter(_TEXT_FORMAT))
    repetition_filter = RepetitionFilter()
    handler.addFilter(repetition_filter)
    _callbacks_to_finish[:] = [repetition_filter.report_omitted_lines]
    if isinstance(stream, QueuedWriter):
        _callbacks_to_finish.append(stream.wait_until_written)
    atexit.register(finish_log)
    logging.basicConfig(level=level.upper(), handlers=[handler])


def finish_log() -> None:
    """Write the lines that are counted or queued. Wait only briefly if the output is blocked."""
    for step in _callbacks_to_finish:
        step()


class TextFormatter(logging.Formatter):
    """A log formatter that keeps each message on one line, and sets a traceback off with a margin."""

    def formatMessage(self, record: logging.LogRecord) -> str:  # noqa: N802 - the base class's name
        """Format the line of a record, without its traceback."""
        return escape_control_characters(redact_url_credentials(super().formatMessage(record)))

    def format(self, record: logging.LogRecord) -> str:
        """Format a record. Only the first line of the result begins without the margin."""
        line, has_traceback, traceback = super().format(record).partition("\n")
        if not has_traceback:
            return line
        traceback_lines = map(escape_control_characters, redact_url_credentials(traceback).split("\n"))
        return f"\n{_TRACEBACK_MARGIN}".join([line, *traceback_lines])


class JsonLinesFormatter(logging.Formatter):
    """A JSON log formatter with `time` (RFC 3339), `level`, `logger`, `message`, `trace_id` and `exception`."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a log record as one line of JSON, omitting `trace_id` and `exception` if there are none."""
        timestamp = datetime.fromtimestamp(record.created, UTC)
        fields = {
            "time": timestamp.isoformat(timespec="milliseconds").replace("+00:00", "Z"),
            "level": record.levelname,
            "logger": record.name,
            "message": redact_url_credentials(record.getMessage()),
        }
        trace = CURRENT_TRACE.get()
        if trace is not None and trace.trace_id:
            fields["trace_id"] = trace.trace_id
        if record.exc_info:
            fields["exception"] = redact_url_credentials(self.formatException(record.exc_info))
        # Keep ASCII escapes, because a client may send a lone surrogate, which UTF-8 cannot encode.
        return json.dumps(fields)
