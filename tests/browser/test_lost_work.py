"""Lost responses, other editors and other windows neither destroy work nor apply it twice."""

from __future__ import annotations

import json
import re
from contextlib import contextmanager

import pytest
from browser.actions import (
    PANEL,
    choose_file,
    click_button,
    post_update,
    result_cells,
    run_query,
    select_tab,
    send_update,
    set_editor_text,
)
from browser.dashboards import GRAPH, build_storing_update, choose_action, save_dialog, select_values, tile, titles
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
ADD_NODE = "INSERT DATA { [] <urn:counted> 1 }"
COUNT_NODES = "SELECT (COUNT(*) AS ?n) { ?node <urn:counted> 1 }"
TILE = {"title": "a", "sparql": "SELECT (1 AS ?one) {}", "width": 4, "height": 4}


@contextmanager
def lost_responses(page, url="**/update?*"):
    """Let the page's updates reach the broker, and drop their responses."""

    def lose_response(route):
        route.fetch()
        route.abort()

    page.route(url, lose_response)
    yield
    page.unroute_all(behavior="wait")


def read_tiles(broker, *names):
    """Return some members of each tile of the only stored dashboard."""
    [[definition]] = select_values(broker, f"SELECT ?d {{ GRAPH <{GRAPH}> {{ ?s <urn:triplewire:definition> ?d }} }}")
    return [tuple(stored[name] for name in names) for stored in json.loads(definition)["tiles"]]


def store_tile(broker, **members):
    post_update(broker, build_storing_update("team", {"title": "Team", "tiles": [TILE | members]}))


@pytest.fixture
def dashboard(shared_page, empty_broker):
    """Return the shared page with a stored dashboard of one tile."""
    select_tab(shared_page, "Update")
    store_tile(empty_broker)
    shared_page.goto(f"{empty_broker.http}/#dashboards?stored=team")
    expect(titles(shared_page)).to_have_text(["a"])
    return shared_page


def test_update_whose_response_was_lost_is_applied_once_also_after_a_reload(shared_page, empty_broker):
    page = shared_page
    status = page.locator("#update-status")
    with lost_responses(page):
        send_update(page, ADD_NODE)
        expect(status).to_contain_text("may or may not")
    expect(status).not_to_contain_text("Failed to fetch")
    page.reload()
    click_button(page, "Send")
    expect(status).to_contain_text("Done")
    assert select_values(empty_broker, COUNT_NODES) == [["1"]]
    expect(status).to_contain_text("not applied again")
    click_button(page, "Send")
    expect(status).to_contain_text("notified")
    assert select_values(empty_broker, COUNT_NODES) == [["2"]]


def test_form_of_a_profile_repeats_its_update_safely(shared_page, empty_broker):
    page = shared_page
    select_tab(page, "JSAP")
    choose_file(page, "jsap-file", "nodes.jsap", json.dumps({"updates": {"ADD": {"sparql": ADD_NODE}}}))
    form = page.get_by_role("form", name="Update ADD")
    with lost_responses(page):
        click_button(form, "Send")
        expect(form.locator("output")).to_contain_text("may or may not")
    click_button(form, "Send")
    expect(form.locator("output")).to_contain_text("Done")
    assert select_values(empty_broker, COUNT_NODES) == [["1"]]


def test_file_is_imported_once_although_the_response_was_lost(shared_page, empty_broker, tmp_path):
    page = shared_page
    path = tmp_path / "nodes.ttl"
    path.write_text("[] <urn:counted> 1 .")
    select_tab(page, "Data")
    with lost_responses(page, "**/rdf-graph-store?*"):
        page.locator("#data-file").set_input_files(path)
        expect(page.locator("#import-status")).to_contain_text("may or may not")
    page.locator("#data-file").set_input_files(path)
    expect(page.locator("#import-status .success")).to_be_visible()
    assert select_values(empty_broker, COUNT_NODES) == [["1"]]


def test_update_for_a_remote_store_is_not_repeated_without_a_warning(browser, oxigraph):
    running = RunningBroker.start(
        f"--set=store.query_endpoint={oxigraph.query}", f"--set=store.update_endpoint={oxigraph.update}"
    )
    try:
        with open_page(browser, running.http, "update", expected=EXPECTED_CONSOLE_ERRORS) as page:
            with lost_responses(page):
                send_update(page, ADD_NODE)
                expect(page.locator("#update-status")).to_contain_text("may or may not")
            click_button(page, "Send")
            expect(page.locator("#update-status")).to_contain_text("Not sent")
        assert select_values(running, COUNT_NODES) == [["1"]]
    finally:
        running.stop()


