"""Tests of mapping DataFrames and tables in a user's own session, and of loading the quads."""

from __future__ import annotations

import csv
import gzip
import random
from collections import Counter
from pathlib import Path
from unittest.mock import patch
from urllib.parse import quote

import pytest
from py4j.java_gateway import GatewayClient
from pyspark.errors import AnalysisException
from support.plain_mapping import map_rows
from support.spark import s3_settings

from triplewire.broker.values.namespaces import RDF
from triplewire.clients.historic import load_quads, map_to_quads
from triplewire.clients.historic.errors import HistoryError, SourceError
from triplewire.clients.historic.mapping_run import run_mapping
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.sources.sources import wrap_dataframe
from triplewire.clients.historic.spark.internals import get_jvm

MAPPING = """
base = "http://e/"
sensor = { column = "station" }
graph = "g"
[source]
%s
[time]
column = "at"
zone = "America/New_York"
[[observation]]
property = "t"
value = "t"
"""
# Berlin skips the first of these times, and repeats the third in UTC.
READINGS = "station,at,t\na,2024-03-31 02:30:00,1.5\nb,2024-07-01 12:00:00,-2\nb,2024-10-26 21:30:00,3\n"


@pytest.fixture
def berlin(spark):
    """A session with Spark's defaults in Europe/Berlin, whose settings the test must not change."""
    session = spark.newSession()
    session.conf.set("spark.sql.session.timeZone", "Europe/Berlin")
    for key in ("caseSensitive", "legacy.javaCharsets", "legacy.codingErrorAction"):
        session.conf.set(f"spark.sql.{key}", "false")
    before = session.conf.getAll
    yield session
    assert session.conf.getAll == before


def write_mapping(folder, text):
    (folder / "m.toml").write_text(text, encoding="utf-8")
    return folder / "m.toml"


def collect_lines(result):
    return {" ".join(filter(None, row)) + " ." for row in result.quads.collect()}


def map_plainly(mapping, text):
    rows = [{name: cell or None for name, cell in row.items()} for row in csv.DictReader(text.splitlines())]
    return map_rows(rows, read_mapping(mapping))


def test_csv_dataframe_catalog_table_and_jdbc_table_give_the_same_quads_in_berlin(berlin, tmp_path):
    (tmp_path / "a.csv").write_text(READINGS)
    mapping = write_mapping(tmp_path, MAPPING % 'path = "a.csv"\nencoding = "windows-1252"')
    expected, _ = map_plainly(mapping, READINGS)
    assert collect_lines(map_to_quads(berlin, mapping)) == expected
    reader = berlin.read.options(header=True, timeZone="America/New_York")
    instants = reader.csv(str(tmp_path / "a.csv"), "station string, at timestamp, t double")
    assert collect_lines(map_to_quads(berlin, mapping, instants)) == expected
    instants.write.saveAsTable("default.readings", path=str(tmp_path / "table"))
    write_mapping(tmp_path, MAPPING % 'format = "table"\npath = "default.readings"')
    assert collect_lines(map_to_quads(berlin, mapping)) == expected
    get_jvm(berlin).System.setProperty("derby.stream.error.file", str(tmp_path / "derby.log"))
    url = "jdbc:derby:memory:readings;create=true"
    reader.csv(str(tmp_path / "a.csv"), "station string, at timestamp_ntz, t double").write.jdbc(url, "readings")
    write_mapping(tmp_path, MAPPING % f'format = "jdbc"\noptions = {{ url = "{url}", dbtable = "readings" }}')
    assert collect_lines(map_to_quads(berlin, mapping)) == expected


def test_zone_column_century_file_name_suffix_and_filter_apply_to_many_files(berlin, tmp_path):
    rows = [
        "30.03.97 02:30,EST,1",
        "29.03.97 24:00,Asia/Tokyo,1",
        "01.01.24 00:00,+01:00,1",
        "01.01.24 01:00,Mars,1",
        "01.01.24 02:00,EST,-1",
    ]
    names = [f"r+ {number}.5" for number in range(20)]
    for name in names:
        text = "at,tz,ok,t\n" + "".join(f"{row},\u22121.5 \u00b0C\n" for row in rows)
        (tmp_path / f"{name}.csv.gz").write_bytes(gzip.compress(text.encode()))
    time = 'formats = "dd.MM.yy HH:mm"\nfirst_year = 1950\nzone = { column = "tz", names = { EST = "-05:00" } }'
    text = (
        (MAPPING % 'path = "*.csv.gz"\ndrop = { ok = -1 }')
        .replace("station", "$file")
        .replace('zone = "America/New_York"', time)
    )
    result = map_to_quads(berlin, write_mapping(tmp_path, text + 'suffix = "\u00b0C"'))
    quads = result.quads.collect()
    assert {quad.graph for quad in quads} == {"<http://e/g>"}
    assert {quad.object.split('"')[1] for quad in quads if '"' in quad.object} == {
        "1997-03-30T07:30:00Z",
        "1997-03-29T15:00:00Z",
        "2023-12-31T23:00:00Z",
        "-1.5E0",
    }
    assert {quad.object for quad in quads if "Sensor" in quad.predicate} == {
        f"<http://e/sensor/{quote(name)}>" for name in names
    }
    assert [(row.line, row.reasons) for row in result.rejected.collect()] == [(5, ["impossible time"])] * 20


