"""The present values of sensors on the page of a room or a device."""

from __future__ import annotations

import re

import pytest
from browser.actions import post_update
from browser.audit import audit_on_desktop_and_phone
from browser.building import HQ, load_building
from browser.test_resource import PROLOGUE, assert_incremental, open_resource, subscribed_queries
from playwright.sync_api import expect
from support.pages import open_page, until_handled
from support.running import RunningBroker

pytestmark = pytest.mark.slow
OWN_VALUE = "hq:s a brick:Temperature_Sensor ; hq:value VALUE ; brick:hasUnit unit:DEG_C"
OBSERVATION = """[] sosa:madeBySensor hq:s ; sosa:resultTime "2020-05-01T00:00:VALUEZ"^^xsd:dateTime ;
    sosa:hasResult [ qudt:numericValue VALUE ; qudt:unit unit:DEG_C ]"""
# name: how the sensor belongs to the room, and one of its readings
MODELS = {
    "brick, of the zone": ("hq:room brick:isPartOf hq:z . hq:z a brick:HVAC_Zone ; brick:hasPoint hq:s", OWN_VALUE),
    "brick, of the zone's VAV": (
        "hq:z a brick:HVAC_Zone ; brick:hasPart hq:room . hq:vav brick:feeds hq:z ; brick:hasPoint hq:s",
        OBSERVATION,
    ),
    "brick, of the room's VAV": (
        "hq:room brick:isFedBy hq:vav . hq:s brick:isPointOf hq:vav ; brick:hasUnit unit:DEG_C",
        'hq:s brick:lastKnownValue [ brick:value VALUE ; brick:timestamp "2020-05-01T00:00:VALUEZ"^^xsd:dateTime ]',
    ),
    "sosa": ("hq:room sosa:hosts hq:s . hq:s hq:maxValue 99", OBSERVATION),
    "saref": (
        "hq:device hq:isContainedIn hq:room ; saref:consistsOf hq:s",
        """hq:s saref:makesMeasurement [ saref:hasValue VALUE ; saref:isMeasuredIn unit:DEG_C ;
            saref:hasTimestamp "2020-05-01T00:00:VALUEZ"^^xsd:dateTime ]""",
    ),
    "plain": ('hq:s a hq:Thermometer ; hq:in hq:room ; hq:unit "°C"', "hq:s hq:currentValue VALUE"),
    "named graph": ("GRAPH hq:model { hq:s brick:isPointOf hq:room }", f"GRAPH hq:values {{ {OWN_VALUE} }}"),
}


def sensors(page):
    return page.get_by_role("region", name="Sensors").get_by_role("listitem")


def insert(broker, triples):
    post_update(broker, f"{PROLOGUE} INSERT DATA {{ {triples} }}")


@pytest.mark.parametrize("model", MODELS)
def test_room_shows_the_live_value_of_its_sensor(page, empty_broker, model):
    links, reading = MODELS[model]
    insert(empty_broker, f"{links} . {reading.replace('VALUE', '21')}")
    open_resource(page, "room")
    expect(sensors(page)).to_contain_text(["21 °C"])
    post_update(
        empty_broker,
        f"""{PROLOGUE} DELETE WHERE {{ hq:s ?p 21 }} ; DELETE WHERE {{ GRAPH ?g {{ hq:s ?p 21 }} }} ;
        INSERT DATA {{ {reading.replace("VALUE", "22")} }}""",
    )
    expect(sensors(page)).to_contain_text(["22 °C"])
    expect(sensors(page)).to_have_count(1)
    assert_incremental(empty_broker)


