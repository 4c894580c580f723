"""HTTP versions, keep-alive, upgrades and limits of a connection.

The tests use raw sockets, because no client library sends such bytes.
"""

from __future__ import annotations

import gzip
import json
import socket
import zlib

import pytest
from support.raw import RawHttpConnection, exchange
from support.sparql import Sparql
from support.subscriber import Subscriber
from support.waiting import wait_until

from triplewire.broker.errors import TooManyRequests
from triplewire.gates.http.body_budget import RequestBodyMemoryBudget

ASK = "GET /query?query=ASK%20%7B%7D HTTP/1.1\r\nHost: x\r\n"
HEALTH = "GET /health HTTP/1.1\r\nHost: x\r\n\r\n"
POST = "POST /query HTTP/1.1\r\nHost: x\r\nContent-Type: application/sparql-query\r\n"
H2C = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQCAAAAAAIAAAAA\r\n"
ASK_TRUE_BODY = b'{"head":{},"boolean":true}'


@pytest.fixture(scope="module")
def short_timeout_broker(broker_with):
    """A broker with short timeouts."""
    return broker_with(
        "http.header_timeout_s=1",
        "http.body_timeout_s=0.3",
        "http.keep_alive_s=1",
        "limits.body_bytes=100000",
    )


@pytest.fixture(scope="module")
def low_limit_broker(broker_with):
    """A broker with low limits on bodies and sockets."""
    return broker_with(
        "limits.body_bytes=100000",
        "limits.bodies_bytes=150000",
        "limits.address_sockets=4",
        "http.body_timeout_s=600",
    )


def test_http_1_1_connection_is_reused_by_default(broker):
    with RawHttpConnection(broker.http) as raw:
        for _ in range(3):
            raw.send(ASK, "\r\n")
            assert raw.response()[::2] == (200, ASK_TRUE_BODY)


def test_connection_close_header_closes_the_connection(broker):
    with RawHttpConnection(broker.http) as raw:
        raw.send(ASK, "Connection: close\r\n\r\n")

        status, headers, body = raw.response()
        assert (status, headers["connection"], body) == (200, "close", ASK_TRUE_BODY)
        assert raw.rest() == b""


def test_pipelined_requests_are_answered_in_order(broker):
    with RawHttpConnection(broker.http) as raw:
        raw.send(ASK, "\r\n", POST, "Content-Length: 6\r\n\r\nSELECT", HEALTH, ASK, "\r\n")

        responses = [raw.response() for _ in range(4)]
        assert [status for status, _, _ in responses] == [200, 400, 200, 200]
        assert json.loads(responses[2][2])["status"] == "ok"


def test_request_sent_byte_by_byte_is_served(broker):
    with RawHttpConnection(broker.http) as raw:
        for byte in f"{POST}Content-Length: 6\r\n\r\nASK {{}}":
            raw.send(byte)

        assert raw.response()[::2] == (200, ASK_TRUE_BODY)


def test_chunked_body_with_extensions_and_trailers_is_read(broker):
    body = "3;x=y\r\nASK\r\n3\r\n {}\r\n0\r\nDigest: no\r\n\r\n"

    assert exchange(broker.http, POST, "Transfer-Encoding: chunked\r\n\r\n", body)[::2] == (
        200,
        ASK_TRUE_BODY,
    )


def test_expect_100_continue_gets_an_interim_response(broker):
    """RFC 9110, 10.1.1. curl sends this header before large bodies."""
    with RawHttpConnection(broker.http) as raw:
        raw.send(POST, "Expect: 100-continue\r\nContent-Length: 6\r\n\r\n")

        assert raw.line() == b"HTTP/1.1 100 Continue\r\n"
        assert raw.line() == b"\r\n"
        raw.send("ASK {}")
        assert raw.response()[::2] == (200, ASK_TRUE_BODY)


