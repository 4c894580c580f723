"""Tiles whose series have their own limits and units, and amounts that count for the interval that they end."""

from __future__ import annotations

import re
from datetime import UTC, datetime, time, timedelta
from zoneinfo import ZoneInfo

import pytest
from browser.actions import post_update
from browser.audit import save_screenshots
from browser.dashboards import build_storing_update, choose_action, save_csv, save_dialog, tile
from playwright.sync_api import expect
from support.running import RunningBroker
from support.value_histories import HTTP

pytestmark = pytest.mark.slow
SETTINGS = """
[inputs.gauges]
receive = true
sensor = "id"
time = "at"
values = { level = { unit = "cm" }, rain = { unit = "mm" } }
history = "readings"
"""
ZONE = ZoneInfo("Pacific/Auckland")  # that of the shared page
MIDNIGHT = datetime.combine(datetime.now(ZONE).date() - timedelta(days=1), time(), ZONE)
LEVELS = "SELECT ?sensor (ex:level AS ?property) ?warnAbove { ?sensor ex:limit ?warnAbove }"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("limits")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    messages = [
        {
            "id": name,
            "at": (MIDNIGHT.astimezone(UTC) + timedelta(hours=hour)).isoformat(),
            "level": level + 10 * hour,
            "rain": 18 if hour == 0 else 0.2,
        }
        for hour in range(-10, 11)
        for name, level in [("town", 400), ("upstream", 650)]
    ]
    for message in messages:
        HTTP.post(f"{running.http}/inputs/gauges", json=message).raise_for_status()
    post_update(running, "INSERT DATA { sensor:town ex:limit 450 . sensor:upstream ex:limit 800 }")
    yield running
    assert running.stop() == 0


def show(page, broker, *tiles):
    post_update(broker, build_storing_update("river", {"title": "River", "tiles": tiles}))
    page.goto("about:blank")
    page.goto(f"{broker.http}/#dashboards?stored=river")


def expect_chart(page, title, pattern):
    expect(tile(page, title).locator(".chart-plot")).to_have_attribute("aria-label", re.compile(pattern))


def test_each_series_is_marked_by_its_own_limit(shared_page, broker):
    page = shared_page
    levels = {"name": "readings", "keyQuery": LEVELS}
    present = """SELECT ?sensor ?value ?warnAbove {
        ?sensor ex:limit ?warnAbove ; ex:reading [ ex:property ex:level ; ex:value ?value ] }"""
    past = """SELECT * { ?sensor ex:limit ?warnAbove
        SERVICE h:readings { [] h:key_sensor ?sensor ; h:key_property ex:level ; h:time ?time ; h:value ?value } }"""
    show(
        page,
        broker,
        {"title": "Points", "history": levels, "options": {"warnAbove": "100"}},
        {"title": "Maxima", "history": levels | {"aggregate": "max", "every": "PT3H"}, "options": {"type": "bar"}},
        {"title": "Query", "sparql": past, "view": "chart"},
        {"title": "Bars", "sparql": present, "view": "chart", "width": 3},
        {"title": "Numbers", "history": levels, "view": "number", "height": 4},
    )
    for title in ("Points", "Maxima", "Query"):
        expect_chart(page, title, r"2 series[^.]*\. (Incomplete[^.]*\. )?town: above 450( cm)? at times$")
    expect(tile(page, "Bars").locator("li.high")).to_have_text([re.compile("town")])
    expect(tile(page, "Numbers").get_by_role("img", name=re.compile("^Above"))).to_have_count(1)
    save_screenshots(page, "series-limits")
    post_update(broker, "DELETE DATA { sensor:upstream ex:limit 800 } ; INSERT DATA { sensor:upstream ex:limit 700 }")
    for title in ("Points", "Maxima"):
        expect_chart(page, title, "upstream: above 700 cm at times")


def test_other_columns_and_a_stated_unit_are_drawn_as_they_are(shared_page, broker):
    hours = "SELECT * { VALUES (?floor ?warnAboveHours) { (1 7.5) (2 9.5) } }"
    quantities = "SELECT * { VALUES (?property ?value) { (ex:supply 70.5) (ex:return 50.5) } }"
    show(
        shared_page,
        broker,
        {"title": "Hours", "sparql": hours, "view": "chart"},
        {"title": "Stated", "sparql": quantities, "view": "chart", "options": {"unit": "°C"}},
        {"title": "Unknown", "sparql": quantities, "view": "chart"},
    )
    expect(tile(shared_page, "Hours")).to_contain_text("9.5")
    expect(tile(shared_page, "Unknown")).to_contain_text("share this axis")
    expect(tile(shared_page, "Stated")).to_contain_text("70.5")
    expect(tile(shared_page, "Stated")).not_to_contain_text("share this axis")


def test_chart_names_the_units_that_share_its_axis(shared_page, broker):
    page = shared_page
    town = {"name": "readings", "keys": {"sensor": ["<http://example.org/sensor/town>"]}}
    show(
        page,
        broker,
        {"title": "Both", "history": town},
        {"title": "Hourly", "history": town | {"aggregate": "max"}, "options": {"unit": "cm"}},
        {"title": "Rise", "history": {"name": "readings", "keyQuery": LEVELS, "aggregate": "rate", "every": "PT1H"}},
    )
    for title in ("Both", "Hourly"):
        expect(tile(page, title).locator(".drawing-note")).to_contain_text("cm, mm")
        expect(tile(page, title).locator(".chart-legend button")).to_have_text(["level (cm)", "rain (mm)"])
    expect_chart(page, "Rise", "10 to 10 cm/h")
    expect(tile(page, "Rise").locator(".drawing-note")).not_to_contain_text("axis")
    save_screenshots(page, "series-units")


def test_tile_counts_an_amount_for_the_day_that_it_ends(shared_page, broker):
    page = shared_page
    keys = {"sensor": ["<http://example.org/sensor/town>"], "property": ["<http://example.org/rain>"]}
    rain = {"name": "readings", "keys": keys, "aggregate": "sum", "every": "P1D"}
    show(page, broker, {"title": "Rain", "history": rain, "options": {"type": "bar"}})
    expect_chart(page, "Rain", "2 points")
    assert [row[-4] for row in save_csv(page, "Rain")[1:]] == ["2", "20"]
    choose_action(page, "Actions for Rain", "Edit")
    page.get_by_label("A point counts for").select_option("end")
    with page.expect_response(re.compile("closed=end")):
        save_dialog(page)
    expect_chart(page, "Rain", "2 points")
    assert [row[-4] for row in save_csv(page, "Rain")[1:]] == ["20", "2"]


def test_own_limit_of_a_series_marks_neither_its_count_nor_its_rate(shared_page, broker):
    key_query = "SELECT ?sensor (ex:level AS ?property) (5 AS ?warnAbove) { ?sensor ex:limit ?limit }"
    levels = {"name": "readings", "keyQuery": key_query, "every": "range"}
    aggregates = ("max", "count", "rate")
    show(
        shared_page,
        broker,
        *({"title": name, "history": levels | {"aggregate": name}, "view": "number"} for name in aggregates),
    )
    expect(tile(shared_page, "max").locator(".beyond-limit")).to_have_count(2)
    for name, value in (("count", "21"), ("rate", "10")):
        expect(tile(shared_page, name).locator(".quantity:not(.beyond-limit) .value")).to_have_text([value] * 2)
