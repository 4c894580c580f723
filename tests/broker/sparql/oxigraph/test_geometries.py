"""A store guards spatial functions once it has a geometry for which Oxigraph is wrong, however that has come in."""

from __future__ import annotations

import io
import random
from functools import partial

import pyoxigraph
import pytest
import shapely
from pyoxigraph import Literal, NamedNode, Quad, RdfFormat

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.geometry.stored import find_geometry_kinds
from triplewire.broker.sparql.oxigraph.geometries import WKT_LITERAL, format_irregularity_test, is_irregular
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.sparql.oxigraph.texts import is_plain_document
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph

GEOF = "http://www.opengis.net/def/function/geosparql/"
ORIGIN = Literal("POINT(0 0)", datatype=WKT_LITERAL)
FAR_QUAD = Quad(NamedNode("urn:a"), NamedNode("urn:at"), Literal("POINT(0 500)", datatype=WKT_LITERAL))


def measure(store):
    distance = f"<{GEOF}distance>(?p, {ORIGIN}, <http://www.opengis.net/def/uom/OGC/1.0/metre>)"
    query = f"SELECT ({distance} AS ?d) {{ ?s <urn:at> ?p }}"
    text = translate_query_for_oxigraph(query, Prologue.get_cached()).build_text()
    return [row[0] for row in run_translated_query(store, text)]


@pytest.mark.parametrize("seed", range(3))
def test_each_coordinate_out_of_range_is_recognized(seed):
    rng = random.Random(seed)
    numbers = [0, 9.5, 89.99, 90, 90.001, 91, 100, 179.5, 180, 180.01, 181, 199, 360, 5000.5]
    for _ in range(100):
        positions = [[rng.choice(numbers) * rng.choice([1, -1]) for _ in "xy"] for _ in range(rng.randint(1, 2))]
        geometry = shapely.Point(*positions) if len(positions) == 1 else shapely.MultiPoint(positions)
        expected = any(abs(x) > 180 or abs(y) > 90 for x, y in positions)
        for text in (geometry.wkt, geometry.wkt.replace(" ", "\n "), shapely.to_geojson(geometry, indent=1)):
            assert is_irregular(text) == expected, text
        assert bool(pyoxigraph.Store().query(f"ASK {{ FILTER {format_irregularity_test(Literal(text))} }}")) == expected


@pytest.mark.parametrize(
    "literal",
    [
        f'"POINT(0 500)"^^{WKT_LITERAL}',
        f"'POINT(0 500)'^^{WKT_LITERAL}",
        f'"""POINT(0\n500)"""^^{WKT_LITERAL}',
        f'"POINT(0\\t500)"^^{WKT_LITERAL}',
        f'"POINT(0 500)" ^^ {WKT_LITERAL}',
        '"POINT(0 500)"^^gsp:wktLiteral',
    ],
)
def test_every_spelling_turns_the_guard_on(literal):
    prefix = "PREFIX gsp: <http://www.opengis.net/ont/geosparql#>"
    document = f"{prefix} <urn:a> <urn:at> {literal} ."
    assert not is_plain_document(partial(io.BytesIO, document.encode()), RdfFormat.TURTLE)
    for write in (
        lambda store: store.load(document, RdfFormat.TURTLE),
        lambda store: store.bulk_load(document.encode(), RdfFormat.TURTLE),
        lambda store: store.update(f"{prefix} INSERT DATA {{ <urn:a> <urn:at> {literal} }}"),
    ):
        store = OxigraphStore()
        write(store)
        assert measure(store) == [None]
        assert not list(store.named_graphs())


def test_document_of_regular_points_is_plain():
    document = f"<urn:a> <urn:at> {ORIGIN} .\n".encode() * 30_000
    assert is_plain_document(partial(io.BytesIO, document), RdfFormat.N_TRIPLES)


def test_store_on_disk_remembers_its_geometries(tmp_path):
    OxigraphStore(str(tmp_path)).add(FAR_QUAD)
    assert measure(OxigraphStore.read_only(str(tmp_path))) == [None]


def test_scan_finds_the_geometries_of_an_earlier_version(tmp_path):
    pyoxigraph.Store(str(tmp_path)).add(FAR_QUAD)
    find_geometry_kinds(OxigraphStore(str(tmp_path)))
    store = OxigraphStore(str(tmp_path))
    assert (measure(store), list(store)) == ([None], [FAR_QUAD])
