"""Summaries: their check, their writes and failures, and their life across reloads, starts and takeovers."""

from __future__ import annotations

import asyncio
import contextlib
import time
from datetime import UTC, datetime, timedelta

import pytest
from support.feeds import FeedServer, encode_readings
from support.following import rows
from support.guide import read_settings
from support.reloading import ReloadableBroker, write_settings
from support.sharing import SharedDatasetCluster
from support.subscriber import Subscriber, values
from support.value_histories import EX, post_points, read_health, set_value, update
from support.waiting import until, wait_until

from triplewire.broker.automation import summaries as summary_job
from triplewire.broker.config import Config, build_section, load
from triplewire.broker.errors import ConfigError
from triplewire.broker.journal.authors import read_author
from triplewire.broker.journal.inspection import iter_journal_records
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.parts.summaries import SummariesPart
from triplewire.broker.server.ports import ListeningAddresses
from triplewire.broker.server.settings.checking import check_settings

BASE = {
    "sparql": {"prefixes": {"": EX, "h": "urn:triplewire:history:"}},
    "history": {"values": {"query": "SELECT * { ?s :value ?v }", "key": "s", "value": "v"}},
}
MAXIMUM = 'CONSTRUCT { ?s :result ?v } { SERVICE h:values { [] h:key ?s ; h:from "now-1h" ; h:max ?v } }'
PRESENT = "CONSTRUCT { ?s :result ?v } { ?s :value ?v }"
RESULTS = f"SELECT ?v {{ GRAPH <urn:triplewire:summary:a> {{ ?s <{EX}result> ?v }} }}"
GRAPHS = "SELECT ?g { GRAPH ?g {} }"


def build_settings(every_s=0.1, **queries):
    return BASE | {"summaries": {name: {"query": query, "every_s": every_s} for name, query in queries.items()}}


def count_runs(broker, name="a"):
    return read_health(broker)["summaries"]["of"][name]["runs"]


def wait_for_whole_run(broker, name="a"):
    count = count_runs(broker, name)
    wait_until(lambda: count_runs(broker, name) >= count + 2)


@pytest.fixture
def check(tmp_path):
    def check_sections(sections):
        write_settings(tmp_path / "broker.toml", {"store": {"data": str(tmp_path / "data")}} | sections)
        return check_settings(load(tmp_path / "broker.toml", environment={}))

    return check_sections


@pytest.fixture
def start(tmp_path):
    """A function that starts a broker with some sections, by default on the data directory."""
    brokers = []

    def start_broker(sections, *arguments):
        arguments = arguments or ("--data", tmp_path / "data")
        brokers.append(ReloadableBroker(tmp_path / f"{len(brokers)}.toml", *arguments, **sections))
        return brokers[-1]

    yield start_broker
    for broker in reversed(brokers):
        if broker.running.alive:
            broker.running.stop()


@pytest.mark.parametrize(
    ("sections", "message"),
    [
        (build_settings(a=MAXIMUM.replace("h:values", "h:valeus")), "valeus"),
        (build_settings(a=MAXIMUM.replace("h:max", "h:most")), "most"),
        (build_settings(a="SELECT * {}"), "CONSTRUCT"),
        (build_settings(a="DESCRIBE :a"), "CONSTRUCT"),
        (build_settings(a="CLEAR ALL"), "query"),
        (build_settings(a=""), "query"),
        (build_settings(0, a=PRESENT), "every_s"),
        (build_settings(**{"a b": PRESENT}), "name"),
        (
            build_settings(a=PRESENT)
            | {"history": {}, "store": dict.fromkeys(["query_endpoint", "update_endpoint"], "http://127.0.0.1:9")},
            "store.query_endpoint",
        ),
    ],
)
def test_check_refuses_an_invalid_summary(check, sections, message):
    with pytest.raises(ConfigError, match=rf"summaries\.a.*{message}"):
        check(sections)


def test_check_refuses_an_alarm_rule_whose_summary_is_missing(check):
    query = "PREFIX s: <urn:triplewire:summary:> SELECT * FROM s:a { ?s :result ?v }"
    alarms = {"alarms": {"high": {"query": query, "key": "s", "when": "?v > 1"}}}
    assert not check(build_settings(a=MAXIMUM) | alarms).warnings
    with pytest.raises(ConfigError, match=r"alarms\.high\.query"):
        check(build_settings(b=MAXIMUM) | alarms)


def test_brokers_compare_only_enabled_summaries(check):
    assert not check(BASE | {"summaries": {"a": {}}}).shared_digests
    assert check(build_settings(a=MAXIMUM)).shared_digests.keys() == {"summaries.a"}


