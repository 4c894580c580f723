"""Tiles that aggregate a history, and group its keys through the model."""

from __future__ import annotations

import re
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from urllib.parse import urlencode
from zoneinfo import ZoneInfo

import pytest
from browser.actions import click_button, post_update, set_editor_text
from browser.audit import audit_on_desktop_and_phone, save_screenshots
from browser.dashboards import build_storing_update, choose_action, save_csv, save_dialog, tile
from playwright.sync_api import expect
from support.pages import open_page, until_handled
from support.running import RunningBroker, free_port

from triplewire.broker.wire.aggregates import AGGREGATES, COMBINATIONS

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource", "WebSocket connection")
SETTINGS = """
[sparql.prefixes]
b = "urn:bikes:"

[history.bikes]
query = "SELECT * { ?reading b:of ?station ; b:at ?time ; b:result ?bikes }"
key = "station"
value = "bikes"
time = "time"

[history.power]
query = "SELECT * { ?heater b:power ?watts }"
key = "heater"
value = "watts"
"""
ZONE = ZoneInfo("Pacific/Auckland")  # that of the shared page
HOUR = timedelta(hours=1)
GROUPING = "SELECT ?station ?area { ?station b:in ?area }"
AREA_NAMES = {"east": "<b>East</b>", "west": "West"}


def start_broker(folder, *arguments):
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    paths = ("--config", str(folder / "broker.toml"), "--data", str(folder / "data"))
    return RunningBroker.start(*paths, *arguments, memory=False)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    running = start_broker(tmp_path_factory.mktemp("aggregates"))
    yield running
    assert running.stop() == 0


@pytest.fixture
def show(shared_page, broker):
    """Return a function that stores a dashboard, opens it, and returns the page."""

    def store_and_open(*tiles, link=(), **members):
        post_update(broker, build_storing_update("city", {"title": "City bikes", "tiles": tiles, **members}))
        shared_page.goto("about:blank")
        shared_page.goto(f"{broker.http}/#dashboards?{urlencode({'stored': 'city', **dict(link)})}")
        return shared_page

    return store_and_open


def record(broker, readings):
    """Add (station, time, bikes) to the history "bikes", and leave no reading in the dataset."""
    triples = " ".join(
        f'[] b:of b:{station} ; b:result {bikes} ; b:at "{time.isoformat()}"^^xsd:dateTime .'
        for station, time, bikes in readings
    )
    post_update(broker, f"PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> INSERT DATA {{ {triples} }}")
    post_update(broker, "DELETE WHERE { ?reading b:of ?station ; b:at ?time ; b:result ?bikes }")


def expect_chart(page, title, pattern):
    expect(tile(page, title).locator(".chart-plot")).to_have_attribute("aria-label", re.compile(pattern))


def test_page_offers_the_aggregates_and_combinations_of_the_broker(call):
    names = call("history/aggregates", "[it.AGGREGATES, it.COMBINATIONS].map(titles => [...titles.keys()].sort())")
    assert names == [sorted(AGGREGATES), sorted(COMBINATIONS)]


