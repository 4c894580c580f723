"""The Streams tab: the list of streams, and the events of one stream."""

from __future__ import annotations

import re
import uuid

import httpx
import pytest
from browser.actions import select_tab
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker
from support.running_tracker import RunningTracker

pytestmark = pytest.mark.slow


def publish(broker, body):
    """Publish one event to the stream `events`."""
    event = {"Event-Id": str(uuid.uuid4()), "Source-Id": "sensor-1", "Syntax": "text/plain", "Body": body}
    httpx.post(f"{broker.streams}/events/publish", json=event, timeout=30).raise_for_status()


def test_subscribed_stream_shows_its_events_and_rate(browser, broker):
    with open_page(browser, broker.http, "streams") as page:
        expect(page.get_by_role("row", name=re.compile("events publish"))).to_be_visible()
        page.evaluate("() => { window.moment = Date.now(); Date.now = () => moment; }")
        page.get_by_role("button", name="Subscribe to events").click()
        expect(page.locator("#stream-state")).to_have_text("subscribed to events")
        for number in range(3):
            publish(broker, f"<b>item {number}</b>")
        event_rows = page.locator("#panel-streams .grid tbody tr:not(.gap)")
        expect(event_rows).to_have_count(3)
        expect(event_rows.first).to_contain_text("<b>item 2</b>")
        page.evaluate("moment += 1000")  # the rate counts completed seconds
        expect(page.locator("#stream-rate")).to_contain_text("0.3 events per second")
        expect(page.locator("#panel-streams svg.chart")).to_be_visible()
        page.get_by_role("button", name="Stop", exact=True).click()
        expect(page.locator("#stream-state")).to_have_text("stopped")
        page.get_by_role("button", name="Refresh").click()
        expect(page.get_by_role("row", name=re.compile("events publish .* 3 .* 1 Subscribe"))).to_be_visible()


@pytest.fixture
def broker_and_tracker():
    """Start a tracker, and a broker that has one stream in an overlay."""
    tracker = RunningTracker.start()
    settings = (f"relay.trackers={tracker.http}", "relay.port=0", "streams.a-b.overlay=true")
    broker = RunningBroker.start(*(part for setting in settings for part in ("--set", setting)))
    yield broker, tracker
    assert broker.stop() == tracker.stop() == 0


def test_link_to_the_relay_network_opens_the_tracker_page_with_no_window_opener(browser, broker_and_tracker):
    broker, tracker = broker_and_tracker
    with open_page(browser, broker.http, "streams") as page:
        link = page.get_by_role("link", name="Overlay of a-b")
        expect(link).to_be_visible()
        expect(page.locator("#panel-streams table a")).to_have_count(1)
        assert link.get_attribute("rel") == "noopener noreferrer"
        with page.context.expect_page() as other:
            link.click()
        expect(other.value).to_have_url(f"{tracker.http}/#a-b")
        assert other.value.evaluate("opener") is None


def test_tracker_link_with_a_javascript_url_is_not_shown(page):
    served_documents = []

    def inject_javascript_url(route):
        response = route.fetch()
        document = response.json()
        document["dcat:dataset"][0]["tw:tracker"] = [{"@id": "javascript:alert(1)"}]
        route.fulfill(response=response, json=document)
        served_documents.append(document)

    page.route("**/streams", inject_javascript_url)
    select_tab(page, "Streams")
    expect(page.get_by_role("row", name=re.compile("events publish"))).to_be_visible()
    expect(page.locator("#panel-streams table a")).to_have_count(0)
    assert served_documents
    page.unroute("**/streams")


def test_content_security_policy_blocks_requests_to_other_ports_of_the_host(browser, broker, fresh_broker):
    try_fetch = """async url => {
        const violation = new Promise(resolve => {
            document.addEventListener("securitypolicyviolation", event => resolve(event.effectiveDirective), { once: true });
        });
        return { failed: await fetch(url).then(() => false, () => true), by: await violation };
    }"""
    console_errors = ("Connecting to", "Fetch API cannot load", "Refused to connect")
    with open_page(browser, broker.http, "streams", expected=console_errors) as page:
        for other_origin in (fresh_broker.http, fresh_broker.streams):
            assert page.evaluate(try_fetch, f"{other_origin}/streams") == {
                "failed": True,
                "by": "connect-src",
            }
        assert page.evaluate("url => fetch(url).then(answer => answer.ok)", f"{broker.streams}/streams")


def test_subscribing_to_a_stream_succeeds_when_the_page_is_opened_under_another_host_name(browser, broker):
    with open_page(
        browser, broker.http.replace("127.0.0.1", "localhost"), "streams", expected=("http",)
    ) as page:
        page.get_by_role("button", name="Subscribe to events").click()
        expect(page.locator("#stream-state")).to_have_text("subscribed to events")