@pytest.mark.usefixtures("large_input_settings")
def test_unpivoted_columns_give_the_quads_and_counts_of_the_reference(spark, tmp_path):
    choose = random.Random(1).choice
    settings = ['unit = "mm"', 'unit = "K"\nnulls = 7', 'unit = "V"', "", 'datatype = "string"']
    observations = "".join(
        f'[[observation]]\nproperty = "p{n}"\nvalue = "v{n}"\n{more}\n' for n, more in enumerate(settings)
    )
    description = '[[description]]\nsensor = { column = "station" }\nlabel = "station"'
    text = (MAPPING % 'path = "a.csv"\nkeep = { ok = "y" }').replace("America/New_York", "UTC")
    mapping = write_mapping(tmp_path, text + observations + description)
    values = ["1", "7", "-2.5"] * 3 + ["", "x"]
    rows = [
        [
            choose(["a", "b c", "d", ""]),
            f"{choose([2024, 2024, 2999, 'x'])}-01-01T{n % 24:02}:{n // 24:02}",
            *(choose(values) for _ in range(6)),
            "y",
            "-",
        ]
        for n in range(300)
    ]
    readings = "station,at,t,v0,v1,v2,v3,v4,ok,spare\n" + "".join(",".join(row) + "\n" for row in rows)
    (tmp_path / "a.csv").write_text(readings + "a,2020-01-01,,1,1,1,1,1,n,-\n")
    expected, rejected = map_plainly(mapping, readings)
    report = run_mapping(spark, read_mapping(mapping), {}, str(tmp_path / "out"))
    assert {
        line
        for part in (tmp_path / "out").rglob("part-*.gz")
        for line in gzip.decompress(part.read_bytes()).decode().splitlines()
    } == expected
    assert (report.rows, report.filtered, report.rejected) == (300, 1, len(dict(rejected)))
    assert report.reasons == Counter(reason for _, reason in rejected)
    assert report.missing_cells["v1"] == sum(row[4] in ("", "7") for row in rows)
    assert report.unused_columns == ("spare",)
    assert report.future == sum('resultTime> "2999' in line for line in expected)
    assert [(start[:4], end[:4]) for start, end in report.jumps] == [("2024", "2999")]
    ranges = {entry.property: (entry.minimum, entry.maximum) for entry in report.properties}
    assert (ranges["http://e/p0"], ranges["http://e/p1"]) == ((-2.5, 7), (-2.5, 1))


def test_thirty_columns_need_at_most_twice_the_java_calls_of_one(spark, tmp_path):
    counts = []
    for extra in (0, 29):
        (tmp_path / "a.csv").write_text(
            "station,at,t" + "".join(f",v{n}" for n in range(extra)) + "\na,2024-01-01,1" + ",1" * extra
        )
        observations = "".join(f'[[observation]]\nproperty = "p{n}"\nvalue = "v{n}"\n' for n in range(extra))
        mapping = write_mapping(tmp_path, MAPPING.replace("America/New_York", "UTC") % 'path = "a.csv"' + observations)
        with patch.object(GatewayClient, "send_command", autospec=True, side_effect=GatewayClient.send_command) as send:
            assert (
                run_mapping(spark, read_mapping(mapping), {}, str(tmp_path / f"out{extra}")).observations == extra + 1
            )
        # Commands that start with "m" release objects, whenever Python collects garbage.
        counts.append(sum(not call.args[1].startswith("m") for call in send.call_args_list))
    assert counts[1] <= 2 * counts[0]


@pytest.mark.parametrize(
    ("source", "remedy"),
    [
        ('path = "s3a://bucket/a.csv"', r"hadoop-aws:\d"),
        ('format = "delta"\npath = "a"', "spark.jars.packages"),
        ('format = "jdbc"\noptions = { url = "jdbc:none:a", dbtable = "a" }', "spark.jars.packages"),
        ('format = "table"\npath = "absent"', "TABLE_OR_VIEW_NOT_FOUND"),
        ('format = "dataframe"', "map_to_quads"),
    ],
)
def test_unreadable_source_gives_one_line_with_the_remedy(spark, tmp_path, source, remedy):
    spark = spark.newSession()
    for key, value in s3_settings("http://127.0.0.1:1").items():
        spark.conf.set(key, value)
    with pytest.raises(SourceError, match=remedy) as raised:
        map_to_quads(spark, write_mapping(tmp_path, MAPPING % source))
    assert "\n" not in str(raised.value)


