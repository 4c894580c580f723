"""The page of a station shows its place, and each value and chart once."""

from __future__ import annotations

import re
from urllib.parse import quote

import pytest
from browser.actions import click_button, post_update
from browser.audit import audit_on_desktop_and_phone
from playwright.sync_api import expect
from support.running import RunningBroker

pytestmark = pytest.mark.slow
SETTINGS = """
[sparql.prefixes]
ex = "http://example.org/"
sosa = "http://www.w3.org/ns/sosa/"
gsp = "http://www.opengis.net/ont/geosparql#"
wgs = "http://www.w3.org/2003/01/geo/wgs84_pos#"

[history.bikes]
query = "SELECT * { ?station ex:bikes ?bikes }"
key = "station"
value = "bikes"
"""


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("stations")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start("--config", str(folder / "broker.toml"), "--data", str(folder / "data"), memory=False)
    yield running
    assert running.stop() == 0


def observe(broker, station, minute, value, *, sets_bikes=True):
    time = f'"2020-05-01T00:{minute:02}:00Z"^^xsd:dateTime'
    update = (
        f"INSERT DATA {{ [] sosa:madeBySensor ex:{station} ; sosa:resultTime {time} ; sosa:hasSimpleResult {value} }}"
    )
    if sets_bikes:
        update += f"; DELETE WHERE {{ ex:{station} ex:bikes ?old }} ; INSERT DATA {{ ex:{station} ex:bikes {value} }}"
    post_update(broker, update)


def open_station(page, name):
    page.evaluate("hash => { location.hash = hash }", f"data?thing={quote(f'http://example.org/{name}')}")


def test_reading_keeps_its_card_if_a_property_has_the_same_number(page, broker):
    observe(broker, "a", 1, 30, sets_bikes=False)
    post_update(broker, "INSERT DATA { ex:a ex:capacity 30 }")
    open_station(page, "a")
    expect(page.locator(".resource-values dt")).to_have_text(["Latest reading", "Capacity"])
    expect(page.locator(".resource-values dd")).to_have_text([re.compile("^30.*12:01:00"), "30"])


def test_observations_that_a_history_records_are_drawn_on_request(page, broker):
    for minute in (1, 2):
        observe(broker, "b", minute, minute)
    open_station(page, "b")
    expect(page.locator(".show-observations")).to_be_visible()
    expect(page.locator(".resource-view .chart-plot")).to_have_count(1)
    click_button(page, "Show the observations in the dataset")
    expect(page.locator(".resource-view .chart-plot")).to_have_count(2)
    expect(page.get_by_role("heading", name="Observations in the dataset")).to_be_focused()


@pytest.mark.parametrize(
    "position",
    [
        "wgs:lat 59.91 ; wgs:long 10.75",
        "gsp:asWKT 'POINT(10.75 59.91)'^^gsp:wktLiteral",
        "gsp:hasGeometry [ gsp:asWKT 'POINT(10.75 59.91)'^^gsp:wktLiteral ]",
    ],
)
def test_place_is_drawn_while_the_station_has_one(page, broker, axe, position):
    post_update(broker, f"INSERT DATA {{ ex:c ex:capacity 30 ; {position} }}")
    open_station(page, "c")
    place = page.get_by_role("region", name="Place", exact=True)
    expect(place.locator(".marker")).to_have_count(1)
    expect(place).to_contain_text("59.91")
    audit_on_desktop_and_phone(page, axe, "station")
    post_update(broker, "DELETE { ex:c ?p ?o } WHERE { ex:c ?p ?o FILTER(?p != ex:capacity) }")
    expect(place).to_be_hidden()
