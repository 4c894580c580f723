"""The views continue when a token has ended unnoticed, and forget what the user may no longer read."""

from __future__ import annotations

import uuid

import pytest
from browser.actions import PANEL, choose_file, click_button, query_status, select_tab, subscribe
from browser.dashboards import build_storing_update
from playwright.sync_api import expect
from support.pages import open_page
from support.secured import PERMISSIONS, SecuredBroker

pytestmark = pytest.mark.slow
HISTORY = ("query=SELECT * { ?sensor <urn:value> ?value }", "key=sensor", "value=value")
FOLLOWER = '[clients.follower]\nscopes = ["query", "subscribe"]\nread = ["*"]\nfollow = ["events"]\n'
RENEWAL_URL = "**/oauth/session/renew"


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    folder = tmp_path_factory.mktemp("renewal")
    settings = [f"store.data={folder / 'data'}", *(f"history.values.{setting}" for setting in HISTORY)]
    with SecuredBroker(folder, *settings, permissions=PERMISSIONS + FOLLOWER) as broker:
        broker.update("INSERT DATA { <urn:a> <urn:value> 1 }").raise_for_status()
        yield broker


@pytest.fixture
def page(browser, secured):
    with open_page(browser, secured.running.https, expected=("Failed to load",), ignore_https_errors=True) as page:
        yield page


def log_in(page, secured, identity):
    """Log in, and return the page's token."""
    page.get_by_label("Client ID").fill(identity)
    page.get_by_label("Secret", exact=True).fill(secured.secret(identity))
    with page.expect_response("**/oauth/session/start") as grant:
        click_button(page, "Log in")
    expect(page.locator("#user")).to_contain_text(identity)
    return grant.value.json()["access_token"]


def refuse_token(page, token):
    """Let the broker refuse the HTTP requests with a token, and let the renewals fail."""

    def replace_token(route):
        headers = route.request.headers
        if headers.get("authorization") == f"Bearer {token}":
            headers |= {"authorization": "Bearer expired"}
        route.continue_(headers=headers)

    page.route("**/*", replace_token)
    page.route(RENEWAL_URL, lambda route: route.abort())


def publish(secured, body):
    event = {"Event-Id": str(uuid.uuid4()), "Source-Id": "s", "Syntax": "text/plain", "Body": body}
    url = f"{secured.running.streams}/events/publish"
    secured.http.post(url, json=event, headers=secured.headers()).raise_for_status()


@pytest.mark.parametrize(
    ("route", "path"),
    [
        ("streams", "/streams"),
        ("operations", "/metrics"),
        ("data", "/query"),
        ("data?history=values", "/history"),
        ("dashboards?stored=past", "/history"),
    ],
)
def test_view_polls_again_after_a_gap_that_outlasts_its_token(page, secured, route, path):
    dashboard = {"title": "Past", "tiles": [{"title": "Values", "history": {"name": "values"}}]}
    secured.update(build_storing_update("past", dashboard)).raise_for_status()
    token = log_in(page, secured, "admin")

    def expect_poll(status):
        return page.expect_response(lambda response: path in response.url and response.status == status)

    with expect_poll(200):
        page.evaluate("route => { location.hash = route }", route)
    with expect_poll(401):
        refuse_token(page, token)
    with expect_poll(401):
        pass
    with expect_poll(200):
        page.unroute(RENEWAL_URL)
    with expect_poll(200):
        pass
    expect(page.locator("main .error:visible")).to_have_count(0)


def test_request_with_an_ended_token_is_repeated_with_the_next_one(page, secured):
    token = log_in(page, secured, "all")
    page.route("**/whoami", lambda route: route.abort())  # the page would notice the end by itself
    refuse_token(page, token)
    page.unroute(RENEWAL_URL)
    select_tab(page, "Streams")
    click_button(page, "Subscribe to events")
    expect(page.locator("#stream-state")).to_have_text("subscribed to events")
    choose_file(page, "data-file", "new.nt", "<urn:new> <urn:p> <urn:o> .")
    expect(page.locator("#import-status .success")).to_have_count(1)


def test_subscription_and_stream_outlast_many_refusals_of_their_token(browser, tmp_path):
    with (
        SecuredBroker(tmp_path, "security.token_s=3", "security.renew_s=600") as secured,
        open_page(browser, secured.running.https, expected=("Failed to load",), ignore_https_errors=True) as page,
    ):
        # The client then waits 1 ms between its attempts, and gives up soon.
        page.route("**/triplewire.js", shorten_retries)
        page.reload()
        log_in(page, secured, "all")
        secured.update("INSERT DATA { <urn:lapse> <urn:p> 'before' }").raise_for_status()
        subscribe(page, "SELECT ?o { <urn:lapse> <urn:p> ?o }")
        page.route(RENEWAL_URL, lambda route: route.abort())
        rows = page.locator(f"{PANEL} .grid tbody tr:not(.gap, .removed):visible")
        expect(rows).to_have_count(0)
        expect(query_status(page)).to_have_text("Reconnecting")
        page.unroute(RENEWAL_URL)
        expect(query_status(page)).to_have_text("Live")
        expect(rows).to_have_text(["before"])

        select_tab(page, "Streams")
        click_button(page, "Subscribe to events")
        expect(page.locator("#stream-state")).to_have_text("subscribed to events")
        publish(secured, "first")
        page.route(RENEWAL_URL, lambda route: route.abort())
        page.wait_for_event("response", lambda response: "/events/" in response.url and response.status == 401)
        publish(secured, "missed")
        page.unroute(RENEWAL_URL)
        expect(page.locator("#panel-streams .grid")).to_contain_text("missed")


def shorten_retries(route):
    response = route.fetch()
    route.fulfill(response=response, body=response.text().replace("MAX_RETRY_MS = 8000", "MAX_RETRY_MS = 1"))


def test_events_vanish_when_the_right_to_follow_is_withdrawn(page, secured):
    log_in(page, secured, "follower")
    select_tab(page, "Streams")
    click_button(page, "Subscribe to events")
    expect(page.locator("#stream-state")).to_have_text("subscribed to events")
    publish(secured, "confidential")
    expect(page.locator("body")).to_contain_text("confidential")
    secured.permissions.write_text(PERMISSIONS + FOLLOWER.replace('["events"]', "[]"), encoding="utf-8")
    secured.http.post("/reload", headers=secured.owner_headers()).raise_for_status()
    expect(page.locator("body")).not_to_contain_text("confidential")


@pytest.mark.parametrize("name", ["data.ttl", "data.csv"])
def test_viewer_who_drops_a_file_is_told_why_it_is_not_imported(page, secured, name):
    log_in(page, secured, "reader")
    choose_file(page, "data-file", name, "")
    expect(page.locator("#import-status .error")).to_contain_text("may only read")