def test_oversized_body_gets_413_instead_of_100_continue(broker):
    with RawHttpConnection(broker.http) as raw:
        raw.send(POST, "Expect: 100-continue\r\nContent-Length: 99999999999\r\n\r\n")

        assert raw.line().startswith(b"HTTP/1.1 413")


@pytest.mark.parametrize("headers", ["", "Host: x\r\n", "Connection: keep-alive\r\n"])
def test_http_1_0_response_has_a_length_and_closes_the_connection(broker, headers):
    with RawHttpConnection(broker.http) as raw:
        raw.send("GET /query?query=ASK%20%7B%7D HTTP/1.0\r\n", headers, "\r\n")

        status, fields, body = raw.response()
        assert (status, fields["content-length"], body) == (200, str(len(ASK_TRUE_BODY)), ASK_TRUE_BODY)
        assert raw.rest() == b""


def test_large_http_1_0_response_is_unchunked_and_ends_with_the_connection(broker, sparql):
    """HTTP/1.0 has no chunks (RFC 9112, 6.1)."""
    values = "VALUES ?a { 0 1 2 3 4 5 6 7 8 9 }"
    query = "SELECT * { " + " ".join(values.replace("?a", f"?{name}") for name in "abcd") + " }"
    expected = sparql.query(query, accept="text/csv").text
    with RawHttpConnection(broker.http) as raw:
        raw.send("POST /query HTTP/1.0\r\nAccept: text/csv\r\nContent-Type: application/sparql-query\r\n")
        raw.send(f"Content-Length: {len(query)}\r\n\r\n{query}")

        head, _, body = raw.rest().partition(b"\r\n\r\n")
    assert b"transfer-encoding" not in head
    assert b"content-length" not in head
    assert body.decode() == expected
    assert len(body) > 64 * 1024


@pytest.mark.parametrize("method", ["POST", "GET"])
def test_unsupported_upgrade_is_ignored(broker, method):
    """RFC 9110, 7.8. Java's HTTP client asks for h2c on every request, and its body must not be lost."""
    request = f"{POST}{H2C}Content-Length: 6\r\n\r\nASK {{}}" if method == "POST" else f"{ASK}{H2C}\r\n"
    with RawHttpConnection(broker.http) as raw:
        for _ in range(2):
            raw.send(request, HEALTH)
            assert raw.response()[::2] == (200, ASK_TRUE_BODY)
            assert raw.response()[0] == 200
        raw.send(request[:-3])
        raw.send(request[-3:])
        assert raw.response()[::2] == (200, ASK_TRUE_BODY)


@pytest.mark.parametrize(
    ("request_", "expected_text"),
    [
        ("FETCH /query HTTP/1.1\r\n\r\n", "Invalid method"),
        ("\x16\x03\x01\x02\x00\x01", "not an HTTP request"),
        ("GET /caf\u00e9 HTTP/1.1\r\nHost: x\r\n\r\n", "Invalid char in url"),
        ("CONNECT example.org:443 HTTP/1.1\r\nHost: x\r\n\r\n", "not a proxy"),
        ("GET / HTTP/3.7\r\n\r\n", "not an HTTP request"),
        (f"{POST}Content-Length: six\r\n\r\n", "Content-Length"),
        (f"{POST}Content-Length: 3\r\nContent-Length: 4\r\n\r\nASK", "Content-Length"),
        (f"{POST}Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", "Transfer-Encoding"),
        (f"{POST}Transfer-Encoding: chunked\r\n\r\nxyz\r\n", "chunk size"),
        (f"{ASK}No colon here\r\n\r\n", "header"),
        (f"{ASK}X: a\0b\r\n\r\n", "header value"),
        (f"{ASK}: empty\r\n\r\n", "header"),
    ],
)
def test_malformed_request_gets_400_and_closes_the_connection(broker, request_, expected_text):
    """The connection must close because the start of the next request is unknown."""
    with RawHttpConnection(broker.http) as raw:
        raw.send(request_)

        status, headers, body = raw.response()
        assert (status, headers["connection"]) == (400, "close")
        assert expected_text in json.loads(body)["error_description"]
        assert raw.rest() == b""