@pytest.mark.parametrize(
    "result", ["sosa:hasSimpleResult {} ; qudt:unit {}", "sosa:hasResult [ qudt:value {} ; qudt:unit {} ]"]
)
def test_room_follows_a_new_unit_and_a_new_quantity(page, empty_broker, result):
    def observe(second, facts):
        insert(
            empty_broker,
            f'[] sosa:madeBySensor hq:s ; sosa:resultTime "2020-05-01T00:00:0{second}Z"^^xsd:dateTime ; {facts}',
        )

    insert(empty_broker, "hq:room sosa:hosts hq:s . hq:s a hq:Sensor ; qudt:hasUnit unit:DEG_C")
    open_resource(page, "room")
    expect(sensors(page)).to_contain_text(["No value"])
    values = sensors(page).locator("p > span")
    observe(1, "sosa:hasSimpleResult 21")
    expect(values).to_have_text(["21 °C"])
    observe(2, result.format(70, "unit:DEG_F"))
    expect(values).to_have_text(["70 °F"])
    observe(3, result.format(40, "unit:PERCENT") + " ; sosa:observedProperty hq:humidity")
    expect(values.filter(has_text="humidity")).to_have_text("40 % humidity")


def test_card_does_not_show_a_limit_while_it_waits_for_the_reading(page, empty_broker):
    insert(empty_broker, f"hq:room sosa:hosts hq:s . hq:s hq:limit 75 . {OBSERVATION.replace('VALUE', '21')}")
    page.evaluate("""() => {
        window.shownValues = new Set();
        const record = () => document.querySelectorAll(".linked-sensors strong").forEach(
            node => shownValues.add(node.textContent));
        new MutationObserver(record).observe(document, { subtree: true, childList: true, characterData: true });
    }""")
    open_resource(page, "room")
    expect(sensors(page)).to_contain_text(["21 °C"])
    assert page.evaluate("[...shownValues]") == ["21"]


@pytest.mark.parametrize(("kind", "heading"), [("Sensor", "Sensors"), ("Setpoint", "Sensors and setpoints")])
def test_heading_says_if_a_card_is_a_setpoint(page, empty_broker, kind, heading):
    insert(empty_broker, f"hq:s a brick:Temperature_{kind} ; brick:isPointOf hq:room ; hq:value 22")
    open_resource(page, "room")
    expect(page.get_by_role("region", name="Sensors").get_by_role("heading")).to_have_text(heading)


def test_card_keeps_its_decimal_places_and_never_rounds(page, empty_broker):
    insert(empty_broker, "hq:s a brick:Command ; brick:isPointOf hq:room ; hq:value 19.9")
    open_resource(page, "room")
    expect(sensors(page).locator("strong")).to_have_text("19.9")
    for value, text in (("20.0", "20.0"), ("20.12345", "20.12345"), ("-3", "-3.000"), ('"off"', "off")):
        post_update(
            empty_broker, f"{PROLOGUE} DELETE WHERE {{ hq:s hq:value ?v }} ; INSERT DATA {{ hq:s hq:value {value} }}"
        )
        expect(sensors(page).locator("strong")).to_have_text(text)


def test_sensors_of_the_floor_and_of_the_air_handler_are_left_out(page, empty_broker, axe):
    insert(
        empty_broker,
        """hq:room brick:isPartOf hq:floor, hq:zone . hq:zone a brick:HVAC_Zone .
        hq:ahu brick:feeds hq:vav ; brick:hasPoint hq:supply . hq:supply a hq:Sensor ; hq:value 14 .
        hq:floor a brick:Floor ; brick:hasPoint hq:power . hq:power a hq:Meter ; hq:value 900 .
        hq:vav brick:feeds hq:zone ; brick:hasPoint hq:flow, hq:temperature .
        hq:flow a brick:Air_Flow_Sensor . hq:temperature a hq:Sensor ; hq:value "<b>warm</b>" """,
    )
    for name, suffix in (("vav", ""), ("room", "via vav")):
        open_resource(page, name)
        expect(sensors(page)).to_have_text(
            [re.compile(rf"temperature<b>warm</b>\s*{suffix}$"), f"flowNo value{suffix}"]
        )
    insert(empty_broker, "hq:flow hq:value 120")
    expect(sensors(page).last).to_contain_text("120")
    audit_on_desktop_and_phone(page, axe, "sensors")


