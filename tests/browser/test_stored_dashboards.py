"""Dashboards in the broker: several editors, variables, limits, and buttons in rows."""

from __future__ import annotations

import json
import re
from contextlib import contextmanager
from urllib.parse import urlencode

import pytest
from browser.actions import choose_file, click_button, post_update, set_editor_text
from browser.dashboards import (
    GRAPH,
    build_storing_update,
    choose_action,
    save_csv,
    save_dialog,
    select_values,
    table_rows,
    tile,
    titles,
)
from playwright.sync_api import expect
from support.pages import open_page
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
TRICKY_TEXT = "=<img src=x>\" } ; DROP ALL # \\u0022 \\ ?n\n'é😀"
TRICKY_LITERAL = json.dumps(TRICKY_TEXT, ensure_ascii=False)
PLAIN_TILES = [{"title": name, "sparql": f"SELECT ('{name}' AS ?name) {{}}"} for name in "ab"]
COUNTERS = {
    "title": "Counters",
    "sparql": "SELECT ?thing ?name { ?x <urn:name> ?name OPTIONAL { ?x <urn:thing> ?thing } } ORDER BY ?name",
    "action": {"title": "Count", "update": "INSERT { [] <urn:counted> ?name } WHERE { ?thing <urn:is> ?anything }"},
}
COUNTED = "SELECT ?name { ?click <urn:counted> ?name }"


@contextmanager
def viewport_width(page, width):
    """Change the width of the shared page temporarily."""
    original_size = page.viewport_size
    page.set_viewport_size(original_size | {"width": width})
    try:
        yield
    finally:
        page.set_viewport_size(original_size)


@pytest.fixture
def page(shared_page, empty_broker):
    """Return the shared page with an empty list of dashboards."""
    shared_page.evaluate("localStorage.clear()")
    shared_page.goto(f"{empty_broker.http}/#dashboards?list")
    expect(shared_page.locator(".dashboard .empty-state")).to_be_visible()
    return shared_page


@pytest.fixture
def show(page, broker):
    """Return a function that stores a dashboard and opens it."""

    def store_and_open(*tiles, parameters=(), **members):
        post_update(broker, build_storing_update("team", {"title": "Team", "tiles": tiles, **members}))
        page.goto(f"{broker.http}/#dashboards?{urlencode({'stored': 'team', **dict(parameters)})}")

    return store_and_open


def read_stored_tiles(broker):
    [[definition]] = select_values(broker, f"SELECT ?d {{ GRAPH <{GRAPH}> {{ ?s <urn:triplewire:definition> ?d }} }}")
    return json.loads(definition)["tiles"]


def start_renaming(page, title, new_title):
    choose_action(page, f"Actions for {title}", "Edit")
    page.get_by_role("dialog").get_by_label("Title").fill(new_title)


def test_browser_dashboard_is_saved_to_the_broker_listed_and_deleted(page, browser, broker):
    title = TRICKY_TEXT.replace("\n", " ")
    choose_file(page, "dashboard-file", "a.json", json.dumps({"title": title, "tiles": PLAIN_TILES}))
    with open_page(browser, broker.http, "dashboards") as other_page:
        choose_action(page, "Dashboard actions", "Save to the broker")
        expect(page.get_by_role("dialog").get_by_text("no data directory")).to_be_hidden()
        page.get_by_role("dialog").get_by_role("button", name="Save").dblclick()
        other_page.get_by_role("link", name=title).click()
        expect(titles(other_page)).to_have_text(["a", "b"])
        expect(page).to_have_url(other_page.url)
        assert select_values(broker, "SELECT ?t { GRAPH ?g { ?s <urn:triplewire:title> ?t } }") == [[title]]
        start_renaming(other_page, "a", "mine")
        choose_action(page, "Dashboard actions", "Delete")
        click_button(page.get_by_role("dialog"), "Delete")
        expect(other_page.locator(".editable")).to_have_count(0)
        save_dialog(other_page)
        click_button(other_page, "Save a copy")
        save_dialog(other_page)
    assert [stored["title"] for stored in read_stored_tiles(broker)] == ["mine", "b"]