def test_bikes_in_each_area_are_one_tile_with_its_past_that_follows_readings_and_the_model(show, broker, axe):
    start = datetime.now(UTC).replace(minute=0, second=0, microsecond=0) - 20 * HOUR
    areas = {f"s{number}": "east" if number < 3 else "west" for number in range(6)}
    # Station n reports only every n + 1 hours, so a sum must carry the values of those that are silent.
    readings = [
        (station, start + hour * HOUR, 4 + 3 * number + (hour * 7 + number) % 6)
        for number, station in enumerate(areas)
        for hour in range(0, 18, number + 1)
    ]
    record(broker, readings)
    model = [f"b:{station} b:in b:{area} ." for station, area in areas.items()]
    model += [f'b:{area} <http://www.w3.org/2000/01/rdf-schema#label> "{name}" .' for area, name in AREA_NAMES.items()]
    post_update(broker, f"INSERT DATA {{ {' '.join(model)} }}")

    def count_bikes(time, *area_names):
        latest = {station: bikes for station, at, bikes in sorted(readings) if at <= time}
        return sum(bikes for station, bikes in latest.items() if areas[station] in area_names)

    def expect_past_and_present(*area_names):
        now = datetime.now(UTC)
        expect(tile(page, "Bikes now").locator(".value")).to_have_text(str(count_bikes(now, *area_names)))
        hours = [start + hour * HOUR for hour in range(20)]
        expected = {(time, area): count_bikes(time, area) for time in hours for area in area_names}

        def read_past():
            _, *rows = save_csv(page, "Bikes in each area")
            values = {(datetime.fromisoformat(time), area.split(":")[-1]): float(n) for time, area, n, *_ in rows}
            return {key: round(value, 6) for key, value in values.items() if key[0] in hours}

        until_handled(page, lambda: read_past() == expected)

    total = {"name": "bikes", "keyQuery": "SELECT ?station { ?station b:in ?area }", "combine": "sum"}
    by_area = total | {"keyQuery": GROUPING}
    page = show(
        {"title": "Bikes in each area", "history": {"name": "bikes"}},
        {"title": "Readings", "history": by_area | {"aggregate": "count", "every": "PT3H"}, "options": {"type": "bar"}},
        {"title": "Bikes now", "history": total, "view": "number"},
        {"title": "Areas now", "history": by_area, "view": "number", "width": 5, "options": {"warnBelow": "40"}},
        {"title": "Stations", "sparql": GROUPING, "view": "number", "width": 2},
        {"title": "With a limit", "sparql": GROUPING, "view": "number", "width": 2, "options": {"warnAbove": "5"}},
        range="PT24H",
        variables=[{"name": "area", "title": "Area", "sparql": "SELECT DISTINCT ?a { ?s b:in ?a }", "all": True}],
    )
    choose_action(page, "Actions for Bikes in each area", "Edit")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Interval").select_option("Per hour")
    dialog.get_by_label("Combine keys").select_option("Sum")
    dialog.get_by_label("Query of the keys").fill(GROUPING.replace("?station", "?s"))
    audit_on_desktop_and_phone(page, axe, "aggregate-dialog")
    click_button(dialog, "Preview")
    expect(dialog.locator("output.error")).to_contain_text("?station")
    save_dialog(page)
    expect(tile(page, "Bikes in each area").get_by_role("alert")).to_contain_text("?station")
    choose_action(page, "Actions for Bikes in each area", "Edit")
    set_editor_text(page, "dialog .editor:visible", GROUPING)
    save_dialog(page)
    legend = tile(page, "Bikes in each area").locator(".chart-legend button")
    expect(legend).to_have_text(list(AREA_NAMES.values()))
    expect_past_and_present("east", "west")
    expect(tile(page, "Bikes now").get_by_role("img", name="Trend")).to_be_visible()
    page.mouse.move(0, 0)
    audit_on_desktop_and_phone(page, axe, "aggregate-dashboard")

    present_and_late_readings = [("s0", datetime.now(UTC), 30), ("s5", start + 7 * HOUR, 0)]
    record(broker, present_and_late_readings)
    readings += present_and_late_readings
    expect_past_and_present("east", "west")

    post_update(broker, "DELETE DATA { b:s2 b:in b:east } ; INSERT DATA { b:s2 b:in b:west }")
    areas["s2"] = "west"
    expect_past_and_present("east", "west")

    page.get_by_label("Area", exact=True).select_option("West")
    expect(legend).to_have_count(1)
    expect_past_and_present("west")


def test_fixed_period_has_its_own_points_and_the_days_and_months_of_the_viewer(show, broker):
    start = datetime(2020, 3, 30, tzinfo=ZONE).astimezone(UTC)
    record(broker, [("counter", start + hour * HOUR, hour) for hour in range(240)])
    history = {"name": "bikes", "keys": {"station": ["<urn:bikes:counter>"]}}
    counts = history | {"aggregate": "count"}
    page = show(
        {"title": "Points", "history": history},
        {"title": "Days", "history": counts | {"every": "P1D"}, "options": {"type": "bar"}},
        {"title": "Months", "history": counts | {"every": "P1M"}, "options": {"type": "bar"}},
        {"title": "Seconds", "history": counts | {"every": "PT1S"}},
        {"title": "Last", "history": history, "view": "number"},
        link={"range": "2020-03-31T00:00+13:00/2020-04-07T00:00+12:00"},
    )
    expect_chart(page, "Points", "169 points, 24 to 192, from 2020-03-31 00:00:00 to 2020-04-07 00:00:00")
    expect_chart(page, "Days", "7 points, 24 to 25, from 2020-03-31 00:00:00 to 2020-04-07 00:00:00")
    expect_chart(page, "Months", "2 points, 24 to 145, from 2020-03-01 00:00:00 to 2020-05-01 00:00:00")
    tile(page, "Days").locator(".chart-plot").press("+")
    expect_chart(page, "Days", "5 points, 24 to 25, .* zoomed")
    expect(tile(page, "Last").locator(".value")).to_have_text("192")
    expect(tile(page, "Seconds").get_by_role("alert")).to_be_visible()
    page.get_by_label("Time range").select_option("1 hour")
    expect(tile(page, "Seconds")).to_have_attribute("data-state", "live")


