"""Tests for exporting spans. For a real collector, see test_tracing_end_to_end.py."""

from __future__ import annotations

import threading

import pytest
from opentelemetry.sdk.trace.export import SpanExporter, SpanExportResult

from triplewire.broker.config import TracingConfig
from triplewire.broker.readers.forking import run_job_in_forked_process
from triplewire.broker.telemetry import metrics
from triplewire.broker.telemetry.trace_export import Tracer, traces_url

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


class RecordingExporter(SpanExporter):
    """Span exporter that records spans once its `open` event is set, and can simulate failures."""

    def __init__(self, *, fails=None):
        self.spans = []
        self.open = threading.Event()
        self.open.set()
        self.fails = fails

    def export(self, spans):
        self.open.wait(60)
        if self.fails == "raises":
            raise OSError("no collector")
        self.spans += spans
        return SpanExportResult.FAILURE if self.fails else SpanExportResult.SUCCESS

    def shutdown(self):
        pass


def span_counts():
    return {
        outcome: counter.value
        for outcome, counter in (
            ("sent", metrics.SPANS_SENT),
            ("failed", metrics.SPANS_FAILED),
            ("dropped", metrics.SPANS_DROPPED),
        )
    }


def span_counts_since(before):
    return {outcome: count - before[outcome] for outcome, count in span_counts().items() if count != before[outcome]}


def make_config(**settings):
    return TracingConfig(**({"endpoint": "http://127.0.0.1:9", "interval_s": 0.01, "timeout_s": 30.0} | settings))


def trace_write(tracer, *, steps=1, traceparent=None, failure=None):
    trace = tracer.start_trace(traceparent, None)
    for _ in range(steps):
        trace.end_span("commit", inserted=1)
    tracer.end_trace(trace, failure)
    return trace


def test_trace_is_exported_as_a_root_span_with_children():
    exporter, before = RecordingExporter(), span_counts()
    tracer = Tracer(make_config(), exporter)
    trace = trace_write(tracer, steps=2, traceparent=PARENT)
    tracer.close()
    *child_spans, root_span = exporter.spans
    assert [(span.name, span.parent.span_id == root_span.context.span_id) for span in child_spans] == [
        ("commit", True)
    ] * 2
    assert trace.traceparent == f"00-{PARENT[3:35]}-{root_span.context.span_id:016x}-01"
    assert root_span.resource.attributes["service.name"] == "triplewire"
    assert span_counts_since(before) == {"sent": 3}


def test_trace_without_child_spans_is_exported_only_if_its_request_failed():
    exporter = RecordingExporter()
    tracer = Tracer(make_config(), exporter)
    trace_write(tracer, steps=0)
    trace_write(tracer, steps=0, failure=("too_many_requests", 429))
    trace_write(tracer, steps=0, failure=("internal", 500))
    tracer.close()
    assert [span.attributes["http.response.status_code"] for span in exporter.spans] == [429, 500]
    assert [span.status.is_ok for span in exporter.spans] == [True, False]


@pytest.mark.parametrize("fails", ["says so", "raises"])
def test_spans_whose_export_fails_are_counted_in_the_failed_spans_metric(fails, caplog):
    before = span_counts()
    tracer = Tracer(make_config(), RecordingExporter(fails=fails))
    trace_write(tracer)
    tracer.close()
    assert span_counts_since(before) == {"failed": 2}
    assert ("could not be sent" in caplog.text) == (fails == "raises")


def test_spans_beyond_the_queue_limit_are_dropped_and_counted():
    exporter, before = RecordingExporter(), span_counts()
    exporter.open.clear()
    tracer = Tracer(make_config(waiting=10, interval_s=60.0), exporter)
    for _ in range(10):
        trace_write(tracer)
    assert span_counts_since(before) == {"dropped": 10}
    exporter.open.set()
    tracer.close()
    assert span_counts_since(before) == {"dropped": 10, "sent": 10}


def test_forked_process_starts_no_exporter_thread(monkeypatch):
    """Reader processes are forked, and must not take a lock that another thread held."""
    tracer = Tracer(make_config(interval_s=60.0), RecordingExporter())
    started = []
    start = threading.Thread.start
    monkeypatch.setattr(threading.Thread, "start", lambda thread: (started.append(thread), start(thread)))
    try:
        assert run_job_in_forked_process(threading.Lock(), lambda: b"%d" % len(started), lambda: None) == b"0"
    finally:
        tracer.close()


@pytest.mark.parametrize(
    ("endpoint", "url"),
    [
        ("http://localhost:4318", "http://localhost:4318/v1/traces"),
        ("http://localhost:4318/", "http://localhost:4318/v1/traces"),
        ("https://there/otlp/v1/traces", "https://there/otlp/v1/traces"),
    ],
)
def test_otlp_path_is_added_only_to_an_endpoint_without_a_path(endpoint, url):
    assert traces_url(endpoint) == url