def test_two_editors_keep_each_others_changes(page, show, browser, broker):
    show(*PLAIN_TILES)
    with open_page(browser, broker.http, "dashboards?stored=team") as other_page:
        start_renaming(page, "a", "first")
        choose_action(other_page, "Actions for b", "Move earlier")
        expect(titles(page)).to_have_text(["b", "a"])
        save_dialog(page)
        expect(titles(other_page)).to_have_text(["b", "first"])

        start_renaming(page, "b", "mine")
        start_renaming(other_page, "b", "theirs")
        save_dialog(other_page)
        click_button(page.get_by_role("dialog"), "Save")
        expect(page.locator("dialog output.error")).to_be_visible()
        assert [stored["title"] for stored in read_stored_tiles(broker)] == ["theirs", "first"]
        save_dialog(page)
        expect(titles(other_page)).to_have_text(["theirs", "mine", "first"])

        for editor, name in ((page, "Mine"), (other_page, "Theirs")):
            choose_action(editor, "Dashboard actions", "Settings and variables")
            editor.get_by_role("dialog").get_by_label("Name").fill(name)
        save_dialog(other_page)
        click_button(page.get_by_role("dialog"), "Save")
        expect(page.locator("dialog output.error")).to_be_visible()
        save_dialog(page)
        expect(other_page.get_by_role("heading", name="Mine", exact=True)).to_be_visible()


def test_edit_between_reading_and_writing_is_kept(page, show, broker):
    def edit_first(route):
        tiles = [*PLAIN_TILES, {"title": "c", "sparql": "ASK {}"}]
        post_update(broker, build_storing_update("team", {"title": "Team", "tiles": tiles}))
        route.continue_()

    show(*PLAIN_TILES)
    start_renaming(page, "a", "mine")
    page.route("**/update?*", edit_first, times=1)
    save_dialog(page)
    expect(titles(page)).to_have_text(["mine", "b", "c"])


@pytest.mark.parametrize(
    ("query", "cause"),
    [
        ("stored=missing", GRAPH),
        ("stored=a>b", "ID"),
        ("stored=team&range=soon", '"range"'),
        ("stored=team&var.room=<urn:a> } DROP ALL {<urn:b>", '"var.room"'),
        ("stored=team&var.room=_:b", '"var.room"'),
    ],
)
def test_invalid_link_names_the_cause(page, show, broker, query, cause):
    show(*PLAIN_TILES)
    page.goto(f"{broker.http}/#dashboards?{query}")
    expect(page.get_by_role("alert")).to_contain_text(cause)
    expect(titles(page)).to_have_count(0)


def test_variables_depend_on_each_other_and_are_bound_as_terms(page, show, broker):
    post_update(
        broker,
        f"""INSERT DATA {{ <urn:f1> <urn:has> {TRICKY_LITERAL}, "hall"@en . <urn:f2> <urn:has> 7 .
            <urn:x> <urn:in> {TRICKY_LITERAL} . <urn:y> <urn:in> "hall"@en . <urn:z> <urn:in> 7 .
            <urn:other> <urn:in> "hall", "7" }}""",
    )
    variables = [
        {"name": "floor", "sparql": "SELECT DISTINCT ?floor { ?floor <urn:has> ?room } ORDER BY ?floor"},
        {"name": "room", "sparql": "SELECT ?room { ?floor <urn:has> ?room }", "all": True},
    ]
    sparql = "SELECT ?thing ?room { ?floor <urn:has> ?room . ?thing <urn:in> ?room } ORDER BY ?thing"
    show({"title": "Things", "sparql": sparql}, variables=variables)
    things = table_rows(page, "Things").locator("a")
    expect(things).to_have_text(["x", "y"])
    page.get_by_label("room", exact=True).select_option("hall")
    expect(things).to_have_text(["y"])
    page.get_by_label("room", exact=True).select_option(value=TRICKY_LITERAL)
    expect(things).to_have_text(["x"])
    page.reload()
    expect(things).to_have_text(["x"])
    assert save_csv(page, "Things") == [["thing", "room"], ["urn:x", f"'{TRICKY_TEXT}"]]
    page.get_by_label("floor", exact=True).select_option("f2")
    expect(things).to_have_text(["z"])
    expect(page).to_have_url(re.compile(r"stored=team&var.floor=%3Curn%3Af2%3E$"))


