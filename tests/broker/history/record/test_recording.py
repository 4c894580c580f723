"""Rows that compete for a point, and the reconciliation of a history with the dataset."""

from __future__ import annotations

import random
import shutil
from contextlib import closing

import pytest
from support.examples import slow_after
from support.value_histories import (
    EX,
    OBSERVATIONS,
    VALUES,
    edit,
    get_history,
    history_arguments,
    observe,
    parse_rows,
    read_health,
    read_values,
    set_value,
    update,
)

from triplewire.broker.history.points import MAX_TIME_US, Position
from triplewire.broker.history.record.change import Change
from triplewire.broker.history.record.file import HistoryFile
from triplewire.broker.history.storage.point_reader import PointReader
from triplewire.broker.history.storage.schema import connect_for_reading
from triplewire.clients import cli

TIME = "2020-01-01T00:00:00Z"
AT = f':at "{TIME}"^^<http://www.w3.org/2001/XMLSchema#dateTime>'


@pytest.mark.parametrize("seed", slow_after(1, range(3)))
def test_newest_point_always_has_the_value_of_one_of_the_rows(tmp_path, seed):
    rng, rows = random.Random(seed), []
    with closing(HistoryFile(tmp_path / "a.sqlite", lambda: 10**9)) as file:
        file.adopt_columns(1, has_time=False)
        for step in range(1, 150):
            removed = [rows.pop(rng.randrange(len(rows))) for _ in range(rng.randint(0, min(2, len(rows))))]
            added = [rng.randrange(4) for _ in range(rng.choice([0, 0, 1, 1, 2]) if step > 1 else 1)]
            rows += added
            points = ([("<urn:a>", None, (2, number, None)) for number in side] for side in (added, removed))
            file.append([Change(step, *points)], Position(step, step), may_defer=True)
            with closing(connect_for_reading(file.path)) as connection:
                point = PointReader(connection, file.start_reading(connection).buffer.by_series).find_last(
                    1, MAX_TIME_US
                )
            assert point[2] in (added[-1:] or rows or [None])


@pytest.mark.slow
def test_deleting_a_second_value_restores_the_first_but_deleting_an_observation_changes_nothing(start, tmp_path):
    arguments = ("--data", tmp_path, *VALUES, *OBSERVATIONS)
    broker = start(*arguments)
    update(broker, f"INSERT DATA {{ :a :value 20 . :o :of :a ; {AT} ; :result 20 }}")
    update(broker, "INSERT DATA { :a :value 99 . :o :result 99 }")
    broker.stop()
    broker = start(*arguments)
    update(broker, "DELETE DATA { :a :value 99 . :o :result 99 }")
    assert read_values(broker) == [("a", "20"), ("a", "99"), ("a", "20")]
    assert read_values(broker, "observations") == [("a", "20")]
    update(broker, f"INSERT DATA {{ :correction :of :a ; {AT} ; :result 21 }}")
    update(broker, "DELETE WHERE { :correction ?p ?o }")
    assert read_values(broker, "observations") == [("a", "21")]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("is_replayed", [False, True])
def test_history_agrees_with_the_dataset_after_an_update_over_the_limit(start, tmp_path, is_replayed):
    arguments = ("--data", tmp_path, "--set=limits.result_rows=2")
    broker = start(*arguments, *VALUES)
    for sensor in "abc":
        set_value(broker, sensor, 1)
    if is_replayed:
        broker.stop()
        broker = start(*arguments)
    update(broker, "CLEAR DEFAULT")
    set_value(broker, "a", 2)
    update(broker, "DELETE DATA { :a :value 2 }")
    if is_replayed:
        broker.stop()
        broker = start(*arguments, *VALUES)
    assert [row[::2] for row in parse_rows(get_history(broker, "values", last=1))] == [(key, "") for key in "abc"]
    assert ("Triplewire-Missing" in get_history(broker, "values").headers) == is_replayed
    health = read_health(broker)
    assert health["history"]["failures"] == 1
    assert list(health["problems"]) == (["history"] if is_replayed else [])


@pytest.mark.slow
def test_changed_prefix_records_the_present_values_and_revives_no_deleted_point(start, tmp_path):
    arguments = ("--data", tmp_path, *OBSERVATIONS, *history_arguments("values", "SELECT * { ?s ex:v ?v }"))
    broker = start(*arguments, "--set=sparql.prefixes.ex=urn:old:")
    update(broker, "INSERT DATA { :a <urn:old:v> 1 . :b <urn:new:v> 2 }")
    observe(broker, ("a", TIME, 1), ("b", TIME, 2))
    edit(broker, "delete", "observations", key=f"{EX}a")
    broker.stop()
    broker = start(*arguments, "--set=sparql.prefixes.ex=urn:new:")
    assert read_values(broker, last=1) == [("a", ""), ("b", "2")]
    assert read_values(broker, "observations") == [("b", "2")]


@pytest.mark.slow
def test_graphs_of_a_temporary_union_default_graph_stay_with_the_file(start, tmp_path):
    for is_union in ("false", "true", "false"):
        broker = start("--data", tmp_path, *VALUES, f"--set=sparql.union_default_graph={is_union}")
        update(broker, "INSERT DATA { GRAPH :private { [] :value 1 } }")
        broker.stop()
    with closing(HistoryFile(tmp_path / "history/values.sqlite")) as file:
        assert file.graphs is None


@pytest.mark.slow
def test_restored_dataset_replaces_the_point_of_a_wrong_update(start, tmp_path):
    broker = start("--data", tmp_path / "data", *OBSERVATIONS)
    update(broker, f"INSERT DATA {{ :o :of :a ; {AT} ; :result 20 }}")
    update(broker, "DELETE DATA { :o :result 20 } ; INSERT DATA { :o :result 0 }")
    broker.stop()
    assert cli.run(["journal", "export", str(tmp_path / "data"), str(tmp_path / "before.nq"), "--at", "1"]) == 0
    assert cli.run(["load", str(tmp_path / "before.nq"), "--data", str(tmp_path / "earlier")]) == 0
    shutil.copytree(tmp_path / "data/history", tmp_path / "earlier/history")
    assert read_values(start("--data", tmp_path / "earlier", *OBSERVATIONS), "observations") == [("a", "20")]
