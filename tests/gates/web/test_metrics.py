"""The broker's /metrics endpoint, read with the Prometheus parser."""

from __future__ import annotations

import io
import os
import random

import httpx
import pyoxigraph
import pytest
from prometheus_client.parser import text_string_to_metric_families
from support.following import wait_until_caught_up
from support.promtool import promtool
from support.running import RunningBroker
from support.secured import SecuredBroker
from support.subscriber import Subscriber
from support.waiting import wait_until

from triplewire.broker.journal.feed import load_snapshot
from triplewire.broker.server.parts.table import PART_METRICS
from triplewire.broker.wire.peers import PROTOCOL_HEADERS
from triplewire.gates.web.metrics import _BROKER_METRIC_DEFINITIONS


def scrape(broker):
    """Return a broker's samples by name, without histogram buckets."""
    response = httpx.get(f"{broker.http}/metrics")
    assert response.status_code == 200
    assert response.headers["content-type"].startswith("text/plain; version=")
    return {
        sample.name: sample.value
        for family in text_string_to_metric_families(response.text)
        for sample in family.samples
        if not sample.name.endswith("_bucket")
    }


def scrape_by_labels(broker, name):
    """Return the samples of one metric by their label values."""
    response = httpx.get(f"{broker.http}/metrics")
    return {
        tuple(sample.labels.values()): sample.value
        for family in text_string_to_metric_families(response.text)
        for sample in family.samples
        if sample.name == name
    }


def assert_naming_conventions(page):
    """Check that metric names, types and descriptions follow the Prometheus conventions."""
    for family in text_string_to_metric_families(page):
        assert family.documentation, family.name
        if not family.name.startswith("triplewire_"):
            continue
        names = {sample.name for sample in family.samples}
        assert not any(name.endswith("_created") for name in names)
        assert all(name.endswith("_total") == (family.type == "counter") for name in names)
        assert family.type == "histogram" or not any(name.endswith(("_count", "_sum", "_bucket")) for name in names)
        assert family.name == family.name.lower()
        assert not {"ms", "s", "kb", "mb", "milliseconds", "minutes"} & set(family.name.split("_"))
        assert len(family.samples) < 100


def update(broker, text):
    httpx.post(f"{broker.http}/update", data={"update": text}).raise_for_status()


@pytest.fixture
def persistent_broker(request, tmp_path):
    broker = RunningBroker.start("--data", str(tmp_path / "data"), *getattr(request, "param", ()), memory=False)
    yield broker
    broker.stop()


@pytest.mark.slow
def test_updates_queries_and_journal_records_are_counted(persistent_broker):
    for number in range(5):
        update(persistent_broker, f"DELETE WHERE {{ <a:a> <a:b> ?o }} ; INSERT DATA {{ <a:a> <a:b> {number} }}")
    httpx.get(f"{persistent_broker.http}/query", params={"query": "ASK {}"}).raise_for_status()
    samples = scrape(persistent_broker)
    assert samples["triplewire_healthy"] == 1
    assert samples["triplewire_updates_total"] == 5
    assert samples["triplewire_queries_total"] == 1
    assert samples["triplewire_dataset_quads"] == 1
    assert samples["triplewire_dataset_dead_quads"] == 4
    assert samples["triplewire_journal_sequence"] == 5
    assert samples["triplewire_journal_records_total"] == 5
    assert samples["triplewire_reader_processes"] == 1
    assert samples["triplewire_update_seconds_count"] == 5
    assert 0 < samples["triplewire_update_seconds_sum"] < 5
    assert samples["triplewire_core_wait_seconds_count"] >= 5
    assert samples["process_resident_memory_bytes"] > 1e7


@pytest.mark.slow
def test_leader_and_follower_export_replication_metrics(persistent_broker):
    follower = RunningBroker.start("--follow", persistent_broker.http, memory=False)
    try:
        update(persistent_broker, "INSERT DATA { <a:a> <a:b> 1 }")
        wait_until_caught_up(persistent_broker, follower)
        samples = scrape(follower)
        assert samples["triplewire_following_connected"] == 1
        assert samples["triplewire_following_sequence"] == 1
        assert samples["triplewire_following_lag_seconds"] < 1
        assert scrape(persistent_broker)["triplewire_journal_followers"] == 1
    finally:
        follower.stop()


