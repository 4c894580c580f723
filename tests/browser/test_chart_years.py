"""Charts of results by year, and the names that bars and tiles get from a query."""

from __future__ import annotations

import re

import pytest
from browser.actions import PANEL, click_button, run_query, select_view
from playwright.sync_api import expect

pytestmark = pytest.mark.slow

XSD = "http://www.w3.org/2001/XMLSchema#"
YEARS = [1850, 1851, 1855, 1900]
COUNTS = [1200, 3, 1999, 40]
COUNTS_QUERY = """SELECT ?y (COUNT(*) AS ?works) {
    VALUES ?text { "1850-01-01" "1850-12-31" "1860-05-01" "1890-05-01" "unknown" }
} GROUP BY (YEAR(<http://www.w3.org/2001/XMLSchema#date>(?text)) AS ?y)"""


def literal(value, datatype="integer"):
    return {"type": "literal", "value": str(value)} | ({"datatype": XSD + datatype} if datatype else {})


def plan_chart(call, sparql, columns, **options):
    rows = [dict(zip(columns, terms, strict=True)) for terms in zip(*columns.values(), strict=True)]
    return call("charts/chart_model", "it.planChart(...arguments)", list(columns), rows, options, sparql)


@pytest.mark.parametrize(
    ("name", "datatype", "sparql", "is_over_time"),
    [
        ("y", "gYear", "", True),
        ("year", "integer", "", True),
        ("yearOfBirth", None, "", True),
        ("y", "integer", "SELECT ?y (COUNT(*) AS ?n) {} GROUP BY (YEAR(?t) AS ?y)", True),
        ("y", None, "SELECT * { BIND(SUBSTR(STR(?date), 1, 4) AS ?y) }", True),
        ("y", "integer", "SELECT * { ?s <http://example.org/foundingYear> ?y }", True),
        ("year", "integer", "SELECT * {} ORDER BY DESC(?year) LIMIT 4", True),
        ("year", "integer", "SELECT * {} ORDER BY DESC(?n)", True),
        ("year", "integer", "SELECT * {} ORDER BY DESC(?n) LIMIT 4", False),
        ("room", "integer", "SELECT * { ?s ex:built ?year ; ex:room ?room }", False),
        ("y", None, "SELECT * { ?s <http://example.org/year/postcode> ?y }", False),
        ("visitsPerYear", "integer", "", False),
        ("published", "integer", "SELECT (COUNT(?year) AS ?published) {}", False),
    ],
)
def test_years_are_recognized_by_datatype_or_query(call, name, datatype, sparql, is_over_time):
    plan = plan_chart(call, sparql, {"n": map(literal, COUNTS), name: [literal(year, datatype) for year in YEARS]})
    assert plan["type"] == ("column" if is_over_time else "bar")
    if is_over_time:
        (panel,) = plan["panels"]
        assert panel["items"][0]["points"] == [list(point) for point in zip(YEARS, COUNTS, strict=True)]


@pytest.mark.parametrize(
    ("columns", "options", "chart_type"),
    [
        ({"year": [1, 2, 3, 4], "n": COUNTS}, {}, "bar"),
        ({"year": YEARS}, {}, "bar"),
        ({"year": YEARS, "n": COUNTS}, {"type": "bar"}, "bar"),
        ({"year": YEARS, "n": COUNTS}, {"type": "line"}, "line"),
        ({"year": YEARS, "n": COUNTS}, {"value": "year"}, "bar"),
        ({"year": YEARS, "n": COUNTS, "sold": COUNTS}, {}, "column"),
        ({"year": YEARS, "mean": [1.5, 2.5, 2, 1]}, {}, "line"),
        ({"year": YEARS, "kind": "abab", "n": COUNTS}, {}, "column"),
        ({"year": [2020, 2020, 2021, 2021], "kind": "abab", "n": COUNTS}, {}, "line"),
        ({"year": YEARS, "painting": "abcd", "height": COUNTS}, {}, "bar"),
        ({"year": [2020, 2020, 2021, 2021], "month": [1, 2, 1, 2], "n": COUNTS}, {}, "bar"),
    ],
)
def test_counts_become_columns_if_they_are_one_series_or_have_empty_years(call, columns, options, chart_type):
    terms = {
        name: [literal(value, None if isinstance(value, str) else "decimal") for value in values]
        for name, values in columns.items()
    }
    assert plan_chart(call, "", terms, **options)["type"] == chart_type


