"""Saved queries, the browser's history, and links to live results."""

from __future__ import annotations

import re

import pytest
from browser.actions import (
    PANEL,
    click_button,
    post_update,
    query_status,
    result_cells,
    run_query,
    select_tab,
    set_editor_text,
    subscribe,
)
from playwright.sync_api import expect
from support.pages import open_page
from support.waiting import wait_until

pytestmark = pytest.mark.slow


def query_tabs(page):
    """Locate the sub-tabs of the Query tab."""
    return page.get_by_role("tablist", name="Queries").get_by_role("tab")


def test_reload_restores_editor_texts_and_the_subscription(page, broker):
    post_update(broker, "INSERT DATA { <urn:kept> <urn:p> 1 }")
    subscribe(page, "SELECT ?kept { <urn:kept> <urn:p> ?kept }")
    set_editor_text(page, PANEL, "# not run yet")
    page.get_by_role("button", name="New query").click()
    set_editor_text(page, PANEL, "SELECT (2 AS ?second) {}")
    select_tab(page, "Update")
    set_editor_text(page, "#update", "DELETE WHERE { <urn:never> ?p ?o }")
    page.go_back()
    expect(page.locator(f"{PANEL} .cm-content")).to_have_text("SELECT (2 AS ?second) {}")
    page.go_back()
    expect(page.locator(f"{PANEL} .cm-content")).to_have_text("# not run yet")
    page.reload()
    expect(page.locator(f"{PANEL} .cm-content")).to_have_text("# not run yet")
    expect(query_status(page)).to_have_text("Live")
    expect(result_cells(page)).to_have_text(["1"])
    post_update(broker, "INSERT DATA { <urn:kept> <urn:p> 2 }")
    expect(result_cells(page)).to_have_text(["2", "1"])
    expect(query_tabs(page)).to_have_text(["not run yet", "second"])
    select_tab(page, "Update")
    expect(page.locator("#update .cm-content")).to_have_text("DELETE WHERE { <urn:never> ?p ?o }")


def test_shared_query_link_opens_live_results_in_another_browser(page, browser, broker):
    post_update(broker, "INSERT DATA { <urn:linked> <urn:p> 'a & b' }")
    with open_page(browser, broker.http, "query") as other:
        subscribe(page, "SELECT ?shared\n{ <urn:linked> <urn:p> ?shared } # + & = %")
        link = page.url
        set_editor_text(other, PANEL, "# mine")
        other.goto(link)
        expect(query_status(other)).to_have_text("Live")
        expect(result_cells(other)).to_have_text(["a & b"])
        post_update(broker, "INSERT DATA { <urn:linked> <urn:p> 'c' }")
        expect(result_cells(other)).to_have_text(["c", "a & b"])
        expect(query_tabs(other)).to_have_text(["mine", "shared"])
        other.goto(f"{broker.http}/#query")
        other.goto(link)
        expect(query_tabs(other)).to_have_count(2)
        run_query(page, "ASK {}")
        expect(page).to_have_url(re.compile(r"sparql=ASK\+%7B%7D$"))
        other.goto(page.url)
        expect(result_cells(other)).to_have_text(["true"])


def test_copy_link_works_without_the_clipboard_api(page):
    """Browsers offer the API only on HTTPS and localhost."""
    page.context.grant_permissions(["clipboard-read"])
    page.evaluate("window.clipboard = navigator.clipboard")
    page.evaluate("Object.defineProperty(navigator, 'clipboard', { value: undefined, configurable: true })")
    for text in ("ASK {}", "ASK { ?s ?p ?o }"):
        run_query(page, text)
        page.get_by_role("button", name="Share").click()
        click_button(page.get_by_role("dialog", name="Share"), "Close")
        assert page.evaluate("window.clipboard.readText()") == page.url
    page.evaluate("delete navigator.clipboard")


def test_copy_link_copies_the_current_url(page):
    page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    subscribe(page, "SELECT * { <urn:copied> ?p ?o }")
    page.get_by_role("button", name="Share").click()
    click_button(page.get_by_role("dialog", name="Share"), "Close")
    wait_until(lambda: page.evaluate("navigator.clipboard.readText()") == page.url)
    assert page.url.endswith("&live=1")


def test_back_returns_to_the_previous_tab_with_the_subscription_running(page, broker):
    subscribe(page, "SELECT ?o { <urn:way> <urn:p> ?o }")
    select_tab(page, "Operations")
    select_tab(page, "Streams")
    post_update(broker, "INSERT DATA { <urn:way> <urn:p> 1 }")
    page.go_back()
    expect(page.locator("#panel-operations")).to_be_visible()
    page.go_back()
    expect(query_status(page)).to_have_text("Live")
    expect(result_cells(page)).to_have_text(["1"])
    click_button(page, "Recent changes")
    expect(page.locator(f"{PANEL} .log li")).to_have_count(1)
    page.go_forward()
    expect(page.locator("#panel-operations")).to_be_visible()


def test_closed_query_can_be_restored_with_undo(page):
    set_editor_text(page, PANEL, "# first")
    page.get_by_role("button", name="New query").click()
    set_editor_text(page, PANEL, "# second")
    expect(query_tabs(page)).to_have_text(["first", "second"])
    page.locator(".close-tab").last.click()
    expect(query_tabs(page)).to_have_text(["first"])
    page.get_by_role("button", name="Undo").click()
    expect(page.locator(f"{PANEL} .cm-content")).to_have_text("# second")
    query_tabs(page).last.press("Delete")
    page.reload()
    expect(query_tabs(page)).to_have_text(["first"])
    query_tabs(page).first.focus()
    page.keyboard.press("End")
    expect(query_tabs(page).last).to_be_focused()