def test_variable_can_be_added_and_a_query_follows_the_time_range(page, show, broker):
    post_update(
        broker,
        """INSERT { ?event <urn:at> ?time } WHERE { VALUES (?event ?age) { (<urn:new> "PT1M") (<urn:old> "PT5H") }
            BIND(NOW() - <http://www.w3.org/2001/XMLSchema#duration>(?age) AS ?time) }""",
    )
    sparql = "SELECT ?event { ?event <urn:at> ?time FILTER(?time > NOW() - ?_range) } ORDER BY ?event"
    show({"title": "Events", "sparql": sparql}, range="PT1H")
    expect(table_rows(page, "Events")).to_have_text(["new"])
    page.get_by_label("Time range").select_option("All")
    expect(table_rows(page, "Events")).to_have_text(["new", "old"])
    choose_action(page, "Dashboard actions", "Settings and variables")
    click_button(page, "Add variable")
    page.keyboard.type("?event")
    set_editor_text(page, "dialog", "SELECT ?event { ?event <urn:at> ?time }")
    click_button(page, "Preview")
    expect(page.locator(".preview-rows a")).to_have_count(2)
    save_dialog(page)
    page.get_by_label("event", exact=True).select_option("old")
    expect(table_rows(page, "Events")).to_have_text(["old"])


def test_tile_editor_previews_the_query_with_the_selection_and_keeps_save_in_sight(page, show, broker):
    post_update(broker, "INSERT DATA { <urn:x> <urn:on> <urn:f1> . <urn:y> <urn:on> <urn:f2> }")
    variables = [{"name": "floor", "sparql": "SELECT ?f { ?thing <urn:on> ?f }"}]
    things = {"title": "Things", "sparql": "SELECT ?thing { ?thing <urn:on> ?floor }"}
    show(things, variables=variables, parameters={"var.floor": "<urn:f2>"})
    choose_action(page, "Actions for Things", "Edit")
    dialog = page.get_by_role("dialog")
    expect(dialog.locator("code:visible").first).to_have_text("?floor")
    expect(dialog.locator(".cm-content").get_by_text("?floor")).to_have_css("white-space", "pre")
    click_button(dialog, "Preview")
    expect(dialog.locator(".preview-rows a")).to_have_text(["y"])
    dialog.evaluate("dialog => { dialog.style.maxHeight = '300px'; dialog.scrollTop = 0 }")
    expect(dialog.get_by_role("button", name="Save")).to_be_in_viewport(ratio=1)
    set_editor_text(page, "dialog .editor:visible", "SELECT oops")
    click_button(dialog, "Preview")
    expect(dialog.locator("output.error")).to_contain_text("oops")
    expect(dialog.locator(".preview-rows:visible")).to_have_count(0)
    click_button(dialog, "Cancel")


def test_units_limits_and_decimals_apply_to_tables_and_bars(page, show):
    sparql = "SELECT * { VALUES (?room ?year ?t) { ('a' 2024 21.4) ('b' 2025 22) ('c' 2026 22.2) } } ORDER BY ?room"
    options = {"unit": "°C", "warnBelow": "21.5", "warnAbove": "22", "value": "t"}
    show(*({"title": view, "view": view, "sparql": sparql, "options": options} for view in ("table", "chart")))
    expect(table_rows(page, "table")).to_have_text(["a202421.4 °C", "b202522.0 °C", "c202622.2 °C"])
    for title, rows in (("table", table_rows(page, "table")), ("chart", page.locator(".bar-chart li"))):
        expect(rows.first.get_by_role("img", name="Below 21.5 °C")).to_be_visible()
        expect(rows.last.get_by_role("img", name="Above 22 °C")).to_be_visible()
        expect(tile(page, title).get_by_role("img")).to_have_count(2)
    widths = page.locator(".bar").evaluate_all("bars => bars.map(bar => parseFloat(bar.style.width))")
    assert widths == pytest.approx([100 * value / 22.2 for value in (21.4, 22, 22.2)], abs=0.1)


