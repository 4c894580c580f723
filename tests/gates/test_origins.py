"""`http.allowed_origins`: the policy, and its enforcement on every port."""

from __future__ import annotations

import socket

import httpx
import pytest
from support.raw import RawHttpConnection, exchange
from support.running import RunningBroker

from triplewire.broker.config import load
from triplewire.broker.errors import ConfigError
from triplewire.gates.origins import create_origin_policy

LISTED, FOREIGN = "https://app.example", "https://elsewhere.example"
UPGRADE = (
    "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
)
LOOPBACK, NETWORK = ("127.0.0.1", 8000), ("192.0.2.1", 8000)
CLIENTS = {
    "chromium": {"user-agent": "Mozilla/5.0 AppleWebKit/537.36 (KHTML, like Gecko)", "accept-language": "en"},
    "disguised page": {"user-agent": "curl/8", "accept-language": "*"},
    "curl": {"user-agent": "curl/8"},
    "node": {"user-agent": "node", "accept-language": "*", "sec-fetch-mode": "cors"},
}


def create_policy(setting, *overrides):
    return create_origin_policy(load(overrides=[f"http.allowed_origins={setting}", *overrides], environment={}))


@pytest.mark.parametrize(
    ("setting", "origin", "host", "is_allowed"),
    [
        ("", None, "localhost:8000", True),
        ("", "http://localhost:8000", "localhost:8000", True),
        ("", "http://localhost:8080", "localhost:8000", False),
        ("local", "http://localhost:8080", "127.0.0.1:8000", True),
        ("local", "https://[::1]", "[::1]:8000", True),
        ("local", "http://0.0.0.0:8080", "localhost:8000", True),
        ("local", "http://192.0.2.1:8080", "192.0.2.1:8000", True),
        ("local", "http://192.0.2.2:8080", "192.0.2.1:8000", False),
        ("local", "null", "localhost", False),
        ("local", "", "localhost", False),
        ("local", "http://localhost.example", "localhost", False),
        ("local", "http://127.0.0.1.example", "localhost", False),
        ("local", "http://rebound.example:8000", "rebound.example:8000", False),
        ("local", None, "rebound.example", False),
        ("HTTPS://App.example:443/", LISTED, "localhost", True),
        (LISTED, "http://app.example", "localhost", False),
        (LISTED, f"{LISTED}:444", "localhost", False),
        (LISTED, None, "app.example", True),
    ],
)
def test_policy_on_a_loopback_address(setting, origin, host, is_allowed):
    headers = {"host": host} if origin is None else {"host": host, "origin": origin}
    assert (create_policy(setting).find_refusal(headers, LOOPBACK) is None) == is_allowed


@pytest.mark.parametrize(
    ("address", "host", "allowed_clients"),
    [
        (LOOPBACK, "rebound.example:8000", set()),
        (LOOPBACK, "host.docker.internal:8000", {"curl", "node"}),
        (LOOPBACK, f"{socket.gethostname()}:8000", CLIENTS.keys()),
        (NETWORK, "rebound.example:8000", {"curl", "node"}),
        (NETWORK, "rebound.example.:8000", {"curl", "node"}),
        (NETWORK, "local.rebound.example", {"curl", "node"}),
        (NETWORK, "a$b.rebound.example", {"curl", "node"}),
        (NETWORK, "app.example", CLIENTS.keys()),
        (NETWORK, "nas:8000", CLIENTS.keys()),
        (NETWORK, "nas.local:8000", CLIENTS.keys()),
        (NETWORK, "192.0.2.7:8000", CLIENTS.keys()),
        (NETWORK, "[2001:db8::7]:8000", CLIENTS.keys()),
        (NETWORK, "localhost:8000", CLIENTS.keys()),
    ],
)
def test_browser_cannot_use_a_name_that_another_site_controls(address, host, allowed_clients):
    policy = create_policy(f"auto,{LISTED}")
    refusals = {name: policy.find_refusal(headers | {"host": host}, address, "/") for name, headers in CLIENTS.items()}
    assert {name for name, refusal in refusals.items() if refusal is None} == allowed_clients


@pytest.mark.parametrize(
    ("headers", "path", "is_allowed"),
    [
        ({"sec-fetch-site": "same-origin"}, "/query", True),
        ({"sec-fetch-site": "none"}, "/query", True),
        ({"sec-fetch-site": "none", "sec-purpose": "prefetch"}, "/query", False),
        ({"sec-fetch-site": "cross-site"}, "/query", False),
        ({"sec-fetch-site": "same-site"}, "/query", False),
        ({"sec-fetch-site": "cross-site", "referer": f"{FOREIGN}/"}, "/query", False),
        ({"sec-fetch-site": "cross-site", "referer": f"{LISTED}/page?a=b"}, "/query", True),
        ({"sec-fetch-site": "same-site", "referer": "http://localhost:5173/"}, "/query", True),
        ({"sec-fetch-site": "cross-site", "sec-fetch-dest": "document"}, "/query", False),
        ({"sec-fetch-site": "cross-site", "sec-fetch-dest": "document"}, "/", True),
        ({"sec-fetch-site": "cross-site", "sec-fetch-dest": "document"}, None, False),
        ({"sec-fetch-site": "cross-site", "sec-fetch-dest": "iframe"}, "/", False),
        ({}, "/query", False),
        ({}, "/", True),
        ({"referer": "http://192.0.2.1:8000/"}, "/query", True),
        ({"referer": f"{FOREIGN}/http://192.0.2.1:8000/"}, "/query", False),
    ],
)
def test_browser_must_show_an_allowed_page_also_without_an_origin(headers, path, is_allowed):
    headers = headers | CLIENTS["chromium"] | {"host": "192.0.2.1:8000"}
    assert (create_policy(f"auto,{LISTED}").find_refusal(headers, NETWORK, path) is None) == is_allowed


