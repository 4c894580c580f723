"""Follow: the answer to a query, kept current."""

from __future__ import annotations

import re
from contextlib import ExitStack

import httpx
import pytest
from playwright.sync_api import expect
from support.faults import until
from support.pages import SHEET, ask, cells, follow, lasting_highlights, opened, said, update, write
from support.running import RunningBroker

pytestmark = pytest.mark.slow
XSD = "http://www.w3.org/2001/XMLSchema#"


def change(broker, text):
    """Send an update past the page."""
    httpx.post(
        f"{broker.http}/update",
        content=text,
        headers={"Content-Type": "application/sparql-update"},
        timeout=30,
    ).raise_for_status()


def test_an_update_in_one_tab_glows_in_another(browser, broker):
    """Added rows glow, removed ones fade; then the bag is what the answer is."""
    with opened(browser, broker.http, "query") as one, opened(browser, broker.http, "query") as other:
        follow(other, "SELECT ?value { <urn:glow> <urn:p> ?value }")
        expect(other.locator(f"{SHEET} .why")).to_have_text(
            "Followed by: one pattern, no query needed; shared by all that differ in <urn:glow>."
        )
        with lasting_highlights(other):
            update(one, "INSERT DATA { <urn:glow> <urn:p> 21.5 }")
            expect(one.locator("#updated")).to_have_text("Done: 1 added, 0 removed, 1 notified")
            expect(other.locator("tr.added")).to_contain_text("21.5")
            expect(other.locator("#live")).to_contain_text("1 row added")
        expect(other.locator("tr.added")).to_have_count(0)
        with lasting_highlights(other):
            update(one, "DELETE DATA { <urn:glow> <urn:p> 21.5 } ; INSERT DATA { <urn:glow> <urn:p> 22.5 }")
            expect(other.locator("tr.removed")).to_contain_text("21.5")
        expect(other.locator("tr.removed")).to_have_count(0)
        expect(cells(other)).to_have_text(["22.5"])
        expect(other.locator(f"{SHEET} .size")).to_have_text("1 row")
        expect(other.locator(f"{SHEET} .log")).to_contain_text("+1 \u22121")
        label = other.locator(f"{SHEET} .timeline").get_attribute("aria-label")
        assert label.endswith("2 rows added, 1 removed")


def test_numbers_are_drawn_as_they_come(browser, broker):
    """One point for each value."""
    with opened(browser, broker.http, "query") as page:
        follow(page, "SELECT ?room ?value { ?room <urn:drawn> ?value }")
        for value in (1, 2, 3):
            change(
                broker,
                f"DELETE WHERE {{ <urn:a> <urn:drawn> ?o }} ; INSERT DATA {{ <urn:a> <urn:drawn> {value} }}",
            )
        expect(page.get_by_role("form", name="Only some rows").get_by_label("Column")).to_have_value("value")
        expect(page.locator(f"{SHEET} .chart circle")).to_have_count(3)
        expect(page.locator(f"{SHEET} .chart")).to_have_attribute(
            "aria-label", re.compile("values from 1 to 3")
        )


def test_the_order_is_the_querys(browser, broker):
    """ORDER BY holds for the first rows and for those that come; without it the newest is on top."""
    change(broker, "INSERT DATA { " + " ".join(f"<urn:o> <urn:order> {n} ." for n in (20, 31, 25)) + " }")
    text = "SELECT ?t { <urn:o> <urn:order> ?t } ORDER BY DESC(?t)"
    with opened(browser, broker.http, "query") as page:
        ask(page, text)
        expect(cells(page)).to_have_text(["31", "25", "20"])
        follow(page, text)
        expect(cells(page)).to_have_text(["31", "25", "20"])
        change(broker, "INSERT DATA { <urn:o> <urn:order> 28.5 , 9 }")
        expect(cells(page)).to_have_text(["31", "28.5", "25", "20", "9"])
        follow(page, "SELECT ?t { <urn:o> <urn:order> ?t }")
        change(broker, "INSERT DATA { <urn:o> <urn:order> 10 }")
        expect(cells(page).first).to_have_text("10")


def test_a_pause_stops_the_display_and_loses_nothing(browser, broker):
    """What came meanwhile is there afterwards."""
    with opened(browser, broker.http, "query") as page:
        follow(page, "SELECT ?o { <urn:paused> <urn:p> ?o }")
        pause = page.get_by_role("button", name="Pause")
        pause.click()
        change(broker, "INSERT DATA { <urn:paused> <urn:p> 'meanwhile' }")
        expect(page.locator(f"{SHEET} .size")).to_have_text("1 row")
        expect(page.locator(f"{SHEET} .grid")).not_to_contain_text("meanwhile")
        pause.click()
        expect(page.locator(f"{SHEET} .grid")).to_contain_text("meanwhile")


