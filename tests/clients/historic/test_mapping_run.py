"""Tests of a complete mapping run: parts, quarantine and report."""

from __future__ import annotations

import gzip
import json

import pytest
from pyoxigraph import RdfFormat, parse

from triplewire.clients.historic.errors import HistoryError, SourceError
from triplewire.clients.historic.mapping_run import MappingRunSettings, run_mapping
from triplewire.clients.historic.parts.output import PartsManifest
from triplewire.clients.historic.parts.report import RejectedRowLimit, TooManyRejectedRows
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    MappingPlan,
    MappingSource,
    NumberFormat,
    QuadMappingRule,
    SourceFieldReference,
    StringTemplate,
    TermMap,
    TermType,
    TimeFormat,
)

SOSA = "http://www.w3.org/ns/sosa/"
XSD = "http://www.w3.org/2001/XMLSchema#"
HEADER = "sensor,property,value,link,language,time"
# Each entry has a line and the reason for rejecting it.
INVALID_ROWS = (
    ("s1,temperature,n/a,http://e/x,en,2020-01-01T00:00:00Z", "bad number"),
    ("s1,temperature,1.2.3,http://e/x,en,2020-01-01T00:00:00Z", "bad number"),
    ("s1,temperature,1,http://e/x,en,2020-02-30T00:00:00Z", "impossible time"),
    ("s1,temperature,1,http://e/x,en,2020-03-29T02:30:00", "impossible time"),
    ("s1,temperature,1,http://e/x,en,yesterday", "impossible time"),
    (",temperature,1,http://e/x,en,2020-01-01T00:00:00Z", "missing value"),
    ("s1,temperature,1,http://e/<x>,en,2020-01-01T00:00:00Z", "bad IRI"),
    ("s1,temperature,1,http://e/x,not a tag,2020-01-01T00:00:00Z", "bad language tag"),
    ("s1,smell,1,http://e/x,en,2020-01-01T00:00:00Z", "unknown name"),
    ("s1,temperature,1,http://e/x,en,2020-01-01T00:00:00Z,more", "too many columns"),
    ("s1,temperature,1", "too few columns"),
    ('s1,"temperature,1,http://e/x,en,2020-01-01T00:00:00Z', "bad line"),
)


def constant_iri(text):
    return TermMap(ConstantTerm(text), TermType.IRI)


def observation_mapping(path, **source):
    time = TimeFormat(zone="Europe/Berlin")
    subject = TermMap(
        StringTemplate(
            (
                "http://e/",
                SourceFieldReference("sensor"),
                "/",
                SourceFieldReference("time", value_format=time),
            )
        ),
        TermType.IRI,
    )
    names = LookupTableExpression(SourceFieldReference("property"), (("temperature", "http://e/temperature"),))
    value = TermMap(SourceFieldReference("value"), TermType.LITERAL, f"{XSD}decimal", value_format=NumberFormat())
    note = TermMap(SourceFieldReference("property"), TermType.LITERAL, language=SourceFieldReference("language"))
    sensor = TermMap(StringTemplate(("http://e/sensor/", SourceFieldReference("sensor"))), TermType.IRI)
    predicate_objects = (
        (constant_iri(f"{SOSA}madeBySensor"), sensor, True),
        (
            constant_iri("http://www.w3.org/1999/02/22-rdf-syntax-ns#type"),
            constant_iri(f"{SOSA}Observation"),
            False,
        ),
        (constant_iri(f"{SOSA}hasSimpleResult"), value, False),
        (constant_iri(f"{SOSA}observedProperty"), TermMap(names, TermType.IRI), False),
        (
            constant_iri(f"{SOSA}resultTime"),
            TermMap(SourceFieldReference("time"), TermType.LITERAL, value_format=time),
            False,
        ),
        (constant_iri("http://e/link"), TermMap(SourceFieldReference("link"), TermType.IRI), False),
        (constant_iri("http://e/note"), note, False),
    )
    rules = tuple(
        QuadMappingRule("s", subject, predicate, object_map, rejects_row_on_null_term=is_required)
        for predicate, object_map, is_required in predicate_objects
    )
    return MappingPlan((MappingSource("s", str(path), "csv", **source),), rules, "http://e/")


def valid_line(number):
    return (
        f"s{number % 3},temperature,{number},http://e/x,en,2020-01-{number // 24 % 28 + 1:02}T{number % 24:02}:00:00Z"
    )


def read_part_lines(out):
    """Return the lines of all parts in the manifest's order."""
    manifest = json.loads((out / "manifest.json").read_text())
    result = []
    for part in manifest["parts"]:
        read = gzip.decompress((out / part["name"]).read_bytes()).decode().splitlines()
        assert len(read) == part["lines"]
        assert sum(len(line.encode()) + 1 for line in read) == part["bytes"]
        result += read
    return result


def read_quarantine(out):
    rows = [json.loads(line) for file in (out / "quarantine").glob("*.json") for line in file.read_text().splitlines()]
    return [(row["file"].rpartition("/")[2], row["line"], row["reasons"], row["raw"]) for row in rows]


