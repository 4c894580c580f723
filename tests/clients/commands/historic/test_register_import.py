"""Tests of importing a register into a running broker, and of importing it again."""

from __future__ import annotations

import random

import pytest
from pyoxigraph import RdfFormat, Store
from support.examples import slow_after
from support.mapping_files import form
from support.registers import STATIONS_HEADER, STATIONS_MAPPING
from support.spark import shared_session

from triplewire.clients import SparqlClient, cli
from triplewire.clients.historic.plain.evaluation import format_quad
from triplewire.clients.historic.plain.preview import map_all_rows
from triplewire.clients.historic.register import Register

ROWS = "007,Park,59.9,10.7,18,west\n8,Pier,59.8,10.6,30,west\n9,Zoo,59.7,10.9,24,east\n"
PREFIXES = "PREFIX ex: <http://example.org/> PREFIX s: <http://example.org/sensor/> "


@pytest.fixture
def client(broker):
    with SparqlClient(broker.http) as sparql:
        sparql.update("DROP ALL")
        yield sparql


@pytest.fixture
def run_import(broker, tmp_path, monkeypatch):
    """Function that writes a register and its mapping, imports it, and returns the exit code."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))

    def run(rows, *options, mapping=STATIONS_MAPPING):
        (tmp_path / "stations.csv").write_text(STATIONS_HEADER + rows, encoding="utf-8")
        (tmp_path / "stations.toml").write_text(mapping)
        return cli.run(["import", "--mapping", str(tmp_path / "stations.toml"), "--url", broker.http, *options])

    return run


def read_quads(client):
    return {
        tuple(map(str, (row["s"], row["p"], row["o"], row.get("g"))))
        for row in client.select("SELECT * { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
    }


def test_typed_values_and_positions_work_in_queries(client, run_import):
    assert run_import(ROWS) == 0
    rows = client.rows(
        PREFIXES + "PREFIX gsp: <http://www.opengis.net/ont/geosparql#> "
        "SELECT ?id { ?s ex:id ?id ; ex:capacity ?c ; ex:area <http://example.org/area/west> ; gsp:asWKT ?point "
        "FILTER(?c < 24 && <http://www.opengis.net/def/function/geosparql/sfWithin>("
        '?point, "POLYGON((10 59, 11 59, 11 60, 10 60, 10 59))"^^gsp:wktLiteral)) }'
    )
    assert [row["id"] for row in rows] == ["007"]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("options", [(), ("--graph", "urn:stations")])
def test_second_import_replaces_the_first_and_leaves_other_facts(client, run_import, options):
    other_facts = PREFIXES + "INSERT DATA { s:9 ex:bikes 3 ; a ex:Favorite . s:10 ex:capacity 5 }"
    changed_rows = "007,Old Park,59.9,10.7,20,west\n8,Pier,,,,west\n11,New,59,10,5,east\n"
    changed_mapping = STATIONS_MAPPING.replace("Station", "Dock").replace("area = ", "district = ")
    client.update(other_facts)
    assert run_import(changed_rows, *options, mapping=changed_mapping) == 0
    expected = read_quads(client)
    client.update(f"DROP ALL ; {other_facts}")
    assert run_import(ROWS, *options) == 0
    for _ in range(2):
        assert run_import(changed_rows, *options, mapping=changed_mapping) == 0
        assert read_quads(client) == expected


def test_import_overwrites_a_value_that_a_client_wrote(client, run_import):
    client.update(PREFIXES + 'INSERT DATA { s:8 ex:capacity "30" }')
    assert run_import(ROWS) == 0
    assert [row["c"] for row in client.rows(PREFIXES + "SELECT ?c { s:8 ex:capacity ?c }")] == [30]


@pytest.mark.parametrize(
    ("rows", "mapping"),
    [
        pytest.param(ROWS.replace("30", "thirty"), STATIONS_MAPPING, id="invalid value"),
        pytest.param(f"{ROWS}8,Pier,59.8,10.6,31,west\n", STATIONS_MAPPING, id="repeated ID"),
        pytest.param(ROWS.splitlines()[0], STATIONS_MAPPING, id="most things missing"),
        pytest.param(ROWS, STATIONS_MAPPING.replace("register/stations", "register/rooms"), id="other register"),
    ],
)
def test_doubtful_file_changes_nothing(client, run_import, rows, mapping):
    assert run_import(ROWS) == 0
    before = read_quads(client)
    assert run_import(rows, mapping=mapping) == 1
    assert read_quads(client) == before


def test_register_with_other_properties_can_describe_the_same_things(client, run_import):
    assert run_import(ROWS) == 0
    before = read_quads(client)
    mapping = STATIONS_MAPPING.partition("type =")[0].replace("r/stations", "r/notes") + 'comment = "name"'
    assert run_import(ROWS, mapping=mapping) == 0
    assert read_quads(client) > before
    assert run_import("", "--force", mapping=mapping) == 0
    assert read_quads(client) == before


@pytest.mark.slow
def test_register_that_needs_several_updates_is_replaced(client, run_import):
    for count in (3000, 2900):
        assert run_import("".join(f"{number:040},n,1,2,{count},a\n" for number in range(count))) == 0
    rows = client.rows(PREFIXES + "SELECT ?c (COUNT(*) AS ?n) { ?s ex:capacity ?c } GROUP BY ?c")
    assert [(row["c"], row["n"]) for row in rows] == [(2900, 2900)]


@pytest.mark.usefixtures("client")
def test_property_without_any_value_is_reported(run_import, capsys):
    assert run_import("007,Park,59.9,10.7,,west\n") == 0
    assert "capacity" in capsys.readouterr().err


def test_data_directory_is_refused(run_import, tmp_path):
    assert run_import(ROWS, "--data", str(tmp_path / "data")) == 2
    assert not (tmp_path / "data").exists()


@pytest.mark.slow
def test_import_through_spark_replaces_the_register(client, run_import, tmp_path, tmp_path_factory, monkeypatch):
    spark = shared_session(tmp_path_factory)
    monkeypatch.setattr("triplewire.clients.historic.spark.session.spark_session", lambda *_, **__: spark)
    assert run_import(ROWS) == 0
    expected = read_quads(client)
    assert run_import(ROWS.replace("18", "19") + "10,Gone,1,2,3,west\n") == 0
    assert run_import(ROWS, "--report", str(tmp_path / "report.json")) == 0
    assert (tmp_path / "report.json").exists()
    assert read_quads(client) == expected


@pytest.mark.parametrize("seed", slow_after(1, range(5)))
def test_batched_and_interrupted_updates_end_with_the_triples_of_the_last_file(tmp_path, seed):
    generator = random.Random(seed)
    store = Store()
    for is_interrupted in (False, True, True, False):
        rows = [f"{id_},n,1,2,{generator.choice(['', 1, 2])},a\n" for id_ in generator.sample(range(9), 6)]
        (tmp_path / "stations.csv").write_text(STATIONS_HEADER + "".join(rows))
        mapping = form(tmp_path, STATIONS_MAPPING.replace("capacity = ", f"p{generator.randrange(3)} = "))
        quads = map_all_rows(mapping).quads
        updates = list(Register.from_quads(mapping, quads).build_updates(max_chars=600))
        for update in updates[: generator.randrange(1, len(updates))] if is_interrupted else updates:
            store.update(update)
    expected = Store()
    expected.load("\n".join(map(format_quad, quads)), RdfFormat.N_TRIPLES)
    assert set(store) == set(expected)
