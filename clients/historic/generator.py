"""Generates synthetic sensor data as CSV, with one row for each station, property and time.

The same row count, seed and share of broken rows give the same bytes. Rows are streamed, so any number fits
in memory.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from random import Random

CSV_HEADER = "station,property,value,unit,time\n"
_FIRST_MEASUREMENT_TIME = datetime(2015, 1, 1, tzinfo=UTC)
_MEASUREMENT_INTERVAL = timedelta(minutes=10)
_STATION_TIME_ZONES = tuple(timezone(timedelta(minutes=minutes)) for minutes in (0, 60, -300, 345))
_STATION_COUNT = 100


@dataclass(frozen=True, slots=True)
class SyntheticSensorProperty:
    """A measured property whose value follows a daily sine wave around a mean."""

    name: str
    unit: str
    mean: float
    daily_amplitude: float


MEASURED_PROPERTIES = (
    SyntheticSensorProperty("temperature", "°C", 11.0, 9.0),
    SyntheticSensorProperty("humidity", "%", 65.0, 20.0),
    SyntheticSensorProperty("pressure", "hPa", 1013.0, 8.0),
    SyntheticSensorProperty("wind", "m/s", 4.0, 3.0),
)

# Each function takes the five cells of a valid row and introduces one error.
ROW_CORRUPTERS_BY_NAME: dict[str, Callable[[list[str]], list[str]]] = {
    "no number": lambda row: [*row[:2], "n/a", *row[3:]],
    "two points": lambda row: [*row[:2], "1.2.3", *row[3:]],
    "a unit in the number": lambda row: [*row[:2], f"{row[2]} C", *row[3:]],
    "no such day": lambda row: [*row[:4], "2015-02-30T00:00:00Z"],
    "no such hour": lambda row: [*row[:4], "2015-03-01T25:00:00Z"],
    "no moment": lambda row: [*row[:4], "yesterday"],
    "no time": lambda row: [*row[:4], ""],
    "no value": lambda row: [*row[:2], "", *row[3:]],
    "no station": lambda row: ["", *row[1:]],
    "no property": lambda row: [row[0], "", *row[2:]],
    "too many cells": lambda row: [*row, "more", "and more"],
    "too few cells": lambda row: row[:3],
}


def generate_sensor_csv_rows(count: int, seed: int = 1, broken: float = 0.0) -> Iterator[str]:
    """Yield the header and `count` lines of CSV.

    `broken` is the share of rows with an error; the kinds of error alternate.

    Raises:
        ValueError: `broken` is not between 0 and 1.
    """
    if not 0.0 <= broken <= 1.0:
        raise ValueError(f"the share of broken rows is {broken}; it must be between 0 and 1")
    rng = Random(seed)  # noqa: S311 - the output must be reproducible
    corruptions = tuple(ROW_CORRUPTERS_BY_NAME.values())
    broken_count = 0
    yield CSV_HEADER
    for number in range(count):
        row = _generate_measurement_row(number, rng)
        if broken and rng.random() < broken:
            row = corruptions[broken_count % len(corruptions)](row)
            broken_count += 1
        yield ",".join(row) + "\n"


def _generate_measurement_row(number: int, rng: Random) -> list[str]:
    time_index, series_index = divmod(number, _STATION_COUNT * len(MEASURED_PROPERTIES))
    station, property_index = divmod(series_index, len(MEASURED_PROPERTIES))
    measured_property = MEASURED_PROPERTIES[property_index]
    time = (_FIRST_MEASUREMENT_TIME + time_index * _MEASUREMENT_INTERVAL).astimezone(
        _STATION_TIME_ZONES[station % len(_STATION_TIME_ZONES)]
    )
    daily_wave = math.sin((time_index % 144) / 144 * math.tau)
    value = max(
        measured_property.mean + measured_property.daily_amplitude * daily_wave + rng.gauss(0.0, 0.5),
        0.0 if property_index else -60.0,
    )
    return [
        f"S{station:03}",
        measured_property.name,
        f"{value:.2f}",
        measured_property.unit,
        time.isoformat(),
    ]
