"""Subscriptions in the Query tab, whose results update live."""

from __future__ import annotations

import re
from contextlib import ExitStack

import httpx
import pytest
from browser.actions import (
    PANEL,
    post_update,
    query_status,
    result_cells,
    run_query,
    set_editor_text,
    subscribe,
)
from playwright.sync_api import expect
from support.faults import until
from support.pages import lasting_highlights, open_page
from support.running import RunningBroker

pytestmark = pytest.mark.slow


def test_added_and_removed_rows_are_highlighted(page, broker):
    subscribe(page, "SELECT ?value { <urn:glow> <urn:p> ?value }")
    expect(page.locator(f"{PANEL} .explanation")).to_have_text(re.compile("^Evaluation: .*<urn:glow>"))
    with lasting_highlights(page):
        post_update(broker, "INSERT DATA { <urn:glow> <urn:p> 21.5 }")
        expect(page.locator("tr.added")).to_contain_text("21.5")
        expect(page.locator("#live")).to_contain_text("1 row added")
    expect(page.locator("tr.added")).to_have_count(0)
    with lasting_highlights(page):
        post_update(
            broker, "DELETE DATA { <urn:glow> <urn:p> 21.5 } ; INSERT DATA { <urn:glow> <urn:p> 22.5 }"
        )
        expect(page.locator("tr.removed")).to_contain_text("21.5")
    expect(page.locator("tr.removed")).to_have_count(0)
    expect(result_cells(page)).to_have_text(["22.5"])
    expect(page.locator(f"{PANEL} .size")).to_have_text("1 row")
    expect(page.locator(f"{PANEL} .log")).to_contain_text("+1 \u22121")
    label = page.locator(f"{PANEL} .timeline").get_attribute("aria-label")
    assert label.endswith("2 rows added, 1 removed")


def test_chart_gets_a_point_for_each_new_value(page, broker):
    subscribe(page, "SELECT ?room ?value { ?room <urn:drawn> ?value }")
    for value in (1, 2, 3):
        post_update(
            broker,
            f"DELETE WHERE {{ <urn:a> <urn:drawn> ?o }} ; INSERT DATA {{ <urn:a> <urn:drawn> {value} }}",
        )
    expect(page.get_by_role("form", name="Filter rows").get_by_label("Column")).to_have_value("value")
    expect(page.locator(f"{PANEL} .chart circle")).to_have_count(3)
    expect(page.locator(f"{PANEL} .chart")).to_have_attribute("aria-label", re.compile("values from 1 to 3"))


def test_new_rows_are_placed_by_order_by_or_at_the_top_if_the_query_has_none(page, broker):
    post_update(
        broker, "INSERT DATA { " + " ".join(f"<urn:o> <urn:order> {n} ." for n in (20, 31, 25)) + " }"
    )
    text = "SELECT ?t { <urn:o> <urn:order> ?t } ORDER BY DESC(?t)"
    run_query(page, text)
    expect(result_cells(page)).to_have_text(["31", "25", "20"])
    subscribe(page, text)
    expect(result_cells(page)).to_have_text(["31", "25", "20"])
    post_update(broker, "INSERT DATA { <urn:o> <urn:order> 28.5 , 9 }")
    expect(result_cells(page)).to_have_text(["31", "28.5", "25", "20", "9"])
    subscribe(page, "SELECT ?t { <urn:o> <urn:order> ?t }")
    post_update(broker, "INSERT DATA { <urn:o> <urn:order> 10 }")
    expect(result_cells(page).first).to_have_text("10")


def test_pause_freezes_the_table_without_losing_rows(page, broker):
    subscribe(page, "SELECT ?o { <urn:paused> <urn:p> ?o }")
    pause = page.get_by_role("button", name="Pause")
    pause.click()
    post_update(broker, "INSERT DATA { <urn:paused> <urn:p> 'meanwhile' }")
    expect(page.locator(f"{PANEL} .size")).to_have_text("1 row")
    expect(page.locator(f"{PANEL} .grid")).not_to_contain_text("meanwhile")
    pause.click()
    expect(page.locator(f"{PANEL} .grid")).to_contain_text("meanwhile")


