"""WebSocket connections: pings, limits, fragments, slow and silent clients, plain HTTP requests, and shutdown."""

from __future__ import annotations

import base64
import json
import logging

import httpx
import pytest
from support.raw import RawHttpConnection
from support.sparql import Sparql
from support.subscriber import Subscriber
from support.waiting import wait_until
from websockets.exceptions import ConnectionClosed

ALL = "SELECT ?s ?o { ?s <p> ?o }"
SUBSCRIBE = json.dumps({"subscribe": {"sparql": ALL}})


@pytest.fixture(scope="module")
def low_limit_broker(broker_with):
    """A broker with small limits."""
    return broker_with(
        "limits.message_bytes=1000",
        "limits.subscriptions_per_socket=2",
        "limits.subscriptions=3",
        "limits.sockets=4",
        "limits.send_queue_messages=50",
        "limits.send_s=0.5",
    )


@pytest.fixture(params=["ws", "http"])
def low_limit_url(request, low_limit_broker):
    """The subscribe URL of each port of the low-limit broker, after the connections of earlier tests have closed."""
    with Sparql(low_limit_broker.http) as sparql:
        sparql.wait_for_health(sockets=0, subscriptions=0)
    return (
        low_limit_broker.ws if request.param == "ws" else f"{low_limit_broker.http.replace('http', 'ws', 1)}/subscribe"
    )


def test_unsubscribe_with_the_reserved_ping_id_is_acknowledged_and_keeps_the_connection(subscriber):
    """The reserved spuid is not an unknown subscription, and the connection stays usable."""
    ping = {"spuid": "urn:triplewire:ping"}
    assert subscriber.exchange({"unsubscribe": ping}) == {"unsubscribed": ping}
    assert subscriber.subscribe(ALL)["sequence"] == 0


