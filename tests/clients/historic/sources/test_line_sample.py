"""Tests of sampling lines without reading whole files."""

from __future__ import annotations

import gzip

import pytest

from triplewire.clients.historic.sources.files import sample_lines


def collect_lines(frame):
    return [row.value for row in frame.collect()]


@pytest.fixture
def files(tmp_path):
    """Return the URIs of three files of unequal size, one of them empty, and all their lines."""
    lines = [f"line {number} \u00e4 {'x' * (number % 50)}" for number in range(20_000)]
    uris = []
    for name, part in (("a", lines[:15_000]), ("b", []), ("c d", lines[15_000:])):
        path = tmp_path / name
        path.write_text("".join(f"{line}\n" for line in part), newline="")
        uris.append(path.as_uri())
    return uris, lines


def test_sample_has_complete_distinct_lines_spread_over_all_files(spark, files):
    uris, lines = files
    result = collect_lines(sample_lines(spark, uris, 0.1, "UTF-8"))
    numbers = [int(line.split()[1]) for line in result]
    assert result == [lines[number] for number in numbers]
    assert numbers == sorted(set(numbers))
    assert 1700 < len(numbers) < 2300
    assert 4 < sum(number < 5000 for number in numbers) / 100 < 6
    assert 4 < sum(number >= 15_000 for number in numbers) / 100 < 6


def test_full_fraction_samples_nearly_every_line_once(spark, files):
    uris, lines = files
    result = collect_lines(sample_lines(spark, uris, 1.0, "UTF-8"))
    assert len(set(result)) == len(result)
    assert set(result) <= set(lines)
    assert len(result) > 0.99 * len(lines)


def test_line_sample_is_held_in_memory_so_its_spark_plan_scans_no_file(spark, files):
    frame = sample_lines(spark, files[0], 0.01, "UTF-8").selectExpr("length(value) AS u")
    assert frame._jdf.queryExecution().optimizedPlan().nodeName() == "LocalRelation"


def test_line_sample_is_none_for_compressed_file_or_overlong_line(spark, tmp_path):
    packed = tmp_path / "a.csv.gz"
    packed.write_bytes(gzip.compress(b"a\nb\n" * 1000))
    assert sample_lines(spark, [packed.as_uri()], 0.5, "UTF-8") is None
    long = tmp_path / "long"
    long.write_bytes(b"x" * 1_000_000)
    assert sample_lines(spark, [long.as_uri()], 0.01, "UTF-8") is None


def test_sample_decodes_charset_and_strips_carriage_returns(spark, tmp_path):
    path = tmp_path / "a"
    path.write_bytes("gr\u00fcn\r\n".encode("latin-1") * 2000)
    assert set(collect_lines(sample_lines(spark, [path.as_uri()], 0.2, "ISO-8859-1"))) == {"gr\u00fcn"}


@pytest.mark.parametrize(("file_count", "fraction"), [(32, 0.05), (128, 0.5)])
def test_sample_of_similar_files_has_their_names_and_all_their_sections(spark, tmp_path, file_count, fraction):
    paths = [tmp_path / f"day {number}" for number in range(file_count)]
    for path in paths:
        path.write_text("".join(f"{sensor}\t{path.as_uri()}\n" * 25 for sensor in range(8)))
    rows = sample_lines(spark, [path.as_uri() for path in paths], fraction, "UTF-8").collect()
    assert all(row.value[2:] == row.file for row in rows)
    assert {int(row.value[0]) for row in rows} == set(range(8))
    assert len(rows) == pytest.approx(200 * file_count * fraction, rel=0.1)
