"""Tests of reading mapping files, and of the example mappings in conf/historic."""

from __future__ import annotations

import csv
import io
from pathlib import Path

import pytest
from support.plain_mapping import map_rows

from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.plan import RowRejectionReason

EXAMPLES = Path(__file__).parents[3] / "conf" / "historic"
WEATHER = """date,precipitation,temp_max,temp_min,wind,weather
2012/01/01,0.0,12.8,5.0,4.7,drizzle
2012/01/02,10.9,10.6,,4.5,rain
"""


def parse_csv_rows(text: str) -> list[dict[str, str | None]]:
    return [{name: cell or None for name, cell in row.items()} for row in csv.DictReader(io.StringIO(text))]


def test_file_suffix_selects_the_mapping_language(tmp_path):
    form = read_mapping(EXAMPLES / "seattle-weather.toml", "http://example.com/")
    assert form.base_iri == "https://example.org/seattle/"
    assert read_mapping(EXAMPLES / "seattle-weather.ttl", "http://example.com/").base_iri == "http://example.com/"


@pytest.mark.parametrize("name", ["seattle-weather.toml", "seattle-weather.ttl", "seattle-temps.toml"])
def test_example_mapping_is_valid(name):
    mapping = read_mapping(EXAMPLES / name)
    assert mapping.sources[0].path.startswith(str(EXAMPLES))
    assert mapping.rules


def test_toml_and_rml_examples_give_the_same_maximum_temperatures():
    result = []
    for name in ("seattle-weather.toml", "seattle-weather.ttl"):
        lines, rejections = map_rows(parse_csv_rows(WEATHER), read_mapping(EXAMPLES / name))
        assert not rejections
        result.append(
            sorted(
                line.split(" ", 2)[2]
                for line in lines
                if "/observation/sea-tac/maximumTemperature/" in line and "hasSimpleResult" in line
            )
        )
    assert (
        result[0]
        == result[1]
        == [f'"{value}"^^<http://www.w3.org/2001/XMLSchema#double> .' for value in ("1.06E1", "1.28E1")]
    )


def test_empty_cell_gives_no_observation():
    lines, _ = map_rows(parse_csv_rows(WEATHER), read_mapping(EXAMPLES / "seattle-weather.toml"))
    assert sum(line.endswith("<http://www.w3.org/ns/sosa/Observation> .") for line in lines) == 9


def test_time_in_skipped_spring_hour_is_rejected():
    """The real file has such a row: March 14, 2010, 2:00 in Seattle."""
    text = "date,temp\n2010/03/14 01:00,40.1\n2010/03/14 02:00,40.0\n2010/03/14 03:00,39.8\n"
    lines, rejections = map_rows(parse_csv_rows(text), read_mapping(EXAMPLES / "seattle-temps.toml"))
    assert rejections == [(1, RowRejectionReason.IMPOSSIBLE_TIME)]
    times = sorted(line.split('"')[1] for line in lines if "resultTime" in line)
    assert times == ["2010-03-14T09:00:00Z", "2010-03-14T10:00:00Z"]
