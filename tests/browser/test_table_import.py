"""The import of CSV, XLSX and JSON files in the Data view."""

from __future__ import annotations

import gzip
import json
import shlex
from urllib.parse import parse_qsl

import httpx
import pytest
from browser.actions import choose_file, click_button, result_cells, row_count, select_view
from playwright.sync_api import expect
from pyoxigraph import RdfFormat, Store
from support.spark import shared_session
from support.spreadsheets import write_sheets, write_spreadsheet

from triplewire.clients.historic.mapping_run import run_mapping
from triplewire.clients.historic.mappings import read_mapping

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
ROOMS = "when;room;temp;note\r\n" + "".join(
    f'0{day}.05.2026 0{hour}:00;{room};"{day}{hour},5";ok\r\n'
    for day in (1, 2, 3)
    for hour in (6, 7)
    for room in ("K\u00fcche", "cold store")
)


@pytest.fixture
def page(shared_page, empty_broker):
    """Reload the shared page on the Data tab of an empty broker."""
    shared_page.evaluate("localStorage.clear(); history.replaceState(null, '', '#data')")
    shared_page.reload()
    return shared_page


def open_file(page, name, content):
    choose_file(page, "data-file", name, content)
    form = page.get_by_role("region", name=name)
    form.wait_for()
    return form


def first_reading(form):
    return form.get_by_label("Some of the readings").locator("tbody tr").first.locator("td")


def enter(form, label, text):
    form.get_by_label(label, exact=True).fill(text)
    form.get_by_label(label, exact=True).press("Enter")


def parse_triples(data):
    store = Store()
    store.load(data, RdfFormat.N_TRIPLES)
    return set(store)


@pytest.mark.parametrize("encoding", ["windows-1252", "utf-16"])
def test_import_creates_observations_and_skips_invalid_rows(page, encoding):
    form = open_file(page, "rooms.csv", f"{ROOMS}soon;attic;30;\r\n".encode(encoding))
    expect(first_reading(form)).to_have_text(["K\u00fcche", "temp", "2026-05-01T06:00:00Z", "16.5", ""])
    expect(form).to_contain_text("rooms.csv:14: when: 'soon' is not a time")
    click_button(form, "06:00 UTC")
    expect(form.get_by_label("Question")).to_have_count(1)
    click_button(form, "These roles are right")
    expect(form.get_by_label("Question")).to_have_count(0)
    for effect in ("60 new triples", "no new triples"):
        click_button(form, "Import 12 readings anyway")
        expect(form.locator("output")).to_have_text(f"12 readings imported: {effect}.")
    click_button(form, "View chart")
    expect(row_count(page)).to_have_text("12 rows")
    assert dict(parse_qsl(page.url.partition("?")[2])).items() >= {"view": "chart", "live": "1"}.items()
    select_view(page, "Table")
    expect(result_cells(page).filter(has_text="27.5")).to_have_count(2)


def test_file_with_other_values_announces_what_it_replaces(page, broker):
    for value, remark, effect in (("115.5", "", "5 new triples"), ("11.5", " and replace 1", "1 outdated triple")):
        form = open_file(page, "park.csv", f"time,depth\n2026-05-01T08:00:00Z,{value}\n")
        expect(form.get_by_text("gives 1 stored reading another value")).to_have_count(int(bool(remark)))
        click_button(form, f"Import 1 reading{remark}")
        expect(form.locator("output").filter(has_text=effect)).to_be_visible()
        page.reload()
    query = "SELECT ?v { ?o <http://www.w3.org/ns/sosa/hasSimpleResult> ?v FILTER CONTAINS(STR(?o), 'park') }"
    rows = httpx.get(f"{broker.http}/query", params={"query": query}).json()["results"]["bindings"]
    assert [float(row["v"]["value"]) for row in rows] == [11.5]


