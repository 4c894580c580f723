"""Subscriptions in the Query tab, whose results update live."""

from __future__ import annotations

from contextlib import ExitStack

import httpx
import pytest
from browser.actions import (
    PANEL,
    click_button,
    post_update,
    query_problem,
    query_status,
    result_cells,
    row_count,
    run_query,
    set_editor_text,
    subscribe,
)
from browser.building import CO2_QUERY, set_reading
from playwright.sync_api import expect
from support.pages import lasting_highlights, open_page
from support.running import RunningBroker
from support.waiting import wait_until

pytestmark = pytest.mark.slow


def test_results_are_marked_as_behind_while_a_follower_lacks_its_leader(browser, tmp_path):
    with ExitStack() as stack:
        leader = RunningBroker.start("--data", str(tmp_path), memory=False)
        stack.callback(lambda: leader.alive and leader.stop())
        follower = RunningBroker.start("--follow", leader.http, memory=False)
        stack.callback(follower.stop)
        page = stack.enter_context(open_page(browser, follower.http, "query"))
        subscribe(page, "SELECT * { ?s ?p ?o }")
        leader.stop()
        expect(query_status(page)).to_have_text("Behind")
        expect(query_problem(page)).to_be_visible()
        port = leader.http.rpartition(":")[2]
        leader = RunningBroker.start("--data", str(tmp_path), f"--set=http.port={port}", memory=False)
        expect(query_status(page)).to_have_text("Live")


def test_added_and_removed_rows_are_highlighted_and_logged(page, broker):
    subscribe(page, "SELECT ?value { <urn:glow> <urn:p> ?value }")
    with lasting_highlights(page):
        post_update(broker, "INSERT DATA { <urn:glow> <urn:p> 21.5 }")
        expect(page.locator("tr.added")).to_contain_text("21.5")
        expect(page.locator("#live")).to_contain_text("1 row added")
        post_update(broker, "INSERT DATA { <urn:glow> <urn:p> 22.5 }")
        post_update(broker, "DELETE DATA { <urn:glow> <urn:p> 21.5 }")
        expect(page.locator("tr.removed")).to_contain_text("21.5")
    expect(page.locator("tr.added, tr.removed")).to_have_count(0)
    expect(result_cells(page)).to_have_text(["22.5"])
    expect(row_count(page)).to_have_text("1 row")
    click_button(page, "Recent changes")
    expect(page.locator(f"{PANEL} .log li")).to_contain_text(["Removed 21.5", "Added 22.5", "Added 21.5"])


def test_changed_value_changes_in_its_cell_and_nothing_else_moves(page, building):
    subscribe(page, CO2_QUERY)
    room = page.get_by_role("link", name="Room 102")
    room.focus()
    top = room.bounding_box()["y"]
    with lasting_highlights(page):
        set_reading(building, "co2-102", 1234, time="?time")
        expect(page.locator("tr.changed td.number")).to_have_text(["1234"])
        expect(page.locator("tr.added, tr.removed")).to_have_count(0)
    expect(room).to_be_focused()
    assert room.bounding_box()["y"] == top
    expect(page.get_by_role("cell", name="1234")).to_have_css("text-align", "right")
    page.locator(PANEL).get_by_label("Search rows").fill("4321")
    set_reading(building, "co2-102", 4321)
    expect(result_cells(page).first).to_have_text("Room 102")


def test_badge_says_how_a_live_query_is_evaluated(page):
    subscribe(page, "SELECT ?value { <urn:badge> <urn:p> ?value }")
    click_button(page, "Incremental")
    expect(page.get_by_role("dialog")).to_contain_text("<urn:badge>")
    page.keyboard.press("Escape")
    subscribe(page, "SELECT * { ?a <urn:left> ?b . ?c <urn:right> ?d }")
    click_button(page, "Incremental, with a warning")
    expect(page.get_by_role("dialog").locator("p", has_text="?c <urn:right> ?d")).to_be_visible()
    page.keyboard.press("Escape")
    subscribe(page, "DESCRIBE ?s { ?s <urn:p> ?o FILTER(RAND() < 2) }")
    expect(page.get_by_role("button", name="Re-evaluated")).to_be_visible()


def test_new_rows_are_placed_by_order_by_or_at_the_top_if_the_query_has_none(page, broker):
    post_update(broker, "INSERT DATA { " + " ".join(f"<urn:o> <urn:order> {n} ." for n in (20, 31, 25)) + " }")
    text = "SELECT ?t { <urn:o> <urn:order> ?t } ORDER BY DESC(?t)"
    run_query(page, text)
    expect(result_cells(page)).to_have_text(["31", "25", "20"])
    subscribe(page, text)
    expect(result_cells(page)).to_have_text(["31", "25", "20"])
    post_update(broker, "INSERT DATA { <urn:o> <urn:order> 28.5 , 9 }")
    expect(result_cells(page)).to_have_text(["31", "28.5", "25", "20", "9"])
    subscribe(page, "SELECT ?t { <urn:o> <urn:order> ?t }")
    post_update(broker, "INSERT DATA { <urn:o> <urn:order> 10 }")
    expect(result_cells(page)).to_have_text(["10", "9", "20", "25", "28.5", "31"])