@pytest.fixture(scope="module")
def ran(spark, tmp_path_factory):
    """Map 1,200 valid rows and some invalid rows, in two files that Spark cuts into many splits."""
    folder = tmp_path_factory.mktemp("run")
    broken = {}
    for file, start in (("a.csv", 0), ("b.csv", 600)):
        lines = [HEADER]
        for number in range(start, start + 600):
            if number % 100 == 50:
                line, reason = INVALID_ROWS[number // 100]
                lines.append(line)
                broken[file, len(lines)] = (reason, line)
            if number % 100 == 70 and number // 100 < 6:
                line, reason = INVALID_ROWS[number // 100 + 6]
                lines.append(line)
                broken[file, len(lines)] = (reason, line)
            lines.append(valid_line(number))
            if number == 300:
                lines.append("")
        (folder / "in").mkdir(exist_ok=True)
        (folder / "in" / file).write_text("\n".join(lines) + "\n")
    size = "spark.sql.files.maxPartitionBytes"
    before = spark.conf.get(size)
    spark.conf.set(size, "5000")
    try:
        report = run_mapping(spark, observation_mapping(folder / "in"), {}, str(folder / "out"))
    finally:
        spark.conf.set(size, before)
    return folder / "out", report, broken


def test_each_invalid_row_is_written_to_quarantine_with_its_line_number_and_reason(ran):
    out, _, broken = ran
    result = {(file, line): (reasons, raw) for file, line, reasons, raw in read_quarantine(out)}
    assert result == {place: ([reason], raw) for place, (reason, raw) in broken.items()}
    assert {reason for reason, _ in broken.values()} >= {reason for _, reason in INVALID_ROWS[:6]}


def test_output_files_have_quads_of_all_valid_rows_and_none_of_invalid_rows(ran):
    out, report, _ = ran
    lines = read_part_lines(out)
    assert lines == sorted(set(lines), key=str.encode)
    assert len(list(parse("\n".join(lines), RdfFormat.N_QUADS))) == len(lines) == report.quads
    times = {line for line in lines if f"<{SOSA}resultTime>" in line}
    assert len(times) == report.observations == len({(valid_line(n)[:2], valid_line(n)[-20:]) for n in range(1200)})


def test_report_counts_rows_rejections_sensors_and_time_range(ran):
    _, report, broken = ran
    assert report.rows == 1200 + len(broken)
    assert report.rejected == len(broken)
    counts = {}
    for reason, _ in broken.values():
        counts[reason] = counts.get(reason, 0) + 1
    assert report.reasons == counts
    assert report.duplicates > 0
    assert [one.sensor for one in report.sensors] == [f"http://e/sensor/s{n}" for n in range(3)]
    assert sum(one.observations for one in report.sensors) == report.observations
    assert (report.first, report.last) == ("2020-01-01T00:00:00Z", "2020-01-28T23:00:00Z")
    assert f"{report.rows:,}" in report.to_text()
    assert json.loads(report.to_json())["rejected"] == len(broken)


def test_run_with_too_many_rejected_rows_fails_and_writes_those_rows_but_no_manifest(spark, tmp_path):
    (tmp_path / "x.csv").write_text("\n".join([HEADER, valid_line(1), INVALID_ROWS[0][0], INVALID_ROWS[1][0]]))
    left = tmp_path / "out" / "records-0123456789ab"
    left.mkdir(parents=True)
    settings = MappingRunSettings(rejected_row_limit=RejectedRowLimit(max_count=1))
    with pytest.raises(TooManyRejectedRows, match="2 of 3 rows") as raised:
        run_mapping(spark, observation_mapping(tmp_path / "x.csv"), {}, str(tmp_path / "out"), settings)
    assert raised.value.report.reasons == {"bad number": 2}
    assert not (tmp_path / "out" / "manifest.json").exists()
    assert not left.exists()
    assert [line for _, line, _, _ in read_quarantine(tmp_path / "out")] == [3, 4]


def test_mapping_run_refuses_to_overwrite_the_output_of_an_earlier_run(spark, tmp_path):
    """Another process may be loading them."""
    (tmp_path / "out").mkdir()
    (tmp_path / "out" / "manifest.json").write_bytes(PartsManifest(()).to_json())
    (tmp_path / "x.csv").write_text(f"{HEADER}\n{valid_line(1)}\n")
    with pytest.raises(HistoryError, match="has parts already"):
        run_mapping(spark, observation_mapping(tmp_path / "x.csv"), {}, str(tmp_path / "out"))


def test_missing_file_column_or_source_name_raises_source_error(spark, tmp_path):
    with pytest.raises(SourceError, match="nothing to read"):
        run_mapping(spark, observation_mapping(tmp_path / "none.csv"), {}, str(tmp_path / "out"))
    (tmp_path / "x.csv").write_text("sensor,property\n1,2\n")
    with pytest.raises(SourceError, match="no column 'time'"):
        run_mapping(spark, observation_mapping(tmp_path / "x.csv"), {}, str(tmp_path / "out"))
    with pytest.raises(SourceError, match="no source 'y'"):
        run_mapping(spark, observation_mapping(tmp_path / "x.csv"), {"y": "z"}, str(tmp_path / "out"))
