"""A dashboard on a wall display stays live, or returns without a click."""

from __future__ import annotations

import json
import re
import signal

import pytest
from browser.actions import click_button, post_update
from browser.dashboards import GRAPH, build_storing_update, select_values, table_rows, tile
from playwright.sync_api import expect
from support.pages import open_page, until_handled
from support.running import RunningBroker, free_port
from support.secured import SecuredBroker

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource", "WebSocket connection")
HISTORY_SETTINGS = (
    "history.values.query=SELECT * { ?sensor <urn:value> ?v }",
    "history.values.key=sensor",
    "history.values.value=v",
)
DASHBOARD = {
    "title": "Wall",
    "range": "PT1H",
    "variables": [{"name": "sensor", "sparql": "SELECT ?s { ?s <urn:value> ?v }"}],
    "tiles": [
        {"title": "Now", "sparql": "SELECT ?v { ?sensor <urn:value> ?v }"},
        {"title": "Trend", "history": {"name": "values"}},
    ],
}
ROUTE = "dashboards?stored=wall"
DAY_MS = 86_400_000


def build_update(value):
    """Build the update that sets the sensor's value, and puts it into the dashboard's title."""
    dashboard = build_storing_update("wall", DASHBOARD | {"title": f"Wall {value}"})
    return f"DELETE WHERE {{ ?s <urn:value> ?v }} ; INSERT DATA {{ <urn:hall> <urn:value> {value} }} ; {dashboard}"


def expect_live(page, value):
    """Wait until the title, the query and the history all show the highest value so far."""
    expect(page.get_by_role("heading", name=f"Wall {value}")).to_be_visible()
    expect(table_rows(page, "Now")).to_have_text([str(value)])
    expect(tile(page, "Trend").locator(".chart-plot")).to_have_attribute("aria-label", re.compile(rf" to {value}\b"))
    expect(page.locator(".tile[data-state=live]")).to_have_count(2)
    expect(page.locator(".dashboard [role=alert]:visible, .dashboard output.error:visible")).to_have_count(0)


def start_broker(folder, *arguments):
    settings = (part for setting in HISTORY_SETTINGS for part in ("--set", setting))
    return RunningBroker.start("--data", str(folder), *settings, *arguments, memory=False)


@pytest.fixture
def wall_broker(tmp_path):
    running = start_broker(tmp_path)
    post_update(running, build_update(1))
    yield running
    assert running.stop() == 0


@pytest.fixture
def display(browser, wall_broker):
    with open_page(browser, wall_broker.http, ROUTE, expected=EXPECTED_CONSOLE_ERRORS) as page:
        expect_live(page, 1)
        yield page


def describe_permissions(graphs, scopes=("query", "subscribe")):
    """Return a permissions file in which the display has these rights."""
    return f"""
        [clients.all]
        scopes = ["query", "update"]
        read = ["*"]
        write = ["*"]
        [clients.wall]
        scopes = {json.dumps(scopes)}
        read = {json.dumps(graphs)}
    """


@pytest.fixture
def secured(tmp_path):
    settings = (*HISTORY_SETTINGS, f"store.data={tmp_path / 'data'}")
    with SecuredBroker(tmp_path, *settings, permissions=describe_permissions(["default", GRAPH])) as running:
        running.update(build_update(1)).raise_for_status()
        yield running


def open_dashboard(page, secured):
    """Log in as the display, and wait until the dashboard is live."""
    page.get_by_label("Client ID").fill("wall")
    page.get_by_label("Secret", exact=True).fill(secured.secret("wall"))
    click_button(page, "Log in")
    expect(page.locator("#user")).to_be_visible()
    page.goto(f"{secured.running.https}/#{ROUTE}")
    expect_live(page, 1)


def test_display_returns_after_a_restart(browser, tmp_path):
    port = ("--http-port", str(free_port()))
    running = start_broker(tmp_path, *port)
    try:
        post_update(running, build_update(1))
        with open_page(browser, running.http, ROUTE, expected=EXPECTED_CONSOLE_ERRORS) as page:
            expect_live(page, 1)
            assert running.stop() == 0
            expect(page.locator(".tile[data-state=live]")).to_have_count(0)
            running = start_broker(tmp_path, *port)
            post_update(running, build_update(2))
            expect_live(page, 2)
    finally:
        running.stop()


