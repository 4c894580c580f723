"""Imports Seattle's weather in every way into a broker that has a history and keeps observations for an hour."""

import csv
import shutil
from contextlib import contextmanager
from datetime import datetime
from itertools import islice
from zoneinfo import ZoneInfo

import pytest
from support.histories import ROOT
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.clients import ClientSettings, SparqlClient, cli
from triplewire.clients.historic import load_quads, map_to_quads, read_points
from triplewire.clients.historic.loading.loading import load_into_broker, open_part_files
from triplewire.clients.historic.mapping_run import MappingRunSettings, run_mapping
from triplewire.clients.historic.mappings import read_mapping

pytestmark = [pytest.mark.usefixtures("commands_share_session"), pytest.mark.timeout(600)]

EXAMPLE = ROOT / "conf" / "historic"
MAPPING = EXAMPLE / "seattle-weather.toml"
ALL_DAYS = 1461
SAMPLE_DAYS = 250  # enough quads for more than one journal record of an offline load
PROPERTY_BY_COLUMN = {
    "precipitation": "precipitation",
    "temp_max": "maximumTemperature",
    "temp_min": "minimumTemperature",
    "wind": "windSpeed",
    "weather": "weather",
}
# The second history joins each observation with its result, which the import sends much later.
SETTINGS = '''
[history.readings]
query = """PREFIX sosa: <http://www.w3.org/ns/sosa/>
SELECT * { ?o sosa:madeBySensor ?sensor ; sosa:observedProperty ?property ;
              sosa:resultTime ?time ; sosa:hasSimpleResult ?value }"""
key = ["sensor", "property"]
value = "value"
time = "time"

[history.quantities]
query = """PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX qudt: <http://qudt.org/schema/qudt/>
SELECT * { ?o sosa:observedProperty ?property ; sosa:resultTime ?time ; sosa:hasResult [ qudt:numericValue ?value ] }"""
key = "property"
value = "value"
time = "time"

[retention.observations]
time_property = "http://www.w3.org/ns/sosa/resultTime"
max_age = "PT1H"
'''
HAS_OBSERVATIONS = "ASK { ?o <http://www.w3.org/ns/sosa/resultTime> ?time }"
MAX_TRIPLES_WITHOUT_TIME = 50  # the descriptions of the sensor, the place and the properties


def read_expected_points(days):
    """Read the property, time and value of each reading directly from the CSV file."""
    with (EXAMPLE / "seattle-weather.csv").open() as file:
        return sorted(
            (
                f"https://example.org/vocabulary#{name}",
                datetime.strptime(row["date"], "%Y/%m/%d").replace(tzinfo=ZoneInfo("America/Los_Angeles")),
                row[column] if column == "weather" else float(row[column]),
            )
            for row in islice(csv.DictReader(file), days)
            for column, name in PROPERTY_BY_COLUMN.items()
        )


def read_recorded_points(client, name, column):
    rows = client.points(name)
    return sorted(
        (row[column], row.time, row.value if isinstance(row.value, str) else float(row.value)) for row in rows
    )


@contextmanager
def run_broker(folder, *arguments):
    """Start a broker on the folder's data directory, and kill it at the end. A start ends retention's pause."""
    (folder / "broker.toml").write_text(SETTINGS)
    broker = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", *arguments, memory=False)
    try:
        with SparqlClient(broker.http, settings=ClientSettings(urgency=6)) as client:
            yield broker.http, client
    finally:
        broker.kill()


def assert_all_readings_are_only_in_the_history(client, days=SAMPLE_DAYS):
    wait_until(lambda: not client.ask(HAS_OBSERVATIONS), timeout_s=120)
    expected = read_expected_points(days)

    assert read_recorded_points(client, "readings", "key_property") == expected
    assert read_recorded_points(client, "quantities", "key") == [p for p in expected if not isinstance(p[2], str)]
    assert client.rows("SELECT (COUNT(*) AS ?n) { ?s ?p ?o }")[0].n <= MAX_TRIPLES_WITHOUT_TIME


