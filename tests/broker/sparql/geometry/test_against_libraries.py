"""Each spatial function against GEOS or GeographicLib, on random valid geometries of all kinds and directions.

The vertices are on a small grid, so that the geometries often touch, and share points and edges.
"""

from __future__ import annotations

import json
import random
from itertools import pairwise

import numpy as np
import pytest
import shapely
from geographiclib.geodesic import Geodesic
from support.geometries import evaluate_all, wkt

from triplewire.broker.errors import RequestError
from triplewire.broker.sparql.geometry.functions import FUNCTIONS

SPHERE = Geodesic(6_371_008.8, 0)
SEEDS = [*range(3), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(3, 40))]


def match(*patterns):
    return lambda a, b: any(a.relate_pattern(b, pattern) for pattern in patterns)


def is_proper_part(a, b, *, is_tangential):
    boundaries_meet = a.relate(b)[4] != "F"
    return a.covered_by(b) and not a.equals(b) and boundaries_meet == is_tangential and (boundaries_meet or a.within(b))


RELATIONS = {
    **{
        f"sf{name}": getattr(shapely, name.lower())
        for name in ("Contains", "Crosses", "Disjoint", "Equals", "Intersects", "Overlaps", "Touches", "Within")
    },
    "ehContains": match("T*TFF*FF*"),
    "ehCoveredBy": match("TFF*TFT**"),
    "ehCovers": match("T*TFT*FF*"),
    "ehDisjoint": match("FF*FF****"),
    "ehEquals": shapely.equals,
    "ehInside": match("TFF*FFT**"),
    "ehMeet": match("FT*******", "F**T*****", "F***T****"),
    "ehOverlap": match("T*T***T**"),
    "rcc8dc": shapely.disjoint,
    "rcc8ec": shapely.touches,
    "rcc8eq": shapely.equals,
    "rcc8po": shapely.overlaps,
    "rcc8ntpp": lambda a, b: is_proper_part(a, b, is_tangential=False),
    "rcc8ntppi": lambda a, b: is_proper_part(b, a, is_tangential=False),
    "rcc8tpp": lambda a, b: is_proper_part(a, b, is_tangential=True),
    "rcc8tppi": lambda a, b: is_proper_part(b, a, is_tangential=True),
}
OVERLAYS = {
    "difference": shapely.difference,
    "intersection": shapely.intersection,
    "symDifference": lambda a, b: a.difference(b).union(b.difference(a)),
    "union": shapely.union,
}


def draw_geometry(rng, depth=0):
    def draw_points(count):
        return rng.sample([(x, y) for x in range(7) for y in range(7)], count)

    def draw_line():
        return shapely.LineString(draw_points(rng.randint(2, 5)))

    def draw_polygon():
        shell = draw_points(rng.randint(3, 5)) if rng.random() < 0.8 else [(0, 0), (0, 6), (6, 6), (6, 0)]
        holes = [draw_points(3) for _ in range(rng.randint(0, 1))]
        # The relations of GEOS 3.14 are wrong where a hole touches its shell on an edge of the other geometry.
        holes = [hole for hole in holes if shapely.LinearRing(hole).disjoint(shapely.LinearRing(shell))]
        return shapely.Polygon(shell[:: rng.choice([1, -1])], holes)

    kinds = [
        lambda: shapely.Point(*draw_points(1)),
        lambda: shapely.MultiPoint(draw_points(2) + draw_points(1)),
        draw_line,
        lambda: shapely.MultiLineString([draw_line(), draw_line()]),
        draw_polygon,
        lambda: shapely.MultiPolygon([draw_polygon(), draw_polygon()]),
        lambda: shapely.GeometryCollection([draw_geometry(rng, depth + 1) for _ in range(rng.randint(1, 3))]),
    ]
    draw = rng.choice(kinds if depth < 2 else kinds[:-1])
    while not (geometry := draw()).is_valid:
        pass
    return geometry


def shift(geometry, degrees):
    return shapely.transform(geometry, lambda positions: np.add(positions, (degrees, 0)))


