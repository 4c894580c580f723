"""The page of a broker with public data, and passwords that a real browser has stored."""

from __future__ import annotations

import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from browser.actions import PANEL, select_tab, subscribe
from browser.audit import audit_on_desktop_and_phone, save_screenshots
from playwright.sync_api import expect
from support.pages import open_page
from support.running import RunningBroker
from support.secured import PERMISSIONS, SecuredBroker

pytestmark = pytest.mark.slow

PUBLIC_PERMISSIONS = f'{PERMISSIONS}\n[anonymous]\nscopes = ["query", "subscribe"]\nread = ["default"]\n'
DATA = """DROP ALL ; PREFIX : <http://example.org/> INSERT DATA {
  :kitchen a :Room ; rdfs:label "Kitchen" ; :note "for everybody" . GRAPH <urn:staff> { :kitchen :note "for staff" }
}"""
NOTES = "SELECT ?note { { ?s <http://example.org/note> ?note } UNION { GRAPH ?g { ?s ?p ?note } } }"
FETCH_STATUS = "async ([path, method]) => (await fetch(path, { method })).status"
READ_WITH_CREDENTIALS = """async url => {
  const query = `${url}/secure/query?query=ASK{}`;
  const body = new URLSearchParams({ update: "INSERT DATA { <urn:s> <urn:p> 1 }" });
  await fetch(`${url}/update`, { method: "POST", mode: "no-cors", credentials: "include", body });
  await new Promise(onerror => Object.assign(new Image(), { onerror, src: query }));
  return fetch(query, { credentials: "include" }).then(({ ok }) => ok, () => false);
}"""
SUBMIT_FORM = """url => {
  document.body.innerHTML = `<form method="post" action="${url}/update">
    <input name="update" value="INSERT DATA { <urn:s> <urn:p> 2 }"></form>`;
  document.forms[0].submit();
}"""


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("public"), permissions=PUBLIC_PERMISSIONS) as broker:
        yield broker


@pytest.fixture
def page(browser, secured):
    """The page without a login. Any refused request fails the test, because the console reports it."""
    secured.update(DATA).raise_for_status()
    with open_page(browser, secured.running.https, ignore_https_errors=True) as page:
        expect(page.locator("#user")).to_have_text("Log in")
        yield page


def log_in(page, secured):
    page.locator("#user").get_by_role("button", name="Log in").click()
    page.get_by_label("Client ID").fill("all")
    page.get_by_label("Secret", exact=True).fill(secured.secret("all"))
    page.get_by_role("button", name="Log in", exact=True).click()
    expect(page.locator("#user")).to_contain_text("Logged in as all")


def test_visitor_sees_live_public_data_without_a_refused_request(page, secured, axe):
    expect(page.locator("main")).to_contain_text("Room")
    audit_on_desktop_and_phone(page, axe, "public")
    for tab in "Update", "Operations", "Streams":
        expect(page.get_by_role("tab", name=tab)).to_be_hidden()
    select_tab(page, "Dashboards")
    subscribe(page, NOTES)
    secured.update("INSERT DATA { <urn:hall> <http://example.org/note> 'news' }").raise_for_status()
    expect(page.locator(f"{PANEL} .grid")).to_contain_text("news")
    expect(page.locator(f"{PANEL} .grid")).not_to_contain_text("for staff")


def test_visitor_logs_in_at_the_same_view_and_is_anonymous_again_only_by_choice(page, secured):
    select_tab(page, "Query")
    other_window = page.context.new_page()
    other_window.goto(secured.running.https)
    expect(other_window.locator("#user")).to_have_text("Log in")
    log_in(page, secured)
    expect(page.get_by_role("tab", name="Query")).to_have_attribute("aria-selected", "true")
    expect(other_window.locator("#user")).to_contain_text("Logged in as all")
    other_window.close()
    subscribe(page, NOTES)
    expect(page.locator(f"{PANEL} .grid")).to_contain_text("for staff")
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_role("button", name="Continue without logging in")).to_be_visible()
    save_screenshots(page, "public-login")
    page.get_by_role("button", name="Continue without logging in").click()
    expect(page.locator("#user")).to_have_text("Log in")
    select_tab(page, "Query")
    assert "for staff" not in page.content()
    page.reload()
    expect(page.locator("#user")).to_have_text("Log in")


