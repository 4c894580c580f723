"""The unit and the limits of a value are the same in every view, and values in different units are never combined."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pytest
from browser.actions import click_button, post_update
from browser.audit import save_screenshots
from browser.dashboards import build_storing_update, choose_action, save_both_widths, save_csv, tile
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker
from support.value_histories import HTTP

from triplewire.broker.values.units import QUDT_UNIT, SYMBOL_BY_UNIT_IRI, UNIT_IRI_BY_SYMBOL

pytestmark = pytest.mark.slow
SETTINGS = """
[inputs.posts]
receive = true
sensor = "id"
time = "at"
values = { temperature = { unit = "°C" }, energy = { unit = "kWh" }, rssi = "rssi" }
history = "readings"

[history.observations]
query = '''PREFIX sosa: <http://www.w3.org/ns/sosa/> SELECT * { [] sosa:madeBySensor ?sensor ;
    sosa:observedProperty ?property ; sosa:resultTime ?time ; sosa:hasSimpleResult ?value }'''
key = ["sensor", "property"]
time = "time"
value = "value"
"""
TEMPERATURES = {"a": 21.5, "b": 25, "c": 28, "d": 68}  # the last is in °F
FACTS = """
    sensor:a ex:area "North" ; ex:limit 30 . sensor:b ex:area "North" ; ex:limit "20" .
    sensor:c ex:area "South" ; ex:limit "high" . sensor:d ex:area "South" ; ex:limit 70 ."""
PRESENT = """SELECT ?sensor ?value ?unit {
    ?sensor ex:reading [ ex:property ex:temperature ; ex:value ?value ; ex:unit ?unit ] } ORDER BY ?sensor"""
LIMITS = "SELECT ?sensor (ex:temperature AS ?property) ?warnAbove { ?sensor ex:limit ?warnAbove }"
TEMPERATURE = {"name": "readings", "keys": {"property": ["<http://example.org/temperature>"]}}
CELSIUS = {"unit": "°C", "warnAbove": "26"}


def report(broker, sensor, time=None, **values):
    message = {"id": sensor, "at": (time or datetime.now(UTC)).isoformat(), **values}
    HTTP.post(f"{broker.http}/inputs/posts", json=message).raise_for_status()


def set_unit(broker, sensor, unit):
    where = f"sensor:{sensor} ex:reading ?r . ?r ex:property ex:temperature ; ex:unit ?unit"
    post_update(broker, f'DELETE {{ ?r ex:unit ?unit }} INSERT {{ ?r ex:unit "{unit}" }} WHERE {{ {where} }}')


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("units")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    for sensor, temperature in TEMPERATURES.items():
        report(running, sensor, temperature=temperature, rssi=-70)
    set_unit(running, "d", "°F")
    post_update(running, f"INSERT DATA {{ {FACTS} }}")
    yield running
    assert running.stop() == 0


def show(page, broker, *tiles):
    post_update(broker, build_storing_update("units", {"title": "Units", "tiles": tiles}))
    page.goto("about:blank")
    page.goto(f"{broker.http}/#dashboards?stored=units")


def quantities(page, title):
    return tile(page, title).locator(".quantity")


def note(page, title):
    return tile(page, title).locator(":is(.drawing-note, .table-note):visible")


@pytest.mark.parametrize(
    ("options", "value", "context", "expected"),
    [
        (CELSIUS, ("", []), {}, ["°C", [26], 0]),
        (CELSIUS, ("°C", []), {"allUnits": ["°C", "°F"]}, ["°C", [26], 0]),
        (CELSIUS, ("°F", []), {}, ["°F", [], 1]),
        (CELSIUS, ("°F", ["70"]), {}, ["°F", [70], 0]),
        ({"warnAbove": "26"}, ("°F", []), {"allUnits": ["", "°F"]}, ["°F", [26], 0]),
        ({"warnAbove": "26"}, ("°F", []), {"allUnits": ["°C", "°F"]}, ["°F", [], 1]),
        (CELSIUS, ("", ["1,5"]), {}, ["°C", [26], 1]),
        (CELSIUS, (None, ["30"]), {}, ["", [], 1]),
        (CELSIUS, ("", ["30"]), {"isRate": True}, ["°C/h", [], 1]),
        ({"unit": "°C/h", "warnAbove": "2"}, ("", []), {"isRate": True}, ["°C/h", [2], 0]),
        ({"unit": "kWh"}, ("", []), {"isRate": True}, ["kW", [], 0]),
        ({"unit": "kW"}, ("", []), {"isRate": True}, ["kW", [], 0]),
        ({}, ("", ["5", "7"]), {}, ["", [7, 5], 0]),
        ({}, ("", ["5", "7"]), {"keyColumns": ["sensor"]}, ["", [], 1]),
        ({}, ("", ["5", "5.0"]), {"keyColumns": ["sensor"]}, ["", [5], 0]),
    ],
)
def test_unit_and_limits_of_a_value(call, options, value, context, expected):
    unit, limits = value
    rows = [
        {"sensor": {"type": "uri", "value": f"urn:{index}"}, "warnAbove": {"type": "literal", "value": limit}}
        for index, limit in enumerate(limits)
    ]
    result = call("charts/value_format", "it.decideFormat(...arguments)", options, unit, context | {"rows": rows})
    assert [result["unit"], [limit["value"] for limit in result["limits"]], len(result["problems"])] == expected


def test_each_unit_of_an_import_is_shown_as_one_of_its_symbols(call):
    iris = list(SYMBOL_BY_UNIT_IRI)
    symbols = call("rdf/units", "arguments.map(it.unitSymbol)", *iris)
    assert [UNIT_IRI_BY_SYMBOL.get(symbol, QUDT_UNIT + symbol) for symbol in symbols] == iris


def test_group_is_not_split_by_limits_and_has_no_value_in_mixed_units(shared_page, broker):
    page = shared_page
    areas = "PREFIX x: <http://example.org/> SELECT * { ?sensor x:area ?area ; x:limit ?warnAbove } # by area"
    sums = TEMPERATURE | {"keyQuery": areas, "combine": "sum"}
    of_a = {"name": "readings", "keys": {"sensor": ["<http://example.org/sensor/a>"]}}
    show(
        page,
        broker,
        {"title": "Areas", "history": sums, "view": "number", "width": 6, "height": 3},
        {"title": "Mean", "history": TEMPERATURE | {"combine": "mean"}, "view": "number", "height": 3},
        {"title": "Quantities", "history": of_a | {"combine": "mean"}, "view": "number", "height": 3},
        {"title": "Chart", "history": sums},
    )
    expect(tile(page, "Areas").get_by_role("listitem")).to_have_text([re.compile("^North46.5 °C"), "South\u2013"])
    expect(note(page, "Areas")).to_contain_text(re.compile(r"°C and °F.*South.*different limits"))
    expect(tile(page, "Areas").locator(".beyond-limit")).to_have_count(0)
    for title in ("Mean", "Quantities"):
        expect(note(page, title)).to_contain_text("°C and")
        expect(quantities(page, title)).to_have_text(["\u2013"])
    assert {(area, unit) for _, area, *_, unit in save_csv(page, "Areas")[1:]} == {("North", "°C")}
    with page.expect_download() as saved:
        choose_action(page, "Actions for Areas", "Save as CSV")
    assert saved.value.suggested_filename.endswith("-incomplete.csv")
    save_both_widths(page, "groups")


def test_limit_in_a_text_applies_or_is_reported_also_in_the_preview(shared_page, broker):
    page = shared_page
    rows = PRESENT.replace("?unit {", "?unit ?warnAbove { ?sensor ex:limit ?warnAbove .")
    show(
        page,
        broker,
        {"title": "Table", "sparql": rows},
        {"title": "Bars", "sparql": rows, "view": "chart"},
        {"title": "Numbers", "history": {"name": "readings", "keyQuery": LIMITS}, "view": "number", "height": 4},
        {"title": "Points", "history": {"name": "readings", "keyQuery": LIMITS}},
    )
    for title in ("Table", "Bars", "Numbers"):
        expect(tile(page, title).locator(".beyond-limit")).to_have_text([re.compile("^25")])
    for title in ("Table", "Bars", "Numbers", "Points"):
        expect(note(page, title)).to_contain_text("“high”")
    choose_action(page, "Actions for Points", "Edit")
    dialog = page.get_by_role("dialog")
    expect(dialog.locator(".key-choice")).to_have_count(2)
    click_button(dialog, "Preview")
    expect(dialog.locator("output", has_text="“high”")).to_be_visible()


def test_file_of_daily_sums_has_the_local_days_of_the_bars(browser, broker):
    for day in (25, 26, 27):
        report(broker, "meter", datetime(2020, 10, day, tzinfo=UTC) - timedelta(hours=12), energy=day)
    energy = {"name": "readings", "keys": {"property": ["<http://example.org/energy>"]}}
    days = {"title": "Days", "history": energy | {"aggregate": "sum", "every": "P1D"}}
    days["options"] = {"type": "bar"}
    post_update(broker, build_storing_update("days", {"title": "Days", "tiles": [days]}))
    with open_page(browser, broker.http, "dashboards?stored=days", timezone_id="Europe/Oslo") as page:
        expect(page.locator(".tile .chart-plot")).to_have_accessible_name(re.compile("3 points"))
        assert [(row[0], row[-4], row[-1]) for row in save_csv(page, "Days")[1:]] == [
            ("2020-10-24T00:00:00+02:00", "25", "kWh"),
            ("2020-10-25T00:00:00+02:00", "26", "kWh"),
            ("2020-10-26T00:00:00+01:00", "27", "kWh"),
        ]


@pytest.mark.parametrize("kind", ["line", "bar"])
def test_labels_of_limits_stand_above_the_plot(shared_page, broker, kind):
    history = TEMPERATURE | {"aggregate": "max"}
    show(shared_page, broker, {"title": "Peaks", "history": history, "options": CELSIUS | {"type": kind}})
    assert shared_page.locator(".u-over").evaluate("area => area.offsetTop") > 20


def test_key_query_keeps_its_graphs_when_its_limits_are_left_out(call, broker):
    post_update(broker, "INSERT DATA { GRAPH <urn:g> { <urn:a> <urn:limit> 1, 2 } }")
    sparql = "SELECT ?s (?n AS ?warnAbove) FROM <urn:g> WHERE { ?s <urn:limit> ?n } VALUES ?n { 1 2 }"
    query = call("history/key_selection", "it.omitLimitColumns(...arguments)", sparql, ["s", "warnAbove"])
    response = HTTP.post(f"{broker.http}/query", data={"query": query}, headers={"Accept": "text/csv"})
    assert response.text.split() == ["s", "urn:a"]


def test_key_query_of_points_may_have_only_limits_but_no_misspelled_key(shared_page, broker):
    page = shared_page
    show(
        page,
        broker,
        {"title": "Limit", "history": TEMPERATURE | {"keyQuery": "SELECT (26 AS ?warnAbove) {}"}},
        {"title": "Unset", "history": TEMPERATURE | {"keyQuery": "SELECT ?warnAbove { ex:site ex:none ?warnAbove }"}},
        {
            "title": "Typo",
            "history": {
                "name": "readings",
                "keyQuery": "SELECT ?sensor (ex:temperature AS ?propety) { ?sensor ex:limit [] }",
            },
        },
    )
    expect(tile(page, "Limit").locator(".chart-plot")).to_have_accessible_name(re.compile("above 26", re.IGNORECASE))
    expect(tile(page, "Unset").locator(".chart-plot")).to_be_visible()
    expect(tile(page, "Typo")).to_have_attribute("data-state", "failed")
    expect(tile(page, "Typo")).to_contain_text("?propety")


def test_limit_of_single_rows_applies_to_their_average_but_not_to_their_sum(shared_page, broker):
    rows = {"sparql": "SELECT * { VALUES (?value ?warnAbove) { (35 30) (40 30) } }", "view": "number"}
    tiles = [rows | {"title": name, "options": {"summary": name, "warnAbove": "100"}} for name in ("average", "sum")]
    show(shared_page, broker, *tiles)
    expect(shared_page.locator(".quantity")).to_have_text(["37.5", "75"])
    expect(shared_page.locator(".quantity.beyond-limit")).to_have_text(["37.5"])


def test_number_disappears_when_a_key_in_another_unit_joins_its_group(shared_page, broker):
    post_update(broker, "INSERT DATA { sensor:a a ex:Roof . sensor:late a ex:Roof }")
    roof = TEMPERATURE | {"keyQuery": "SELECT ?sensor { ?sensor a ex:Roof }", "combine": "mean"}
    show(shared_page, broker, {"title": "Roof", "history": roof, "view": "number"})
    expect(quantities(shared_page, "Roof")).to_have_text(["21.5 °C"])
    reading = "ex:property ex:temperature ; ex:value 70 ; ex:unit '°F' ; ex:time ?now"
    post_update(broker, f"INSERT {{ sensor:late ex:reading [ {reading} ] }} WHERE {{ BIND(NOW() AS ?now) }}")
    expect(quantities(shared_page, "Roof")).to_have_text(["\u2013"])


def test_panel_of_one_series_has_its_name(shared_page, broker):
    rows = " ".join(
        f"(ex:meter ex:{quantity} {day} '{unit}' '2020-05-0{day}'^^xsd:date)"
        for quantity, unit in (("power", "W"), ("heat", "°C"))
        for day in (1, 2)
    )
    sparql = f"SELECT * {{ VALUES (?sensor ?property ?value ?unit ?time) {{ {rows} }} }}"
    show(shared_page, broker, {"title": "Panels", "sparql": sparql, "view": "chart", "height": 6})
    expect(shared_page.locator(".chart-legend button:visible")).to_have_text(["power", "heat"])
    save_screenshots(shared_page, "panels")


def test_mean_of_more_sensors_with_their_own_unit_than_a_request_can_name(shared_page, broker):
    page = shared_page
    reading = 'ex:property ex:rssi ; ex:value -50 ; ex:time "2020-05-01T06:00:00Z"^^xsd:dateTime'
    sensors = [f'sensor:many{number} ex:unit "dBm" ; ex:reading [ {reading} ] .' for number in range(1100)]
    post_update(broker, f"INSERT DATA {{ {' '.join(sensors)} }}")
    keys = 'SELECT ?sensor (ex:rssi AS ?property) { ?sensor ex:unit "dBm" }'
    history = {"name": "readings", "keyQuery": keys, "aggregate": "mean", "combine": "mean", "range": "all"}
    show(page, broker, {"title": "Signal", "view": "number", "history": history})
    expect(quantities(page, "Signal")).to_have_text([re.compile(r"50\s*dBm")])


def insert_pressure(broker, sensor, value, unit):
    reading = f'ex:property ex:pressure ; ex:value {value} ; ex:time "2020-05-01T06:00:00Z"^^xsd:dateTime'
    node = f"<http://example.org/reading/{sensor}>"
    unit_triple = f'{node} ex:unit "{unit}"' if unit else ""
    post_update(broker, f"INSERT DATA {{ sensor:{sensor} ex:reading {node} . {node} {reading} . {unit_triple} }}")


def insert_observed_pressure(broker, sensor, value, unit):
    observation = f"""[] sosa:madeBySensor sensor:observing-{sensor} ; sosa:observedProperty ex:pressure ;
        sosa:hasSimpleResult {value} ; sosa:resultTime "2020-05-01T06:00:00Z"^^xsd:dateTime"""
    if unit:
        observation += f' ; <http://qudt.org/schema/qudt/unit> "{unit}"'
    post_update(broker, f"PREFIX sosa: <http://www.w3.org/ns/sosa/> INSERT DATA {{ {observation} }}")


@pytest.mark.parametrize(
    ("name", "insert"), [("readings", insert_pressure), ("observations", insert_observed_pressure)]
)
def test_reading_without_a_unit_does_not_get_that_of_other_sensors(shared_page, broker, name, insert):
    page = shared_page
    insert(broker, "p", 2, "bar")
    insert(broker, "q", 30, None)
    history = {"name": name, "keys": {"property": ["<http://example.org/pressure>"]}, "range": "all"}
    mean = {"history": history | {"aggregate": "mean", "combine": "mean"}, "view": "number"}
    show(
        page,
        broker,
        {"title": "Each", "history": history, "view": "number", "height": 4},
        {"title": "Unknown", **mean},
        {"title": "Equal", **mean, "options": {"unit": "bar"}},
        {"title": "Other", **mean, "options": {"unit": "psi"}},
    )
    expect(quantities(page, "Each")).to_have_text(["2 bar", "30"])
    expect(quantities(page, "Equal")).to_have_text(["16 bar"])
    for title in ("Unknown", "Other"):
        expect(quantities(page, title)).to_have_text(["\u2013"])
    expect(note(page, "Other")).to_contain_text("psi")
