"""The Streams tab: the list of streams, and the events of one stream."""

from __future__ import annotations

import json
import re
import shlex
import uuid

import httpx
import pytest
from browser.actions import click_button, post_update, select_tab
from browser.audit import audit_on_desktop_and_phone
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker
from support.running_tracker import RunningTracker
from support.secured import SecuredBroker
from support.waiting import wait_until

pytestmark = pytest.mark.slow
EXPECTED_CONSOLE_ERRORS = ("Connecting to", "Fetch API cannot load", "Refused to connect")


def publish(broker, body):
    """Publish one event to the stream `events`."""
    event = {"Event-Id": str(uuid.uuid4()), "Source-Id": "sensor-1", "Syntax": "text/plain", "Body": body}
    event |= {"Timestamp": "2020-06-01T10:00:00Z", "Event-Type": "added"}
    httpx.post(f"{broker.streams}/events/publish", json=event).raise_for_status()


def subscribe_to_events(page):
    select_tab(page, "Streams")
    click_button(page, "Subscribe to events")
    expect(page.locator("#stream-state")).to_have_text("subscribed to events")


def test_subscribed_stream_shows_its_events_with_local_times_and_their_rate(page, broker):
    page.evaluate("() => { window.realNow = Date.now; window.moment = Date.now(); Date.now = () => moment; }")
    subscribe_to_events(page)
    view = page.locator("#panel-streams")
    for number in range(3):
        publish(broker, f"<b>item {number}</b>")
    event_rows = view.locator(".grid tbody tr:not(.gap)")
    expect(event_rows).to_have_count(3)
    expect(event_rows.first.locator("td")).to_have_text(
        ["2020-06-01 22:00:00", "added", "sensor-1", "text/plain", "<b>item 2</b>"]
    )
    page.evaluate("moment += 2000")  # the rate counts completed seconds
    expect(page.locator("#stream-rate")).to_contain_text("1.5/s")
    expect(view.get_by_role("img", name="Events: 1 series, 2 points")).to_be_visible()
    page.evaluate("() => { Date.now = realNow; }")
    click_button(view, "Stop")
    expect(page.locator("#stream-state")).to_contain_text("stopped")
    click_button(view, "Refresh")
    expect(view.get_by_role("row", name=re.compile("events publish .* 3 1 "))).to_be_visible()


def test_chosen_stream_is_in_the_address(page):
    subscribe_to_events(page)
    page.reload()
    expect(page.locator("#stream-state")).to_have_text("subscribed to events")
    click_button(page, "Stop")
    expect(page).to_have_url(re.compile("#streams$"))
    page.evaluate("location.hash = 'streams?stream=absent'")
    expect(page.locator("#panel-streams .notice.error")).to_contain_text("absent")


def test_example_publishes_an_event_and_leaving_the_view_ends_the_subscription(page, broker):
    subscribe_to_events(page)
    _, url, *_, event = shlex.split(page.locator("#panel-streams pre").inner_text(), comments=True)
    httpx.post(url, json=json.loads(event)).raise_for_status()
    expect(page.locator("#panel-streams .grid")).to_contain_text("Hello")
    select_tab(page, "Query")
    wait_until(lambda: httpx.get(f"{broker.http}/health").json()["streams"]["consumers"] == 0)


@pytest.fixture(scope="module")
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
    def inject_javascript_url(route):
        response = route.fetch()
        document = response.json()
        document["dcat:dataset"][0] |= {"dct:title": "linked", "tw:tracker": [{"@id": "javascript:alert(1)"}]}
        route.fulfill(response=response, json=document)

    page.route("**/streams", inject_javascript_url)
    select_tab(page, "Streams")
    expect(page.get_by_role("row", name="linked")).to_be_visible()
    expect(page.locator("#panel-streams table a")).to_have_count(0)
    page.unroute("**/streams")