def test_oversized_headers_get_431(broker):
    with RawHttpConnection(broker.http) as raw:
        raw.send(ASK, "X-Filler: ", "x" * 600_000)

        status, _, body = raw.response()
        assert status == 431
        assert "262144 bytes" in json.loads(body)["error_description"]


def test_url_up_to_64_kib_is_accepted_and_a_longer_one_gets_414(broker):
    request = "GET /query?query=ASK%20%7B%7D%23{} HTTP/1.1\r\nHost: x\r\nCookie: {}\r\n\r\n"

    assert exchange(broker.http, request.format("x" * 65_000, "x" * 100_000))[::2] == (200, ASK_TRUE_BODY)
    status, _, body = exchange(broker.http, request.format("x" * 70_000, ""))
    assert status == 414
    assert "POST" in json.loads(body)["error_description"]


@pytest.mark.slow
def test_client_with_incomplete_headers_is_disconnected_after_the_header_timeout(short_timeout_broker):
    with (
        RawHttpConnection(short_timeout_broker.http) as silent,
        RawHttpConnection(short_timeout_broker.http) as slow,
    ):
        slow.send("GET /query?query=A")
        assert silent.rest() == slow.rest() == b""


def test_incomplete_body_gets_504_after_the_body_timeout(short_timeout_broker):
    status, _, body = exchange(short_timeout_broker.http, POST, "Content-Length: 6\r\n\r\nASK")

    assert status == 504
    assert json.loads(body)["error"] == "request_timeout"
    assert "http.body_timeout_s" in json.loads(body)["error_description"]


@pytest.mark.slow
def test_client_that_keeps_sending_a_rejected_body_slowly_is_disconnected(short_timeout_broker):
    with RawHttpConnection(short_timeout_broker.http) as raw:
        raw.send(POST, "Content-Length: 99999999999\r\n\r\nASK")
        assert raw.response()[0] == 413
        raw.send("more")
        assert raw.rest() == b""


def test_client_that_sends_all_of_an_oversized_body_receives_413(low_limit_broker):
    """Most clients read only after they have sent everything. The connection stays usable."""
    with Sparql(low_limit_broker.http) as sparql:
        for _ in range(2):
            response = sparql.post_update("#" * 5_000_000)
            assert (response.status_code, response.json()["error"]) == (413, "too_large")
            assert sparql.ask("ASK {}")


@pytest.mark.slow
def test_half_sent_request_does_not_block_shutdown(fresh_broker):
    log = fresh_broker.log_path
    with RawHttpConnection(fresh_broker.http) as raw, RawHttpConnection(fresh_broker.http) as silent:
        raw.send(POST, "Content-Length: 6\r\n\r\nASK")
        silent.send("GET /health HTTP/1.1\r\n")
        fresh_broker.process.terminate()
        assert fresh_broker.process.wait(30) == 0
    assert "Traceback" not in log.read_text()
    fresh_broker.stop()


@pytest.mark.slow
def test_idle_connection_is_closed_after_the_keep_alive_timeout(short_timeout_broker):
    with RawHttpConnection(short_timeout_broker.http) as raw:
        raw.send(HEALTH)
        assert raw.response()[0] == 200
        assert raw.rest() == b""


def test_connection_over_the_limit_gets_503_until_another_closes(broker_with):
    short_timeout_broker = broker_with("limits.sockets=3")
    with (
        RawHttpConnection(short_timeout_broker.http) as first,
        RawHttpConnection(short_timeout_broker.http) as second,
        RawHttpConnection(short_timeout_broker.http) as third,
    ):
        for raw in (first, second, third):
            raw.send(HEALTH)
            assert raw.response()[0] == 200
        with RawHttpConnection(short_timeout_broker.http) as fourth:
            status, headers, body = fourth.response()
            assert (status, headers["retry-after"]) == (503, "1")
            assert json.loads(body)["error"] == "too_many_requests"
    with Sparql(short_timeout_broker.http) as sparql:
        wait_until(lambda: sparql.query("ASK {}").status_code == 200)


