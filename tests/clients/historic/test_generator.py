"""Tests of the generator of synthetic sensor data."""

import csv
import tracemalloc
from datetime import datetime
from itertools import islice

import pytest

from triplewire.clients.historic.generator import (
    MEASURED_PROPERTIES,
    ROW_CORRUPTERS_BY_NAME,
    generate_sensor_csv_rows,
)


def parse_csv(lines):
    return list(csv.reader(lines))


def is_valid_row(row):
    station, name, value, unit, time = row
    float(value)
    return (
        bool(station) and name in {p.name for p in MEASURED_PROPERTIES} and datetime.fromisoformat(time).tzinfo and unit
    )


def test_generated_rows_are_distinct_observations_of_several_stations_and_time_zones():
    header, *result = parse_csv(generate_sensor_csv_rows(2000))

    assert header == ["station", "property", "value", "unit", "time"]
    assert len(result) == 2000
    assert all(is_valid_row(row) for row in result)
    assert len({row[0] for row in result}) == 100
    assert {row[1] for row in result} == {p.name for p in MEASURED_PROPERTIES}
    assert len({datetime.fromisoformat(row[4]).utcoffset() for row in result}) == 4
    assert len({(row[0], row[1], datetime.fromisoformat(row[4])) for row in result}) == 2000


def test_same_seed_generates_the_same_leading_rows_regardless_of_row_count():
    assert list(generate_sensor_csv_rows(500, 7, 0.1)) == list(generate_sensor_csv_rows(500, 7, 0.1))
    assert list(generate_sensor_csv_rows(500, 7)) != list(generate_sensor_csv_rows(500, 8))
    assert list(islice(generate_sensor_csv_rows(10**9, 7, 0.1), 501)) == list(generate_sensor_csv_rows(500, 7, 0.1))


def test_generator_corrupts_about_the_requested_fraction_of_rows_making_each_invalid():
    good, broken = (
        parse_csv(generate_sensor_csv_rows(6000, 3)),
        parse_csv(generate_sensor_csv_rows(6000, 3, 0.01)),
    )
    assert 30 < len(broken) - sum(map(_is_valid_or_header, broken)) < 100
    assert len(ROW_CORRUPTERS_BY_NAME) == 12
    for kind, breaks in ROW_CORRUPTERS_BY_NAME.items():
        assert not _is_valid_or_header(breaks(good[1])), kind


def _is_valid_or_header(row):
    try:
        return bool(is_valid_row(row))
    except ValueError:
        return row[0] == "station"


@pytest.mark.slow
def test_rows_are_generated_in_constant_memory():
    tracemalloc.start()
    count = sum(1 for _ in islice(generate_sensor_csv_rows(10**8, 1, 0.01), 50_000))
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()

    assert count == 50_000
    assert peak < 1_000_000


@pytest.mark.parametrize("share", [-0.1, 1.1])
def test_fraction_of_corrupt_rows_outside_0_to_1_is_rejected(share):
    with pytest.raises(ValueError, match="share"):
        list(generate_sensor_csv_rows(1, broken=share))