@pytest.mark.parametrize(("action", "expected"), [("add", [("a",), ("b",)]), ("edit", [("b",)])])
def test_tile_is_saved_once_although_the_response_was_lost(dashboard, broker, action, expected):
    if action == "add":
        click_button(dashboard, "Add tile")
    else:
        choose_action(dashboard, "Actions for a", "Edit")
    dialog = dashboard.get_by_role("dialog")
    dialog.get_by_label("Title").fill("b")
    save_without_response(dashboard)
    save_dialog(dashboard)
    assert read_tiles(broker, "title") == expected


def test_new_dashboard_is_stored_once_although_the_response_was_lost(dashboard, broker):
    choose_action(dashboard, "Dashboard actions", "Save a copy")
    save_without_response(dashboard)
    save_dialog(dashboard)
    assert len(select_values(broker, "SELECT ?d { GRAPH ?g { ?d <urn:triplewire:revision> ?r } }")) == 2


def test_new_width_keeps_the_height_of_another_editor_and_a_contested_size_is_reported(dashboard, broker):
    dialog = dashboard.get_by_role("dialog")
    choose_action(dashboard, "Actions for a", "Edit")
    store_tile(broker, height=7)
    dialog.get_by_label("Width").fill("6")
    save_dialog(dashboard)
    assert read_tiles(broker, "width", "height") == [(6, 7)]

    dashboard.reload()
    choose_action(dashboard, "Actions for a", "Edit")
    store_tile(broker, width=9, height=7)
    dialog.get_by_label("Width").fill("3")
    click_button(dialog, "Save")
    expect(dialog.locator("output.error")).to_contain_text("9")
    assert read_tiles(broker, "width", "height") == [(9, 7)]
    save_dialog(dashboard)
    assert read_tiles(broker, "width", "height") == [(3, 7)]


def query_titles(page):
    return page.get_by_role("tablist", name="Queries").get_by_role("tab")


@pytest.mark.parametrize("opens_second_window_first", [True, False])
def test_two_windows_keep_their_own_query_and_a_third_has_both(browser, broker, opens_second_window_first):
    with open_page(browser, broker.http, "query") as first:
        run_query(first, "SELECT (0 AS ?start) {}")
        second = first.context.new_page()
        if opens_second_window_first:
            second.goto(f"{broker.http}/#query")
            expect(query_titles(second)).to_have_text(["start"])
        run_query(first, "SELECT (1 AS ?first) {}")
        expect(result_cells(first)).to_have_text(["1"])
        second.goto(f"{broker.http}/#query")
        run_query(second, "SELECT (2 AS ?second) {}")
        expect(result_cells(second)).to_have_text(["2"])
        for page, name, value in ((first, "first", "1"), (second, "second", "2")):
            page.reload()
            expect(page.locator(f"{PANEL} .cm-content")).to_have_text(f"SELECT ({value} AS ?{name}) {{}}")
            expect(result_cells(page)).to_have_text([value])
        third = first.context.new_page()
        third.goto(f"{broker.http}/#query")
        expect(query_titles(third)).to_have_count(2)
        assert set(query_titles(third).all_text_contents()) == {"first", "second"}


def test_two_windows_keep_their_own_update(browser, broker):
    with open_page(browser, broker.http, "update") as first:
        set_editor_text(first, "#update", "# first")
        second = first.context.new_page()
        second.goto(f"{broker.http}/#update")
        set_editor_text(second, "#update", "# second")
        first.reload()
        expect(first.locator("#update .cm-content")).to_have_text("# first")


def test_unreachable_broker_is_reported_in_the_page_s_own_words(dashboard):
    choose_action(dashboard, "Actions for a", "Edit")
    dashboard.route(re.compile("/(query|oauth|updates)"), lambda route: route.abort())
    click_button(dashboard.get_by_role("dialog"), "Save")
    expect(dashboard.locator("dialog output.error")).to_contain_text("did not respond")
    click_button(dashboard.get_by_role("dialog"), "Cancel")
    dashboard.unroute_all()


def store_tiles(broker, *tile_titles, **settings):
    tiles = [TILE | {"title": title} for title in tile_titles]
    post_update(broker, build_storing_update("team", {"title": "Team", "tiles": tiles} | settings))


def save_without_response(page):
    with lost_responses(page):
        click_button(page.get_by_role("dialog"), "Save")
        expect(page.locator("dialog output.error")).to_contain_text("did not confirm")


