"""Dashboards: arranging tiles, files, links, and the shared connection."""

from __future__ import annotations

import base64
import json
import re
import zlib
from contextlib import ExitStack

import httpx
import pytest
from browser.actions import choose_file, click_button, post_update, select_tab, set_editor_text
from browser.dashboards import choose_action, tile, titles
from playwright.sync_api import expect
from support.pages import open_page, until_handled
from support.running import RunningBroker
from support.waiting import wait_until

pytestmark = pytest.mark.slow
DASHBOARD = {
    "title": "Büro <b>1</b>",
    "tiles": [
        {"title": name, "sparql": f"SELECT ?value {{ <urn:{name}> <urn:value> ?value }}", "width": 4} for name in "abc"
    ],
}
# People keep links, so this encoding must keep working.
VERSION_1_LINK = "dashboards?shared=eJyrVipLLSrOzM9TsjLUUSrJzEktVrKKrlYqLkgsKsxRslJyDPZWqK5Vqo2tBQBA7Q51"


def import_dashboard(page, content=None):
    select_tab(page, "Dashboards")
    choose_file(page, "dashboard-file", "office.json", content or json.dumps(DASHBOARD))


def export(page):
    with page.expect_download() as saved:
        choose_action(page, "Dashboard actions", "Export as a file")
    return json.loads(saved.value.path().read_bytes())


def decode_link(url):
    encoded = re.search(r"shared=([\w-]+)", url)[1]
    return json.loads(zlib.decompress(base64.urlsafe_b64decode(f"{encoded}==")))


def health(broker):
    return httpx.get(f"{broker.http}/health").json()


@pytest.fixture
def page(shared_page):
    """Return the shared page with one saved dashboard, whose tiles are live."""
    select_tab(shared_page, "Update")
    shared_page.evaluate("localStorage.clear()")
    import_dashboard(shared_page)
    expect(shared_page.locator(".editable .tile[data-state=live]")).to_have_count(3)
    return shared_page


def test_tiles_can_be_moved_and_resized_without_subscribing_again_and_survive_a_reload(page, broker):
    subscribes = health(broker)["subscribes"]
    titles(page).first.drag_to(tile(page, "c"))
    expect(titles(page)).to_have_text(["b", "c", "a"])
    choose_action(page, "Actions for c", "Move earlier")
    expect(titles(page)).to_have_text(["c", "b", "a"])
    expect(page.get_by_role("button", name="Actions for c")).to_be_focused()
    tile(page, "c").locator(".resize-handle").drag_to(tile(page, "b"), force=True)
    assert health(broker)["subscribes"] == subscribes
    # The address is updated asynchronously. A reload that overtakes that update shows the previous link's copy.
    until_handled(page, lambda: decode_link(page.url)["tiles"][0]["width"] == 6)
    page.reload()
    expect(titles(page)).to_have_text(["c", "b", "a"])
    assert [(saved["width"], saved["height"]) for saved in export(page)["tiles"]] == [(6, 2), (4, 4), (4, 4)]


def test_removed_tile_is_unsubscribed_and_can_be_restored(page, broker):
    choose_action(page, "Actions for b", "Remove")
    wait_until(lambda: health(broker)["subscriptions"] == 2)
    click_button(page, "Undo")
    expect(titles(page)).to_have_text(["a", "b", "c"])
    select_tab(page, "Update")
    wait_until(lambda: health(broker)["subscriptions"] == 0)


def test_invalid_query_in_one_tile_leaves_the_others_live(page, broker):
    click_button(page, "Add tile")
    page.get_by_label("Title").fill("d")
    set_editor_text(page, "dialog .editor:visible", "SELECT oops")
    page.keyboard.press("Control+Enter")
    expect(tile(page, "d").get_by_role("alert")).to_contain_text("oops")
    post_update(broker, "INSERT DATA { <urn:b> <urn:value> 17 }")
    expect(tile(page, "b")).to_contain_text("17")