def test_display_follows_reloaded_permissions(browser, secured):
    def reload_permissions(*arguments):
        secured.permissions.write_text(describe_permissions(*arguments), encoding="utf-8")
        secured.running.process.send_signal(signal.SIGHUP)

    with open_page(browser, secured.running.https, expected=EXPECTED_CONSOLE_ERRORS, ignore_https_errors=True) as page:
        open_dashboard(page, secured)
        for value, rights in enumerate([([GRAPH],), (["default", GRAPH], ["update"])], start=2):
            reload_permissions(*rights)
            expect(table_rows(page, "Now")).to_have_count(0)
            expect(tile(page, "Trend")).to_have_attribute("data-state", "failed")
            reload_permissions(["default", GRAPH, "urn:another"])
            secured.update(build_update(value)).raise_for_status()
            expect_live(page, value)


def test_display_returns_to_a_redeployed_dashboard(display, wall_broker):
    for value, reloads in ((2, False), (3, True)):
        post_update(wall_broker, f"DROP GRAPH <{GRAPH}>")
        expect(display.get_by_role("button", name="Save a copy")).to_be_visible()
        expect(table_rows(display, "Now")).to_have_count(1)
        if reloads:
            display.reload()
            expect(display.get_by_role("alert")).to_contain_text(GRAPH)
        post_update(wall_broker, build_update(value))
        expect_live(display, value)
        expect(display.get_by_role("button", name="Add tile")).to_be_visible()
        expect(display).to_have_url(f"{wall_broker.http}/#{ROUTE}")


@pytest.mark.parametrize("status", [200, 403, 404, 502, 504])
def test_display_returns_after_errors_of_a_proxy(display, wall_broker, status):
    def respond_with_error(route):
        failed_urls.append(route.request.url)
        route.fulfill(status=status, content_type="text/html", body="<html><body>Proxy error</body></html>")

    failed_urls = []
    display.route(re.compile(r"/history(/|$)(?!.*\.(js|css))"), respond_with_error)
    display.reload()
    until_handled(display, lambda: failed_urls)
    expect(tile(display, "Trend")).to_have_attribute("data-state", re.compile("failed|interrupted"))
    expect(display.locator(".dashboard")).not_to_contain_text("<html>")
    display.unroute_all()
    post_update(wall_broker, build_update(2))
    expect_live(display, 2)


@pytest.mark.parametrize("error_ms", [40 * DAY_MS, -40 * DAY_MS])
def test_display_follows_its_corrected_clock(display, wall_broker, error_ms):
    display.add_init_script(f"window.trueNow = Date.now; Date.now = () => trueNow() + {error_ms}")
    display.reload()
    expect(display.locator(".tile[data-state=live]")).to_have_count(2)
    display.route("**/history/values?*", lambda route: route.abort())
    expect(tile(display, "Trend")).to_have_attribute("data-state", "interrupted")
    display.evaluate("() => { Date.now = trueNow }")
    display.unroute_all()
    post_update(wall_broker, build_update(2))
    expect_live(display, 2)


@pytest.mark.parametrize(
    "triples", ['tw:revision "1" ; tw:definition \'{"tiles": [{}]}\'', 'tw:revision "1"', 'tw:definition "{}"']
)
def test_invalid_dashboard_can_be_deleted(display, wall_broker, triples):
    subject = "<urn:triplewire:dashboard:broken>"
    quads = f'GRAPH <{GRAPH}> {{ {subject} tw:title "Broken" ; {triples} }}'
    post_update(wall_broker, f"PREFIX tw: <urn:triplewire:> INSERT DATA {{ {quads} }}")
    click_button(display, "All dashboards")
    display.get_by_role("link", name="Broken").click()
    click_button(display, "Delete")
    click_button(display.get_by_role("dialog"), "Delete")
    expect(display.get_by_role("link", name="Wall 1")).to_be_visible()
    assert select_values(wall_broker, f"SELECT * {{ GRAPH ?g {{ {subject} ?p ?o }} }}") == []
