"""Locators and user actions for dashboards, and dashboards in the broker as another client writes them."""

from __future__ import annotations

import csv
import io
import json
import os
import uuid

import httpx
from browser.actions import click_button
from browser.audit import save_screenshots
from playwright.sync_api import expect
from support.waiting import TIMEOUT_S

GRAPH = "urn:triplewire:dashboards"


def tile(page, title):
    """Locate the tile with a title."""
    return page.get_by_role("article", name=title, exact=True)


def titles(page):
    """Locate the titles of all tiles."""
    return page.locator(".tile h3")


def table_rows(page, title):
    """Locate the current rows of a tile's table."""
    return tile(page, title).locator("tbody tr:not(.gap, .removed):visible")


def choose_action(page, menu, action):
    """Open a menu, and click one of its items."""
    click_button(page, menu)
    click_button(page.get_by_role("group", name=menu), action)


def save_dialog(page):
    """Click Save, and wait until the dialog has closed."""
    click_button(page.get_by_role("dialog"), "Save")
    expect(page.get_by_role("dialog")).to_have_count(0)


def save_csv(page, title):
    """Save a tile's data as CSV, and return the rows of the file."""
    with page.expect_download() as saved:
        choose_action(page, f"Actions for {title}", "Save as CSV")
    return list(csv.reader(io.StringIO(saved.value.path().read_bytes().decode(), newline="")))


def save_both_widths(page, name):
    """Save screenshots of a dashboard on a phone and on a desktop, once its tiles have loaded for that width."""
    if not os.environ.get("TRIPLEWIRE_SCREENSHOTS"):
        return
    desktop = page.viewport_size
    for size, suffix in (({"width": 375, "height": 1300}, "-phone"), ({"width": 1280, "height": 1000}, "")):
        page.set_viewport_size(size)
        page.evaluate("() => new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
        expect(page.locator(".tile[data-state=running]")).to_have_count(0)
        save_screenshots(page, name + suffix)
    page.set_viewport_size(desktop)


def build_storing_update(dashboard_id, dashboard):
    """Build the update that stores a dashboard in the documented format, replacing any earlier version."""
    subject = f"<urn:triplewire:dashboard:{dashboard_id}>"
    definition = json.dumps({name: value for name, value in dashboard.items() if name != "title"})
    return f"""PREFIX tw: <urn:triplewire:>
        DELETE WHERE {{ GRAPH <{GRAPH}> {{ {subject} ?p ?o }} }} ;
        INSERT DATA {{ GRAPH <{GRAPH}> {{
            {subject} tw:title {json.dumps(dashboard["title"], ensure_ascii=False)} ; tw:revision "{uuid.uuid4()}" ;
                tw:definition {json.dumps(definition)} }} }}"""


def select_values(broker, sparql):
    """Return the rows of a query as lists of plain values."""
    response = httpx.post(
        f"{broker.http}/query", data={"query": sparql}, headers={"Accept": "text/csv"}, timeout=TIMEOUT_S
    )
    return list(csv.reader(io.StringIO(response.raise_for_status().text, newline="")))[1:]
