"""Complete user tasks in an office building that is described with Brick."""

from __future__ import annotations

import csv
import re

import pytest
from browser.actions import (
    PANEL,
    choose_file,
    click_button,
    download,
    filter_rows,
    notify_me,
    pin,
    post_update,
    record_desktop_notifications,
    result_cells,
    row_count,
    run_query,
    select_tab,
    select_view,
    subscribe,
)
from browser.building import (
    ALL_PREFIXES,
    CO2_QUERY,
    HQ,
    MAP_QUERY,
    OBSERVATIONS_PER_SENSOR,
    PREFIXES,
    ROOMS,
    set_reading,
    simulate_reading,
)
from playwright.sync_api import expect
from support.pages import open_page
from support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def phone(browser, broker):
    """Open the page in another browser, with the screen of a phone."""
    screen = {"viewport": {"width": 390, "height": 844}, "is_mobile": True, "has_touch": True}
    with open_page(browser, broker.http, "update", **screen) as page:
        yield page


def open_data_overview(page):
    page.evaluate("location.hash = 'data'")


def view_co2_sensors(page):
    open_data_overview(page)
    click_button(page, "View live: CO2_Sensor")
    expect(row_count(page)).to_have_text("24 rows")


def find_resource(page, label):
    open_data_overview(page)
    page.get_by_label("Search data").fill(label.lower())
    page.get_by_role("table", name="Search results").get_by_role("link", name=label, exact=True).click()
    expect(page.get_by_role("heading", name=label)).to_be_visible()


def copy_link(page):
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page.evaluate("navigator.clipboard.writeText('')")
    click_button(page, "Share")
    page.get_by_role("dialog").get_by_role("button", name="Close").click()
    wait_until(lambda: page.evaluate("navigator.clipboard.readText()"))
    return page.evaluate("navigator.clipboard.readText()")


def expect_chart(container, description):
    expect(container.locator(".chart-plot")).to_have_attribute("aria-label", re.compile(description))


def test_load_a_loggers_csv_and_see_it_drawn(page, empty_broker):
    lines = [f"23.12.2026 {hour}:00;{room};{hour},5" for room in ("Küche", "Keller") for hour in range(10, 16)]
    open_data_overview(page)
    choose_file(page, "data-file", "logger.csv", "\r\n".join(["Zeit;Sensor;Temperatur", *lines]))
    page.get_by_role("button", name="as on this device").click()
    click_button(page, "Import 12 readings")
    page.locator(".table-import").get_by_role("button", name="chart").click()
    expect_chart(page.locator(PANEL), r"2 series.*12 points.*10\.5.*15\.5")


def test_save_the_sensors_above_a_limit_as_csv_without_sparql(page, building):
    expected = [f"{HQ}co2-{room}" for room in ROOMS if int(simulate_reading("co2", room)) > 890]
    view_co2_sensors(page)
    filter_rows(page, "value", "is greater than", "890")
    expect(row_count(page)).to_have_text(f"{len(expected)} rows")
    assert [row["co2Sensor"] for row in csv.DictReader(download(page, "CSV").splitlines())] == expected
    click_button(page, "Remove the filter ?value > 890")
    expect(row_count(page)).to_have_text("24 rows")


def test_see_a_sensor_appear_when_it_falls_silent(page, building):
    silent = '?sensor hq:time ?time FILTER(?time < NOW() - "PT1H"^^xsd:dayTimeDuration)'
    subscribe(page, f"{PREFIXES}SELECT ?sensor {{ {silent} }}")
    expect(row_count(page)).to_have_text("0 rows")
    set_reading(building, "co2-203", 600, time='NOW() - "PT59M59S"^^xsd:dayTimeDuration')
    expect(result_cells(page)).to_have_text(["CO2 203"])


def test_watch_a_class_of_sensors_and_read_the_chart(page, building):
    view_co2_sensors(page)
    select_view(page, "Chart")
    values = {room: simulate_reading("co2", room) for room in ROOMS}
    for room, value in [(101, 460), (202, 990), (101, 470)]:
        set_reading(building, f"co2-{room}", value)
        values[room] = value
    expect(page.locator(f"{PANEL} .bar-chart .name")).to_have_text([f"CO2 {room}" for room in ROOMS])
    expect(page.locator(f"{PANEL} .bar-chart .amount")).to_have_text([f"{value} ppm" for value in values.values()])


def test_be_alerted_above_a_limit_while_on_another_tab(page, building):
    record_desktop_notifications(page)
    view_co2_sensors(page)
    notify_me(page, above="1000")
    expect(row_count(page)).to_have_text("0 rows")
    select_tab(page, "Update")
    set_reading(building, "co2-305", 1150)
    expect(page).to_have_title("(1) Triplewire")
    wait_until(lambda: page.evaluate("shown.length"))
    assert "305 · 1150 ppm" in page.evaluate("shown[0].body")
    expect(page.locator("#toast")).to_contain_text("1150 ppm")
    page.evaluate("shown[0].onclick()")
    expect(result_cells(page).first).to_have_text("CO2 305")
    expect(page).to_have_title("Triplewire")


def test_find_a_room_by_its_name_and_reach_its_sensors(page, building):
    find_resource(page, "Room 203")
    set_reading(building, "co2-203", 812)
    expect(page.locator(".linked-sensors li")).to_contain_text(["812 ppm", "Humidity 203", "Temperature 203"])
    page.get_by_role("table", name="References").get_by_role("link", name="Humidity 203").click()
    expect(page.get_by_role("heading", name="Humidity 203")).to_be_visible()


