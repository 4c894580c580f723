"""A row's button runs only what the viewer has seen or approved."""

from __future__ import annotations

import json
from urllib.parse import urlencode

import pytest
from browser.actions import choose_file, click_button, post_update
from browser.audit import find_violations, save_screenshots
from browser.dashboards import build_storing_update, select_values, table_rows
from playwright.sync_api import expect

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)
UPDATE = "INSERT { GRAPH ?plan { ?room <urn:mode> ?mode ; <urn:for> ?_range } } WHERE {}"
PLAN = {"name": "plan", "sparql": "SELECT ?g ?name { ?g <urn:plan> ?name }"}
MODE = {"name": "mode", "sparql": 'SELECT ?m ?name { VALUES (?m ?name) { ("eco" "Eco") } }'}
ROOMS = {"title": "Rooms", "sparql": "SELECT ?room ?floor { ?room <urn:on> ?floor } ORDER BY ?room"}
SMALL_UPDATE = "INSERT { GRAPH ?plan { ?room <urn:mode> ?mode ; <urn:at> ?now } } WHERE { BIND(NOW() AS ?now) }"
WRITTEN = "SELECT ?g ?room ?mode { GRAPH ?g { ?room <urn:mode> ?mode } } ORDER BY ?room"


@pytest.fixture
def page(shared_page, empty_broker):
    """Return the shared page without approvals or dialogs, for a dataset with two rooms."""
    data = "<urn:attic> <urn:on> 2 . <urn:hall> <urn:on> 1 . <urn:g:setpoints> <urn:plan> 'Setpoints'"
    post_update(empty_broker, f"INSERT DATA {{ {data} }}")
    shared_page.evaluate("localStorage.clear()")
    shared_page.goto(f"{empty_broker.http}/#dashboards?list")
    return shared_page


@pytest.fixture
def show(page, broker):
    """Return a function that stores a table with a button, and opens it again."""

    def store_and_open(update=UPDATE, *, variables=(PLAN, MODE), link=(), **members):
        rooms = ROOMS | {"action": {"title": "Set", "update": update}, **members}
        dashboard = {"title": "Team", "range": "PT1H", "variables": variables, "tiles": [rooms]}
        post_update(broker, build_storing_update("team", dashboard))
        page.goto("about:blank")
        page.goto(f"{broker.http}/#dashboards?{urlencode({'stored': 'team', **dict(link)})}")
        expect(table_rows(page, "Rooms")).to_have_count(2)
        expect(page.locator(".selection-bar")).not_to_contain_text("Loading")

    return store_and_open


def click_row(page, index=0):
    """Click a row's button, and return the dialog."""
    click_button(table_rows(page, "Rooms").nth(index), "Set")
    return page.get_by_role("dialog")


def approve(page):
    """Confirm the update of the first row, and any later ones if the dialog offers that."""
    dialog = click_row(page)
    expect(dialog).to_be_visible()
    for checkbox in dialog.get_by_role("checkbox").all():
        checkbox.check()
    click_button(dialog, "Run update")
    expect(page.locator("#toast")).to_contain_text("done")


def test_only_an_explicit_approval_covers_other_rows(page, show, broker):
    show()
    click_button(click_row(page), "Run update")
    expect(page.locator("#toast")).to_contain_text("done")
    expect(click_row(page, 1)).to_contain_text("<urn:hall>")
    page.get_by_label("Do not ask again").check()
    click_button(page, "Cancel")
    show("INSERT { GRAPH ?plan { ?room <urn:mode> ?mode . [] <urn:at> ?_range } } WHERE {}")
    approve(page)
    page.reload()
    expect(page.locator(".selection-bar")).to_contain_text("Setpoints")
    expect(page.locator(".selection-bar")).to_contain_text("Eco")
    click_row(page, 1)
    expect(page.locator("#toast")).to_contain_text("done")
    assert select_values(broker, WRITTEN) == [["urn:g:setpoints", room, "eco"] for room in ("urn:attic", "urn:hall")]


