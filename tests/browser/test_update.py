"""The Update tab."""

from __future__ import annotations

import pytest
from browser.actions import send_update
from playwright.sync_api import expect
from support.pages import open_page, until_handled

pytestmark = pytest.mark.slow


def test_update_outcome_is_shown_and_history_restores_its_text(browser, broker):
    with open_page(browser, broker.http, "update", expected=("Failed to load resource",)) as page:
        send_update(page, "INSERT DATA { <urn:one> <urn:p> 1 }")
        expect(page.locator("#update-status")).to_have_text("Done: 1 added, 0 removed, 0 notified")
        send_update(page, "DELETE DATA { <urn:oen> <urn:p> 1 }")
        expect(page.locator("#update-status.error")).to_contain_text("Nothing changed")
        send_update(page, "INSERT DATA { <urn:a> <urn:b> 1 <urn:c> <urn:d> 2 }")
        expect(page.locator("#update-status.error")).to_contain_text("a dot is missing between 1 and <urn:c>")
        expect(page.locator("#update .cm-error")).to_have_text("<urn:c>")
        page.get_by_role("button", name="Edit again").last.click()
        expect(page.locator("#update .cm-content")).to_have_text("INSERT DATA { <urn:one> <urn:p> 1 }")
        assert page.locator("#panel-update .log li").count() == 2


def test_pressing_send_again_while_an_update_is_pending_sends_no_second_request(browser, broker):
    sent = []
    with open_page(browser, broker.http, "update") as page:
        page.route("**/update*", lambda route: sent.append(route))  # noqa: PLW0108 - Playwright rejects a built-in method as a handler
        send_update(page, "INSERT { <urn:slow> <urn:id> ?id } WHERE { BIND(UUID() AS ?id) }")
        button = page.get_by_role("button", name="Send", exact=True)
        expect(page.locator("#update-status")).to_have_text("sending \u2026")
        button.click(force=True)
        page.locator("#update .cm-content").press("Control+Enter")
        until_handled(page, lambda: sent)
        sent[0].continue_()
        expect(page.locator("#update-status")).to_have_text("Done: 1 added, 0 removed, 0 notified")
        assert len(sent) == 1
        button.click()
        until_handled(page, lambda: len(sent) == 2)