def test_mapping_run_refuses_a_session_that_would_misread_times(spark, tmp_path):
    session = spark.newSession()
    session.conf.set("spark.sql.legacy.timeParserPolicy", "LEGACY")
    plan = read_mapping(write_mapping(tmp_path, MAPPING % 'path = "a.csv"'))
    with pytest.raises(HistoryError, match="timeParserPolicy"):
        run_mapping(session, plan, {}, str(tmp_path / "out"))


def test_unpacked_files_stay_until_the_result_is_closed(spark, tmp_path):
    (tmp_path / "a.GZ").write_bytes(gzip.compress(READINGS.encode()))
    text = MAPPING.replace("America/New_York", "UTC") % 'path = "a.GZ"\nformat = "csv"'
    with map_to_quads(spark, write_mapping(tmp_path, text)) as result:
        (table,) = result.compiled.tables.values()
        unpacked = Path(table.mapping_source.path)
        assert unpacked.exists()
    assert not unpacked.exists()


def test_quads_are_loaded_only_if_all_are_valid(spark, fake):
    def select(term):
        return spark.sql(
            "SELECT '<urn:s>' subject, '<urn:p>' predicate, explode(array('<urn:o>', :term)) object",
            {"term": term},
        )

    for term in ("_:blank", "text", None):
        with pytest.raises(SourceError):
            load_quads(select(term), fake.http)
    assert len(fake.store) == 0
    assert load_quads(select('"a <b> ."'), fake.http, graph="urn:g") == 2
    assert {(quad.object.value, quad.graph_name.value) for quad in fake.store} == {
        ("urn:o", "urn:g"),
        ("a <b> .", "urn:g"),
    }


def test_loaded_quads_replace_the_result_of_an_observation(spark, fake):
    sosa = "http://www.w3.org/ns/sosa/"
    pairs = f"('<{RDF}type>', '<{sosa}Observation>'), ('<{sosa}hasSimpleResult>', :value)"
    for value in ('"wrong"', '"right"'):
        quads = spark.sql(f"SELECT '<urn:o>' subject, * FROM VALUES {pairs} AS t(predicate, object)", {"value": value})
        load_quads(quads, fake.http, graph="urn:g")
    assert {quad.object.value for quad in fake.store} == {f"{sosa}Observation", "right"}


@pytest.mark.parametrize("collation", ["UTF8_LCASE", "UNICODE_CI", "UTF8_BINARY_RTRIM"])
def test_columns_with_a_collation_give_the_same_quads_as_plain_columns(berlin, tmp_path, collation):
    readings = READINGS + "A,2024-03-31 02:30:00,1.5\n"
    (tmp_path / "a.csv").write_text(readings)
    mapping = write_mapping(tmp_path, MAPPING % 'format = "parquet"\npath = "collated"')
    expected, _ = map_plainly(mapping, readings)
    collated = berlin.read.csv(str(tmp_path / "a.csv"), header=True).selectExpr(
        *(f"{name} COLLATE {collation} AS {name}" for name in ("station", "at", "t"))
    )
    assert collect_lines(map_to_quads(berlin, mapping, collated)) == expected
    collated.write.parquet(str(tmp_path / "collated"))
    assert collect_lines(map_to_quads(berlin, mapping)) == expected


def test_nested_texts_lose_their_collation(berlin, tmp_path):
    (source,) = read_mapping(write_mapping(tmp_path, MAPPING % 'format = "dataframe"')).sources
    query = "SELECT named_struct('a', array({0})) AS s, map({0}, {0}) AS m, 1 AS n"
    plain, collated = (
        wrap_dataframe(berlin.sql(query.format(text)), source).dataframe for text in ("'x'", "'x' COLLATE UNICODE_CI")
    )
    assert collated.dtypes == plain.dtypes
    assert collated.collect() == plain.collect()


def test_session_that_hides_its_settings_can_map(berlin, tmp_path):
    (tmp_path / "a.csv").write_text(READINGS)
    mapping = write_mapping(tmp_path, MAPPING % 'path = "a.csv"')
    get_setting = type(berlin.conf).get

    def hide_setting(conf, key, *default):
        if key in {"spark.sql.timestampType", "spark.sql.legacy.timeParserPolicy"}:
            raise AnalysisException(f"[CONFIG_NOT_AVAILABLE] Configuration {key} is not available.")
        return get_setting(conf, key, *default)

    with patch.object(type(berlin.conf), "get", hide_setting):
        assert collect_lines(map_to_quads(berlin, mapping)) == map_plainly(mapping, READINGS)[0]
