"""The reading of shapes, and the grouping and coloring of places, apart from any drawing."""

from __future__ import annotations

import json
import math
import random
from itertools import combinations

import pytest

pytestmark = pytest.mark.slow

EPSG = "http://www.opengis.net/def/crs/EPSG/0/"
RING = [[0, 0], [4, 0], [4, 4], [0, 0]]
HOLE = [[2, 1], [3, 1], [3, 2], [2, 1]]
NO_SHAPE = {"points": [], "lines": [], "polygons": [], "system": None}
SPACING = [40, 27]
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


def scatter_places(generator):
    """Return towns of different sizes among single places. Some positions are equal, or on the edges of cells."""
    origin = generator.choice([0, -1000, 2**32])  # the last is at the highest zoom
    digits = generator.choice([-1, 0, 9])
    places = []
    for count in [150, 60, 20] + [1] * 70:
        x, y = generator.uniform(-300, 300), generator.uniform(-200, 200)
        spread = generator.uniform(3, 40)
        for _ in range(count):
            place = {"id": len(places), "urgent": False}
            place["x"] = origin + round(generator.gauss(x, spread), digits)
            place["y"] = origin + round(generator.gauss(y, spread), digits)
            if generator.random() < 0.7:
                place |= {"level": 0.5, "urgent": generator.random() < 0.05}
            places.append(place)
    return places


def cluster_places(call, places):
    expression = "it.clusterPlaces(JSON.parse(arguments[0]), arguments[1], ({ urgent }) => urgent)"
    return json.loads(call("map/clusters", f"JSON.stringify({expression})", json.dumps(places), SPACING))


def position(place):
    return place["x"], place["y"]


def touch(a, b):
    return abs(a["x"] - b["x"]) < SPACING[0] and abs(a["y"] - b["y"]) < SPACING[1]


def rank(place):
    return 0 if place["urgent"] else 1 if "level" in place else 2


def describe_clusters(clusters):
    return [(position(cluster["seed"]), {place["id"] for place in cluster["places"]}) for cluster in clusters]


@pytest.mark.parametrize("seed", range(12))
def test_each_place_joins_the_nearest_marker_whatever_the_order(call, seed):
    generator = random.Random(seed)
    places = scatter_places(generator)

    clusters = cluster_places(call, places)

    seeds = [cluster["seed"] for cluster in clusters]
    assert sorted(place["id"] for cluster in clusters for place in cluster["places"]) == list(range(len(places)))
    assert not any(touch(a, b) for a, b in combinations(seeds, 2))
    for cluster in clusters:
        assert cluster["seed"] in cluster["places"]
        for place in cluster["places"]:
            candidates = [position(other) for other in seeds if touch(other, place) and rank(other) <= rank(place)]
            assert position(cluster["seed"]) in candidates
            distances = [math.dist(position(place), candidate) for candidate in candidates]
            assert math.dist(position(place), position(cluster["seed"])) == pytest.approx(min(distances))
    generator.shuffle(places)
    assert describe_clusters(cluster_places(call, places)) == describe_clusters(clusters)


@pytest.mark.parametrize("seed", range(8))
def test_marker_stands_in_the_town_and_not_on_the_places_around_it(call, seed):
    generator = random.Random(seed)
    town = (generator.uniform(-50, 50), generator.uniform(-50, 50))
    places = [
        {"x": generator.gauss(town[0], spread), "y": generator.gauss(town[1], spread)}
        for spread in [3] * 200 + [40] * 100
    ]
    largest = max(cluster_places(call, places), key=lambda cluster: len(cluster["places"]))
    assert len(largest["places"]) >= 200
    assert math.dist(position(largest["seed"]), town) < 5


def test_urgent_place_leaves_distant_markers_where_they_are(call):
    street = [{"id": index, "x": 21 * index, "y": 0, "level": 0.5} for index in range(100)]
    before = describe_clusters(cluster_places(call, street))
    for index in range(8):
        places = [{**place, "urgent": place["id"] == index} for place in street]
        assert describe_clusters(cluster_places(call, places))[-20:] == before[-20:]


def test_painted_pixel_has_the_color_of_the_nearest_dot_of_the_highest_rank(call):
    generator = random.Random(1)
    dots = [[generator.randint(-2, 31), generator.randint(-2, 21), index % 3, index] for index in range(40)]
    paint = """(raster => {
        for (const dot of arguments) raster.add(...dot);
        return [...raster.finish(arguments.map((_, index) => [index, 0, 0])).data];
    })(new it.DotRaster(30, 20, 2.5))"""
    expected = []
    for y in range(20):
        for x in range(30):
            claims = [(dot[2], -math.dist((x, y), dot[:2]), dot[3]) for dot in dots if math.dist((x, y), dot[:2]) < 2.5]
            expected += [max(claims)[2], 0, 0, 255] if claims else [0, 0, 0, 0]
    assert call("map/dot_raster", paint, *dots) == expected
    assert call("map/dot_raster", paint, *reversed(dots)) == expected


def color_places(call, values, **options):
    """Return the level of each value's color, and the texts at the ends of the legend's scale."""
    expression = """(([values, options]) => {
        const datatype = "http://www.w3.org/2001/XMLSchema#double";
        const rows = values.map(value => ({ v: { type: "literal", datatype, value: String(value) } }));
        const places = rows.map(row => ({ row }));
        const [scale] = new it.Marks(places, ["v"], rows, options, () => "").renderLegend(false);
        const ends = [1, 3].map(index => scale.children[index].textContent.replace(/\\s/, " "));
        return [places.map(place => it.summarize([place]).level), ends];
    })(arguments)"""
    return call("map/marks", expression, values, options)


def test_outliers_get_the_colors_of_the_ends_of_the_scale(call):
    levels, ends = color_places(call, [-999, *range(11), 9999])
    assert levels == pytest.approx([0, *(value / 10 for value in range(11)), 1])
    assert ends == ["≤ 0", "≥ 10"]


@pytest.mark.parametrize(
    ("values", "options", "ends"),
    [
        (list(range(101)), {}, ["0", "100"]),
        ([1, 2, 3, 900], {}, ["1", "900"]),
        ([0] * 50 + [1], {}, ["0", "1"]),
        ([0] * 300 + [*range(1, 11), 900], {}, ["0", "≥ 10"]),
        ([*range(80), *range(901, 921)], {}, ["0", "≥ 915"]),
        ([*range(11), 900], {"warnAbove": "50"}, ["0", "50"]),
        ([-900, *range(11)], {"warnAbove": "8"}, ["≤ 0", "8"]),
        ([-900, *range(11)], {"warnAbove": "-5"}, ["-900", "-5"]),
    ],
)
def test_scale_of_colors_leaves_out_only_a_few_far_values_and_keeps_limits(call, values, options, ends):
    assert color_places(call, values, **options)[1] == ends
