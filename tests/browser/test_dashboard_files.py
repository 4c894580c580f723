"""Dashboard files in the page: warnings about their mistakes, and deployments by `triplewire dashboards`."""

from __future__ import annotations

import base64
import json
import zlib

import pytest
from browser.actions import choose_file, click_button, post_update
from browser.audit import audit_on_desktop_and_phone, find_violations
from browser.dashboards import build_storing_update, choose_action, save_dialog, select_values, tile, titles
from playwright.sync_api import expect

from triplewire.clients import cli
from triplewire.clients.dashboards.check import SCHEMA

pytestmark = pytest.mark.slow
HEAT = {"title": "Heat", "sparql": "SELECT ?value { <urn:hall> <urn:heat> ?value }", "view": "number"}
MISTAKEN = {
    "title": "Old",
    "rnage": "P1D",
    "tiles": [
        HEAT | {"options": {"warnAbove": "20,5", "warn_below": "3", "summary": "mean"}, "<b>wdith</b>": 4},
        HEAT | {"title": "Correct", "options": {"warnAbove": "20.5"}},
    ],
}


@pytest.fixture
def page(shared_page, empty_broker):
    """Return the shared page on the empty list of dashboards, for a dataset with one value."""
    post_update(empty_broker, "INSERT DATA { <urn:hall> <urn:heat> 20.25 }")
    shared_page.evaluate("localStorage.clear()")
    shared_page.goto(f"{empty_broker.http}/#dashboards?list")
    return shared_page


@pytest.fixture
def deploy(broker, tmp_path):
    """Return a function that stores tiles as the dashboard "office" with the command, and returns its exit code."""

    def store(*tiles, title="Office", options=()):
        path = tmp_path / "office.json"
        path.write_text(json.dumps({"title": title, "tiles": tiles}), encoding="utf-8")
        return cli.run(["dashboards", "store", str(path), "--url", broker.http, *options])

    return store


def warnings(container):
    return container.locator(".format-warning")


def test_file_with_mistakes_is_imported_only_on_request(page, axe):
    choose_file(page, "dashboard-file", "old.json", json.dumps(MISTAKEN))
    dialog = page.get_by_role("dialog")
    expect(dialog.get_by_role("listitem")).to_contain_text(['"20,5"', '"mean"', '"warnBelow"', "<b>", '"range"'])
    assert find_violations(page, axe) == []
    click_button(dialog, "Cancel")
    choose_file(page, "dashboard-file", "old.json", json.dumps(MISTAKEN))
    expect(dialog).to_be_visible()
    expect(titles(page)).to_have_count(0)
    click_button(dialog, "Import anyway")
    expect(warnings(tile(page, "Heat"))).to_contain_text("4")
    audit_on_desktop_and_phone(page, axe, "format-warnings")


@pytest.mark.parametrize("place", ["broker", "browser", "link"])
def test_older_dashboard_opens_with_warnings(page, broker, call, place):
    if place == "broker":
        post_update(broker, build_storing_update("old", MISTAKEN))
        parameter = "stored=old"
    elif place == "browser":
        call("ui/storage", "it.saveValue('dashboard-old', arguments[0])", MISTAKEN)
        parameter = "id=dashboard-old"
    else:
        parameter = f"shared={base64.urlsafe_b64encode(zlib.compress(json.dumps(MISTAKEN).encode())).decode()}"
    page.goto(f"{broker.http}/#dashboards?{parameter}")
    expect(tile(page, "Heat").locator(".quantity.high")).to_have_text("20.25")
    expect(tile(page, "Correct").locator(".quantity:not(.high)")).to_have_text("20.25")
    expect(warnings(page)).to_have_count(2)
    warnings(tile(page, "Heat")).click()
    expect(page.get_by_role("dialog")).to_contain_text('"20,5"')
    click_button(page, "Close")