def test_all_sheets_are_imported_with_a_sensor_for_each_column(page, tmp_path):
    months = {
        f"M{month}": [
            ["time", "north", "south"],
            [f"2026-0{month}-01 10:00", 1.5, 2.5],
            [f"2026-0{month}-01 11:00", 3.5, 4.5],
        ]
        for month in (1, 2)
    }
    write_sheets(tmp_path / "air.xlsx", months)
    form = open_file(page, "air.xlsx", (tmp_path / "air.xlsx").read_bytes())
    form.get_by_label("Sheet").select_option(label="all visible sheets")
    expect(form).to_contain_text("Import 8 readings")
    enter(form, "Each column is a sensor of", "PM10")
    expect(first_reading(form)).to_have_text(["north", "PM10", "2026-01-01T10:00:00Z", "1.5", ""])
    enter(form, "Time zone", "UTC")
    click_button(form, "Import 8 readings")
    expect(form.locator("output")).to_contain_text("8 readings imported")


def test_corrected_import_gives_the_same_quads_as_spark_with_the_saved_mapping(
    page, broker, tmp_path, tmp_path_factory
):
    form = open_file(page, "rooms.csv", ROOMS)
    form.get_by_label("Date order").select_option("mdy")
    expect(first_reading(form).nth(2)).to_have_text("2026-01-05T06:00:00Z")
    enter(form, "Time zone", "Europe/Berlin")
    expect(first_reading(form).nth(2)).to_have_text("2026-01-05T05:00:00Z")
    enter(form, "Unit of temp", "\u00b0C")
    expect(first_reading(form).nth(4)).to_have_text("\u00b0C")
    form.get_by_label("Together with").select_option(label="note")
    expect(first_reading(form).first).to_have_text("K\u00fcche/ok")
    click_button(form, "Import 12 readings")
    expect(form.locator("output")).to_contain_text("imported")
    with page.expect_download() as saved:
        click_button(form, "Save mapping")
    saved.value.save_as(tmp_path / "mapping.toml")
    (tmp_path / "rooms.csv").write_bytes(ROOMS.encode())
    run_mapping(shared_session(tmp_path_factory), read_mapping(tmp_path / "mapping.toml"), {}, str(tmp_path / "out"))
    parts = b"".join(gzip.decompress(part.read_bytes()) for part in tmp_path.glob("out/*/kind=quads/part-*"))
    stored = httpx.get(f"{broker.http}/rdf-graph-store?default", headers={"Accept": "application/n-triples"})
    assert parse_triples(stored.content) == parse_triples(parts)


def test_nothing_is_imported_until_the_questions_are_answered(page, broker):
    form = open_file(page, "meter.csv", "Zeit;kWh\n13.01.2026 08:00;998\n14.01.2026 08:00;1.012\n")
    expect(form.get_by_label("Question")).to_have_count(2)
    click_button(form, "Import 2 readings")
    expect(form.locator("output")).to_contain_text("questions")
    assert not httpx.get(f"{broker.http}/query", params={"query": "ASK { ?s ?p ?o }"}).json()["boolean"]
    click_button(form, "1012, with a decimal comma")
    expect(form.get_by_label("Question")).to_have_count(1)
    click_button(form, "in Pacific/Auckland, as on this device")
    expect(first_reading(form).nth(2)).to_have_text("2026-01-12T19:00:00Z")
    form.get_by_label("Missing values").fill("998")  # The click on the button ends this edit.
    click_button(form, "Import 2 readings")
    expect(form.locator("output")).to_contain_text("1 reading imported")
    query = "SELECT ?v { ?o <http://www.w3.org/ns/sosa/hasSimpleResult> ?v }"
    rows = httpx.get(f"{broker.http}/query", params={"query": query}).json()["results"]["bindings"]
    assert [float(row["v"]["value"]) for row in rows] == [1012]


def select_rows(broker, query):
    query = f"PREFIX sosa: <http://www.w3.org/ns/sosa/> {query}"
    rows = httpx.get(f"{broker.http}/query", params={"query": query}).json()["results"]["bindings"]
    return sorted(tuple(cell["value"].rpartition("/")[2] for cell in row.values()) for row in rows)


