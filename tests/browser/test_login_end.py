"""Nothing that a login has shown outlasts it in the page, and a login that continues is not disturbed."""

from __future__ import annotations

import json

import pytest
from browser.actions import (
    accept_invitation,
    choose_file,
    click_button,
    query_status,
    result_cells,
    run_query,
    select_tab,
)
from browser.audit import find_violations, save_screenshots
from browser.dashboards import build_storing_update, table_rows, titles
from playwright.sync_api import expect
from support.pages import open_page
from support.secured import PERMISSIONS, SecuredBroker

pytestmark = pytest.mark.slow
SECRET = "confidential"  # in a value, a label and an IRI of a graph that the client `some` may not read
DATA = f"""INSERT DATA {{
    GRAPH <http://localhost/hidden> {{ <urn:{SECRET}> <urn:salary> '{SECRET} value' .
        <urn:ann> <http://www.w3.org/2000/01/rdf-schema#label> '{SECRET} label' }}
    GRAPH <http://localhost/g> {{ <urn:ann> <urn:room> 7 }} }}"""
SALARIES = "SELECT ?o { GRAPH ?g { ?s <urn:salary> ?o } }"
ROOMS = "SELECT ?s { GRAPH ?g { ?s <urn:room> ?o } }"
READ_STORAGE = "JSON.stringify([{ ...localStorage }, { ...sessionStorage }])"


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    permissions = PERMISSIONS + '[groups.viewer]\nread = ["*"]\n'
    with SecuredBroker(tmp_path_factory.mktemp("secured"), permissions=permissions) as broker:
        broker.update(DATA).raise_for_status()
        dashboard = {"title": "Pay", "tiles": [{"title": "Salaries", "sparql": SALARIES}]}
        broker.update(build_storing_update("pay", dashboard)).raise_for_status()
        yield broker


@pytest.fixture
def page(browser, secured):
    with open_page(browser, secured.running.https, expected=("Failed to load",), ignore_https_errors=True) as opened:
        yield opened


def log_in(page, secured, identity):
    page.get_by_label("Client ID").fill(identity)
    page.get_by_label("Secret", exact=True).fill(secured.secret(identity))
    click_button(page, "Log in")
    expect(page.locator("#user")).to_contain_text(identity)


def paste_token(page, token):
    page.get_by_label("Token", exact=True).fill(token)
    click_button(page, "Use token")


def show_salaries(page):
    run_query(page, SALARIES)
    expect(result_cells(page)).to_have_text([f"{SECRET} value"])


def assert_no_secret(page):
    assert SECRET not in page.content() + page.url
    assert page.get_by_text(SECRET).count() == 0  # this also searches the shadow trees of the editors


def expect_login_form_without_secret(page):
    expect(page.get_by_label("Client ID")).to_be_visible()
    assert_no_secret(page)


def test_logout_removes_results_and_labels_from_all_windows(page, secured):
    log_in(page, secured, "all")
    run_query(page, ROOMS)
    expect(result_cells(page)).to_have_text([f"{SECRET} label"])
    other_window = page.context.new_page()
    other_window.goto(secured.running.https)
    show_salaries(other_window)
    click_button(page, "Log out")
    expect_login_form_without_secret(page)
    expect_login_form_without_secret(other_window)
    assert SECRET not in page.evaluate(READ_STORAGE)
    log_in(page, secured, "some")
    run_query(page, ROOMS)
    expect(result_cells(page)).to_have_text(["ann"])
    expect(other_window.locator("#user")).to_contain_text("some")


def test_logout_without_a_connection_shows_a_note_until_the_broker_is_back(page, secured, axe):
    log_in(page, secured, "all")
    show_salaries(page)
    page.context.set_offline(True)
    click_button(page, "Log out")
    expect(page.get_by_role("heading", name="logged out")).to_be_visible()
    assert_no_secret(page)
    assert find_violations(page, axe) == []
    save_screenshots(page, "logout-offline")
    page.context.set_offline(False)
    expect_login_form_without_secret(page)
    assert page.context.cookies() == []


def test_next_user_finds_nothing_in_the_address_or_with_the_back_button(page, secured):
    log_in(page, secured, "all")
    page.evaluate("hash => { location.hash = hash }", f"data?thing=urn:{SECRET}")
    expect(page.locator("#panel-data")).to_contain_text(SECRET)
    run_query(page, f"ASK {{ <urn:{SECRET}> ?p ?o }}")
    expect(result_cells(page)).to_have_text(["false"])
    select_tab(page, "Dashboards")
    select_tab(page, "Query")
    click_button(page, "Log out")
    expect_login_form_without_secret(page)
    page.go_back()
    page.go_back()
    expect_login_form_without_secret(page)
    log_in(page, secured, "some")
    for _ in range(2):  # the query, and then the resource
        page.go_back()
        expect(page.locator("#user")).to_contain_text("some")
        assert_no_secret(page)


