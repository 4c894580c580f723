"""Reloads of rules, shapes, triggers, retention and histories. `tests/model` combines them with all other features."""

from __future__ import annotations

import asyncio
import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from unittest.mock import AsyncMock, Mock

import httpx
import pytest
from click.testing import CliRunner
from support.faulty_proxy import FaultyProxy
from support.following import dataset, rows, wait_until_caught_up
from support.reloading import write_settings
from support.secured import PERMISSIONS, SecuredBroker
from support.subscriber import Subscriber, fold
from support.value_histories import EX, HTTP, get_history, observe, read_values, set_value, update
from support.waiting import TIMEOUT_S, wait_until

from triplewire.broker.server.access.credentials import ReloadableCredentials
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.settings.checking import check_settings
from triplewire.broker.server.settings.reloading import SettingsReloader
from triplewire.broker.server.settings.source import SettingsSource
from triplewire.clients.commands.reload import reload

MARK = {"update": "INSERT { ?s :seen true } WHERE { ?s :value ?v FILTER NOT EXISTS { ?s :seen true } }"}
VALUES = {"query": "SELECT ?s ?v { ?s :value ?v }", "key": "s", "value": "v"}
OBSERVATIONS = {"query": "SELECT * { ?o :of ?s ; :result ?v ; :at ?t }", "key": "s", "value": "v", "time": "t"}
SUBCLASS = "<http://www.w3.org/2000/01/rdf-schema#subClassOf>"
RULES = {"rules": ["rdfs-plus"]}
LONG_AGO = "2020-01-01T00:00:00Z"


@pytest.fixture
def data(tmp_path):
    return "--data", tmp_path / "data"


@pytest.fixture
def shapes(tmp_path):
    """The settings of a shape that each `:Sensor` without a value violates."""
    path = tmp_path / "shapes.ttl"
    path.write_text(
        f"PREFIX : <{EX}> PREFIX sh: <http://www.w3.org/ns/shacl#> "
        ":Valued sh:targetClass :Sensor ; sh:path :value ; sh:minCount 1 ."
    )
    return {"shapes": [str(path)]}


def add_probes(broker):
    """Add three sensors that only inference recognizes."""
    update(broker, "INSERT DATA { :reads <http://www.w3.org/2000/01/rdf-schema#domain> :Sensor }")
    update(broker, "INSERT DATA { :a :reads 1 . :b :reads 1 . :c :reads 1 }")


def post_from_this_machine(broker, headers=None):
    """Request a reload as the command does, and return the status and the body."""
    with closing(HTTPConnection(broker.http.removeprefix("http://"), timeout=TIMEOUT_S)) as connection:
        connection.connect()
        port = {"Triplewire-Client-Port": str(connection.sock.getsockname()[1])}
        connection.request("POST", "/reload", headers=port | (headers or {}))
        response = connection.getresponse()
        return response.status, json.load(response)


@pytest.mark.slow
def test_first_trigger_is_added_changed_and_removed(reloadable):
    broker = reloadable()
    set_value(broker, "a", 1)
    broker.write(triggers={"mark": MARK})
    result = broker.run_command("--dry-run")
    assert (result.exit_code, "triggers.mark" in result.output, rows(broker, "SELECT ?s { ?s :seen ?t }")) == (
        0,
        True,
        [],
    )
    assert "last_reload" not in broker.health()
    assert broker.send_sighup()["added"] == ["triggers.mark"]
    set_value(broker, "b", 1)
    assert rows(broker, "SELECT ?s { ?s :seen true }") == [f"{EX}a", f"{EX}b"]
    assert [trigger["name"] for trigger in HTTP.get(f"{broker.http}/triggers").json()["triggers"]] == ["mark"]
    edited = {"update": MARK["update"].replace("seen", "noted")}
    assert broker.reload(triggers={"mark": edited})["changed"] == ["triggers.mark"]
    assert broker.reload()["removed"] == ["triggers.mark"]
    set_value(broker, "c", 1)
    assert rows(broker, "SELECT ?s { ?s ?mark true }") == [f"{EX}a", f"{EX}a", f"{EX}b", f"{EX}b"]
    assert (broker.health()["subscriptions"], broker.health()["status"]) == (0, "ok")


