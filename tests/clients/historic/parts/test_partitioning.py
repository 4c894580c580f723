"""Tests of choosing the boundaries between parts."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.execution.records import records_from_nquads_lines
from triplewire.clients.historic.parts.sorting import (
    PartitioningSample,
    SubjectRangePartitioning,
    _choose_partition_boundaries,
    choose_partitioning_from_sample,
    choose_sample_fraction,
    find_partition_keys,
    find_subject_partition_number,
)

SUBJECTS = [f"<s{number:03}>" for number in range(100)]


@pytest.mark.parametrize(
    ("size", "fraction"),
    [(0, 0), (4_000_000, 0), (8 << 20, 1 / 32), (1 << 30, 1e-3), (1 << 40, 1 / (1 << 18))],
)
def test_sample_is_a_thousandth_of_the_source_within_size_limits(size, fraction):
    assert choose_sample_fraction(size) == pytest.approx(fraction)


def test_partition_boundaries_are_evenly_spaced_and_never_leave_first_partition_empty():
    assert _choose_partition_boundaries(SUBJECTS, 4) == ["<s025>", "<s050>", "<s075>"]
    assert _choose_partition_boundaries(SUBJECTS, 1) == []
    assert _choose_partition_boundaries([], 9) == []
    assert _choose_partition_boundaries(["<a>"] * 50 + ["<b>"] * 50, 10) == ["<b>"]
    assert _choose_partition_boundaries(["<a>"] * 9, 3) == []


def test_partition_count_grows_with_estimated_size_and_large_input_gets_one_per_core(spark):
    lines = [(f"{subject} <p> <o> .",) for subject in SUBJECTS] + [('{"raw":"x"}',)] * 50
    frame = records_from_nquads_lines(spark.createDataFrame(lines, "line string"))
    size = sum(len(line) + 1 for (line,) in lines[:100])
    assert len(choose_partitioning_from_sample(PartitioningSample(frame, 0.1), size, cores=2).boundary_subjects) == 9
    assert choose_partitioning_from_sample(PartitioningSample(frame, 1.0), size, cores=2) == SubjectRangePartitioning(
        [], []
    )
    assert choose_partitioning_from_sample(None, size, cores=2) == SubjectRangePartitioning()
    # A large input gets one part for each core, even if one part could hold it.
    assert (
        len(
            choose_partitioning_from_sample(
                PartitioningSample(frame, size / (64 << 20)), 1 << 40, cores=4
            ).boundary_subjects
        )
        == 3
    )


def test_sorted_sample_beyond_the_limit_still_gives_even_parts(spark, monkeypatch):
    monkeypatch.setattr("triplewire.clients.historic.parts.sorting._MAX_SAMPLED_RECORDS", 1000)
    lines = spark.range(10_000).selectExpr("format_string('<%04d> <p> <o> .', id) AS line")
    sample = PartitioningSample(records_from_nquads_lines(lines), 1.0)
    boundaries = choose_partitioning_from_sample(sample, 50_000, cores=1).boundary_subjects
    assert [int(subject.strip("<>")) for subject in boundaries] == pytest.approx([2500, 5000, 7500], abs=500)


def test_only_subject_with_many_distinct_quads_is_flagged_as_oversized(spark):
    lines = [f"<a> <p> <o{number}> ." for number in range(30)]
    lines += [f"<b> <p> <o{number}> ." for number in range(29)] + ["<c> <p> <o> ."] * 500
    frame = records_from_nquads_lines(spark.createDataFrame([(line,) for line in lines], "line string"))
    assert choose_partitioning_from_sample(PartitioningSample(frame, 1.0), 1 << 20, cores=1).oversized_subjects == [
        "<a>"
    ]


def test_subject_equal_to_a_boundary_belongs_to_the_following_partition(spark):
    texts = ["<a> .", "<b> .", "<b>", "<c> .", "<z> ."]
    frame = spark.createDataFrame([(text,) for text in texts], "line string")
    rows = frame.select(
        "line", find_subject_partition_number(frame.line, ["<b>", "<bb>", "<c>"]).alias("bucket")
    ).collect()
    assert {row.line: row.bucket for row in rows} == {
        "<a> .": 0,
        "<b> .": 1,
        "<b>": 1,
        "<c> .": 3,
        "<z> .": 3,
    }
    assert {
        row.bucket for row in frame.select(find_subject_partition_number(frame.line, []).alias("bucket")).collect()
    } == {0}


@pytest.mark.parametrize("count", [2, 7, 40])
def test_each_partition_key_leads_to_its_partition(spark, count):
    keys = find_partition_keys(count)
    frame = spark.sql(f"SELECT explode(array{tuple(keys)}) key").repartition(count, "key")
    assert sorted(frame.selectExpr("spark_partition_id()", "key").collect()) == list(enumerate(keys))
