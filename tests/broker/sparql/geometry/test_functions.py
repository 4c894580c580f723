"""GeoSPARQL's functions, for the geometries for which Oxigraph alone has a wrong value or none."""

from __future__ import annotations

import math
import random
from itertools import pairwise, product

import httpx
import pytest
import shapely
from geographiclib.geodesic import Geodesic
from support.geometries import EPSG, GEO, PROJECTED, YARD, evaluate, evaluate_all, wkt
from support.running import RunningBroker
from support.waiting import wait_until

from triplewire.broker.errors import RequestError
from triplewire.broker.sparql.geometry.functions import FUNCTIONS
from triplewire.clients import connect

SPHERE = Geodesic(6_371_008.8, 0)
METERS_PER_DEGREE = SPHERE.Inverse(0, 0, 1, 0)["s12"]


def swap_axes(text):
    return shapely.transform(shapely.from_wkt(text), lambda positions: positions[:, ::-1]).wkt


SHAPES = [
    "POINT(10.5 59.5)",
    "POINT(59.5 10.5)",
    "MULTIPOINT(10 59.5, -3e1 -.5)",
    "LINESTRING(9 59.5, 12 59.25)",
    "POLYGON((10 59, 11 59, 11 60, 10 60, 10 59))",
    "MULTIPOLYGON(((10.5 58, 13 58, 13 61, 10.5 61, 10.5 58), (11 59, 12 59, 12 60, 11 59)))",
]


def measure(first, second):
    return float(evaluate(f"geof:distance({first}, {second}, uom:metre)"))


@pytest.mark.parametrize(
    "name", ["Within", "Contains", "Intersects", "Disjoint", "Touches", "Crosses", "Overlaps", "Equals"]
)
def test_relations_in_epsg_4326_equal_those_of_geos(name):
    for first, second in product(SHAPES, repeat=2):
        expected = getattr(shapely, name.lower())(shapely.from_wkt(first), shapely.from_wkt(second))
        for other in (wkt(second), wkt(swap_axes(second), 4326)):
            value = evaluate(f"geof:sf{name}({wkt(swap_axes(first), 4326)}, {other})")
            assert value == str(expected).lower(), (first, second)


@pytest.mark.parametrize("name", sorted(FUNCTIONS.keys() - {"getSRID"}))
def test_each_function_has_the_same_value_in_both_systems(name):
    options = {"area": ["uom:square_metre"], "relate": ["'T********'"]}.get(name, [])
    options += ["uom:metre"] * (name in {"distance", "length", "perimeter"})
    shapes = SHAPES[-FUNCTIONS[name].geometry_count :]
    expected = evaluate(f"geof:{name}({', '.join([*map(wkt, shapes), *options])})")
    value = evaluate(f"geof:{name}({', '.join([*(wkt(swap_axes(shape), 4326) for shape in shapes), *options])})")
    if expected.startswith("<"):
        system, _, text = value.partition(" ")
        assert system == f"<{EPSG}4326>"
        assert shapely.from_wkt(swap_axes(text)).equals_exact(shapely.from_wkt(expected.partition(" ")[2]), 1e-9)
    else:
        assert value == expected


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        (f"geof:sfWithin({wkt('POINT(59.5 10.5)', 4326)}, {YARD})", "true"),
        (f"geof:sfWithin({wkt('point zm (59.5 10.5 3 4)', 4326)}, {YARD})", "true"),
        (f"geof:sfWithin({wkt('POINT(10.5 59.5 3)')}, {YARD})", "true"),
        (f"geof:sfWithin({'geof:centroid(' * 8}{wkt('POINT(59.5 10.5)', 4326)}{')' * 8}, {YARD})", "true"),
        (f"geof:sfWithin(SAMPLE({wkt('POINT(59.5 10.5)', 4326)}), {YARD})", "true"),
        (f"geof:getSRID({wkt('POINT(59.5 10.5)', 4326)})", f"{EPSG}4326"),
        (f"geof:getSRID({PROJECTED})", f"{EPSG}25832"),
        (f"IF(STRENDS(STR(geof:getSRID({PROJECTED})), '25832'), 'skipped', geof:isEmpty({PROJECTED}))", "skipped"),
        (f"geof:isEmpty({wkt('')})", "true"),
        ("geof:isEmpty(''^^gsp:geoJSONLiteral)", "true"),
        (f"geof:distance({wkt('POINT(10.5 59.5)')}, {YARD}, uom:metre)", "0"),
        (f"ROUND(geof:distance({wkt('POINT(58 10.5)', 4326)}, {YARD}, uom:kilometre))", "111"),
        (f"geof:distance({wkt('POINT EMPTY')}, {YARD}, uom:metre)", None),
        (f"geof:distance({wkt('POINT(10 95)')}, {YARD}, uom:metre)", None),
        (f"geof:distance({wkt('LINESTRING(0 0)')}, {YARD}, uom:metre)", None),
        (f"geof:centroid({wkt('POLYGON EMPTY')})", None),
        (f"geof:sfWithin({wkt('POINT(59.5)', 4326)}, {YARD})", None),
        (f"geof:sfWithin({wkt('nowhere')}, {YARD})", None),
        (f"geof:sfWithin('POINT(10.5 59.5)', {YARD})", None),
        (f"geof:sfWithin(BNODE(), {YARD})", None),
        (f"geof:sfWithin(?unbound, {YARD})", None),
    ],
)
def test_value(expression, value):
    assert evaluate(expression) == value


