"""The page of a resource: present values, history, properties and references."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from urllib.parse import quote

import httpx
import pytest
from browser.actions import click_button, post_update, row_count, select_tab
from browser.audit import save_screenshots
from browser.building import ALL_PREFIXES, HQ, set_reading
from playwright.sync_api import expect
from support.pages import until_handled

pytestmark = pytest.mark.slow
PROLOGUE = f"{ALL_PREFIXES} PREFIX qudt: <http://qudt.org/schema/qudt/> PREFIX saref: <https://saref.etsi.org/core/>"
SOSA = "[] sosa:madeBySensor hq:s ; sosa:resultTime TIME ; sosa:hasSimpleResult VALUE"
SHAPES = {
    "both directions": """hq:s sosa:madeObservation hq:oVALUE ; brick:hasUnit unit:PPM .
        hq:oVALUE sosa:madeBySensor hq:s ; sosa:resultTime TIME ; sosa:hasSimpleResult VALUE""",
    "result node": """hq:s sosa:madeObservation [ sosa:resultTime TIME ;
        sosa:hasResult [ qudt:numericValue VALUE ; qudt:unit unit:PPM ] ]""",
    "qudt:value": """[] sosa:madeBySensor hq:s ; sosa:resultTime TIME ;
        sosa:hasResult [ qudt:value VALUE ; qudt:hasUnit unit:PPM ]""",
    "QUDT 1.1": """[] sosa:madeBySensor hq:s ; sosa:resultTime TIME ; sosa:hasResult [
        <http://qudt.org/1.1/schema/qudt#numericValue> VALUE ; <http://qudt.org/1.1/schema/qudt#unit> unit:PPM ]""",
    "literal result and phenomenon time": (
        "[] sosa:madeBySensor hq:s ; sosa:phenomenonTime TIME ; sosa:hasResult VALUE ; qudt:unit unit:PPM"
    ),
    "blank feature": f"{SOSA} ; qudt:unit unit:PPM ; sosa:hasFeatureOfInterest []",
    "saref": (
        "hq:s saref:makesMeasurement [ saref:hasTimestamp TIME ; saref:hasValue VALUE ; saref:isMeasuredIn unit:PPM ]"
    ),
    "feature of interest": (
        "[] sosa:hasFeatureOfInterest hq:s ; sosa:resultTime TIME ; sosa:hasSimpleResult VALUE ; qudt:unit unit:PPM"
    ),
    "named graphs": f"GRAPH hq:gVALUE {{ {SOSA} ; qudt:unit unit:PPM }}",
}


def insert_readings(broker, template, values, step=timedelta(seconds=1)):
    """Insert a reading for each value. A greater value has a later time."""
    start = datetime(2020, 5, 1, tzinfo=UTC)
    triples = " .\n".join(
        template.replace("VALUE", str(value)).replace("TIME", f'"{(start + value * step).isoformat()}"^^xsd:dateTime')
        for value in values
    )
    post_update(broker, f"{PROLOGUE} INSERT DATA {{ {triples} }}")


def open_resource(page, name):
    page.evaluate("hash => { location.hash = hash }", f"data?thing={quote(HQ + name)}")


def present_values(page):
    return page.locator(".resource-values dd")


def history_summary(page):
    return page.locator(".history-summary")


def subscribed_queries(broker):
    return [entry["query"] for entry in httpx.get(f"{broker.http}/subscriptions").json()["subscriptions"]]


def assert_incremental(broker):
    queries = subscribed_queries(broker)
    assert queries
    for sparql in queries:
        explanation = httpx.get(f"{broker.http}/explain", params={"query": sparql}).json()
        assert not explanation["followed"].startswith("full"), sparql


