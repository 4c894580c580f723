"""Tabs of a browser with the broker's page, which load nothing from elsewhere and complain of nothing."""

from __future__ import annotations

from contextlib import contextmanager

from playwright.sync_api import expect

SHEET = ".sheet:not([hidden])"  # the query that is shown, with its answer


@contextmanager
def opened(browser, url, tab="", *, expected=(), **settings):
    """A tab of its own at `url`; what is wrong in it but the `expected` fails when it is closed."""
    context = browser.new_context(**settings)
    page = context.new_page()
    problems = []
    host = url.rpartition(":")[0].partition("//")[2]
    page.on("pageerror", lambda error: problems.append(str(error)))
    page.on("console", lambda said: said.type == "error" and problems.append(said.text))
    page.on(
        "request",
        lambda asked: host in asked.url or asked.url.startswith("blob:") or problems.append(asked.url),
    )
    page.goto(f"{url}/#{tab}")
    try:
        yield page
    finally:
        context.close()
    wrong = [one for one in problems if not one.startswith(tuple(expected))]
    assert not wrong


def write(page, place, text):
    """Put `text` into the editor `place`, as by typing over what is there."""
    page.locator(f"{place} .cm-content").click()
    page.keyboard.press("Control+A")
    page.keyboard.insert_text(text)


def ask(page, text, button="Ask"):
    """Write a query into the sheet that is shown, and ask it once."""
    show(page, "Query")
    write(page, SHEET, text)
    page.locator(SHEET).get_by_role("button", name=button, exact=True).click()


def follow(page, text):
    """Have a query's answer kept current."""
    ask(page, text, "Follow")
    expect(said(page)).to_have_text("following")


def said(page):
    """What stands beside the buttons."""
    return page.locator(f"{SHEET} output.said")


def cells(page):
    """All cells of the answer that are in the document."""
    return page.locator(f"{SHEET} .grid tbody tr:not(.gap) td")


def show(page, tab):
    """Choose a tab."""
    page.get_by_role("tab", name=tab, exact=True).click()


def update(page, text):
    """Send an update by the page."""
    show(page, "Update")
    write(page, "#update", text)
    page.get_by_role("button", name="Send", exact=True).click()