@pytest.mark.parametrize("origin", ["http://sepa.example:9000", "sepa.example:9000"])
def test_websocket_library_may_name_the_broker_as_its_origin(origin):
    headers = {"host": "sepa.example:9000", "origin": origin, "upgrade": "websocket"}
    assert create_policy("auto").find_refusal(headers, NETWORK) is None


def test_broker_with_logins_admits_all_pages_unless_origins_are_chosen():
    logins = "security.enabled=true", "security.directory=keys"
    assert create_policy("auto", *logins) is None
    policy = create_policy("local", *logins)
    assert policy.find_refusal(CLIENTS["chromium"] | {"host": "broker.example"}, NETWORK, "/") is None
    assert policy.find_refusal({"host": "broker.example", "origin": FOREIGN}, NETWORK).code == "origin_not_allowed"


@pytest.mark.parametrize("entry", ["app.example", f"{LISTED}/page", "https://*.example", "null"])
def test_entry_that_is_not_an_origin_is_refused(entry):
    with pytest.raises(ConfigError, match=r"http\.allowed_origins"):
        create_policy(entry)


@pytest.fixture(scope="module", params=["stream.workers=0", pytest.param("stream.workers=1", marks=pytest.mark.slow)])
def restricted(request):
    broker = RunningBroker.start(
        "--allow-origin", LISTED, "--set", request.param, "--set", "http.trusted_proxies=127.0.0.1"
    )
    yield broker
    assert broker.stop() == 0


@pytest.mark.parametrize(
    ("port", "target", "extra_headers"),
    [
        ("http", "GET /health", ""),
        ("http", "OPTIONS /update", ""),
        ("http", "GET /query?query=ASK%7B%7D", ""),
        ("http", "GET /subscribe?query=ASK%7B%7D", "Accept: text/event-stream\r\n"),
        ("http", "GET /subscribe", UPGRADE),
        ("ws", "GET /subscribe", UPGRADE),
        ("streams", "GET /events/stream", ""),
        ("streams", "GET /events/stream", UPGRADE),
    ],
)
def test_every_port_checks_origin_and_host(restricted, port, target, extra_headers):
    url, start = getattr(restricted, port), f"{target} HTTP/1.1\r\n{extra_headers}"
    host = f"Host: {url.split('/')[2]}\r\n"
    for origin in (None, LISTED, restricted.http, restricted.http.replace("127.0.0.1", "localhost")):
        with RawHttpConnection(url) as raw:
            raw.send(start, host, f"Origin: {origin}\r\n" if origin else "", "\r\n")
            assert int(raw.line().split()[1]) < 300, origin
    for headers in (
        f"{host}Origin: {FOREIGN}",
        f"{host}Sec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: image",
        "Host: rebound.example\r\nX-Forwarded-Host: localhost",
    ):
        status, _, body = exchange(url, start, headers, "\r\n\r\n")
        assert status == 403
        assert b"http.allowed_origins" in body


@pytest.mark.parametrize(
    "headers",
    [f"Host: localhost\r\nOrigin: {FOREIGN}", "Host: localhost\r\nSec-Fetch-Site: cross-site", "Host: rebound.example"],
)
def test_repeated_form_post_is_refused_on_the_fast_path_too(restricted, headers):
    body = "update=INSERT+DATA+{<urn:s>+<urn:p>+1}"
    form = f"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {len(body)}"
    with RawHttpConnection(restricted.http) as raw:
        for _ in range(3):
            raw.send(f"POST /update HTTP/1.1\r\n{headers}\r\n{form}\r\n\r\n{body}")
            status, fields, _ = raw.response()
            assert (status, fields["Access-Control-Allow-Origin"]) == (403, None)
    assert not httpx.get(f"{restricted.http}/query?query=ASK{{?s ?p ?o}}", timeout=30).json()["boolean"]


@pytest.mark.parametrize(("port", "path"), [("http", "/health"), ("ws", "/subscribe"), ("streams", "/")])
def test_default_settings_admit_only_pages_of_this_machine(broker, port, path):
    url = getattr(broker, port)
    start = f"GET {path} HTTP/1.1\r\n{UPGRADE if port == 'ws' else ''}"
    for headers, is_allowed in [
        ("Host: localhost\r\nOrigin: http://localhost:5173", True),
        (f"Host: localhost\r\nOrigin: {FOREIGN}", False),
        ("Host: localhost\r\nOrigin: null", False),
        ("Host: rebound.example", False),
    ]:
        with RawHttpConnection(url) as raw:
            raw.send(start, headers, "\r\n\r\n")
            assert (int(raw.line().split()[1]) != 403) == is_allowed, headers
