"""The web interface behind nginx, under a path prefix."""

from __future__ import annotations

import httpx
import pytest
from browser.actions import result_cells, select_tab, subscribe
from foreign.test_proxies import ProxiedBroker
from playwright.sync_api import expect
from support.mounted import mounted_broker
from support.pages import open_page

pytestmark = pytest.mark.interop


def test_page_shows_live_results_and_stream_events_behind_a_proxy_with_a_path_prefix(browser, tmp_path):
    site = ProxiedBroker("nginx", tmp_path, "/triplewire")
    try:
        with open_page(browser, site.url, "query") as page:
            subscribe(page, "SELECT ?o { <urn:a> <urn:p> ?o }")
            site.publish(1)
            expect(result_cells(page).first).to_have_text("e1")
            select_tab(page, "Streams")
            page.get_by_role("button", name="Subscribe to events").click()
            expect(page.locator("#stream-state")).to_have_text("subscribed to events")
            site.publish(2)
            expect(page.locator("#panel-streams .grid tbody tr:not(.gap)").first).to_contain_text("text/plain")
    finally:
        site.close()


@pytest.mark.slow
def test_page_of_a_mounted_broker_shows_live_results(browser, tmp_path):
    with mounted_broker(tmp_path) as url, open_page(browser, url, "query") as page:
        subscribe(page, "SELECT ?o { <urn:a> <urn:p> ?o }")
        httpx.post(f"{url}/update", data={"update": "INSERT DATA { <urn:a> <urn:p> 7 }"})
        expect(result_cells(page).first).to_have_text("7")