OPTIONAL_FEATURES = (
    "--set=store.engine=disk",
    "--set=inference.rules=rdfs-plus",
    f"--set=validation.shapes={os.devnull}",
    "--set=validation.skip_unsupported=true",
    "--set=triggers.t.update=DELETE WHERE { ?s <urn:p> ?o }",
    "--set=retention.r.time_property=urn:at",
    "--set=retention.r.max_age=P1D",
    "--set=history.h.query=SELECT * { ?s <urn:h> ?o }",
    "--set=history.h.key=s",
    "--set=history.h.value=o",
    "--set=alarms.a.query=SELECT * { ?s <urn:h> ?o }",
    "--set=alarms.a.key=s",
    "--set=alarms.a.when=?o > 1",
    "--set=summaries.s.query=CONSTRUCT WHERE { ?s <urn:h> ?o }",
)


@pytest.mark.slow
@pytest.mark.parametrize("persistent_broker", [OPTIONAL_FEATURES], indirect=True)
def test_every_declared_metric_is_exported_by_a_leader_or_follower(persistent_broker):
    follower = RunningBroker.start("--follow", persistent_broker.http, memory=False)
    try:
        exported = scrape(persistent_broker).keys() | scrape(follower).keys()
        pages = [httpx.get(f"{broker.http}/metrics").text for broker in (persistent_broker, follower)]
    finally:
        follower.stop()
    for page in pages:
        assert_naming_conventions(page)
    tested_elsewhere = ("relay.", "certificate.")  # in test_relay.py and test_credentials.py of tests/broker/server
    definitions = (*_BROKER_METRIC_DEFINITIONS, *PART_METRICS)
    assert {f"triplewire_{name}" for path, name, _ in definitions if not path.startswith(tested_elsewhere)} <= exported


def test_metrics_use_base_units_and_have_descriptions():
    for _, name, description in (*_BROKER_METRIC_DEFINITIONS, *PART_METRICS):
        assert not name.removesuffix("_total").endswith(("_s", "_ms"))
        assert description


@pytest.mark.slow
def test_promtool_accepts_the_metrics(persistent_broker):
    page = httpx.get(f"{persistent_broker.http}/metrics").text
    assert promtool("check", "metrics", given=page) == (0, "")
    assert promtool("check", "metrics", given="# TYPE x counter\nx 1\n")[0] != 0


@pytest.mark.slow
def test_subscriptions_are_counted_by_strategy_and_query_form(persistent_broker):
    with Subscriber(persistent_broker.ws) as subscriber:
        for text in (
            "SELECT ?o { <a:a> <a:b> ?o }",
            "SELECT ?o { <a:b> <a:b> ?o }",
            "ASK { ?s ?p ?o } LIMIT 1",
        ):
            subscriber.subscribe(text)
        update(persistent_broker, "INSERT DATA { <a:a> <a:b> 1, 2, 3 }")
        update(persistent_broker, "DELETE DATA { <a:a> <a:b> 1 }")
        kinds = scrape_by_labels(persistent_broker, "triplewire_subscriptions_by_kind")
        assert kinds["joined", "select"] == 2
        assert sum(kinds.values()) == 3
        assert scrape_by_labels(persistent_broker, "triplewire_units_by_kind")["joined", "select"] == 1
        rows = scrape_by_labels(persistent_broker, "triplewire_notification_rows_total")
    assert rows["added",] >= 3
    assert rows["removed",] >= 1
    assert scrape_by_labels(persistent_broker, "triplewire_quads_total") == {
        ("inserted",): 3,
        ("deleted",): 1,
    }


@pytest.mark.slow
def test_errors_are_counted_by_protocol_and_status_code(persistent_broker):
    httpx.post(f"{persistent_broker.http}/update", data={"update": "NO"})
    httpx.get(f"{persistent_broker.streams}/nothing/stream")
    with Subscriber(persistent_broker.ws) as subscriber:
        assert subscriber.exchange({"subscribe": {}})["status_code"] == 400
    counts = {
        key: value for key, value in scrape_by_labels(persistent_broker, "triplewire_errors_total").items() if value
    }
    assert counts == {("http", "400"): 1, ("stream", "404"): 1, ("websocket", "400"): 1}