def test_content_security_policy_blocks_requests_to_other_ports_of_the_host(page, broker, broker_and_tracker):
    other_broker, _ = broker_and_tracker
    try_fetch = """async url => {
        const violation = new Promise(resolve => {
            document.addEventListener("securitypolicyviolation", event => resolve(event.effectiveDirective), {
              once: true });
        });
        return { failed: await fetch(url).then(() => false, () => true), by: await violation };
    }"""
    for other_origin in (other_broker.http, other_broker.streams):
        assert page.evaluate(try_fetch, f"{other_origin}/streams") == {
            "failed": True,
            "by": "connect-src",
        }
    assert page.evaluate("url => fetch(url).then(answer => answer.ok)", f"{broker.streams}/streams")


def test_subscribing_to_a_stream_succeeds_when_the_page_is_opened_under_another_host_name(browser, broker):
    with open_page(browser, broker.http.replace("127.0.0.1", "localhost"), "streams", expected=("http",)) as page:
        subscribe_to_events(page)


def test_example_of_a_secured_broker_sends_a_token(browser, tmp_path):
    with SecuredBroker(tmp_path) as secured:
        url = secured.running.https
        with open_page(browser, url, "login", expected=("Failed to load",), ignore_https_errors=True) as page:
            page.get_by_label("Token", exact=True).fill(secured.token())
            click_button(page, "Use token")
            expect(page.locator("#user")).to_be_visible()
            subscribe_to_events(page)
            command = page.locator("#panel-streams pre").inner_text()
            assert "Authorization: Bearer $TOKEN" in shlex.split(command, comments=True)


def test_events_of_a_query_show_their_rows(browser, axe):
    settings = ("kind=subscription", "query=SELECT * { ?room <urn:t> ?t }")
    broker = RunningBroker.start(*(f"--set=streams.events.{setting}" for setting in settings))
    try:
        with open_page(browser, broker.http, "streams") as page:
            subscribe_to_events(page)
            post_update(broker, "INSERT DATA { <urn:hall> <urn:t> 21 }")
            post_update(broker, "DELETE DATA { <urn:hall> <urn:t> 21 } ; INSERT DATA { <urn:hall> <urn:t> 22 }")
            body = page.locator("#panel-streams .grid tbody tr:not(.gap)").first.locator("td").last
            expect(body).to_have_text(re.compile(r"^\+ .*t: 22.*t: 21"))
            audit_on_desktop_and_phone(page, axe, "query-stream")
    finally:
        broker.stop()


def test_gap_that_outlasts_the_replay_buffer_is_shown(browser, axe):
    broker = RunningBroker.start("--set=streams.events.history_items=4")
    try:
        with open_page(browser, broker.http, "streams", expected=("Failed to load",)) as page:
            # The page's connections stay open while it is offline, so the test ends them as a network would.
            page.evaluate("""() => {
                const realFetch = fetch;
                window.fetch = async (...request) => {
                    const response = await realFetch(...request);
                    if (!response.headers.get("Content-Type")?.includes("event-stream")) return response;
                    const { signal } = (window.connection = new AbortController());
                    return new Response(response.body.pipeThrough(new TransformStream(), { signal }), response);
                };
            }""")
            subscribe_to_events(page)
            bodies = page.locator("#panel-streams .grid tbody tr:not(.gap) td:last-child")
            notice = page.locator(".event-log .notice")

            def publish_while_away(numbers):
                page.route("**/events/stream*", lambda route: route.abort())
                page.evaluate("connection.abort(new TypeError('lost'))")
                expect(page.locator("#stream-state")).to_contain_text("lost")
                for number in numbers:
                    publish(broker, f"m{number}")
                page.unroute_all(behavior="wait")
                expect(page.locator("#stream-state")).to_have_text("subscribed to events")

            publish_while_away([0, 1])
            expect(bodies).to_have_text(["m1", "m0"])
            expect(notice).to_be_hidden()
            publish_while_away(range(2, 20))
            publish(broker, "m20")
            expect(bodies.first).to_have_text("m20")
            expect(notice).to_contain_text("1 gap")
            *later, gap, _, _ = bodies.all_text_contents()
            assert "missing" in gap
            expect(page.locator("#stream-rate")).to_contain_text(f"{len(later) + 2} events")
            audit_on_desktop_and_phone(page, axe, "stream-gap")
            click_button(page, "Stop")
            subscribe_to_events(page)
            expect(notice).to_be_hidden()
    finally:
        broker.stop()
