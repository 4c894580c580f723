"""Cross-origin access from Chromium, depending on `http.allowed_origins`."""

from __future__ import annotations

import contextlib
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
from browser.actions import result_cells, subscribe
from playwright.sync_api import expect
from support.mounted import mounted_broker
from support.pages import launch_chromium, open_page
from support.running import RunningBroker, free_port
from support.running_relay import RunningRelay
from support.running_tracker import RunningTracker
from support.waiting import wait_until

pytestmark = pytest.mark.slow

USE_BROKER = """async ([http, ws]) => {
  const update = (value) => `INSERT DATA { <urn:s> <urn:p> ${value} }`;
  const post = (options) => fetch(`${http}/update`, { method: "POST", ...options }).catch(() => {});
  await post({ mode: "no-cors", body: new URLSearchParams({ update: update(1) }) });
  await post({ headers: { "Content-Type": "application/sparql-update" }, body: update(2) });
  const subscribe = (source) => new Promise((resolve) => {
    source.onopen = () => source.send?.(JSON.stringify({ subscribe: { sparql: "ASK {}" } }));
    source.onmessage = ({ data }) => resolve("notification" in JSON.parse(data));
    source.onerror = () => resolve(false);
  }).finally(() => source.close());
  return Promise.all([
    new WebSocket(ws),
    new WebSocket(`${http.replace("http", "ws")}/subscribe`),
    new EventSource(`${http}/subscribe?query=ASK{}`),
  ].map(subscribe));
}"""


@pytest.mark.parametrize("is_listed", [False, True])
def test_page_updates_and_subscribes_only_if_its_origin_is_listed(browser, broker, is_listed):
    """The page is another broker's /health, which has no Content-Security-Policy."""
    target = RunningBroker.start("--allow-origin", broker.http if is_listed else "https://app.example")
    try:
        with browser.new_page() as page:
            page.goto(f"{broker.http}/health")
            assert page.evaluate(USE_BROKER, [target.http, target.ws]) == [is_listed] * 3
        results = httpx.get(f"{target.http}/query", params={"query": "SELECT * { ?s ?p ?o }"})
        assert len(results.json()["results"]["bindings"]) == (2 if is_listed else 0)
    finally:
        target.stop()


@pytest.mark.parametrize("page_host", ["elsewhere.example", "rebound.example", "localhost"])
def test_default_broker_admits_only_pages_of_this_machine(resolving_browser, page_host):
    """The test supplies the page itself."""
    target = RunningBroker.start()
    http, ws = target.http, target.ws
    origin = f"http://{page_host}:{free_port()}"
    if page_host == "rebound.example":
        http, ws = (url.replace("127.0.0.1", page_host) for url in (http, ws))
        origin = http
    is_allowed = page_host == "localhost"
    try:
        with resolving_browser.new_page() as page:
            page.route(f"{origin}/page", lambda route: route.fulfill(content_type="text/html", body=""))
            page.goto(f"{origin}/page")
            assert page.evaluate(USE_BROKER, [http, ws]) == [is_allowed] * 3
            read = "(url) => fetch(`${url}/query?query=ASK{}`).then(({ ok }) => ok, () => false)"
            assert page.evaluate(read, http) == is_allowed
        results = httpx.get(f"{target.http}/query", params={"query": "SELECT * { ?s ?p ?o }"})
        assert len(results.json()["results"]["bindings"]) == (2 if is_allowed else 0)
    finally:
        target.stop()