@pytest.mark.slow
def test_only_a_changed_result_is_written_and_notified(start, tmp_path):
    constants = r"""CONSTRUCT { :a :p [ :q (1 2) ], 1.50, 1e0, "NaN"^^xsd:double, "_:x } \\u0041\n"@EN } {}"""
    broker = start(build_settings(a=MAXIMUM, constants=constants, empty="CONSTRUCT {} {}"))
    with Subscriber(broker.running.ws) as subscriber:
        subscriber.subscribe(RESULTS)
        set_value(broker, "s", 5)
        assert values(subscriber.notification()["addedResults"]) == [{"v": "5"}]
        wait_until(lambda: len(rows(broker, GRAPHS)) == 3)
        set_value(broker, "s", 4)
        sequence = broker.health()["journal"]["last_sequence"]
        for name in ("a", "constants", "empty"):
            wait_for_whole_run(broker, name)
        set_value(broker, "s", 6)
        change = subscriber.notification()
    assert (values(change["removedResults"]), values(change["addedResults"])) == ([{"v": "5"}], [{"v": "6"}])
    _, record = iter_journal_records(tmp_path / "data", sequence)
    assert read_author(record).name == "summaries.a"


@pytest.mark.slow
def test_failed_run_keeps_the_old_triples_and_is_retried_before_its_interval(start):
    limits = {"limits": {"body_bytes": 2000}}
    broker = start(build_settings(a=PRESENT) | limits)
    set_value(broker, "s", 1)
    wait_until(lambda: rows(broker, RESULTS) == ["1"])
    update(broker, f"INSERT DATA {{ :t :value {', '.join(map(str, range(50)))} }}")
    broker.reload(**build_settings(3600, a=PRESENT) | limits)
    wait_until(lambda: "summaries" in broker.health()["problems"])
    assert "limits.body_bytes" in broker.health()["problems"]["summaries"]["reason"]
    assert rows(broker, RESULTS) == ["1"]
    update(broker, "CLEAR DEFAULT")
    wait_until(lambda: broker.health()["status"] == "ok")
    assert rows(broker, RESULTS) == []


@pytest.mark.slow
def test_reload_runs_changed_summaries_and_a_removed_one_loses_its_graph(start):
    broker = start(BASE)
    assert "summaries" not in broker.health()
    for value in (5, 4):
        set_value(broker, "s", value)
    broker.reload(**build_settings(3600, a=MAXIMUM, b=PRESENT))
    wait_until(lambda: broker.health()["summaries"]["runs"] == 2)
    assert rows(broker, RESULTS) == ["5"]
    assert broker.reload(**build_settings(3600, a=PRESENT, b=PRESENT))["changed"] == ["summaries.a"]
    wait_until(lambda: rows(broker, RESULTS) == ["4"] and count_runs(broker))
    broker.reload(**build_settings(3600, b=PRESENT))
    wait_until(lambda: list(broker.health()["summaries"]["of"]) == ["b"])
    assert rows(broker, GRAPHS) == ["urn:triplewire:summary:b"]
    assert broker.health()["summaries"]["runs"] == 3

    broker.reload(**build_settings(a=PRESENT, b=PRESENT))
    broker.reload(**build_settings(b=PRESENT))
    wait_until(lambda: list(broker.health()["summaries"]["of"]) == ["b"])
    wait_for_whole_run(broker, "b")
    assert rows(broker, GRAPHS) == ["urn:triplewire:summary:b"]

    update(broker, "INSERT DATA { GRAPH <urn:triplewire:summary:written-by-a-client> { :s :p 1 } }")
    broker.running.stop()
    broker = start(BASE)
    wait_until(lambda: "summaries" not in broker.health())
    assert rows(broker, GRAPHS) == ["urn:triplewire:summary:written-by-a-client"]


@contextlib.asynccontextmanager
async def serve(sections, data, age_s=0):
    """Run a broker in this process, whose clock is `age_s` behind. Yield it, and the status of its summaries."""
    brokers = []

    @contextlib.asynccontextmanager
    async def open_gates(broker, _tls):
        brokers.append(broker)
        yield ListeningAddresses("", "")

    defaults = {"scheduler": {"reader_isolation": "thread"}, "store": {"data": str(data)}}
    config = build_section(Config, defaults | sections)
    async with serve_broker(config, open_gates, clock=lambda: time.time_ns() - age_s * 10**9):
        (part,) = [part for part in brokers[0].applier.parts if isinstance(part, SummariesPart)]
        yield brokers[0], part.status


@pytest.fixture
def feed():
    with FeedServer() as server:
        yield server


def build_input(feed):
    text = "CLEAR DEFAULT ; INSERT { :s :value ?n } WHERE {}"
    section = {"url": feed.url, "each": "readings", "every_s": 0.02, "bindings": {"n": "n"}, "update": text}
    return {"inputs": {"feed": section}, "connectors": {"catch_up_s": 3600}}


@pytest.mark.slow
async def test_summary_waits_for_the_inputs_and_is_overdue_meanwhile(feed, tmp_path, monkeypatch):
    monkeypatch.setattr(summary_job, "MIN_OVERDUE_S", 0.3)
    feed.respond = lambda _: (503, {}, b"")
    async with serve(build_settings(a=MAXIMUM) | build_input(feed), tmp_path) as (_, status):
        await until(lambda: "inputs" in status().problems["summaries"])
        assert status().report["summaries"]["runs"] == 0
        feed.document = encode_readings(7)
        feed.respond = lambda _: None
        await until(lambda: status().report["summaries"]["triples"] == 1 and not status().problems["summaries"])


