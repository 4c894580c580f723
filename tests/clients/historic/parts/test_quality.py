"""Tests of the statistics in a mapping report: observations, sensors and times."""

from __future__ import annotations

from triplewire.clients.historic.execution.records import records_from_nquads_lines
from triplewire.clients.historic.parts.parts import (
    PartFileSettings,
    write_sorted_quad_records,
)
from triplewire.clients.historic.parts.report import MappingReport, SensorObservationSummary

SOSA = "http://www.w3.org/ns/sosa/"
TYPE = "http://www.w3.org/1999/02/22-rdf-syntax-ns#type"
DATE_TIME = "http://www.w3.org/2001/XMLSchema#dateTime"
GRAPH = " <http://e/g>"


def observation_lines(name, sensor=None, time=None, graph="", *, typed=True):
    lines = [f'<http://e/{name}> <{SOSA}hasSimpleResult> "1"{graph} .']
    if typed:
        lines.append(f"<http://e/{name}> <{TYPE}> <{SOSA}Observation>{graph} .")
    if sensor:
        lines.append(f"<http://e/{name}> <{SOSA}madeBySensor> <http://e/{sensor}>{graph} .")
    if time:
        lines.append(f'<http://e/{name}> <{SOSA}resultTime> "{time}"^^<{DATE_TIME}>{graph} .')
    return lines


LINES = [
    *observation_lines("a", "s1", "2020-01-01T00:00:00Z"),
    *observation_lines("b", "s1", "2019-12-31T23:00:00.25Z", GRAPH),
    *observation_lines("c", "s2"),
    *observation_lines("d", time="2026-06-01T00:00:00Z"),
    *observation_lines("e", "s1", "not a time"),
    # Neither of these two subjects is an observation.
    f'<http://e/f> <http://e/p> "{TYPE} <{SOSA}Observation>" .',
    *observation_lines("g", "s3", "2018-01-01T00:00:00Z", typed=False),
    '<http://e/s1> <http://e/label> "\u00e4" .',
]


def test_report_gives_observation_count_and_time_range_overall_and_per_sensor(spark, tmp_path):
    frame = spark.createDataFrame([(line,) for line in LINES], "line string")
    written = write_sorted_quad_records(
        records_from_nquads_lines(frame, rows=2), str(tmp_path), PartFileSettings(), None
    )
    (part,), result = written.parts, written.report
    assert (part.lines, part.bytes) == (len(LINES), sum(len(line.encode()) + 1 for line in LINES))
    assert (result.observations, result.rows, result.duplicates) == (5, 2 * len(LINES), 0)
    assert (result.first, result.last) == ("2018-01-01T00:00:00Z", "2026-06-01T00:00:00Z")
    assert (result.sensor_count, result.notes) == (3, ())
    assert result.sensors == (
        SensorObservationSummary("http://e/s1", 3, "2019-12-31T23:00:00.25Z", "2020-01-01T00:00:00Z"),
        SensorObservationSummary("http://e/s2", 1, None, None),
        SensorObservationSummary("http://e/s3", 1, "2018-01-01T00:00:00Z", "2018-01-01T00:00:00Z"),
    )


def test_report_notes_observations_with_conflicting_values(spark, tmp_path):
    lines = [
        *LINES,
        *observation_lines("a"),
        *(observation_lines(name)[0].replace('"1"', '"2"') for name in "bd"),
    ]
    frame = spark.createDataFrame([(line,) for line in lines], "line string")
    result = write_sorted_quad_records(records_from_nquads_lines(frame), str(tmp_path), PartFileSettings(), None).report
    assert (result.conflicts.observations, result.conflicts.example) == (2, "http://e/b")
    assert result.duplicates == 2


def test_output_without_quads_gives_empty_report(spark, tmp_path):
    frame = spark.createDataFrame([('{"raw":"x"}',)], "line string")
    written = write_sorted_quad_records(records_from_nquads_lines(frame), str(tmp_path), PartFileSettings(), None)
    assert (written.parts, written.report) == ((), MappingReport())