def test_ctrl_enter_replaces_the_subscription_only_with_a_valid_query(page, broker):
    subscribe(page, "SELECT ?o { <urn:before> <urn:p> ?o }")
    set_editor_text(page, PANEL, "SELECT oops")
    page.keyboard.press("Control+Enter")
    expect(query_status(page)).to_contain_text("oops is not a SPARQL keyword")
    post_update(broker, "INSERT DATA { <urn:before> <urn:p> 1 . <urn:after> <urn:p> 2 }")
    expect(result_cells(page)).to_have_text(["1"])
    set_editor_text(page, PANEL, "SELECT ?o { <urn:after> <urn:p> ?o }")
    page.keyboard.press("Control+Enter")
    expect(result_cells(page)).to_have_text(["2"])
    post_update(broker, "INSERT DATA { <urn:after> <urn:p> 3 }")
    expect(result_cells(page)).to_have_text(["3", "2"])
    page.get_by_role("button", name="Stop", exact=True).click()
    expect(query_status(page)).to_have_text("stopped")
    until(lambda: httpx.get(f"{broker.http}/health", timeout=30).json()["subscriptions"] == 0)
    post_update(broker, "INSERT DATA { <urn:after> <urn:p> 4 }")
    expect(result_cells(page)).to_have_text(["3", "2"])


def test_resubscribe_is_retried_when_the_broker_is_busy(browser, broker):
    post_update(broker, "INSERT DATA { <urn:busy> <urn:p> 1 }")
    busy_error = (
        '{"error": "too_many_requests", "status_code": 500, "error_description": "the queue is full"}'
    )
    rejected = []
    routes = []

    def intercept(route):
        server = route.connect_to_server()
        routes.append(route)

        def on_message(message):
            if len(routes) == 2 and len(rejected) < 2 and "subscribe" in message:
                rejected.append(message)
                route.send(busy_error)
            else:
                server.send(message)

        route.on_message(on_message)

    with open_page(browser, broker.http) as page:
        page.route_web_socket("**/subscribe", intercept)
        page.reload()
        subscribe(page, "SELECT ?o { <urn:busy> <urn:p> ?o }")
        expect(result_cells(page)).to_have_text(["1"])
        routes[0].close(code=1011)
        expect(query_status(page)).to_have_text("the broker is busy, retrying")
        post_update(broker, "INSERT DATA { <urn:busy> <urn:p> 2 }")
        expect(query_status(page)).to_have_text("subscribed")
        expect(result_cells(page)).to_have_text(["2", "1"])
        assert len(rejected) == 2


def test_subscription_shows_missed_changes_after_a_broker_restart(browser, tmp_path):
    running = RunningBroker.start("--data", str(tmp_path), memory=False)
    port = running.http.rpartition(":")[2]
    expected = ("Failed to load resource", "WebSocket connection")
    with open_page(browser, running.http, "query", expected=expected) as page:
        subscribe(page, "SELECT ?s ?o { ?s <urn:back> ?o }")
        for number in range(3):
            post_update(
                running,
                f"DELETE WHERE {{ <urn:a> <urn:back> ?o }} ; INSERT DATA {{ <urn:a> <urn:back> {number} }}",
            )
        expect(page.locator(f"{PANEL} .log li")).to_have_count(3)
        expect(page.locator("tr.added, tr.removed")).to_have_count(0)
        running.stop()
        expect(query_status(page)).to_contain_text("retrying")
        # Change the data on another port, where the page cannot see it happen.
        interim_broker = RunningBroker.start("--data", str(tmp_path), memory=False)
        post_update(
            interim_broker,
            "DELETE WHERE { <urn:a> <urn:back> ?o } ; INSERT DATA { <urn:b> <urn:back> 7 , 8 }",
        )
        interim_broker.stop()
        with ExitStack() as stack:
            stack.enter_context(lasting_highlights(page))
            restarted = RunningBroker.start(
                "--data", str(tmp_path), "--set", f"http.port={port}", memory=False
            )
            stack.callback(restarted.stop)
            expect(query_status(page)).to_have_text("subscribed")
            expect(page.locator("tr.removed")).to_contain_text("2")
            expect(page.locator("tr.added")).to_have_count(2)
            expect(page.locator(f"{PANEL} .log li")).to_have_count(4)
            expect(page.locator(f"{PANEL} .log li").first).to_contain_text("+2 \u22121")
            expect(page.locator(f"{PANEL} .chart circle")).to_have_count(5)
            post_update(restarted, "INSERT DATA { <urn:b> <urn:back> 9 }")
            expect(page.locator(f"{PANEL} .size")).to_have_text("3 rows")
