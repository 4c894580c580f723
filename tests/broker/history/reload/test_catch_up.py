"""A history's points after a restart, a kill, an offline load, a backup, and a change of its settings."""

from __future__ import annotations

import shutil
import sqlite3
from contextlib import closing
from random import Random

import pytest
from support.following import PREFIX, journal, rows
from support.value_histories import (
    HTTP,
    OBSERVATIONS,
    VALUES,
    format_observations,
    get_history,
    history_arguments,
    observe,
    parse_rows,
    read_health,
    read_points,
    read_values,
    set_value,
    update,
)
from support.waiting import wait_until

from triplewire.clients import cli

RETENTION = ("--set=retention.old.time_property=http://example.org/at", "--set=retention.old.max_age=PT1H")
SHORT_JOURNAL = [f"--set=journal.{setting}" for setting in ("keep_s=0", "segment_bytes=300", "snapshot_bytes=300")]


def run_command(*arguments):
    assert cli.run(list(map(str, arguments))) == 0


def load(directory, turtle, *options):
    path = directory.with_suffix(".ttl")
    path.write_text(PREFIX + turtle)
    run_command("load", path, "--data", directory, *options)


def trim_journal(broker):
    """Make updates until the journal has deleted all records so far."""
    last_sequence = journal(broker)["last_sequence"]

    def is_trimmed():
        update(broker, "INSERT DATA { [] :filler 0 }")
        return journal(broker)["first_sequence"] > last_sequence + 1

    wait_until(is_trimmed)


@pytest.mark.slow
@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_present_values_are_recorded_once_and_a_kill_loses_none(start, tmp_path, engine):
    arguments = ("--data", tmp_path, f"--set=store.engine={engine}")
    broker = start(*arguments)
    set_value(broker, "a", 0)
    broker.stop()
    broker = start(*arguments, *VALUES)
    first_points = read_points(broker)
    for value in range(1, 20):
        set_value(broker, "a", value)
    broker.kill()
    broker = start(*arguments, *VALUES)
    points = read_points(broker)
    assert points[:1] == first_points
    assert [int(value) for _, _, value in points] == list(range(20))
    broker.stop()
    assert read_points(start(*arguments, *VALUES)) == points


@pytest.mark.slow
def test_replayed_records_give_the_same_points_as_live_recording(start, tmp_path):
    rng = Random(1)
    patterns = {
        "join": "?s :p ?x . ?x :q ?v",
        "optional": "?s :p :n0 OPTIONAL { ?s :q ?v }",
        "negation": "?s :q ?v FILTER NOT EXISTS { GRAPH ?g { :n0 :p ?s } }",
        "path": "?s :p+ ?x . GRAPH :g { ?x :q ?v }",
        "expression": "?s ?p ?x FILTER(REGEX(STR(?x), '[12]$')) BIND(SHA1(STR(?x)) AS ?v)",
    }
    arguments = ["--data", tmp_path / "data"]
    for name, pattern in patterns.items():
        arguments += history_arguments(name, f"SELECT ?s ?v {{ {pattern} }}")

    def draw_quad():
        statement = rng.choice([f":p :n{rng.randrange(4)}", f":q {rng.randrange(3)}"])
        return rng.choice(["%s .", "%s .", "GRAPH :g { %s }"]) % f":n{rng.randrange(4)} {statement}"

    def make_updates(count):
        for _ in range(count):
            deleted, inserted = (" ".join(draw_quad() for _ in range(3)) for _ in range(2))
            update(broker, f"DELETE DATA {{ {deleted} }} ; INSERT DATA {{ {inserted} }}")

    broker = start(*arguments)
    make_updates(10)
    broker.stop()
    shutil.copytree(tmp_path / "data/history", tmp_path / "early")
    broker = start(*arguments)
    make_updates(60)
    live_points = {name: read_points(broker, name) for name in patterns}
    assert min(map(len, live_points.values())) > 3
    broker.stop()
    shutil.copytree(tmp_path / "early", tmp_path / "data/history", dirs_exist_ok=True)
    broker = start(*arguments)
    assert {name: read_points(broker, name) for name in patterns} == live_points


@pytest.mark.slow
@pytest.mark.parametrize("has_run_before", [False, True])
def test_offline_loads_are_recorded_before_retention_deletes_them(start, tmp_path, has_run_before):
    data = tmp_path / "data"
    arguments = ("--data", data, *OBSERVATIONS, *RETENTION)
    if has_run_before:
        start(*arguments).stop()
    observations = [("a", f"2012-01-0{day}T00:00:00Z", str(day)) for day in range(1, 6)]
    for parts in ([observations[:2], observations[2:3]], [observations[3:]]):
        for part in parts:
            load(data, format_observations(*part))
        broker = start(*arguments)
        wait_until(lambda broker=broker: not rows(broker, "SELECT * { ?s ?p ?o }"))
        broker.kill()
    assert read_points(start(*arguments), "observations") == observations


def test_expired_observations_of_updates_and_the_graph_store_stay_in_the_history(start, tmp_path):
    broker = start("--data", tmp_path, *OBSERVATIONS, *RETENTION)
    observations = [("a", "2012-01-01T00:00:00Z", "1"), ("b", "2012-01-01T00:00:00Z", "2")]
    observe(broker, observations[0])
    turtle = PREFIX + format_observations(observations[1])
    HTTP.post(f"{broker.http}/rdf-graph-store?default", content=turtle, headers={"Content-Type": "text/turtle"})
    wait_until(lambda: not rows(broker, "SELECT * { ?s ?p ?o }"))
    assert read_points(broker, "observations") == observations


