"""The Login tab of a broker that requires tokens."""

from __future__ import annotations

import re

import pytest
from browser.actions import (
    PANEL,
    query_status,
    result_cells,
    select_tab,
    send_update,
    subscribe,
)
from browser.audit import find_violations, save_screenshots
from browser.dashboards import build_storing_update
from playwright.sync_api import expect
from support.pages import open_page
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    """Start a broker with security enabled."""
    with SecuredBroker(tmp_path_factory.mktemp("secured")) as secured_broker:
        yield secured_broker


@pytest.fixture
def page(browser, secured):
    """Open the secured broker's page without logging in."""
    with open_page(browser, secured.running.https, expected=EXPECTED_CONSOLE_ERRORS, ignore_https_errors=True) as page:
        expect(page.locator("#health")).to_have_text("Broker online")
        yield page


def log_in(page, secured, identity):
    """Log in with a client's credentials."""
    page.get_by_label("Client ID").fill(identity)
    page.get_by_label("Secret", exact=True).fill(secured.secret(identity))
    page.get_by_role("button", name="Log in").click()
    expect(page.locator("#login-state")).to_have_text(f"Logged in as {identity}.")
    expect(page.locator("#user")).to_contain_text(f"Logged in as {identity}")


def test_all_tabs_work_after_login_and_credentials_are_not_stored(page, secured):
    urls = []
    page.on("request", lambda request: urls.append(request.url))
    log_in(page, secured, "admin")
    subscribe(page, "SELECT ?room ?value { ?room <http://example.org/temperature> ?value }")
    send_update(page, "INSERT DATA { <urn:kitchen> <http://example.org/temperature> 21.5 }")
    expect(page.locator("#update-status")).to_contain_text("1 notified")
    select_tab(page, "Query")
    expect(page.locator(f"{PANEL} .grid")).to_contain_text("21.5")
    select_tab(page, "Operations")
    expect(page.locator("#units")).to_contain_text("temperature")
    select_tab(page, "Streams")
    page.get_by_role("button", name="Subscribe to events").click()
    expect(page.locator("#stream-state")).to_have_text("subscribed to events")
    assert any(url.endswith("/events/stream?gap-event=1") for url in urls)
    assert not any("eyJ" in url or "access_token" in url for url in urls)
    assert page.evaluate("document.cookie") == ""
    page_data = (
        page.content()
        + page.evaluate("[localStorage, sessionStorage].map(Object.entries).join()")
        + page.evaluate("[...document.querySelectorAll('input')].map(node => node.value).join()")
    )
    assert secured.secret("admin") not in page_data
    assert re.search(r"eyJ[\w-]+\.", page_data) is None
    page.get_by_role("button", name="Log out").click()
    expect(page.locator("#login-state")).to_have_text("Logged out.")
    expect(page.get_by_role("navigation")).to_be_hidden()


def test_link_opened_without_a_token_shows_the_login_and_then_runs_its_query(browser, secured):
    link = "query?sparql=SELECT+%2A+%7B+%3Fs+%3Curn%3Aled%3E+%3Fo+%7D&live=1"
    assert secured.update("INSERT DATA { <urn:a> <urn:led> 7 }").status_code == 200
    url = secured.running.https
    with open_page(browser, url, link, expected=EXPECTED_CONSOLE_ERRORS, ignore_https_errors=True) as page:
        expect(page.locator("#panel-login")).to_be_visible()
        page.get_by_label("Client ID").fill("all")
        page.get_by_label("Secret", exact=True).fill(secured.secret("all"))
        page.get_by_role("button", name="Log in").click()
        expect(query_status(page)).to_have_text("Live")
        expect(result_cells(page)).to_have_text(["a", "7"])
        expect(page.locator("#tab-operations")).to_be_hidden()


def test_dashboard_becomes_live_after_the_login(page, secured):
    assert secured.update("INSERT DATA { <urn:a> <urn:tile> 8 }").status_code == 200
    tiles = [{"sparql": "SELECT ?o { ?s <urn:tile> ?o }"}, {"sparql": "ASK { ?s <urn:tile> 8 }"}]
    assert secured.update(build_storing_update("home", {"title": "Home", "tiles": tiles})).status_code == 200
    page.goto(f"{secured.running.https}/#dashboards?stored=home")
    page.get_by_label("Token", exact=True).fill(secured.token("all"))
    page.get_by_role("button", name="Use token").click()
    expect(page.locator(".tile[data-state=live] tbody")).to_have_text(["8", "true"])