# Its CORS middleware lets every page send cookies.
HOST_WITH_LOGIN = """
from fastapi import FastAPI, Response
from fastapi.middleware.cors import CORSMiddleware
from starlette.requests import HTTPConnection
from triplewire.broker.asgi import Grant, create_app

def authorize(connection):
    return Grant("ann", read="*", write="*", admin=True) if connection.cookies.get("user") == "ann" else None

async def guarded_broker(scope, receive, send):
    await (broker if authorize(HTTPConnection(scope)) else Response(status_code=403))(scope, receive, send)

broker = create_app(%s)
app = FastAPI(lifespan=broker.lifespan)
app.add_middleware(CORSMiddleware, allow_origin_regex=".*", allow_credentials=True, allow_headers=["*"])
app.mount("/tw", %s)

@app.get("/login")
def log_in(response: Response):
    response.set_cookie("user", "ann")
"""
USE_COOKIE = """async (url) => {
  const body = new URLSearchParams({ update: "INSERT DATA { [] <urn:p> 1 }" });
  await fetch(`${url}/update`, { method: "POST", mode: "no-cors", credentials: "include", body });
  const read = (headers) =>
    fetch(`${url}/query?query=ASK{}`, { credentials: "include", headers }).then(({ ok }) => ok, () => false);
  const subscribe = (source) => new Promise((resolve) => {
    source.onopen = () => source.send?.(JSON.stringify({ subscribe: { sparql: "ASK {}" } }));
    source.onmessage = ({ data }) => resolve("notification" in JSON.parse(data));
    source.onerror = () => resolve(false);
  }).finally(() => source.close());
  return Promise.all([
    read({}),
    read({ Authorization: "Bearer anything" }),
    subscribe(new WebSocket(`${url.replace("http", "ws")}/subscribe`)),
    subscribe(new EventSource(`${url}/subscribe?query=ASK{}`, { withCredentials: true })),
  ]);
}"""


@pytest.mark.parametrize(
    ("arguments", "is_allowed"),
    [
        ("authorize=authorize", False),
        ("authorize=authorize, http__allowed_origins=['local']", False),
        ("authorize=authorize, http__allowed_origins=['*', 'PAGE']", True),
        ("", False),
        ("http__allowed_origins=['PAGE']", True),
    ],
)
def test_page_uses_the_cookie_of_a_mounted_broker_only_if_it_is_listed(
    browser, broker, tmp_path, arguments, is_allowed
):
    mounted = "broker" if "authorize" in arguments else "guarded_broker"
    source = HOST_WITH_LOGIN % (arguments.replace("PAGE", broker.http), mounted)
    with mounted_broker(tmp_path, source=source) as url, browser.new_page() as page:
        page.goto(url.replace("/tw", "/login"))
        assert page.evaluate(USE_COOKIE, url) == [True] * 4
        page.goto(f"{broker.http}/health")
        assert page.evaluate(USE_COOKIE, url) == [is_allowed] * 4
        results = httpx.get(f"{url}/query?query=SELECT*{{?s?p?o}}", headers={"Cookie": "user=ann"})
        assert len(results.json()["results"]["bindings"]) == (2 if is_allowed else 1)


def test_foreign_page_can_send_an_authorization_header_if_all_origins_are_allowed(browser, broker, tmp_path):
    script = """async (url) => {
      const response = await fetch(`${url}/query?query=ASK{}`, { headers: { Authorization: "Bearer token" } });
      return (await response.json()).boolean;
    }"""
    with mounted_broker(tmp_path) as url, browser.new_page() as page:
        page.context.add_cookies([{"name": "user", "value": "ann", "url": url}])
        page.goto(f"{broker.http}/health")
        assert page.evaluate(script, url) is True


def test_web_interface_uses_the_login_of_the_host_application(browser, tmp_path):
    cookie = {"name": "user", "value": "ann", "domain": "127.0.0.1", "path": "/"}
    with (
        mounted_broker(tmp_path, source=HOST_WITH_LOGIN % ("authorize=authorize", "broker")) as url,
        open_page(browser, url, "query", storage_state={"cookies": [cookie]}) as page,
    ):
        subscribe(page, "SELECT ?o { <urn:a> <urn:p> ?o }")
        update = {"update": "INSERT DATA { <urn:a> <urn:p> 7 }"}
        httpx.post(f"{url}/update", data=update, headers={"Cookie": "user=ann"})
        expect(result_cells(page).first).to_have_text("7")


# Each kind of request that a page can cause without an Origin header. The script ends when all have a response.
EMBED = """async ([urls, referrerPolicy]) => {
  const embed = (name, attributes) => new Promise((resolve) => {
    const element = Object.assign(document.createElement(name), { referrerPolicy }, attributes);
    element.onload = element.onerror = resolve;
    document.body.append(element);
  });
  for (const url of urls) {
    for (const name of ["img", "script", "iframe"]) await embed(name, { src: `${url}&by=${name}` });
    await embed("link", { rel: "stylesheet", href: `${url}&by=link` });
    await fetch(`${url}&by=fetch`, { mode: "no-cors", referrerPolicy }).catch(() => {});
  }
}"""