def test_roles_of_a_table_that_is_not_plain_are_changed_and_confirmed(page, broker):
    text = "Appliance;Zeit;Temp\nfridge;2025-04-13T08:00:03Z;4,5\nfreezer;2025-04-13T08:00:17Z;-18,5\n"
    form = open_file(page, "kitchen.csv", text)
    expect(form.get_by_label("Role of Appliance")).to_have_value("ignored")
    form.get_by_label("Role of Appliance").select_option("sensor")
    expect(first_reading(form).first).to_have_text("fridge")
    click_button(form, "Import 2 readings")
    expect(form.locator("output")).to_contain_text("questions")
    expect(form.get_by_label("Role of Appliance")).to_be_focused()  # so that Enter confirms nothing
    click_button(form, "These roles are right")
    expect(form.get_by_label("Question")).to_have_count(0)
    click_button(form, "Import 2 readings")
    expect(form.locator("output")).to_contain_text("2 readings imported")
    assert select_rows(broker, "SELECT ?s { ?o sosa:madeBySensor ?s }") == [("freezer",), ("fridge",)]


def test_guessed_sensor_joins_another_series_only_with_consent(page, broker):
    for hour in (8, 9):
        page.reload()
        form = open_file(page, "export.csv", f"time,t\n2026-05-01T0{hour}:00:00Z,1.5\n")
        if hour == 9:
            click_button(form, "Import 1 reading")
            expect(form.locator("output")).to_contain_text("questions")
            click_button(form, "It is the same sensor")
        click_button(form, "Import 1 reading")
        expect(form.locator("output")).to_contain_text("1 reading imported")
    assert select_rows(broker, "SELECT ?s { ?o sosa:madeBySensor ?s }") == [("export",), ("export",)]


def test_import_without_the_wrong_unit_removes_it(page, broker):
    form = open_file(page, "a.csv", "time,t (K)\n2026-05-01T08:00:00Z,1.5\n")
    click_button(form, "Import 1 reading")
    expect(form.locator("output")).to_contain_text("imported")
    enter(form, "Unit of t (K)", "")
    click_button(form, "Import 1 reading and replace 1")
    expect(form.locator("output")).to_contain_text("4 outdated triples removed")
    assert select_rows(broker, "SELECT ?r { ?o sosa:hasResult ?r }") == []
    assert len(select_rows(broker, "SELECT ?v { ?o sosa:hasSimpleResult ?v }")) == 1


def import_readings(form, button_text):
    click_button(form, button_text)
    expect(form.locator("output")).to_contain_text("imported")


LOCAL_TIMES = "time,t (K)\n2026-05-01 08:00,1.5\n2026-05-01 10:00,2.5\n"
TIMES_QUERY = "SELECT ?t { ?o sosa:resultTime ?t }"


def test_corrected_zone_replaces_the_earlier_import_with_consent(page, broker):
    form = open_file(page, "a.csv", LOCAL_TIMES)
    click_button(form, "08:00 UTC")
    import_readings(form, "Import 2 readings")
    triple_count = len(select_rows(broker, "SELECT * { ?s ?p ?o }"))
    enter(form, "Time zone", "Europe/Berlin")
    expect(form.get_by_label("Question")).to_contain_text("1 reading")
    click_button(form, "Import 2 readings and replace 1")
    expect(form.locator("output")).to_contain_text("questions")
    click_button(form, "Replace them")
    import_readings(form, "Import 2 readings and replace 2")
    expect(form.get_by_label("Question")).to_have_count(0)
    assert select_rows(broker, TIMES_QUERY) == [("2026-05-01T06:00:00Z",), ("2026-05-01T08:00:00Z",)]
    assert len(select_rows(broker, "SELECT * { ?s ?p ?o }")) == triple_count


@pytest.mark.parametrize(("choice", "sensors"), [("Replace them", "bb"), ("Keep both", "aabb")])
def test_file_is_recognized_under_another_name_after_a_reload(page, broker, choice, sensors):
    for name in ("a.csv", "b.csv"):
        page.reload()
        form = open_file(page, name, LOCAL_TIMES)
        click_button(form, "08:00 UTC")
        if name == "b.csv":
            click_button(form, choice)
        import_readings(form, "Import 2 readings" + (" and replace 2" if (name, sensors) == ("b.csv", "bb") else ""))
    assert select_rows(broker, "SELECT ?s { ?o sosa:madeBySensor ?s }") == [(name,) for name in sensors]


