"""The reading of shapes and the grouping of places, apart from any drawing."""

from __future__ import annotations

import json
import random
from itertools import combinations

import pytest

pytestmark = pytest.mark.slow

EPSG = "http://www.opengis.net/def/crs/EPSG/0/"
RING = [[0, 0], [4, 0], [4, 4], [0, 0]]
HOLE = [[2, 1], [3, 1], [3, 2], [2, 1]]
NO_SHAPE = {"points": [], "lines": [], "polygons": [], "system": None}
PARSE = """(() => { try { return it[arguments[0]](arguments[1]) }
    catch (error) { if (error instanceof it.ShapeError) return null; throw error } })()"""


@pytest.mark.parametrize(
    ("text", "shape"),
    [
        (" point ( 1.5e1  -2 ) ", {"points": [[15, -2]]}),
        ("POINT Z (1 2 3)", {"points": [[1, 2]]}),
        ("POINTZM(1 2 3 4)", {"points": [[1, 2]]}),
        ("MULTIPOINT(1 2, 3 4)", {"points": [[1, 2], [3, 4]]}),
        ("MULTIPOINT((1 2), EMPTY, (3 4))", {"points": [[1, 2], [3, 4]]}),
        ("MULTILINESTRING((1 2, 3 4), (5 6, 7 8))", {"lines": [[[1, 2], [3, 4]], [[5, 6], [7, 8]]]}),
        ("POLYGON((0 0, 4 0, 4 4, 0 0), (2 1, 3 1, 3 2, 2 1))", {"polygons": [[RING, HOLE]]}),
        ("MULTIPOLYGON(((0 0, 4 0, 4 4, 0 0)), ((2 1, 3 1, 3 2, 2 1)))", {"polygons": [[RING], [HOLE]]}),
        (
            "GEOMETRYCOLLECTION(POINT EMPTY, POINT(1 2), GEOMETRYCOLLECTION(LINESTRING M (1 2 0, 3 4 0)))",
            {"points": [[1, 2]], "lines": [[[1, 2], [3, 4]]]},
        ),
        (f"<{EPSG}4326> LINESTRING(1 2, 3 4)", {"lines": [[[2, 1], [4, 3]]], "system": "degrees"}),
        ("<urn:ogc:def:crs:EPSG::4326> POINT(1 2)", {"points": [[2, 1]], "system": "degrees"}),
        ("<http://www.opengis.net/def/crs/OGC/1.3/CRS84>POINT(1 2)", {"points": [[1, 2]], "system": "degrees"}),
        (f"<{EPSG}25832> POINT(1 2)", {"points": [[1, 2]], "system": "plan"}),
    ],
)
def test_wkt_is_read(call, text, shape):
    assert call("map/shapes", PARSE, "parseWkt", text) == NO_SHAPE | shape


def test_geojson_features_and_collections_are_read(call):
    polygon = {"type": "MultiPolygon", "coordinates": [[RING, HOLE]]}
    collection = {"type": "GeometryCollection", "geometries": [{"type": "Point", "coordinates": [1, 2, 3]}, polygon]}
    features = [{"type": "Feature", "geometry": geometry} for geometry in (None, collection)]
    shape = call("map/shapes", PARSE, "parseGeoJson", json.dumps({"type": "FeatureCollection", "features": features}))
    assert shape == {"points": [[1, 2]], "lines": [], "polygons": [[RING, HOLE]], "system": "degrees"}


def test_malformed_shapes_are_refused(call):
    wkt_texts = ["", "POINT", "POINT EMPTY", "POINT(1)", "POINT(1 2) 3", "POINT(1, 2)", "POINT(1 x)", "POINT(1e999 0)"]
    wkt_texts += ["POINT(0x10 1)", "LINESTRING(1 2)", "POLYGON(0 0, 1 0, 1 1)", "POINT" + "(" * 100_000, "TIN(1 2)"]
    geojson_texts = ["", "null", "[]", '{"type": "Point"}', '{"type": "Point", "coordinates": ["1", 2]}']
    geojson_texts += ['{"type": "Feature"}', '{"type": "MultiPoint", "coordinates": [null]}']
    for parser, texts in (("parseWkt", wkt_texts), ("parseGeoJson", geojson_texts)):
        assert [text[:30] for text in texts if call("map/shapes", PARSE, parser, text)] == []


def test_marker_of_a_concave_polygon_lies_within_it(call):
    outline = [[0, 0], [30, 0], [30, 10], [27, 10], [27, 3], [0, 3]]
    frame = [[[0, 0], [9, 0], [9, 9], [0, 9]], [[1, 1], [8, 1], [8, 8], [1, 8]]]
    find = "it.findAnchors({ points: [], lines: [], polygons: [arguments[0]] })"
    assert call("map/geometry", find, [outline]) == [[15, 1.5]]
    ((x, y),) = call("map/geometry", find, frame)
    assert 3.5 < max(abs(x - 4.5), abs(y - 4.5)) < 4.5


@pytest.mark.parametrize("seed", range(5))
def test_clusters_keep_apart_and_each_urgent_place_is_next_to_an_urgent_seed(call, seed):
    generator = random.Random(seed)
    places = [
        {"id": index, "x": generator.gauss(0, 150), "y": generator.gauss(0, 90), "urgent": generator.random() < 0.1}
        for index in range(400)
    ]
    clusters = call("map/clusters", "it.clusterPlaces(arguments[0], [40, 27], ({ urgent }) => urgent)", places)

    def touch(a, b):
        return abs(a["x"] - b["x"]) < 40 and abs(a["y"] - b["y"]) < 27

    assert sorted(place["id"] for cluster in clusters for place in cluster["places"]) == list(range(400))
    assert not any(touch(a["seed"], b["seed"]) for a, b in combinations(clusters, 2))
    for cluster in clusters:
        assert cluster["seed"] in cluster["places"]
        for place in cluster["places"]:
            assert not place["urgent"] or (cluster["seed"]["urgent"] and touch(place, cluster["seed"]))