def test_mean_of_a_history_without_time_is_weighted_by_how_long_each_value_held(show, broker):
    def set_power(watts):
        post_update(broker, f"DELETE WHERE {{ b:heater b:power ?w }} ; INSERT DATA {{ b:heater b:power {watts} }}")

    for index in range(220):
        set_power(2000 + index % 2)
    set_power(0)
    page = show({"title": "Power", "history": {"name": "power", "range": "P30D"}, "width": 2})
    expect_chart(page, "Power", "0 to 2,001")

    def read_last_mean():
        return float(save_csv(page, "Power")[-1][2])

    # The mean of the points stays at 1,991. The weighted mean falls while the heater stays off.
    until_handled(page, lambda: read_last_mean() < 1900)
    set_power(5000)
    expect_chart(page, "Power", "to 5,000")


def test_wall_display_sums_more_keys_than_it_draws_and_continues_after_a_restart(browser, tmp_path):
    power = {"name": "power", "range": "PT1H"}
    total = power | {"combine": "sum", "keyQuery": "SELECT ?heater { ?heater a b:Heater }"}
    tiles = [
        {"title": "Total", "history": total, "view": "number", "options": {"unit": "W", "warnAbove": "200"}},
        {"title": "Peak", "history": total | {"aggregate": "max", "every": "PT5M"}, "view": "number"},
        {"title": "Each", "history": power | {"aggregate": "max"}},
    ]
    heaters = " ".join(f"b:h{number} a b:Heater ; b:power 10 ." for number in range(25))
    port = ("--http-port", str(free_port()))
    with ExitStack() as stack:
        broker = start_broker(tmp_path, *port)
        stack.callback(lambda: broker.stop())  # noqa: PLW0108 - the variable gets another broker
        post_update(broker, f"INSERT DATA {{ {heaters} }}")
        post_update(broker, build_storing_update("wall", {"title": "Heating", "tiles": tiles}))
        settings = {"expected": EXPECTED_CONSOLE_ERRORS, "viewport": {"width": 390, "height": 844}}
        page = stack.enter_context(open_page(browser, broker.http, "dashboards?stored=wall", **settings))
        expect(tile(page, "Total").locator(".value")).to_have_text("250")
        expect_chart(page, "Each", "20 series")
        expect(tile(page, "Each").locator(".drawing-note")).to_contain_text("20")
        save_screenshots(page, "aggregate-numbers-phone")
        broker.kill()
        expect(tile(page, "Each")).to_have_attribute("data-state", "interrupted")
        broker = start_broker(tmp_path, *port)
        post_update(broker, "DELETE DATA { b:h0 b:power 10 } ; INSERT DATA { b:h0 b:power 50 }")
        expect(tile(page, "Total").locator(".value")).to_have_text("290")
        expect_chart(page, "Each", "10 to 50")
        post_update(broker, "DELETE DATA { b:h1 a b:Heater }")
        expect(tile(page, "Total").locator(".value")).to_have_text("280")


def test_tile_declares_that_its_meter_restarts(show, broker):
    start = datetime(2019, 1, 1, tzinfo=UTC)
    record(broker, [("pump", start + (24 * day + hour) * HOUR, 80 * hour) for day in range(2) for hour in (0, 5)])
    history = {"name": "bikes", "keys": {"station": ["<urn:bikes:pump>"]}, "aggregate": "increase", "every": "range"}
    page = show(
        {"title": "Pumped", "history": history, "view": "number"},
        {"title": "Declared", "history": history | {"restarts": True}, "view": "number"},
        {"title": "Ignored", "history": history | {"aggregate": "ignored", "restarts": False}, "view": "number"},
    )
    for title, text in (("Pumped", "400"), ("Declared", "800"), ("Ignored", "1")):
        expect(tile(page, title).locator(".value")).to_have_text(text)
    choose_action(page, "Actions for Pumped", "Edit")
    page.get_by_role("dialog").get_by_label("Meter", exact=True).select_option("Restarts from zero")
    save_dialog(page)
    expect(tile(page, "Pumped").locator(".value")).to_have_text("800")
