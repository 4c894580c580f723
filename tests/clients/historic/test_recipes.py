"""Runs the recipes of the manual's page on Spark."""

from __future__ import annotations

from contextlib import contextmanager

import pytest
from support.edited_histories import list_values, run_editable_broker
from support.histories import find_documented_block
from support.value_histories import EX, update
from support.waiting import wait_until

from triplewire.clients import SparqlClient


def observe(broker, sensor):
    update(
        broker,
        f"""PREFIX sosa: <http://www.w3.org/ns/sosa/> INSERT DATA {{
          [] sosa:madeBySensor :{sensor} ; sosa:hasSimpleResult 1.5 ;
             sosa:resultTime "2020-01-01T00:00:00Z"^^<http://www.w3.org/2001/XMLSchema#dateTime> }}""",
    )


@pytest.fixture
def broker(tmp_path):
    with run_editable_broker(tmp_path / "data") as broker:
        observe(broker, "a")
        yield broker


@pytest.fixture
def run_recipe(spark, broker, tmp_path):
    @contextmanager
    def run(first_import, **variables):
        code = find_documented_block(f"from triplewire.clients.{first_import}")
        for folder in ("checkpoints", "lake"):
            code = code.replace(f'"{folder}/', f'"{tmp_path}/{folder}/')
        variables |= {"spark": spark, "url": broker.http}
        try:
            exec(code, variables)
            yield variables
        finally:
            for stream in spark.streams.active:
                stream.stop()

    return run


def test_streaming_sink_stores_each_batch(spark, broker, tmp_path, run_recipe):
    (tmp_path / "in").mkdir()
    for hour in (1, 2):
        (tmp_path / "in" / f"{hour}.csv").write_text(f"urn:s,2020-01-01T0{hour}:00:00Z,{hour}.5\n")
    reader = spark.readStream.option("maxFilesPerTrigger", 1)
    readings = reader.csv(str(tmp_path / "in"), "key string, time timestamp, value double")
    with run_recipe("historic import write_points", readings=readings) as variables:
        variables["stream"].processAllAvailable()
    with SparqlClient(broker.http) as client:
        assert list_values(client, "urn:s") == [1.5, 2.5]


@pytest.mark.filterwarnings("ignore:.*pandas:FutureWarning")  # PySpark warns about pandas 3.
def test_query_results_keep_their_types(run_recipe):
    with run_recipe("notebook import query") as variables:
        (row,) = variables["results"].selectExpr("sensor", "unix_seconds(time)", "value").collect()
    assert tuple(row) == (f"{EX}a", 1577836800, 1.5)


def test_journal_stream_resumes_without_duplicates(spark, broker, tmp_path, run_recipe):
    def list_sensors():
        variables["stream"].processAllAvailable()
        changes = spark.read.parquet(str(tmp_path / "lake" / "changes"))
        return sorted(row.object for row in changes.where("added AND predicate LIKE '%madeBySensor>'").collect())

    with run_recipe("historic import register_spark_data_sources") as variables:
        wait_until(list_sensors)
    observe(broker, "b")
    with run_recipe("historic import register_spark_data_sources") as variables:
        wait_until(lambda: len(list_sensors()) > 1)
        assert list_sensors() == [f"<{EX}a>", f"<{EX}b>"]
