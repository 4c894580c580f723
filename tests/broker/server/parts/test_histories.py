"""Mistakes in the settings of a history, at a reload and at a start, and the broker's service during a preparation."""

from __future__ import annotations

import asyncio
import threading
from types import SimpleNamespace

import pytest
from support.following import journal, rows
from support.reloading import write_settings
from support.value_histories import EX, get_history, observe, parse_rows, read_health, read_values, set_value, update
from support.waiting import wait_until

from triplewire.broker.errors import StoreError
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.record.tracker import PointTracker
from triplewire.broker.server.app import serve_broker
from triplewire.broker.server.settings.source import SettingsSource

pytestmark = pytest.mark.slow

OBSERVATIONS = {"query": "SELECT * { ?o :of ?s ; :result ?v ; :at ?t }", "key": "s", "value": "v", "time": "t"}
SHORT_JOURNAL = [f"--set=journal.{setting}" for setting in ("keep_s=0", "segment_bytes=300", "snapshot_bytes=300")]


def values(pattern="?s :value ?v"):
    return {"values": {"query": f"SELECT ?s ?v {{ {pattern} }}", "key": "s", "value": "v"}}


def restart(broker, **sections):
    broker.running.kill()
    broker.write(**sections)
    broker.start()


@pytest.fixture
def data(tmp_path):
    return "--data", tmp_path / "data"


def test_cross_product_needs_a_confirmation_also_after_a_restart(reloadable, data):
    broker = reloadable(*data, history=values())
    update(broker, "INSERT DATA { :a :value 1 . :b :value 2 }")
    typo = values("?s :value ?x . ?other :value ?v")
    assert "--yes" in broker.refuse(history=typo)
    assert "--yes" in broker.run_command("--dry-run").output
    restart(broker, history=typo)
    assert "--yes" in broker.health()["problems"]["settings"]["reason"]
    set_value(broker, "a", 3)
    broker.reload(history=values())
    assert (read_values(broker), broker.health()["status"]) == ([("a", "1"), ("a", "3"), ("b", "2")], "ok")
    broker.reload("--yes", history=typo)
    confirmed_values = read_values(broker)
    restart(broker, history=typo)
    assert (read_values(broker), broker.health()["status"]) == (confirmed_values, "ok")


def test_query_with_too_many_rows_or_too_much_work_is_refused(reloadable, data):
    broker = reloadable(*data)
    update(broker, f"INSERT DATA {{ {' '.join(f':s{number} :in :hall .' for number in range(200))} }}")
    assert "--yes" in broker.refuse(history=values("?s :in ?room . ?v :in ?room"))
    limits = {"query_s": 0.2}
    restart(broker, limits=limits)
    endless = values(
        "?s :in ?r . ?v :in ?r . ?x :in ?r . ?y :in ?r FILTER(CONCAT(STR(?s), STR(?v), STR(?x)) = STR(?y))"
    )
    assert "limits.query_s" in broker.refuse("--yes", history=endless, limits=limits)


@pytest.mark.parametrize("way", ["reload", "restart", "follower"])
def test_query_without_rows_gets_a_warning_and_its_correction_recovers_the_points(reloadable, data, tmp_path, way):
    broker = reloadable(*data, history={} if way == "follower" else values())
    if way == "follower":
        broker = reloadable("--follow", broker.http, f"--set=store.history_directory={tmp_path}/own", history=values())
    update(broker, "INSERT DATA { :a :value 0 . :quiet :value 0 }")
    (warning,) = broker.reload(history=values("?s :valeu ?v"))["warnings"]
    assert "history.values.query" in warning
    for value in range(1, 4):
        set_value(broker, "a", value)
    if way == "restart":
        read_values(broker)
        restart(broker, history=values())
    else:
        assert broker.reload(history=values())["warnings"] == []
    assert read_values(broker) == [("a", "0"), ("a", "1"), ("a", "2"), ("a", "3"), ("quiet", "0")]


def test_correction_marks_the_period_that_the_journal_has_lost(reloadable, data):
    broker = reloadable(*data, *SHORT_JOURNAL, history=values())
    set_value(broker, "a", 0)
    broker.reload(history=values("?s :valeu ?v"))
    for value in range(1, 10):
        set_value(broker, "a", value)
    broker.running.stop()  # which saves the history's position
    broker.start()
    wait_until(lambda: (update(broker, "INSERT DATA { [] :filler 0 }"), journal(broker)["first_sequence"] > 3)[1])
    broker.reload(history=values())
    response = get_history(broker, "values")
    assert "Triplewire-Missing" in response.headers
    assert parse_rows(response)[-1][2] == "9"


