"""Queries that read a history with SERVICE, in the Query view and in tiles."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pytest
from browser.actions import (
    PANEL,
    choose_file,
    click_button,
    pin,
    post_update,
    query_problem,
    query_status,
    result_cells,
    row_count,
    run_query,
    select_tab,
    select_view,
    set_editor_text,
)
from browser.audit import save_screenshots
from browser.dashboards import table_rows, tile
from playwright.sync_api import expect
from support.pages import open_page
from support.reloading import ReloadableBroker

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
INTERVAL_MS = 30_000
READINGS = {"query": "SELECT * { ?reading :of ?room ; :at ?at ; :t ?t }", "time": "at", "value": "t"}
HISTORIES = {"temperatures": READINGS | {"key": "room"}, "pairs": READINGS | {"key": ["room", "reading"]}}


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """Start a broker with two histories. Their points outlast a test, so each test has its own rooms."""
    folder = tmp_path_factory.mktemp("history")
    broker = ReloadableBroker(folder / "broker.toml", "--data", folder / "data", history=HISTORIES)
    yield broker
    assert broker.running.stop() == 0


@pytest.fixture
def timed_page(browser, broker):
    """Open a page whose clock a test can advance."""
    with open_page(browser, broker.http, "query", expected=EXPECTED_CONSOLE_ERRORS) as page:
        page.clock.install()
        yield page


def record(broker, room, value, minutes_ago):
    time = (datetime.now(UTC) - timedelta(minutes=minutes_ago)).isoformat()
    post_update(broker, f'INSERT DATA {{ :{room}{minutes_ago} :of :{room} ; :at "{time}"^^xsd:dateTime ; :t {value} }}')


def build_query(rooms, columns="h:max ?t", variables="?room ?t"):
    clause = f'SERVICE h:temperatures {{ [] h:key ?room ; h:from "now-1h" ; {columns} }}'
    return f"SELECT {variables} {{ VALUES ?room {{ {rooms} }} {clause} }} ORDER BY DESC(?t)"


def test_live_query_and_its_tile_are_repeated(timed_page, broker):
    page = timed_page
    record(broker, "attic", 20, 9)
    record(broker, "hall", 21, 9)
    run_query(page, build_query(":attic :hall"), live=True)
    expect(query_status(page)).to_have_text("Every 30 s")
    expect(result_cells(page)).to_have_text(["hall", "21", "attic", "20"])
    record(broker, "attic", 22, 8)
    page.clock.fast_forward(INTERVAL_MS)
    expect(result_cells(page)).to_have_text(["attic", "22", "hall", "21"])

    pin(page, "Peaks", "table")
    select_tab(page, "Dashboards")
    expect(table_rows(page, "Peaks")).to_have_text(["attic22", "hall21"])
    expect(tile(page, "Peaks")).to_contain_text("every 30 s")
    record(broker, "hall", 23, 7)
    page.clock.fast_forward(INTERVAL_MS)
    expect(table_rows(page, "Peaks")).to_have_text(["hall23", "attic22"])


def test_repetition_outlasts_a_lost_connection_and_ends_with_the_switch(timed_page, broker):
    page = timed_page
    record(broker, "cellar", 12, 9)
    run_query(page, build_query(":cellar", "h:value ?t", "?t"), live=True)
    expect(result_cells(page)).to_have_text(["12"])
    page.route("**/query", lambda route: route.abort())
    page.clock.fast_forward(INTERVAL_MS)
    expect(query_status(page)).to_have_text("Reconnecting")
    expect(result_cells(page)).to_have_text(["12"])
    page.unroute("**/query")
    record(broker, "cellar", 12, 8)
    page.clock.fast_forward(INTERVAL_MS)
    expect(result_cells(page)).to_have_text(["12", "12"])
    expect(query_problem(page)).to_be_hidden()

    page.get_by_role("switch", name="Live").uncheck()
    bodies = []
    page.on("request", lambda request: bodies.append(request.post_data or ""))
    page.clock.fast_forward(INTERVAL_MS)
    run_query(page, "ASK {}")
    expect(result_cells(page)).to_have_text(["true"])
    assert not any("SERVICE" in body for body in bodies)


@pytest.mark.parametrize("live", [False, True])
def test_points_are_charted_and_an_unknown_history_is_reported(page, broker, live):
    for minutes_ago in range(1, 6):
        record(broker, f"lab{live}", 20 + minutes_ago % 3, minutes_ago)
    query = build_query(f":lab{live}", "h:time ?at ; h:value ?t", "?room ?at ?t")
    run_query(page, query, live=live)
    expect(row_count(page)).to_have_text("5 rows")
    select_view(page, "Chart")
    expect(page.locator(f"{PANEL} .chart-plot")).to_be_visible()
    save_screenshots(page, "history-query")
    run_query(page, query.replace("temperatures", "typo"), live=live)
    expect(query_problem(page)).to_contain_text("temperatures")


def test_dashboard_variable_selects_the_key_of_a_clause(page, broker):
    record(broker, "north", 15, 1)
    record(broker, "south", 25, 1)
    query = "SELECT ?room ?t { SERVICE h:temperatures { [] h:key ?room ; h:max ?t } }"
    dashboard = {
        "title": "Rooms",
        "variables": [{"name": "room", "sparql": "SELECT ?room { VALUES ?room { :north :south } }"}],
        "tiles": [{"title": "Peak", "sparql": f"PREFIX h: <urn:triplewire:history:> {query}"}],
    }
    select_tab(page, "Dashboards")
    choose_file(page, "dashboard-file", "rooms.json", json.dumps(dashboard))
    for room, peak in (("south", 25), ("north", 15)):
        page.locator(".selection-bar select").first.select_option(label=room)
        expect(table_rows(page, "Peak")).to_have_text([f"{room}{peak}"])


def test_operations_lists_a_summary(page, broker):
    query = "CONSTRUCT { ?room :peak ?t } { SERVICE h:temperatures { [] h:key ?room ; h:max ?t } }"
    broker.reload(history=HISTORIES, summaries={"peaks": {"query": f"PREFIX h: <urn:triplewire:history:> {query}"}})
    select_tab(page, "Operations")
    expect(page.get_by_role("row", name="peaks Summary OK")).to_be_visible()


def test_clause_without_rows_is_diagnosed(page, broker):
    record(broker, "garage", 5, 1)
    run_query(page, build_query(":nowhere"))
    click_button(page, "Why no rows?")
    expect(page.locator(f"{PANEL} .no-rows")).to_contain_text("No row matches SERVICE")


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ("SELECT * { SERVICE h:", ["h:pairs", "h:temperatures"]),
        ("SELECT * { SERVICE SILENT tempe", ["h:temperatures"]),
        ("PREFIX past: <urn:triplewire:history:> SELECT * { SERVICE past:pairs { [] past:inc", ["past:increase"]),
        ("SELECT * { SERVICE h:pairs { [ h:last 1 ; h:ke", ["h:key_reading", "h:key_room"]),
        ("SELECT * { SERVICE h:pairs {} SERVICE <urn:triplewire:history:temperatures> { [] h:ke", ["h:key"]),
        ("SELECT * { SERVICE h:pairs {} ?room rdfs:lab", ["rdfs:label"]),
    ],
)
def test_histories_and_their_properties_are_completed(page, text, options):
    set_editor_text(page, PANEL, text)
    page.keyboard.press("Control+Space")
    labels = page.locator(f"{PANEL} .cm-completionLabel")
    expect(labels).to_have_count(len(options))
    for option in options:
        expect(labels.get_by_text(option, exact=True)).to_be_visible()