def test_an_edited_query_is_followed_by_the_same_keys(browser, broker):
    """What is no query is told, while the one before goes on; then the new text is followed."""
    with opened(browser, broker.http, "query") as page:
        follow(page, "SELECT ?o { <urn:before> <urn:p> ?o }")
        write(page, SHEET, "SELECT oops")
        page.keyboard.press("Control+Enter")
        expect(said(page)).to_contain_text("oops is not a SPARQL keyword")
        change(broker, "INSERT DATA { <urn:before> <urn:p> 1 . <urn:after> <urn:p> 2 }")
        expect(cells(page)).to_have_text(["1"])
        write(page, SHEET, "SELECT ?o { <urn:after> <urn:p> ?o }")
        page.keyboard.press("Control+Enter")
        expect(cells(page)).to_have_text(["2"])
        change(broker, "INSERT DATA { <urn:after> <urn:p> 3 }")
        expect(cells(page)).to_have_text(["3", "2"])
        page.get_by_role("button", name="Stop", exact=True).click()
        expect(said(page)).to_have_text("stopped")
        until(lambda: httpx.get(f"{broker.http}/health", timeout=30).json()["subscriptions"] == 0)
        change(broker, "INSERT DATA { <urn:after> <urn:p> 4 }")
        expect(cells(page)).to_have_text(["3", "2"])


def test_a_busy_broker_is_asked_again(browser, broker):
    """As it may be while all its clients come back: nothing ends, and nothing is missing."""
    change(broker, "INSERT DATA { <urn:busy> <urn:p> 1 }")
    busy = '{"error": "too_many_requests", "status_code": 500, "error_description": "the queue is full"}'
    refused = []
    routes = []

    def between(route):
        server = route.connect_to_server()
        routes.append(route)

        def said(message):
            if len(routes) == 2 and len(refused) < 2 and "subscribe" in message:
                refused.append(message)
                route.send(busy)
            else:
                server.send(message)

        route.on_message(said)

    with opened(browser, broker.http) as page:
        page.route_web_socket("**/subscribe", between)
        page.reload()
        follow(page, "SELECT ?o { <urn:busy> <urn:p> ?o }")
        expect(cells(page)).to_have_text(["1"])
        routes[0].close(code=1011)
        expect(said(page)).to_have_text("the broker is busy, trying again")
        change(broker, "INSERT DATA { <urn:busy> <urn:p> 2 }")
        expect(said(page)).to_have_text("following")
        expect(cells(page)).to_have_text(["2", "1"])
        assert len(refused) == 2


@pytest.mark.slow
def test_a_restart_of_the_broker_loses_nothing(browser, tmp_path):
    """The page says that it was away, comes back by itself, keeps chart and notifications, and shows what changed meanwhile."""
    running = RunningBroker.start("--data", str(tmp_path), memory=False)
    port = running.http.rpartition(":")[2]
    expected = ("Failed to load resource", "WebSocket connection")
    with opened(browser, running.http, "query", expected=expected) as page:
        follow(page, "SELECT ?s ?o { ?s <urn:back> ?o }")
        for number in range(3):
            change(
                running,
                f"DELETE WHERE {{ <urn:a> <urn:back> ?o }} ; INSERT DATA {{ <urn:a> <urn:back> {number} }}",
            )
        expect(page.locator(f"{SHEET} .log li")).to_have_count(3)
        expect(page.locator("tr.added, tr.removed")).to_have_count(0)
        running.stop()
        expect(said(page)).to_contain_text("trying again")
        # Another client is faster than the page
        between = RunningBroker.start("--data", str(tmp_path), memory=False)
        change(between, "DELETE WHERE { <urn:a> <urn:back> ?o } ; INSERT DATA { <urn:b> <urn:back> 7 , 8 }")
        between.stop()
        with ExitStack() as stack:
            stack.enter_context(lasting_highlights(page))
            again = RunningBroker.start("--data", str(tmp_path), "--set", f"http.port={port}", memory=False)
            stack.callback(again.stop)
            expect(said(page)).to_have_text("following")
            expect(page.locator("tr.removed")).to_contain_text("2")
            expect(page.locator("tr.added")).to_have_count(2)
            expect(page.locator(f"{SHEET} .log li")).to_have_count(4)
            expect(page.locator(f"{SHEET} .log li").first).to_contain_text("+2 \u22121")
            expect(page.locator(f"{SHEET} .chart circle")).to_have_count(5)
            change(again, "INSERT DATA { <urn:b> <urn:back> 9 }")
            expect(page.locator(f"{SHEET} .size")).to_have_text("3 rows")