@pytest.mark.parametrize(
    ("data_update", "changes", "shown_text"),
    [
        ("", {"variables": [PLAN, MODE | {"sparql": MODE["sparql"].replace("eco", "open")}]}, '"open"'),
        ("DELETE WHERE { ?g <urn:plan> ?n } ; INSERT DATA { <urn:g:locks> <urn:plan> 'Setpoints' }", {}, "g:locks"),
        ("DELETE WHERE { ?g <urn:plan> ?n } ; INSERT DATA { <urn:g:setpoints> <urn:plan> 'Test' }", {}, "g:setpoints"),
        ("", {"link": {"var.plan": "<urn:g:locks>"}}, "g:locks"),
        ("", {"link": {"range": "P7D"}}, "P7D"),
        ("", {"options": {"hiddenColumns": "room"}}, "urn:attic"),
        ("", {"variables": [PLAN]}, "?mode"),
    ],
    ids=[
        "variable's query",
        "variable's data",
        "choice's name",
        "link",
        "time range",
        "hidden column",
        "removed variable",
    ],
)
def test_button_asks_again_after_a_change_outside_its_own_text(page, show, broker, *, data_update, changes, shown_text):
    show()
    approve(page)
    if data_update:
        post_update(broker, data_update)
    show(**changes)
    expect(click_row(page).locator("pre")).to_contain_text(shown_text)
    assert select_values(broker, WRITTEN) == [["urn:g:setpoints", "urn:attic", "eco"]]


@pytest.mark.parametrize(
    "update",
    [
        "INSERT { GRAPH ?room { <urn:a> <urn:mode> 1 } } WHERE {}",
        "INSERT { GRAPH ?g { <urn:a> <urn:mode> 1 } } WHERE { BIND(?room AS ?g) }",
        "WITH ?room INSERT { <urn:a> <urn:mode> 1 } WHERE {}",
        "INSERT { ?room <urn:mode> 1 } WHERE { FILTER('a'<'b>') } #' ?floor",
    ],
)
def test_button_always_asks_if_a_row_could_redirect_it(page, show, update):
    show(update)
    approve(page)
    expect(click_row(page, 1).locator("pre")).to_contain_text("<urn:hall>")


def test_repeated_request_is_the_one_that_the_dialog_shows(page, show, broker):
    show(variables=[PLAN, MODE | {"sparql": 'SELECT ?m { VALUES ?m { "eco" "open" } }'}])
    page.route("**/update?*", lambda route: route.abort())
    click_button(click_row(page), "Run update")
    expect(page.locator("#toast")).to_contain_text("did not confirm")
    page.unroute_all()
    page.get_by_label("mode", exact=True).select_option("open")
    expect(click_row(page).locator("pre")).to_contain_text('"eco"')
    click_button(page.get_by_role("dialog"), "Run update")
    expect(page.locator("#toast")).to_contain_text("done")
    assert select_values(broker, WRITTEN) == [["urn:g:setpoints", "urn:attic", "eco"]]


def test_dialog_shows_line_ends_and_invisible_characters(page, show, axe):
    text = "a\u202eb\u200bc\u00a0d\u2028e\U000e0041"
    show(f"INSERT {{ ?room <urn:note> '{text}', 'אב' }} WHERE {{}}\n# This never runs\r; DROP GRAPH <urn:g:locks>")
    lines = click_row(page).locator("pre").inner_text().splitlines()
    assert lines[1:] == ["# This never runs", "; DROP GRAPH <urn:g:locks>"]
    expect(page.locator("dialog mark")).to_have_text(["U+202E", "U+200B", "U+00A0", "U+2028", "U+E0041"])
    expect(page.locator("dialog pre > *").first).to_have_css("unicode-bidi", "bidi-override")
    save_screenshots(page, "button-invisible-characters")
    assert find_violations(page, axe) == []