def test_editor_refuses_a_limit_with_a_comma_and_saving_ends_the_warnings(page, broker, axe):
    post_update(broker, build_storing_update("old", MISTAKEN))
    page.goto(f"{broker.http}/#dashboards?stored=old")
    choose_action(page, "Actions for Heat", "Edit")
    dialog, limit = page.get_by_role("dialog"), page.get_by_label("Warn above")
    expect(limit).to_have_value("20,5")
    limit.clear()
    limit.press_sequentially("21,5")  # an input of the type "number" would take these keys for 215
    click_button(dialog, "Save")
    expect(dialog).to_contain_text('"21,5"')
    expect(limit).to_be_focused()
    expect(limit).to_have_attribute("aria-invalid", "true")
    expect(dialog).not_to_contain_text('"20,5"')
    assert find_violations(page, axe) == []
    limit.fill("21.5")
    expect(dialog.locator("[aria-invalid]")).to_have_count(0)
    save_dialog(page)
    expect(tile(page, "Heat").locator(".quantity:not(.high)")).to_have_text("20.25")
    expect(warnings(page)).to_have_count(1)
    choose_action(page, "Dashboard actions", "Settings and variables")
    save_dialog(page)
    expect(warnings(page)).to_have_count(0)


def test_open_page_follows_deployments_and_its_edit_stops_the_next_one(page, broker, deploy, capsysbinary):
    assert deploy(HEAT | {"options": {"warnAbove": 20}}) == 0
    page.goto(f"{broker.http}/#dashboards?stored=office")
    expect(page.locator(".quantity.high")).to_have_text("20.25")
    assert deploy(HEAT, HEAT | {"title": "Ünit"}, title="Bureau") == 0
    expect(page.get_by_role("heading", name="Bureau")).to_be_visible()
    choose_action(page, "Actions for Heat", "Move later")
    expect(titles(page)).to_have_text(["Ünit", "Heat"])
    assert deploy(HEAT) == cli.EXIT_REFUSED
    capsysbinary.readouterr()
    assert cli.run(["dashboards", "print", "office", "--url", broker.http]) == 0
    with page.expect_download() as saved:
        choose_action(page, "Dashboard actions", "Export as a file")
    assert capsysbinary.readouterr().out == saved.value.path().read_bytes()
    assert deploy(HEAT, options=["--force"]) == 0
    expect(titles(page)).to_have_text(["Heat"])


def test_approval_survives_a_deployment_only_if_the_button_is_unchanged(page, broker, deploy):
    def build_table(mark):
        action = {"title": "Mark", "update": f"INSERT {{ [] <urn:mark> '{mark}' ; <urn:at> ?value }} WHERE {{}}"}
        return {"title": "Rooms", "sparql": HEAT["sparql"], "action": action}

    deploy(build_table("first"))
    page.goto(f"{broker.http}/#dashboards?stored=office")
    click_button(page, "Mark")
    page.get_by_label("Do not ask again").check()
    click_button(page, "Run update")
    expect(page.locator("#toast")).to_contain_text("done")
    deploy(build_table("first"), HEAT)
    page.reload()
    expect(titles(page)).to_have_count(2)
    click_button(page, "Mark")
    expect(page.locator("#toast")).to_contain_text("done")
    deploy(build_table("second"))
    expect(titles(page)).to_have_count(1)
    click_button(page, "Mark")
    expect(page.get_by_role("dialog")).to_contain_text("second")
    click_button(page, "Cancel")
    assert select_values(broker, "SELECT ?mark { ?s <urn:mark> ?mark }") == [["first"], ["first"]]


def test_editor_offers_each_view_the_fields_that_the_schema_gives_it(page, broker):
    post_update(broker, build_storing_update("views", {"title": "Views", "tiles": [HEAT]}))
    page.goto(f"{broker.http}/#dashboards?stored=views")
    choose_action(page, "Actions for Heat", "Edit")
    dialog = page.get_by_role("dialog")
    read_names = "inputs => inputs.map(input => input.name)"
    all_names = set(dialog.locator("[name]").evaluate_all(read_names))
    for name, view in SCHEMA["views"].items():
        assert set(view["options"]) <= set(SCHEMA["objects"]["options"])
        dialog.get_by_label("Show as").select_option(name)
        assert set(dialog.locator("[name]:visible").evaluate_all(read_names)) == all_names & set(view["options"])
        expect(dialog.get_by_text("Button in each row")).to_be_visible(visible="action" in view["keys"])
    click_button(dialog, "Cancel")
