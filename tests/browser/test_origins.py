"""Cross-origin access from Chromium, depending on `http.allowed_origins`."""

from __future__ import annotations

import httpx
import pytest
from browser.actions import result_cells, subscribe
from playwright.sync_api import expect
from support.mounted import mounted_broker
from support.pages import CHROMIUM_FLAGS, find_chromium, open_page
from support.running import RunningBroker, free_port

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
        results = httpx.get(f"{target.http}/query", params={"query": "SELECT * { ?s ?p ?o }"}, timeout=30)
        assert len(results.json()["results"]["bindings"]) == (2 if is_listed else 0)
    finally:
        target.stop()


@pytest.mark.promise
@pytest.mark.parametrize("page_host", ["elsewhere.example", "rebound.example", "localhost"])
def test_default_broker_admits_only_pages_of_this_machine(browser, page_host):
    """The test supplies the page itself. Chromium's own protection of local addresses is off."""
    target = RunningBroker.start()
    http, ws = target.http, target.ws
    origin = f"http://{page_host}:{free_port()}"
    if page_host == "rebound.example":
        http, ws = (url.replace("127.0.0.1", page_host) for url in (http, ws))
        origin = http
    is_allowed = page_host == "localhost"
    flags = [
        *CHROMIUM_FLAGS,
        "--host-resolver-rules=MAP *.example 127.0.0.1",
        "--disable-features=LocalNetworkAccessChecks",
    ]
    try:
        with (
            browser.browser_type.launch(executable_path=find_chromium(), args=flags) as own_browser,
            own_browser.new_page() as page,
        ):
            page.route(f"{origin}/page", lambda route: route.fulfill(content_type="text/html", body=""))
            page.goto(f"{origin}/page")
            assert page.evaluate(USE_BROKER, [http, ws]) == [is_allowed] * 3
            read = "(url) => fetch(`${url}/query?query=ASK{}`).then(({ ok }) => ok, () => false)"
            assert page.evaluate(read, http) == is_allowed
        results = httpx.get(f"{target.http}/query", params={"query": "SELECT * { ?s ?p ?o }"}, timeout=30)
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
        results = httpx.get(f"{url}/query?query=SELECT*{{?s?p?o}}", headers={"Cookie": "user=ann"}, timeout=30)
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
        httpx.post(f"{url}/update", data=update, headers={"Cookie": "user=ann"}, timeout=30)
        expect(result_cells(page).first).to_have_text("7")
