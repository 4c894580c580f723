"""Tests of the triples of a register's mapping, without and with Spark."""

from __future__ import annotations

import gzip
import json

import pytest
from support.mapping_files import form
from support.registers import STATIONS_HEADER, STATIONS_MAPPING, list_facts

from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.plain.evaluation import format_quad
from triplewire.clients.historic.plain.preview import map_all_rows
from triplewire.clients.historic.register import Register

TYPED_MAPPING = """
base = "http://example.org/"
register = "register/meters"

[source]
path = "{path}"
{settings}

[[description]]
sensor = {{ column = "id" }}
type = "Meter"
latitude = {{ column = "lat", decimal = "," }}
longitude = {{ column = "lon", decimal = "," }}

[description.properties]
id = {{ column = "id", datatype = "string" }}
power = {{ column = "power", datatype = "decimal", decimal = ",", grouping = "." }}
active = {{ column = "active", datatype = "boolean" }}
installed = {{ column = "installed", datatype = "date", formats = ["dd.MM.yyyy"] }}
checked = {{ column = "checked", datatype = "dateTime", zone = "Europe/Berlin" }}
feeds = {{ sensor = {{ column = "feeds" }} }}

[[description]]
thing = {{ template = "site/{{site}}" }}
geometry = "shape"
"""
COLUMNS = ("id", "lat", "lon", "power", "active", "installed", "checked", "feeds", "site", "shape")
ROWS = [
    ("bare", "", "", "n/a", "", "", "", "", "", ""),
    ("007", "52,50", "-13,4", "1.234,5", "Yes", "31.01.2024", "2024-07-01 12:00", "a/b \u00e9", "x", "POINT (1 2)"),
    ("bad", "152,5", "13", "lots", "maybe", "31.02.2024", "soon", "", "y", "POINT (1,5 2)"),
    ("half", "", "13", "", "", "", "", "", "", ""),
    ("", "1", "2", "3", "", "", "", "", "", ""),
]
EXPECTED_FACTS = {
    "sensor/bare": {"type": "<Meter>", "id": "bare"},
    "sensor/007": {
        "type": "<Meter>",
        "id": "007",
        "lat": "52.5^decimal",
        "long": "-13.4^decimal",
        "asWKT": "POINT(-13.4 52.5)^wktLiteral",
        "power": "1234.5^decimal",
        "active": "true^boolean",
        "installed": "2024-01-31^date",
        "checked": "2024-07-01T10:00:00Z^dateTime",
        "feeds": "<sensor/a%2Fb%20\u00e9>",
    },
    "site/x": {"asWKT": "POINT(1 2)^wktLiteral"},
    "sensor/bad": {"type": "<Meter>", "id": "bad"},
    "site/y": {},
    "sensor/half": {"type": "<Meter>", "id": "half"},
}


def write_typed_register(folder, format_):
    if format_ == "csv":
        (folder / "meters.csv").write_text("".join(";".join(row) + "\n" for row in (COLUMNS, *ROWS)), encoding="utf-8")
        return form(folder, TYPED_MAPPING.format(path="meters.csv", settings='delimiter = ";"'))
    records = [dict(zip(COLUMNS, row, strict=True)) for row in ROWS]
    records[0] |= {"shape": None, "lat": None}
    records[1] |= {"lat": 52.5, "lon": -13.4, "active": True, "shape": {"type": "Point", "coordinates": [1.0, 2, 3]}}
    (folder / "meters.json").write_text(json.dumps(records))
    return form(folder, TYPED_MAPPING.format(path="meters.json", settings='iterator = "$[*]"'))


@pytest.mark.parametrize("format_", ["csv", "json"])
def test_values_get_their_types_and_each_invalid_value_is_reported(tmp_path, format_):
    facts, rejections = list_facts(write_typed_register(tmp_path, format_))
    assert facts == EXPECTED_FACTS
    invalid_values, missing_latitude, _missing_id = rejections
    for value in ("152.5", "lots", "maybe", "31.02.2024", "soon", "POINT (1,5 2)"):
        assert f": '{value}" in invalid_values
    assert "lat:" in missing_latitude


@pytest.mark.parametrize("format_", ["csv", "json"])
def test_spark_gives_the_same_triples_and_rejections(spark, tmp_path, format_):
    from triplewire.clients.historic.mapping_run import run_mapping

    mapping = write_typed_register(tmp_path, format_)
    report = run_mapping(spark, mapping, {}, str(tmp_path / "out"))
    parts = b"".join(gzip.decompress(part.read_bytes()) for part in tmp_path.glob("out/*/kind=quads/part-*"))
    plain = map_all_rows(mapping)
    assert set(parts.decode().splitlines()) == set(map(format_quad, plain.quads))
    assert report.rejected == len(plain.rejections)


@pytest.mark.parametrize(("capacity", "has_conflict"), [("18", False), ("20", True)])
def test_repeated_id_is_noted_and_different_values_conflict(tmp_path, capacity, has_conflict):
    rows = f"7,Park,59,10,18,west\n8,Pier,59,10,9,west\n7,Park,59,10,{capacity},west\n"
    (tmp_path / "stations.csv").write_text(STATIONS_HEADER + rows)
    mapping = form(tmp_path, STATIONS_MAPPING)
    result = map_all_rows(mapping)
    (note,) = result.notes
    assert "sensor/7" in note
    assert "2, 4" in note
    assert ("sensor/7" in Register.from_quads(mapping, result.quads).describe_conflicts()) == has_conflict


@pytest.mark.parametrize(
    ("old", "new", "key"),
    [
        ('register = "register/stations"', "", "register"),
        ("[source]", '[time]\ncolumn = "t"\n[source]', "time"),
        ('longitude = "lon"', "", r"description\[1\]"),
        ('"integer"', '"int"', r"description\[1\]\.properties\.capacity\.datatype"),
        ('"integer"', '"integer", unit = "m"', r"description\[1\]\.properties\.capacity\.unit"),
        ('"integer"', '"date", zone = "CET"', r"description\[1\]\.properties\.capacity\.zone"),
        (
            '{ thing = { template = "area/{area}" } }',
            '{ iri = "area" }',
            r"description\[1\]\.properties\.area",
        ),
    ],
)
def test_invalid_register_mapping_names_the_key(tmp_path, old, new, key):
    with pytest.raises(MappingError, match=f"toml: {key}: "):
        form(tmp_path, STATIONS_MAPPING.replace(old, new))
