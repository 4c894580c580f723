"""A tour of all views, empty and full, which axe-core audits in both themes. test_login.py audits the login.

With TRIPLEWIRE_SCREENSHOTS set, the tour saves each step to build/screenshots.
"""

from __future__ import annotations

from urllib.parse import quote

import httpx
import pytest
from browser.actions import (
    PANEL,
    choose_file,
    click_button,
    query_problem,
    run_query,
    select_tab,
    select_view,
    send_update,
    set_editor_text,
    subscribe,
)
from browser.audit import find_violations, save_screenshots
from browser.building import CO2_QUERY, HQ, MAP_QUERY, PREFIXES, building_turtle, set_reading
from playwright.sync_api import expect
from support.pages import open_page

pytestmark = pytest.mark.slow


def tour_empty_views(page, _broker):
    expect(page.locator(".welcome")).to_be_visible()
    yield "welcome"
    for title in ("Query", "Dashboards", "JSAP"):
        select_tab(page, title)
        yield f"{title.lower()}-empty"


def tour_dashboard(page, _broker):
    select_tab(page, "Data")
    click_button(page, "Start live sample")
    expect(page.locator(".tile .land path").first).to_be_attached()
    select_tab(page, "Data")
    click_button(page, "Pause")
    select_tab(page, "Dashboards")
    expect(page.get_by_role("link", name="Lima wind")).to_be_attached()
    yield "dashboard"
    click_button(page, "Actions for Average")
    click_button(page, "Edit")
    yield "tile-dialog"
    page.keyboard.press("Escape")
    select_tab(page, "Data")
    click_button(page, "Remove sample")
    expect(page.locator(".welcome")).to_be_visible()


def tour_data(page, broker):
    choose_file(page, "data-file", "building.ttl", building_turtle())
    expect(page.get_by_role("button", name="View live: CO2_Sensor")).to_be_visible()
    yield "data"
    choose_file(page, "data-file", "rooms.csv", "time,room,temp\n" + "2026-05-01,hall,20\n" * 5 + "x,y,z")
    expect(page.get_by_role("button", name="Import 1 reading")).to_be_visible()
    yield "csv"
    page.goto(f"{broker.http}/#data?thing={quote(HQ + 'co2-101')}")
    expect(page.locator(".resource-view canvas")).to_be_visible()
    yield "sensor"


def tour_results(page, broker):
    subscribe(page, f"# CO2 by room\n{CO2_QUERY}")
    expect(page.get_by_role("link", name="Room 103")).to_be_visible()
    click_button(page, "Recent changes")
    for room, value in [(102, 563), (105, 871), (103, 522)]:
        set_reading(broker, f"co2-{room}", value)
    expect(page.locator(".change-log li")).to_have_count(3)
    yield "query"
    click_button(page, "Recent changes")
    click_button(page, "Notify me")
    page.get_by_text("Without a browser").click()
    yield "notify"
    page.keyboard.press("Escape")
    subscribe(page, MAP_QUERY)
    click_button(page, "Hide editor")
    for view in ("Chart", "Number", "Map"):
        select_view(page, view)
        drawing = page.locator(f"{PANEL} .visualization")
        if view == "Map":  # a narrow map has no room for labels
            expect(drawing.locator(".marker > .mark").first).to_be_visible()
        else:
            expect(drawing).to_contain_text("Room 101")
        yield view.lower()
    run_query(page, f"{PREFIXES}CONSTRUCT WHERE {{ ?room brick:isPartOf hq:floor-1 }}")
    select_view(page, "Graph")
    expect(page.locator(f"{PANEL} .graph-view .edge")).to_have_count(8)
    yield "graph"
    run_query(page, CO2_QUERY.replace("hq:value", "hq:Value"))
    click_button(page, "Why no rows?")
    expect(page.get_by_role("button", name="Use hq:value")).to_be_visible()
    yield "no-rows"
    run_query(page, "SELECT oops")
    expect(query_problem(page)).to_be_visible()
    set_editor_text(page, PANEL, "SELECT * { ?s a ")
    page.keyboard.type("sens", delay=30)
    expect(page.locator(f"{PANEL} .cm-tooltip-autocomplete li").first).to_be_visible()
    yield "completion"


def tour_other_views(page, broker):
    send_update(page, "DELETE WHERE { ?s ?p ?o }")
    expect(page.get_by_role("dialog")).to_be_visible()
    yield "removal"
    click_button(page, "Remove")
    expect(page.locator("#update-status")).to_contain_text("removed")
    yield "update"
    select_tab(page, "JSAP")
    click_button(page, "Try an example")
    page.get_by_role("switch", name="Live").first.check()
    page.get_by_role("button", name="Send").first.click()
    expect(page.locator("#panel-jsap .grid").first).to_be_visible()
    yield "jsap"
    select_tab(page, "Streams")
    click_button(page, "Subscribe to events")
    expect(page.locator("#stream-state")).to_have_text("subscribed to events")
    event = {
        "Event-Id": f"event-{page.viewport_size['width']}",
        "Source-Id": "sensor-1",
        "Syntax": "text/plain",
        "Body": "21 degrees",
    }
    httpx.post(f"{broker.streams}/events/publish", json=[event]).raise_for_status()
    expect(page.locator("#panel-streams .grid")).to_contain_text("21 degrees")
    yield "streams"
    select_tab(page, "Operations")
    expect(page.locator("#alert-summary")).not_to_be_empty()
    for panel in ("Overview", "Subscriptions", "Connections", "Errors", "Metrics"):
        page.locator("#panel-operations .segmented").get_by_role("button", name=panel).click()
        yield f"operations-{panel.lower()}"


def tour(page, broker):
    """Visit each view, and yield its name when it is ready."""
    for visit in (tour_empty_views, tour_dashboard, tour_data, tour_results, tour_other_views):
        yield from visit(page, broker)


def open_window(browser, broker, width, height):
    return open_page(
        browser,
        broker.http,
        expected=("Failed to load resource",),
        viewport={"width": width, "height": height},
    )


def test_no_view_has_accessibility_violations(browser, empty_broker, axe):
    violations = []
    with open_window(browser, empty_broker, 1280, 880) as page:
        for name in tour(page, empty_broker):
            page.mouse.move(0, 0)
            save_screenshots(page, name)
            violations += [f"{name}: {violation}" for violation in find_violations(page, axe)]
        assert not violations, "\n".join(violations)

        # Prove that the audit can fail.
        page.evaluate("document.getElementById('theme').textContent = ''")
        assert [rule for _, rule, *_ in find_violations(page, axe)] == ["button-name"]


def test_no_view_scrolls_sideways_on_a_phone(browser, empty_broker):
    with open_window(browser, empty_broker, 390, 844) as page:
        for name in tour(page, empty_broker):
            save_screenshots(page, f"phone-{name}")
            containers = page.locator("html, main > section, dialog")
            assert containers.evaluate_all("all => all.every(node => node.scrollWidth <= node.clientWidth)"), name
