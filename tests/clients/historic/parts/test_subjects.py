"""Tests of merging records by subject, compared with Python sets of lines."""

from __future__ import annotations

import random

import pytest

from triplewire.clients.historic.execution.records import (
    IS_OBSERVATION_COLUMN,
    OBSERVATION_TIME_COLUMN,
    QUAD_COUNT_COLUMN,
    QUADS_COLUMN,
    SENSOR_IRI_COLUMN,
    SOURCE_ROW_COUNT_COLUMN,
    SUBJECT_COLUMN,
    SubjectQuadsColumns,
    parse_epoch_micros,
    records_from_nquads_lines,
)
from triplewire.clients.historic.parts.parts import (
    PartFileSettings,
    write_sorted_quad_records,
)
from triplewire.clients.historic.parts.sorting import (
    REJECTED_ROWS_OUTPUT_KIND,
    PartitioningSample,
    choose_partitioning_from_sample,
)

SOSA = "http://www.w3.org/ns/sosa/"
TYPE = "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type>"
SCHEMA = (
    f"{SUBJECT_COLUMN} string, {QUADS_COLUMN} string, {QUAD_COUNT_COLUMN} int, {IS_OBSERVATION_COLUMN} boolean, "
    f"{SENSOR_IRI_COLUMN} string, {OBSERVATION_TIME_COLUMN} bigint, {SOURCE_ROW_COUNT_COLUMN} int"
)


def build_frame(spark, records):
    frame = spark.createDataFrame(records, SCHEMA)
    record = SubjectQuadsColumns({name: frame[name] for name in frame.columns})
    return frame.select(*record.to_named_columns(frame[SOURCE_ROW_COUNT_COLUMN]))


def random_records(rng, subjects, rows):
    """Return shuffled records of `rows` rows about `subjects` subjects. Few records are equal, but many share lines."""
    result = []
    for _ in range(rows):
        subject = f"<urn:s{rng.randrange(subjects)}>"
        lines = {f"{subject} <urn:p{rng.randrange(4)}> <urn:o{rng.randrange(3)}> ." for _ in range(3)}
        sensor = time = typed = None
        if rng.random() < 0.3:
            lines.add(f"{subject} {TYPE} <{SOSA}Observation> .")
            typed = True
        if rng.random() < 0.3:
            # One sensor per subject, because the choice among several is arbitrary.
            sensor = f"urn:by{len(subject)}"
            lines.add(f"{subject} <{SOSA}madeBySensor> <{sensor}> .")
        if rng.random() < 0.3:
            time = rng.randrange(10) * 1_000_000
            lines.add(f'{subject} <{SOSA}resultTime> "1970-01-01T00:00:0{time // 1_000_000}Z" .')
        quads = "\n".join(sorted(lines, key=str.encode))
        result.append((subject, quads, len(lines), typed, sensor, time, 1))
    result += [(None, None, 0, None, None, None, 1)] * 3
    result += [(None, "", 2, None, None, None, 0)] * 2
    result += [(f'{{"raw":"{number}"}}', None, 0, None, None, None, 1) for number in range(4)]
    return rng.sample(result, len(result))


@pytest.mark.parametrize("how", [(3, 200, 10_000), (40, 150, 3), pytest.param((2, 300, 5), marks=pytest.mark.soak)])
def test_merging_quads_by_subject_gives_sorted_distinct_lines_even_for_huge_subjects(spark, tmp_path, monkeypatch, how):
    subjects, rows, large = how
    monkeypatch.setattr("triplewire.clients.historic.parts.sorting._OVERSIZED_SUBJECT_MIN_RECORDS", large)
    rng = random.Random(subjects)
    given = random_records(rng, subjects, rows)
    frame = build_frame(spark, given)
    written = write_sorted_quad_records(
        frame, str(tmp_path), PartFileSettings("none", target_file_bytes=2000), PartitioningSample(frame, 1.0)
    )
    partitioning = choose_partitioning_from_sample(PartitioningSample(frame, 1.0), 2000, cores=1)
    assert bool(partitioning.oversized_subjects) == (large < 10_000)
    parts, report = written.parts, written.report
    texts = [(tmp_path / part.name).read_text().splitlines() for part in parts]
    lines = {line for entry in given if entry[0] and entry[1] for line in entry[1].split("\n")}
    assert [line for text in texts for line in text] == sorted(lines, key=str.encode)
    assert [(part.lines, part.bytes) for part in parts] == [
        (len(text), sum(len(line) + 1 for line in text)) for text in texts
    ]
    assert report.rows == rows + 3
    assert report.duplicates == sum(entry[2] for entry in given if entry[0]) - len(lines)
    with_quads = [entry for entry in given if entry[0] and entry[1]]
    typed = {subject for subject, _, _, typed, *_ in with_quads if typed}
    assert report.observations == len(typed)
    sensor_by_subject = {subject: sensor for subject, _, _, _, sensor, *_ in with_quads if sensor}
    assert {entry.sensor: entry.observations for entry in report.sensors} == {
        sensor: sum(other == sensor for other in sensor_by_subject.values()) for sensor in sensor_by_subject.values()
    }
    # If an observation has several times, the latest counts.
    times = {}
    for subject, _, _, _, _, time, _ in with_quads:
        if time is not None:
            times[subject] = max(time, times.get(subject, 0))
    assert report.last == f"1970-01-01T00:00:0{max(times.values()) // 1_000_000}Z"
    assert report.first == f"1970-01-01T00:00:0{min(times.values()) // 1_000_000}Z"
    rejected = spark.read.text(written.path_of_output_kind(REJECTED_ROWS_OUTPUT_KIND)).collect()
    assert sorted(row.value for row in rejected) == [f'{{"raw":"{number}"}}' for number in range(4)]


def test_output_file_is_the_same_whether_quads_arrive_singly_or_grouped_by_subject(spark, tmp_path):
    given = random_records(random.Random(7), 20, 100)
    lines = [line for one in given if one[0] and one[1] for line in one[1].split("\n")]
    whole = write_sorted_quad_records(build_frame(spark, given), str(tmp_path / "a"), PartFileSettings("none"), None)
    frame = spark.createDataFrame([(line,) for line in lines], "line string")
    single = write_sorted_quad_records(
        records_from_nquads_lines(frame), str(tmp_path / "b"), PartFileSettings("none"), None
    )
    (part,), one = whole.parts, whole.report
    (same,), other = single.parts, single.report
    assert (tmp_path / "a" / part.name).read_bytes() == (tmp_path / "b" / same.name).read_bytes()
    assert (one.sensors, one.first, one.last, one.observations, one.duplicates) == (
        other.sensors,
        other.first,
        other.last,
        other.observations,
        other.duplicates,
    )


def test_time_text_is_parsed_to_epoch_microseconds_or_null(spark):
    frame = spark.createDataFrame([("1970-01-01T00:00:01Z",), ("never",)], "t string")
    assert [row.m for row in frame.select(parse_epoch_micros(frame.t).alias("m")).collect()] == [
        1_000_000,
        None,
    ]
