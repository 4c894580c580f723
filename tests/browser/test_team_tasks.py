"""Everyday tasks of a team that runs Soda Hall, a real building, with Brick, inference and authentication."""

from __future__ import annotations

import itertools
import json
import math
import re
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest
from browser.actions import accept_invitation, choose_file, click_button, select_tab
from browser.audit import find_violations, save_screenshots
from browser.dashboards import build_storing_update, choose_action, save_csv, save_dialog, table_rows, tile
from playwright.sync_api import expect
from support.building import SODA, find_soda_hall_files
from support.pages import open_page
from support.secured import SecuredBroker

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]  # the first test also loads Brick, with inference
PREFIXES = {
    "app": "http://example.org/app#",
    "brick": "https://brickschema.org/schema/Brick#",
    "soda": SODA,
    "sosa": "http://www.w3.org/ns/sosa/",
    "xsd": "http://www.w3.org/2001/XMLSchema#",
}
ALARM_TRIGGER = """INSERT { ?alarm a app:Alarm ; app:of ?sensor ; app:since ?now }
WHERE {
  ?sensor app:value ?t ; app:setpoint/app:value ?limit .
  FILTER(?t > ?limit + 2)
  FILTER NOT EXISTS { ?raised app:of ?sensor }
  BIND(UUID() AS ?alarm) BIND(NOW() AS ?now)
}"""
READINGS_QUERY = "SELECT * { ?o sosa:madeBySensor ?sensor ; sosa:resultTime ?at ; sosa:hasSimpleResult ?t }"
SETTINGS = (
    "sparql.prefixes=" + ",".join(f"{name}={iri}" for name, iri in PREFIXES.items()),
    "inference.rules=rdfs-plus",
    f"triggers.alarm.update={ALARM_TRIGGER}",
    f"history.temperatures.query={READINGS_QUERY}",
    "history.temperatures.key=sensor",
    "history.temperatures.time=at",
    "history.temperatures.value=t",
)
# `brick:isPointOf` is only inferred.
IN_ROOM = """?sensor brick:isPointOf/brick:feeds/brick:hasPart ?room .
  ?room brick:isPartOf ?floor . ?floor a brick:Floor ."""
ZONES = f"?sensor a brick:Zone_Air_Temperature_Sensor ; app:value ?t . {IN_ROOM}"
OPEN_ALARMS = f"?alarm app:of ?sensor ; app:since ?since . {IN_ROOM} FILTER NOT EXISTS {{ ?alarm app:seenAt ?at }}"
CELSIUS = {"unit": "°C", "decimals": "1"}
LIMITS = {"unit": "°C", "warnBelow": "20", "warnAbove": "24"}
DASHBOARD = {
    "title": "Soda Hall",
    "range": "PT24H",
    "variables": [{"name": "floor", "title": "Floor", "sparql": "SELECT ?f { ?f a brick:Floor }", "all": True}],
    "tiles": [
        {
            "title": "Open alarms",
            "view": "number",
            "sparql": f"SELECT (COUNT(*) AS ?n) {{ {OPEN_ALARMS} }}",
            "options": {"warnAbove": "0"},
        },
        {"title": "Mean", "view": "number", "sparql": f"SELECT (AVG(?t) AS ?mean) {{ {ZONES} }}", "options": CELSIUS},
        {
            "title": "Mean by floor",
            "view": "chart",
            "sparql": f"SELECT ?floor (AVG(?t) AS ?mean) {{ {ZONES} }} GROUP BY ?floor ORDER BY ?floor",
            "options": CELSIUS | {"warnAbove": "22"},
            "height": 3,
        },
        {
            "title": "Alarms",
            "sparql": f"SELECT ?alarm ?sensor ?t {{ {OPEN_ALARMS} ?sensor app:value ?t }} ORDER BY ?sensor",
            "options": LIMITS | {"hiddenColumns": "alarm"},
            "action": {
                "title": "Acknowledge",
                "update": "INSERT { ?alarm app:seenAt ?now } WHERE { BIND(NOW() AS ?now) }",
            },
            "height": 3,
        },
        {
            "title": "Watched zones",
            "history": {"name": "temperatures", "keyQuery": f"SELECT ?sensor {{ ?sensor a app:Watched . {IN_ROOM} }}"},
            "options": LIMITS,
            "height": 5,
        },
        {
            "title": "Coldest rooms",
            "sparql": f"SELECT ?room ?floor ?t {{ {ZONES} FILTER(?t < 21.3) }} ORDER BY ?t ?room LIMIT 4",
            "options": LIMITS,
            "height": 3,
        },
    ],
}
WATCHED_ZONES = ["C180", "R337A", "R643"]
READINGS_PER_ZONE = 96
READING_INTERVAL = timedelta(minutes=14)
PERSON_NUMBERS = itertools.count(1)
PHONE = {"viewport": {"width": 390, "height": 844}, "is_mobile": True, "has_touch": True}