@pytest.mark.parametrize(
    ("coding", "compress"), [("gzip", gzip.compress), ("x-gzip", gzip.compress), ("deflate", zlib.compress)]
)
def test_compressed_query_update_and_document_are_accepted(broker, coding, compress):
    headers = {"Content-Encoding": coding}
    with Sparql(broker.http) as sparql:
        for path, media_type, text in (
            ("/update", "application/sparql-update", "INSERT DATA { <urn:c> <urn:p> 1 }"),
            ("/rdf-graph-store?graph=urn:c", "text/turtle", "<urn:c> <urn:p> 2 ."),
            ("/query", "application/sparql-query", "ASK { <urn:c> <urn:p> 1 GRAPH <urn:c> { ?s ?p 2 } }"),
            ("/query", "application/x-www-form-urlencoded", "query=ASK%7B%7D"),
        ):
            sent = compress(text.encode())
            response = sparql.http.post(path, content=sent, headers=headers | {"Content-Type": media_type})
            assert response.status_code < 300, response.text
        assert response.json()["boolean"] is True
        assert sparql.ask("ASK { <urn:c> <urn:p> 1 GRAPH <urn:c> { ?s ?p 2 } }")
        sparql.update("DROP ALL")


def test_body_that_decompresses_beyond_the_limit_gets_413_and_keeps_the_connection(low_limit_broker):
    sent = gzip.compress(b"#" * 100_001)
    with Sparql(low_limit_broker.http) as sparql:
        response = sparql.http.post(
            "/update",
            content=sent,
            headers={"Content-Encoding": "gzip", "Content-Type": "application/sparql-update"},
        )
        assert (response.status_code, response.json()["error"]) == (413, "too_large")
        assert "100000 bytes (limits.body_bytes)" in response.json()["error_description"]
        assert sparql.ask("ASK {}")


def test_requests_get_429_while_their_bodies_together_exceed_the_memory_limit(low_limit_broker):
    half = "#" * 90_000
    with (
        RawHttpConnection(low_limit_broker.http) as first,
        RawHttpConnection(low_limit_broker.http) as second,
    ):
        first.send(POST, "Content-Length: 90001\r\n\r\n", half)
        with Sparql(low_limit_broker.http) as sparql:
            sparql.wait_for_health(status="ok")
            wait_until(lambda: sparql.query(half).status_code == 429)
        second.send(POST, "Content-Length: 90000\r\n\r\n", half)
        status, headers, body = second.response()
        assert (status, headers["retry-after"]) == (429, "1")
        assert "150000 bytes (limits.bodies_bytes)" in json.loads(body)["error_description"]
        first.send("x")
        assert first.response()[0] == 400
        second.send(POST, "Content-Length: 90000\r\n\r\n", half)
        assert second.response()[0] == 400
        first.send(POST, "Content-Length: 90001\r\n\r\n", half)
    with Sparql(low_limit_broker.http) as sparql:
        wait_until(lambda: sparql.query(half).status_code == 400)


def test_http_and_websocket_connections_count_against_the_socket_limit_per_ip_address(low_limit_broker):
    with (
        RawHttpConnection(low_limit_broker.http) as first,
        RawHttpConnection(low_limit_broker.http) as second,
    ):
        for raw in (first, second):
            raw.send(HEALTH)
            assert raw.response()[0] == 200
        with Subscriber(low_limit_broker.http.replace("http", "ws", 1) + "/subscribe") as subscriber:
            assert subscriber.subscribe("ASK {}")["sequence"] == 0
            with RawHttpConnection(low_limit_broker.http) as third:
                third.send(HEALTH)
                assert third.response()[0] == 200
                with RawHttpConnection(low_limit_broker.http) as fourth:
                    status, headers, body = fourth.response()
                    assert (status, headers["retry-after"]) == (429, "1")
                    assert "has 4 sockets open" in json.loads(body)["error_description"]
                    assert "limits.address_sockets" in json.loads(body)["error_description"]
    with Sparql(low_limit_broker.http) as sparql:
        wait_until(lambda: sparql.query("ASK {}").status_code == 200)