def test_unchanged_trigger_does_not_repeat_its_update(reloadable):
    repeating = {"log": {"update": "INSERT { [] :logs ?s } WHERE { ?s :value ?v }"}}
    broker = reloadable(triggers=repeating)
    set_value(broker, "a", 1)
    broker.reload(triggers={"mark": MARK, **repeating}, inference=RULES)
    assert rows(broker, "SELECT ?s { ?entry :logs ?s }") == [f"{EX}a"]


def test_setting_that_needs_a_restart_is_named_until_it_is_undone_and_options_still_apply(reloadable):
    broker = reloadable("--set", "limits.query_s=7", "--set", f"triggers.fixed.update={MARK['update']}")
    report = broker.reload(limits={"query_s": 1, "update_s": 1}, triggers={"mark": MARK})
    assert (report["needs_restart"], report["added"], report["removed"]) == (["limits.update_s"], ["triggers.mark"], [])
    assert "limits.update_s" in broker.run_command().output
    assert "limits.update_s" in broker.health()["problems"]["settings"]["reason"]
    broker.reload()
    assert broker.health()["status"] == "ok"


@pytest.mark.slow
def test_rules_and_shapes_change_as_one_update_or_not_at_all(reloadable, data, shapes):
    broker = reloadable(*data)
    add_probes(broker)
    page, before = HTTP.get(broker.http).text, dataset(broker)
    with Subscriber(broker.running.ws) as subscriber:
        first = subscriber.subscribe("SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
        for sections in (
            {"inference": RULES | {"max_triples": 2}, "validation": shapes},
            {"inference": RULES, "validation": shapes | {"max_results": 2}},
        ):
            broker.refuse(triggers={"mark": MARK}, **sections)
            assert (subscriber.all_so_far(), dataset(broker)) == ([], before)
            assert not broker.health().keys() & {"triggers", "inference", "validation"}
        broker.reload(inference=RULES, validation=shapes)
        health = broker.health()
        assert (health["status"], health["inference"]["triples"], health["validation"]["violations"]) == ("ok", 3, 3)
        assert HTTP.get(broker.http).text != page
        broker.reload()
        changes = [message["notification"] for message in subscriber.all_so_far()]
    assert (len(changes), fold([first, *changes]), dataset(broker)) == (2, fold([first]), before)
    assert HTTP.get(broker.http).text == page


@pytest.mark.slow
@pytest.mark.parametrize(("first", "second"), [({"inference": RULES}, {}), ({}, {"inference": RULES})])
def test_start_with_the_earlier_rules_corrects_the_inferred_triples(reloadable, data, first, second):
    broker = reloadable(*data, **first)
    add_probes(broker)
    before = dataset(broker)
    broker.reload(**second)
    assert dataset(broker) != before
    broker.running.kill()
    broker.write(**first)
    broker.start()
    assert dataset(broker) == before


@pytest.mark.slow
def test_only_the_command_confirms_a_deletion(reloadable, data):
    policy = {"time_property": ":at", "max_age": "P36500D"}
    broker = reloadable(*data, retention={"old": policy}, history={"observations": OBSERVATIONS})
    observe(broker, ("a", LONG_AGO, 1))
    for sections in (
        {"retention": {"old": policy | {"max_age": "P1D"}}, "history": {"observations": OBSERVATIONS}},
        {"retention": {"old": policy}, "history": {"observations": OBSERVATIONS | {"max_age": "P1D"}}},
    ):
        assert "--yes" in broker.refuse(**sections)
        assert "--yes" in broker.run_command("--dry-run").output
    broker.write(retention={"new": policy | {"max_age": "P1D"}})
    assert broker.send_sighup()["result"] == "refused"
    assert (len(dataset(broker)), read_values(broker, "observations")) == (4, [("a", "1")])
    short = {"observations": OBSERVATIONS | {"max_age": "P1D"}}
    broker.reload()
    broker.refuse(history=short)  # the file is still there
    broker.reload("--yes", retention={"old": policy | {"max_age": "P1D"}}, history=short)
    wait_until(lambda: (len(dataset(broker)), read_values(broker, "observations")) == (1, []))


@pytest.mark.slow
def test_empty_or_cut_off_file_removes_nothing(reloadable):
    broker = reloadable(triggers={"mark": MARK})
    text = f"[sparql.prefixes]\n'' = '{EX}'\n[triggers.mark]\nupdate = '{MARK['update']}'\n"
    broker.path.write_text(text + "max_depth = 50\n")
    assert broker.run_command().exit_code == 0
    for remainder in (
        "",
        "# a comment",
        text[: text.index("ark]")],
        text + "max_depth =",
        text + "max_depth = 5",
        text,
    ):
        broker.path.write_text(remainder)
        assert broker.run_command().exit_code == 1
    broker.path.unlink()
    assert broker.run_command().exit_code == 1
    assert list(broker.health()["triggers"]["of"]) == ["mark"]
    broker.path.write_text("")
    assert broker.run_command("--yes").exit_code == 0
    assert "triggers" not in broker.health()


@pytest.mark.slow
def test_history_that_is_removed_and_added_again_catches_up(reloadable, data):
    broker = reloadable(*data)
    set_value(broker, "a", 1)
    assert get_history(broker, "values").status_code == 404
    broker.reload(history={"values": VALUES | {"max_age": "P1D"}})  # a new file has nothing to delete
    set_value(broker, "a", 2)
    broker.reload()
    set_value(broker, "a", 3)
    assert get_history(broker, "values").status_code == 404
    broker.reload(history={"values": VALUES})
    set_value(broker, "a", 4)
    assert [value for _, value in read_values(broker)] == ["1", "2", "3", "4"]


@pytest.mark.slow
def test_history_that_cannot_open_changes_nothing(reloadable, data):
    broker = reloadable(*data, history={"values": VALUES})
    add_probes(broker)
    set_value(broker, "a", 1)
    before = dataset(broker)
    (data[1] / "history" / "damaged.sqlite").write_bytes(b"x" * 4096)
    edited = VALUES | {"query": "SELECT ?s ?v { ?s :reads ?v }"}
    for histories in ({"values": edited, "damaged": VALUES}, {"values": VALUES | {"key": ["s", "v"]}}):
        broker.refuse(history=histories, inference=RULES, triggers={"mark": MARK})
        assert dataset(broker) == before
    set_value(broker, "a", 2)
    assert read_values(broker) == [("a", "1"), ("a", "2")]


@pytest.mark.slow
def test_follower_fetches_the_records_of_a_history_and_counts_results(reloadable, data, shapes, tmp_path):
    leader = reloadable(*data, inference=RULES, validation=shapes)
    add_probes(leader)
    store = {"history_directory": str(tmp_path / "own")}
    follower = reloadable("--follow", leader.http, store=store)
    follower.reload(store=store, history={"values": VALUES})
    set_value(follower, "a", 1)
    follower.reload(store=store)
    set_value(follower, "a", 2)
    follower.reload(store=store, history={"values": VALUES}, validation=shapes, triggers={"mark": MARK})
    set_value(follower, "a", 3)
    wait_until_caught_up(leader, follower)
    assert [line.rpartition(",")[2] for line in get_history(follower, "values").text.split()[1:]] == ["1", "2", "3"]
    assert (follower.health()["validation"]["violations"], dataset(follower)) == (2, dataset(leader))
    assert rows(leader, "SELECT ?s { ?s :seen true }") == []


@pytest.mark.slow
def test_simultaneous_reloads_and_a_stop_end_cleanly(reloadable, data, shapes):
    broker = reloadable(*data)
    add_probes(broker)
    sections = {"inference": RULES, "validation": shapes, "history": {"values": VALUES}, "triggers": {"mark": MARK}}
    broker.write(**sections)
    with ThreadPoolExecutor(3) as pool:
        responses = list(pool.map(lambda _: post_from_this_machine(broker), range(3)))
    assert sorted(len(report["added"]) for _, report in responses) == [0, 0, 4]
    expected = dataset(broker)
    broker.write()
    broker.running.process.send_signal(signal.SIGHUP)
    broker.running.process.send_signal(signal.SIGTERM)
    assert broker.running.process.wait(30) == 0
    assert "Traceback" not in broker.running.log
    broker.running.stop()
    broker.write(**sections)
    broker.start()
    assert dataset(broker) == expected


def test_broker_without_authentication_refuses_browsers_and_proxies(reloadable):
    broker = reloadable()
    broker.write(triggers={"mark": MARK})
    assert HTTP.post(f"{broker.http}/reload").status_code == 403
    for headers in ({"Origin": broker.http}, {"X-Forwarded-For": "127.0.0.1"}):
        assert post_from_this_machine(broker, headers)[0] == 403
    with FaultyProxy(httpx.URL(broker.http).port, lambda: None) as proxy:  # it adds no header
        assert CliRunner().invoke(reload, ["--url", proxy.url]).exit_code == 1
    assert "triggers" not in broker.health()
    assert post_from_this_machine(broker)[0] == 200


@pytest.mark.slow
def test_owner_and_administrators_reload_and_a_reader_gets_the_new_report(tmp_path, shapes):
    path = tmp_path / "broker.toml"
    path.write_text("")
    permissions = PERMISSIONS.replace('read = ["http://localhost/g"]', 'read = ["default", "http://localhost/g"]')
    with SecuredBroker(tmp_path, permissions=permissions, config=path) as secured:
        secured.update(f"INSERT DATA {{ GRAPH <http://localhost/g> {{ <{EX}a> a <{EX}Sensor> }} }}")
        path.write_text(f"[validation]\nshapes = {shapes['shapes']}\ngraphs = ['http://localhost/g']\n")
        reader, url = secured.headers("some"), ["--url", secured.running.http]
        for options, status in (
            (url, 1),
            ([*url, "--token", secured.token("all")], 1),
            (["--data", str(secured.security_directory)], 0),
            ([*url, "--token", secured.token("admin")], 0),
        ):
            assert CliRunner().invoke(reload, options).exit_code == status
            query = {"query": "ASK { GRAPH ?report { ?result <http://www.w3.org/ns/shacl#focusNode> ?node } }"}
            assert secured.http.get("/query", params=query, headers=reader).json()["boolean"] == (status == 0)


@pytest.mark.slow
def test_reload_names_changed_permissions_and_certificate_until_they_are_applied(tmp_path):
    with SecuredBroker(tmp_path) as secured:

        def list_changed(*options):
            result = CliRunner().invoke(reload, ["--data", str(secured.security_directory), *options])
            assert result.exit_code == 0, result.output
            return [name for name in ("security.permissions", "tls.certificate") if name in result.stdout]

        assert list_changed() == []
        secured.permissions.write_text(f'{PERMISSIONS}[clients.new]\nscopes = ["query"]\n')
        assert list_changed("--dry-run") == list_changed() == ["security.permissions"]
        assert list_changed() == []
        secured.authority.certify()
        assert list_changed() == ["tls.certificate"]


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_brokers_on_kafka_reload_in_turn_and_the_replica_takes_over(reloadable, kafka, shapes, tmp_path):
    def start(name):
        journal = ["--set", f"journal.kafka={kafka.address}", "--set", f"journal.topic={topic}"]
        return reloadable(*journal, "--set", f"store.history_directory={tmp_path / name}")

    def is_writer(broker):
        return broker.health()["following"]["leader"] == broker.http

    topic = f"reloaded-{time.time_ns()}"
    writer = start("a")
    wait_until(lambda: is_writer(writer), 120)
    replica = start("b")
    add_probes(writer)
    wait_until(lambda: dataset(replica) == dataset(writer))
    sections = {"inference": RULES, "validation": shapes, "history": {"values": VALUES}, "triggers": {"mark": MARK}}
    for broker in (replica, writer):
        broker.refuse(**sections | {"validation": shapes | {"max_results": 2}})
        broker.reload(**sections)
    set_value(writer, "a", 1)
    writer.reload(**sections | {"history": {}})
    set_value(writer, "a", 2)
    writer.reload(**sections)
    assert writer.health()["validation"]["violations"] == 2
    expected_points = get_history(writer, "values").text
    assert [line.rpartition(",")[2] for line in expected_points.split()[1:]] == ["1", "2"]
    wait_until(lambda: (dataset(replica), get_history(replica, "values").text) == (dataset(writer), expected_points))
    wait_until(lambda: replica.health()["status"] == writer.health()["status"] == "ok")
    replica.reload(**sections | {"inference": {}})
    writer.running.stop()
    wait_until(lambda: is_writer(replica) and replica.health()["validation"]["violations"] == 0, 120)
    set_value(replica, "b", 1)
    assert rows(replica, "SELECT ?s { ?s :seen true }") == [f"{EX}a", f"{EX}b"]
    assert rows(replica, "SELECT ?s { ?s a :Sensor }") == []


async def test_signal_is_not_dropped_behind_dry_runs(tmp_path):
    source = SettingsSource(tmp_path / "broker.toml", ("http.port=0", "websocket.port=0", "stream.port=0"))
    prefixes = {"sparql": {"prefixes": {"": EX}}}
    write_settings(source.path, prefixes)
    async with serve_broker(source.load(), source=source) as server:
        reloader = server.reload.__self__
        write_settings(source.path, {**prefixes, "triggers": {"mark": MARK}})
        dry_runs = asyncio.gather(*(reloader.reload(is_dry_run=True) for _ in range(2)))
        await asyncio.sleep(0)
        server.reload()
        assert [report["added"] for report in await dry_runs] == [["triggers.mark"]] * 2
        assert not (await reloader.reload(is_dry_run=True))["added"]


@pytest.mark.slow
def test_no_total_falls_when_sections_are_replaced_or_removed(reloadable, data, shapes):
    def read_totals():
        lines = (line.split() for line in HTTP.get(f"{broker.http}/metrics").text.splitlines())
        return {line[0]: float(line[1]) for line in lines if line[0].endswith("_total")}

    def build_sections(version):
        return {
            "triggers": {"mark": MARK | {"max_depth": 10 + version}},
            "retention": {f"old{version}": {"time_property": ":at", "max_age": "P1D"}},
            "history": {
                f"observations{version}": OBSERVATIONS,
                "values": VALUES | {"query": VALUES["query"] + " " * version},
            },
            "inference": RULES | {"max_triples": 100 + version},
            "validation": shapes | {"refuse": True, "max_results": 100 + version},
        }

    broker = reloadable(*data, **build_sections(0))
    set_value(broker, "a", 1)
    observe(broker, ("a", LONG_AGO, 1))
    assert HTTP.post(f"{broker.http}/update", data={"update": "INSERT DATA { :b a :Sensor }"}).is_client_error
    counts = {"trigger_runs": 1, "retention_subjects": 1, "history_points": 2, "validation_refused": 1}
    expected = {f"triplewire_{name}_total": count for name, count in counts.items()}
    wait_until(lambda: expected.items() <= read_totals().items())
    before = read_totals()
    broker.reload(**build_sections(1))
    broker.reload()
    broker.reload("--yes", **build_sections(2))
    after = read_totals()
    assert [name for name in before if after[name] < before[name]] == []
    assert expected.items() <= after.items()


async def test_new_cluster_key_needs_a_restart(tmp_path):
    key = tmp_path / "cluster.key"
    key.write_text("a" * 44)
    security = {"enabled": True, "cluster_key": str(key)}
    write_settings(tmp_path / "broker.toml", {"journal": {"kafka": "127.0.0.1:1"}, "security": security})
    source = SettingsSource(tmp_path / "broker.toml", ())
    applier = Mock(settings=check_settings(source.load_again()[0]), apply=AsyncMock())
    reloader = SettingsReloader(applier, source, ReloadableCredentials(None, lambda: True))
    async with reloader.running():
        assert (await reloader.reload())["needs_restart"] == []
        key.write_text("b" * 44)
        assert (await reloader.reload())["needs_restart"] == ["security.cluster_key"]
