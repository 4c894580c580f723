"""End-to-end tests for the traces that a collector receives from real brokers."""

from __future__ import annotations

import subprocess
import sys

import httpx
import pytest
from support.collector import SpanCollector, attributes
from support.following import wait_until_caught_up
from support.running import RunningBroker
from support.subscriber import Subscriber

pytestmark = pytest.mark.slow

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
SAMPLED, NOT_SAMPLED = (f"00-{TRACE}-{PARENT}-{flags}" for flags in ("01", "00"))


def start_traced_broker(collector, *arguments, **options):
    settings = [f"tracing.endpoint={collector.url}", "tracing.interval_s=0.05", *options.pop("settings", ())]
    options_list = (part for setting in settings for part in ("--set", setting))
    return RunningBroker.start(*options_list, *arguments, **options)


def update(broker, text="INSERT DATA { <a:a> <a:b> 1 }", **headers):
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    return httpx.post(f"{broker.http}/update", data={"update": text}, headers=headers)


@pytest.fixture(scope="module")
def collector():
    with SpanCollector() as running:
        yield running


@pytest.fixture(scope="module")
def broker(collector, tmp_path_factory):
    data = str(tmp_path_factory.mktemp("data"))
    settings = ["journal.fsync=always", "tracing.service=here", "tracing.spans=10"]
    running = start_traced_broker(collector, "--data", data, settings=settings, memory=False)
    yield running
    running.stop()


@pytest.fixture(autouse=True)
def clear_spans(collector):
    collector.spans.clear()


def test_update_has_a_root_span_with_its_steps_in_order(broker, collector):
    with Subscriber(broker.ws) as subscriber:
        subscriber.subscribe("SELECT ?o { <a:s> <a:p> ?o }")
        update(broker, "INSERT DATA { <a:s> <a:p> 1, 2 }").raise_for_status()
        (root,) = collector.wait(1)
    child_spans = sorted(
        (span for span in collector.spans if span is not root), key=lambda span: span.start_time_unix_nano
    )
    names = [span.name for span in child_spans]
    assert names == ["wait", "plan", "look", "commit", "unit", "sync", "notification"]
    assert {span.trace_id for span in child_spans} == {root.trace_id}
    assert {span.parent_span_id for span in child_spans} == {root.span_id}
    assert root.parent_span_id == b""
    assert root.kind == root.SPAN_KIND_SERVER
    ends = [root.start_time_unix_nano]
    for span in child_spans:
        assert ends[-1] <= span.start_time_unix_nano <= span.end_time_unix_nano
        ends.append(span.end_time_unix_nano)
    assert ends[-1] <= root.end_time_unix_nano
    span_attributes = {span.name: attributes(span) for span in child_spans}
    assert span_attributes["commit"] == {"triplewire.inserted": 2, "triplewire.deleted": 0}
    assert span_attributes["unit"] == {
        "triplewire.followed": "joined",
        "triplewire.form": "select",
        "triplewire.messages": 1,
    }
    assert span_attributes["notification"]["triplewire.added"] == 2
    assert span_attributes["notification"]["triplewire.sequence"] == 1
    assert collector.services == {"here"}


def test_valid_traceparent_header_becomes_the_parent_span(broker, collector):
    update(broker, traceparent=SAMPLED, tracestate="vendor=1").raise_for_status()
    (span,) = collector.wait(1)
    assert (span.trace_id.hex(), span.parent_span_id.hex()) == (TRACE, PARENT)
    assert span.trace_state == "vendor=1"
    update(broker, traceparent=f"00-{'0' * 32}-{PARENT}-01").raise_for_status()
    other = collector.wait(2)[1]
    assert (other.trace_id.hex() == TRACE, other.parent_span_id) == (False, b"")


def test_update_is_traced_only_if_its_traceparent_header_has_the_sampled_flag(broker, collector):
    update(broker, traceparent=NOT_SAMPLED).raise_for_status()
    update(broker, traceparent=SAMPLED).raise_for_status()
    collector.wait(1)
    assert len(collector.named("update")) == 1