def test_rows_follow_an_unselected_expression_unless_the_user_sorts_them(page, broker):
    post_update(broker, "INSERT DATA { <urn:a> <urn:rank> 1, 4 . <urn:b> <urn:rank> 2 . <urn:c> <urn:rank> 3 }")
    subscribe(page, "SELECT (SUBSTR(STR(?s), 5) AS ?letter) { ?s <urn:rank> ?rank } ORDER BY (0 - ?rank)")
    expect(result_cells(page)).to_have_text([*"acba"])
    post_update(broker, "DELETE DATA { <urn:b> <urn:rank> 2 } ; INSERT DATA { <urn:b> <urn:rank> 5 }")
    expect(result_cells(page)).to_have_text([*"baca"])
    with lasting_highlights(page):
        post_update(broker, "DELETE DATA { <urn:c> <urn:rank> 3 }")
        expect(page.locator("tr.removed")).to_have_text("c")
        expect(result_cells(page)).to_have_text([*"baca"])
    heading = page.locator(f"{PANEL} .grid").get_by_role("button", name="letter")
    heading.click()
    post_update(broker, "INSERT DATA { <urn:d> <urn:rank> 2 }")
    for letters in ("aabd", "dbaa", "bada"):
        expect(result_cells(page)).to_have_text([*letters])
        heading.click()


def test_pause_freezes_the_table_without_losing_rows(page, broker):
    subscribe(page, "SELECT ?o { <urn:paused> <urn:p> ?o }")
    page.get_by_role("button", name="Recent changes").click()
    pause = page.get_by_role("button", name="Pause")
    pause.click()
    post_update(broker, "INSERT DATA { <urn:paused> <urn:p> 'meanwhile' }")
    expect(page.locator(f"{PANEL} .change-log")).to_contain_text("meanwhile")
    expect(row_count(page)).to_have_text("0 rows (paused)")
    expect(page.locator(f"{PANEL} .grid")).not_to_contain_text("meanwhile")
    pause.click()
    expect(page.locator(f"{PANEL} .grid")).to_contain_text("meanwhile")


def test_ctrl_enter_replaces_the_subscription_only_with_a_valid_query(page, broker):
    subscribe(page, "SELECT ?o { <urn:before> <urn:p> ?o }")
    set_editor_text(page, PANEL, "SELECT oops")
    page.keyboard.press("Control+Enter")
    expect(query_problem(page)).to_contain_text("oops is not a SPARQL keyword")
    post_update(broker, "INSERT DATA { <urn:before> <urn:p> 1 . <urn:after> <urn:p> 2 }")
    expect(result_cells(page)).to_have_text(["1"])
    set_editor_text(page, PANEL, "SELECT ?o { <urn:after> <urn:p> ?o }")
    page.keyboard.press("Control+Enter")
    expect(result_cells(page)).to_have_text(["2"])
    post_update(broker, "INSERT DATA { <urn:after> <urn:p> 3 }")
    expect(result_cells(page)).to_have_text(["3", "2"])
    page.get_by_role("switch", name="Live").uncheck()
    expect(query_status(page)).to_have_text("Stopped")
    wait_until(lambda: httpx.get(f"{broker.http}/health").json()["subscriptions"] == 0)
    post_update(broker, "INSERT DATA { <urn:after> <urn:p> 4 }")
    expect(result_cells(page)).to_have_text(["3", "2"])


def test_resubscribe_is_retried_when_the_broker_is_busy(browser, broker):
    post_update(broker, "INSERT DATA { <urn:busy> <urn:p> 1 }")
    busy_error = '{"error": "too_many_requests", "status_code": 500, "error_description": "the queue is full"}'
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
        expect(query_problem(page)).to_contain_text("the queue is full")
        post_update(broker, "INSERT DATA { <urn:busy> <urn:p> 2 }")
        expect(query_status(page)).to_have_text("Live")
        expect(result_cells(page)).to_have_text(["2", "1"])
        assert len(rejected) == 2


def test_subscription_shows_missed_changes_after_a_broker_restart(browser, tmp_path):
    running = RunningBroker.start("--data", str(tmp_path), memory=False)
    port = running.http.rpartition(":")[2]
    expected = ("Failed to load resource", "WebSocket connection")
    with open_page(browser, running.http, "query", expected=expected) as page:
        subscribe(page, "SELECT ?s ?o { ?s <urn:back> ?o }")
        click_button(page, "Recent changes")
        for number in range(3):
            post_update(
                running,
                f"DELETE WHERE {{ <urn:a> <urn:back> ?o }} ; INSERT DATA {{ <urn:a> <urn:back> {number} }}",
            )
        expect(page.locator(f"{PANEL} .log li")).to_have_count(3)
        expect(page.locator("tr.added, tr.removed")).to_have_count(0)
        expect(page.locator("#in-memory")).to_be_hidden()
        running.stop()
        expect(query_status(page)).to_have_text("Reconnecting")
        # Change the data on another port, where the page cannot see it happen.
        interim_broker = RunningBroker.start("--data", str(tmp_path), memory=False)
        post_update(
            interim_broker,
            "DELETE WHERE { <urn:a> <urn:back> ?o } ; INSERT DATA { <urn:b> <urn:back> 7 , 8 }",
        )
        interim_broker.stop()
        with ExitStack() as stack:
            stack.enter_context(lasting_highlights(page))
            restarted = RunningBroker.start("--data", str(tmp_path), "--set", f"http.port={port}", memory=False)
            stack.callback(restarted.stop)
            expect(query_status(page)).to_have_text("Live")
            expect(page.locator("tr.removed")).to_contain_text("2")
            expect(page.locator("tr.added")).to_have_count(2)
            expect(page.locator(f"{PANEL} .log li")).to_have_count(4)
            expect(page.locator(f"{PANEL} .log li").first).to_contain_text("Removed a · 2")
            post_update(restarted, "INSERT DATA { <urn:b> <urn:back> 9 }")
            expect(row_count(page)).to_have_text("3 rows")