def open_raw_websocket(url: str) -> RawHttpConnection:
    """Open a WebSocket connection on a raw socket, which does not answer pings."""
    raw = RawHttpConnection(url.replace("ws", "http", 1))
    key = base64.b64encode(bytes(16)).decode()
    raw.send("GET /subscribe HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n")
    raw.send(f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n\r\n")
    assert raw.line().startswith(b"HTTP/1.1 101")
    while raw.line() != b"\r\n":
        pass
    return raw


def build_frame(text: str, *, opcode: int = 1, fin: bool = True) -> bytes:
    """Return a frame that is masked with zeros."""
    data = text.encode()
    length = bytes([0x80 | len(data)]) if len(data) < 126 else b"\xfe" + len(data).to_bytes(2, "big")
    return bytes([(0x80 if fin else 0) | opcode]) + length + b"\0\0\0\0" + data


@pytest.mark.slow
def test_client_that_ignores_pings_is_disconnected(broker_with):
    running = broker_with(
        "websocket.ping_interval_s=0.2", "websocket.ping_timeout_s=0.2", "websocket.close_timeout_s=0.2"
    )
    with open_raw_websocket(running.ws) as silent, Sparql(running.http) as sparql:
        silent.send(build_frame(SUBSCRIBE))
        assert b"keepalive ping timeout" in silent.rest()
        sparql.wait_for_health(subscriptions=0, sockets=0)


def test_a_client_that_answers_pings_stays_connected(broker_with, caplog):
    caplog.set_level(logging.DEBUG, "websockets.client")
    running = broker_with("websocket.ping_interval_s=0.05", "websocket.ping_timeout_s=30")
    with Subscriber(running.ws) as client:
        wait_until(lambda: caplog.text.count("< PING") >= 3)
        assert client.subscribe(ALL)["sequence"] == 0


def test_fragmented_message_is_reassembled(broker, sparql):
    with open_raw_websocket(broker.ws) as raw:
        raw.send(build_frame(SUBSCRIBE[:10], fin=False), build_frame("beat", opcode=9))
        for byte in build_frame(SUBSCRIBE[10:20], opcode=0, fin=False):
            raw.send(bytes([byte]))
        raw.send(build_frame(SUBSCRIBE[20:], opcode=0))
        sparql.wait_for_health(subscriptions=1)
    with Subscriber(broker.ws) as client:
        client.socket.send(iter(SUBSCRIBE))
        assert client.notification()["sequence"] == 0


def send_oversized_message(client, parts):
    """Send a message over the size limit, whole or in fragments, and wait for the reaction."""
    client.socket.send("x" * 1001 if parts == 1 else iter(["x" * 200] * parts))
    client.hear()


@pytest.mark.parametrize("parts", [1, 10])
def test_message_over_the_size_limit_closes_with_1009(low_limit_url, parts):
    with Subscriber(low_limit_url) as client:
        assert client.exchange({"subscribe": {"sparql": ALL, "x": "x" * 900}})["notification"]["sequence"] == 0
        with pytest.raises(ConnectionClosed) as closed:
            send_oversized_message(client, parts)
    assert closed.value.rcvd.code == 1009


def test_invalid_utf_8_closes_with_1007(broker):
    with Subscriber(broker.ws) as client:
        client.socket.send(b"\xff\xfe", text=True)
        with pytest.raises(ConnectionClosed) as closed:
            client.hear()
    assert closed.value.rcvd.code == 1007


def test_subscription_over_the_limit_is_rejected_until_another_ends(low_limit_broker, low_limit_url):
    """SEPA reports this error with status 500."""
    with Subscriber(low_limit_url) as first, Subscriber(low_limit_url) as second:
        spuid = first.subscribe(ALL)["spuid"]
        first.subscribe(ALL)
        refused = first.exchange({"subscribe": {"sparql": ALL, "alias": "third"}})
        assert (refused["error"], refused["status_code"], refused["alias"]) == (
            "too_many_requests",
            500,
            "third",
        )
        assert "limits.subscriptions_per_socket" in refused["error_description"]

        second.subscribe(ALL)
        refused = second.exchange({"subscribe": {"sparql": ALL}})
        assert "(limits.subscriptions)" in refused["error_description"]
        first.exchange({"unsubscribe": {"spuid": spuid}})
        second.subscribe(ALL)
    with Sparql(low_limit_broker.http) as sparql:
        sparql.wait_for_health(subscriptions=0)


def test_socket_over_the_limit_closes_with_1013_until_another_closes(low_limit_broker, low_limit_url):
    clients = [Subscriber(low_limit_url) for _ in range(4)]
    with Subscriber(low_limit_url) as fifth, pytest.raises(ConnectionClosed) as closed:
        fifth.hear()
    assert closed.value.rcvd.code == 1013
    assert "limits.sockets" in closed.value.rcvd.reason
    events = httpx.get(
        f"{low_limit_broker.http}/subscribe",
        params={"query": ALL},
        headers={"Accept": "text/event-stream"},
        timeout=30,
    )
    assert (events.status_code, events.headers["retry-after"]) == (429, "1")
    assert "limits.sockets" in events.json()["error_description"]

    clients.pop().close()
    with Sparql(low_limit_broker.http) as sparql:
        sparql.wait_for_health(sockets=3)
    with Subscriber(low_limit_url) as fifth:
        fifth.subscribe(ALL)
    for client in clients:
        client.close()


@pytest.mark.slow
def test_subscriber_that_does_not_read_is_closed_without_affecting_others(low_limit_broker, low_limit_url):
    text = "x" * 100_000
    with (
        open_raw_websocket(low_limit_url) as stalled,
        Subscriber(low_limit_url) as reading,
        Sparql(low_limit_broker.http) as sparql,
    ):
        sparql.update("DROP ALL")
        stalled.send(build_frame(SUBSCRIBE))
        reading.subscribe(ALL)
        sparql.wait_for_health(subscriptions=2)
        for number in range(100):
            sparql.update(f"DELETE WHERE {{ <s> <p> ?o }}; INSERT DATA {{ <s> <p> '{number}{text}' }}")
            assert reading.notification()["sequence"] == number + 1
        sparql.wait_for_health(subscriptions=1, sockets=1)
    wait_until(lambda: "is slow and is closed" in low_limit_broker.log)


@pytest.mark.slow
def test_incomplete_handshake_is_disconnected_after_the_open_timeout(broker_with):
    url = broker_with("websocket.open_timeout_s=0.5").ws.replace("ws", "http", 1)
    with RawHttpConnection(url) as silent, RawHttpConnection(url) as slow:
        slow.send("GET /subscribe HT")
        assert silent.rest() == slow.rest() == b""


@pytest.mark.parametrize(
    ("method", "body"), [("GET", None), ("POST", "ASK {}"), ("POST", "x" * 100_000), ("OPTIONS", None)]
)
def test_plain_http_on_the_websocket_port_gets_426_with_an_explanation(broker, method, body):
    url = broker.ws.replace("ws", "http", 1)
    response = httpx.request(
        method, url, content=body, headers={"Content-Type": "application/sparql-query"}, timeout=30
    )

    assert response.status_code == 426
    assert response.headers["upgrade"] == "websocket"
    assert "This port speaks WebSocket" in response.text
    assert "SPARQL over HTTP" in response.text


def test_plain_http_at_the_subscribe_path_gets_406_that_mentions_websocket(sparql):
    response = sparql.http.get("/subscribe")

    assert response.status_code == 406
    assert "WebSocket" in response.json()["error_description"]


def test_unknown_websocket_version_is_told_the_supported_one_on_both_ports(broker):
    headers = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "8"}
    for url in (broker.ws.replace("ws", "http", 1), broker.http):
        response = httpx.get(httpx.URL(url).copy_with(path="/subscribe"), headers=headers, timeout=30)
        assert (response.status_code, response.headers.get("sec-websocket-version")) == (400, "13")


@pytest.mark.parametrize("key", ["", "not base64"])
def test_invalid_handshake_gets_400_on_both_ports(broker, key):
    headers = f"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n"
    for url in (broker.ws.replace("ws", "http", 1), broker.http):
        with RawHttpConnection(url) as raw:
            raw.send(f"GET /subscribe HTTP/1.1\r\nHost: x\r\n{headers}\r\n")
            status, _, body = raw.response()
        assert status == 400
        assert b"Sec-WebSocket-Key" in body


@pytest.mark.slow
def test_shutdown_closes_connections_with_1001_and_logs_no_error(fresh_broker):
    urls = [fresh_broker.ws, f"{fresh_broker.http.replace('http', 'ws', 1)}/subscribe"]
    clients = [Subscriber(url) for url in urls]
    for client in clients:
        client.subscribe(ALL)
    assert fresh_broker.alive
    log = fresh_broker.log_path
    fresh_broker.process.terminate()
    for client in clients:
        with pytest.raises(ConnectionClosed) as closed:
            client.hear()
        assert closed.value.rcvd.code == 1001
        client.close()

    assert fresh_broker.process.wait(30) == 0
    assert "ERROR" not in log.read_text()
    assert "Traceback" not in log.read_text()
    fresh_broker.stop()