@pytest.fixture(scope="module")
def hall(tmp_path_factory):
    """Start a broker with the building, and a day of readings of a few zones."""
    paths, folder = find_soda_hall_files(), tmp_path_factory.mktemp("hall")
    with SecuredBroker(folder, *SETTINGS, f"store.data={folder / 'data'}") as secured:
        headers = secured.headers() | {"Content-Type": "text/turtle"}
        turtle = b"\n".join(path.read_bytes() for path in paths)
        secured.http.post("/rdf-graph-store?default", content=turtle, headers=headers, timeout=300).raise_for_status()
        now = datetime.now(UTC)
        readings = [
            f"""[] sosa:madeBySensor soda:temp_sensor_hvac_zone_{zone} ; sosa:hasSimpleResult {simulate(index, age)} ;
                sosa:resultTime "{(now - age * READING_INTERVAL).isoformat()}"^^xsd:dateTime ."""
            for index, zone in enumerate(WATCHED_ZONES)
            for age in range(READINGS_PER_ZONE)
        ]
        watched = [f"soda:temp_sensor_hvac_zone_{zone} a app:Watched ." for zone in WATCHED_ZONES]
        update(
            secured,
            f"""INSERT DATA {{ {" ".join(readings + watched)} }} ;
            INSERT {{ ?sensor app:value ?t ; app:setpoint ?setpoint . ?setpoint app:value 22 }}
            WHERE {{ ?vav brick:hasPoint ?sensor, ?setpoint . ?sensor a brick:Zone_Air_Temperature_Sensor .
                ?setpoint a brick:Zone_Air_Temperature_Setpoint . {IN_ROOM}
                BIND(21.1 + xsd:integer(STRAFTER(STR(?floor), "floor_")) * 0.15 AS ?t) }}""",
        )
        yield secured


def simulate(zone_index, age):
    return f"{22.3 + (2.6 - zone_index / 2) * math.cos(age / 14 + zone_index) + math.sin(age * 1.7) / 8:.1f}"


def update(secured, sparql):
    secured.update(sparql).raise_for_status()


def measure(secured, zone, value):
    sensor = f"soda:temp_sensor_hvac_zone_{zone}"
    update(secured, f"DELETE WHERE {{ {sensor} app:value ?t }} ; INSERT DATA {{ {sensor} app:value {value} }}")


def open_browser(browser, hall, route, **settings):
    expected = ("Failed to load resource", "WebSocket connection")
    return open_page(browser, hall.running.https, route, expected=expected, ignore_https_errors=True, **settings)


def sign_in(page, hall, role, route="dashboards"):
    """Invite a new person, and follow the sign-in link to a route."""
    code = hall.invite(f"{role}{next(PERSON_NUMBERS)}", role).rpartition("=")[2]
    page.goto("about:blank")
    accept_invitation(page, f"{hall.running.https}/#{route}{'&' if '?' in route else '?'}invitation={code}")


def expect_live(page):
    expect(page.locator(".tile[data-state=live]")).to_have_count(len(DASHBOARD["tiles"]))


def history_chart(page):
    return tile(page, "Watched zones").locator(".chart-plot")


@pytest.fixture(scope="module")
def editor_page(browser, hall):
    with open_browser(browser, hall, "dashboards", viewport={"width": 1280, "height": 800}) as page:
        sign_in(page, hall, "editor")
        yield page


@pytest.fixture
def page(editor_page, hall):
    """Return an editor's page with the dashboard in its initial state, with an alarm for the zone C180."""
    editor_page.evaluate("location.hash = 'dashboards?list'")
    update(
        hall, "DELETE { ?p app:value ?old } INSERT { ?p app:value 22 } WHERE { ?s app:setpoint ?p . ?p app:value ?old }"
    )
    for zone, value in (("R337A", 22), ("R643", 22), ("C300", 22), ("C180", 25)):
        measure(hall, zone, value)
    update(hall, f"DELETE WHERE {{ ?alarm app:of ?s ; ?p ?o }} ; {build_storing_update('soda', DASHBOARD)}")
    editor_page.get_by_role("link", name="Soda Hall", exact=True).click()
    expect_live(editor_page)
    expect(table_rows(editor_page, "Alarms")).to_have_count(1)
    return editor_page


