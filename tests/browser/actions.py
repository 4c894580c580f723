"""Locators and user actions for the broker's web interface."""

from __future__ import annotations

import httpx
from playwright.sync_api import expect

PANEL = ".query-panel:not([hidden])"  # the current query with its results


def select_tab(page, title):
    """Click one of the page's main tabs."""
    page.get_by_role("tab", name=title, exact=True).click()


def set_editor_text(page, container, text):
    """Replace the text of the editor inside `container`, as if by typing."""
    page.locator(f"{container} .cm-content").click()
    page.keyboard.press("Control+A")
    page.keyboard.insert_text(text)


def run_query(page, sparql, button="Run"):
    """Enter a query into the current panel and click a button."""
    select_tab(page, "Query")
    set_editor_text(page, PANEL, sparql)
    page.locator(PANEL).get_by_role("button", name=button, exact=True).click()


def subscribe(page, sparql):
    """Subscribe to a query and wait for its initial results."""
    run_query(page, sparql, "Subscribe")
    expect(query_status(page)).to_have_text("subscribed")


def send_update(page, sparql):
    """Send an update from the Update tab."""
    select_tab(page, "Update")
    set_editor_text(page, "#update", sparql)
    page.get_by_role("button", name="Send", exact=True).click()


def post_update(broker, sparql):
    """Send an update directly to the broker, as another client would."""
    headers = {"Content-Type": "application/sparql-update"}
    httpx.post(f"{broker.http}/update", content=sparql, headers=headers, timeout=30).raise_for_status()


def query_status(page):
    """Locate the status line of the current query."""
    return page.locator(f"{PANEL} output.query-status")


def result_cells(page):
    """Locate the rendered cells of the current query's results."""
    return page.locator(f"{PANEL} .grid tbody tr:not(.gap) td")
