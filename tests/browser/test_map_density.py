"""Maps of many places: where their groups stand, and their painted dots."""

from __future__ import annotations

import random
import re

import pytest
from browser.actions import click_button, post_update
from browser.audit import audit_on_desktop_and_phone
from browser.maps import STATIONS_QUERY, build_replacing_update, markers, read_boxes, store_map, wkt
from playwright.sync_api import expect
from support.pages import open_page
from support.waiting import wait_until

pytestmark = pytest.mark.slow

COLUMNS, ROWS = 40, 20
READ_COLORS = """(canvas, points) => {
    const box = canvas.getBoundingClientRect();
    const scale = canvas.width / box.width;
    const read = ([x, y]) => canvas.getContext("2d").getImageData((x - box.x) * scale, (y - box.y) * scale, 1, 1);
    return points.map(point => [...read(point).data]);
}"""


def find_center(box):
    return box["x"] + box["width"] / 2, box["y"] + box["height"] / 2


def load_grid(broker):
    """Store a grid of things whose values grow with x, on a floor. Two opposite corners have the value -1."""
    corners = [(0, 0), (COLUMNS - 1, ROWS - 1)]
    triples = " ".join(
        f"<urn:thing:{x}-{y}> <urn:value> {-1 if (x, y) in corners else x} ; <urn:outline> {wkt(f'POINT({x} {y})')} ."
        for x in range(COLUMNS)
        for y in range(ROWS)
    )
    floor = wkt(f"POLYGON((0 0, {COLUMNS - 1} 0, {COLUMNS - 1} {ROWS - 1}, 0 {ROWS - 1}))")
    post_update(broker, f"INSERT DATA {{ {triples} <urn:floor> <urn:outline> {floor} }}")
    sparql = "SELECT * { ?thing <urn:outline> ?outline OPTIONAL { ?thing <urn:value> ?value } }"
    return store_map(broker, sparql, markers="dots", coordinates="plan", warnBelow="0")


def locate_grid(page):
    """Return a function that gives a thing's position in the window, from the markers of the two corners."""
    corners = markers(page).filter(has_text="▼")
    expect(corners).to_have_count(2)
    (left, bottom), (right, top) = sorted(map(find_center, read_boxes(corners)))
    return lambda x, y: (left + (right - left) * x / (COLUMNS - 1), bottom + (top - bottom) * y / (ROWS - 1))


def read_colors(page, *points):
    return page.locator(".dot-canvas").evaluate(READ_COLORS, [list(point) for point in points])


def test_every_dot_is_painted_in_its_color_follows_updates_and_can_be_clicked(browser, empty_broker):
    with open_page(browser, empty_broker.http, load_grid(empty_broker)) as page:
        locate = locate_grid(page)
        colors = read_colors(page, *(locate(x, y) for y in range(ROWS) for x in range(COLUMNS)))
        assert all(alpha == 255 for *_, alpha in colors)
        reds = [red for red, *_ in colors[COLUMNS : 2 * COLUMNS]]
        assert reds == sorted(set(reds), reverse=True)
        assert read_colors(page, locate(7.5, 7.5)) == [[0, 0, 0, 0]]

        post_update(empty_broker, build_replacing_update("thing:7-7", "value", 30))
        wait_until(lambda: read_colors(page, locate(7, 7)) == [colors[30]])
        page.emulate_media(color_scheme="dark")
        wait_until(lambda: read_colors(page, locate(7, 7)) != [colors[30]])

        popup = page.get_by_role("dialog", name="Details")
        page.mouse.move(*locate(7, 7))
        expect(page.locator(".plan")).to_have_attribute("title", re.compile("7-7, 30"))
        page.mouse.click(*locate(7, 7))
        expect(popup.get_by_role("link")).to_have_text(re.compile("7-7"))
        click_button(popup, "Close")
        page.mouse.click(*locate(7.5, 7.5))
        expect(popup.get_by_role("link")).to_have_text("floor")
        click_button(popup, "Close")

        page.mouse.move(*locate(7, 7))
        page.mouse.down()
        page.mouse.move(*locate(9.5, 7), steps=3)
        page.wait_for_timeout(100)  # a faster release would throw the map
        page.mouse.up()
        expect(popup).to_have_count(0)
        locate = locate_grid(page)
        assert [color[3] for color in read_colors(page, locate(7, 7), locate(7.5, 7))] == [255, 0]

        click_button(page, "Dots")
        expect(page.locator(".dot-canvas")).to_be_hidden()


def test_keyboard_reaches_every_painted_dot(browser, empty_broker, axe):
    with open_page(browser, empty_broker.http, load_grid(empty_broker)) as page:
        locate_grid(page)
        descriptions = markers(page).evaluate_all("buttons => buttons.map(button => button.ariaLabel)")
        counts = [re.search(r"(\d+) places", description) for description in descriptions]
        assert sum(int(count[1]) if count else 1 for count in counts) == COLUMNS * ROWS
        page.locator(".plan").focus()
        for key in ("Tab", "ArrowRight", "ArrowRight", "Enter"):
            page.keyboard.press(key)
        expect(page.get_by_role("dialog", name="Details").get_by_role("link").first).to_be_visible()
        page.keyboard.press("Escape")
        audit_on_desktop_and_phone(page, axe, "map-dots")


def test_groups_on_both_sides_of_the_antimeridian_stay_with_their_places(browser, empty_broker):
    generator = random.Random(1)
    longitudes = [generator.uniform(177, 180) for _ in range(500)] + [generator.uniform(-180, -178) for _ in range(90)]
    triples = " ".join(
        f"<urn:station:{index}> <urn:lat> {generator.uniform(-19, -16):.4f} ; <urn:long> {long:.4f} ; <urn:bikes> 1 ."
        for index, long in enumerate([*longitudes, 0])
    )
    post_update(empty_broker, f"INSERT DATA {{ {triples} }}")
    with open_page(browser, empty_broker.http, store_map(empty_broker, STATIONS_QUERY)) as page:
        expect(markers(page)).to_have_text(["\u00d790", "1", "\u00d7500"])
        west, middle, east = (find_center(box)[0] for box in read_boxes(markers(page)))
        assert middle - west == pytest.approx(east - middle, rel=0.02)
