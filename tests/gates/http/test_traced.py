"""The tracing of a gate's writes by `TracedGate`."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from triplewire.broker.errors import MalformedRequest
from triplewire.broker.telemetry.tracing import CURRENT_TRACE, Trace
from triplewire.gates.http.request import ClientDisconnected
from triplewire.gates.http.router import TracedGate


class RecordingTracer:
    """A tracer that records the start and end of each trace."""

    def __init__(self, *, samples=True):
        self.samples = samples
        self.begun, self.ended = [], []

    def start_trace(self, traceparent, tracestate):
        self.begun.append((traceparent, tracestate))
        return Trace(10) if self.samples else None

    def end_trace(self, trace, failure=None):
        self.ended.append(failure)


class RecordingGate:
    """A gate that records the current trace, and then raises `error` if one is given."""

    def __init__(self, error=None):
        self.error = error
        self.courses = []

    async def serve(self, request, response):
        self.courses.append(CURRENT_TRACE.get())
        if self.error is not None:
            raise self.error


REQUEST = SimpleNamespace(header={"traceparent": "00-a", "tracestate": None}.get)


async def test_trace_is_the_current_trace_only_while_its_request_is_served():
    tracer, inner = RecordingTracer(), RecordingGate()
    await TracedGate(inner, tracer).serve(REQUEST, None)
    assert [type(trace) for trace in inner.courses] == [Trace]
    assert CURRENT_TRACE.get() is None
    assert tracer.begun == [("00-a", None)]
    assert tracer.ended == [None]


async def test_unsampled_request_has_no_trace():
    tracer, inner = RecordingTracer(samples=False), RecordingGate()
    await TracedGate(inner, tracer).serve(REQUEST, None)
    assert inner.courses == [None]
    assert tracer.ended == []


@pytest.mark.parametrize(
    ("error", "expected_failure"),
    [
        (MalformedRequest("no"), (MalformedRequest.code, 400)),
        (ClientDisconnected(), None),
        (KeyError("x"), ("KeyError", 500)),
    ],
)
async def test_failure_is_recorded_in_the_trace_and_raised_again(error, expected_failure):
    tracer = RecordingTracer()
    with pytest.raises(type(error)):
        await TracedGate(RecordingGate(error), tracer).serve(REQUEST, None)
    assert tracer.ended == [expected_failure]
    assert CURRENT_TRACE.get() is None
