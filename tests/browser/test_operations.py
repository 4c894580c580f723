"""The Operations tab: metrics, connections, errors and alerts."""

from __future__ import annotations

import re
import threading
from contextlib import ExitStack, suppress

import httpx
import pytest
from browser.actions import post_update, select_tab, subscribe
from browser.audit import SCREENSHOTS
from playwright.sync_api import expect
from support.faults import until
from support.pages import open_page
from support.running import RunningBroker
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

pytestmark = pytest.mark.slow


def test_cards_and_tables_show_the_broker_metrics(page, empty_broker):
    subscribe(page, "SELECT * { ?s <urn:operations> ?o }")
    for number in range(5):
        update = f"INSERT DATA {{ <urn:s> <urn:operations> {number} }}"
        post_update(empty_broker, update)
    select_tab(page, "Operations")
    cards = page.locator(".cards div")
    expect(cards.filter(has_text="Subscriptions").first).to_have_text("Subscriptions1")
    expect(cards.filter(has_text="Quads")).to_have_text("Quads5")
    expect(page.get_by_role("img", name=re.compile("Update latency: .* within"))).to_be_visible()
    expect(page.get_by_role("img", name=re.compile("Updates per second: 1 series"))).to_be_visible()
    expect(page.locator("#units")).to_contain_text("urn:operations")
    kinds = page.get_by_role("table", name="Subscriptions by kind")
    expect(kinds.get_by_role("row").nth(1)).to_have_text("1joinedselect")


def test_update_rate_and_latency_quantiles_are_displayed_once_updates_arrive(browser, broker):
    with open_page(browser, broker.http, "operations") as page:
        rate = page.locator(".cards dd").first
        expect(rate).to_have_text("0 /s")
        expect(page.locator("#quantiles")).to_contain_text("p50 \u2013")

        def update_and_check_display():
            post_update(broker, "INSERT DATA { [] <urn:p> 1 }")
            quantiles = page.locator("#quantiles").text_content()
            has_rate = re.fullmatch(r"[0-9.]*[1-9][0-9.]* /s", rate.text_content())
            return has_rate and re.search(r"p50 [0-9.]+ m?s, p99 [0-9.]+ m?s", quantiles)

        until(update_and_check_display)


def drain(socket):
    """Discard messages until the connection closes."""
    with suppress(ConnectionClosed):
        for _ in socket:
            pass


def test_slow_client_is_listed_first_and_can_be_disconnected(browser, fresh_broker):
    request = '{"subscribe": {"sparql": "SELECT ?o { <urn:s> <urn:large> ?o }"}}'
    with ExitStack() as stack:
        sockets = [
            stack.enter_context(
                connect(fresh_broker.ws, max_size=None, max_queue=1, compression=None, ping_interval=None)
            )
            for _ in range(4)
        ]
        for socket in sockets:
            socket.send(request)
            socket.recv()
        slow = sockets.pop(2)
        readers = [threading.Thread(target=drain, args=(socket,), daemon=True) for socket in sockets]
        for reader in readers:
            reader.start()
        for number in range(24):
            update = f"INSERT DATA {{ <urn:s> <urn:large> '{str(number) * 400_000}' }}"
            post_update(fresh_broker, update)
        with open_page(browser, fresh_broker.http, "operations") as page:
            rows = page.locator("#connections tr")
            expect(rows).to_have_count(4)
            expect(page.locator("#connections tr.slow")).to_have_count(1)
            expect(rows.first).to_contain_text("slow: has not read for")
            expect(rows.first).to_contain_text(re.compile(r"\d+ changes"))
            SCREENSHOTS.mkdir(parents=True, exist_ok=True)
            page.screenshot(path=SCREENSHOTS / "task-operator.png")
            expect(page.locator("#alert-summary")).to_have_text("1 problem")
            expect(page.locator(".alerts")).to_contain_text("websocket 3 is not reading")
            rows.first.get_by_role("button", name="Disconnect connection 3").click()
            expect(rows).to_have_count(3)
            expect(page.locator("#connections tr.slow")).to_have_count(0)
        del slow
        assert all(reader.is_alive() for reader in readers)


def test_repeated_error_is_listed_once_with_its_count(page, broker):
    select_tab(page, "Operations")
    expect(page.locator("#alert-summary")).to_contain_text("No problems")
    for _ in range(3):
        response = httpx.post(f"{broker.http}/update", data={"update": "INSERT DATA { oops }"}, timeout=30)
        assert response.status_code == 400
    expect(page.locator("#errors li")).to_have_count(1)
    expect(page.locator("#errors li")).to_contain_text(re.compile("POST /update .*127.0.0.1.* 400"))
    expect(page.locator("#errors li")).to_contain_text("(3 times)")


def test_follower_shows_an_alert_when_its_leader_stops(browser, tmp_path):
    leader = RunningBroker.start("--data", str(tmp_path / "leader"), memory=False)
    follower = RunningBroker.start("--follow", leader.http, memory=False)
    try:
        with open_page(browser, follower.http, "operations") as page:
            expect(page.locator("#alert-summary")).to_have_text("No problems")
            leader.stop()
            expect(page.locator(".alerts")).to_contain_text(re.compile("this broker.* leader", re.IGNORECASE))
            expect(page.locator(".alerts li").first).to_contain_text("leader:")
            expect(page.locator("#alert-summary")).to_have_text("1 problem")
    finally:
        follower.stop()
