"""The page of a client that may query, but not subscribe."""

from __future__ import annotations

import signal
from urllib.parse import quote

import pytest
from browser.actions import click_button
from browser.audit import audit_on_desktop_and_phone
from browser.dashboards import build_storing_update, table_rows
from playwright.sync_api import expect
from support.pages import open_page
from support.secured import PERMISSIONS, SecuredBroker

pytestmark = pytest.mark.slow
GATEWAY = '[clients.gateway]\nscopes = ["query", "update"]\nread = ["*"]\nwrite = ["*"]\n'
HISTORY_SETTINGS = (
    "history.values.query=SELECT * { ?sensor <urn:value> ?v }",
    "history.values.key=sensor",
    "history.values.value=v",
)
DASHBOARD = {
    "title": "Hall",
    "tiles": [
        {"title": "Now", "sparql": "SELECT ?v { <urn:hall> <urn:value> ?v }"},
        {"title": "Trend", "history": {"name": "values"}},
    ],
}


@pytest.fixture
def secured(tmp_path):
    settings = (*HISTORY_SETTINGS, "security.token_s=10", f"store.data={tmp_path / 'data'}")
    with SecuredBroker(tmp_path, *settings, permissions=PERMISSIONS + GATEWAY) as broker:
        data = "INSERT DATA { <urn:hall> <urn:value> 21 . <urn:door> <urn:in> <urn:hall> }"
        broker.update(f"{data} ; {build_storing_update('hall', DASHBOARD)}").raise_for_status()
        yield broker


@pytest.fixture
def page(browser, secured):
    with open_page(browser, secured.running.https, expected=("Failed to load",), ignore_https_errors=True) as opened:
        opened.get_by_label("Client ID").fill("gateway")
        opened.get_by_label("Secret", exact=True).fill(secured.secret("gateway"))
        click_button(opened, "Log in")
        expect(opened.locator("#user")).to_contain_text("gateway")
        yield opened


def test_resource_page_repeats_its_queries(page, axe):
    page.evaluate("hash => { location.hash = hash }", f"data?thing={quote('urn:hall')}")
    properties = page.get_by_role("table", name="Properties")
    expect(properties).to_contain_text("21")
    expect(page.get_by_role("table", name="References")).to_contain_text("door")
    expect(page.locator(".resource-view > .view-header .query-status")).to_have_text("Every 30 s")
    expect(page.locator(".resource-view .notice.error:visible")).to_have_count(0)
    audit_on_desktop_and_phone(page, axe, "query-only-resource")


def test_repeated_query_runs_again_after_an_update_of_the_page(page):
    # The regular interval never ends.
    page.evaluate("""() => {
        const setRealTimeout = setTimeout;
        window.setTimeout = (action, delay) => (delay === 30_000 ? 0 : setRealTimeout(action, delay));
    }""")
    page.evaluate("hash => { location.hash = hash }", f"data?thing={quote('urn:hall')}")
    properties = page.get_by_role("table", name="Properties")
    properties.get_by_role("button", name="Edit").click()
    page.get_by_label("New value").fill("22")
    click_button(page, "Save")
    expect(properties).to_contain_text("22")


def test_dashboard_shows_its_tiles_and_is_not_called_live(page, axe):
    page.evaluate("location.hash = 'dashboards?stored=hall'")
    expect(table_rows(page, "Now")).to_have_text(["21"])
    expect(page.locator(".tile[data-state=live]")).to_have_count(2)
    expect(page.locator("#panel-dashboards .query-status")).to_have_text("Every 30 s")
    audit_on_desktop_and_phone(page, axe, "query-only-dashboard")


def test_repeated_query_becomes_a_subscription_when_the_right_is_granted(page, secured):
    page.evaluate("location.hash = 'dashboards?stored=hall'")
    interval = page.locator(".tile").get_by_text("every 30 s")
    expect(interval).to_be_visible()
    secured.permissions.write_text(PERMISSIONS + GATEWAY.replace('"update"', '"update", "subscribe"'), encoding="utf-8")
    secured.running.process.send_signal(signal.SIGHUP)
    expect(interval).to_have_count(0)  # with the next token
    expect(page.locator("#panel-dashboards .query-status")).to_have_text("Live")
