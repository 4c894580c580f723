"""The page of a device shows the latest reading of each of its quantities."""

from __future__ import annotations

import re
import tomllib

import httpx
import pytest
from browser.actions import post_update, select_tab
from browser.audit import audit_on_desktop_and_phone
from browser.dashboards import build_storing_update
from browser.test_resource import assert_incremental
from browser.test_station_page import open_station
from playwright.sync_api import expect
from support.pages import open_page
from support.reloading import ReloadableBroker
from support.running import RunningBroker

pytestmark = pytest.mark.slow
SETTINGS = """
[sparql.prefixes]
ex = "http://example.org/"
sensor = "http://example.org/sensor/"
wgs = "http://www.w3.org/2003/01/geo/wgs84_pos#"

[inputs.devices]
receive = true
sensor = "id"
values = { door = "door", leak = "leak", "Set Point" = "target", temperature = { unit = "°C" } }
history = "readings"

[inputs.panels]
receive = true
sensor = "id"
property = "name"
history = "readings"

[inputs.dated]
receive = true
sensor = "id"
time = "at"
values = ["depth"]
history = "readings"

[alarms.hot]
query = '''SELECT * {
  ?sensor ex:reading [ ex:property ex:door ; ex:value ?d ], [ ex:property ex:temperature ; ex:value ?t ] }'''
key = "sensor"
when = "?t > 90"
value = "t"

[history.own_values]
query = "SELECT * { ?sensor a ex:Door ; ex:value ?value }"
key = "sensor"
value = "value"
"""


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("devices")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    yield running
    assert running.stop() == 0


def report(broker, device, values, input_name="devices"):
    httpx.post(f"{broker.http}/inputs/{input_name}", json={"id": device, **values}).raise_for_status()


def card_values(page):
    return page.locator(".resource-values strong")


def test_numbers_texts_and_booleans_have_live_cards(page, broker):
    report(broker, "hall", {"door": "CLOSED", "leak": False, "target": 21})
    open_station(page, "sensor/hall")
    expect(page.locator(".resource-values dt")).to_have_text(["door", "leak", "Set Point"])
    expect(card_values(page)).to_have_text(["CLOSED", "false", "21"])
    report(broker, "hall", {"door": "<b>OPEN</b>", "leak": True, "target": "off", "temperature": 0})
    expect(card_values(page)).to_have_text(["<b>OPEN</b>", "true", "off", "0"])
    assert_incremental(broker)


def test_cards_are_above_the_map_on_a_phone(page, broker, axe):
    post_update(broker, "INSERT DATA { sensor:shed rdfs:label 'Shed' ; wgs:lat 59.91 ; wgs:long 10.75 }")
    for door, temperature in (("OPEN", 3.5), ("CLOSED", 4.5)):
        report(broker, "shed", {"door": door, "leak": False, "target": 5, "temperature": temperature})
    open_station(page, "sensor/shed")
    expect(card_values(page)).to_have_count(4)
    expect(page.locator(".resource-place .marker")).to_have_count(1)
    audit_on_desktop_and_phone(page, axe, "device")
    desktop = page.viewport_size
    page.set_viewport_size({"width": 375, "height": 720})
    cards, place = (page.locator(selector).bounding_box() for selector in (".resource-values", ".resource-place"))
    page.set_viewport_size(desktop)
    assert cards["y"] + cards["height"] <= place["y"]


def test_chart_has_the_unit_of_the_chosen_quantity(page, broker):
    report(broker, "roof", {"target": 5, "temperature": 4.5})
    open_station(page, "sensor/roof")
    history = page.get_by_role("region", name="History: readings")
    history.get_by_role("combobox").select_option(label="temperature")
    expect(history.get_by_role("img")).to_have_accessible_name(re.compile(r"to 4\.5 °C,"))
    history.get_by_role("combobox").select_option(label="Set Point")
    expect(history.get_by_role("img")).to_have_accessible_name(re.compile(r"to 5,"))


def test_device_with_an_alarm_opens_on_its_quantity_and_names_its_alarms(page, broker):
    for temperature in (95, 20, 96):
        report(broker, "oven", {"door": "CLOSED", "target": 5, "temperature": temperature})
    open_station(page, "sensor/oven")
    history = page.get_by_role("region", name="History: readings")
    expect(history.get_by_role("combobox")).to_have_value("temperature")
    expect(page.locator(".resource-alarms")).to_contain_text("96 °C")
    expect(history.get_by_role("img")).to_have_accessible_name(re.compile("to 96 °C,"))
    expect(
        page.locator(".references tr", has_text="about").get_by_role("link", name=re.compile(r"^hot at 2\d{3}-"))
    ).to_have_count(2)


