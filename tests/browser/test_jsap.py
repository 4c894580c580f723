"""The JSAP tab, which shows a profile's updates and queries as forms."""

from __future__ import annotations

import json

import pytest
from browser.actions import choose_file, click_button, post_update, select_tab
from browser.audit import audit_on_desktop_and_phone
from browser.dashboards import select_values
from playwright.sync_api import expect
from support.pages import lasting_highlights

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
PROFILE = {
    "host": "elsewhere.example.org",
    "namespaces": {"ex": "http://example.org/"},
    "updates": {
        "SET": {
            "sparql": "DELETE { ?room ex:temp ?old } INSERT { ?room ex:temp ?value ; ex:note ?note } "
            "WHERE { OPTIONAL { ?room ex:temp ?old } }",
            "forcedBindings": {
                "room": {"type": "uri", "value": "ex:kitchen"},
                "value": {"type": "literal", "datatype": "xsd:decimal", "value": "21.5"},
                "note": {"type": "literal", "language": "en", "value": ""},
            },
        }
    },
    "queries": {
        "OF": {
            "sparql": "SELECT ?room ?value ?note { ?room ex:temp ?value ; ex:note ?note }",
            "forcedBindings": {"room": {"type": "uri"}},
        }
    },
}


@pytest.fixture
def page(shared_page):
    """Return the shared page on the JSAP tab, without a profile."""
    select_tab(shared_page, "JSAP")
    if shared_page.get_by_role("button", name="Close profile").count():
        click_button(shared_page, "Close profile")
    return shared_page


def open_profile(page, text, name="home.jsap"):
    """Select a profile in the file input."""
    choose_file(page, "jsap-file", name, text)


def test_forms_send_updates_and_subscribe_with_escaped_values(page):
    open_profile(page, json.dumps(PROFILE))
    expect(page.locator("#profile-status")).to_have_text("home.jsap: 1 update, 1 query")
    query = page.get_by_role("form", name="Query OF")
    query.get_by_label("room", exact=True).fill("ex:kitchen")
    query.get_by_role("switch", name="Live").check()
    results = page.get_by_role("region", name="Query OF", exact=True)
    expect(query.locator(".query-status")).to_have_text("Live")
    form = page.get_by_role("form", name="Update SET")
    expect(form.get_by_label("room")).to_have_value("ex:kitchen")
    form.get_by_label("note").fill('"warm" } ; DROP ALL #')
    with lasting_highlights(page):
        form.get_by_role("button", name="Send").click()
        expect(form.locator("output")).to_have_text("Done: 2 added, 0 removed, 1 notified")
        added = page.locator("#panel-jsap tr.added td")
        expect(added).to_have_text(["kitchen", "21.5", '"warm" } ; DROP ALL #'])
    query.get_by_role("switch", name="Live").uncheck()
    query.get_by_role("button", name="Run").click()
    expect(query.locator(".query-status")).to_contain_text("ms")
    expect(results.locator(".size")).to_contain_text("1 row")


def test_invalid_profile_or_value_shows_an_error(page):
    open_profile(page, "{")
    expect(page.locator("#profile-status.error")).to_contain_text("home.jsap is not JSON")
    open_profile(page, json.dumps({"queries": {"Q": {"sparql": 7}}}))
    expect(page.locator("#profile-status.error")).to_contain_text("queries.Q.sparql")
    open_profile(page, json.dumps(PROFILE))
    query = page.get_by_role("form", name="Query OF")
    query.get_by_label("room", exact=True).fill("no IRI> ?x")
    query.get_by_role("button", name="Run").click()
    expect(query.locator("output.error")).to_contain_text("is not an IRI")
    date_profile = json.loads(json.dumps(PROFILE).replace("xsd:decimal", "xsd:dateTime"))
    open_profile(page, json.dumps(date_profile), "dates.jsap")
    expect(page.locator("#profile-status")).to_contain_text("dates.jsap")
    update = page.get_by_role("form", name="Update SET")
    update.get_by_label("value").fill("yesterday")
    update.get_by_role("button", name="Send").click()
    expect(update.locator("output.error")).to_contain_text("xsd:dateTime")


def test_query_form_accepts_several_values_for_a_variable(page):
    profile = json.loads(json.dumps(PROFILE))
    profile["queries"]["OF"]["forcedBindings"]["room"]["value"] = ["ex:one", "ex:two"]
    open_profile(page, json.dumps(profile))
    update = page.get_by_role("form", name="Update SET")
    expect(update.get_by_role("button", name="add a value")).to_have_count(0)
    for room in ("one", "two", "three"):
        update.get_by_label("room").fill(f"ex:{room}")
        update.get_by_role("button", name="Send").click()
        expect(update.locator("output")).to_contain_text("Done")
        update.locator("output").evaluate("node => { node.textContent = '' }")
    query = page.get_by_role("form", name="Query OF")
    status = page.get_by_role("region", name="Query OF", exact=True).locator(".size")
    expect(query.get_by_role("textbox")).to_have_count(2)
    query.get_by_role("button", name="Run").click()
    expect(status).to_contain_text("2 rows")
    query.get_by_role("button", name="room: add a value").click()
    page.keyboard.type("ex:three")
    query.get_by_role("button", name="Run").click()
    expect(status).to_contain_text("3 rows")
    query.get_by_role("button", name="room: remove this value").first.click()
    query.get_by_role("button", name="Run").click()
    expect(status).to_contain_text("2 rows")