@pytest.mark.parametrize(
    ("first", "second", "degrees"),
    [
        ("POINT(0 0)", "POLYGON((-5 -5, 5 -5, 5 5, -5 5, -5 -5), (-2 -1, 2 -1, 2 3, -2 3, -2 -1))", 1),
        ("POINT(179.5 0)", "LINESTRING(-179.5 -1, -179.5 1)", 1),
        ("POINT(0 89)", "LINESTRING(180 89, 180 80)", 2),
        ("POINT(0 0)", "LINESTRING(180 -1, 180 1)", 179),
        ("POINT(0 0)", "MULTILINESTRING((-9 0, -3 0), (2 0, 9 0))", 2),
        ("POINT(0 0)", "GEOMETRYCOLLECTION(MULTIPOINT(0 4, 0 -4), LINESTRING(3 -1, 3 1), LINESTRING(9 9, 9 9))", 3),
        ("LINESTRING(-1 0, 1 0)", "LINESTRING(0.005 -1, 0.005 1)", 0),
        ("LINESTRING(0 0, 0.008 0)", "LINESTRING(0.004 0.001, 0.004 1)", 0.001),
        ("LINESTRING(0 0, 1 0)", "LINESTRING(0 2, 1 2)", 2),
    ],
)
def test_distance_along_a_meridian_or_the_equator(first, second, degrees):
    assert measure(wkt(first), wkt(second)) == pytest.approx(degrees * METERS_PER_DEGREE, abs=0.05)
    assert measure(wkt(second), wkt(first)) == pytest.approx(degrees * METERS_PER_DEGREE, abs=0.05)


def test_distance_to_geojson():
    line = """'{"type": "LineString", "coordinates": [[10, 61], [11, 61]]}'^^gsp:geoJSONLiteral"""
    assert measure(YARD, line) == pytest.approx(METERS_PER_DEGREE, abs=0.1)


def search_distance(point, start, end):
    """Narrow down the nearest point of an edge, with GeographicLib's distances."""

    def measure_at(fraction):
        longitude, latitude = (a + fraction * (b - a) for a, b in zip(start, end, strict=True))
        return SPHERE.Inverse(point[1], point[0], latitude, longitude)["s12"]

    best, step = 0.5, 0.125
    for _ in range(12):
        best = min((min(1, max(0, best + index * step)) for index in range(-4, 5)), key=measure_at)
        step /= 4
    return measure_at(best)


@pytest.mark.parametrize("seed", range(24))
def test_distances_equal_those_of_geographiclib(seed):
    rng = random.Random(seed)
    size = 10.0 ** (seed % 6 - 4)
    west, south = rng.uniform(-170, 140), rng.uniform(-80, 70)
    first, second = (
        [(west + (shift + rng.random()) * size, south + rng.random() * size) for _ in range(count)]
        for shift, count in ((0, rng.choice([1, 3])), (1.2, 4))
    )
    expected = math.inf
    for points, line in ((first, second), (second, first)):
        for point, edge in product(points, pairwise(line)):
            expected = min(expected, search_distance(point, *edge))
    geometry = shapely.LineString(first) if len(first) > 1 else shapely.Point(first)
    assert measure(wkt(geometry.wkt), wkt(shapely.LineString(second).wkt)) == pytest.approx(expected, abs=0.1)