@pytest.fixture(scope="module")
def sample_mapping(tmp_path_factory):
    """A copy of the mapping, beside a file with only the first days."""
    folder = tmp_path_factory.mktemp("seattle")
    lines = (EXAMPLE / "seattle-weather.csv").read_text().splitlines(keepends=True)
    (folder / "seattle-weather.csv").write_text("".join(lines[: 1 + SAMPLE_DAYS]))
    return shutil.copy(MAPPING, folder / MAPPING.name)


@pytest.fixture(scope="module")
def mapped_parts(spark, sample_mapping):
    folder = sample_mapping.parent / "parts"
    run_mapping(spark, read_mapping(sample_mapping, "http://localhost/"), {}, str(folder), MappingRunSettings())
    return folder


@pytest.fixture
def parts(mapped_parts, tmp_path):
    """A copy of the parts, because a load keeps its progress beside them."""
    return str(shutil.copytree(mapped_parts, tmp_path / "parts"))


def test_import_into_a_running_broker_gives_7305_points_and_a_small_dataset(spark, tmp_path):
    with run_broker(tmp_path) as (url, client):
        assert cli.run(["import", "--mapping", str(MAPPING), "--url", url]) == 0

        assert_all_readings_are_only_in_the_history(client, ALL_DAYS)
        frame = read_points(spark, "readings", url)
        assert tuple(frame.selectExpr("count(*)", "count(value)", "count(text)").first()) == (7305, 5844, 1461)


def test_dataframe_that_is_loaded_just_before_a_kill_is_recorded(spark, tmp_path, sample_mapping):
    with run_broker(tmp_path) as (url, _), map_to_quads(spark, sample_mapping) as result:
        load_quads(result.quads, url)
    with run_broker(tmp_path) as (_, client):
        assert_all_readings_are_only_in_the_history(client)


def test_parts_that_are_loaded_as_plain_rdf_files_are_recorded(tmp_path, parts):
    files = [f"{parts}/{entry.name}" for entry in open_part_files(parts).manifest_entries]
    with run_broker(tmp_path) as (url, _):
        assert cli.run(["load", *files, "--url", url]) == 0
    with run_broker(tmp_path) as (_, client):
        assert_all_readings_are_only_in_the_history(client)


def test_import_that_is_resumed_after_retention_has_run_loses_nothing(tmp_path, parts):
    files = open_part_files(parts)

    def interrupt_halfway(line_count):
        if line_count > files.total_lines // 2:
            raise KeyboardInterrupt

    with run_broker(tmp_path) as (_, client), pytest.raises(KeyboardInterrupt):
        load_into_broker(files, client, "broker", on_progress=interrupt_halfway)
    with run_broker(tmp_path) as (_, client):
        wait_until(lambda: not client.ask(HAS_OBSERVATIONS), timeout_s=120)
        load_into_broker(files, client, "broker")
    with run_broker(tmp_path) as (_, client):
        assert_all_readings_are_only_in_the_history(client)


@pytest.mark.parametrize("engine", ["memory", "disk"])
def test_import_into_a_new_data_directory_is_recorded_and_repeating_it_doubles_nothing(tmp_path, parts, engine):
    for _ in range(2):
        assert cli.run(["import", "parts", parts, "--data", str(tmp_path / "data"), "--engine", engine]) == 0
        with run_broker(tmp_path, f"--set=store.engine={engine}") as (_, client):
            assert_all_readings_are_only_in_the_history(client)


@pytest.mark.parametrize("update", ["INSERT DATA {}", "INSERT DATA { <urn:s> <urn:p> 1 }"], ids=["empty", "used"])
def test_import_into_the_directory_of_a_stopped_broker_is_recorded(tmp_path, parts, update):
    with run_broker(tmp_path) as (_, client):
        client.update(update)
    assert cli.run(["import", "parts", parts, "--data", str(tmp_path / "data")]) == 0
    with run_broker(tmp_path) as (_, client):
        assert_all_readings_are_only_in_the_history(client)
