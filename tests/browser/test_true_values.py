"""Every number and unit on a resource's page is one that the store has for that resource.

The expectations come from a dump of the store, which this module reads by the manual's vocabularies.
"""

from __future__ import annotations

import re
from collections import defaultdict
from contextlib import suppress
from datetime import datetime
from urllib.parse import quote

import pytest
from browser.actions import choose_file, click_button, select_tab
from browser.audit import save_screenshots
from playwright.sync_api import expect
from pyoxigraph import Literal, NamedNode, RdfFormat, parse
from support.running import RunningBroker
from support.value_histories import HTTP
from support.waiting import wait_until

pytestmark = pytest.mark.slow
# The quick start's site, and an input with units.
SETTINGS = """
[inputs.posts]
receive = true
sensor = "id"
values = ["temperature", "humidity"]
history = "readings"

[inputs.gauges]
receive = true
sensor = "id"
values = { level = { unit = "cm" } }
history = "readings"
"""
MESSAGES = [
    ("posts", {"id": "park", "temperature": 21.5, "humidity": 60}),
    ("posts", {"id": "harbor", "temperature": 28}),
    ("posts", {"id": "harbor", "temperature": 24}),
    ("gauges", {"id": "mill", "level": 412}),
]
# The mill has the quantity `level` in the file too.
FILE = """time,sensor,Power (W),Temp (°C),level (m)
2020-05-01T06:00:00Z,mill,100,20.5,3.5
2020-05-01T07:00:00Z,mill,120,21.5,3.75
2020-05-01T06:00:00Z,pump,900,40.5,1.25
2020-05-01T07:00:00Z,pump,800,41.5,1.5
"""
SYMBOLS = {"DEG_C": "°C", "KiloM-PER-HR": "km/h", "W": "W", "M": "m", "cm": "cm", "": ""}
READ_PAGE = """() => {
    const view = document.querySelector(".resource-view");
    const select = (selector, parent = view) => [...parent.querySelectorAll(selector)];
    const readValue = strong => [Number(strong.textContent), strong.nextSibling.textContent.trim()];
    if (pendingRequests > 0 || /Loading|Looking for/.test(view?.innerText ?? "Loading")) return null;
    return {
        iri: view.querySelector(".resource-iri code").textContent,
        cards: select(".resource-values strong").map(readValue),
        sensors: select(".linked-sensors li").map(card => [
            card.querySelector("a").title, select("strong", card).map(readValue),
        ]),
        numbers: select("table[aria-label=Properties] td").map(cell => cell.textContent)
            .filter(text => /^-?[\\d.]+$/.test(text)).map(Number),
    };
}"""
COUNT_REQUESTS = """
    window.pendingRequests = 0;
    const originalFetch = fetch;
    window.fetch = (...parameters) => {
        pendingRequests += 1;
        return originalFetch(...parameters).finally(() => setTimeout(() => { pendingRequests -= 1 }, 30));
    };
"""


def shorten(term):
    return re.split("[/#]", term.value)[-1]


class Dump:
    """The triples of a broker, by their subjects and the local names of their properties."""

    def __init__(self, broker):
        response = HTTP.get(f"{broker.http}/rdf-graph-store?default", headers={"Accept": "application/n-triples"})
        self.nodes = defaultdict(lambda: defaultdict(list))
        for triple in parse(response.raise_for_status().content, RdfFormat.N_TRIPLES):
            self.nodes[triple.subject][shorten(triple.predicate)].append(triple.object)

    def find(self, node, *path):
        for name in path:
            node = next(iter(self.nodes.get(node, {}).get(name, [])), Literal(""))
        return node

    def list_readings(self, sensor):
        """Return the (time, value, unit) of a sensor's observations for each quantity, and those of its readings."""
        observations, readings = defaultdict(list), defaultdict(list)

        def read(node, time, value, unit):
            moment = datetime.fromisoformat(self.find(node, time).value)
            return moment, float(self.find(node, value).value), SYMBOLS[shorten(unit)]

        for node, properties in self.nodes.items():
            if sensor in properties.get("madeBySensor", []):
                unit = self.find(node, "hasResult", "unit") if "hasResult" in properties else self.find(sensor, "unit")
                quantity = shorten(self.find(node, "observedProperty"))
                observations[quantity].append(read(node, "resultTime", "hasSimpleResult", unit))
        for node in self.nodes.get(sensor, {}).get("reading", []):
            readings[shorten(self.find(node, "property"))].append(read(node, "time", "value", self.find(node, "unit")))
        return observations, readings

    def list_present_values(self, sensor):
        observations, readings = self.list_readings(sensor)
        latest = [max(observations[quantity] + readings[quantity]) for quantity in {*observations, *readings}]
        return sorted([value, unit] for _, value, unit in latest)

    def list_numbers(self, node):
        terms = [term for terms in self.nodes.get(node, {}).values() for term in terms if isinstance(term, Literal)]
        return sorted(float(term.value) for term in terms if shorten(term.datatype) in ("integer", "decimal", "double"))

    def list_resources(self):
        """Return all subjects, sensors and quantities. One observation of each shape stands for the others."""
        resources = {}
        for node, properties in sorted(self.nodes.items(), key=lambda item: item[0].value):
            is_repeated = "madeBySensor" in properties or "numericValue" in properties
            resources[tuple(sorted(properties)) if is_repeated else node] = node
            for name in ("property", "observedProperty", "madeBySensor"):
                resources |= {term: term for term in properties.get(name, [])}
        return [node for node in resources.values() if isinstance(node, NamedNode)]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("true_values")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    yield running
    assert running.stop() == 0


