"""The browser's back/forward cache, which Playwright turns off by default, revives nothing of an ended login."""

from __future__ import annotations

import pytest
from browser.actions import click_button, result_cells, run_query
from playwright.sync_api import Error, expect
from support.pages import chromium
from support.secured import SecuredBroker
from support.waiting import wait_until

pytestmark = pytest.mark.slow
SECRET = "confidential"
# Record what a page shows at the moment at which it comes out of the cache.
RECORD_REVIVAL = """addEventListener("pageshow", ({ persisted }) => {
    if (persisted) sessionStorage.revivedText = document.body.checkVisibility() ? document.body.innerText : "";
})"""


def evaluate_after_navigation(page, script):
    """Evaluate a script, or return None while the page has no document. Playwright's own waits miss the cache."""
    try:
        return page.evaluate(script)
    except Error:
        return None


def go_back_after_the_end_of_a_login(browser, secured, ending):
    """Return what the page showed when it came out of the cache, or None if the browser has not cached it."""
    with browser.new_context() as context:
        context.add_init_script(RECORD_REVIVAL)
        page = context.new_page()
        url = secured.running.https
        page.goto(url)
        page.get_by_label("Client ID").fill("all")
        page.get_by_label("Secret", exact=True).fill(secured.secret("all"))
        click_button(page, "Log in")
        run_query(page, "SELECT ?salary { ?s <urn:salary> ?salary }")
        expect(result_cells(page)).to_have_text([SECRET])
        page.goto(f"{url}/health")
        if ending == "logout in another window":
            other_page = context.new_page()
            other_page.goto(url)
            click_button(other_page, "Log out")
            expect(other_page.get_by_label("Client ID")).to_be_visible()
        else:
            assert page.evaluate(
                "async () => (await fetch('/oauth/session/end', { method: 'POST', body: new URLSearchParams() })).ok"
            )
        page.evaluate("setTimeout(() => history.back())")
        wait_until(lambda: evaluate_after_navigation(page, "Boolean(document.querySelector('.entry-page'))"))
        assert SECRET not in page.content()
        return page.evaluate("sessionStorage.revivedText")


@pytest.mark.timeout(600)
def test_back_after_the_end_of_a_login_shows_the_login_form(tmp_path):
    with (
        SecuredBroker(tmp_path) as secured,
        chromium(
            "--ignore-certificate-errors",
            programs=("chromium", "chromium-browser"),  # the headless shell has no such cache
            ignore_default_args=["--disable-back-forward-cache"],
        ) as browser,
    ):
        secured.update(f"INSERT DATA {{ <urn:a> <urn:salary> '{SECRET}' }}").raise_for_status()
        # A logout's message to the other windows may make the browser drop the cached page.
        assert not go_back_after_the_end_of_a_login(browser, secured, "logout in another window")
        # The browser is free not to cache a page, and sometimes does not on a busy machine.
        revived_texts = (go_back_after_the_end_of_a_login(browser, secured, "end of the session") for _ in range(5))
        assert next((text for text in revived_texts if text is not None), None) == ""
