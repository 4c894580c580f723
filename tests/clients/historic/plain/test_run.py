"""A seeded property: an import gives the same result without Spark, and on Spark with any number of partitions."""

import json
from dataclasses import replace
from itertools import groupby
from random import Random

import pandas as pd
import pytest
from support.histories import ROOT

from triplewire.clients.historic.mapping_run import run_mapping
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.parts.output import MappingRunSettings, PartFileSettings
from triplewire.clients.historic.plain.run import run_mapping_without_spark
from triplewire.clients.historic.point_mapping import PointMapping

pytestmark = pytest.mark.timeout(600)

MAPPING = """
base = "http://example.org/"
sensor = { column = "station" }
source = { path = "data", %s, drop = { flag = ["test"] } }
time = { column = "time", zone = "Europe/Berlin", phenomenon = true }
observation = [
  { property = "temperature", value = "t", unit = "°C", nulls = ["-999"] },
  { property = "dewPoint", value = "d", unit = "°C" },
  { property = "note", value = "note", datatype = "string" },
  { property = "state", value = "state", datatype = "mixed", unit = { column = "unit" } },
]
"""
SOURCE_BY_FORMAT = {name: f'format = "{name}"' for name in ("csv", "jsonl", "parquet")} | {
    "json": 'format = "json", iterator = "$[*]"'
}
ODD_TIMES = ["2024-03-31 02:30:00", "1969-12-31T23:59:59.5Z", "2999-01-01", "2024-05-01T12:00+02:00", "never", None]
AUTUMN_TIMES = [f"2024-10-27 0{hour}:{minute}:00" for hour in (1, 2, 2, 3) for minute in ("00", "30")]


def generate_rows(rng):
    """Yield rows with repeated points, a repeated hour, and values that are missing, odd or invalid."""

    def choose_number():
        odd_text = rng.choice([None, "N/A", "-999", "warm", "INF", "1e-7", "0", "100", "007.50", "0.0010", "5.", "+8"])
        return rng.choice([odd_text, "8", f"{rng.uniform(-200, 200):.{rng.randrange(17)}f}"])

    times = [*ODD_TIMES, *(f"2024-05-0{day} 12:00:00" for day in range(1, 9))]
    keys = [(rng.choice(["a", "a", "a-1", "São Paulo/2", None]), rng.choice(times)) for _ in range(40)]
    for station, time in [*keys, *(("autumn", time) for time in AUTUMN_TIMES), ("lonely", AUTUMN_TIMES[2])]:
        note = rng.choice([None, "12", "süß", 'a\t"b" \\'])
        flag = rng.choice(["ok", "ok", "ok", "test"]) if time not in AUTUMN_TIMES else "ok"
        yield {
            "station": station,
            "time": time,
            "t": choose_number(),
            "d": choose_number(),
            "note": note,
            "state": rng.choice([choose_number(), note, "True", "false"]),
            "unit": rng.choice([None, "-", "V", "cubit"]),
            "flag": flag,
            "unused": 1,
        }


def write_files(folder, format_, rng):
    (folder / "data").mkdir()
    # The order of these names differs from that of their URIs.
    for name in ("a b", "a!", "ä"):
        frame, path = pd.DataFrame(generate_rows(rng)), folder / "data" / f"{name}.{format_}"
        if name != "a b":
            frame = frame.drop(columns="note")
        if format_ == "parquet":
            frame.to_parquet(path, row_group_size=10)
        elif format_ == "csv":
            path.write_bytes(frame.to_csv(index=False).encode() + b'\nshort\n"open,\n\xff\n')
        else:
            frame.to_json(path, orient="records", lines=format_ == "jsonl")
    (folder / "mapping.toml").write_text(MAPPING % SOURCE_BY_FORMAT[format_], encoding="utf-8")
    return read_mapping(folder / "mapping.toml", "http://localhost/")


