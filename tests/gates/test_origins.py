"""`http.allowed_origins`: the policy, and its enforcement on every port."""

from __future__ import annotations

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


def create_policy(setting):
    return create_origin_policy(load(overrides=[f"http.allowed_origins={setting}"], environment={}))


@pytest.mark.parametrize(
    ("setting", "origin", "host", "is_allowed"),
    [
        ("", None, "localhost:8000", True),
        ("", "http://localhost:8000", "localhost:8000", True),
        ("", "http://localhost:8080", "localhost:8000", False),
        ("local", "http://localhost:8080", "127.0.0.1:8000", True),
        ("local", "https://[::1]", "[::1]:8000", True),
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
    assert (create_policy(setting).find_refusal(origin, host, ("127.0.0.1", 8000)) is None) == is_allowed


def test_any_host_name_is_allowed_on_a_network_address():
    assert create_policy("").find_refusal("http://broker:8000", "broker:8000", ("192.0.2.1", 8000)) is None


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
    for headers in (f"{host}Origin: {FOREIGN}", "Host: rebound.example\r\nX-Forwarded-Host: localhost"):
        status, _, body = exchange(url, start, headers, "\r\n\r\n")
        assert status == 403
        assert b"http.allowed_origins" in body


@pytest.mark.parametrize("headers", [f"Host: localhost\r\nOrigin: {FOREIGN}", "Host: rebound.example"])
def test_repeated_form_post_is_refused_on_the_fast_path_too(restricted, headers):
    body = "update=INSERT+DATA+{<urn:s>+<urn:p>+1}"
    form = f"Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {len(body)}"
    with RawHttpConnection(restricted.http) as raw:
        for _ in range(3):
            raw.send(f"POST /update HTTP/1.1\r\n{headers}\r\n{form}\r\n\r\n{body}")
            status, fields, _ = raw.response()
            assert (status, fields["Access-Control-Allow-Origin"]) == (403, None)
    assert not httpx.get(f"{restricted.http}/query?query=ASK{{?s ?p ?o}}", timeout=30).json()["boolean"]


@pytest.mark.slow
@pytest.mark.promise_cases(1)
def test_only_an_unrestricted_broker_warns_at_its_start_and_on_its_page(broker, restricted):
    for running, warns in ((broker, True), (restricted, False)):
        assert ("http.allowed_origins" in "".join(running.lines)) == warns
        assert ("http.allowed_origins" in httpx.get(running.http, timeout=30).text) == warns