def test_room_leads_to_a_live_sensor_whose_subscriptions_end_with_its_page(page, building, call):
    open_resource(page, "R101")
    expect(page.get_by_role("heading", name="Room 101")).to_be_focused()
    expect(page.locator(".linked-sensors li")).to_have_count(3)
    assert_incremental(building)
    expect(present_values(page)).to_have_count(0)
    page.get_by_role("table", name="References").get_by_role("link", name="CO2 101").click()
    expect(history_summary(page)).to_have_text("12 readings")
    set_reading(building, "co2-101", 1234)
    expect(present_values(page)).to_have_text([re.compile(r"1234 ppm \d{4}-")])
    expect(page.get_by_role("region", name="Diagram").get_by_role("link", name="Room 101")).to_be_visible()
    click_button(page, "1 hour")
    expect(history_summary(page)).to_have_text("4 readings")
    assert_incremental(building)
    click_button(page, "Pin")
    page.get_by_label("Save in").select_option("This browser only")
    click_button(page.get_by_role("dialog"), "Pin")
    expect(page.get_by_role("dialog")).to_have_count(0)
    [tile] = call("dashboards/dashboard_store", "it.loadDashboard(it.lastUsedId()).tiles")
    assert (tile["title"], tile["view"]) == ("CO2 101", "chart")
    select_tab(page, "Update")
    until_handled(page, lambda: not subscribed_queries(building))
    page.go_back()
    click_button(page, "Open in Query")
    expect(row_count(page)).to_have_text("4 rows")  # the address has kept the period


@pytest.mark.parametrize("shape", SHAPES)
def test_history_is_found_in_each_documented_vocabulary(page, empty_broker, shape):
    insert_readings(empty_broker, SHAPES[shape], [1, 2])
    open_resource(page, "s")
    expect(history_summary(page)).to_have_text("2 readings")
    insert_readings(empty_broker, SHAPES[shape], [3])
    expect(history_summary(page)).to_have_text("3 readings")
    expect(present_values(page)).to_have_text(["3 ppm 2020-05-01 12:00:03"])
    assert_incremental(empty_broker)


def test_other_nodes_and_numbers_do_not_pass_for_the_value_of_a_sensor(page, empty_broker):
    insert_readings(empty_broker, f"{SOSA} . hq:s a hq:Sensor ; brick:hasUnit unit:PPM", [3])
    insert_readings(empty_broker, "[] a hq:Reading ; hq:copiedTo hq:s ; hq:at TIME ; hq:value VALUE", [9])
    insert_readings(empty_broker, "hq:s hq:floor 3 ; hq:spare hq:t . hq:t a hq:Sensor ; hq:value VALUE", [8])
    insert_readings(empty_broker, "hq:s hq:batteryValue VALUE ; brick:hasPoint hq:u . hq:u a hq:Sensor", [80])
    insert_readings(empty_broker, "hq:v hq:location hq:s ; a hq:Sensor ; hq:value VALUE", [5])
    open_resource(page, "s")
    expect(page.locator(".linked-sensors li")).to_have_text(["v5", "uNo value"])
    expect(present_values(page)).to_have_count(3)
    assert sorted(map(str.strip, present_values(page).all_text_contents())) == ["3", "3 ppm 2020-05-01 12:00:03", "80"]


def test_diagram_shows_all_its_nodes_on_a_phone(page, building):
    desktop = page.viewport_size
    page.set_viewport_size({"width": 375, "height": 720})
    open_resource(page, "R101")
    nodes = page.locator(".neighborhood rect")
    expect(nodes).to_have_count(6)
    page.locator(".neighborhood").scroll_into_view_if_needed()
    for node in nodes.all():
        expect(node).to_be_in_viewport(ratio=0.99)
    assert nodes.first.bounding_box()["height"] >= 24
    save_screenshots(page, "diagram-phone")
    page.set_viewport_size(desktop)


@pytest.mark.parametrize(
    ("name", "is_shown"),
    [
        *((name, True) for name in ("time", "hasTimestamp", "resultTime", "measuredAt", "last_update", "dateObserved")),
        *((name, False) for name in ("aboveSince", "batteryChangedAt", "nextServiceDate", "alarmTime", "attachedOn")),
    ],
)
def test_value_has_only_a_time_that_says_when_it_was_measured(page, empty_broker, name, is_shown):
    insert_readings(empty_broker, f"hq:s a hq:Sensor ; hq:value VALUE ; hq:{name} TIME", [7])
    open_resource(page, "s")
    expect(present_values(page)).to_have_text(["7 2020-05-01 12:00:07" if is_shown else "7"])


