"""Operations: what the broker says of itself."""

from __future__ import annotations

import re
import threading
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import expect
from support.faults import until
from support.pages import follow, opened, show
from support.running import RunningBroker
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

pytestmark = pytest.mark.slow
SCREENSHOTS = Path(__file__).parents[2] / "build" / "screenshots"
SPARQL = {"Content-Type": "application/sparql-update"}


def test_the_figures_are_the_brokers(browser, fresh_broker):
    """Cards, the rate of updates, their latency, the queries that stand by kind."""
    with opened(browser, fresh_broker.http, "query") as page:
        follow(page, "SELECT * { ?s <urn:operations> ?o }")
        for number in range(5):
            update = f"INSERT DATA {{ <urn:s> <urn:operations> {number} }}"
            httpx.post(f"{fresh_broker.http}/update", data={"update": update}, timeout=30).raise_for_status()
        show(page, "Operations")
        cards = page.locator(".cards div")
        expect(cards.filter(has_text="Subscriptions").first).to_have_text("Subscriptions1")
        expect(cards.filter(has_text="Quads")).to_have_text("Quads5")
        expect(page.get_by_role("img", name=re.compile("Latency of updates: .* within"))).to_be_visible()
        expect(page.get_by_role("img", name=re.compile("Updates a second: 1 series"))).to_be_visible()
        expect(page.locator("#units")).to_contain_text("urn:operations")
        kinds = page.get_by_role("table", name="Subscriptions by kind")
        expect(kinds.get_by_role("row").nth(1)).to_have_text("1joinedselect")


def test_rates_are_of_what_happens_now(browser, fresh_broker):
    """Updates between two readings are seen in the rate and the quantiles."""
    with opened(browser, fresh_broker.http, "operations") as page:
        rate = page.locator(".cards dd").first
        expect(rate).to_have_text("0 /s")
        expect(page.locator("#quantiles")).to_contain_text("p50 \u2013")

        def shown_after_update():
            update = {"update": "INSERT DATA { [] <urn:p> 1 }"}
            httpx.post(f"{fresh_broker.http}/update", data=update, timeout=30).raise_for_status()
            quantiles = page.locator("#quantiles").text_content()
            has_rate = re.fullmatch(r"[0-9.]*[1-9][0-9.]* /s", rate.text_content())
            return has_rate and re.search(r"p50 [0-9.]+ m?s, p99 [0-9.]+ m?s", quantiles)

        until(shown_after_update)


def read_all(socket):
    """Take what comes until the connection ends."""
    with suppress(ConnectionClosed):
        for _ in socket:
            pass


def test_the_one_slow_client_among_twenty_is_seen_and_ended(browser, fresh_broker):
    """It stands first, with what it has not read; after its end the others go on."""
    subscribe = '{"subscribe": {"sparql": "SELECT ?o { <urn:s> <urn:large> ?o }"}}'
    with ExitStack() as stack:
        sockets = [
            stack.enter_context(
                connect(fresh_broker.ws, max_size=None, max_queue=1, compression=None, ping_interval=None)
            )
            for _ in range(20)
        ]
        for socket in sockets:
            socket.send(subscribe)
            socket.recv()
        slow = sockets.pop(7)
        readers = [threading.Thread(target=read_all, args=(socket,), daemon=True) for socket in sockets]
        for reader in readers:
            reader.start()
        for number in range(24):
            update = f"INSERT DATA {{ <urn:s> <urn:large> '{str(number) * 400_000}' }}"
            httpx.post(
                f"{fresh_broker.http}/update", content=update, headers=SPARQL, timeout=30
            ).raise_for_status()
        with opened(browser, fresh_broker.http, "operations") as page:
            rows = page.locator("#connections tr")
            expect(rows).to_have_count(20)
            expect(page.locator("#connections tr.slow")).to_have_count(1)
            expect(rows.first).to_contain_text("slow: it has read nothing for")
            expect(rows.first).to_contain_text(re.compile(r"\d+ changes"))
            SCREENSHOTS.mkdir(parents=True, exist_ok=True)
            page.screenshot(path=SCREENSHOTS / "task-operator.png")
            expect(page.locator("#verdict")).to_have_text("1 thing is wrong")
            expect(page.locator(".alerts")).to_contain_text("websocket 8 does not read")
            rows.first.get_by_role("button", name="End the connection 8").click()
            expect(rows).to_have_count(19)
            expect(page.locator("#connections tr.slow")).to_have_count(0)
        del slow
        assert all(reader.is_alive() for reader in readers)


def test_what_failed_is_told_with_its_cause(browser, fresh_broker):
    """Who sent it, and what was wrong; the same again is counted."""
    with opened(browser, fresh_broker.http, "operations") as page:
        expect(page.locator("#verdict")).to_have_text("Nothing is wrong")
        for _ in range(3):
            refused = httpx.post(
                f"{fresh_broker.http}/update", data={"update": "INSERT DATA { oops }"}, timeout=30
            )
            assert refused.status_code == 400
        expect(page.locator("#errors li")).to_have_count(1)
        expect(page.locator("#errors li")).to_contain_text("POST /update from 127.0.0.1: 400 parsing failed")
        expect(page.locator("#errors li")).to_contain_text("(3 times)")


def test_what_is_wrong_stands_first(browser, tmp_path):
    """A follower that has lost its leader says so by itself."""
    leader = RunningBroker.start("--data", str(tmp_path / "leader"), memory=False)
    follower = RunningBroker.start("--follow", leader.http, memory=False)
    try:
        with opened(browser, follower.http, "operations") as page:
            expect(page.locator("#verdict")).to_have_text("Nothing is wrong")
            leader.stop()
            expect(page.locator(".alerts")).to_contain_text("This broker has lost its leader")
            expect(page.locator(".alerts li").first).to_contain_text("leader:")
            expect(page.locator("#verdict")).to_have_text("1 thing is wrong")
    finally:
        follower.stop()