def test_reload_that_fails_after_the_histories_puts_them_back(reloadable, data):
    histories = values() | {"removed": values()["values"]}
    broker = reloadable(*data, history=histories)
    update(broker, "INSERT DATA { :reads rdfs:domain :Sensor . :a :value 1 ; :reads 7 . :b :reads 8 }")
    edited = values("?s :reads ?v") | {"added": OBSERVATIONS}
    assert "max_triples" in broker.refuse(history=edited, inference={"rules": ["rdfs-plus"], "max_triples": 1})
    set_value(broker, "a", 2)
    assert read_values(broker) == read_values(broker, "removed") == [("a", "1"), ("a", "2")]
    assert get_history(broker, "added").status_code == 404


def test_start_holds_a_shorter_age_until_it_is_confirmed(reloadable, data):
    def history(max_age):
        return {"observations": OBSERVATIONS | {"max_age": max_age}}

    broker = reloadable(*data, history=history("P36500D"))
    observe(broker, ("a", "2020-01-01T00:00:00Z", 1))
    for number in range(2):
        restart(broker, history=history("P1D"))
        assert "--yes" in broker.health()["problems"]["settings"]["reason"]
        observe(broker, (f"s{number}", "2020-01-01T00:00:00Z", 1))  # a deletion would precede this commit
        assert len(read_values(broker, "observations")) == number + 2
    broker.refuse(history=history("P1D"))
    broker.reload("--yes", history=history("P1D"))
    wait_until(lambda: not read_values(broker, "observations"))
    assert broker.health()["status"] == "ok"
    restart(broker, history=history("P1D"))
    assert broker.health()["status"] == "ok"


@pytest.fixture
def source(tmp_path):
    ports = ("http.port=0", "websocket.port=0", "stream.port=0")
    source = SettingsSource(tmp_path / "broker.toml", (*ports, f"store.data={tmp_path / 'data'}"))
    write_histories(source, {})
    return source


def write_histories(source, histories):
    write_settings(source.path, {"sparql": {"prefixes": {"": EX}}, "history": histories})


async def test_updates_and_queries_are_answered_while_a_history_is_prepared(source, monkeypatch):
    is_scanning, may_continue = threading.Event(), threading.Event()
    scan = PointTracker.scan_present_rows

    def scan_slowly(*arguments, **options):
        is_scanning.set()
        assert may_continue.wait(60)
        return scan(*arguments, **options)

    def use_broker():
        assert is_scanning.wait(60)
        try:
            set_value(broker, "a", 2)
            assert rows(broker, "SELECT ?v { :a :value ?v }") == ["2"]
            readers = read_health(broker)["readers"]  # the process that has counted the rows is still of use
            assert (readers["forks"], readers["deaths"]) == (1, 0)
        finally:
            may_continue.set()

    monkeypatch.setattr(PointTracker, "scan_present_rows", scan_slowly)
    async with serve_broker(source.load(), source=source) as server:
        broker = SimpleNamespace(http=f"http://{server.addresses.http}")
        await asyncio.to_thread(set_value, broker, "a", 1)
        write_histories(source, values())
        report, _ = await asyncio.gather(server.reload.__self__.reload(), asyncio.to_thread(use_broker))
        assert (report["errors"], await asyncio.to_thread(read_values, broker)) == ([], [("a", "1"), ("a", "2")])


async def test_stop_ends_a_preparation_and_leaves_no_file(source, monkeypatch, tmp_path):
    is_scanning = threading.Event()

    def scan_endlessly(_snapshot, _query, take_rows):
        is_scanning.set()
        wait_until(lambda: take_rows([]))

    monkeypatch.setattr("triplewire.broker.history.reload.preparation.scan_snapshot", scan_endlessly)
    async with serve_broker(source.load(), source=source) as server:
        write_histories(source, values())
        reload = asyncio.create_task(server.reload.__self__.reload())
        assert await asyncio.to_thread(is_scanning.wait, 60)
    assert "stopping" in (await reload)["errors"][0]
    assert not list(tmp_path.glob("data/history/values*"))


async def test_switch_that_the_disk_interrupts_continues_without_doubling_points(source, monkeypatch):
    append, failures = HistoryFile.append, [StoreError("the disk is full")]

    def fail_first_reconciliation(file, changes, *arguments, **options):
        if failures and any(change.present_rows for change in changes):
            raise failures.pop()
        return append(file, changes, *arguments, **options)

    write_histories(source, values("?s :valeu ?v"))
    async with serve_broker(source.load(), source=source) as server:
        broker = SimpleNamespace(http=f"http://{server.addresses.http}")
        for value in (1, 2):
            await asyncio.to_thread(set_value, broker, "a", value)
        monkeypatch.setattr(HistoryFile, "append", fail_first_reconciliation)
        write_histories(source, values())
        await server.reload.__self__.reload()
        await asyncio.to_thread(wait_until, lambda: "Triplewire-Missing" not in get_history(broker, "values").headers)
        assert (failures, await asyncio.to_thread(read_values, broker)) == ([], [("a", "1"), ("a", "2")])