@pytest.fixture
def open_viewer(browser, hall):
    """Return a function that opens the page in another browser, and signs in as a viewer."""
    with ExitStack() as stack:

        def open_and_sign_in(route, **settings):
            page = stack.enter_context(open_browser(browser, hall, route, **settings))
            sign_in(page, hall, "viewer", route)
            return page

        yield open_and_sign_in


def edit_options(page, title, values):
    choose_action(page, f"Actions for {title}", "Edit")
    for label, value in values.items():
        page.get_by_role("dialog").get_by_label(label, exact=True).fill(value)
    save_dialog(page)


def test_turn_a_number_red_above_a_limit(page):
    quantity = tile(page, "Mean").locator(".quantity")
    normal_color = quantity.evaluate("node => getComputedStyle(node).color")
    edit_options(page, "Mean", {"Warn above": "21"})
    expect(quantity.get_by_role("img", name="Above 21 °C")).to_be_visible()
    expect(quantity).not_to_have_css("color", normal_color)


def test_set_a_lower_limit_and_a_unit(page):
    edit_options(page, "Mean", {"Warn below": "23", "Unit": "<b>degrees</b>"})
    expect(tile(page, "Mean").get_by_role("img", name="Below 23 <b>degrees</b>")).to_be_visible()
    expect(tile(page, "Mean").locator(".quantity")).to_have_text(re.compile(r"21\.\d <b>degrees</b>"))


def test_save_the_data_of_a_chart_as_csv(page):
    page.get_by_label("Floor", exact=True).select_option("floor_1")
    expect(tile(page, "Mean by floor").get_by_role("listitem")).to_have_count(1)
    assert [row[0] for row in save_csv(page, "Mean by floor")] == ["floor", f"{SODA}floor_1"]
    expect(history_chart(page)).to_have_accessible_name(re.compile("1 series"))
    header, *rows = save_csv(page, "Watched zones")
    assert header == ["time", "sensor", "value", "unit"]
    assert [float(row[2]) for row in rows] == [float(simulate(0, age)) for age in range(READINGS_PER_ZONE)][::-1]


def test_choose_a_time_range_and_a_floor_and_share_them(page, open_viewer):
    expect(history_chart(page)).to_have_accessible_name(re.compile(f"3 series, {3 * READINGS_PER_ZONE} points"))
    page.get_by_label("Time range").select_option("1 hour")
    page.get_by_label("Floor", exact=True).select_option("floor_3")
    expect(page).to_have_url(re.compile("range=PT1H.*floor_3"))
    for viewer in (page, open_viewer(page.url.partition("#")[2])):
        expect(history_chart(viewer)).to_have_accessible_name(re.compile(r"1 series, \d points"))
        expect(tile(viewer, "Open alarms").locator(".value")).to_have_text("0")
    page.get_by_label("Floor", exact=True).select_option("floor_2")
    expect(tile(page, "Watched zones").get_by_text("No keys match")).to_be_visible()


def test_see_a_new_alarm_on_a_phone(page, hall, open_viewer):
    phone = open_viewer(page.url.partition("#")[2], **PHONE)
    expect(table_rows(phone, "Alarms")).to_have_count(1)
    measure(hall, "R643", 26.5)
    expect(table_rows(phone, "Alarms")).to_contain_text(["C18025.0 °C", "R64326.5 °C"])
    expect(tile(phone, "Open alarms").locator(".value")).to_have_text("2")


def test_sign_in_with_a_link_and_stay_signed_in_as_a_viewer(page, hall, open_viewer):
    viewer = open_viewer(page.url.partition("#")[2])
    expect_live(viewer)
    viewer.reload()
    expect(table_rows(viewer, "Alarms")).to_have_count(1)
    expect(viewer.get_by_role("button", name=re.compile("Add tile|Acknowledge"))).to_have_count(0)
    expect(viewer.locator(".action-heading:visible, td:has(.row-action):visible")).to_have_count(0)
    viewer.locator(".row-action").dispatch_event("click")
    click_button(viewer.get_by_role("dialog"), "Confirm")
    expect(viewer.locator("#toast")).to_contain_text("refused")
    edit = build_storing_update("soda", {"title": "Mine", "tiles": []})
    assert hall.update(edit, hall.invited_headers("guest")).status_code == 403