def test_numbers_keep_their_line_and_share_a_row_on_a_phone(page, show):
    options = {"unit": "ppm", "warnAbove": "1000.125"}
    number = {"view": "number", "width": 4, "options": options}
    show(*(number | {"title": str(value), "sparql": f"SELECT ({value} AS ?co2) {{}}"} for value in (1294, 800)))
    expect(page.locator(".large-number")).to_have_text(["1,294 ppmAbove 1,000.125 ppm", "800 ppm"])
    with viewport_width(page, 390):
        high, normal = (quantity.bounding_box() for quantity in page.locator(".quantity").all())
    assert high["y"] + high["height"] / 2 == pytest.approx(normal["y"] + normal["height"] / 2, abs=1)


def test_buttons_cover_no_column_and_name_their_row(page, show):
    sparql = """SELECT ?alarm ?room ?message ?since ?co2 { VALUES (?alarm ?room ?message ?since ?co2) {
        (<urn:a> <urn:Meeting_room_Aurora> 'CO2 above 1,000 ppm'
         '2026-05-01T17:38:23'^^<http://www.w3.org/2001/XMLSchema#dateTime> 1298) } }"""
    options = {"hiddenColumns": "alarm", "unit": "ppm", "warnAbove": "1000"}
    action = {"title": "Acknowledge", "update": "INSERT { ?alarm <urn:seen> true } WHERE {}"}
    show({"title": "Alarms", "sparql": sparql, "options": options, "action": action})
    row = table_rows(page, "Alarms")
    value, button_cell = row.locator("td").nth(3), row.locator("td").last
    with viewport_width(page, 1366):
        expect(value).to_have_text("1,298 ppm")
        assert value.bounding_box()["x"] + value.bounding_box()["width"] <= button_cell.bounding_box()["x"] + 1
        assert row.bounding_box()["height"] == 32  # the virtualized table relies on it
    click_button(row, "Acknowledge")
    expect(page.locator("dialog dt")).to_have_text(["Room", "Message", "Since", "CO2"])
    expect(page.locator("dialog dd")).to_contain_text(["Aurora", "CO2 above", "2026-05-01 17:38:23", "1,298 ppm"])
    click_button(page, "Cancel")


def test_long_name_keeps_its_end(page, show):
    name = "temperature_sensor_of_the_hvac_zone_in_the_north_wing_C180"
    show({"title": "Bars", "view": "chart", "width": 3, "sparql": f"SELECT (<urn:{name}> AS ?sensor) (1 AS ?t) {{}}"})
    label = page.locator(".bar-chart .name")
    expect(label).to_have_text(name)
    box, end = label.bounding_box(), label.get_by_text("C180").bounding_box()
    assert box["x"] < end["x"] < end["x"] + end["width"] <= box["x"] + box["width"] + 1


def test_tile_says_that_it_is_loading(browser, broker, show):
    show()
    with open_page(browser, broker.http, "update") as page:
        page.route_web_socket("**/subscribe", lambda _socket: None)  # accepts the connection, and never responds
        page.goto(f"{broker.http}/#dashboards")
        page.reload()
        choose_file(page, "dashboard-file", "a.json", json.dumps({"tiles": PLAIN_TILES}))
        expect(tile(page, "a").get_by_text("Loading…")).to_be_visible()
        expect(page.locator(".dashboard .query-status")).not_to_have_text("Live")


