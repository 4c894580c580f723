"""The Update tab."""

from __future__ import annotations

import pytest
from browser.actions import click_button, post_update, send_update
from playwright.sync_api import expect
from support.pages import until_handled

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Failed to load resource",)


def test_update_outcome_is_shown_and_history_restores_its_text(page):
    send_update(page, "INSERT DATA { <urn:one> <urn:p> 1 }")
    expect(page.locator("#update-status")).to_have_text("Done: 1 added, 0 removed, 0 notified")
    send_update(page, "DELETE DATA { <urn:oen> <urn:p> 1 }")
    expect(page.locator("#update-status.error")).to_contain_text("Nothing changed")
    send_update(page, "DELETE DATA { <urn:a> <urn:b> 1 <urn:c> <urn:d> 2 }")
    expect(page.locator("#update-status.error")).to_contain_text("a dot is missing between 1 and <urn:c>")
    expect(page.locator("#update .cm-error")).to_have_text("<urn:c>")
    page.get_by_role("button", name="Edit again").nth(1).click()
    expect(page.locator("#update .cm-content")).to_have_text("INSERT DATA { <urn:one> <urn:p> 1 }")


def test_pressing_send_again_while_an_update_is_pending_sends_no_second_request(page):
    sent = []
    page.route("**/update*", lambda route: sent.append(route))  # noqa: PLW0108 - Playwright rejects a built-in method as a handler
    send_update(page, "INSERT { <urn:slow> <urn:id> ?id } WHERE { BIND(UUID() AS ?id) }")
    button = page.get_by_role("button", name="Send", exact=True)
    expect(page.locator("#update-status")).to_have_text("Sending\u2026")
    button.click(force=True)
    page.locator("#update .cm-content").press("Control+Enter")
    until_handled(page, lambda: sent)
    sent[0].continue_()
    expect(page.locator("#update-status")).to_have_text("Done: 1 added, 0 removed, 0 notified")
    assert len(sent) == 1
    button.click()
    until_handled(page, lambda: len(sent) == 2)
    sent[1].continue_()
    expect(page.locator("#update-status")).to_contain_text("Done")
    page.unroute("**/update*")


def test_removal_is_previewed_and_needs_confirmation(page, empty_broker):
    post_update(empty_broker, "INSERT DATA { <urn:a> <urn:p> '<b>x</b>', 2 GRAPH <urn:g> { <urn:a> <urn:p> 3 } }")
    send_update(page, "DELETE WHERE { ?s ?p ?o }")
    expect(page.get_by_role("dialog", name="Remove 2 triples?")).to_contain_text("<b>x</b>")
    page.keyboard.press("Enter")  # Cancel has the focus
    expect(page.locator("#update-status")).to_contain_text("Canceled")
    send_update(page, "drop all")
    click_button(page.get_by_role("dialog", name="Remove 3 triples?"), "Remove")
    expect(page.locator("#update-status")).to_contain_text("3 removed")


@pytest.mark.parametrize(
    ("update", "expected"),
    [
        ("DELETE { ?s ?p ?o } WHERE { ?s ?p ?o FILTER(RAND() < 2) }", "about 1 triple"),
        ("INSERT DATA { <urn:a> a <urn:Old> } ; DELETE WHERE { ?s a <urn:Old> ; ?p ?o }", "unknown"),
        ("DELETE { ?s ?p ?o } WHERE { ?s ?p ?o FILTER(<urn:no-such-function>(?o)) }", "Counting failed"),
    ],
)
def test_uncertain_removal_is_marked_and_needs_confirmation(page, empty_broker, update, expected):
    post_update(empty_broker, "INSERT DATA { <urn:a> <urn:p> 1 }")
    send_update(page, update)
    expect(page.get_by_role("dialog")).to_contain_text(expected)
    click_button(page.get_by_role("dialog"), "Cancel")
    expect(page.locator("#update-status")).to_contain_text("Canceled")


def test_insert_without_matches_does_not_claim_that_its_triples_exist(page):
    send_update(page, "INSERT { ?s <urn:p> 1 } WHERE { ?s <urn:absent> ?o }")
    expect(page.locator("#update-status")).to_contain_text("matched nothing")
