"""Update: what was changed is told, what was wrong too, and nothing is sent twice."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect
from support.pages import opened, until_handled, update

pytestmark = pytest.mark.slow


def test_an_update_is_sent_and_can_be_sent_again(browser, broker):
    """The list of what was sent brings it back into the editor; one that changes nothing is told apart."""
    with opened(browser, broker.http, "update", expected=("Failed to load resource",)) as page:
        update(page, "INSERT DATA { <urn:one> <urn:p> 1 }")
        expect(page.locator("#updated")).to_have_text("Done: 1 added, 0 removed, 0 notified")
        update(page, "DELETE DATA { <urn:oen> <urn:p> 1 }")
        expect(page.locator("#updated.bad")).to_contain_text("Nothing changed")
        update(page, "INSERT DATA { <urn:a> <urn:b> 1 <urn:c> <urn:d> 2 }")
        expect(page.locator("#updated.bad")).to_contain_text("a dot is missing between 1 and <urn:c>")
        expect(page.locator("#update .cm-wrong")).to_have_text("<urn:c>")
        page.get_by_role("button", name="Edit again").last.click()
        expect(page.locator("#update .cm-content")).to_have_text("INSERT DATA { <urn:one> <urn:p> 1 }")
        assert page.locator("#panel-update .log li").count() == 2


def test_an_update_that_takes_long_is_sent_once(browser, broker):
    """However often the button and the keys are pressed; that it is on its way is shown."""
    sent = []
    with opened(browser, broker.http, "update") as page:
        page.route("**/update*", lambda route: sent.append(route))  # noqa: PLW0108 - a built-in is refused
        update(page, "INSERT { <urn:slow> <urn:id> ?id } WHERE { BIND(UUID() AS ?id) }")
        button = page.get_by_role("button", name="Send", exact=True)
        expect(page.locator("#updated")).to_have_text("sending \u2026")
        button.click(force=True)
        page.locator("#update .cm-content").press("Control+Enter")
        until_handled(page, lambda: sent)
        sent[0].continue_()
        expect(page.locator("#updated")).to_have_text("Done: 1 added, 0 removed, 0 notified")
        assert len(sent) == 1
        button.click()
        until_handled(page, lambda: len(sent) == 2)