@pytest.mark.parametrize("change", ["removal", "renaming"])
def test_repeated_save_adds_no_tile_after_the_change_of_another_editor(dashboard, broker, change):
    click_button(dashboard, "Add tile")
    dashboard.get_by_role("dialog").get_by_label("Title").fill("b")
    save_without_response(dashboard)
    [[definition]] = select_values(broker, "SELECT ?d { GRAPH ?g { ?s <urn:triplewire:definition> ?d } }")
    first, added = json.loads(definition)["tiles"]
    tiles = [added] if change == "removal" else [first, added | {"title": "theirs"}]
    store_tiles(broker, tiles=tiles)
    save_dialog(dashboard)
    assert read_tiles(broker, "title") == [(stored["title"],) for stored in tiles]


def test_tile_that_is_changed_between_two_attempts_is_saved_once(dashboard, broker):
    click_button(dashboard, "Add tile")
    dashboard.get_by_role("dialog").get_by_label("Title").fill("b")
    save_without_response(dashboard)
    dashboard.get_by_role("dialog").get_by_label("Title").fill("c")
    save_dialog(dashboard)
    assert read_tiles(broker, "title") == [("a",), ("c",)]


def test_settings_keep_what_another_editor_has_changed_and_recognize_their_own_save(dashboard, broker):
    choose_action(dashboard, "Dashboard actions", "Settings and variables")
    name = dashboard.get_by_role("dialog").get_by_label("Name")
    store_tiles(broker, "a", range="P7D")
    name.fill("Mine")
    save_without_response(dashboard)
    name.fill("Team")
    save_dialog(dashboard)
    query = "SELECT ?t ?d { GRAPH ?g { ?s <urn:triplewire:title> ?t ; <urn:triplewire:definition> ?d } }"
    [[title, definition]] = select_values(broker, query)
    assert (title, json.loads(definition)["range"]) == ("Team", "P7D")


def start_widening(page):
    """Drag the corner of the tile `a` two columns to the right, and keep the button pressed."""
    expect(tile(page, "a")).to_have_attribute("data-state", "live")
    box = tile(page, "a").locator(".resize-handle").bounding_box()
    page.mouse.move(box["x"] + 4, box["y"] + 4)
    page.mouse.down()
    page.mouse.move(box["x"] + 4 + tile(page, "a").bounding_box()["width"] / 2, box["y"] + 4)
    expect(tile(page, "a")).to_have_css("--width", "6")


def test_drag_saves_only_the_dimension_that_it_has_changed(dashboard, broker):
    start_widening(dashboard)
    store_tiles(broker, tiles=[TILE | {"title": "b"}, TILE | {"height": 5}])
    expect(tile(dashboard, "a")).to_have_css("--height", "5")
    with dashboard.expect_response("**/update?*"):
        dashboard.mouse.up()
    assert read_tiles(broker, "width", "height") == [(4, 4), (6, 5)]


def test_drag_does_not_replace_the_width_that_another_editor_has_set_meanwhile(dashboard, broker):
    start_widening(dashboard)
    store_tile(broker, width=9)
    expect(tile(dashboard, "a")).to_have_css("--width", "9")
    dashboard.mouse.up()
    expect(dashboard.locator("#toast")).to_contain_text("Someone else")
    assert read_tiles(broker, "width") == [(9,)]


def test_drag_while_the_broker_is_unreachable_says_that_nothing_was_saved(dashboard, broker):
    dashboard.route("**/query*", lambda route: route.abort())
    try:
        start_widening(dashboard)
        dashboard.mouse.up()
        expect(dashboard.locator("#toast")).to_contain_text("Not saved")
    finally:
        dashboard.unroute_all(behavior="wait")
    expect(tile(dashboard, "a")).to_have_css("--width", "4")
    assert read_tiles(broker, "width") == [(4,)]


def test_drag_of_a_tile_that_another_editor_has_replaced_is_reported(dashboard, broker):
    start_widening(dashboard)
    store_tile(broker, title="theirs")
    expect(titles(dashboard)).to_have_text(["theirs"])
    dashboard.mouse.up()
    expect(dashboard.locator("#toast")).to_contain_text("Someone else")
    assert read_tiles(broker, "title", "width") == [("theirs", 4)]


def test_save_for_a_remote_store_stops_if_another_edit_hides_its_first_attempt(browser, oxigraph):
    running = RunningBroker.start(
        f"--set=store.query_endpoint={oxigraph.query}", f"--set=store.update_endpoint={oxigraph.update}"
    )
    try:
        store_tile(running)
        with open_page(browser, running.http, "dashboards?stored=team", expected=EXPECTED_CONSOLE_ERRORS) as page:
            click_button(page, "Add tile")
            page.get_by_role("dialog").get_by_label("Title").fill("b")
            save_without_response(page)
            store_tiles(running, "b")
            click_button(page.get_by_role("dialog"), "Save")
            expect(page.locator("dialog output.error")).to_contain_text("cannot tell")
        assert read_tiles(running, "title") == [("b",)]
    finally:
        running.stop()
