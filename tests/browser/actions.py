"""Locators and user actions for the broker's web interface."""

from __future__ import annotations

import httpx
from playwright.sync_api import expect

PANEL = ".query-panel:not([hidden])"  # the current query with its results


def select_tab(page, title):
    """Click one of the page's main tabs, in the bar or in its menu."""
    tab = page.locator("#tabs [role=tab]:not([hidden])", has_text=title)
    # The page rearranges the tabs in the frame after a change of its width.
    page.evaluate("() => new Promise(requestAnimationFrame)")
    if tab.evaluate("tab => tab.checkVisibility()"):
        tab.click()
    else:
        click_button(page.get_by_role("navigation"), "More")
        click_button(page.get_by_role("group", name="More"), title)


def set_editor_text(page, container, text):
    """Replace the text of the editor inside `container`, as if by typing."""
    page.locator(f"{container} .cm-content").click()
    page.keyboard.press("Control+A")
    page.keyboard.insert_text(text)


def click_button(container, name):
    """Click the button with exactly this name in a page or a part of it."""
    container.get_by_role("button", name=name, exact=True).click()


def run_query(page, sparql, *, live=False):
    """Enter a query into the current panel, set the Live switch, and run it."""
    select_tab(page, "Query")
    if page.locator(f"{PANEL} .editor").is_hidden():
        click_button(page, "Show editor")
    set_editor_text(page, PANEL, sparql)
    switch = page.locator(PANEL).get_by_role("switch", name="Live")
    if live and not switch.is_checked():
        switch.check()  # runs the query
    else:
        switch.set_checked(live)
        click_button(page.locator(PANEL), "Run")


def subscribe(page, sparql):
    """Run a live query and wait for its initial results."""
    run_query(page, sparql, live=True)
    expect(query_status(page)).to_have_text("Live")


def select_view(page, title):
    """Show the current query's results as a table, chart, map, graph or number."""
    click_button(page.locator(PANEL).get_by_role("group", name="View", exact=True), title)


def filter_rows(page, column, comparison, value):
    """Add a filter to the current query with the Filter dialog."""
    click_button(page.locator(PANEL), "Filter")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Column").select_option(column)
    dialog.get_by_label("Comparison").select_option(comparison)
    dialog.get_by_label("Value").fill(value)
    click_button(dialog, "Apply")


def pin(page, title, view):
    """Pin the current query to the last used dashboard."""
    click_button(page.locator(PANEL), "Pin")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Title").fill(title)
    dialog.get_by_label("Show as").select_option(view)
    click_button(dialog, "Pin")
    expect(dialog).to_have_count(0)


def choose_file(page, input_id, name, content):
    """Choose a file with the given text or bytes in a file input."""
    buffer = content.encode() if isinstance(content, str) else content
    page.locator(f"#{input_id}").set_input_files({"name": name, "mimeType": "", "buffer": buffer})


def notify_me(page, trigger="new-rows", above=None):
    """Turn on notifications for the current query."""
    click_button(page.locator(PANEL), "Notify me")
    if above is not None:
        page.get_by_role("dialog").get_by_label("Value", exact=True).fill(above)
    page.get_by_label("In this browser").select_option(trigger)
    click_button(page.get_by_role("dialog"), "Save")


def record_desktop_notifications(page):
    """Collect the page's desktop notifications in `window.shown`. Headless Chromium has no desktop, and denies them."""
    page.evaluate("""() => {
        window.shown = [];
        window.Notification = class {
            static permission = "default";
            static requestPermission() { this.permission = "granted"; }
            constructor(title, { body }) { shown.push(Object.assign(this, { title, body })); }
        };
    }""")


def download(page, title):
    """Download the current query's results in a format, and return the text."""
    click_button(page.locator(f"{PANEL} .results-toolbar"), "Download")
    with page.expect_download() as saved:
        click_button(page.get_by_role("group", name="Download"), title)
    return saved.value.path().read_bytes().decode()


def send_update(page, sparql):
    """Send an update from the Update tab."""
    select_tab(page, "Update")
    set_editor_text(page, "#update", sparql)
    page.get_by_role("button", name="Send", exact=True).click()


def post_update(broker, sparql):
    """Send an update directly to the broker, as another client would."""
    headers = {"Content-Type": "application/sparql-update"}
    httpx.post(f"{broker.http}/update", content=sparql, headers=headers, timeout=120).raise_for_status()


def query_status(page):
    """Locate the state badge of the current query."""
    return page.locator(f"{PANEL} output.query-status")


def query_problem(page):
    """Locate the error or warning of the current query."""
    return page.locator(f"{PANEL} .query-problem")


def row_count(page):
    """Locate the number of rows of the current query."""
    return page.locator(f"{PANEL} .size")


def result_cells(page):
    """Locate the rendered cells of the current query's results."""
    return page.locator(f"{PANEL} .grid tbody tr:not(.gap) td")


def accept_invitation(page, link):
    """Open a sign-in link, and log in."""
    page.goto(link)
    page.locator(".invitation").get_by_role("button", name="Log in", exact=True).click()
    expect(page.locator("#user")).to_be_visible()


def alarm_rows(page):
    """Locate the rendered rows of the Alarms view."""
    return page.locator(".alarms-view .grid tbody tr:not(.gap, .removed):visible")


def acknowledge(page, name):
    """Acknowledge the alarm whose row in the Alarms view contains `name`."""
    click_button(alarm_rows(page).filter(has_text=name), "Acknowledge")
    click_button(page.get_by_role("dialog"), "Confirm")
