"""Tests for recording the trace of a write."""

from __future__ import annotations

from contextvars import copy_context

from triplewire.broker.telemetry.tracing import COURSE, Course, parent_headers

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


def test_each_span_starts_where_the_previous_ended_unless_resumed():
    trace = Course(10)
    trace.done("first", quads=3)
    trace.done("second")
    trace.go_on()
    trace.done("third")
    first, second, third = trace.steps
    assert [span.name for span in trace.steps] == ["first", "second", "third"]
    assert first.attributes == {"quads": 3}
    assert first.began_ns <= first.ended_ns == second.began_ns <= second.ended_ns <= third.began_ns


def test_spans_beyond_the_limit_are_counted_as_dropped():
    trace = Course(2)
    for _ in range(5):
        trace.done("notification")
    assert (len(trace.steps), trace.left_out) == (2, 3)


def test_clock_set_back_gives_no_negative_duration(monkeypatch):
    """OpenTelemetry spans must not end before they start."""
    times = iter([1000, 400, 500])
    monkeypatch.setattr("triplewire.broker.telemetry.tracing.time.time_ns", lambda: next(times))
    trace = Course(10)
    trace.done("back")
    trace.done("on")
    assert [(span.began_ns, span.ended_ns) for span in trace.steps] == [(400, 400), (400, 500)]


def test_parent_headers_carry_the_current_trace():
    assert parent_headers() == {}

    def read_in_trace():
        COURSE.set(Course(10, PARENT))
        return parent_headers(), COURSE.get().trace_id

    assert copy_context().run(read_in_trace) == ({"traceparent": PARENT}, "4bf92f3577b34da6a3ce929d0e0e4736")
    assert Course(10).trace_id == ""