@pytest.mark.parametrize(
    ("expression", "cause"),
    [
        (f"geof:sfWithin({PROJECTED}, {YARD})", "25832"),
        (f"COALESCE(geof:sfWithin({YARD}, {PROJECTED}), false)", "25832"),
        (f"geof:sfWithin('<gml:Point/>'^^gsp:gmlLiteral, {YARD})", "gmlLiteral"),
        (f"geof:sfWithin({wkt('CIRCULARSTRING(0 0, 1 1, 2 0)')}, {YARD})", "CIRCULARSTRING"),
        (f"geof:sfWithin({wkt('TIN Z(((0 0 0, 1 0 0, 1 1 0, 0 0 0)))', 4326)}, {YARD})", "TIN"),
        (f"geof:sfWithin({wkt('MULTIPOINT((1 2), EMPTY)')}, {YARD})", "EMPTY"),
        (f"geof:area({wkt('POLYGON((-170 0, 170 0, 170 1, -170 0))')}, unit:M2)", "180"),
        (f"geof:area({wkt('POLYGON((170 0, -170 0, -170 1, 170 0))')}, uom:square_metre)", "180"),
        (f"geof:area({YARD}, uom:metre)", "square_metre"),
        (f"geof:relate({YARD}, {YARD}, 'within')", "DE-9IM"),
        (f"geof:distance({YARD}, {YARD}, uom:degree)", "degree"),
    ],
)
def test_unsupported_geometry_fails_the_request(expression, cause):
    with pytest.raises(RequestError, match=cause):
        evaluate(expression)


CLOCKWISE = "POLYGON((12.49 41.89, 12.49 41.891, 12.491 41.891, 12.491 41.89, 12.49 41.89))"
WITH_HOLE = "POLYGON((0 0,4 0,4 4,0 4,0 0),(1 1,2 1,2 2,1 2,1 1))"
SQUARE = wkt("POLYGON((0 0,4 0,4 4,0 4,0 0))")
OVERLAPPING = wkt("GEOMETRYCOLLECTION(POLYGON((0 0,4 0,4 4,0 4,0 0)),POLYGON((3 1,6 1,6 3,3 3,3 1)))")
APART = wkt("GEOMETRYCOLLECTION(POLYGON((0 0,4 0,4 4,0 4,0 0)),POLYGON((5 1,6 1,6 3,5 3,5 1)),POLYGON EMPTY)")
LOOP = wkt("LINESTRING(4 0,6 3,4 4,6 1)")
HOOK = wkt("POLYGON((3 1,6 0,6 4,4 3,5 2,3 1))")  # it overlaps SQUARE, and also touches it in a point
FIJI = wkt("POLYGON((178 -5,182 -5,182 5,178 5,178 -5))")
WORLD = wkt("POLYGON((-180 -90,180 -90,180 90,-180 90,-180 -90))")
CRS84 = "<http://www.opengis.net/def/crs/OGC/1.3/CRS84>"


def geojson(text):
    return f"'{shapely.to_geojson(shapely.from_wkt(text))}'^^gsp:geoJSONLiteral"


def round_area(geometry, unit="uom:square_metre"):
    return f"ROUND(geof:area({geometry}, {unit}))"


