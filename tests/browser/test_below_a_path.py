"""The page behind nginx, below a path: its files, requests, live queries and streams go there, too."""

from __future__ import annotations

import pytest
from foreign.test_proxies import Site
from playwright.sync_api import expect
from support.pages import cells, follow, opened, show

pytestmark = pytest.mark.slow


def test_all_is_found(browser, tmp_path):
    """An update, a query that is followed, and a stream."""
    site = Site("nginx", tmp_path, "/triplewire")
    try:
        with opened(browser, site.url, "query") as page:
            follow(page, "SELECT ?o { <urn:a> <urn:p> ?o }")
            site.publish(1)
            expect(cells(page).first).to_have_text('"e1"')
            show(page, "Streams")
            page.get_by_role("button", name="Follow events").click()
            expect(page.locator("#stream-state")).to_have_text("following events")
            site.publish(2)
            expect(page.locator("#panel-streams .grid tbody tr:not(.gap)").first).to_contain_text(
                "text/plain"
            )
    finally:
        site.close()
