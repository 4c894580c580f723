"""Trace of one write request, recorded as plain data.

Each component calls `Trace.end_span` when it finishes a step, on any thread. The steps of a write are
sequential, so a span starts where the previous span ended. `trace_export` converts the result to OpenTelemetry spans.
If tracing is disabled, there is no trace and OpenTelemetry is not imported, so the only cost is reading a variable.
"""

from __future__ import annotations

import time
from contextvars import ContextVar
from typing import NamedTuple, TypeAlias

SpanAttribute: TypeAlias = str | int | float | bool


class RecordedSpan(NamedTuple):
    """One finished step of a trace. Times are in nanoseconds since the epoch, as in OpenTelemetry."""

    name: str
    start_ns: int
    end_ns: int
    attributes: dict[str, SpanAttribute]


class Trace:
    """The spans of one write request, limited to `max_spans` because an update can cause many notifications."""

    def __init__(self, max_spans: int, traceparent: str = "") -> None:
        """Start a trace. `traceparent` is the header to send to other brokers (W3C Trace Context, 3.2)."""
        self.traceparent = traceparent
        self.spans: list[RecordedSpan] = []
        self.dropped_span_count = 0
        self._max_spans = max_spans
        self._span_start_ns = time.time_ns()

    @property
    def trace_id(self) -> str:
        """The trace ID as 32 hexadecimal digits, or an empty string if there is no `traceparent`."""
        return self.traceparent[3:35]

    def restart_span_timer(self) -> None:
        """Start the next span now, so that the time since the last span belongs to no span."""
        self._span_start_ns = time.time_ns()

    def end_span(self, name: str, **attributes: SpanAttribute) -> None:
        """Record the current span as `name`, ending now, and start the next span."""
        now = time.time_ns()
        if len(self.spans) < self._max_spans:
            # The system clock may have been set back.
            self.spans.append(RecordedSpan(name, min(self._span_start_ns, now), now, attributes))
        else:
            self.dropped_span_count += 1
        self._span_start_ns = now


# The trace of the request that the current task is serving.
CURRENT_TRACE: ContextVar[Trace | None] = ContextVar("triplewire.course", default=None)


def build_traceparent_headers() -> dict[str, str]:
    """Return the headers that make an outgoing request part of the current trace."""
    trace = CURRENT_TRACE.get()
    return {"traceparent": trace.traceparent} if trace is not None and trace.traceparent else {}