def test_open_the_instances_of_a_class_from_its_page(page, building):
    open_data_overview(page)
    page.get_by_role("table", name="Classes").get_by_role("link", name="Floor", exact=True).click()
    click_button(page, "View instances live")
    expect(row_count(page)).to_have_text("3 rows")


def test_see_a_sensors_value_and_history_without_sparql(page, building):
    find_resource(page, "CO2 101")
    expect(page.locator(".resource-values")).to_contain_text(f"{simulate_reading('co2', 101)} ppm")
    expect_chart(page.locator(".resource-view"), f"{OBSERVATIONS_PER_SENSOR} points")


@pytest.mark.parametrize("has_own_value", [True, False])
def test_set_an_alert_from_a_sensors_page(page, building, has_own_value):
    if not has_own_value:
        post_update(building, f"{PREFIXES} DELETE WHERE {{ ?sensor hq:value ?value }}")
    find_resource(page, "CO2 102")
    page.get_by_role("link", name="Pin or notify").click()
    expect(page.locator(f"{PANEL} .quantity")).to_have_text(f"{simulate_reading('co2', 102)} ppm")
    notify_me(page, above="1000")
    expect(row_count(page)).to_have_text("0 rows")
    select_tab(page, "Update")
    for value in (1100, 900, 1200):
        set_reading(building, "co2-102", value)
        observation = f"[] sosa:madeBySensor hq:co2-102 ; sosa:hasSimpleResult {value} ; sosa:resultTime ?now"
        post_update(building, f"{ALL_PREFIXES} INSERT {{ {observation} }} WHERE {{ BIND(NOW() AS ?now) }}")
    expect(page).to_have_title("(2) Triplewire")


def test_put_three_live_results_on_one_screen_and_share_them(page, building, phone):
    run_query(page, f"{PREFIXES}SELECT (MAX(?co2) AS ?highest) {{ [] a brick:CO2_Sensor ; hq:value ?co2 }}")
    expect(row_count(page)).to_have_text("1 row")
    pin(page, "Highest", "Number")
    run_query(page, MAP_QUERY)
    expect(row_count(page)).to_have_text("24 rows")
    pin(page, "By room", "Chart")
    pin(page, "Floor plan", "Map")
    click_button(page, "Open dashboard")
    expect(page.locator(".tile[data-state=live]")).to_have_count(3)
    phone.goto(copy_link(page))
    expect(phone.locator(".large-number")).to_be_in_viewport(ratio=1)
    set_reading(building, "co2-101", 1500)
    for viewer in (page, phone):
        expect(viewer.locator(".tile")).to_contain_text(["1,500"] * 3)
        expect(viewer.locator(".editor:visible")).to_have_count(0)


def test_learn_why_a_subscription_gives_nothing(page, building):
    post_update(building, "MOVE DEFAULT TO <urn:site>")
    subscribe(page, CO2_QUERY)
    click_button(page, "Why no rows?")
    click_button(page, "Search named graphs")
    expect(row_count(page)).to_have_text("24 rows")
    post_update(building, "MOVE <urn:site> TO DEFAULT")
    subscribe(page, CO2_QUERY.replace("hq:value", "hq:Value"))
    click_button(page, "Why no rows?")
    click_button(page, "Use hq:value")
    expect(row_count(page)).to_have_text("24 rows")


def test_results_come_first_on_a_desktop_and_from_a_shared_link_on_a_phone(page, building, phone):
    page.set_viewport_size({"width": 1440, "height": 900})
    subscribe(page, CO2_QUERY)
    expect(page.locator(f"{PANEL} .cm-line")).to_have_count(6)
    first_row = result_cells(page).first.bounding_box()
    assert first_row["y"] + first_row["height"] <= 450

    phone.goto(copy_link(page))
    value = result_cells(phone).nth(1)
    expect(value).to_be_in_viewport(ratio=1)
    expect(phone.locator(f"{PANEL} .editor")).to_be_hidden()
    top = value.bounding_box()["y"]
    set_reading(building, "co2-101", 777)
    expect(value).to_have_text("777")
    assert value.bounding_box()["y"] == top


def test_markup_in_labels_values_and_units_stays_text_in_every_view(page, empty_broker):
    markup = "<img src=x>"
    post_update(empty_broker, f'{ALL_PREFIXES} INSERT DATA {{ hq:marked rdfs:label "{markup}" ; hq:level 1 }}')
    subscribe(
        page,
        (
            f'# {markup}\nSELECT ?s ?v ?unit ?lat ?long {{ ?s <{HQ}level> ?v VALUES (?unit ?lat ?long) {{ ("{markup}" '
            f"1 2) }} }}"
        ),
    )
    for view in ("Table", "Chart", "Number", "Map"):
        select_view(page, view)
        expect(page.locator(f"{PANEL} .results-display > :visible")).to_contain_text(markup)
        assert page.locator("main img").count() == 0
    run_query(page, "CONSTRUCT WHERE { ?s ?p ?o }")
    select_view(page, "Graph")
    expect(page.locator(f"{PANEL} .graph-view")).to_contain_text(markup)
    find_resource(page, markup)
    assert page.locator("main img").count() == 0