@pytest.mark.slow
def test_period_whose_records_are_deleted_is_reported_as_missing(start, tmp_path):
    broker = start("--data", tmp_path, *VALUES)
    update(broker, "INSERT DATA { :same :value 1 . :changed :value 1 . :removed :value 1 }")
    ((_, first_time, _), *_) = read_points(broker)
    broker.stop()
    broker = start("--data", tmp_path, *SHORT_JOURNAL)
    set_value(broker, "changed", 2)
    set_value(broker, "changed", 3)
    update(broker, "DELETE DATA { :removed :value 1 }")
    trim_journal(broker)
    broker.stop()
    broker = start("--data", tmp_path, *VALUES)
    response = get_history(broker, "values")
    values = [(key, value) for key, _, value in parse_rows(response)]
    assert values == [("changed", "1"), ("changed", "3"), ("removed", "1"), ("removed", ""), ("same", "1")]
    missing_from, missing_to = response.headers["Triplewire-Missing"].split("/")
    assert missing_from == first_time
    assert HTTP.get(f"{broker.http}/health").json()["history"]["of"]["values"]["recovered"]
    assert HTTP.get(f"{broker.http}/history").json()["histories"][0]["missing"] == [
        {"from": missing_from, "to": missing_to}
    ]
    assert read_points(broker, to=missing_from) == []
    update(broker, "DELETE DATA { :same :value 1 }")
    assert read_values(broker, from_=missing_to) == [("changed", "3"), ("removed", ""), ("same", "")]


@pytest.mark.slow
def test_backup_has_exactly_the_points_of_its_dataset(start, tmp_path):
    data = tmp_path / "data"
    broker = start("--data", data, *VALUES, *SHORT_JOURNAL)
    set_value(broker, "a", 0)
    trim_journal(broker)
    with closing(sqlite3.connect(data / "history/values.sqlite", timeout=30)) as lock:
        lock.execute("BEGIN IMMEDIATE")  # the file stays behind, and the journal must keep what it lacks
        snapshot_count = journal(broker)["snapshots"]
        values = [0]
        while journal(broker)["snapshots"] < snapshot_count + 3:
            values.append(len(values))
            set_value(broker, "a", values[-1])
        run_command("backup", "--without-secrets", "--data", data, tmp_path / "backup")
    set_value(broker, "a", -1)
    restored = start("--data", tmp_path / "backup", *VALUES)
    assert [int(value) for _, value in read_values(restored)] == values
    wait_until(lambda: read_health(broker)["status"] == "ok")
    assert read_points(broker)[:-1] == read_points(restored)


@pytest.mark.slow
def test_history_continues_with_a_dataset_that_was_restored_to_an_earlier_time(start, tmp_path):
    broker = start("--data", tmp_path / "data", *VALUES)
    set_value(broker, "a", 1)
    set_value(broker, "a", 2)
    broker.stop()
    run_command("journal", "export", tmp_path / "data", tmp_path / "before.nq", "--at", 1)
    run_command("load", tmp_path / "before.nq", "--data", tmp_path / "earlier")
    shutil.copytree(tmp_path / "data/history", tmp_path / "earlier/history")
    broker = start("--data", tmp_path / "earlier", *VALUES)
    set_value(broker, "a", 3)
    assert [value for _, value in read_values(broker)] == ["1", "2", "1", "3"]


@pytest.mark.slow
def test_changed_query_keeps_the_points_but_another_number_of_key_columns_is_refused(start, tmp_path):
    broker = start("--data", tmp_path, *VALUES)
    update(broker, "INSERT DATA { :a :value 1 . :b :value 2 ; :level 2 . :c :level 3 }")
    broker.stop()
    broker = start("--data", tmp_path, *history_arguments("values", "SELECT * { ?s :level ?v }"))
    assert read_values(broker) == [("a", "1"), ("a", ""), ("b", "2"), ("c", "3")]
    assert "history values" in broker.log
    broker.stop()
    with pytest.raises(RuntimeError, match=r"history\.values\.key"):
        start("--data", tmp_path, *history_arguments("values", "SELECT * { ?s ?p ?v }", key="s,p"))


@pytest.mark.slow
def test_query_that_cannot_be_evaluated_stops_the_start_and_changes_nothing(start, tmp_path):
    broker = start("--data", tmp_path, *VALUES)
    set_value(broker, "a", 1)
    set_value(broker, "a", 2)
    broker.kill()
    with pytest.raises(RuntimeError, match=r"history\.values\.query"):
        start("--data", tmp_path, *history_arguments("values", "SELECT * { ?s :value ?x BIND(:unknown(?x) AS ?v) }"))
    assert read_values(start("--data", tmp_path, *VALUES)) == [("a", "1"), ("a", "2")]


@pytest.mark.slow
@pytest.mark.parametrize("statement", ["PRAGMA user_version = 3", "PRAGMA application_id = 1", "DROP TABLE state"])
def test_file_in_an_unknown_format_stops_the_start(start, tmp_path, statement):
    start("--data", tmp_path, *VALUES).stop()
    with closing(sqlite3.connect(tmp_path / "history/values.sqlite")) as connection:
        connection.execute(statement)
    with pytest.raises(RuntimeError, match=r"values\.sqlite") as raised:
        start("--data", tmp_path, *VALUES)
    assert "Traceback" not in str(raised.value)