def spell(rng, geometry):
    """Write a geometry in one of the ways that mean the same, also with longitudes that count from 0."""
    if geometry.bounds[2] < 0 and rng.random() < 0.3:
        geometry = shift(geometry, 360)
    swapped = shapely.transform(geometry, lambda positions: positions[:, ::-1])
    geojson = f"'{shapely.to_geojson(geometry)}'^^gsp:geoJSONLiteral"
    return rng.choice(
        [wkt(geometry.wkt), wkt(geometry.wkt), wkt(geometry.wkt.lower()), wkt(swapped.wkt, 4326), geojson]
    )


def compute(rng, calls, *geometries):
    """Return the value of each call, or only of those that are not refused."""
    where = " ".join(f"BIND({spell(rng, each)} AS ?{name})" for name, each in zip("ab", geometries, strict=False))
    try:
        return dict(zip(calls, evaluate_all(*calls.values(), where=where), strict=True))
    except RequestError:
        values = {}
        for name, call in calls.items():
            try:
                (values[name],) = evaluate_all(call, where=where)
            except RequestError as error:
                assert "triplewire[geo]" in str(error)  # noqa: PT017 - any call may succeed
        return values


def read_geojson(text):
    geometry = shapely.geometry.shape(json.loads(text))
    return shift(geometry, -360) if not geometry.is_empty and geometry.bounds[0] > 180 else geometry


def list_members(geometry, kind):
    if hasattr(geometry, "geoms"):
        return [member for part in geometry.geoms for member in list_members(part, kind)]
    return [geometry] if geometry.geom_type == kind else []


def dissolve(geometry):
    """Unite the polygons of a collection if that is exact. The relations of GEOS are more reliable then."""
    points, lines, polygons = (list_members(geometry, kind) for kind in ("Point", "LineString", "Polygon"))
    if not polygons or (shapely.get_coordinates(union := shapely.union_all(polygons)) % 1).any():
        return geometry
    return shapely.GeometryCollection([*points, *lines, union]) if points or lines else union


def check_probes(name, first, second, result):
    """Check an overlay without another one: it has the vertices of each operand that are outside the other."""
    keeps = {"difference": (True, False), "intersection": (False, False)}.get(name, (True, True))
    for is_kept, (one, other) in zip(keeps, ((first, second), (second, first)), strict=True):
        for point in shapely.points(shapely.get_coordinates(one)):
            if point.distance(other) > 1e-6:
                assert (point.distance(result) < 1e-6) == is_kept, (name, first.wkt, second.wkt)


def measure_length(line):
    return sum(SPHERE.Inverse(y1, x1, y2, x2)["s12"] for (x1, y1), (x2, y2) in pairwise(line.coords))


def measure_area(ring):
    polygon = Geodesic.WGS84.Polygon()
    for longitude, latitude in ring.coords:
        polygon.AddPoint(latitude, longitude)
    return abs(polygon.Compute()[2])


@pytest.fixture(params=["with extra", "without extra"])
def has_extra(request):
    if request.param == "without extra":
        request.getfixturevalue("without_extra")
    return request.param == "with extra"


def draw_pairs(seed, count):
    rng = random.Random(seed)
    for _ in range(count):
        offset = rng.choice([0, -20])
        first = shift(draw_geometry(rng), offset)
        yield rng, first, first.reverse() if rng.random() < 0.1 else shift(draw_geometry(rng), offset)


@pytest.mark.parametrize("seed", SEEDS)
def test_relations_equal_those_of_geos(seed, has_extra):
    for rng, first, second in draw_pairs(seed, 8):
        is_simple = all(shapely.MultiLineString(list_members(each, "LineString")).is_simple for each in (first, second))
        calls = {name: f"geof:{name}(?a, ?b)" for name in RELATIONS}
        calls["relate"] = f"geof:relate(?a, ?b, '{dissolve(first).relate(dissolve(second))}')"
        values = compute(rng, calls, first, second)
        if has_extra or (is_simple and "GeometryCollection" not in {first.geom_type, second.geom_type}):
            assert values.keys() == calls.keys()
        for name, value in values.items():
            expected = name == "relate" or RELATIONS[name](dissolve(first), dissolve(second))
            assert value == str(expected).lower(), (name, first.wkt, second.wkt)