def test_history_appears_when_it_is_stored_with_one_series_for_each_property(page, empty_broker):
    template = "hq:s brick:hasUnit unit:PPM ; brick:lastKnownValue [ brick:value VALUE ; brick:timestamp TIME ]"
    insert_readings(empty_broker, template, [7])
    open_resource(page, "s")
    expect(present_values(page)).to_have_text(["7 ppm 2020-05-01 12:00:07"])
    expect(page.locator(".resource-note")).to_contain_text("No history")
    insert_readings(empty_broker, f"{SOSA} ; sosa:observedProperty hq:humidity", [1, 2])
    insert_readings(empty_broker, f"{SOSA} ; sosa:observedProperty hq:pressure", [1, 2, 3])
    expect(history_summary(page)).to_have_text("2 readings")
    page.get_by_role("combobox", name="Series").select_option(label="pressure")
    expect(history_summary(page)).to_have_text("3 readings")
    expect(page.locator(".resource-note")).to_be_hidden()


def test_reading_with_two_times_is_in_one_series(page, empty_broker):
    without_result_time = SOSA.replace("resultTime", "phenomenonTime")
    insert_readings(empty_broker, without_result_time, [1, 2])
    insert_readings(empty_broker, f"{SOSA} ; sosa:phenomenonTime TIME", [3, 4, 5])
    open_resource(page, "s")
    choice = page.get_by_role("combobox", name="Series")
    expect(choice.get_by_role("option")).to_have_text([re.compile("phenomenon"), re.compile("result")])
    expect(history_summary(page)).to_have_text("2 readings")
    choice.select_option(index=1)
    expect(history_summary(page)).to_have_text("3 readings")
    expect(present_values(page)).to_have_text(["5 2020-05-01 12:00:05"])
    assert_incremental(empty_broker)


def test_named_feature_does_not_get_the_value_of_a_blank_one(page, empty_broker):
    insert_readings(empty_broker, f"{SOSA} ; sosa:hasFeatureOfInterest hq:kitchen", [1])
    insert_readings(empty_broker, f"{SOSA} ; sosa:hasFeatureOfInterest [] . hq:s brick:hasUnit unit:PPM", [2])
    open_resource(page, "s")
    expect(present_values(page)).to_have_count(2)
    kitchen = page.locator(".resource-values > div", has_text="kitchen").locator("dd")
    expect(kitchen).to_have_text("1 ppm 2020-05-01 12:00:01")


def test_long_history_is_averaged_and_does_not_bury_other_references(page, empty_broker):
    insert_readings(empty_broker, SOSA, range(5100))
    post_update(empty_broker, f"{PROLOGUE} INSERT DATA {{ hq:room brick:hasPoint hq:s }}")
    open_resource(page, "s")
    expect(history_summary(page)).to_contain_text("85 averages")
    expect(page.get_by_role("table", name="References").get_by_role("link")).to_have_text(["room", "hasPoint"])
    insert_readings(empty_broker, SOSA, [5100])
    expect(history_summary(page)).to_contain_text("86 averages")
    expect(present_values(page)).to_contain_text(["5100"])
    assert_incremental(empty_broker)


def test_invalid_iri_is_reported(page):
    open_resource(page, "a b>")
    expect(page.get_by_role("heading", name="This is not an IRI")).to_be_visible()


def test_expired_label_stays_until_the_new_one_arrives(page, empty_broker, call):
    post_update(empty_broker, f'{PROLOGUE} INSERT DATA {{ hq:lab rdfs:label "<b>Old</b>" }}')
    open_resource(page, "lab")
    expect(page.get_by_role("heading", name="<b>Old</b>")).to_be_visible()
    post_update(empty_broker, f'{PROLOGUE} CLEAR ALL ; INSERT DATA {{ hq:lab rdfs:label "New" }}')
    read_a_minute_later = """(() => {
        const { now } = Date;
        Date.now = () => now() + 60_000;
        try { return it.cachedLabel(arguments[0]) } finally { Date.now = now }
    })()"""
    assert call("rdf/labels", read_a_minute_later, f"{HQ}lab") == "<b>Old</b>"
    until_handled(page, lambda: call("rdf/labels", "it.cachedLabel(arguments[0])", f"{HQ}lab") == "New")