@pytest.fixture(scope="module")
def site(shared_page, broker):
    """Start and pause the sample, post the messages, and import the file. Return the page after the import."""
    page = shared_page
    page.add_init_script(COUNT_REQUESTS)
    page.reload()
    select_tab(page, "Data")
    click_button(page, "Start live sample")
    expect(page.locator(".tile")).to_have_count(7)
    select_tab(page, "Data")
    click_button(page, "Pause")
    for name, message in MESSAGES:
        HTTP.post(f"{broker.http}/inputs/{name}", json=message).raise_for_status()
    choose_file(page, "data-file", "plant.csv", FILE)
    click_button(page, "Import 12 readings")
    expect(page.get_by_role("button", name="View chart")).to_be_visible()
    return page


def test_chart_of_an_import_has_a_panel_for_each_unit_and_names_its_series(site):
    click_button(site, "View chart")
    expect(site.locator(".chart-title")).to_have_count(3)
    panels = {
        panel.locator(".chart-title").inner_text(): sorted(panel.locator(".chart-legend button").all_text_contents())
        for panel in site.locator(".chart-panel").all()
    }
    assert panels == {
        f"value ({unit})": [f"{quantity} · mill", f"{quantity} · pump"]
        for quantity, unit in (("Power", "W"), ("Temp", "°C"), ("level", "m"))
    }
    save_screenshots(site, "imported-chart")


def test_each_resource_shows_only_its_own_values_with_their_units(site, broker):
    dump = Dump(broker)
    resources = dump.list_resources()
    assert sum(bool(dump.list_present_values(resource)) for resource in resources) == 6 + 12 + 2 + 2
    for resource in resources:
        site.evaluate("hash => { location.hash = hash }", f"data?thing={quote(resource.value, safe='')}")
        check_cards(site, dump, resource)
        check_observation_charts(site, dump.list_readings(resource)[0])
        check_recorded_charts(site, dump, resource)
        if shorten(resource) == "Reykjavik":  # The station's sensors have histories.
            expect(site.locator(".resource-note")).to_contain_text("come from sensors")
        if shorten(resource) in ("Reykjavik", "Reykjavik-temperature", "mill"):
            save_screenshots(site, f"values-{shorten(resource)}")


def test_list_of_devices_shows_the_readings_of_each_device_with_their_units(site, broker):
    dump = Dump(broker)
    expected = {
        device.value: sorted(
            f"{quantity} {value:g} {unit}".strip()
            for quantity, [(_, value, unit)] in dump.list_readings(device)[1].items()
        )
        for device, properties in dump.nodes.items()
        if "reading" in properties
    }
    assert len(expected) == 6 + 3
    site.evaluate("location.hash = 'data'")
    rows = site.get_by_role("table", name="List of devices").locator("tr:has(.device-values)")
    expect(rows).to_have_count(len(expected))
    shown = {
        row.get_by_role("link").first.get_attribute("title").splitlines()[-1]: sorted(
            row.locator(".device-values > span").all_text_contents()
        )
        for row in rows.all()
    }
    assert shown == expected


def check_cards(page, dump, resource):
    cards = dump.list_present_values(resource)
    shown = expected = None

    def is_as_expected():
        nonlocal shown, expected
        shown = page.evaluate(READ_PAGE)
        if shown is None:
            return False
        sensors = {iri: sorted(values) for iri, values in shown["sensors"]}
        shown |= {"cards": sorted(shown["cards"]), "numbers": sorted(shown["numbers"]), "sensors": sensors}
        # No sensor here has parts. Any other resource can show its neighbors, each with the neighbor's own values.
        neighbors = {} if cards else {iri: dump.list_present_values(NamedNode(iri)) for iri in sensors}
        expected = {"iri": resource.value, "cards": cards, "numbers": dump.list_numbers(resource), "sensors": neighbors}
        return shown == expected

    with suppress(AssertionError):
        wait_until(is_as_expected)
    assert shown is not None
    assert shown == expected


def check_observation_charts(page, observations):
    if not observations:
        expect(page.locator(".resource-view > .resource-history")).to_be_hidden()
        return
    history = page.locator(".resource-view > .resource-history")
    for quantity, points in observations.items():
        if quantity:
            history.get_by_role("combobox").select_option(label=quantity)
        values = [value for _, value, _ in points]
        description = f"1 series, {len(points)} points, {min(values):g} to {max(values):g} {points[0][2]},"
        expect(history.locator(".chart-plot")).to_have_attribute("aria-label", re.compile(re.escape(description)))


def check_recorded_charts(page, dump, sensor):
    history = page.get_by_role("region", name="History: readings")
    for quantity, [(_, _, unit)] in dump.list_readings(sensor)[1].items():
        values = [message[quantity] for _, message in MESSAGES if message["id"] == shorten(sensor)]
        if values:
            history.get_by_role("combobox").select_option(label=quantity)
            description = f"{min(values):g} to {max(values):g} {unit}".strip() + ","
            expect(history.locator(".chart-plot")).to_have_accessible_name(re.compile(re.escape(description)))
