"""Runs the recipes of the manual's page on Spark."""

from __future__ import annotations

import json
import threading
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

import pytest
from support.archives import read_archive_rows, read_journal_rows
from support.edited_histories import list_values, run_editable_broker
from support.histories import find_documented_block
from support.value_histories import EX, update
from support.waiting import wait_until

from tests.clients.historic.histories import P, append_records
from triplewire.clients import SparqlClient
from triplewire.clients.historic.archive.archive import Archive
from triplewire.clients.historic.archive.archiving import ArchiveSettings, JournalArchiver
from triplewire.clients.historic.journal.options import JournalSourceOptions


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
    def run(beginning, **variables):
        code = find_documented_block(beginning)
        for folder in ("checkpoints/", "lake/", "rejected/", 'archive"'):
            code = code.replace(f'"{folder}', f'"{tmp_path}/{folder}')
        variables |= {"spark": spark, "url": broker.http}
        try:
            exec(code, variables)
            yield variables
        finally:
            for stream in spark.streams.active:
                stream.stop()

    return run


def test_streaming_sink_sets_invalid_rows_aside_and_stores_the_rest(spark, broker, tmp_path, run_recipe, caplog):
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "1.csv").write_text(
        "urn:s,2020-01-01T01:00:00Z,1.5\n"
        "urn:s,garbled,3.5\n"
        ",2020-01-01T04:00:00Z,4.5\n"
        "<garbled,2020-01-01T05:00:00Z,5.5\n"
        "urn:s,+12020-01-01T06:00:00Z,6.5\n"
        "urn:s,2020-01-01T07:00:00Z,garbled\n"
        "urn:s,9999-01-01T08:00:00Z,8.5\n"
    )
    reader = spark.readStream.option("maxFilesPerTrigger", 1)
    readings = reader.csv(str(tmp_path / "in"), "key string, time timestamp, value double")
    with run_recipe("import json", readings=readings) as variables:
        variables["stream"].processAllAvailable()
        (tmp_path / "2.csv").write_text("urn:s,2020-01-01T02:00:00Z,2.5\n")
        (tmp_path / "2.csv").rename(tmp_path / "in" / "2.csv")
        variables["stream"].processAllAvailable()
    with SparqlClient(broker.http) as client:
        assert list_values(client, "urn:s") == [1.5, 2.5]
    (file,) = (tmp_path / "rejected").iterdir()
    assert {row["value"] for row in json.loads(file.read_text())} == {3.5, 4.5, 5.5, 6.5, None, 8.5}
    assert str(file) in caplog.text


@pytest.mark.filterwarnings("ignore:.*pandas:FutureWarning")  # PySpark warns about pandas 3.
@pytest.mark.parametrize("uses_arrow", ["true", "false"])
def test_query_results_keep_their_types_and_unbound_variables(spark, broker, run_recipe, uses_arrow):
    setting = "spark.sql.execution.arrow.pyspark.enabled"
    spark.conf.set(setting, uses_arrow)
    try:
        with run_recipe("import pyarrow") as variables:
            (row,) = variables["results"].selectExpr("sensor", "unix_seconds(time)", "value").collect()
            assert tuple(row) == (f"{EX}a", 1577836800, 1.5)
            conversion = find_documented_block("import pyarrow").splitlines()[-1]
            for values, expected in (('("a" UNDEF) (UNDEF 1)', {("a", None), (None, 1)}), ("", set())):
                variables["text"] = f"SELECT ?name ?number {{ VALUES (?name ?number) {{ {values} }} }}"
                exec(conversion, variables)
                assert set(map(tuple, variables["results"].collect())) == expected
    finally:
        spark.conf.unset(setting)


def test_archive_is_read_with_its_compacted_and_its_recent_changes(spark, tmp_path, run_recipe):
    data = tmp_path / "journal"
    archive = Archive(spark, str(tmp_path / "archive"))
    now = datetime.now(UTC)
    for time, count, compact in ((now - timedelta(days=1), 2, True), (now, 3, False)):
        append_records(data, time, count)
        settings = ArchiveSettings(compact_past_days=compact)
        JournalArchiver(archive, JournalSourceOptions(data=str(data)), settings).run(threading.Event())
    assert list((tmp_path / "archive").glob("days/*/generation=1/*.parquet"))
    with run_recipe("from triplewire.clients.historic import read_archive") as variables:
        assert read_archive_rows(variables["changes"]) == read_journal_rows(data)
        assert sorted(map(tuple, variables["counts"].collect())) == [
            (now.date() - timedelta(days=1), str(P), 4),
            (now.date(), str(P), 6),
        ]


def test_journal_stream_resumes_without_duplicates(spark, broker, tmp_path, run_recipe):
    def list_sensors():
        variables["stream"].processAllAvailable()
        changes = spark.read.parquet(str(tmp_path / "lake" / "changes"))
        return sorted(row.object for row in changes.where("added AND predicate LIKE '%madeBySensor>'").collect())

    with run_recipe("from triplewire.clients.historic import register_spark_data_sources") as variables:
        wait_until(list_sensors)
    observe(broker, "b")
    with run_recipe("from triplewire.clients.historic import register_spark_data_sources") as variables:
        wait_until(lambda: len(list_sensors()) > 1)
        assert list_sensors() == [f"<{EX}a>", f"<{EX}b>"]
