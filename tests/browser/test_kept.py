"""Queries are kept, and the address is a link to what is shown, live."""

from __future__ import annotations

import re

import httpx
import pytest
from playwright.sync_api import expect
from support.pages import SHEET, ask, cells, follow, opened, said, show, write

pytestmark = pytest.mark.slow


def change(broker, text):
    """Send an update past the page."""
    httpx.post(f"{broker.http}/update", data={"update": text}, timeout=30).raise_for_status()


def sheets(page):
    """The tabs of the queries."""
    return page.get_by_role("tablist", name="Queries").get_by_role("tab")


def test_a_reload_keeps_texts_and_answers(browser, broker):
    """What is followed is followed again, what was typed since is still there."""
    change(broker, "INSERT DATA { <urn:kept> <urn:p> 1 }")
    with opened(browser, broker.http, "query") as page:
        follow(page, "SELECT ?kept { <urn:kept> <urn:p> ?kept }")
        write(page, SHEET, "# not asked yet")
        page.get_by_role("button", name="New").click()
        write(page, SHEET, "SELECT (2 AS ?second) {}")
        show(page, "Update")
        write(page, "#update", "DELETE WHERE { <urn:never> ?p ?o }")
        page.go_back()
        expect(page.locator(f"{SHEET} .cm-content")).to_have_text("SELECT (2 AS ?second) {}")
        page.go_back()
        expect(page.locator(f"{SHEET} .cm-content")).to_have_text("# not asked yet")
        page.reload()
        expect(page.locator(f"{SHEET} .cm-content")).to_have_text("# not asked yet")
        expect(said(page)).to_have_text("following")
        expect(cells(page)).to_have_text(["1"])
        change(broker, "INSERT DATA { <urn:kept> <urn:p> 2 }")
        expect(cells(page)).to_have_text(["2", "1"])
        expect(sheets(page)).to_have_text(["not asked yet", "second"])
        show(page, "Update")
        expect(page.locator("#update .cm-content")).to_have_text("DELETE WHERE { <urn:never> ?p ?o }")


def test_a_link_opens_a_live_answer_at_somebody_elses(browser, broker):
    """In a browser that has never seen the page; its own queries stay."""
    change(broker, "INSERT DATA { <urn:linked> <urn:p> 'a & b' }")
    with opened(browser, broker.http, "query") as one, opened(browser, broker.http, "query") as other:
        follow(one, "SELECT ?shared\n{ <urn:linked> <urn:p> ?shared } # + & = %")
        link = one.url
        write(other, SHEET, "# mine")
        other.goto(link)
        expect(said(other)).to_have_text("following")
        expect(cells(other)).to_have_text(['"a & b"'])
        change(broker, "INSERT DATA { <urn:linked> <urn:p> 'c' }")
        expect(cells(other)).to_have_text(['"c"', '"a & b"'])
        expect(sheets(other)).to_have_text(["mine", "shared"])
        other.goto(f"{broker.http}/#query")
        other.goto(link)
        expect(sheets(other)).to_have_count(2)
        ask(one, "ASK {}")
        expect(one).to_have_url(re.compile(r"sparql=ASK\+%7B%7D$"))
        other.goto(one.url)
        expect(cells(other)).to_have_text(["true"])


def test_a_link_is_copied_without_tls_too(browser, broker):
    """There browsers have no clipboard for pages; the button stays, and gives the link of what was asked last."""
    with opened(browser, broker.http, "query", permissions=["clipboard-read"]) as page:
        clipboard = "navigator.clipboard.readText()"
        page.evaluate("window.clipboard = navigator.clipboard")
        page.evaluate("Object.defineProperty(navigator, 'clipboard', { value: undefined })")
        for text in ("ASK {}", "ASK { ?s ?p ?o }"):
            ask(page, text)
            page.get_by_role("button", name="Copy link").click()
            expect(page.get_by_role("button", name="Copied")).to_be_visible()
            assert page.evaluate(clipboard.replace("navigator", "window")) == page.url
            expect(page.get_by_label("Link to this query")).to_have_value(page.url)
            expect(page.get_by_role("button", name="Copy link")).to_be_visible()


def test_a_link_is_copied(browser, broker):
    """As it stands in the address."""
    with opened(browser, broker.http, "query", permissions=["clipboard-read", "clipboard-write"]) as page:
        follow(page, "SELECT * { <urn:copied> ?p ?o }")
        page.get_by_role("button", name="Copy link").click()
        expect(page.get_by_role("button", name="Copied")).to_be_visible()
        assert page.evaluate("navigator.clipboard.readText()") == page.url
        assert page.url.endswith("&live=1")


def test_back_leads_through_the_page(browser, broker):
    """Tabs and queries; what is followed goes on meanwhile."""
    with opened(browser, broker.http, "query") as page:
        follow(page, "SELECT ?o { <urn:way> <urn:p> ?o }")
        show(page, "Operations")
        show(page, "Streams")
        change(broker, "INSERT DATA { <urn:way> <urn:p> 1 }")
        page.go_back()
        expect(page.locator("#panel-operations")).to_be_visible()
        page.go_back()
        expect(said(page)).to_have_text("following")
        expect(cells(page)).to_have_text(["1"])
        expect(page.locator(f"{SHEET} .log li")).to_have_count(1)
        page.go_forward()
        expect(page.locator("#panel-operations")).to_be_visible()


def test_a_closed_query_can_be_brought_back(browser, broker):
    """And stays away after a reload where it was not."""
    with opened(browser, broker.http, "query") as page:
        write(page, SHEET, "# first")
        page.get_by_role("button", name="New").click()
        write(page, SHEET, "# second")
        expect(sheets(page)).to_have_text(["first", "second"])
        page.get_by_role("button", name="Close this query").click()
        expect(sheets(page)).to_have_text(["first"])
        page.get_by_role("button", name="Bring it back").click()
        expect(page.locator(f"{SHEET} .cm-content")).to_have_text("# second")
        page.get_by_role("button", name="Close this query").click()
        page.reload()
        expect(sheets(page)).to_have_text(["first"])
        sheets(page).first.focus()
        page.keyboard.press("End")
        expect(sheets(page).last).to_be_focused()


def test_the_old_address_of_subscriptions_leads_on(browser, broker):
    """To where they are now."""
    with opened(browser, broker.http, "subscribe") as page:
        expect(page.locator("#panel-query")).to_be_visible()
