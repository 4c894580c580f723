"""Charts of query results: series, zoom and export."""

from __future__ import annotations

import csv
import re
from pathlib import Path

import pytest
from browser.actions import PANEL, query_status, run_query
from playwright.sync_api import expect
from support.pages import open_page

pytestmark = pytest.mark.slow
XSD = "PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>"


def build_readings_query(sensors, days=5):
    """Return a query whose VALUES block has a daily reading for each sensor."""
    rows = " ".join(
        f"(<urn:s{sensor:02}> '2026-05-{day:02}T00:00:00'^^xsd:dateTime {sensor}.{day})"
        for sensor in range(sensors)
        for day in range(1, days + 1)
    )
    return f"{XSD} SELECT ?sensor ?when ?value {{ VALUES (?sensor ?when ?value) {{ {rows} }} }}"


def test_chart_has_a_series_for_each_sensor_with_times_in_utc(page):
    run_query(page, build_readings_query(2))
    chart = page.locator(f"{PANEL} svg.chart")
    expect(chart).to_have_attribute(
        "aria-label",
        "Results: 2 series, 10 points from 2026-05-01T00:00:00 to 2026-05-05T00:00:00, values from 0.1 to 1.5",
    )
    assert chart.locator("path").count() == 2
    assert chart.locator("circle").count() == 10
    legend = page.locator(f"{PANEL} .legend li")
    expect(legend).to_have_text(["<urn:s00>", "<urn:s01>"])
    legend.first.get_by_role("button").click()
    expect(chart.locator("path")).to_have_count(1)
    expect(legend.first.get_by_role("button")).to_be_focused()
    run_query(page, "SELECT * { VALUES ?a { 'no number' } }")
    expect(chart).to_be_hidden()


def test_chart_shows_at_most_24_series_and_a_filter_reveals_the_others(page):
    run_query(page, build_readings_query(12))
    expect(page.locator(f"{PANEL} .chart path")).to_have_count(12)
    expect(page.get_by_text("series are shown")).to_be_hidden()
    run_query(page, build_readings_query(100, 2))
    expect(page.locator(f"{PANEL} .chart path")).to_have_count(24)
    expect(page.get_by_text("24 of 100 series are shown")).to_be_visible()
    page.get_by_role("searchbox", name="Filter series").fill("s9")
    expect(page.locator(f"{PANEL} .legend li")).to_have_text([f"<urn:s{n}>" for n in range(90, 100)])


def test_chart_zooms_and_exports_the_visible_range(page):
    run_query(page, build_readings_query(1, 28))
    expect(query_status(page)).to_contain_text("28 rows")
    plot = page.locator(f"{PANEL} .plot")
    chart = plot.locator("svg.chart")
    expect(chart).to_have_attribute("aria-label", re.compile(" 28 points from 2026-05-01T"))
    plot.scroll_into_view_if_needed()
    box = plot.bounding_box()
    page.mouse.move(box["x"] + box["width"] * 0.52, box["y"] + 100)
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"] + 20, box["y"] + 120, steps=4)
    page.mouse.up()
    expect(chart).to_have_attribute("aria-label", re.compile(" 14 points from 2026-05-14T"))
    with page.expect_download() as saved:
        page.get_by_role("button", name="Export CSV").click()
    rows = list(csv.reader(Path(saved.value.path()).read_text().splitlines()))
    assert rows[:2] == [["series", "time", "value"], ["<urn:s00>", "2026-05-15T00:00:00.000Z", "0.15"]]
    assert len(rows) == 15
    with page.expect_download() as saved:
        page.get_by_role("button", name="Export SVG").click()
    svg_text = Path(saved.value.path()).read_text()
    assert svg_text.startswith("<svg")
    assert "2026-05" in svg_text
    assert 'stroke="rgb(' in svg_text
    page.get_by_role("button", name="Reset zoom").click()
    expect(chart).to_have_attribute("aria-label", re.compile(" 28 points "))
    page.get_by_role("button", name="Zoom in").click()
    expect(chart).to_have_attribute("aria-label", re.compile(" 14 points "))


def test_chart_text_is_readable_on_a_phone(browser, broker):
    with open_page(browser, broker.http, "query", viewport={"width": 360, "height": 640}) as page:
        run_query(page, build_readings_query(3))
        text = page.locator(f"{PANEL} svg.chart text").first
        expect(text).to_be_visible()
        assert text.evaluate("node => node.getBoundingClientRect().height") >= 10
        assert page.evaluate("document.documentElement.scrollWidth") <= 360