def test_go_from_an_alarm_to_the_history_of_its_sensor_and_back(page):
    page.get_by_label("Floor", exact=True).select_option("floor_1")
    expect_live(page)
    table_rows(page, "Alarms").get_by_role("link", name="temp_sensor_hvac_zone_C180").click()
    expect(page.get_by_role("region", name="History").first).to_contain_text(f"{READINGS_PER_ZONE} values")
    page.go_back()
    expect_live(page)
    expect(page.get_by_label("Floor", exact=True)).to_have_value(f"<{SODA}floor_1>")


def test_find_the_dashboard_of_the_team_in_another_browser(page, open_viewer):
    choose_file(page, "dashboard-file", "north.json", json.dumps(DASHBOARD | {"title": "North wing"}))
    expect(page.get_by_role("heading", name="North wing")).to_be_visible()
    choose_action(page, "Dashboard actions", "Save to the broker")
    save_dialog(page)
    viewer = open_viewer("dashboards")
    viewer.get_by_role("link", name="North wing").click()
    expect_live(viewer)
    edit_options(page, "Mean", {"Title": "Mean temperature"})
    expect(tile(viewer, "Mean temperature")).to_contain_text("°C")


def test_acknowledge_an_alarm(page, hall):
    measure(hall, "R643", 26.5)
    expect(table_rows(page, "Alarms")).to_have_count(2)
    click_button(table_rows(page, "Alarms").first, "Acknowledge")
    click_button(page.get_by_role("dialog"), "Confirm")
    expect(table_rows(page, "Alarms")).to_contain_text(["R643"])
    expect(tile(page, "Open alarms").locator(".value")).to_have_text("1")


def test_change_a_setpoint_without_sparql(page):
    page.evaluate(
        "iri => location.hash = `data?thing=${encodeURIComponent(iri)}`", f"{SODA}temp_setpoint_hvac_zone_R643"
    )
    click_button(page, "Edit value")
    page.get_by_label("New value").fill("19")
    save_dialog(page)
    select_tab(page, "Dashboards")
    expect(table_rows(page, "Alarms")).to_contain_text(["C180", "R643"])


def test_see_what_a_trigger_is_and_last_did(browser, page, hall):
    with open_browser(browser, hall, "operations") as admin_page:
        admin_page.get_by_label("Token", exact=True).fill(hall.token("admin"))
        click_button(admin_page, "Use token")
        select_tab(admin_page, "Operations")
        admin_page.get_by_role("link", name="alarm", exact=True).click()
        card = admin_page.get_by_role("region", name="Trigger alarm")
        expect(card.locator("pre")).to_have_text(ALARM_TRIGGER)
        expect(card.get_by_role("listitem").first).to_contain_text("temp_sensor_hvac_zone_C180")


def test_dashboard_and_its_dialogs_are_accessible(page, hall, axe):
    def audit(name):
        page.mouse.move(0, 0)
        for prefix, size in (("phone-", PHONE["viewport"]), ("", desktop)):
            page.set_viewport_size(size)
            assert find_violations(page, axe) == []
            save_screenshots(page, f"{prefix}team-{name}")
            containers = page.locator("html, main > section, dialog")
            assert containers.evaluate_all("all => all.every(node => node.scrollWidth <= node.clientWidth)"), name

    desktop = page.viewport_size
    page.evaluate("localStorage.removeItem('triplewire-approved-actions')")
    for zone, value in (("R643", 26.5), ("R337A", 24.4), ("C300", 19.4)):
        measure(hall, zone, value)
    expect(table_rows(page, "Coldest rooms").first).to_contain_text("19.4")
    expect(page.locator(".tile tr:is(.added, .removed)")).to_have_count(0)
    audit("dashboard")
    for name, open_dialog in (
        ("tile", lambda: choose_action(page, "Actions for Alarms", "Edit")),
        ("history-tile", lambda: choose_action(page, "Actions for Watched zones", "Edit")),
        ("settings", lambda: choose_action(page, "Dashboard actions", "Settings and variables")),
        ("update", lambda: click_button(table_rows(page, "Alarms").first, "Acknowledge")),
    ):
        open_dialog()
        audit(name)
        click_button(page, "Cancel")
    click_button(page, "All dashboards")
    expect(page.get_by_role("link", name="Soda Hall")).to_be_visible()
    audit("list")


def test_notice_that_the_broker_is_gone(page, hall):
    """This test ends the module's broker, so it must be the last one."""
    assert hall.running.stop() == 0
    expect(page.locator(".dashboard .query-status")).to_have_text("Reconnecting")
    expect(page.get_by_role("alert")).to_contain_text("out of date")