@pytest.fixture
def counters(page, show, broker):
    """Show rows with a tricky text, a blank node and an unbound value, and return their buttons."""
    post_update(
        broker,
        f"""INSERT DATA {{ [] <urn:name> {TRICKY_LITERAL} ; <urn:thing> <urn:a> . <urn:a> <urn:is> 1 .
            [] <urn:name> "blank" ; <urn:thing> [ <urn:is> 2 ] . [] <urn:name> "unbound" }}""",
    )
    show(COUNTERS)
    buttons = page.get_by_role("button", name="Count", exact=True)
    expect(buttons).to_have_count(3)
    return buttons


def test_button_shows_its_update_first_and_again_after_a_change(page, broker, counters):
    counters.first.dblclick()
    expect(page.get_by_role("dialog")).to_contain_text("<urn:a>")
    click_button(page, "Cancel")
    assert select_values(broker, COUNTED) == []
    counters.first.click()
    page.get_by_label("Do not ask again").check()
    click_button(page.get_by_role("dialog"), "Run update")
    expect(page.locator("#toast")).to_contain_text("done")
    assert select_values(broker, COUNTED) == [[TRICKY_TEXT]]
    page.reload()
    counters.first.dblclick()
    expect(page.locator("#toast")).to_contain_text("done")
    expect(counters.first).to_be_enabled()
    assert select_values(broker, COUNTED) == [[TRICKY_TEXT]] * 2

    changed = COUNTERS | {"action": {"title": "Count", "update": "DELETE WHERE { ?thing ?p ?o }"}}
    post_update(broker, build_storing_update("team", {"title": "Changed", "tiles": [changed]}))
    expect(page.get_by_role("heading", name="Changed")).to_be_visible()
    counters.first.click()
    expect(page.get_by_role("dialog")).to_contain_text("DELETE WHERE")
    click_button(page, "Cancel")


@pytest.mark.parametrize(("index", "cause"), [(1, "blank node"), (2, "no value")])
def test_blank_node_or_unbound_value_never_widens_an_update(page, broker, counters, index, cause):
    counters.nth(index).click()
    expect(page.locator("#toast")).to_contain_text(cause)
    assert select_values(broker, COUNTED) == []


def test_update_is_applied_once_although_responses_are_lost(page, broker, counters):
    def lose_response(route):
        route.fetch()
        route.abort()

    page.route("**/update?*", lose_response)
    counters.first.click()
    click_button(page.get_by_role("dialog"), "Run update")
    expect(page.locator("#toast")).to_contain_text("did not confirm")
    page.unroute("**/update?*")
    counters.first.click()
    click_button(page.get_by_role("dialog"), "Run update")
    expect(page.locator("#toast")).to_contain_text("done")
    assert select_values(broker, COUNTED) == [[TRICKY_TEXT]]


def test_client_without_the_right_cannot_edit_and_the_broker_refuses_its_button(browser, tmp_path):
    permissions = """
        [clients.all]
        scopes = ["query", "update"]
        read = ["*"]
        write = ["*"]
        [clients.limited]
        scopes = ["query", "subscribe", "update"]
        read = ["*"]
        write = ["urn:elsewhere"]
    """
    with (
        SecuredBroker(tmp_path, permissions=permissions) as secured,
        open_page(
            browser,
            secured.running.https,
            "dashboards?stored=team",
            expected=EXPECTED_CONSOLE_ERRORS,
            ignore_https_errors=True,
        ) as page,
    ):
        data = "INSERT DATA { [] <urn:name> 'a' ; <urn:thing> <urn:a> . <urn:a> <urn:is> 1 }"
        for update in (data, build_storing_update("team", {"title": "Team", "tiles": [COUNTERS]})):
            secured.update(update, secured.headers()).raise_for_status()
        page.get_by_label("Token", exact=True).fill(secured.token("limited"))
        click_button(page, "Use token")
        click_button(page, "Count")
        click_button(page.get_by_role("dialog"), "Run update")
        expect(page.locator("#toast")).to_contain_text("refused")
        expect(page.get_by_role("button", name="Add tile")).to_be_hidden()