@pytest.mark.parametrize("seed", SEEDS)
def test_overlays_equal_those_of_geos(seed, has_extra):
    for rng, first, second in draw_pairs(seed, 8):
        values = compute(rng, {name: f"geof:asGeoJSON(geof:{name}(?a, ?b))" for name in OVERLAYS}, first, second)
        assert not has_extra or values.keys() == OVERLAYS.keys()
        for name, value in values.items():
            result, expected = read_geojson(value), OVERLAYS[name](first, second)
            check_probes(name, first, second, result)
            assert result.area == pytest.approx(expected.area, abs=1e-6), (name, first.wkt, second.wkt)
            for one, other in ((result, expected), (expected, result)):
                assert one.is_empty or other.buffer(1e-6).covers(one), (name, first.wkt, second.wkt)


@pytest.mark.parametrize("seed", SEEDS)
def test_functions_of_one_geometry_equal_those_of_geos_and_geographiclib(seed, has_extra):
    for rng, geometry, _ in draw_pairs(seed, 12):
        points, lines, polygons = (list_members(geometry, kind) for kind in ("Point", "LineString", "Polygon"))
        measures = {
            "area": sum(measure_area(each.exterior) - sum(map(measure_area, each.interiors)) for each in polygons),
            "length": sum(map(measure_length, lines)),
            "perimeter": sum(map(measure_length, shapely.get_rings(polygons))) if polygons else 0,
        }
        shapes = {"centroid": geometry.centroid, "convexHull": geometry.convex_hull, "envelope": geometry.envelope}
        properties = {
            "coordinateDimension": 2,
            "dimension": shapely.get_dimensions(geometry),
            "isEmpty": False,
            "isSimple": all(
                not part or kind(part).is_simple
                for kind, part in ((shapely.MultiPoint, points), (shapely.MultiLineString, lines))
            ),
            "spatialDimension": 2,
        }
        calls = {name: f"geof:{name}(?a, {'unit:M2' if name == 'area' else 'uom:metre'})" for name in measures}
        calls |= {name: f"geof:asGeoJSON(geof:{name}(?a))" for name in shapes} | {"asGeoJSON": "geof:asGeoJSON(?a)"}
        calls |= {name: f"geof:{name}(?a)" for name in properties}
        assert calls.keys() | RELATIONS.keys() | OVERLAYS.keys() | {"relate", "distance", "getSRID"} == FUNCTIONS.keys()
        values = compute(rng, calls, geometry)
        assert calls.keys() - values.keys() <= (set() if has_extra or not lines else {"isSimple"})
        for name, value in values.items():
            if name in measures:
                assert float(value) == pytest.approx(measures[name], rel=1e-9), (name, geometry.wkt)
            elif name in properties:
                assert value == str(properties[name]).lower(), (name, geometry.wkt)
            else:
                result = read_geojson(value)
                assert result.is_valid, (name, geometry.wkt)
                assert result.hausdorff_distance(shapes.get(name, geometry)) < 1e-9, (name, geometry.wkt)


@pytest.mark.parametrize("seed", SEEDS)
def test_distances_equal_those_of_geographiclib_between_the_nearest_points_of_geos(seed):
    for rng, *geometries in draw_pairs(seed, 8):
        # At this size and at the equator, the plane of longitude and latitude has the proportions of the sphere.
        first, second = (shapely.transform(each, lambda positions: positions / 1024) for each in geometries)
        (value,) = compute(rng, {"distance": "geof:distance(?a, ?b, uom:metre)"}, first, second).values()
        expected = measure_length(shapely.shortest_line(first, second))
        assert float(value) == pytest.approx(expected, abs=0.01), (first.wkt, second.wkt)
