"""No stored text freezes the page. Each text here is so long that a quadratic algorithm would take many minutes."""

from __future__ import annotations

import json
import random

import pytest
from browser.actions import post_update
from browser.dashboards import build_storing_update, table_rows, tile
from playwright.sync_api import expect
from support.pages import open_page

pytestmark = pytest.mark.slow
LENGTH = 300_000
WKT = "<http://www.opengis.net/ont/geosparql#wktLiteral>"
DATE = "<http://www.w3.org/2001/XMLSchema#dateTime>"
LABEL = "<http://www.w3.org/2000/01/rdf-schema#label>"
VALUES = "SELECT ?s ?v { ?s <urn:v> ?v }"
# The grammar as one pattern, which is simple but backtracks.
TOKENIZE_NAIVELY = r"""sparql => {
    const character = String.raw`[\p{L}\p{N}_:\-]|%[0-9A-Fa-f]{2}|\\.`;
    const strings = ['"', "'"].flatMap(q => [
        String.raw`${q}{3}(?:${q}{0,2}(?:[^${q}\\]|\\[^]))*${q}{3}`, String.raw`${q}(?:[^${q}\\\r\n]|\\.)*${q}`]);
    const patterns = {
        space: String.raw`[ \t\r\n]+|#[^\r\n]*`,
        iri: String.raw`<[^<>"{}|^\x60\\\x00-\x20]*>`,
        string: strings.join("|"),
        variable: String.raw`[?$][\p{L}\p{N}_]+`,
        pname: String.raw`(?:_|\p{L}(?:[\p{L}\p{N}_.\-]*[\p{L}\p{N}_\-])?)?:`
            + String.raw`(?:(?:${character})(?:(?:${character}|\.)*(?:${character}))?)?`,
        word: String.raw`[A-Za-z_]\w*`,
        number: String.raw`\d*\.\d+(?:[eE][+\-]?\d+)?|\d+(?:\.?[eE][+\-]?\d+)?`,
        other: "[^]",
    };
    const pattern = new RegExp(Object.entries(patterns).map(([kind, text]) => `(?<${kind}>${text})`).join("|"), "gu");
    return [...sparql.matchAll(pattern)]
        .map(({ groups }) => Object.entries(groups).find(([, text]) => text !== undefined))
        .filter(([kind]) => kind !== "space");
}"""


def build_query_case(text):
    return "", {"sparql": f"SELECT * {{ ?s ?p ?o }} {text}"}


def build_point_case(text):
    return f'<urn:a> <urn:v> "{text}"^^{WKT}', {"sparql": VALUES, "view": "map"}


def build_line_case(*points):
    rows = " ".join(f'("{time}"^^{DATE} {value})' for time, value in points)
    return "", {"sparql": f"SELECT * {{ VALUES (?t ?v) {{ {rows} }} }}", "view": "chart", "options": {"type": "line"}}


MANY_VALUES = " ".join(f"<urn:s{index}> <urn:v> {index} ." for index in range(300))
TIMES = ("2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z")
# name: (triples, tile)
CASES = {
    "letters": build_query_case("界" * (LENGTH // 2)),
    "dotted words": build_query_case("a." * LENGTH),
    "open strings": build_query_case('"' + '\\"' * (LENGTH // 2)),
    "open long strings": build_query_case("'''" + "\n\\'''" * (LENGTH // 3)),
    "spaces in a point": build_point_case("POINT" + " " * LENGTH),
    "digits in a point": build_point_case("POINT(1 " + "1" * LENGTH),
    "reference system": build_point_case(f"<{'EPSG' * LENGTH}> POINT(1 1)"),
    "columns": ("", {"sparql": f"SELECT {' '.join(f'?v{index}' for index in range(20_000))} {{}}"}),
    "unit": (MANY_VALUES, {"sparql": VALUES, "view": "chart", "options": {"unit": "א a" * (LENGTH // 3)}}),
    "label": (
        f"{MANY_VALUES} <urn:x> {LABEL} {json.dumps('א a' * LENGTH)}",
        {"sparql": "SELECT (<urn:x> AS ?x) ?v { ?s <urn:v> ?v }", "view": "number"},
    ),
    "close values": build_line_case(*zip(TIMES, ("1e17", "1.0000000000000002e17"), strict=True)),
    "huge values": build_line_case(*zip(TIMES, ("-1.7e308", "1.7e308"), strict=True)),
    "tiny values": build_line_case(*zip(TIMES, ("5e-324", "1e-323"), strict=True)),
    "distant times": build_line_case(("-271000-01-01T00:00:00Z", 1), ("275000-01-01T00:00:00Z", 2)),
    "close times": build_line_case(("275000-01-01T00:00:00.001Z", 1), ("275000-01-01T00:00:00.002Z", 2)),
}


@pytest.mark.parametrize("name", CASES)
def test_dashboard_stays_live_beside_an_extreme_tile(browser, empty_broker, name):
    triples, definition = CASES[name]
    tiles = [{"title": "Extreme", **definition}, {"title": "Plain", "sparql": "SELECT ?n { ?s <urn:n> ?n }"}]
    post_update(empty_broker, f"INSERT DATA {{ {triples} }}")
    post_update(empty_broker, build_storing_update("team", {"title": "Team", "tiles": tiles}))
    with open_page(browser, empty_broker.http, "dashboards?stored=team") as page:
        expect(page.locator(".tile:is([data-state=live], [data-state=failed])")).to_have_count(2)
        page.wait_for_load_state("networkidle")
        post_update(empty_broker, "INSERT DATA { <urn:a> <urn:n> 7 }")
        expect(table_rows(page, "Plain")).to_have_text(["7"])


def test_long_value_in_many_places_of_a_query_is_refused(browser, empty_broker):
    variables = [{"name": "x", "sparql": f"SELECT ('{'x' * 20_000}' AS ?text) {{}}"}]
    tiles = [{"title": "Extreme", "sparql": f"SELECT * {{ FILTER(1 IN ({'?x, ' * 20_000} 1)) }}"}]
    post_update(empty_broker, build_storing_update("team", {"title": "Team", "variables": variables, "tiles": tiles}))
    with open_page(browser, empty_broker.http, "dashboards?stored=team") as page:
        expect(tile(page, "Extreme")).to_have_attribute("data-state", "failed")


def test_tokenizer_agrees_with_the_naive_one(call):
    generator = random.Random(1)
    parts = [*"ae界_1.-:%\\\"'<>#? \n", '"""', "'''", "%4A"]
    texts = ["".join(generator.choices(parts, k=generator.randrange(16))) for _ in range(20_000)]
    differs = f"""text => JSON.stringify(it.tokenize(text).map(({{ kind, text }}) => [kind, text]))
        !== JSON.stringify(({TOKENIZE_NAIVELY})(text))"""
    assert call("rdf/tokenizer", f"JSON.parse(arguments[0]).filter({differs})", json.dumps(texts)) == []