def read_result(out, report):
    """Return the lines of all parts, the rejected rows, and the report without what depends on the output's files."""
    files = NQuadsPartFiles(str(out))
    lines = b"".join(iter(files.open_concatenated(lambda _: None).read, b"")).decode().splitlines()
    assert len(lines) == files.total_lines
    rejected = [json.loads(line) for file in out.glob("quarantine/part-*") for line in file.read_bytes().splitlines()]
    return replace(report, parts=0, quarantine=None).to_dict() | {"lines": lines, "rejected_rows": rejected}


@pytest.fixture
def choose_partitions(spark, monkeypatch):
    """A function that sets the size of the input's splits. Even small inputs get several parts."""
    monkeypatch.setattr("triplewire.clients.historic.mapping_run.choose_sample_fraction", lambda _: 1.0)
    yield lambda split_bytes: spark.conf.set("spark.sql.files.maxPartitionBytes", split_bytes)
    spark.conf.unset("spark.sql.files.maxPartitionBytes")


def assert_same_results(spark, mapping, folder, part_count):
    report = run_mapping_without_spark(mapping, {}, str(folder / "plain"))
    settings = MappingRunSettings(part_file_settings=PartFileSettings(target_file_bytes=2 * report.bytes // part_count))
    on_spark = read_result(folder / "spark", run_mapping(spark, mapping, {}, str(folder / "spark"), settings))
    assert on_spark == read_result(folder / "plain", report)
    return report


@pytest.mark.parametrize(
    ("seed", "format_", "has_points", "split_bytes"),
    [
        (1, "csv", True, 700),
        (2, "csv", False, 1500),
        *(
            pytest.param(seed, format_, seed % 3 > 0, 100 * seed, marks=pytest.mark.soak)
            for seed, format_ in enumerate([*SOURCE_BY_FORMAT] * 3, start=5)
        ),
    ],
)
def test_random_files_give_the_same_result(
    spark, choose_partitions, tmp_path, *, seed, format_, has_points, split_bytes
):
    rng = Random(seed)
    plan = write_files(tmp_path, format_, rng)
    choose_partitions(split_bytes)
    mapping = PointMapping(plan, ("property", "sensor"), ("key_property", "key_sensor")) if has_points else plan

    report = assert_same_results(spark, mapping, tmp_path, part_count=rng.randint(1, 9))

    assert all((report.rejected, report.conflicts, report.filtered, report.missing_cells, report.jumps, report.future))


@pytest.mark.usefixtures("large_input_settings")
@pytest.mark.parametrize("name", ["seattle-weather.toml", pytest.param("seattle-weather.ttl", marks=pytest.mark.soak)])
def test_example_gives_the_same_result_with_generated_code(spark, tmp_path, name):
    assert_same_results(spark, read_mapping(ROOT / "conf/historic" / name, "http://localhost/"), tmp_path, part_count=1)


@pytest.mark.usefixtures("large_input_settings")
@pytest.mark.parametrize("rows", ["", "2020-01-01,,a\n2020-01-02,1,a\n"], ids=["all_filtered", "gaps"])
def test_omissions_are_counted_with_adaptive_execution(spark, tmp_path, rows):
    (tmp_path / "data.csv").write_text(f"time,t,station\n{rows}2020-01-03,1,b\n")
    (tmp_path / "mapping.toml").write_text("""
        base = "http://example.org/"
        sensor = { column = "station" }
        source = { path = "data.csv", keep = { station = ["a"] } }
        time = { column = "time" }
        observation = [{ property = "temperature", value = "t" }]
    """)
    plan = read_mapping(tmp_path / "mapping.toml")

    report = assert_same_results(spark, PointMapping(plan, ("sensor",), ("key",)), tmp_path, part_count=1)

    assert (report.filtered, report.missing_cells) == (1, {"t": 1} if rows else {})


def write_repeated_list_values(folder):
    """Write a row whose lists each repeat two values, and return a mapping that combines the lists."""
    (folder / "a.json").write_text(json.dumps({"rooms": ["a", "b"] * 50, "units": [1, 2] * 50}))
    (folder / "m.yml").write_text(
        "mappings: {m: {sources: a.json~jsonpath, s: 'http://e/$(rooms[*])', po: [[urn:p, '$(units[*])']]}}"
    )
    return read_mapping(folder / "m.yml")


def test_repeated_values_of_lists_are_not_multiplied(tmp_path):
    report = run_mapping_without_spark(write_repeated_list_values(tmp_path), {}, str(tmp_path / "out"))
    assert (report.quads, report.duplicates) == (4, 0)


def test_repeated_values_of_lists_give_the_same_result(spark, tmp_path):
    assert_same_results(spark, write_repeated_list_values(tmp_path), tmp_path, 1)


def pack_into_uploads(rows, rng):
    """Yield lines in which most consecutive rows of a station are an upload."""
    for (station, is_upload), group in groupby(rows, lambda row: (row["station"], rng.random() < 0.8)):
        if is_upload:
            log = [row | {"station": "ignored"} for row in group]
            yield json.dumps({"station": station, "data": {"log": [*log, None]}})
        else:
            yield from map(json.dumps, group)
        yield rng.choice(["", '{"data": {"log": []}}', '{"data": {"log": [{'])


@pytest.mark.parametrize(("seed", "split_bytes"), [(1, 900), (2, 1 << 20)])
def test_uploads_give_the_same_result_as_single_rows(spark, choose_partitions, tmp_path, seed, split_bytes):
    rng = Random(seed)
    rows = list(generate_rows(rng))
    path = tmp_path / "mapping.toml"
    path.write_text(MAPPING % 'format = "jsonl"', encoding="utf-8")
    (tmp_path / "data").write_text("\n".join(map(json.dumps, rows)))
    flat_report = run_mapping_without_spark(read_mapping(path), {}, str(tmp_path / "flat"))

    mapping = MAPPING.replace('"station"', '"$message.station"') % 'format = "jsonl", each = "data.log"'
    path.write_text(mapping, encoding="utf-8")
    (tmp_path / "data").write_text("\n".join(pack_into_uploads(rows, rng)))
    choose_partitions(split_bytes)
    report = assert_same_results(spark, read_mapping(path), tmp_path, 3)
    assert read_result(tmp_path / "plain", report)["lines"] == read_result(tmp_path / "flat", flat_report)["lines"]


def test_uploads_that_a_mapping_does_not_read_are_reported(spark, tmp_path):
    moment = {"time": "2024-05-01 12:00:00", "t": 1.5}
    messages = [moment | {"gateways": [{"id": 1}]}, {"status": "ok"}, {"log": [moment]}, {"log": [moment, moment]}]
    (tmp_path / "data").write_text("\n".join(json.dumps({"station": "a", **message}) for message in messages))
    (tmp_path / "mapping.toml").write_text(MAPPING % 'format = "jsonl"', encoding="utf-8")
    (note,) = assert_same_results(spark, read_mapping(tmp_path / "mapping.toml"), tmp_path, 1).notes
    assert note.startswith("2 ")
    assert "`each`" in note


@pytest.mark.parametrize("name", ["t", "Wärme (°C)"])
def test_unread_uploads_that_also_have_a_present_value_are_reported(spark, tmp_path, name):
    moment = {"time": "2024-05-01 12:00:00", name: 1.5}
    uploads = [
        {"log": [moment] * 5000},
        {"log": [{"flags": [1, 2], "text": "[ok]", **moment}]},
        {"gateways": [{"id": 1}], "data": {"log": [{"other": 1}, moment]}},
    ]
    others = [
        {"gateways": [{"id": name, "channels": [1]}] * 5000},
        {"probes": [{"d": 2.5}]},
        {"flag": "test", "log": [moment]},
    ]
    lines = [
        json.dumps({"station": "a", **message, **moment}, ensure_ascii=is_escaped)
        for message in uploads + others
        for is_escaped in (False, True)
    ]
    (tmp_path / "data").write_text("\n".join(lines), encoding="utf-8")
    mapping = MAPPING.replace('"t"', f'"{name}"').replace('"d"', '"probes[0].d"') % 'format = "jsonl"'
    (tmp_path / "mapping.toml").write_text(mapping, encoding="utf-8")
    (note,) = assert_same_results(spark, read_mapping(tmp_path / "mapping.toml"), tmp_path, 1).notes
    assert note.startswith("6 ")
