"""The page reads a prefix as the broker does, also if the page knows another namespace for it."""

from __future__ import annotations

import json

import pytest
from browser.actions import PANEL, post_update, result_cells, run_query, send_update, set_editor_text
from browser.dashboards import build_storing_update, choose_action, save_dialog, select_values, table_rows
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker

from triplewire.clients import cli

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
SETTINGS = '[sparql.prefixes]\nex = "https://town.example/"\n'
QUERY = "SELECT ?ppm { ?school ex:co2 ?ppm }"


@pytest.fixture(scope="module")
def settings_path(tmp_path_factory):
    path = tmp_path_factory.mktemp("prefixes") / "broker.toml"
    path.write_text(SETTINGS)
    return path


@pytest.fixture(scope="module")
def broker(settings_path):
    running = RunningBroker.start("--config", str(settings_path))
    post_update(running, "INSERT DATA { ex:school ex:co2 900 }")
    yield running
    running.stop()


def test_queries_and_updates_use_the_namespace_of_the_broker(page, broker):
    set_editor_text(page, PANEL, "")
    page.keyboard.type(QUERY.removesuffix(" }"))
    page.keyboard.press("Control+Enter")
    expect(result_cells(page)).to_have_text(["900"])
    send_update(page, "INSERT DATA { ex:school a brick:Building }")
    expect(page.locator("#update-status")).to_contain_text("1 added")
    assert select_values(broker, "SELECT ?c { ex:school a ?c }") == [["https://brickschema.org/schema/Brick#Building"]]


@pytest.mark.parametrize(
    ("start", "typed", "expected"),
    [
        ("ASK { ?s ", "co", "ex:co2"),
        ("ASK { ?s a ?c ; ", "co", "ex:co2"),
        ("ASK { FILTER(true) ?s ", "co", "ex:co2"),
        ("ASK { ?s ex:in/", "co", "ex:co2"),
        ("ASK { [ ", "co", "ex:co2"),
        ("ASK { ?s ?p ?o FILTER(?o / ", "coa", "COALESCE("),
        ("", "co", "CONSTRUCT"),
    ],
)
def test_first_completion_fits_the_position(page, start, typed, expected):
    set_editor_text(page, PANEL, start + typed)
    page.keyboard.press("Control+Space")
    page.locator(f"{PANEL} .cm-tooltip-autocomplete li").first.click()
    expect(page.locator(f"{PANEL} .cm-line")).to_have_text([start + expected])


def test_open_page_uses_a_prefix_that_a_reload_has_added(page, broker, settings_path):
    set_editor_text(page, PANEL, QUERY.replace("ex:", "sosa:"))
    settings_path.write_text(f'{SETTINGS}sosa = "https://town.example/"\n')
    assert cli.run(["reload", "--url", broker.http]) == 0
    page.keyboard.press("Control+Enter")
    expect(result_cells(page)).to_have_text(["900"])


def test_page_declares_nothing_if_a_proxy_withholds_the_prefixes(browser, broker):
    with open_page(browser, broker.http, "query", expected=EXPECTED_CONSOLE_ERRORS) as page:
        page.route("**/prefixes", lambda route: route.fulfill(status=404))
        page.reload()
        run_query(page, QUERY)
        expect(result_cells(page)).to_have_text(["900"])


def test_saving_a_tile_and_the_settings_keeps_all_texts(page, broker):
    action = {"title": "Check", "update": "INSERT { ex:school ex:checked ?ppm ; a brick:Building } WHERE {}"}
    variable = {"name": "school", "title": "School", "sparql": "SELECT ?s { ?s ex:co2 [] }", "all": True}
    tiles = [{"title": "Old", "sparql": QUERY, "action": action}]
    post_update(broker, build_storing_update("town", {"title": "Town", "variables": [variable], "tiles": tiles}))
    page.goto(f"{broker.http}/#dashboards?stored=town")
    choose_action(page, "Actions for Old", "Edit")
    page.get_by_role("dialog").get_by_label("Title", exact=True).fill("New")
    save_dialog(page)
    expect(table_rows(page, "New")).to_contain_text(["900"])
    choose_action(page, "Dashboard actions", "Settings and variables")
    save_dialog(page)
    [[text]] = select_values(broker, "SELECT ?d { GRAPH ?g { ?s <urn:triplewire:definition> ?d } }")
    saved = json.loads(text)
    assert (saved["variables"], saved["tiles"][0]["sparql"], saved["tiles"][0]["action"]) == ([variable], QUERY, action)