def test_corrected_list_does_not_replace_another_list_that_was_kept(page, broker):
    lists = {name: [{"time": "2026-05-01 08:00", name: 1.5}, {"time": "2026-05-02 08:00", name: 2.5}] for name in "pq"}
    form = open_file(page, "a.json", json.dumps(lists))
    click_button(form, "$.p[*]")
    click_button(form, "08:00 UTC")
    import_readings(form, "Import 2 readings")
    form.get_by_label("List").select_option(label="$.q[*]")
    click_button(form, "Keep both")
    import_readings(form, "Import 2 readings")
    enter(form, "Time zone", "Europe/Berlin")
    expect(form.get_by_label("Question")).to_have_count(2)
    click_button(form.get_by_label("Question").filter(has_text="a/p/"), "Keep both")
    click_button(form, "Replace them")
    import_readings(form, "Import 2 readings and replace 2")
    query = "SELECT ?p (STR(HOURS(?t)) AS ?hour) { ?o sosa:observedProperty ?p ; sosa:resultTime ?t }"
    assert sorted(map(sorted, select_rows(broker, query))) == [["6", "q"], ["6", "q"], ["8", "p"], ["8", "p"]]


def test_import_replaces_a_time_that_was_edited(page, broker):
    text = "time,t\n2026-05-01T08:00:00Z,1.5\n"
    import_readings(open_file(page, "a.csv", text), "Import 1 reading")
    time = "<http://www.w3.org/ns/sosa/resultTime>"
    update = f"DELETE {{ ?o {time} ?t }} INSERT {{ ?o {time} ?now }} WHERE {{ ?o {time} ?t BIND(NOW() AS ?now) }}"
    httpx.post(f"{broker.http}/update", data={"update": update}).raise_for_status()
    page.reload()
    import_readings(open_file(page, "a.csv", text), "Import 1 reading and replace 1")
    assert select_rows(broker, TIMES_QUERY) == [("2026-05-01T08:00:00Z",)]


def test_list_word_and_repeated_hour_are_questions_with_fields(page, broker):
    observed = [{"time": f"2025-10-26 0{hour}:30", "t": value} for hour, value in ((1, 1.5), (2, "High"), (3, 2.5))]
    forecast = [{"time": f"2025-10-27 0{hour}:00", "t": hour} for hour in range(4)]
    form = open_file(page, "a.json", json.dumps({"observed": observed, "forecast": forecast}))
    click_button(form, "$.observed[*]")
    expect(form.get_by_label("List").locator("option:checked")).to_have_text("$.observed[*]")
    click_button(form, "a reading")
    expect(form.get_by_label("Question")).to_have_count(1)
    enter(form, "Time zone", "Europe/Berlin")
    click_button(form, "in summer time")
    form.get_by_label("Repeated hour").select_option(label="Winter time")
    expect(form.get_by_label("Some of the readings")).to_contain_text("01:30")
    import_readings(form, "Import 3 readings")
    query = 'SELECT ?t { ?o sosa:resultTime ?t ; sosa:hasSimpleResult "High" }'
    assert select_rows(broker, query) == [("2025-10-26T01:30:00Z",)]


def test_page_asks_before_it_is_left_during_an_import(page):
    is_leaving_questioned = "!window.dispatchEvent(new Event('beforeunload', { cancelable: true }))"
    form = open_file(page, "a.csv", "time,t\n2026-05-01T08:00:00Z,1.5\n")
    updates = []
    page.route("**/update*", lambda route: updates.append(route), times=1)  # noqa: PLW0108 - Playwright needs a function
    with page.expect_request("**/update*"):
        click_button(form, "Import 1 reading")
    assert page.evaluate(is_leaving_questioned)
    expect(form.get_by_role("button", name="Close")).to_be_disabled()
    updates[0].continue_()
    expect(form.locator("output")).to_contain_text("imported")
    assert not page.evaluate(is_leaving_questioned)