def test_room_with_inference_has_a_card_for_each_sensor(browser, axe):
    running = RunningBroker.start("--set=inference.rules=rdfs-plus")
    try:
        load_building(running)
        insert(running, "brick:Room rdfs:subClassOf brick:Space")
        with open_page(browser, running.http, viewport={"width": 1280, "height": 720}) as page:
            open_resource(page, "R101")
            expect(sensors(page)).to_contain_text([re.compile(r"CO2 101\d+ ppm"), "% RH", "°C"])
            expect(page.get_by_role("table", name="Properties")).to_contain_text("Spaceinferred")
            audit_on_desktop_and_phone(page, axe, "room")
    finally:
        running.stop()


def test_many_sensors_without_a_value_are_counted_until_they_get_one(page, empty_broker):
    insert(empty_broker, " ".join(f"hq:s{n} a brick:Sensor ; brick:isPointOf hq:room ." for n in range(6)))
    open_resource(page, "room")
    expect(page.get_by_role("region", name="Sensors")).to_contain_text("6 have no value")
    insert(empty_broker, "hq:s4 hq:value 7")
    expect(sensors(page).locator("strong")).to_have_text(["7"])
    expect(sensors(page)).to_have_count(1)


def test_number_of_sensors_is_bounded_and_their_subscriptions_end_with_the_page(page, empty_broker):
    insert(empty_broker, " ".join(f"hq:s{n} a hq:Sensor ; hq:in hq:room ; hq:value {n} ." for n in range(150)))
    open_resource(page, "room")
    expect(sensors(page).locator("strong")).to_have_count(24)
    expect(page.get_by_role("region", name="Sensors")).to_contain_text("Only the first 24")
    page.get_by_role("link", name="All data").click()
    until_handled(page, lambda: not subscribed_queries(empty_broker))


def test_sensors_whose_values_are_loading_are_not_counted_as_empty(page, empty_broker):
    observations = (OBSERVATION.replace("hq:s ", f"hq:s{n} ").replace("VALUE", "21") for n in range(6))
    insert(empty_broker, " . ".join(f"hq:room sosa:hosts hq:s{n} . {text}" for n, text in enumerate(observations)))
    page.evaluate(
        """() => {
          window.hasHiddenCard = false;
          new MutationObserver(() => {
            window.hasHiddenCard ||= Boolean(document.querySelector(".linked-sensors li[hidden]"));
          }).observe(document.body, { subtree: true, childList: true, attributes: true });
        }"""
    )
    open_resource(page, "room")
    expect(sensors(page).locator("strong")).to_have_text(["21"] * 6)
    assert not page.evaluate("hasHiddenCard")


def test_sensor_with_a_number_stays_when_its_observations_expire(page, empty_broker):
    insert(empty_broker, f"hq:s hq:in hq:room ; hq:bikes 7 . {OBSERVATION.replace('VALUE', '21')}")
    open_resource(page, "room")
    expect(sensors(page).locator("strong")).to_have_text(["21"])
    post_update(empty_broker, f"{PROLOGUE} DELETE WHERE {{ ?observation sosa:madeBySensor ?s ; ?p ?o }}")
    insert(empty_broker, "hq:t a hq:Sensor ; hq:in hq:room ; hq:value 3")  # The new link starts another search.
    expect(sensors(page).locator("strong")).to_have_text(["3", "7"])


def test_resource_with_a_number_is_a_sensor_only_if_a_history_records_it(browser, tmp_path):
    (tmp_path / "broker.toml").write_text(
        f'[history.bikes]\nquery = "SELECT ?s ?n {{ ?s <{HQ}bikes> ?n }}"\nkey = "s"\nvalue = "n"\n', encoding="utf-8"
    )
    running = RunningBroker.start(f"--config={tmp_path / 'broker.toml'}", f"--data={tmp_path / 'data'}", memory=False)
    try:
        insert(
            running,
            """hq:a hq:in hq:area ; hq:bikes 7 . hq:b hq:in hq:area ; a hq:Station ; hq:docks 9 .
            hq:c hq:in hq:area ; hq:value 4""",
        )
        with open_page(browser, running.http) as page:
            open_resource(page, "area")
            expect(sensors(page)).to_have_text([re.compile("^a7")])
            open_resource(page, "a")
            expect(page.locator(".resource-values strong")).to_have_text(["7"])
    finally:
        running.stop()