VALUES_WITHOUT_EXTRA = [
    (round_area(wkt(CLOCKWISE)), "9218"),
    (round_area(wkt(shapely.from_wkt(CLOCKWISE).reverse().wkt)), "9218"),
    (round_area(wkt(swap_axes(CLOCKWISE), 4326)), "9218"),
    (round_area(geojson(CLOCKWISE)), "9218"),
    (round_area(wkt(WITH_HOLE)), "184564470320"),
    (
        round_area(
            wkt("POLYGON((0 0,0 .001,.001 .001,.001 0,0 0),(2e-4 2e-4,2e-4 8e-4,8e-4 8e-4,8e-4 2e-4,2e-4 2e-4))")
        ),
        "7878",
    ),
    (
        round_area(wkt("POLYGON((-170 -80,0 -80,170 -80,170 80,0 80,-170 80,-170 -80))"), "unit:KiloM2") + " > 4e8",
        "true",
    ),
    (round_area(wkt("POLYGON((0 60,5 60.01,10 60,0 60))"), "unit:KiloM2") + " < 1e4", "true"),
    (round_area(wkt("POLYGON((1 0,1.001 0,1.001 .001,1 .001,1 0))")), "12309"),
    (round_area(wkt("MULTIPOLYGON(((1 0,1 .001,1.001 .001,1.001 0,1 0)))")), "12309"),
    # Oxigraph's errors for the hole and for the second shell cancel each other.
    (
        round_area(wkt("MULTIPOLYGON(((1 0,5 0,5 4,1 4,1 0),(2 1,3 1,3 2,2 2,2 1)),((7 1,7 2,8 2,8 1,7 1)))")),
        "196869599071",
    ),
    (round_area(wkt(WITH_HOLE), "uom:hectare"), "18456447"),
    (round_area(wkt(WITH_HOLE), "unit:HA"), "18456447"),
    (round_area(wkt(CLOCKWISE), "unit:M2"), "9218"),
    (f"ROUND(geof:length({wkt('GEOMETRYCOLLECTION(LINESTRING(0 0,1 0))')}, uom:metre))", "111195"),
    (f"ROUND(geof:length({wkt('LINESTRING(0 0,1 0)')}, unit:M))", "111195"),
    (f"ROUND(geof:distance({wkt('POINT(0 0)')}, {wkt('POINT(1 0)')}, unit:MI_N))", "60"),
    (f"ROUND(geof:distance({wkt('POINT(359 0)')}, {wkt('POINT(1 0)', 4326)}, <urn:ogc:def:uom:EPSG::9036>))", "157"),
    (f"geof:distance({wkt('POINT(500000 5000000)')}, {wkt('POINT(500010 5000000)')}, uom:metre)", None),
    (f"geof:distance({wkt('POINT(5e5 0)')}, {wkt('POINT(0 0)')}, uom:metre)", None),
    (f"geof:distance({geojson('POINT(35 139)')}, {wkt('POINT(0 0)')}, uom:metre)", None),
    (f"geof:distance(STRDT(CONCAT('POINT(35 ', '139)'), gsp:wktLiteral), {wkt('POINT(0 0)')}, uom:metre)", None),
    (f"geof:length({wkt('LINESTRING(0 0, 0 90.5)')}, uom:metre)", None),
    (f"geof:area({wkt('POLYGON((0 0,400 0,400 1,0 0))')}, uom:square_metre)", None),
    (f"geof:centroid({wkt('POINT(1e999 2)')})", None),
    (
        f"geof:sfWithin({wkt('POINT(500 500)')}, {wkt('POLYGON((0 0,900 0,900 900,0 900,0 0))')})",
        "true",
    ),  # a floor plan
    (f"geof:sfWithin({wkt('POINT(-179.5 0)')}, {FIJI})", "true"),
    (f"geof:sfEquals({wkt('POINT(350.1 0)')}, {wkt('POINT(-9.9 0)')})", "true"),
    (f"geof:sfWithin({wkt('POINT(3 2)')}, {APART})", "true"),
    (f"geof:sfWithin({wkt('POINT(9 2)')}, {OVERLAPPING})", "false"),
    (f"geof:sfIntersects({wkt('POINT(3 2)')}, {OVERLAPPING})", "true"),
    (f"geof:sfCrosses({wkt('LINESTRING(0 0,2 2)')}, {wkt('LINESTRING(0 2,2 0)')})", "true"),
    (f"geof:sfCrosses({LOOP}, {wkt('LINESTRING(5 0,5 6)')})", "true"),
    (f"geof:ehOverlap({LOOP}, {wkt('POLYGON((5 0,9 0,9 6,5 6,5 0))')})", "true"),
    (f"geof:sfWithin({wkt('LINESTRING(0 0,1 1)')}, {wkt('MULTILINESTRING((0 0,1 1,2 2),(2 0,1 1,0 2))')})", "true"),
    (f"geof:dimension(geof:intersection({YARD}, {wkt('POLYGON((10.1 59,11.3 59,11.3 60,10.1 60,10.1 59))')}))", "2"),
    (f"geof:ehCoveredBy({SQUARE}, {SQUARE})", "false"),
    (f"geof:isSimple({wkt('MULTIPOINT(1 1, 1 1)')})", "false"),
    (f"geof:isSimple({SQUARE})", "true"),
    (f"geof:spatialDimension({wkt('POINT(1 2)')})", "2"),
    (f"geof:spatialDimension({wkt('POINT M(1 2 3)')})", "2"),
    (f"geof:coordinateDimension({wkt('POINT M(1 2 3)')})", "3"),
    (f"geof:spatialDimension({wkt('POINT(1 2 3 4)')})", "3"),
    (f"geof:coordinateDimension({geojson('LINESTRING Z(1 2 3, 4 5 6)')})", "3"),
    (f"geof:convexHull({wkt('POINT(1 2)')})", f"{CRS84} POINT(1 2)"),
    (f"geof:sfEquals(geof:union({SQUARE}, {APART}), {APART})", "true"),
    (f"geof:isEmpty(geof:intersection({SQUARE}, {wkt('POLYGON EMPTY')}))", "true"),
    (f"geof:sfWithin({wkt('<urn:ogc:def:crs:OGC:1.3:CRS84> POINT(10.5 59.5)')}, {YARD})", "true"),
    (f"geof:sfWithin({wkt('<urn:ogc:def:crs:EPSG::4326> POINT(59.5 10.5)')}, {YARD})", "true"),
    (f"geof:sfWithin({wkt('<urn:ogc:def:crs:EPSG:6.6:4326> POINT(10.5 59.5)')}, {YARD})", "false"),
    (f"geof:sfWithin({YARD})", None),
]
VALUES_THAT_NEED_EXTRA = [
    (f"geof:sfWithin({wkt('POINT(3 2)')}, {OVERLAPPING})", "true"),
    (f"geof:isSimple({wkt('LINESTRING(0 0,1 1,1 0,0 1)')})", "false"),
    (f"geof:distance({wkt('POINT(-179.5 0)')}, {FIJI}, uom:metre)", "0"),
    (f"geof:distance({wkt('POINT(1 1)')}, {APART}, uom:metre)", "0"),
    (f"geof:sfWithin({FIJI}, {WORLD})", "true"),
    (f"geof:sfContains({LOOP}, {wkt('LINESTRING(4 0,6 3)')})", "true"),
    (f"geof:relate({wkt('LINESTRING(3 3,2 0,4 0,2 2)')}, {wkt('POLYGON((1 0,6 1,6 5,1 0))')}, '101FF0212')", "true"),
    (f"geof:sfIntersects({wkt('POINT(4 3)')}, geof:intersection({SQUARE}, {HOOK}))", "true"),
    (f"geof:dimension(geof:intersection({SQUARE}, {wkt('POLYGON((4 0,5 0,4 4,4 0))')}))", "1"),
    (f"geof:intersection({wkt('LINESTRING(1 1, 9 9)')}, {SQUARE})", f"{CRS84} LINESTRING(1 1,4 4)"),
]


