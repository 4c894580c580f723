"""Accessibility of the tabs in both themes. Screenshots go to build/screenshots; test_login.py audits the login."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest
from browser.actions import (
    PANEL,
    post_update,
    query_status,
    run_query,
    select_tab,
    set_editor_text,
    subscribe,
)
from browser.audit import find_violations, save_screenshots
from playwright.sync_api import expect
from support.pages import open_page

pytestmark = pytest.mark.slow
HERE = Path(__file__).parent
PREFIXES = "PREFIX ex: <http://example.org/> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>"
ROOMS = {
    "kitchen": (21.5, 22.4, 23.9, 22.8),
    "cellar": (12.1, 12.0, 12.3, 12.2),
    "attic": (26.0, 27.5, 29.1, 28.4),
}


def post_with_prefixes(broker, sparql):
    post_update(broker, f"{PREFIXES} {sparql}")


def build_observations_update():
    """Return an update that inserts four temperature readings for each room."""
    return (
        "INSERT DATA { "
        + " ".join(
            f"[] ex:room ex:{room} ; ex:at '2026-05-01T{6 + 3 * number:02}:00:00Z'^^xsd:dateTime ; ex:value {value} ."
            for room, values in ROOMS.items()
            for number, value in enumerate(values)
        )
        + " }"
    )


def load_sample(page, broker):
    """Load the sample data."""
    page.get_by_role("button", name="Load sample data").click()
    expect(page.get_by_role("button", name="Subscribe to sosa:Observation")).to_be_visible()


def preview_csv(page, broker):
    """Open the import form for a CSV file with an invalid row."""
    file = {
        "name": "rooms.csv",
        "mimeType": "",
        "buffer": b"time,room,temp\n" + b"2026-05-01,hall,20\n" * 5 + b"x,y,z",
    }
    page.get_by_label("Import: drop").set_input_files(file)
    expect(page.get_by_role("button", name="Import 5 rows")).to_be_visible()


def open_resource(page, broker):
    """Open the page of a weather station."""
    page.get_by_role("link", name="sosa:Sensor").first.click()
    page.get_by_role("region", name="Incoming triples").get_by_role("link", name="ex:Lima").click()
    expect(page.get_by_role("heading", name="ex:Lima")).to_be_visible()
    expect(page.locator(".graph .center")).to_be_visible()
    expect(page.get_by_role("region", name="Incoming triples")).to_contain_text("sosa:madeBySensor")


def show_map_and_completions(page, broker):
    """Run a query that draws a map, and open the editor's completion list."""
    run_query(page, "SELECT ?station ?lat ?long { ?station wgs:lat ?lat ; wgs:long ?long }")
    expect(page.locator(f"{PANEL} .map a")).to_have_count(6)
    set_editor_text(page, PANEL, "SELECT * { ?s a ")
    page.keyboard.type("sens", delay=30)
    expect(page.locator(f"{PANEL} .cm-tooltip-autocomplete li").first).to_be_visible()


def run_chart_query(page, broker):
    """Run a query that draws a table and a chart."""
    post_with_prefixes(broker, build_observations_update())
    run_query(
        page,
        f"{PREFIXES}\nSELECT ?room ?at ?value\nWHERE {{ ?o ex:room ?room ; ex:at ?at ; ex:value ?value }}\nORDER BY ?at",
    )
    expect(query_status(page)).to_contain_text("12 rows")


def send_default_update(page, broker):
    """Send the update that the editor starts with."""
    page.get_by_role("button", name="Send", exact=True).click()
    expect(page.locator("#update-status")).to_contain_text("notified")


def show_live_rows(page, broker):
    """Subscribe to a query and change its results."""
    subscribe(page, "PREFIX ex: <http://example.org/>\nSELECT ?room ?now\nWHERE { ?room ex:now ?now }")
    for number in range(4):
        for room, values in ROOMS.items():
            post_with_prefixes(
                broker,
                f"DELETE WHERE {{ ex:{room} ex:now ?o }} ; INSERT DATA {{ ex:{room} ex:now {values[number]} }}",
            )
    expect(page.locator(f"{PANEL} .size")).to_have_text("3 rows")
    expect(page.locator(f"{PANEL} .chart circle")).to_have_count(12)