@pytest.fixture(scope="module")
def resolving_browser(browser):
    """A browser in which every test name is this machine, and whose own protection of local addresses is off."""
    flags = [
        "--host-resolver-rules=MAP *.example 127.0.0.1, MAP *.internal 127.0.0.1",
        "--disable-features=LocalNetworkAccessChecks",
    ]
    with launch_chromium(browser.browser_type, *flags) as launched:
        yield launched


@pytest.fixture(scope="module")
def servers():
    """The base URLs of a broker's, a relay's and a tracker's ports. Each also answers to the name broker.internal."""
    known_name = "--set", "http.allowed_origins=auto,http://broker.internal:1"
    with contextlib.ExitStack() as stack:
        stack.callback((target := RunningBroker.start(*known_name)).stop)
        stack.callback((tracker := RunningTracker.start(*known_name)).stop)
        stack.callback((relay := RunningRelay.start(*known_name, "--tracker", tracker.http)).stop)
        yield target, relay, tracker


@pytest.mark.parametrize("host", ["127.0.0.1", "broker.internal"])  # only the first gets Sec-Fetch-Site
def test_other_site_reaches_no_data_on_any_port_but_can_link_to_the_page(resolving_browser, servers, host):
    target, relay, tracker = servers
    http = target.http.replace("127.0.0.1", host)
    urls = [
        f"{target.http}/query?query=ASK%7B%7D",
        f"{target.http}/subscribe?query=ASK%7B%7D",
        f"{target.http}/rdf-graph-store?default",
        f"{target.http}/metrics?",
        f"{target.ws.replace('ws', 'http', 1)}?",
        f"{target.streams}/?",
        f"{target.streams}/events/stream?",
        f"{relay.streams}/news/stream?",
        f"{relay.links.replace('ws', 'http', 1)}/metrics?",
        f"{tracker.http}/metrics?",
    ]
    urls = [url.replace("127.0.0.1", host) for url in urls]
    origin = f"http://elsewhere.example:{free_port()}"
    with resolving_browser.new_page() as page:
        # The browser hides the responses from the page, but its network log has their status.
        statuses = []
        network = page.context.new_cdp_session(page)
        network.on("Network.responseReceivedExtraInfo", lambda event: statuses.append(event["statusCode"]))
        network.send("Network.enable")
        links = f'<a href="{http}/">page</a> <a href="{urls[0]}">data</a>'
        page.route(f"{origin}/page", lambda route: route.fulfill(content_type="text/html", body=links))
        page.goto(f"{origin}/page")
        for referrer_policy in ("no-referrer", "unsafe-url"):
            page.evaluate(EMBED, [urls, referrer_policy])
        assert statuses == [403] * (2 * 5 * len(urls))
        with page.expect_response(urls[0]) as response:
            page.get_by_text("data").click()
        assert response.value.status == 403
        page.goto(f"{origin}/page")
        page.get_by_text("page").click()
        expect(page.get_by_role("tab", name="Query")).to_be_visible()
        assert page.evaluate("fetch('/query?query=ASK{}').then(({ status }) => status)") == 200


class NoReferrerProxy(BaseHTTPRequestHandler):
    """A reverse proxy for GET requests that hardens each response, and records its status."""

    def do_GET(self):
        response = self.server.client.get(self.path, headers=dict(self.headers))
        self.server.statuses[self.path] = response.status_code
        self.send_response(response.status_code)
        self.send_header("Content-Type", response.headers.get("content-type", ""))
        self.send_header("Referrer-Policy", "no-referrer")
        self.end_headers()
        self.wfile.write(response.content)

    def log_message(self, *_):
        pass


def test_web_interface_works_behind_a_proxy_that_forbids_referrers(resolving_browser):
    with ThreadingHTTPServer(("127.0.0.1", 0), NoReferrerProxy) as proxy:
        origin = f"http://broker.internal:{proxy.server_port}"  # which gets no Sec-Fetch-Site
        target = RunningBroker.start("--allow-origin", origin)
        proxy.statuses = {}
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            with httpx.Client(base_url=target.http) as proxy.client, resolving_browser.new_page() as page:
                page.goto(origin)
                page.get_by_role("tab", name="Data", exact=True).click()
                wait_until(lambda: {"/whoami", "/prefixes"} <= proxy.statuses.keys())
                assert page.evaluate("fetch('/query?query=ASK{}').then(({ status }) => status)") == 200
                assert 403 not in proxy.statuses.copy().values()
        finally:
            proxy.shutdown()
            target.stop()