def test_each_query_form_has_its_own_results_and_entered_values_survive_a_reload(page):
    profile = json.loads(json.dumps(PROFILE))
    profile["queries"]["ALL"] = {"sparql": "SELECT ?room ?value { ?room ex:temp ?value }"}
    open_profile(page, json.dumps(profile))
    page.get_by_role("form", name="Query OF").get_by_label("room", exact=True).fill("ex:hall")
    for name in ("OF", "ALL"):
        page.get_by_role("form", name=f"Query {name}").get_by_role("switch", name="Live").check()
    select_tab(page, "Update")  # live results resume when the user comes back
    select_tab(page, "JSAP")
    update = page.get_by_role("form", name="Update SET")
    update.get_by_label("room").fill("ex:hall")
    update.get_by_label("value").fill("17.5")
    update.get_by_role("button", name="Send").click()
    for name in ("OF", "ALL"):
        expect(page.get_by_role("region", name=f"Query {name}", exact=True)).to_contain_text("17.5")
    page.reload()
    expect(update.get_by_label("value")).to_have_value("17.5")
    profile["updates"]["SET"]["forcedBindings"]["value"]["value"] = "3"
    open_profile(page, json.dumps(profile))
    expect(update.get_by_label("value")).to_have_value("3")


def test_forms_ask_before_removing_data_unless_they_replace_one_value(page, empty_broker):
    post_update(empty_broker, "PREFIX ex: <http://example.org/> INSERT DATA { ex:kitchen ex:temperature 1, 2 }")
    click_button(page, "Try an example")
    form = page.get_by_role("form", name="Update SET_TEMPERATURE")
    click_button(form, "Send")
    click_button(page.get_by_role("dialog", name="Replace 2 triples?"), "Replace")
    expect(form.locator("output")).to_contain_text("1 added, 2 removed")
    form.get_by_label("value").fill("22")
    click_button(form, "Send")
    expect(form.locator("output")).to_contain_text("1 added, 1 removed")
    form = page.get_by_role("form", name="Update REMOVE_TEMPERATURE")
    click_button(form, "Send")
    click_button(page.get_by_role("dialog", name="Remove 1 triple?"), "Cancel")
    expect(form.locator("output")).to_contain_text("Canceled")


def test_missing_include_is_reported_and_can_be_added(page):
    open_profile(page, json.dumps({"include": ["../common/base.jsap"]}))
    expect(page.locator("#profile-status.error")).to_contain_text("../common/base.jsap")
    choose_file(page, "jsap-includes", "base.jsap", json.dumps(PROFILE))
    expect(page.locator("#profile-status")).to_have_text("home.jsap: 1 update, 1 query")
    page.reload()
    expect(page.get_by_role("form", name="Update SET")).to_be_visible()


def test_form_follows_a_changed_default_in_an_included_file(page):
    def open_with_default(value):
        base = json.dumps(PROFILE).replace("21.5", value)
        texts = {"home.jsap": json.dumps({"include": ["base.jsap"]}), "base.jsap": base}
        files = [{"name": name, "mimeType": "", "buffer": text.encode()} for name, text in texts.items()]
        page.locator("#jsap-file").set_input_files(files)
        expect(form.get_by_label("value")).to_have_value(value)

    form = page.get_by_role("form", name="Update SET")
    open_with_default("1.5")
    form.get_by_label("note").fill("typed")
    page.reload()
    expect(form.get_by_label("note")).to_have_value("typed")
    open_with_default("2.5")


@pytest.mark.parametrize(("name", "room"), [("OF", ""), ("OF", "no IRI>"), ("BROKEN", "ex:hall")])
def test_live_switch_is_off_without_a_subscription(page, name, room):
    broken = PROFILE["queries"]["OF"] | {"sparql": "SELECT * { ?room ?p ?o FILTER(<urn:unknown>(?o) }"}
    open_profile(page, json.dumps(PROFILE | {"queries": PROFILE["queries"] | {"BROKEN": broken}}))
    query = page.get_by_role("form", name=f"Query {name}")
    query.get_by_label("room", exact=True).fill(room)
    query.get_by_role("switch", name="Live").click()
    expect(query.get_by_role("switch", name="Live")).not_to_be_checked()


@pytest.mark.parametrize("room", ["", "no IRI>"])
def test_invalid_value_ends_the_subscription_with_the_earlier_value(page, room):
    open_profile(page, json.dumps(PROFILE))
    query = page.get_by_role("form", name="Query OF")
    query.get_by_label("room", exact=True).fill("ex:hall")
    query.get_by_role("switch", name="Live").check()
    expect(query.locator(".query-status")).to_have_text("Live")
    query.get_by_label("room", exact=True).fill(room)
    click_button(query, "Run")
    expect(query.locator(".query-status")).to_have_text("Stopped")
    expect(query.get_by_role("switch", name="Live")).not_to_be_checked()


def test_update_form_sends_an_empty_text_on_request_and_a_longer_list(page, empty_broker, axe):
    post_update(empty_broker, "INSERT DATA { <urn:a> <urn:p> 1 . <urn:b> <urn:p> 1 . <urn:c> <urn:p> 1 }")
    update = {
        "sparql": "INSERT { ?s <urn:note> ?note } WHERE { ?s <urn:p> 1 FILTER(?s IN (?rooms)) }",
        "forcedBindings": {"note": {"type": "literal"}, "rooms": {"type": "uri", "value": ["urn:a"]}},
    }
    open_profile(page, json.dumps({"updates": {"NOTE": update}}))
    form = page.get_by_role("form", name="Update NOTE")
    click_button(form, "rooms: add a value")
    page.keyboard.type("urn:b")
    expect(form.locator("input:invalid")).to_have_count(1)
    form.get_by_role("switch", name="May be empty").check()
    click_button(form, "Send")
    expect(form.locator("output")).to_contain_text("Done")
    audit_on_desktop_and_phone(page, axe, "jsap-list")
    assert select_values(empty_broker, "SELECT ?s { ?s <urn:note> '' } ORDER BY ?s") == [["urn:a"], ["urn:b"]]
