"""The page shows the broker's warning about a mistake."""

from __future__ import annotations

import pytest
from browser.actions import post_update, query_problem, row_count, run_query, send_update, subscribe
from playwright.sync_api import expect
from support.pages import open_page

pytestmark = pytest.mark.slow

WHERE = "{ ?t <urn:owner> ?p { ?t <urn:needs> ?k FILTER(!BOUND(?p)) } }"
SPELLING = "?t <urn:owner> ?p ."


def test_warning_is_shown_once_for_a_query_a_subscription_and_an_update(browser, empty_broker):
    with open_page(browser, empty_broker.http, "query") as page:
        run_query(page, f"SELECT ?t {WHERE}")
        expect(query_problem(page)).to_contain_text(SPELLING)
        run_query(page, "ASK {}")
        expect(query_problem(page)).to_be_hidden()

        subscribe(page, f"SELECT ?t {WHERE}")
        post_update(empty_broker, "INSERT DATA { <urn:t> <urn:owner> <urn:p> ; <urn:needs> 1 }")
        expect(row_count(page)).to_contain_text("1 row")
        expect(query_problem(page)).to_contain_text(SPELLING)
        expect(page.locator("button.evaluation:visible")).to_have_text("Incremental")

        send_update(page, f"INSERT {{ ?t <urn:flagged> true }} WHERE {WHERE}")
        expect(page.locator("#update-status")).to_contain_text(SPELLING)
