"""The map of query results."""

from __future__ import annotations

import pytest
from browser.actions import PANEL, post_update, run_query, subscribe
from playwright.sync_api import expect

pytestmark = pytest.mark.slow
PLACES = """PREFIX geo: <http://www.opengis.net/ont/geosparql#> SELECT ?thing ?where ?value {
  VALUES (?thing ?where ?value) {
    (<urn:rome> "POINT(12.5 41.9)"^^geo:wktLiteral 21)
    (<urn:oslo> "<http://www.opengis.net/def/crs/EPSG/0/4326> POINT(59.9 10.7)"^^geo:wktLiteral 9)
    (<urn:nowhere> "POINT(400 95)"^^geo:wktLiteral 1) } }"""


def marker_positions(page):
    """Return the pixel position of each marker, by its name."""
    return page.locator(f"{PANEL} .map a").evaluate_all(
        """all => Object.fromEntries(all.map(link => [link.textContent.trim().split(/\\s+/)[0],
            ["cx", "cy"].map(name => Number(link.querySelector("circle").getAttribute(name)))]))"""
    )


def test_wkt_points_are_placed_correctly_in_both_axis_orders(page):
    run_query(page, PLACES)
    links = page.locator(f"{PANEL} .map a")
    expect(links).to_have_count(2)
    positions = dict(zip(("rome", "oslo"), marker_positions(page).values(), strict=True))
    assert positions["oslo"][1] < positions["rome"][1], "Oslo is north of Rome"
    assert positions["oslo"][0] < positions["rome"][0], "and a little west"
    expect(page.locator(f"{PANEL} .map .land").first).to_be_visible()
    continents = page.locator(f"{PANEL} .map .land").first
    is_on_land = """(land, [x, y]) => land.isPointInFill(new DOMPoint(x * 10, y * -10))"""
    towns = {
        "Rome": [12.5, 42.2],
        "Delhi": [77, 28],
        "Nairobi": [37, -1],
        "Lima": [-76, -12],
        "Perth": [117, -32],
    }
    assert {town for town, place in towns.items() if continents.evaluate(is_on_land, place)} == set(towns)
    assert not continents.evaluate(is_on_land, [-30, 30]), "the Atlantic"
    links.first.click()
    expect(page.get_by_role("heading", name="urn:rome")).to_be_visible()


def test_map_zooms_at_the_pointer_pans_and_resets(page):
    run_query(page, PLACES)
    links = page.locator(f"{PANEL} .map a")
    expect(links).to_have_count(2)
    rome = links.first.locator("circle")
    initial_box = rome.bounding_box()
    canvas = page.locator(f"{PANEL} .map")
    canvas.scroll_into_view_if_needed()
    box = rome.bounding_box()
    page.mouse.move(box["x"] + 5, box["y"] + 5)
    page.keyboard.down("Control")
    for _ in range(4):
        page.mouse.wheel(0, -100)
    page.keyboard.up("Control")
    expect(links).to_have_count(1)
    assert abs(rome.bounding_box()["x"] - box["x"]) < 40, "it stays under the pointer"
    page.mouse.down()
    page.mouse.move(box["x"] + 65, box["y"] + 5, steps=3)
    page.mouse.up()
    expect(page.locator(f"{PANEL} .map")).to_be_visible()
    assert 40 < rome.bounding_box()["x"] - box["x"] < 110
    for name in ("East", "East", "East"):
        page.get_by_role("button", name=name).click()
    expect(links).to_have_count(0)
    page.get_by_role("button", name="Show all places").click()
    expect(links).to_have_count(2)
    assert abs(rome.bounding_box()["width"] - initial_box["width"]) < 1


def test_map_rescales_when_a_live_position_moves(page, broker):

    def move_bus(latitude):
        text = f"DELETE WHERE {{ <urn:bus> <urn:lat> ?o }} ; INSERT DATA {{ <urn:bus> <urn:lat> {latitude} }}"
        post_update(broker, text)

    stop = "INSERT DATA { <urn:stop> <urn:lat> 10 ; <urn:long> 10 . <urn:bus> <urn:long> 10 }"
    post_update(broker, stop)
    move_bus(10.001)
    subscribe(page, "SELECT * { ?thing <urn:lat> ?lat ; <urn:long> ?long }")
    expect(page.locator(f"{PANEL} .map a")).to_have_count(2)
    expect(page.locator(f"{PANEL} .map .ruler text")).to_have_text("50 m")
    expect(page.locator(f"{PANEL} .chart")).to_have_count(0)
    move_bus(10.1)
    expect(page.locator(f"{PANEL} .map .ruler text")).to_have_text("2 km")