def test_long_update_runs_only_after_all_of_it_was_in_view(page, show, broker):
    padding = "\n" * 100
    hidden_operation = "; INSERT DATA { GRAPH <urn:g> { <urn:a> <urn:mode> 1 } }"
    show(f"INSERT {{ ?room <urn:seen> 1 }} WHERE {{}} {padding}{hidden_operation}{padding}")
    dialog = click_row(page)
    click_button(dialog, "Run update")  # jumps to the end
    expect(dialog.locator("output.error")).to_be_visible()
    assert select_values(broker, WRITTEN) == []
    dialog.evaluate("""async dialog => {
        for (let top = 0; top < dialog.scrollHeight; top += dialog.clientHeight / 2) {
            dialog.scrollTop = top;
            await new Promise(resolve => requestAnimationFrame(() => requestAnimationFrame(resolve)));
        }
    }""")
    click_button(dialog, "Run update")
    expect(page.locator("#toast")).to_contain_text("done")


@pytest.mark.parametrize("comment", ["\\u000A; DROP ALL", "x" * 50_000], ids=["escape", "length"])
def test_update_that_cannot_be_checked_is_refused(page, show, comment):
    show(f"{UPDATE} # {comment}")
    expect(click_row(page)).to_have_count(0)
    expect(page.locator("#toast")).to_contain_text("not run")


def test_small_change_of_a_row_is_confirmed_in_words(page, show, broker, axe):
    show(SMALL_UPDATE, link={"var.plan": "<urn:g:setpoints>"})
    dialog = click_row(page)
    expect(dialog.get_by_role("listitem")).to_contain_text(["eco", "attic"])
    expect(dialog).not_to_contain_text("INSERT")
    assert find_violations(page, axe) == []
    click_button(dialog, "Details")
    expect(dialog.locator("pre")).to_contain_text("<urn:attic>")
    click_button(dialog, "Cancel")
    click_button(click_row(page, 1), "Confirm")
    expect(page.locator("#toast")).to_contain_text("done")
    assert select_values(broker, WRITTEN) == [["urn:g:setpoints", "urn:hall", "eco"]]


def test_small_change_is_shown_as_sparql_if_a_link_or_a_file_has_a_part_in_it(page, show):
    show(SMALL_UPDATE, link={"var.plan": "<urn:g:locks>"})
    expect(click_row(page).locator("pre")).to_contain_text("g:locks")
    click_button(page, "Cancel")
    action = {"title": "Set", "update": "INSERT DATA { ?room <urn:seen> true }"}
    choose_file(page, "dashboard-file", "rooms.json", json.dumps({"tiles": [ROOMS | {"action": action}]}))
    page.wait_for_url(lambda url: "shared=" in url)
    expect(click_row(page).locator("pre")).to_contain_text("<urn:seen>")
    page.evaluate("localStorage.clear()")  # only the link has the dashboard now
    page.reload()
    expect(click_row(page).locator("pre")).to_contain_text("<urn:seen>")


@pytest.mark.parametrize(
    ("update", "count"),
    [
        ("PREFIX : <urn:> DELETE { ?room :n ?old } INSERT { ?room :n 1 . ?room a :Seen } WHERE { ?room :n ?old }", 3),
        ("delete where { ?room rdfs:label ?any }", 1),
        ("insert { ?room <urn:at> ?now } where { bind(now() as ?now) }", 1),
        ("INSERT { ?room <urn:at> ?now } WHERE { { BIND(NOW() AS ?now) } UNION { ?s <urn:pin> $now } }", None),
        ("DELETE WHERE { ?room ?p ?o }", None),
        ("DELETE { ?other <urn:n> 1 } WHERE { ?room <urn:near> ?other }", None),
        ("INSERT DATA { ?room <urn:n> 1 . <urn:door> <urn:open> true }", None),
        ("INSERT DATA { ?room <urn:n> [ <urn:open> true ] }", None),
        ("INSERT { ?room <urn:n> 1 } WHERE { {} } ; DROP ALL", None),
        ("INSERT { ?room <urn:n> 1 } WHERE { SERVICE <urn:other> {} }", None),
        ("INSERT { ?room <urn:n> 1 } WHERE {", None),
    ],
)
def test_only_changes_of_named_properties_of_the_row_are_described(call, update, count):
    row = {"room": {"type": "uri", "value": "urn:hall"}}
    assert call("dashboards/row_changes", "it.listRowChanges(...arguments)?.length", update, row) == count
