"""Tests of the conversion of geometries to WKT."""

from __future__ import annotations

import json

import pytest
from pyoxigraph import Store

from triplewire.clients.historic.geometries import GEOSPARQL, convert_to_wkt

RING = [[10, 50], [11, 50], [11, 51.5], [10, 50]]
GEOMETRIES = [
    {"type": "Point", "coordinates": [-0.00001, 51.5]},
    {"type": "MultiPoint", "coordinates": RING[:2]},
    {"type": "LineString", "coordinates": RING[:3]},
    {"type": "MultiLineString", "coordinates": [RING[:2], RING[1:3]]},
    {"type": "Polygon", "coordinates": [[[0, 0], [90, 0], [0, 89], [0, 0]], RING]},
    {"type": "MultiPolygon", "coordinates": [[RING], [[[0, 0], [1, 0], [0, 1], [0, 0]]]]},
    {"type": "GeometryCollection", "geometries": [{"type": "Polygon", "coordinates": [RING]}] * 2},
]


@pytest.mark.parametrize("geometry", GEOMETRIES, ids=lambda geometry: geometry["type"])
def test_oxigraph_reads_the_wkt_as_the_original_geojson(geometry):
    wkt = convert_to_wkt(geometry)
    assert convert_to_wkt(json.dumps(geometry)) == convert_to_wkt(wkt) == wkt
    literal = f'"{wkt}"^^<{GEOSPARQL}wktLiteral>'
    (row,) = Store().query(f"SELECT (<http://www.opengis.net/def/function/geosparql/asGeoJSON>({literal}) AS ?g) {{}}")
    assert json.loads(row["g"].value) == geometry


@pytest.mark.parametrize(
    ("value", "first_axis", "wkt"),
    [
        (" point z ( 1.075E1 +59.90 12 ) ", "", "POINT(10.75 59.9)"),
        ("SRID=4326;MULTIPOINT (1 2, 3 4)", "", "MULTIPOINT((1 2), (3 4))"),
        ("(59.9, 10.75)", "latitude", "POINT(10.75 59.9)"),
        ("-0.0;59.9", "longitude", "POINT(0 59.9)"),
    ],
)
def test_other_notations_are_normalized(value, first_axis, wkt):
    assert convert_to_wkt(value, first_axis) == wkt


@pytest.mark.parametrize(
    "value",
    [
        "POINT(10,75 59,9)",
        "POINT(10 91)",
        "POINT(597000 6643000)",
        "POINT(1 2, 3 4)",
        "POINT(1.2.3 4)",
        "POINT(1 2",
        "POINT EMPTY",
        "SRID=25832;POINT(1 2)",
        "<http://www.opengis.net/def/crs/EPSG/0/4326> POINT(59.9 10.75)",
        "POLYGON((0 0, 1 0, 1 1, 0 1))",
        "LINESTRING(1 2)",
        "59.9, 10.75",
        {"type": "Point", "coordinates": ["1", "2"]},
        {"type": "Point", "coordinates": [float("nan"), 2]},
        {"type": "Polygon", "coordinates": RING},
        {"type": "Polygon", "coordinates": []},
        {"type": "Feature"},
        [10, 59],
        7,
        None,
    ],
)
def test_invalid_geometry_has_no_wkt(value):
    assert convert_to_wkt(value) is None
