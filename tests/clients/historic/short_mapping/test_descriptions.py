"""Tests of the `[[description]]` tables of a short mapping."""

from __future__ import annotations

import pytest
from support.mapping_files import form
from support.plain_mapping import map_sources

from triplewire.clients.historic.errors import MappingError

HEAD = """
base = "https://example.org/"
sensor = { column = "s" }
[source]
path = "a.csv"
[time]
column = "t"
zone = "UTC"
[[observation]]
property = "temperature"
value = "v"
[[description]]
"""
XSD = "http://www.w3.org/2001/XMLSchema#"


def test_sensor_metadata_from_a_second_csv_gets_the_same_sensor_iri_as_observations(tmp_path):
    mapping = form(
        tmp_path,
        HEAD
        + """
        sensor = { column = "id" }
        type = ["sosa:Sensor", "sosa:Platform"]
        label = "name"
        language = "de"
        latitude = "lat"
        longitude = "lon"
        source = { path = "stations.csv" }
        properties = { "saref:hasModel" = "model" }
        """,
    )
    rows = {
        "a.csv": [{"s": "7", "t": "2026-07-01", "v": "1"}],
        "stations.csv": [{"id": "7", "name": "Dach", "lat": "52.50", "lon": "-13.4", "model": None}],
    }
    lines, rejections = map_sources(rows, mapping)
    assert not rejections
    start = "<https://example.org/sensor/7> "
    assert {line.removeprefix(start) for line in lines if line.startswith(start)} == {
        "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type> <http://www.w3.org/ns/sosa/Sensor> .",
        "<http://www.w3.org/1999/02/22-rdf-syntax-ns#type> <http://www.w3.org/ns/sosa/Platform> .",
        '<http://www.w3.org/2000/01/rdf-schema#label> "Dach"@de .',
        f'<http://www.w3.org/2003/01/geo/wgs84_pos#lat> "52.5"^^<{XSD}decimal> .',
        f'<http://www.w3.org/2003/01/geo/wgs84_pos#long> "-13.4"^^<{XSD}decimal> .',
    }
    assert f"{start.strip()} ." in {line.split(" ", 2)[2] for line in lines if "madeBySensor" in line}


def test_sensor_metadata_given_as_constants_yields_triples_without_its_own_source_file(tmp_path):
    mapping = form(
        tmp_path,
        HEAD + 'sensor = "sensor/roof"\nlabel = { text = "Roof" }\nlatitude = 52.5\naltitude = 34\n',
    )
    lines, _ = map_sources({"a.csv": [{"s": "7", "t": "2026-07-01", "v": "1"}]}, mapping)
    assert {line.split(" ", 2)[2] for line in lines if line.startswith("<https://example.org/sensor/roof>")} == {
        '"Roof" .',
        f'"52.5"^^<{XSD}decimal> .',
        f'"34"^^<{XSD}decimal> .',
    }


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ('label = "name"', r"description\[1\]: must describe one of sensor, feature"),
        ('sensor = "a"\nfeature = "b"\nlabel = "x"', "has 2 of them"),
        ('sensor = "a"', r"description\[1\]: has no facts"),
        ('sensor = "a"\nlabl = "x"', r"description\[1\]\.labl: is not a valid key; did you mean label"),
        ('sensor = "a"\nlabel = "x"\nlanguage = "german"', "'german' is not a language tag"),
        ('sensor = "a"\nlabel = { txt = "x" }', r"description\[1\]\.label\.text: is missing"),
        ('sensor = "a"\ntype = "q:x"', "the prefix q: is not known"),
        ('sensor = "a"\nlatitude = true', r"description\[1\]\.latitude: must be a string"),
        ('sensor = "a"\nlabel = "x"\nsource = { path = "a.csv" }', "main source"),
    ],
)
def test_invalid_description_table_raises_mapping_error_with_its_cause(tmp_path, text, problem):
    with pytest.raises(MappingError, match=problem):
        form(tmp_path, HEAD + text)
