"""The 22 questions derived from TPC-H have DuckDB's rows, as queries and as subscriptions, while the data changes."""

from __future__ import annotations

import csv
import json
from contextlib import closing, suppress
from datetime import date
from decimal import Decimal

import duckdb
import httpx
import pytest
from support.running import RunningBroker
from support.subscriber import AccumulatedResults, Subscriber
from support.tpch import PROLOGUE, QUESTIONS
from support.tpch.data import KEY_COLUMNS, Wholesaler, format_triples

pytestmark = pytest.mark.slow

ORDER_COUNT, ROUND_COUNT, ORDERS_PER_ROUND = 600, 3, 25
SQL_TYPES = {int: "INTEGER", str: "TEXT", date: "DATE", Decimal: "DECIMAL(15, 2)"}
# A table, and the column in which some of its rows take the value of another row.
EDITS = [
    ("customer", "c_acctbal"),
    ("customer", "c_nationkey"),
    ("supplier", "s_nationkey"),
    ("part", "p_size"),
    ("partsupp", "ps_availqty"),
    ("partsupp", "ps_supplycost"),
]


def ask_duckdb(tables, folder):
    """Return the rows of each question."""
    with closing(duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})) as database:
        for name, rows in tables.items():
            path = folder / f"{name}.csv"
            with path.open("w", newline="") as file:
                csv.writer(file).writerows(row.values() for row in rows)
            columns = ", ".join(f"{column} {SQL_TYPES[type(value)]}" for column, value in rows[0].items())
            database.execute(f"CREATE TABLE {name} ({columns}); COPY {name} FROM '{path}' (HEADER false)")
        return {name: database.execute(question.sql).fetchall() for name, question in QUESTIONS.items()}


def assert_same_rows(name, variables, bindings, expected_rows):
    """Compare rows in any order. DuckDB computes averages and quotients as doubles."""

    def convert(value):
        with suppress(ValueError):
            return float(str(value))
        return str(value)

    def approximate(value):
        return pytest.approx(value, rel=1e-12) if isinstance(value, float) else value

    rows = sorted([convert(row[variable]["value"]) for variable in variables] for row in bindings)
    expected = sorted(list(map(convert, row)) for row in expected_rows)
    assert expected, f"{name} has no rows, which proves nothing"
    assert rows == [list(map(approximate, row)) for row in expected], name


def change_data(wholesaler, round_number):
    """Add and remove orders, edit the other tables, and yield an update for each change."""
    tables = wholesaler.tables
    for _ in range(ORDERS_PER_ROUND):
        new_order, old_key = wholesaler.draw_order(), tables["orders"][0]["o_orderkey"]
        old_order = {name: [row for row in tables[name] if row[KEY_COLUMNS[name][0]] == old_key] for name in new_order}
        for name in new_order:
            tables[name] = tables[name][len(old_order[name]) :] + new_order[name]
        yield f"INSERT DATA {{ {''.join(format_triples(new_order))} }}"
        yield f"DELETE DATA {{ {''.join(format_triples(old_order))} }}"
    for name, column in EDITS:
        for position in range(round_number, len(tables[name]), len(tables[name]) // 3):
            row = tables[name][position]
            old = set(format_triples({name: [row]}))
            row[column] = tables[name][position - 7][column]
            new = set(format_triples({name: [row]}))
            yield f"DELETE DATA {{ {''.join(old - new)} }} ; INSERT DATA {{ {''.join(new - old)} }}"


@pytest.fixture
def broker():
    # Without reader processes, no subscription moves to the background, however busy the machine is.
    running = RunningBroker.start("--set=scheduler.reader_isolation=thread")
    yield running
    assert running.stop() == 0


def test_queries_and_incremental_subscriptions_have_the_rows_of_duckdb(broker, tmp_path):
    wholesaler = Wholesaler(ORDER_COUNT, bias=0.9)
    results = {name: AccumulatedResults() for name in QUESTIONS}
    changed_names = set()
    with httpx.Client(base_url=broker.http) as http, Subscriber(broker.ws, max_queue=None) as subscriber:
        document = PROLOGUE + "".join(format_triples(wholesaler.tables))
        http.post("/rdf-graph-store?default", content=document, headers={"Content-Type": "text/turtle"})
        for name, question in QUESTIONS.items():
            notification = subscriber.subscribe(question.sparql, alias=name)
            assert "warning" not in notification
            results[name].hear(notification)

        for round_number in range(ROUND_COUNT):
            for update in change_data(wholesaler, round_number):
                http.post("/update", data={"update": PROLOGUE + update}).raise_for_status()
            for message in subscriber.all_so_far():
                changed_names.add(name := message["notification"]["alias"])
                results[name].hear(message["notification"])
            for name, rows in ask_duckdb(wholesaler.tables, tmp_path).items():
                response = http.post("/query", data={"query": QUESTIONS[name].sparql}).raise_for_status().json()
                variables = response["head"]["vars"]
                assert_same_rows(name, variables, response["results"]["bindings"], rows)
                assert_same_rows(name, variables, map(json.loads, results[name].rows.elements()), rows)

        assert "whole" not in {
            kind["followed"] for kind in http.get("/health").json()["kinds"] if kind["subscriptions"]
        }
    assert changed_names == set(QUESTIONS)