@pytest.mark.slow
def test_metrics_report_query_latency_and_the_number_and_size_of_stream_events(persistent_broker):
    for _ in range(3):
        httpx.get(f"{persistent_broker.http}/query", params={"query": "ASK {}"}).raise_for_status()
    body = b"Event-Id: 1\r\nSource-Id: s\r\nSyntax: text/plain\r\nBody-Length: 5\r\n\r\nhello"
    headers = {"Content-Type": "application/ztreamy-event"}
    httpx.post(f"{persistent_broker.streams}/events/publish", content=body, headers=headers).raise_for_status()
    samples = scrape(persistent_broker)
    assert samples["triplewire_query_seconds_count"] == 3
    assert samples["triplewire_query_seconds_sum"] > 0
    assert samples["triplewire_stream_items_total"] == 1
    assert samples["triplewire_stream_items_bytes_total"] > len(body)


@pytest.mark.slow
def test_issued_tokens_and_rejected_requests_are_counted(tmp_path):
    with SecuredBroker(tmp_path) as broker:
        headers = broker.headers("admin")
        assert broker.http.get("/query", params={"query": "ASK {}"}).status_code == 401
        assert broker.http.get("/metrics", headers=broker.headers("reader")).status_code == 403
        page = broker.http.get("/metrics", headers=headers).text
    assert 'triplewire_tokens_total{event="issued"} 2.0' in page
    assert 'triplewire_errors_total{gate="http",status="401"} 1.0' in page
    assert 'triplewire_errors_total{gate="http",status="403"} 1.0' in page


@pytest.mark.slow
def test_leader_metrics_report_that_a_stalled_replica_is_behind(persistent_broker):
    snapshot = httpx.get(f"{persistent_broker.http}/journal/snapshot", headers=PROTOCOL_HEADERS).content
    epoch = load_snapshot(io.BytesIO(snapshot), pyoxigraph.Store()).epoch
    journal_stream = httpx.stream(
        "GET",
        f"{persistent_broker.http}/journal",
        params={"epoch": epoch, "after": "0"},
        headers=PROTOCOL_HEADERS,
    )
    with journal_stream as response:
        assert response.status_code == 200
        rng = random.Random(1)  # repeated data would be compressed to almost nothing
        for _ in range(40):
            update(persistent_broker, f"INSERT DATA {{ <a:a> <a:b> '{rng.randbytes(250_000).hex()}' }}")
        wait_until(lambda: scrape(persistent_broker)["triplewire_journal_followers_behind_records"])
        assert scrape(persistent_broker)["triplewire_journal_followers"] == 1
    wait_until(lambda: not scrape(persistent_broker)["triplewire_journal_followers"])
    assert scrape(persistent_broker)["triplewire_journal_followers_behind_records"] == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    "persistent_broker",
    [
        (
            "--set=inference.rules=rdfs-plus",
            "--set=triggers.a.update=INSERT { ?s <a:c> 1 } WHERE { ?s <a:b> ?o }",
            "--set=retention.a.time_property=urn:at",
            "--set=retention.a.max_age=P1D",
            "--set=history.h.query=SELECT * { ?s <urn:h> ?o }",
            "--set=history.h.key=s",
            "--set=history.h.value=o",
        )
    ],
    indirect=True,
)
def test_every_total_in_health_is_a_metric(persistent_broker):
    health = httpx.get(f"{persistent_broker.http}/health").json()
    totals = {
        f"{section}.{name}"
        for section, members in health.items()
        if isinstance(members, dict)
        for name, value in members.items()
        if isinstance(value, int | float)
    }
    assert {"inputs.lost", "outputs.set_aside", "triggers.remaining"} <= totals
    assert not totals - {path for path, _, _ in (*_BROKER_METRIC_DEFINITIONS, *PART_METRICS)}