def test_rejected_update_span_has_the_error_code_but_not_the_sparql_text(broker, collector):
    assert update(broker, "INSERT DATA { secret").status_code == 400
    (span,) = collector.wait(1)
    span_attributes = attributes(span)
    assert span_attributes["http.response.status_code"] == 400
    assert span_attributes["error.type"]
    assert span.status.code == span.status.STATUS_CODE_UNSET
    assert b"secret" not in b"".join(exported.SerializeToString() for exported in collector.spans)


def test_updates_and_graph_writes_are_traced_but_queries_are_not(broker, collector):
    sparql = f"{broker.http}/sparql"
    httpx.post(sparql, data={"query": "ASK {}"}).raise_for_status()
    httpx.post(sparql, data={"update": "INSERT DATA { <a:a> <a:b> 7 }"}).raise_for_status()
    collector.wait(1)
    store = f"{broker.http}/rdf-graph-store?graph=http://g"
    httpx.put(store, content="<a:a> <a:b> 1 .", headers={"Content-Type": "text/turtle"}).raise_for_status()
    assert len(collector.wait(2)) == 2


def test_spans_of_one_update_beyond_the_limit_are_dropped_and_counted(broker, collector):
    with Subscriber(broker.ws) as subscriber:
        for _ in range(12):
            subscriber.subscribe("SELECT ?o { <a:many> <a:p> ?o }")
        update(broker, "INSERT DATA { <a:many> <a:p> 1 }").raise_for_status()
        (root,) = collector.wait(1)
    assert len(collector.spans) == 11
    assert attributes(root)["triplewire.steps_left_out"] == 8


def test_leader_span_is_a_child_of_the_follower_span(broker, collector):
    follower = start_traced_broker(
        collector, "--follow", broker.http, settings=["tracing.service=follower"], memory=False
    )
    try:
        wait_until_caught_up(broker, follower)
        collector.spans.clear()
        update(follower, "INSERT DATA { <a:forwarded> <a:b> 1 }", traceparent=SAMPLED).raise_for_status()
        root = collector.wait(2)
    finally:
        follower.stop()
    assert {span.trace_id.hex() for span in root} == {TRACE}
    (first,) = (span for span in root if span.parent_span_id.hex() == PARENT)
    (second,) = (span for span in root if span is not first)
    assert second.parent_span_id == first.span_id
    assert collector.services >= {"follower"}


def test_sample_rate_zero_exports_only_requests_with_a_sampled_traceparent_header(collector):
    unsampled_broker = start_traced_broker(collector, settings=["tracing.sample=0", "tracing.interval_s=600"])
    for _ in range(5):
        update(unsampled_broker).raise_for_status()
    update(unsampled_broker, traceparent=SAMPLED).raise_for_status()
    assert collector.spans == []
    assert unsampled_broker.stop() == 0
    assert [span.trace_id.hex() for span in collector.named("update")] == [TRACE]


def test_unreachable_collector_blocks_neither_updates_nor_shutdown():
    with SpanCollector() as stopped_collector:
        url = stopped_collector.url
    settings = [f"tracing.endpoint={url}", "tracing.interval_s=0.05", "tracing.timeout_s=0.5"]
    broker = RunningBroker.start(*(part for setting in settings for part in ("--set", setting)))
    try:
        for _ in range(20):
            update(broker).raise_for_status()
    finally:
        assert broker.stop() == 0


def test_opentelemetry_sdk_is_not_imported_without_an_endpoint():
    # FastAPI depends on the OpenTelemetry API, but not on the SDK or the exporters.
    heavy_packages = "('opentelemetry.sdk', 'opentelemetry.exporter')"
    script = (
        f"import sys, triplewire.broker.server.app; sys.exit(any(n.startswith({heavy_packages}) for n in sys.modules))"
    )
    assert subprocess.run([sys.executable, "-P", "-c", script], check=False).returncode == 0


@pytest.mark.parametrize(
    ("setting", "expected_error"),
    [
        ("endpoint=localhost:4318", "tracing.endpoint"),
        ("sample=1.5", "tracing.sample"),
        ("spans=0", "tracing.spans"),
    ],
)
def test_invalid_tracing_settings_fail_at_startup(setting, expected_error):
    with pytest.raises(RuntimeError, match=expected_error):
        RunningBroker.start("--set", f"tracing.{setting}")
