"""The content of a tile fits it: stacked cells, ages, column titles, aligned numbers, bars and ticks."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from itertools import combinations

import pytest
from browser.actions import choose_file, click_button
from browser.audit import find_violations
from browser.dashboards import choose_action, save_dialog, table_rows, tile
from playwright.sync_api import expect
from support.pages import open_page

pytestmark = pytest.mark.slow
PHONE, DESKTOP = {"width": 360, "height": 720}, {"width": 1366, "height": 800}
NOW = datetime(2026, 5, 1, 12, 12, tzinfo=UTC)
NOON = "'2026-05-01T12:00:00Z'^^<http://www.w3.org/2001/XMLSchema#dateTime>"
DIGITS = "{ 0 1 2 3 4 5 6 7 8 9 }"
ALARMS = {
    "title": "Alarms",
    "sparql": f"""SELECT ?room ?message ?raisedAt ?co2 {{
        VALUES ?a {DIGITS} VALUES ?b {DIGITS} BIND(10 * ?a + ?b AS ?co2) BIND({NOON} AS ?raisedAt)
        BIND(IRI(CONCAT("urn:The_large_meeting_room_in_the_north_wing_", STR(?co2))) AS ?room)
        BIND("The air has been stale since the morning meeting" AS ?message) }} ORDER BY ?co2""",
    "action": {"title": "Acknowledge", "update": "INSERT { ?room <urn:seen> true } WHERE {}"},
}
RECORD_LABELS = """() => {
    const { fillText } = CanvasRenderingContext2D.prototype;
    window.labels = [];
    CanvasRenderingContext2D.prototype.fillText = function (text, ...rest) {
        labels.push(text);
        fillText.call(this, text, ...rest);
    };
}"""


@pytest.fixture
def page(browser, broker):
    with open_page(browser, broker.http, "dashboards", viewport=DESKTOP, timezone_id="Europe/Oslo") as opened:
        yield opened


def show(page, *tiles):
    choose_file(page, "dashboard-file", "layout.json", json.dumps({"title": "Layout", "tiles": tiles}))
    expect(page.locator(".tile[data-state=live]")).to_have_count(len(tiles))


def overlap(a, b):
    return all(
        a[start] + a[size] > b[start] + 1 and b[start] + b[size] > a[start] + 1
        for start, size in (("x", "width"), ("y", "height"))
    )


@pytest.mark.parametrize(("viewport", "width"), [(PHONE, 12), (DESKTOP, 4), (DESKTOP, 5)])
def test_cells_stack_so_that_none_is_covered_and_the_last_row_can_be_reached(page, axe, viewport, width):
    page.set_viewport_size(viewport)
    action = ALARMS["action"] | {"title": "Acknowledge the alarm"}  # too wide for the tile, even in a narrow font
    show(page, ALARMS | {"width": width, "action": action})
    grid, rows = tile(page, "Alarms").locator(".grid"), table_rows(page, "Alarms")
    expect(grid).to_contain_class("stacked")
    assert grid.evaluate("node => node.scrollWidth <= node.clientWidth")
    row_box, boxes = rows.first.bounding_box(), [cell.bounding_box() for cell in rows.first.locator("td").all()]
    assert not any(overlap(a, b) for a, b in combinations(boxes, 2))
    assert all(overlap(box, row_box) for box in boxes)
    assert find_violations(page, axe) == []
    grid.evaluate("node => { node.scrollIntoView(false); node.scrollTop = node.scrollHeight }")
    expect(rows.last.locator("td").nth(3)).to_have_text("99")
    expect(rows.last).to_be_in_viewport(ratio=0.9)
    for direction in ("ascending", "descending"):
        click_button(grid, "CO2")
        expect(grid.get_by_role("columnheader", name="CO2")).to_have_attribute("aria-sort", direction)


def test_narrow_table_shows_a_current_age_and_a_wide_one_the_time(page):
    page.clock.install(time=NOW)
    page.reload()
    show(page, ALARMS | {"width": 12})
    row = table_rows(page, "Alarms").first
    assert "Europe/Oslo" in row.locator("time").get_attribute("title")
    page.set_viewport_size(PHONE)
    expect(row.locator("time")).to_have_text("12 min ago")
    page.clock.fast_forward("05:00")
    expect(row.locator("time")).to_have_text("17 min ago")
    row.locator("time").click()
    expect(page.locator("#toast")).to_contain_text("2026-05-01 14:00:00")
    page.set_viewport_size(DESKTOP)
    expect(row.locator("time")).to_have_text("2026-05-01 14:00:00")
    assert row.bounding_box()["height"] == 32


def test_ages(call):
    now = NOW.timestamp() * 1000
    ages = {0: "just now", -0.5: "just now", 1: "1 min ago", -5: "in 5 min", 179: "2 h ago", 3 * 1440: "3 days ago"}
    ages[40 * 1440] = "2026-03-23"
    times = [now - 60_000 * minutes for minutes in ages]
    assert call("ui/format", "arguments[0].map(time => it.formatAge(time, arguments[1]))", times, now) == [
        *ages.values()
    ]


def test_default_titles(call):
    titles = {"since": "Since", "emptySince": "Empty since", "max_co2": "Max CO2", "sensorID": "Sensor ID"}
    titles |= {"pH": "pH", "größe": "Größe", "_": "_", "温度": "温度"}
    assert call("results/column_titles", "arguments.map(it.deriveTitle)", *titles) == [*titles.values()]


def test_column_titles_come_from_the_file_and_the_editor(page):
    show(page, ALARMS | {"width": 12, "options": {"columnTitles": "co2: <b>Air</b>, now: ppm; ?room: Place"}})
    headings = tile(page, "Alarms").locator("th .sort")
    expect(headings).to_have_text(["Place", "Message", "Raised at", "<b>Air</b>, now: ppm"])
    choose_action(page, "Actions for Alarms", "Edit")
    page.get_by_label("Column headings").fill("raisedAt = Since")
    click_button(page.get_by_role("dialog"), "Save")
    expect(page.locator("dialog output.error")).to_be_visible()
    page.get_by_label("Column headings").fill("raisedAt: Since")
    save_dialog(page)
    expect(headings).to_have_text(["Room", "Message", "Since", "CO2"])


@pytest.mark.parametrize("viewport", [PHONE, DESKTOP])
def test_numbers_are_in_line_with_and_without_a_limit(page, viewport):
    page.set_viewport_size(viewport)
    options = [{}, {"warnAbove": "20"}, {"warnAbove": "1"}, {"unit": "%"}]
    number = {"view": "number", "sparql": "SELECT (17 AS ?n) {}"}
    show(page, *(number | {"title": str(index), "options": each} for index, each in enumerate(options)))
    expect(page.locator(".large-number .value")).to_have_count(4)
    boxes = [(each.bounding_box(), each.locator(".value").bounding_box()) for each in page.locator(".tile").all()]
    offsets = [value["y"] - outer["y"] for outer, value in boxes]
    assert max(offsets) - min(offsets) <= 1


@pytest.mark.parametrize("count", [4, 10])
def test_few_bars_fill_their_tile_without_scrolling(page, count):
    rows = " ".join(f"('area {index}' {index + 1})" for index in range(count))
    show(page, {"title": "Bars", "view": "chart", "sparql": f"SELECT * {{ VALUES (?area ?bikes) {{ {rows} }} }}"})
    expect(page.locator(".bar")).to_have_count(count)
    first, last = page.locator(".bar").first.bounding_box(), page.locator(".bar").last.bounding_box()
    assert last["y"] + last["height"] - first["y"] > 0.7 * tile(page, "Bars").bounding_box()["height"]
    assert page.locator(".chart-panels").evaluate("node => node.scrollHeight <= node.clientHeight")


@pytest.mark.parametrize(("low", "high", "has_fractions"), [(14, 17, False), (0, 18, False), (14.25, 17, True)])
def test_ticks_have_fractions_only_if_the_values_do(page, low, high, has_fractions):
    page.evaluate(RECORD_LABELS)
    sparql = f"SELECT * {{ VALUES (?time ?bikes) {{ ({NOON} {low}) ({NOON.replace('T12', 'T13')} {high}) }} }}"
    show(page, {"title": "Line", "view": "chart", "sparql": sparql})
    page.wait_for_function("() => labels.includes('15')")
    assert any("." in label for label in page.evaluate("labels")) == has_fractions


def test_tile_grows_for_its_stacked_rows_on_a_phone_but_fits_the_screen(page):
    page.set_viewport_size(PHONE)
    few = ALARMS | {"title": "Few", "sparql": ALARMS["sparql"] + " LIMIT 4"}
    plain = {"title": "Plain", "sparql": f"SELECT * {{ VALUES ?a {DIGITS} }}"}
    show(page, *(each | {"height": 3, "view": "table"} for each in (few, ALARMS, plain)))
    expect(page.locator(".grid.stacked")).to_have_count(2)
    tile(page, "Few").evaluate("node => node.scrollIntoView(false)")
    expect(table_rows(page, "Few").nth(3)).to_be_in_viewport(ratio=0.9)
    long_box, plain_box = (tile(page, title).bounding_box() for title in ("Alarms", "Plain"))
    assert plain_box["y"] - long_box["y"] < PHONE["height"]
    assert plain_box["height"] == 3 * 68 + 2 * 12
