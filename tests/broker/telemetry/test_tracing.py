"""Tests for recording the trace of a write."""

from __future__ import annotations

from contextvars import copy_context

from triplewire.broker.telemetry.tracing import CURRENT_TRACE, Trace, build_traceparent_headers

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


def test_each_span_starts_when_the_previous_ended_unless_the_timer_is_restarted():
    trace = Trace(10)
    trace.end_span("first", quads=3)
    trace.end_span("second")
    trace.restart_span_timer()
    trace.end_span("third")
    first, second, third = trace.spans
    assert [span.name for span in trace.spans] == ["first", "second", "third"]
    assert first.attributes == {"quads": 3}
    assert first.start_ns <= first.end_ns == second.start_ns <= second.end_ns <= third.start_ns


def test_spans_beyond_the_limit_are_counted_as_dropped():
    trace = Trace(2)
    for _ in range(5):
        trace.end_span("notification")
    assert (len(trace.spans), trace.dropped_span_count) == (2, 3)


def test_span_duration_is_not_negative_if_the_clock_is_set_back(monkeypatch):
    """OpenTelemetry spans must not end before they start."""
    times = iter([1000, 400, 500])
    monkeypatch.setattr("triplewire.broker.telemetry.tracing.time.time_ns", lambda: next(times))
    trace = Trace(10)
    trace.end_span("back")
    trace.end_span("on")
    assert [(span.start_ns, span.end_ns) for span in trace.spans] == [(400, 400), (400, 500)]


def test_traceparent_header_is_built_from_the_current_trace_and_omitted_without_one():
    assert build_traceparent_headers() == {}

    def read_in_trace():
        CURRENT_TRACE.set(Trace(10, PARENT))
        return build_traceparent_headers(), CURRENT_TRACE.get().trace_id

    assert copy_context().run(read_in_trace) == ({"traceparent": PARENT}, "4bf92f3577b34da6a3ce929d0e0e4736")
    assert Trace(10).trace_id == ""