@pytest.mark.slow
async def test_run_that_does_not_end_is_overdue(tmp_path, monkeypatch):
    monkeypatch.setattr(summary_job, "MIN_OVERDUE_S", 0.3)
    async with serve(build_settings(a=PRESENT), tmp_path) as (broker, status):
        await until(lambda: status().report["summaries"]["runs"])
        broker.engine.scheduler.write_admission.hold()
        await until(lambda: "overdue" in status().problems["summaries"])
        broker.engine.scheduler.write_admission.open()
        await until(lambda: not status().problems["summaries"])


async def test_time_passes_for_triggers_only_when_the_summaries_are_current(feed, tmp_path):
    sections = build_settings(3600, a=MAXIMUM) | build_input(feed)
    async with serve(sections, tmp_path, age_s=600):
        pass
    feed.respond = lambda _: (503, {}, b"")
    async with serve(sections, tmp_path) as (broker, status):
        hold = broker.engine.subscriptions.clock_hold
        assert hold.held_time is not None
        feed.respond = lambda _: None
        while hold.held_time is not None:
            await asyncio.sleep(0)
        assert status().report["summaries"]["runs"] == 1


@pytest.mark.slow
def test_follower_gets_the_graphs_and_leaves_the_summaries_to_its_leader(start):
    leader = start(build_settings(a=MAXIMUM))
    set_value(leader, "s", 1)
    sections = build_settings(other=PRESENT) | {"history": {}}
    follower = start(sections, "--follow", leader.http)
    wait_until(lambda: rows(follower, RESULTS) == ["1"])
    follower.reload(**sections)
    set_value(follower, "s", 2)
    wait_until(lambda: rows(follower, RESULTS) == ["2"])
    assert rows(follower, GRAPHS) == ["urn:triplewire:summary:a"]
    assert "summaries" not in follower.health()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_next_writer_continues_its_summaries_and_drops_the_others(kafka, start, tmp_path):
    cluster = SharedDatasetCluster(kafka)

    def start_in_cluster(name):
        return start(BASE, *cluster.settings, f"--set=store.history_directory={tmp_path / name}")

    first = start_in_cluster("first")
    set_value(first, "s", 1)
    second = start_in_cluster("second")
    wait_until(lambda: rows(second, "SELECT ?v { ?s :value ?v }") == ["1"])
    recent = MAXIMUM.replace("now-1h", datetime.now(UTC).isoformat())
    first.reload(**build_settings(a=recent, past=MAXIMUM, removed=PRESENT))
    second.reload(**build_settings(a=recent, past=MAXIMUM))
    set_value(first, "s", 5)
    wait_until(lambda: rows(second, RESULTS) == ["5"] and len(rows(second, GRAPHS)) == 3)
    wait_until(lambda: "summaries.removed" in str(second.health()["problems"]))
    assert "summaries" not in second.health()
    with Subscriber(second.running.ws) as subscriber:
        subscriber.subscribe(RESULTS)
        first.running.kill()
        wait_until(lambda: "summaries" in second.health() and count_runs(second), 90, second.health)
        set_value(second, "s", 6)
        assert values(subscriber.notification()["addedResults"]) == [{"v": "6"}]
    wait_until(lambda: rows(second, GRAPHS) == ["urn:triplewire:summary:a", "urn:triplewire:summary:past"])
    # The second broker has no points from before its start, and must not store a summary of the rest.
    wait_until(lambda: "lacks" in second.health()["summaries"]["of"]["past"]["trouble"])
    assert rows(second, RESULTS.replace("summary:a", "summary:past")) == ["5"]


@pytest.mark.slow
def test_examples_of_the_manual_raise_and_clear_their_alarms(start):
    def send(key, quantity, values_by_age_in_minutes):
        table = "?key_sensor\t?key_property\t?time\t?value\n"
        for age, value in values_by_age_in_minutes.items():
            at = datetime.now(UTC) - timedelta(minutes=age)
            table += f"<{EX}{key}>\t<{EX}{quantity}>\t{at.isoformat()}\t{value}\n"
        post_points(broker, "readings", table).raise_for_status()

    def list_open_alarms():
        return [row.removeprefix(EX) for row in rows(broker, "SELECT ?key { ?key <urn:triplewire:openAlarm> [] }")]

    sections = read_settings("use/history.md", "use/summaries.md")
    for summary in sections["summaries"].values():
        summary["every_s"] = 0.1
    broker = start(sections)
    send("spike", "temperature", {20: 99, 5: 20, 1: 35})
    send("thrifty", "energy", {47 * 60: 100, 25 * 60: 130, 60: 140})
    send("warm", "temperature", {5: 35, 1: 29})
    send("wasteful", "energy", {47 * 60: 100, 25 * 60: 110, 60: 140})
    wait_until(lambda: list_open_alarms() == ["warm", "wasteful"], message=list_open_alarms)
    send("warm", "temperature", {0: 20})
    wait_until(lambda: list_open_alarms() == ["wasteful"])
    assert broker.health()["status"] == "ok"
