"""The map and graph views of query results, which share their viewport and their placement of labels."""

from __future__ import annotations

import re
from itertools import combinations

import pytest
from browser.actions import PANEL, click_button, post_update, run_query, select_view, subscribe
from browser.building import ALL_PREFIXES, set_reading
from playwright.sync_api import expect

pytestmark = pytest.mark.slow

CITIES_QUERY = """PREFIX geo: <http://www.opengis.net/ont/geosparql#> SELECT * {
  VALUES (?thing ?where ?value) {
    (<urn:rome> "POINT(12.5 41.9)"^^geo:wktLiteral 21)
    (<urn:oslo> "<http://www.opengis.net/def/crs/EPSG/0/4326> POINT(59.9 10.7)"^^geo:wktLiteral 9)
    (<urn:nowhere> "POINT(400 95)"^^geo:wktLiteral 1) } }"""
SENSORS_QUERY = f"""{ALL_PREFIXES}SELECT ?sensor ?value ?unit ?lat ?long {{
  ?sensor hq:value ?value ; brick:hasUnit ?unit ; brick:isPointOf [ wgs:lat ?lat ; wgs:long ?long ] }}"""


def read_boxes(page, selector):
    return page.locator(f"{PANEL} {selector}").evaluate_all(
        "elements => elements.map(element => element.getBoundingClientRect().toJSON())"
    )


def assert_labels_do_not_overlap(page):
    boxes = read_boxes(page, ".viewport .label")
    assert len(boxes) > 1
    for a, b in combinations(boxes, 2):
        assert a["right"] <= b["x"] or b["right"] <= a["x"] or a["bottom"] <= b["y"] or b["bottom"] <= a["y"]


def test_wkt_points_are_placed_in_both_axis_orders_on_the_continents(page):
    run_query(page, CITIES_QUERY)
    select_view(page, "Map")
    expect(page.locator(f"{PANEL} .drawing-note")).to_contain_text("1 row")
    rome, oslo = read_boxes(page, ".marker circle")
    assert oslo["y"] < rome["y"]
    assert oslo["x"] < rome["x"]
    land = page.locator(f"{PANEL} .land path")
    is_on_land = "(land, [x, y]) => land.isPointInFill(new DOMPoint(x * 10, y * -10))"
    assert all(land.evaluate(is_on_land, city) for city in ([77, 28], [37, -1], [-76, -12], [117, -32]))
    assert not land.evaluate(is_on_land, [-30, 30]), "the Atlantic"
    page.locator(f"{PANEL} .marker circle").first.click()
    expect(page).to_have_url(re.compile("thing=urn%3Arome"))


def test_map_zooms_at_the_pointer_pans_and_resets(page):
    run_query(page, CITIES_QUERY)
    select_view(page, "Map")
    circles = page.locator(f"{PANEL} .marker circle")
    circles.first.hover()
    box = circles.first.bounding_box()
    page.keyboard.down("Control")
    page.mouse.wheel(0, -100)
    page.keyboard.up("Control")
    expect(circles).to_have_count(1)
    assert circles.bounding_box() == pytest.approx(box, abs=3)
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"] / 2 + 60, box["y"], steps=3)
    page.mouse.up()
    page.locator(f"{PANEL} .viewport > svg").press("ArrowLeft")
    assert circles.bounding_box()["x"] == pytest.approx(box["x"] + 140, abs=5)
    click_button(page, "Reset zoom")
    expect(circles).to_have_count(2)


def test_building_fills_the_map_and_rows_at_one_position_are_listed(page, building):
    subscribe(page, SENSORS_QUERY)
    select_view(page, "Map")
    page.get_by_role("combobox", name="Unit").select_option(label="ppm")
    expect(page.locator(f"{PANEL} .marker .count")).to_have_text(["3"] * 24)
    tops = [box["y"] for box in read_boxes(page, ".marker circle")]
    assert max(tops) - min(tops) > read_boxes(page, ".viewport")[0]["height"] / 2
    marker = page.get_by_role("button", name="CO2 102")
    color = marker.locator("circle").evaluate("circle => getComputedStyle(circle).fill")
    set_reading(building, "co2-102", 2000)
    expect(page.locator(f"{PANEL} .color-legend")).to_contain_text("2,000 ppm")
    expect(marker.locator("circle")).not_to_have_css("fill", color)
    marker.press("Enter")
    expect(page.get_by_role("dialog").locator("tbody tr")).to_have_count(3)
    page.keyboard.press("Escape")
    for _ in range(3):
        assert_labels_do_not_overlap(page)
        click_button(page, "Zoom out")


def test_graph_keeps_its_layout_when_a_value_changes_and_states_its_limit(page, building):
    subscribe(page, f"{ALL_PREFIXES} SELECT * {{ VALUES ?s {{ hq:co2-101 hq:R101 }} ?s ?p ?o }}")
    select_view(page, "Graph")
    graph = page.locator(f"{PANEL} .graph-view")
    expect(graph.locator(".edge")).to_have_count(11)
    expect(graph.get_by_role("link", name="Floor 1")).to_have_attribute("href", re.compile(r"thing=.*floor-1"))
    boxes = read_boxes(page, ".node circle")
    set_reading(building, "co2-101", 4321)
    expect(graph).to_contain_text("4321")
    assert read_boxes(page, ".node circle") == boxes
    post_update(building, f"{ALL_PREFIXES} DELETE WHERE {{ hq:R101 ?p ?o }}")
    expect(graph.locator(".edge")).to_have_count(6)
    run_query(page, "CONSTRUCT WHERE { ?s ?p ?o } LIMIT 150")
    select_view(page, "Graph")
    expect(page.locator(f"{PANEL} .drawing-note")).to_contain_text("100 of 150")
    assert_labels_do_not_overlap(page)