@pytest.mark.parametrize(("expression", "value"), VALUES_WITHOUT_EXTRA + VALUES_THAT_NEED_EXTRA)
def test_value_where_oxigraph_is_wrong(expression, value):
    assert evaluate(expression) == value


@pytest.mark.parametrize(("expression", "value"), VALUES_WITHOUT_EXTRA)
def test_value_without_the_extra(without_extra, expression, value):
    assert evaluate(expression) == value


@pytest.mark.parametrize("expression", [expression for expression, _ in VALUES_THAT_NEED_EXTRA])
def test_refusal_without_the_extra(without_extra, expression):
    with pytest.raises(RequestError, match=r"triplewire\[geo\]"):
        evaluate(expression)


@pytest.mark.parametrize(
    "where",
    [
        "BIND(STRDT('POINT(35 139)', gsp:wktLiteral) AS ?p)",
        "{ SELECT (STRDT('POINT(35 139)', gsp:wktLiteral) AS $q) {} } BIND(?q AS ?p)",
        "{ SELECT ?p {} GROUP BY (strdt('POINT(35 139)', gsp:wktLiteral) as ?p) }",
        "BIND(geof:asGeoJSON(STRDT('POINT(35 139)', gsp:wktLiteral)) AS ?p)",
    ],
)
def test_geometry_that_the_query_creates_is_guarded(where):
    distance = f"geof:distance(?p, {wkt('POINT(0 0)')}, uom:metre)"
    assert evaluate_all("BOUND(?p)", distance, where=where) == ["true", None]


def test_line_is_within_a_network_in_which_another_line_crosses_it():
    network = wkt("MULTILINESTRING((6 4, 6 0, 5 4, 6 5, 1 0), (6 3, 0 5, 3 2))")
    assert evaluate(f"geof:sfWithin({wkt('LINESTRING(6 0, 5 4)')}, {network})") == "true"


@pytest.fixture(params=["memory", "disk"])
def start_broker(request, tmp_path):
    def start(*arguments):
        options = [f"--data={tmp_path}/data", f"--set=store.engine={request.param}"]
        broker = RunningBroker.start(*options, *arguments, memory=False)
        request.addfinalizer(broker.kill)
        return broker

    return start