def test_card_is_marked_while_its_quantity_has_an_alarm(page, broker, axe):
    report(broker, "kiln", {"door": "CLOSED", "target": 5, "temperature": 20})
    open_station(page, "sensor/kiln")
    expect(card_values(page)).to_have_count(3)
    marked = page.locator(".resource-values > :has(.badge.error) dt")
    report(broker, "kiln", {"temperature": 95})
    expect(marked).to_have_text(["temperature"])
    audit_on_desktop_and_phone(page, axe, "device-alarm")
    report(broker, "kiln", {"temperature": 20})
    expect(marked).to_have_count(0)


def test_next_alarm_marks_the_card_of_the_quantity_that_a_reloaded_rule_watches(browser, tmp_path):
    site = ReloadableBroker(tmp_path / "broker.toml", f"--data={tmp_path}/data", **tomllib.loads(SETTINGS))
    try:
        report(site, "kiln", {"door": "CLOSED", "target": 5, "temperature": 95})
        with open_page(browser, site.http) as page:
            open_station(page, "sensor/kiln")
            marked = page.locator(".resource-values > :has(.badge.error) dt")
            expect(marked).to_have_text(["temperature"])
            report(site, "kiln", {"temperature": 20})
            expect(marked).to_have_count(0)
            site.reload("--yes", **tomllib.loads(SETTINGS.replace("ex:temperature", "ex:Set%20Point")))
            report(site, "kiln", {"target": 95})
            expect(marked).to_have_text(["Set Point"])
    finally:
        assert site.running.stop() == 0


def test_legend_marks_a_device_without_values_in_the_period(browser, broker):
    report(broker, "new", {"name": "depth", "value": 1}, "panels")
    report(broker, "old", {"depth": 1, "at": "2020-01-01T00:00:00Z"}, "dated")
    keys = "SELECT ?sensor (ex:depth AS ?property) { VALUES ?sensor { sensor:new sensor:old } }"
    tiles = [{"title": "Depth", "history": {"name": "readings", "keyQuery": keys}}]
    post_update(broker, build_storing_update("depth", {"title": "Depth", "range": "P7D", "tiles": tiles}))
    with open_page(browser, broker.http, "dashboards?stored=depth") as page:
        expect(page.locator(".chart-legend button")).to_have_count(2)
        expect(page.locator(".chart-legend .no-values")).to_have_text("old")


def test_device_with_many_quantities_shows_all(page, broker):
    for number in range(40):
        report(broker, "panel", {"name": f"circuit{number:02}", "value": number}, "panels")
    open_station(page, "sensor/panel")
    expect(card_values(page)).to_have_text([str(number) for number in range(40)])
    expect(page.get_by_role("combobox", name="Series").locator("option")).to_have_count(40)


def test_room_shows_a_device_that_has_only_a_text(page, broker):
    report(broker, "gate", {"door": "CLOSED"})
    post_update(broker, "INSERT DATA { sensor:gate ex:room ex:garage }")
    open_station(page, "garage")
    expect(page.locator(".linked-sensors strong")).to_have_text(["CLOSED"])


@pytest.mark.parametrize(("name", "value"), [("front", "'CLOSED'"), ("back", "false"), ("side", "21.5")])
def test_own_value_has_a_card_and_other_texts_have_none(page, broker, name, value):
    post_update(broker, f"INSERT DATA {{ sensor:{name} a ex:Door ; ex:value {value} ; ex:model 'D1' }}")
    open_station(page, f"sensor/{name}")
    expect(card_values(page)).to_have_text([value.strip("'")])


def test_operations_has_the_inputs_above_the_charts(page, axe):
    select_tab(page, "Operations")
    headings = page.locator(".operations").get_by_role("heading")
    expect(headings).to_contain_text([re.compile("^Inputs"), "Throughput"])
    audit_on_desktop_and_phone(page, axe, "device-operations")


def test_history_that_cannot_be_read_shows_the_reason(browser, broker):
    report(broker, "refused", {"temperature": 20})
    route = "data?thing=http://example.org/sensor/refused"
    with open_page(browser, broker.http, route, expected=("Failed to load",)) as page:
        expect(page.locator(".resource-view .chart-plot")).to_be_visible()
        refusal = {"error": "forbidden", "error_description": "the right is withdrawn"}
        page.route("**/history/readings**", lambda route: route.fulfill(status=403, json=refusal))
        expect(page.locator(".resource-view .query-problem:visible")).to_contain_text("the right is withdrawn")
