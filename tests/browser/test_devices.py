"""The list of devices in Data, the cards of a room, and the charts of a history with several quantities."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import httpx
import pytest
from browser.actions import accept_invitation, click_button, post_update, select_tab
from browser.audit import audit_on_desktop_and_phone
from browser.dashboards import build_storing_update
from browser.test_resource import assert_incremental, subscribed_queries
from playwright.sync_api import expect
from support.pages import open_page, until_handled
from support.running import RunningBroker
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow
SETTINGS = """
[inputs.zigbee]
receive = true
each = "$[*]"
sensor = "id"
time = "at"
history = "readings"

[inputs.zigbee.values]
temperature = { unit = "°C" }
humidity = { unit = "%" }
battery = { unit = "%" }
power = { unit = "W" }
open = "open"
state = "state"

[inputs.plant]
receive = true
each = "$[*]"
base = "urn:plant:"
sensor = "id"
time = "at"
values.pressure = { unit = "bar" }
history = "plant"

[history.plant]
max_hold = "PT1H"

[alarms.damp]
query = "SELECT * { ?sensor ex:reading [ ex:property ex:humidity ; ex:value ?value ; ex:time ?time ] }"
key = "sensor"
when = "?value > 80"
value = "value"

[alarms.low_battery]
query = "SELECT * { ?sensor ex:reading [ ex:property ex:battery ; ex:value ?value ] }"
key = "sensor"
when = "?value < 10"
"""
ROOMS = ["Bathroom", "Bedroom", "Cellar", "Kitchen", "Living room", "Office"]
SET_VISIBILITY = """isHidden => {
  Object.defineProperty(document, "hidden", { value: isHidden, configurable: true });
  document.dispatchEvent(new Event("visibilitychange"));
}"""


@pytest.fixture
def site(tmp_path):
    (tmp_path / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start(f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", memory=False)
    yield running
    assert running.stop() == 0


def report(broker, device, minutes_ago=0, input_name="zigbee", **values):
    time = datetime.now(UTC) - timedelta(minutes=minutes_ago)
    message = [{"id": device, "at": time.isoformat(), **values}]
    httpx.post(f"{broker.http}/inputs/{input_name}", json=message).raise_for_status()


def report_kilowatts(broker, device, minutes_ago, power):
    """Give one device another unit than the others, as only an update can."""
    report(broker, device, minutes_ago, power=power)
    where = f"sensor:{device} ex:reading ?r . ?r ex:unit ?unit"
    post_update(broker, f'DELETE {{ ?r ex:unit ?unit }} INSERT {{ ?r ex:unit "kW" }} WHERE {{ {where} }}')


def describe_reading(device, value):
    return f"""<urn:x:{device}> <urn:x:reading> [ <urn:x:property> <urn:x:level> ; <urn:x:value> {value} ;
        <urn:x:time> "{datetime.now(UTC).isoformat()}"^^xsd:dateTime ]"""


def device_rows(page):
    return page.get_by_role("table", name="List of devices").locator("tbody tr:not(.gap)")


def expect_names(page, *names):
    expect(device_rows(page).locator("td:first-child")).to_have_text(list(names))


def expect_cells(page, name, *texts):
    expect(device_rows(page).filter(has_text=name).locator("td:not(:first-child)")).to_have_text(list(texts))


def list_reading_queries(broker):
    return [sparql for sparql in subscribed_queries(broker) if "?device" in sparql]


def test_list_follows_readings_places_and_alarms_with_trouble_first(site, browser):
    report(site, "a1", 12, temperature=21.5, humidity=50, battery=90)
    report(site, "valve", state="<b>heat</b>", open=False)
    report(site, "shed", 3 * 24 * 60, temperature=4)
    report(site, "boiler", 90, "plant", pressure=1.8)  # its history lets a reading hold for an hour
    report_kilowatts(site, "meter", 90, 2)
    post_update(
        site,
        """INSERT DATA { sensor:a1 rdfs:label "Thermometer" ; ex:room ex:r1 ; ex:floor 1 . ex:r1 rdfs:label "Küche" .
        sensor:meter ex:floor 2 . sensor:new tw:inRegister ex:list . ex:r1 tw:inRegister ex:list .
        GRAPH ex:model { ex:attic ex:contains sensor:valve } }""",
    )
    with open_page(browser, site.http, "data") as page:
        expect_names(page, "boiler", "shed", "valve", "meter", "Thermometer", "new")
        expect_cells(page, "Thermometer", "Küche", "humidity 50 % temperature 21.5 °C battery 90 %", "12 min ago", "")
        expect_cells(page, "valve", "attic", "open false state <b>heat</b>", "just now", "")
        expect_cells(page, "2 kW", "Floor 2", "power 2 kW", "90 min ago", "")
        expect_cells(page, "boiler", "", "pressure 1.8 bar", "90 min ago", "Silent")
        expect_cells(page, "new", "", "", "Never", "")
        assert_incremental(site)

        report(site, "a1", humidity=85, battery=5)
        report(site, "shed", temperature=5)
        report(site, "door", open=True)
        expect_names(page, "Thermometer", "boiler", "valve", "meter", "door", "shed", "new")
        values = "humidity 85 % temperature 21.5 °C battery 5 %"
        expect_cells(page, "Thermometer", "Küche", values, "just now", "Alarm: damp+1")

        report(site, "a1", humidity=60, battery=100)
        post_update(site, 'DELETE WHERE { sensor:door ?p ?o } ; INSERT DATA { sensor:shed ex:room "Annex" }')
        expect_names(page, "boiler", "shed", "valve", "meter", "Thermometer", "new")
        for text, name in (
            ("kuche", "Thermometer"),
            ("a1", "Thermometer"),
            ("ATTIC heat", "valve"),
            ("silent", "boiler"),
        ):
            page.get_by_label("Search devices").fill(text)
            expect_names(page, name)
        page.get_by_label("Search devices").fill("(none")
        expect(page.get_by_text("No device matches")).to_be_visible()


def test_list_appears_with_the_first_reading_and_subscribes_only_while_it_is_visible(site, browser):
    post_update(site, "INSERT DATA { ex:ann ex:reading ex:book . ex:meter ex:reading 5 }")
    with open_page(browser, site.http, "data") as page:
        expect(page.get_by_role("table", name="Properties")).to_be_visible()
        expect(page.get_by_role("region", name="Devices", exact=True)).to_be_hidden()
        report(site, "first", temperature=1)
        expect_names(page, "first")
        post_update(site, "COPY DEFAULT TO ex:backup")
        report(site, "first", temperature=2)
        expect_cells(page, "first", "", "temperature 2 °C", "just now", "")
        post_update(site, "DROP GRAPH ex:backup")
        assert list_reading_queries(site)
        page.evaluate(SET_VISIBILITY, True)
        until_handled(page, lambda: not list_reading_queries(site))
        report(site, "second", temperature=2)
        page.evaluate(SET_VISIBILITY, False)
        expect_names(page, "first", "second")
        select_tab(page, "Query")
        until_handled(page, lambda: not list_reading_queries(site))
        post_update(site, "DELETE WHERE { sensor:first ?p ?o }")
        select_tab(page, "Data")
        expect_names(page, "second")


def test_house_is_accessible_and_its_room_marks_alarms_and_ages(site, browser, axe):
    triples = []
    for index, room in enumerate(ROOMS):
        readings = {
            "climate": {"temperature": 19.4 + index / 2, "humidity": 86 if room == "Cellar" else 44 + index},
            "window": {"open": index == 3, "battery": 7 if room == "Office" else 92 - index},
            "valve": {"state": "idle" if index % 2 else "heat", "battery": 64 + index},
            "plug": {"power": 37 * index + 4},
        }
        for position, (kind, values) in enumerate(readings.items()):
            report(
                site, f"{kind}{index}", 3000 if (kind, room) == ("plug", "Cellar") else index + 3 * position, **values
            )
            triples.append(f'sensor:{kind}{index} rdfs:label "{room} {kind}" ; ex:room ex:room{index}')
        triples.append(f'ex:room{index} rdfs:label "{room}"')
    post_update(site, f"INSERT DATA {{ {' . '.join(triples)} }}")
    with open_page(browser, site.http, "data") as page:
        expect(device_rows(page)).to_contain_text(["Cellar climate", "Office window", "Cellar plug"])
        audit_on_desktop_and_phone(page, axe, "devices")
        device_rows(page).first.get_by_role("link", name="Cellar", exact=True).click()
        cards = page.locator(".linked-sensors li")
        climate = cards.filter(has_text="climate")
        expect(cards.locator(".badge")).to_have_text(["Alarm: damp", "Silent"])
        expect(cards.filter(has_text="plug").locator("time")).to_have_text(["2 days ago"])
        # The alarm has a value and a time too, but is no reading.
        expect(climate.locator("strong")).to_have_text(["86", "20.4"])
        audit_on_desktop_and_phone(page, axe, "room-alarm")
        report(site, "climate2", humidity=60)
        expect(climate.locator("time")).to_have_text(["just now", re.compile("min ago")])
        expect(climate.locator(".badge")).to_have_count(0)


def test_large_list_draws_only_the_rows_in_sight_and_a_huge_one_only_alarms(site, browser, axe):
    post_update(site, f"INSERT DATA {{ {' . '.join(describe_reading(f'd{n}', n) for n in range(5000))} }}")
    report(site, "wet", humidity=99)
    with open_page(browser, site.http, "data") as page:
        expect(device_rows(page).first).to_contain_text("wet")
        assert device_rows(page).count() < 50
        grid = page.get_by_role("region", name="List of devices")
        grid.press("End")
        expect(device_rows(page).last).to_contain_text("d4999")
        for size, row_height in (({"width": 375, "height": 720}, "54px"), (page.viewport_size, "36px")):
            page.set_viewport_size(size)
            expect(grid).to_have_css("--row-height", row_height)
            expect(device_rows(page).last).to_contain_text(re.compile(r"d499\d"))  # the list keeps its place
            grid.press("End")
            expect(device_rows(page).last).to_contain_text("d4999")
        page.get_by_label("Search devices").fill("d4321")
        expect_names(page, "d4321")
        page.get_by_label("Search devices").fill("")  # The address keeps a search across the reload.
        expect(device_rows(page).first).to_contain_text("wet")
        digits = " ".join(map(str, range(10)))
        readings = "?device <urn:x:reading> [ <urn:x:property> ?n ]"
        post_update(site, f"INSERT {{ {readings} }} WHERE {{ ?device <urn:x:reading> [] VALUES ?n {{ {digits} }} }}")
        page.reload()
        expect_names(page, "wet")
        expect(page.get_by_text("only the devices with open alarms")).to_be_visible()
        audit_on_desktop_and_phone(page, axe, "devices-too-many")


def test_user_sees_only_the_devices_in_readable_graphs(browser, tmp_path):
    with SecuredBroker(tmp_path, permissions='[groups.viewer]\nread = ["urn:east"]\n') as secured:
        secured.update(
            f"""INSERT DATA {{ GRAPH <urn:east> {{ {describe_reading("pump", 1)} }} {describe_reading("safe", 2)} .
            GRAPH <urn:west> {{ <urn:x:pump> rdfs:label "Secret" ; <urn:x:room> "Vault" }} }}""",
            secured.owner_headers(),
        ).raise_for_status()
        with browser.new_context(ignore_https_errors=True) as context:
            page = context.new_page()
            accept_invitation(page, secured.invite("ann", "viewer"))
            select_tab(page, "Data")
            expect_names(page, "pump")
            expect(page.locator(".device-list")).not_to_contain_text("Vault")


def test_history_opens_on_one_quantity_with_its_unit_and_draws_states_in_lanes(site, browser, axe):
    for minutes_ago, states in ((90, ["heat", "idle"]), (60, ["idle", "idle"]), (30, ["idle", "heat"]), (0, ["idle"])):
        for device, state in zip(("east", "west"), states, strict=False):
            report(site, device, minutes_ago, state=state, temperature=20, battery=80)
    report(site, "hall", temperature=22, battery=50)
    report(site, "button", battery=10)
    with open_page(browser, site.http, "data?history=readings") as page:
        chart = page.locator(".history-view .chart-plot")
        quantity = page.get_by_label("Quantity")
        expect(chart).to_have_accessible_name(re.compile("^temperature: 3 series.* 20 to 22 °C,"))
        quantity.select_option(label="state")
        expect(chart).to_have_accessible_name(re.compile("^state: 2 lanes.* idle or heat,"))
        expect(page.locator(".chart-legend button")).to_have_text(["idle", "heat"])
        area = chart.locator(".u-over")
        box = area.bounding_box()
        for x, y, text in ((0.1, 0.25, "eastheat"), (0.9, 0.25, "eastidle"), (0.9, 0.75, "westheat")):
            area.hover(position={"x": x * box["width"], "y": y * box["height"]})
            expect(page.locator(".chart-readout .nearest")).to_have_text(text)
        page.mouse.move(0, 0)
        audit_on_desktop_and_phone(page, axe, "history-lanes")
        page.get_by_text("Select keys").click()
        page.get_by_role("checkbox", name="battery").check()
        expect(quantity.locator("option:checked")).to_have_text("Several")
        quantity.select_option(label="battery")
        expect(chart).to_have_accessible_name(re.compile("^battery: 4 series.* to 80 %,"))
        click_button(page, "Pin")
        click_button(page.get_by_role("dialog"), "Pin")
        click_button(page, "Open dashboard")
        expect(page.locator(".dashboard .chart-plot")).to_have_accessible_name(re.compile("4 series.* to 80 %,"))


def test_tile_has_a_unit_only_if_all_its_keys_have_that_unit(site, browser):
    report(site, "plug", 5, power=40)
    report(site, "lamp", 5, power=7)
    report_kilowatts(site, "main", 5, 3)
    report(site, "boiler", 5, "plant", pressure=2)
    watts = {"sensor": [f"<http://example.org/sensor/{name}>" for name in ("plug", "lamp")]}
    total = {"name": "readings", "aggregate": "last", "combine": "sum"}
    tiles = [
        {"title": "Mixed", "history": total},
        {"title": "Count", "history": total | {"keys": watts, "aggregate": "count", "every": "range"}},
        {"title": "Own", "history": total | {"keys": watts}, "options": {"unit": "watts"}},
        {"title": "Watts", "history": total | {"keys": watts}},
        {"title": "Plant", "history": {"name": "plant"}},
    ]
    dashboard = {"title": "Power", "range": "P1D", "tiles": [tile | {"view": "number"} for tile in tiles]}
    post_update(site, build_storing_update("power", dashboard))
    with open_page(browser, site.http, "dashboards?stored=power") as page:
        expect(page.locator(".large-number .quantity")).to_have_text(["\u2013", "2", "47 W", "47 W", "2 bar"])