@pytest.mark.slow
def test_geofences_follow_a_moving_point(start_broker):
    where = f"?s gsp:asWKT ?point FILTER(geof:distance(?point, {YARD}, uom:metre) < 100)"
    query = f"{GEO} SELECT ?inside {{ {where} BIND(geof:sfWithin(?point, {YARD}) AS ?inside) }}"
    with connect(start_broker().http) as client, client.live(query) as live:
        for latitude, expected in [(59.5, [True]), (58.9992, [False]), (58.999, []), (60.0008, [False])]:
            point = wkt(f"POINT({latitude} 10.5)", 4326)
            client.update(f"{GEO} CLEAR DEFAULT ; INSERT DATA {{ <urn:truck> gsp:asWKT {point} }}")
            assert [row.inside for row in client.query(query)] == expected
            wait_until(lambda expected=expected: [row.inside for row in live.rows] == expected)


@pytest.mark.slow
def test_unsupported_geometry_in_the_data_fails_each_kind_of_request(start_broker):
    broker = start_broker()
    where = f"{{ ?s gsp:asWKT ?point FILTER(geof:sfWithin(?point, {YARD})) }}"
    requests = [
        ("query", f"SELECT * {where}", "application/sparql-results+json"),
        ("query", f"SELECT * {where} ORDER BY ?s LIMIT 1", "text/csv"),
        ("query", f"SELECT (COUNT(*) AS ?n) {where}", "application/sparql-results+xml"),
        ("query", f"ASK {{ ?s gsp:asWKT ?point FILTER(!geof:sfWithin(?point, {YARD})) }}", "*/*"),
        ("query", f"CONSTRUCT {{ ?s a <urn:Inside> }} {where}", "text/turtle"),
        ("query", f"CONSTRUCT {{ ?s a <urn:Inside> }} {where}", "application/n-triples"),
        ("update", f"INSERT {{ ?s a <urn:Inside> }} WHERE {where}", "*/*"),
        ("update", f"COPY DEFAULT TO <urn:g> ; INSERT {{ ?s a <urn:Inside> }} USING <urn:g> WHERE {where}", "*/*"),
    ]
    with connect(broker.http) as client:
        client.update(f"{GEO} INSERT DATA {{ <urn:a> gsp:asWKT {PROJECTED}, {wkt('POINT(10.5 59.4)')} }}")
        for _ in range(2):
            for kind, text, accept in requests:
                response = httpx.post(f"{broker.http}/{kind}", data={kind: GEO + text}, headers={"Accept": accept})
                assert (response.status_code, "25832" in response.text) == (400, True), (text, response.text)
            client.update("INSERT DATA { <urn:a> <urn:id> '1'^^xsd:int }")  # results are then unwrapped too
        assert not list(client.query("SELECT * { ?s a <urn:Inside> }"))
        client.update(f"{GEO} DELETE DATA {{ <urn:a> gsp:asWKT {PROJECTED} }}")
        for kind, text, accept in requests:
            assert httpx.post(f"{broker.http}/{kind}", data={kind: GEO + text}, headers={"Accept": accept}).is_success


@pytest.mark.slow
def test_inference_rule_reads_epsg_4326_and_infers_nothing_from_an_unsupported_geometry(start_broker, tmp_path):
    where = f"?s gsp:asWKT ?point FILTER(geof:distance(?point, {YARD}, uom:metre) < 100)"
    (tmp_path / "near.rq").write_text(f"{GEO} CONSTRUCT {{ ?s a <urn:Near> }} WHERE {{ {where} }}")
    (tmp_path / "broker.toml").write_text('inference.rules = ["near.rq"]')
    broker = start_broker(f"--config={tmp_path}/broker.toml")
    with connect(broker.http) as client:
        unsupported = f"<urn:b> gsp:asWKT {PROJECTED}"
        client.update(f"{GEO} INSERT DATA {{ {unsupported} . <urn:a> gsp:asWKT {wkt('POINT(58.9992 10.5)', 4326)} }}")
        client.update(f"{GEO} DELETE DATA {{ {unsupported} }}")
        assert len(list(client.query("SELECT * { ?s a <urn:Near> }"))) == 1
        assert len(list(client.query(f"{GEO} SELECT * {{ ?s gsp:asWKT ?point }}"))) == 1