def use_jsap_forms(page, broker):
    """Subscribe and send updates with the forms of the bundled chat profile."""
    page.get_by_label("Profile (.jsap)").set_input_files(HERE.parents[1] / "conf" / "chat" / "chat.jsap")
    page.get_by_role("form", name="Query USERS").get_by_role("button", name="Subscribe").click()
    expect(page.get_by_role("region", name="Query USERS", exact=True)).to_contain_text("subscribed")
    form = page.get_by_role("form", name="Update REGISTER_USER")
    for name in ("Ann", "Bob"):
        form.get_by_label("userName").fill(name)
        form.get_by_role("button", name="Send").click()
        expect(page.locator("#panel-jsap .grid", has_text=name)).to_be_visible()


def wait_for_chart_points(page, tab, count):
    """Wait until a tab's chart has at least `count` points."""
    if count:
        expect(page.locator(f"#panel-{tab} figure circle").nth(count - 1)).to_be_visible()


def show_stream_events(page, broker):
    """Subscribe to a stream and publish events over three seconds."""
    page.get_by_role("button", name="Subscribe to events").click()
    expect(page.locator("#stream-state")).to_have_text("subscribed to events")
    sent = 0
    for seconds, count in enumerate((2, 3, 1)):
        wait_for_chart_points(page, "streams", seconds)
        events = [
            {
                "Event-Id": f"{page.url}-{n}-{id(page)}",
                "Source-Id": "sensor-1",
                "Syntax": "text/plain",
                "Body": f"{n} degrees",
            }
            for n in range(sent, sent + count)
        ]
        httpx.post(f"{broker.streams}/events/publish", json=events, timeout=30).raise_for_status()
        sent += count
    expect(page.locator("#panel-streams .grid tbody tr:not(.gap)")).to_have_count(sent)
    wait_for_chart_points(page, "streams", 4)
    page.get_by_role("button", name="Refresh").click()
    expect(page.get_by_role("table", name="Streams").locator("td").nth(3)).to_have_text(str(sent))


def show_operations_under_load(page, broker):
    """Send updates while the Operations tab polls the metrics."""
    for point_count in range(3):
        wait_for_chart_points(page, "operations", point_count)
        for number in range(10 + 20 * point_count):
            post_with_prefixes(broker, f"INSERT DATA {{ ex:operations ex:value {number} }}")
    wait_for_chart_points(page, "operations", 3)
    expect(page.locator("#quantiles")).to_contain_text("p99 ")


SCENARIOS = {
    "Data": load_sample,
    "Table": preview_csv,
    "Thing": open_resource,
    "Map": show_map_and_completions,
    "Query": run_chart_query,
    "Follow": show_live_rows,
    "Update": send_default_update,
    "JSAP": use_jsap_forms,
    "Streams": show_stream_events,
    "Operations": show_operations_under_load,
}


def test_no_tab_has_accessibility_violations(browser, broker, axe):
    tabs = {"Follow": "Query", "Map": "Query", "Table": "Data", "Thing": "Data"}
    violations = {}
    with open_page(browser, broker.http, viewport={"width": 1200, "height": 500}) as page:
        for name, prepare in SCENARIOS.items():
            select_tab(page, tabs.get(name, name))
            prepare(page, broker)
            page.mouse.move(0, 0)
            clip = {"x": 0, "y": 0, "width": 1200, "height": 900} if name == "Operations" else None
            save_screenshots(page, name.lower(), full_page=True, clip=clip)
            violations[name] = find_violations(page, axe)
        assert not any(violations.values()), violations

        # Prove that the audit can fail.
        select_tab(page, "Update")
        page.evaluate("document.getElementById('theme').textContent = ''")
        assert [rule for _, rule, *_ in find_violations(page, axe)] == ["button-name"]