def test_form_sets_how_the_file_is_written(page):
    text = "time;Kan\u0105\ntime;W\n2026-05-01T06:00Z;9999\n2026-05-01T07:00Z;5\n"
    form = open_file(page, "a.csv", text.encode("cp1250"))
    expect(first_reading(form).nth(3)).to_have_text("5")
    enter(form, "Missing values", "")
    expect(first_reading(form).nth(3)).to_have_text("9999")
    enter(form, "Encoding", "windows-1250")
    expect(first_reading(form).nth(1)).to_have_text("Kan\u0105")
    enter(form, "Header line", "2")
    expect(first_reading(form).nth(1)).to_have_text("W")
    form.get_by_label("Separator").select_option("|")
    expect(form.get_by_role("button", name="Import")).to_be_disabled()


def test_wrong_sensor_gives_a_warning_that_names_the_right_column(page):
    form = open_file(page, "rooms.csv", ROOMS.replace('store;"', 'store;"-'))
    form.get_by_label("Sensor", exact=True).select_option(label="The same in all rows")
    expect(form.get_by_role("alert")).to_contain_text("'room'")
    enter(form, "Time zone", "Mars")
    expect(form.get_by_role("alert")).to_contain_text("'Mars' is not a time zone")
    expect(form.get_by_role("button", name="Import")).to_be_disabled()


def test_any_column_can_be_chosen_as_the_value(page):
    rows = "".join(f"2026-05-01T0{hour}:00:00Z,{kind},900,00{hour}1\n" for hour in (6, 7) for kind in ("in", "out"))
    form = open_file(page, "gate.csv", f"time,parameter,period,entries\n{rows}")
    expect(first_reading(form).nth(3)).to_have_text("900")
    form.get_by_label("period", exact=True).uncheck()
    expect(form.get_by_role("button", name="Import")).to_be_disabled()
    form.get_by_label("entries", exact=True).check()
    expect(first_reading(form)).to_have_text(["gate", "in", "2026-05-01T06:00:00Z", "61", ""])
    enter(form, "Unit of in", "%")
    expect(first_reading(form).nth(4)).to_have_text("%")
    click_button(form, "These roles are right")
    click_button(form, "Import 4 readings")
    expect(form.locator("output")).to_contain_text("4 readings imported")


def test_spreadsheet_is_read_and_a_zone_in_the_header_applies(page, tmp_path):
    write_spreadsheet(tmp_path / "a.xlsx", [["Date Time, GMT+02:00", "Temp, \u00b0C"], [(45488.5, 1), 21.5]])
    form = open_file(page, "a.xlsx", (tmp_path / "a.xlsx").read_bytes())
    expect(first_reading(form)).to_have_text(["a", "Temp", "2024-07-15T10:00:00Z", "21.5", "\u00b0C"])


def test_large_file_shows_the_commands_with_its_name_quoted(page, broker):
    name = "it's $big.csv"
    draft, load = map(
        shlex.split, open_file(page, name, bytes(6 << 20)).get_by_label("Commands").inner_text().splitlines()
    )
    assert draft == ["triplewire", "import", "draft", name, "--out", "mapping.toml"]
    assert load == ["triplewire", "import", name, "--mapping", "mapping.toml", "--url", broker.http]


def test_json_files_are_told_apart_by_their_content(page):
    stations = b'{"data": {"stations": [{"station_id": "7", "timestamp": 1715680800, "bikes": 4}]}}'
    form = open_file(page, "status.json.gz", gzip.compress(stations))
    expect(first_reading(form)).to_have_text(["7", "bikes", "2024-05-14T10:00:00Z", "4", ""])
    click_button(form, "Import 1 reading")
    expect(form).to_contain_text("1 reading imported")
    choose_file(page, "data-file", "plain.jsonld", stations)
    expect(page.locator("#panel-data .notice.error")).to_contain_text("triplewire import")
    choose_file(page, "data-file", "rdf.json", '{"@context": {"p": "urn:p"}, "@id": "urn:s", "p": 1}')
    expect(page.locator("#panel-data .notice.success")).to_contain_text("rdf.json")
    expect(page.locator("#panel-jsap")).to_be_hidden()
    choose_file(page, "data-file", "profile.json", '{"queries": {"ALL": {"sparql": "SELECT * { ?s ?p ?o }"}}}')
    expect(page.locator("#panel-jsap")).to_be_visible()
