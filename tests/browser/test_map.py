"""Places are shown on a map of our own."""

from __future__ import annotations

import httpx
import pytest
from playwright.sync_api import expect
from support.pages import SHEET, ask, follow, opened

pytestmark = pytest.mark.slow
PLACES = """PREFIX geo: <http://www.opengis.net/ont/geosparql#> SELECT ?thing ?where ?value {
  VALUES (?thing ?where ?value) {
    (<urn:rome> "POINT(12.5 41.9)"^^geo:wktLiteral 21)
    (<urn:oslo> "<http://www.opengis.net/def/crs/EPSG/0/4326> POINT(59.9 10.7)"^^geo:wktLiteral 9)
    (<urn:nowhere> "POINT(400 95)"^^geo:wktLiteral 1) } }"""


def spots(page):
    """Where the circles are in the picture."""
    return page.locator(f"{SHEET} .map a").evaluate_all(
        """all => Object.fromEntries(all.map(link => [link.textContent.trim().split(/\\s+/)[0],
            ["cx", "cy"].map(name => Number(link.querySelector("circle").getAttribute(name)))]))"""
    )


def test_points_are_where_they_are(browser, broker):
    """With either order of the axes; north is up, and a place leads to its thing."""
    with opened(browser, broker.http, "query") as page:
        ask(page, PLACES)
        links = page.locator(f"{SHEET} .map a")
        expect(links).to_have_count(2)
        found = dict(zip(("rome", "oslo"), spots(page).values(), strict=True))
        assert found["oslo"][1] < found["rome"][1], "Oslo is north of Rome"
        assert found["oslo"][0] < found["rome"][0], "and a little west"
        expect(page.locator(f"{SHEET} .map .land").first).to_be_visible()
        continents = page.locator(f"{SHEET} .map .land").first
        inside = """(land, [x, y]) => land.isPointInFill(new DOMPoint(x * 10, y * -10))"""
        towns = {
            "Rome": [12.5, 42.2],
            "Delhi": [77, 28],
            "Nairobi": [37, -1],
            "Lima": [-76, -12],
            "Perth": [117, -32],
        }
        assert {town for town, place in towns.items() if continents.evaluate(inside, place)} == set(towns)
        assert not continents.evaluate(inside, [-30, 30]), "the Atlantic"
        links.first.click()
        expect(page.get_by_role("heading", name="urn:rome")).to_be_visible()


def test_a_map_is_looked_at_from_near(browser, broker):
    """Closer at what is pointed at, moved by hand and by buttons, and all again; what is outside is not there."""
    with opened(browser, broker.http, "query") as page:
        ask(page, PLACES)
        links = page.locator(f"{SHEET} .map a")
        expect(links).to_have_count(2)
        rome = links.first.locator("circle")
        before = rome.bounding_box()
        place = page.locator(f"{SHEET} .map")
        place.scroll_into_view_if_needed()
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
        expect(page.locator(f"{SHEET} .map")).to_be_visible()
        assert 40 < rome.bounding_box()["x"] - box["x"] < 110
        for name in ("East", "East", "East"):
            page.get_by_role("button", name=name).click()
        expect(links).to_have_count(0)
        page.get_by_role("button", name="All places").click()
        expect(links).to_have_count(2)
        assert abs(rome.bounding_box()["width"] - before["width"]) < 1


def test_a_map_is_live(browser, broker):
    """What moves, moves; latitude and longitude may be variables."""

    def change(latitude):
        text = f"DELETE WHERE {{ <urn:bus> <urn:lat> ?o }} ; INSERT DATA {{ <urn:bus> <urn:lat> {latitude} }}"
        httpx.post(f"{broker.http}/update", data={"update": text}, timeout=30).raise_for_status()

    stop = "INSERT DATA { <urn:stop> <urn:lat> 10 ; <urn:long> 10 . <urn:bus> <urn:long> 10 }"
    httpx.post(f"{broker.http}/update", data={"update": stop}, timeout=30).raise_for_status()
    change(10.001)
    with opened(browser, broker.http, "query") as page:
        follow(page, "SELECT * { ?thing <urn:lat> ?lat ; <urn:long> ?long }")
        expect(page.locator(f"{SHEET} .map a")).to_have_count(2)
        expect(page.locator(f"{SHEET} .map .ruler text")).to_have_text("50 m")
        expect(page.locator(f"{SHEET} .chart")).to_have_count(0)
        change(10.1)
        expect(page.locator(f"{SHEET} .map .ruler text")).to_have_text("2 km")