def test_body_larger_than_the_total_memory_budget_is_admitted_if_it_is_the_only_one():
    """A total limit below the limit for one body must not make that body impossible."""
    bodies = RequestBodyMemoryBudget(10)
    bodies.reserve(15)
    with pytest.raises(TooManyRequests, match=r"limits\.bodies_bytes"):
        bodies.reserve(1)
    assert bodies.reserved_bytes == 15


def send_and_half_close(raw, request):
    raw.socket.sendall(request.encode(), socket.MSG_MORE)  # the request and its end arrive together
    raw.socket.shutdown(socket.SHUT_WR)


def test_half_closed_client_gets_the_results_of_a_long_query(broker):
    numbers = " ".join(map(str, range(250)))
    query = f"SELECT * {{ VALUES ?a {{ {numbers} }} VALUES ?b {{ {numbers} }} }} ORDER BY ?b"
    with RawHttpConnection(broker.http) as raw:
        send_and_half_close(raw, f"{POST}Accept: text/csv\r\nContent-Length: {len(query)}\r\n\r\n{query}")
        assert len(raw.response()[2].splitlines()) == 1 + 250 * 250
        assert raw.rest() == b""


def test_half_closed_client_gets_the_response_to_a_persistent_update(broker_with, tmp_path):
    persistent = broker_with(f"store.data={tmp_path}")
    for number in range(3):  # a repeated head takes the fast path
        update = f"INSERT DATA {{ <urn:s> <urn:p> {number} }}"
        with RawHttpConnection(persistent.http) as raw:
            send_and_half_close(raw, f"{POST.replace('query', 'update')}Content-Length: {len(update)}\r\n\r\n{update}")
            assert raw.response()[0] == 200
            assert raw.rest() == b""


@pytest.mark.parametrize(
    "malformed",
    ["no HTTP\r\n\r\n", "GET /health HTTP/1.1\r\n\r\n", f"{POST}Transfer-Encoding: chunked\r\n\r\nzz\r\n"],
)
@pytest.mark.parametrize("valid_count", [0, 1, 2])
def test_malformed_request_gets_400_after_the_responses_to_earlier_requests(broker, valid_count, malformed):
    with RawHttpConnection(broker.http) as raw:
        raw.send(HEALTH * valid_count, malformed)
        assert [raw.response()[0] for _ in range(valid_count + 1)] == [200] * valid_count + [400]
        assert raw.rest() == b""


def test_only_http_1_1_needs_a_host_header(broker):
    assert b"Host" in exchange(broker.http, "GET /health HTTP/1.1\r\n\r\n")[2]
    assert exchange(broker.http, "GET /health HTTP/1.0\r\n\r\n")[0] == 200


def test_http_1_0_request_gets_no_interim_response(broker):
    with RawHttpConnection(broker.http) as raw:
        raw.send(POST.replace("1.1", "1.0"), "Expect: 100-continue\r\nContent-Length: 6\r\n\r\nASK {}")
        assert raw.line().split()[1] == b"200"


@pytest.mark.slow
def test_connection_closes_only_if_the_response_precedes_an_expected_body(broker):
    head = f"{POST}Expect: 100-continue\r\nContent-Length: 6\r\n\r\n"
    with RawHttpConnection(broker.http) as raw:
        raw.send(head, "ASK {}")
        assert raw.response()[0] == 200
        raw.send(head.replace("application/sparql-query", "image/png"))
        status, headers, _ = raw.response()
        assert (status, headers["Connection"], raw.rest()) == (415, "close", b"")