def test_login_forms_are_accessible_and_reject_bad_input_but_accept_a_token(page, secured, axe):
    expect(page.locator("#panel-login")).to_be_visible()
    save_screenshots(page, "login", full_page=True)
    assert find_violations(page, axe) == []

    page.get_by_label("Client ID").fill("admin")
    page.get_by_label("Secret", exact=True).fill("wrong")
    page.get_by_role("button", name="Log in").click()
    expect(page.locator("#login-state.error")).not_to_be_empty()
    expect(page.get_by_label("Secret", exact=True)).to_have_value("")

    page.get_by_label("Token", exact=True).fill("no token \u2026")
    page.get_by_role("button", name="Use token").click()
    expect(page.locator("#login-state.error")).to_contain_text("not a bearer token")
    page.get_by_label("Token", exact=True).fill("made-up")
    page.get_by_role("button", name="Use token").click()
    expect(page.locator("#login-state.error")).not_to_contain_text("not a bearer token")
    page.get_by_label("Token", exact=True).fill(secured.token("reader"))
    page.get_by_role("button", name="Use token").click()
    expect(page.locator("#login-state")).to_have_text("Logged in as reader.")
    expect(page.get_by_label("Token", exact=True)).to_have_value("")
    expect(page.locator("#tabs").get_by_role("tab")).to_have_text(["Data", "Query", "Dashboards", "Login"])


def test_login_survives_a_reload_until_any_window_logs_out(page, secured):
    log_in(page, secured, "all")
    page.reload()
    expect(page.locator("#user")).to_contain_text("Logged in as all")
    [cookie] = page.context.cookies()
    assert (cookie["httpOnly"], cookie["secure"], cookie["sameSite"]) == (True, True, "Strict")
    assert cookie["name"].startswith("__Host-")
    other_window = page.context.new_page()
    other_window.goto(secured.running.https)
    with other_window.expect_response("**/oauth/session/end"):
        other_window.get_by_role("button", name="Log out").click()
    expect(page.locator("#login-state")).to_have_text("Logged out.")
    page.context.add_cookies([cookie])  # a copy of the cookie is worthless
    page.goto("about:blank")
    page.goto(secured.running.https)
    expect(page.locator("#panel-login")).to_be_visible()
    expect(page.locator("#user")).to_be_hidden()


def test_logout_without_a_connection_is_completed_at_the_next_load(page, secured):
    log_in(page, secured, "all")
    page.route("**/oauth/session/end", lambda route: route.abort())
    # The page reloads itself after the logout, which would interrupt the next navigation.
    with page.expect_event("load"), page.expect_event("requestfailed", lambda request: request.url.endswith("/end")):
        page.get_by_role("button", name="Log out").click()
    page.goto("about:blank")
    page.unroute("**/oauth/session/end")
    page.goto(secured.running.https)
    expect(page.locator("#panel-login")).to_be_visible()
    assert page.context.cookies() == []


def test_subscription_outlives_its_tokens_and_a_failure_to_renew_them(browser, tmp_path):
    with (
        SecuredBroker(tmp_path, "security.token_s=3", "security.renew_s=600") as secured,
        open_page(browser, secured.running.https, expected=EXPECTED_CONSOLE_ERRORS, ignore_https_errors=True) as page,
    ):
        log_in(page, secured, "all")
        subscribe(page, "SELECT ?o { <urn:lapse> <urn:p> ?o }")
        for _ in range(2):
            page.wait_for_event("response", lambda response: response.url.endswith("/renew"))
        assert secured.update("INSERT DATA { <urn:lapse> <urn:p> 'renewed' }").status_code == 200
        expect(page.locator(f"{PANEL} .grid")).to_contain_text("renewed")
        page.route("**/oauth/session/renew", lambda route: route.abort())
        expect(query_status(page)).not_to_have_text("Live")
        assert secured.update("INSERT DATA { <urn:lapse> <urn:p> 'missed' }").status_code == 200
        page.unroute("**/oauth/session/renew")
        expect(page.locator(f"{PANEL} .grid")).to_contain_text("missed")
        expect(query_status(page)).to_have_text("Live")
