"""The page retries only failures that may pass, and an interrupted action changes nothing."""

from __future__ import annotations

import gzip
import json

import pytest
from browser.actions import choose_file, post_update, query_status, select_tab, send_update, subscribe
from browser.dashboards import tile, titles
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource", "Cannot read properties")
SETTINGS = """
[history.values]
query = "SELECT * { ?sensor <urn:value> ?value }"
key = "sensor"
value = "value"
"""
TILES = [
    {"title": "Past", "history": {"name": "values"}, "width": 4},
    {"title": "Now", "sparql": "SELECT * { ?sensor <urn:value> ?value }", "width": 4},
]


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    folder = tmp_path_factory.mktemp("failures")
    (folder / "broker.toml").write_text(SETTINGS, encoding="utf-8")
    running = RunningBroker.start("--config", str(folder / "broker.toml"), "--data", str(folder / "data"), memory=False)
    post_update(running, "INSERT DATA { <urn:a> <urn:value> 1 }")
    yield running
    assert running.stop() == 0


@pytest.fixture
def page(shared_page):
    """Return the shared page with a dashboard whose tiles are live."""
    select_tab(shared_page, "Update")
    shared_page.evaluate("localStorage.clear()")
    select_tab(shared_page, "Dashboards")
    choose_file(shared_page, "dashboard-file", "values.json", json.dumps({"title": "Values", "tiles": TILES}))
    expect(shared_page.locator(".editable .tile[data-state=live]")).to_have_count(2)
    yield shared_page
    shared_page.unroute_all()


@pytest.mark.parametrize(
    "respond",
    [lambda route: route.abort(), lambda route: route.fulfill(status=503), lambda route: route.fulfill(body="<html>")],
    ids=["no response", "busy", "login page"],
)
def test_history_tile_recovers_from_a_failure_of_the_network(page, respond):
    page.route("**/history/**", respond)
    expect(tile(page, "Past")).to_have_attribute("data-state", "interrupted")
    page.unroute_all()
    expect(tile(page, "Past")).to_have_attribute("data-state", "live")


def test_history_tile_stops_after_an_error_in_the_page(page):
    with page.expect_event("pageerror"):
        page.route("**/history/**", lambda route: route.fulfill(json={}))  # makes the page's code throw a TypeError
    expect(tile(page, "Past")).to_have_attribute("data-state", "failed")
    expect(tile(page, "Past").get_by_role("alert")).to_be_visible()


@pytest.mark.parametrize("handle", ["h3", ".resize-handle"])
@pytest.mark.parametrize("interruption", ["pointercancel", "Escape"])
def test_canceled_drag_changes_nothing(page, handle, interruption):
    box = tile(page, "Past").bounding_box()
    tile(page, "Past").locator(handle).hover()
    page.mouse.down()
    tile(page, "Now").hover(force=True)
    assert tile(page, "Past").bounding_box() != box
    if interruption == "Escape":
        page.keyboard.press("Escape")
    else:
        tile(page, "Past").locator(handle).dispatch_event("pointercancel")
    page.mouse.up()
    expect(titles(page)).to_have_text(["Past", "Now"])
    assert tile(page, "Past").bounding_box() == box


def test_number_of_notifications_does_not_depend_on_the_wording_of_the_response(page):
    reply = {"response": {"body": "Fertig"}, "notifications": 7, "quads": {"added": 1, "removed": 0}}
    page.route("**/update?*", lambda route: route.fulfill(json=reply))
    send_update(page, "INSERT DATA { <urn:b> <urn:value> 2 }")
    expect(page.locator("#update-status")).to_contain_text("7")


def test_broker_is_not_online_while_a_query_is_reconnecting(browser, broker):
    sockets = []
    is_blocked = False

    def pass_unless_blocked(socket):
        if is_blocked:
            socket.close()
        else:
            socket.connect_to_server()
            sockets.append(socket)

    with open_page(browser, broker.http, "query", expected=EXPECTED_CONSOLE_ERRORS) as page:
        page.route_web_socket("**/subscribe*", pass_unless_blocked)
        page.reload()
        subscribe(page, "SELECT * { ?sensor <urn:value> ?value }")
        expect(page.locator("#health")).to_have_text("Broker online")
        is_blocked = True
        sockets[-1].close()
        expect(query_status(page)).to_have_text("Reconnecting")
        with page.expect_response("**/health"):
            expect(page.locator("#health")).to_have_text("Reconnecting")
        expect(page.locator("#health")).to_have_text("Reconnecting")
        is_blocked = False
        expect(page.locator("#health")).to_have_text("Broker online")


@pytest.mark.parametrize("name", ["cut.ttl.gz", "cut.json.gz"])
def test_truncated_archive_is_called_incomplete(page, name):
    select_tab(page, "Data")
    choose_file(page, "data-file", name, gzip.compress(b"<urn:a> <urn:p> 1 ." * 50)[:-12])
    expect(page.locator("#import-status .error")).to_contain_text("incomplete")
