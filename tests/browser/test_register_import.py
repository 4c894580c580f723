"""The import of a register in the Data view."""

from __future__ import annotations

import json

import pytest
from browser.actions import choose_file, click_button, row_count
from playwright.sync_api import expect

from triplewire.clients import SparqlClient

pytestmark = pytest.mark.slow
STATIONS = (
    "station_id;name;lat;lon;capacity;installed\n"
    "007;Sk\u00f8yen;59,92;10,68;18;31.01.2024\n8;Pier;59,91;10,73;30;\n9;Zoo;59,95;10,75;24;14.05.2024\n"
)


def open_file(page, name, content):
    page.evaluate("history.replaceState(null, '', '#data')")
    page.reload()
    choose_file(page, "data-file", name, content)
    form = page.get_by_role("region", name=name)
    form.wait_for()
    return form


def read_capacities(broker):
    with SparqlClient(broker.http) as client:
        rows = client.rows("PREFIX ex: <http://example.org/> SELECT * { ?s ex:station_id ?id ; ex:capacity ?n }")
    return sorted((row["id"], row["n"]) for row in rows)


@pytest.mark.usefixtures("empty_broker")
def test_second_import_announces_removals_and_replaces_the_register(shared_page, broker):
    form = open_file(shared_page, "stations.csv", STATIONS)
    click_button(form, "Import 3 things")
    expect(form.locator("output")).to_contain_text("imported")
    assert read_capacities(broker) == [("007", 18), ("8", 30), ("9", 24)]
    form = open_file(shared_page, "stations (1).csv", STATIONS.replace(";18;", ";20;").partition("9;Zoo")[0])
    expect(form.locator(".notice.warning")).to_contain_text("sensor/9")
    click_button(form, "Import 2 things and remove 1")
    expect(form.locator("output")).to_contain_text("imported")
    assert read_capacities(broker) == [("007", 20), ("8", 30)]
    click_button(form, "View things")
    expect(row_count(shared_page)).to_have_text("2 rows")
    form = open_file(shared_page, "rooms.csv", "id,name\n8,Hall\n")
    expect(form.get_by_role("alert")).to_contain_text("sensor/8")


@pytest.mark.usefixtures("empty_broker")
def test_geojson_points_are_imported_and_shown_on_the_map(shared_page):
    point = {"type": "Point", "coordinates": [10.68, 59.92]}
    feature = {"type": "Feature", "id": "a", "properties": {"name": "Park"}, "geometry": point}
    form = open_file(shared_page, "parks.geojson", json.dumps({"type": "FeatureCollection", "features": [feature]}))
    expect(form.get_by_label("Some of the things")).to_contain_text("POINT(10.68 59.92)")
    click_button(form, "Import 1 thing")
    click_button(form, "View things")
    expect(row_count(shared_page)).to_have_text("1 row")
    assert "view=map" in shared_page.url


@pytest.mark.usefixtures("empty_broker")
def test_user_corrects_the_kind_the_id_and_a_type(shared_page, broker):
    form = open_file(shared_page, "stations.csv", STATIONS.replace("8;Pier", "9;Pier"))
    expect(form.get_by_role("alert")).to_contain_text("sensor/9")
    expect(form.get_by_role("button", name="Import")).to_be_disabled()
    form.get_by_label("The file has").select_option("readings")
    expect(form.get_by_label("Some of the readings")).to_be_visible()
    form.get_by_label("The file has").select_option("register")
    form.get_by_label("ID", exact=True).select_option(label="name")
    expect(form.get_by_role("alert")).to_have_count(0)
    form.get_by_label("Import capacity as").select_option("string")
    click_button(form, "Import 3 things")
    expect(form.locator("output")).to_contain_text("imported")
    assert read_capacities(broker) == [("007", "18"), ("9", "24"), ("9", "30")]
