"""Charts: all series or a word on those that are not drawn, parts of the time, files of what is shown."""

from __future__ import annotations

import csv
import re
from pathlib import Path

import pytest
from playwright.sync_api import expect
from support.pages import SHEET, ask, opened, said

pytestmark = pytest.mark.slow
XSD = "PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>"


def readings(sensors, days=5):
    """A query whose answer is measurements, made up in the text."""
    rows = " ".join(
        f"(<urn:s{sensor:02}> '2026-05-{day:02}T00:00:00'^^xsd:dateTime {sensor}.{day})"
        for sensor in range(sensors)
        for day in range(1, days + 1)
    )
    return f"{XSD} SELECT ?sensor ?when ?value {{ VALUES (?sensor ?when ?value) {{ {rows} }} }}"


@pytest.fixture
def page(browser, broker):
    """On Query, somewhere far from Greenwich."""
    with opened(browser, broker.http, "query", timezone_id="Pacific/Auckland") as page:
        yield page


def test_a_time_and_a_number_are_drawn(page):
    """A series for each sensor, told in words as well; times without a zone are in UTC."""
    ask(page, readings(2))
    chart = page.locator(f"{SHEET} svg.chart")
    expect(chart).to_have_attribute(
        "aria-label",
        "Answer: 2 series, 10 points from 2026-05-01T00:00:00 to 2026-05-05T00:00:00, values from 0.1 to 1.5",
    )
    assert chart.locator("path").count() == 2
    assert chart.locator("circle").count() == 10
    legend = page.locator(f"{SHEET} .legend li")
    expect(legend).to_have_text(["<urn:s00>", "<urn:s01>"])
    legend.first.get_by_role("button").click()
    expect(chart.locator("path")).to_have_count(1)
    expect(legend.first.get_by_role("button")).to_be_focused()
    ask(page, "SELECT * { VALUES ?a { 'no number' } }")
    expect(chart).to_be_hidden()


def test_what_is_not_drawn_is_told_and_can_be_chosen(page):
    """Twelve are all drawn; of a hundred some, until others are asked for."""
    ask(page, readings(12))
    expect(page.locator(f"{SHEET} .chart path")).to_have_count(12)
    expect(page.get_by_text("series are drawn")).to_be_hidden()
    ask(page, readings(100, 2))
    expect(page.locator(f"{SHEET} .chart path")).to_have_count(24)
    expect(page.get_by_text("24 of 100 series are drawn")).to_be_visible()
    page.get_by_role("searchbox", name="Only series with").fill("s9")
    expect(page.locator(f"{SHEET} .legend li")).to_have_text([f"<urn:s{n}>" for n in range(90, 100)])


def test_a_part_of_the_time_is_shown_and_saved(page):
    """By the mouse and by buttons; picture and CSV have what is seen."""
    ask(page, readings(1, 28))
    expect(said(page)).to_contain_text("28 rows")
    plot = page.locator(f"{SHEET} .plot")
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
        page.get_by_role("button", name="CSV of the chart").click()
    rows = list(csv.reader(Path(saved.value.path()).read_text().splitlines()))
    assert rows[:2] == [["series", "time", "value"], ["<urn:s00>", "2026-05-15T00:00:00.000Z", "0.15"]]
    assert len(rows) == 15
    with page.expect_download() as saved:
        page.get_by_role("button", name="Picture").click()
    picture = Path(saved.value.path()).read_text()
    assert picture.startswith("<svg")
    assert "2026-05" in picture
    assert 'stroke="rgb(' in picture
    page.get_by_role("button", name="Whole time").click()
    expect(chart).to_have_attribute("aria-label", re.compile(" 28 points "))
    page.get_by_role("button", name="Closer").click()
    expect(chart).to_have_attribute("aria-label", re.compile(" 14 points "))


def test_on_a_telephone_a_chart_can_be_read(browser, broker):
    """Its texts are as large as elsewhere."""
    with opened(browser, broker.http, "query", viewport={"width": 360, "height": 640}) as page:
        ask(page, readings(3))
        text = page.locator(f"{SHEET} svg.chart text").first
        expect(text).to_be_visible()
        assert text.evaluate("node => node.getBoundingClientRect().height") >= 10
        assert page.evaluate("document.documentElement.scrollWidth") <= 360