def test_saved_work_is_only_its_users_and_can_be_deleted(page, secured, axe):
    log_in(page, secured, "all")
    select_tab(page, "Dashboards")
    dashboard = {"title": SECRET, "tiles": [{"title": SECRET, "sparql": ROOMS}]}
    choose_file(page, "dashboard-file", "a.json", json.dumps(dashboard))
    expect(titles(page)).to_have_text([SECRET])
    run_query(page, f"ASK {{ <urn:{SECRET}> ?p ?o }}")
    click_button(page, "Log out")
    log_in(page, secured, "some")
    select_tab(page, "Dashboards")
    select_tab(page, "Query")
    assert_no_secret(page)

    select_tab(page, "Login")  # a change of user without a logout
    log_in(page, secured, "all")
    select_tab(page, "Query")
    expect(page.locator("#panel-query")).to_contain_text(SECRET)
    select_tab(page, "Dashboards")
    expect(titles(page)).to_have_text([SECRET])
    click_button(page, "Log out")
    expect(page.get_by_role("button", name="Delete them")).to_be_visible()
    save_screenshots(page, "logged-out")
    assert find_violations(page, axe) == []
    click_button(page, "Delete them")
    click_button(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_role("button", name="Delete them")).to_be_hidden()
    assert SECRET not in page.evaluate(READ_STORAGE)


def test_first_user_takes_over_what_the_browser_saved_without_a_user(page, secured):
    dashboard = json.dumps({"title": "Old", "tiles": [{"title": "Rooms", "sparql": ROOMS}]})
    page.evaluate("text => localStorage.setItem('triplewire-dashboard-old', text)", dashboard)
    log_in(page, secured, "all")
    select_tab(page, "Dashboards")
    expect(titles(page)).to_have_text(["Rooms"])


def test_revocation_clears_a_page_that_sends_no_requests(page, secured):
    accept_invitation(page, secured.invite("leaver"))
    show_salaries(page)
    secured.http.delete("/oauth/clients/leaver", headers=secured.headers("admin")).raise_for_status()
    expect_login_form_without_secret(page)


def test_end_of_a_pasted_token_clears_the_page_and_its_user_returns_to_the_dashboard(page, secured):
    token = secured.token("all")
    paste_token(page, token)
    expect(page.locator("#user")).to_be_visible()
    page.goto(f"{secured.running.https}/#dashboards?stored=pay")
    expect(table_rows(page, "Salaries")).to_have_text([f"{SECRET} value"])
    secured.http.post("/oauth/revoke", data={"token": token}, auth=("all", secured.secret("all"))).raise_for_status()
    expect_login_form_without_secret(page)
    assert "pay" not in page.url
    page.reload()
    paste_token(page, secured.token("all"))
    expect(table_rows(page, "Salaries")).to_have_text([f"{SECRET} value"])


def test_token_of_another_user_does_not_take_over_the_page(page, secured):
    log_in(page, secured, "all")
    select_tab(page, "Login")
    paste_token(page, secured.token("some"))
    expect(page.locator("#login-state.error")).to_be_visible()
    expect(page.locator("#user")).to_contain_text("all")


def test_page_that_the_back_button_revives_starts_again(page, secured):
    paste_token(page, secured.token("all"))
    show_salaries(page)
    # Playwright turns the browser's cache of pages off, so send the events of that cache.
    page.evaluate("""() => ["pagehide", "pageshow"].forEach(
        type => dispatchEvent(new PageTransitionEvent(type, { persisted: true })))""")
    expect_login_form_without_secret(page)


def test_renewals_and_errors_of_a_proxy_do_not_reload_the_page(browser, tmp_path):
    with (
        SecuredBroker(tmp_path, "security.token_s=3") as secured,
        open_page(browser, secured.running.https, expected=("Failed to load",), ignore_https_errors=True) as page,
    ):
        log_in(page, secured, "all")
        run_query(page, "ASK {}", live=True)
        page.evaluate("window.isFirstLoad = true")
        for path in ("whoami", "oauth/session/renew"):
            page.route(f"**/{path}", lambda route: route.fulfill(status=502, body="<html>"), times=1)
        page.wait_for_event("response", lambda response: response.url.endswith("/whoami") and response.ok)
        expect(query_status(page)).to_have_text("Live")
        assert page.evaluate("window.isFirstLoad")


def test_refused_request_does_not_postpone_the_next_renewal(page, secured):
    def shorten_lifetime(route):
        response = route.fetch()
        route.fulfill(response=response, json=response.json() | {"expires_in": 2})

    log_in(page, secured, "all")
    run_query(page, "ASK {}")
    page.route("**/oauth/session/renew", shorten_lifetime)
    page.clock.install(time=0)
    page.clock.pause_at(3600)
    page.reload()
    expect(page.locator("#user")).to_contain_text("all")

    page.route("**/query*", lambda route: route.fulfill(status=401, body="refused token"))
    click_button(page, "Run")
    expect(page.locator("#panel-query")).to_contain_text("refused token")
    with page.expect_response("**/oauth/session/renew") as renewal:
        page.clock.run_for(2000)
    assert renewal.value.ok