def test_number_tile_has_the_chosen_decimals_and_warns_above_its_limit(page, empty_broker):
    post_update(empty_broker, "INSERT DATA { <urn:c> <urn:value> 20 }")
    choose_action(page, "Actions for c", "Edit")
    page.get_by_label("Show as").select_option("Number")
    page.get_by_label("Decimal places").fill("1")
    page.get_by_label("Warn above").fill("20")
    page.keyboard.press("Enter")
    expect(tile(page, "c").locator(".quantity:not(.high)")).to_have_text("20.0")
    post_update(empty_broker, "CLEAR ALL ; INSERT DATA { <urn:c> <urn:value> 20.26 }")
    expect(tile(page, "c").locator(".quantity.high")).to_have_text("20.3")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_exported_file_imports_unchanged_as_editors_save_it(page, encoding):
    exported = export(page) | {"title": "Büro <b>2</b>"}
    import_dashboard(page, json.dumps(exported, ensure_ascii=False).encode(encoding))
    expect(page.get_by_role("heading", name=exported["title"])).to_be_visible()
    assert export(page) == exported


def test_invalid_file_names_the_cause_and_keeps_the_current_dashboard(page):
    causes = {
        "{": "not JSON",
        "[]": '"tiles"',
        '{"version": 2, "tiles": []}': "version 2",
        '{"tiles": [{"sparql": "ASK {}"}, null]}': "tile 2",
        '{"tiles": [{"sparql": "ASK {}", "width": 13}]}': 'tile 1: "width"',
        '{"tiles": [{"sparql": "ASK {}", "view": "pie"}]}': 'tile 1: "view"',
        json.dumps({"tiles": DASHBOARD["tiles"] * 17}): "at most 50",
        " " * 1_100_000: "1 MB",
    }
    for content, cause in causes.items():
        import_dashboard(page, content)
        expect(page.get_by_role("alert")).to_contain_text(cause)
    expect(titles(page)).to_have_count(3)


def test_linked_dashboard_is_read_only_until_it_is_saved_and_a_truncated_link_is_reported(page, broker):
    page.goto(f"{broker.http}/#{VERSION_1_LINK[:-9]}")
    expect(page.get_by_role("alert")).to_contain_text("incomplete")
    page.goto(f"{broker.http}/#{VERSION_1_LINK}")
    expect(tile(page, "Tile 1")).to_contain_text("true")
    expect(page.locator(".resize-handle")).to_have_count(0)
    click_button(page, "Save a copy")
    page.get_by_role("dialog").get_by_label("Name").fill("Mine")
    page.keyboard.press("Enter")
    expect(page.locator(".resize-handle")).to_have_count(1)
    choose_action(page, "Dashboard actions", "Delete")
    click_button(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_role("heading", name=DASHBOARD["title"])).to_be_visible()


def test_tiles_share_one_connection_and_survive_a_restart_of_the_broker(browser):
    with ExitStack() as stack, ExitStack() as first_run:
        broker = RunningBroker.start()
        first_run.callback(broker.stop)
        expected = ("Failed to load resource", "WebSocket connection")
        page = stack.enter_context(open_page(browser, broker.http, "dashboards", expected=expected))
        post_update(broker, "INSERT DATA { <urn:a> <urn:value> 1 . <urn:b> <urn:value> 2 . <urn:c> <urn:value> 3 }")
        import_dashboard(page)
        cells = page.locator(".tile td.number:visible")
        expect(cells).to_have_text(["1", "2", "3"])
        assert health(broker)["sockets"] == 1
        first_run.close()
        expect(page.locator(".dashboard .query-status")).to_have_text("Reconnecting")
        broker = RunningBroker.start("--set", f"http.port={broker.http.rpartition(':')[2]}")
        stack.callback(broker.stop)
        post_update(broker, "INSERT DATA { <urn:a> <urn:value> 4 . <urn:c> <urn:value> 5 }")
        expect(cells).to_have_text(["4", "5"])
        expect(page.locator(".dashboard .query-status")).to_have_text("Live")
        assert health(broker)["sockets"] == 1


def test_enlarged_table_stays_live_and_counts_its_rows(page, empty_broker):
    width = tile(page, "b").bounding_box()["width"]
    choose_action(page, "Actions for b", "Enlarge")
    expect(tile(page, "a")).to_be_hidden()
    assert tile(page, "b").bounding_box()["width"] > 2 * width
    for operation, count in (
        ("INSERT DATA { <urn:b> <urn:value> 1, 2, 3 }", 3),
        ("DELETE DATA { <urn:b> <urn:value> 1 }", 2),
    ):
        post_update(empty_broker, operation)
        expect(tile(page, "b").locator(".row-count")).to_have_text(f"{count} rows")
    page.keyboard.press("Escape")
    expect(tile(page, "a")).to_be_visible()
    assert tile(page, "b").bounding_box()["width"] == width