@pytest.mark.parametrize(("kinds", "options"), [("abcd", {}), ("ab", {"type": "line"})])
def test_lines_of_counts_are_interrupted_at_empty_years(call, kinds, options):
    columns = {
        "year": [literal(year) for _ in kinds for year in YEARS],
        "kind": [literal(kind, None) for kind in kinds for _ in YEARS],
        "n": [literal(count) for _ in kinds for count in COUNTS],
    }
    plan = plan_chart(call, "SELECT ?year ?kind (COUNT(*) AS ?n) {}", columns, **options)
    assert plan["type"] == "line"
    points = {1850: 1200, 1851: 3, 1852: None, 1855: 1999, 1856: None, 1900: 40}
    assert [dict(series["points"]) for series in plan["panels"][0]["items"]] == [points] * len(kinds)


def test_lines_that_the_user_chose_join_other_whole_numbers(call):
    plan = plan_chart(call, "", {"year": map(literal, YEARS), "population": map(literal, COUNTS)}, type="line")
    assert dict(plan["panels"][0]["items"][0]["points"]) == dict(zip(YEARS, COUNTS, strict=True))


@pytest.mark.parametrize(
    ("datatype", "times", "has_gap"),
    [
        ("gYearMonth", ["2023-01", "2023-02", "2023-03", "2023-04"], False),
        ("gYearMonth", ["2023-01", "2023-02", "2023-03", "2023-05"], True),
        ("date", ["2023-01-01", "2023-04-01", "2023-07-01", "2023-10-01"], False),
        ("date", ["2023-09-23", "2023-09-24", "2023-09-25", "2023-09-26"], False),  # the page's clocks change
        ("date", ["2023-01-01", "2023-01-03", "2023-01-06", "2023-01-08"], True),
        ("dateTime", [f"2023-01-01T00:{minute}:00Z" for minute in ("00", "15", "30", "45")], False),
        ("dateTime", [f"2023-01-01T{hour}:00:00Z" for hour in (10, 11, 13, 14)], True),
    ],
)
def test_only_counts_become_columns_if_another_period_is_empty(call, datatype, times, has_gap):
    columns = {"t": [literal(time, datatype) for time in times], "v": list(map(literal, COUNTS))}
    assert plan_chart(call, "SELECT ?t (count(*) AS ?v) {}", columns)["type"] == ("column" if has_gap else "line")
    readings = plan_chart(call, "SELECT ?t ?v {}", columns)
    assert readings["type"] == "line"
    assert [value for _, value in readings["panels"][0]["items"][0]["points"]] == COUNTS


@pytest.mark.parametrize(
    ("sparql", "title"),
    [
        ("SELECT ?artist (COUNT(DISTINCT ?w) AS ?works) { ?w ?by ?artist } GROUP BY ?artist", "artist, works"),
        ("SELECT (EXISTS { ?s ?p ?o } AS ?known) ?s WHERE { ?s ?q ?r }", "known, s"),
    ],
)
def test_title_lists_only_the_columns(call, sparql, title):
    assert call("query/query_title", "it.queryTitle(arguments[0])", sparql) == title


def test_counts_by_year_are_columns_with_a_readout_and_zoom(page):
    run_query(page, COUNTS_QUERY)
    select_view(page, "Chart")
    plot = page.locator(f"{PANEL} .chart-plot")
    expect(plot).to_have_attribute("aria-label", re.compile("3 points, 1 to 2, from 1850 to 1890$"))
    expect(page.locator(f"{PANEL} .drawing-note")).to_contain_text("1 row")
    area = page.locator(f"{PANEL} .u-over")
    area.hover(position={"x": area.bounding_box()["width"] * 0.22, "y": 20})  # the left end of the second of five
    expect(page.locator(f"{PANEL} .chart-readout > *")).to_have_text(["1860", "works1"])
    click_button(page, "Zoom in")
    expect(plot).to_have_attribute("aria-label", re.compile("zoomed to 1858 to 1883$"))


def test_unbound_group_is_named_after_its_key(page):
    run_query(page, "SELECT * { VALUES (?artist ?works) { (UNDEF 1494) ('Homer' 12) } } ORDER BY DESC(?works)")
    for view, names in (("Chart", ".bar-chart .name"), ("Number", ".number-tiles .name")):
        select_view(page, view)
        expect(page.locator(f"{PANEL} {names}")).to_have_text([re.compile("artist"), "Homer"])
