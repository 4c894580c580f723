"""Tests of writing sorted parts and their manifest."""

from __future__ import annotations

import gzip
import json
import random

import pytest

from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.execution.records import records_from_nquads_lines
from triplewire.clients.historic.part_files import NQuadsPartFiles, PartFileManifestEntry
from triplewire.clients.historic.parts import sorting
from triplewire.clients.historic.parts.output import PartFileSettings, PartsManifest
from triplewire.clients.historic.parts.parts import (
    parse_partition_number,
    write_nquads_part_files,
    write_sorted_quad_records,
)
from triplewire.clients.historic.parts.sorting import (
    REJECTED_ROWS_OUTPUT_KIND,
    PartitioningSample,
)

LINES = [
    f'<http://e/{number:03}> <urn:p> "{text}" .' for number in range(100) for text in ("a", "\u00e4", "\U0001f600")
]
REJECTION_LINES = ['{"raw":"x"}', '{"raw":"y"}']


def lines_frame(spark, lines):
    return spark.createDataFrame([(line,) for line in lines], "line string").repartition(3)


def shuffled(lines):
    return random.Random(7).sample(lines, len(lines))


def read_parts(out):
    """Return the lines of each part, and check them against the manifest."""
    files = NQuadsPartFiles(str(out))
    result = []
    for part in files.manifest_entries:
        with files.open(part) as lines:
            result.append(lines.read().decode().splitlines())
        assert len(result[-1]) == part.lines
        assert sum(len(line.encode()) + 1 for line in result[-1]) == part.bytes
    return result


def test_output_files_are_globally_sorted_and_deduplicated_and_keep_subjects_together(spark, tmp_path, monkeypatch):
    monkeypatch.setattr(sorting, "_MIN_BYTES_WORTH_PARTITIONING", 1)
    monkeypatch.setattr(sorting, "_MIN_BYTES_WORTH_SAMPLING", 1)
    frame = records_from_nquads_lines(lines_frame(spark, shuffled(LINES + LINES[:50] + REJECTION_LINES)), rows=1)
    settings = PartFileSettings(target_file_bytes=2000)
    written = write_sorted_quad_records(frame, str(tmp_path), settings, PartitioningSample(frame, 1.0))
    parts, report = written.parts, written.report
    assert len(parts) > 3
    result = []
    for part in parts:
        data = (tmp_path / part.name).read_bytes()
        lines = gzip.decompress(data).decode().splitlines()
        assert (part.lines, part.bytes) == (len(lines), sum(len(line.encode()) + 1 for line in lines))
        assert not {line.split()[0] for line in result} & {line.split()[0] for line in lines}
        result += lines
    assert result == sorted(LINES, key=str.encode)
    assert (report.rows, report.duplicates) == (350, 50)
    assert [
        row.value for row in spark.read.text(written.path_of_output_kind(REJECTED_ROWS_OUTPUT_KIND)).collect()
    ] == REJECTION_LINES
    assert not (tmp_path / "manifest.json").exists()


def test_manifest_lists_the_output_files_the_mapping_and_the_sources(spark, tmp_path):
    settings_before = spark.conf.get("spark.sql.maxConcurrentOutputFileWriters")
    manifest = write_nquads_part_files(
        lines_frame(spark, LINES), str(tmp_path / "out"), mapping="m", sources=("a", "b")
    )
    document = json.loads((tmp_path / "out" / "manifest.json").read_text())
    assert document == json.loads(manifest.to_json())
    assert (document["mapping"], document["sources"], document["version"]) == ("m", ["a", "b"], 1)
    assert read_parts(tmp_path / "out") == [sorted(LINES, key=str.encode)]
    assert manifest.total_lines == len(LINES)
    assert spark.conf.get("spark.sql.maxConcurrentOutputFileWriters") == settings_before


@pytest.mark.slow
def test_interrupted_run_cannot_be_loaded_and_does_not_affect_next_run(spark, tmp_path):
    write_sorted_quad_records(
        records_from_nquads_lines(lines_frame(spark, LINES[:9])), str(tmp_path), PartFileSettings(), None
    )
    with pytest.raises(HistoryError, match="never finished"):
        NQuadsPartFiles(str(tmp_path))
    write_nquads_part_files(lines_frame(spark, LINES[9:12]), str(tmp_path))
    assert read_parts(tmp_path) == [sorted(LINES[9:12], key=str.encode)]


@pytest.mark.slow
def test_existing_output_files_are_replaced_only_with_the_overwrite_option(spark, tmp_path):
    """The manifest is removed first, so that incomplete new parts are never loaded."""
    write_nquads_part_files(lines_frame(spark, LINES[:3]), str(tmp_path))
    with pytest.raises(HistoryError, match="has parts already"):
        write_nquads_part_files(lines_frame(spark, LINES[3:5]), str(tmp_path))
    assert read_parts(tmp_path) == [sorted(LINES[:3], key=str.encode)]
    broken = lines_frame(spark, LINES).selectExpr("raise_error('no') AS line")
    with pytest.raises(Exception, match="no"):
        write_nquads_part_files(broken, str(tmp_path), PartFileSettings(overwrite=True))
    assert not (tmp_path / "manifest.json").exists()
    write_nquads_part_files(lines_frame(spark, LINES[3:5]), str(tmp_path), PartFileSettings(overwrite=True))
    assert read_parts(tmp_path) == [sorted(LINES[3:5], key=str.encode)]


def test_empty_input_gives_a_manifest_that_lists_no_files(spark, tmp_path):
    assert write_nquads_part_files(lines_frame(spark, LINES).where("false"), str(tmp_path)).parts == ()
    assert read_parts(tmp_path) == []


@pytest.mark.slow
def test_partition_number_is_parsed_from_spark_file_name():
    assert parse_partition_number("part-00012-3f-7.c000.txt.gz") == 12
    assert parse_partition_number("file:/part-1-x/kind=statistics/part-00003-3f-7.c000.txt") == 3
    with pytest.raises(ValueError, match="_SUCCESS"):
        parse_partition_number("_SUCCESS")


@pytest.mark.slow
def test_unknown_compression_is_rejected_with_valid_choices():
    with pytest.raises(HistoryError, match="'lzma' is not one of gzip, none"):
        PartFileSettings("lzma")


def test_manifest_sums_lines():
    assert PartsManifest((PartFileManifestEntry("a", 2, 20), PartFileManifestEntry("b", 3, 30))).total_lines == 5