def test_page_asks_for_a_login_once_the_data_is_no_longer_public(browser, tmp_path):
    with (
        SecuredBroker(tmp_path, permissions=PUBLIC_PERMISSIONS) as secured,
        open_page(browser, secured.running.https, expected=("Failed to load",), ignore_https_errors=True) as page,
    ):
        expect(page.locator("#user")).to_have_text("Log in")
        secured.permissions.write_text(PERMISSIONS)
        secured.http.post("/reload", headers=secured.owner_headers()).raise_for_status()
        expect(page.get_by_label("Client ID")).to_be_visible()
        expect(page.get_by_role("button", name="Continue without logging in")).to_be_hidden()


def answer_challenges(page, credentials):
    """Answer each challenge for which Chromium would open its dialog, and return the list of their URLs."""
    devtools = page.context.new_cdp_session(page)
    urls = []

    def answer(event):
        urls.append(event["request"]["url"])
        response = {"response": "ProvideCredentials", "username": credentials[0], "password": credentials[1]}
        devtools.send("Fetch.continueWithAuth", {"requestId": event["requestId"], "authChallengeResponse": response})

    devtools.on("Fetch.authRequired", answer)
    devtools.on(
        "Fetch.requestPaused", lambda event: devtools.send("Fetch.continueRequest", {"requestId": event["requestId"]})
    )
    devtools.send("Fetch.enable", {"handleAuthRequests": True})
    return urls


class PasswordProxy(BaseHTTPRequestHandler):
    """A server that once had the broker's port, and had the browser store a password for it."""

    def do_GET(self):
        self.send_response(200 if "Authorization" in self.headers else 401)
        self.send_header("WWW-Authenticate", 'Basic realm="proxy"')
        self.send_header("Content-Length", "0")
        self.end_headers()


def test_browser_is_never_asked_for_a_password(browser, secured):
    with browser.new_page() as page:
        challenges = answer_challenges(page, ("all", secured.secret("all")))
        page.goto(f"{secured.running.http}/health")
        for path in "/update", "/secure/query", "/rdf-graph-store?graph=urn:staff", "/oauth/token":
            assert page.evaluate(FETCH_STATUS, [path, "POST"]) == 401
        assert not challenges


def test_stored_password_is_useless_to_other_sites(browser, broker, tmp_path):
    with SecuredBroker(tmp_path) as secured:
        credentials = "all", secured.secret("all")
    with browser.new_page() as page, ExitStack() as stack:
        challenges = answer_challenges(page, credentials)
        with ThreadingHTTPServer(("127.0.0.1", 0), PasswordProxy) as proxy:
            threading.Thread(target=proxy.serve_forever, daemon=True).start()
            url = f"http://127.0.0.1:{proxy.server_port}"
            page.goto(f"{url}/")
            proxy.shutdown()
        assert challenges == [f"{url}/"]
        arguments = "--secure", "--http-port", str(proxy.server_port), f"--set=security.directory={tmp_path}/security"
        target = RunningBroker.start(*arguments, "--set=log.level=INFO")
        stack.callback(target.stop)
        page.goto(f"{url}/health")
        assert page.evaluate(FETCH_STATUS, ["/query?query=ASK{}", "GET"]) == 200  # with the stored password

        page.goto(f"{broker.http}/health")
        assert page.evaluate(READ_WITH_CREDENTIALS, url) is False
        with page.expect_navigation() as navigation:
            page.evaluate(SUBMIT_FORM, url)
        assert navigation.value.status == 403
        assert target.log.count("403 origin_not_allowed") >= 4
        assert page.evaluate("async () => (await (await fetch('/query?query=ASK{?s ?p ?o}')).json()).boolean") is False
