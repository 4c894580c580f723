"""Large results are streamed in bounded memory, and only as long as the client reads them."""

from __future__ import annotations

import time
import zlib
from urllib.parse import quote

import httpx
import psutil
import pytest
from support.raw import RawHttpConnection
from support.sparql import Sparql
from support.waiting import wait_until

pytestmark = pytest.mark.slow

DIGITS = "0 1 2 3 4 5 6 7 8 9"
ROWS = 300_000
LARGE_QUERY = f"SELECT * {{ {' '.join(f'VALUES ?{name} {{ {DIGITS} }}' for name in 'abcde')} VALUES ?f {{ 0 1 2 }} }}"
REQUEST = f"GET /query?query={quote(LARGE_QUERY)} HTTP/1.1\r\nHost: x\r\n"
# 30 million rows: no test waits long enough for the end of this result.
ENDLESS_QUERY = LARGE_QUERY.removesuffix("}") + f"VALUES ?g {{ {DIGITS} }} VALUES ?h {{ {DIGITS} }} }}"
ENDLESS_REQUEST = f"GET /query?query={quote(ENDLESS_QUERY)} HTTP/1.1\r\nHost: x\r\n"
MEGABYTE = 1024 * 1024


@pytest.fixture(scope="module")
def broker(broker_with):
    """A broker whose own time limits never end a query of these tests."""
    return broker_with("limits.query_s=600", "limits.send_s=600")


@pytest.fixture(scope="module")
def short_timeout_client(broker_with):
    """A client of a broker that gives a query half a second."""
    with Sparql(broker_with("limits.query_s=0.5", "scheduler.readers=1").http) as client:
        yield client


def test_slow_client_does_not_fill_the_brokers_memory(broker, sparql):
    """The 300,000 rows take about 70 MB."""
    process = psutil.Process(broker.process.pid)
    sparql.health()  # the first request to /health loads FastAPI
    before = process.memory_info().rss
    with RawHttpConnection(broker.http) as raw:
        raw.send(REQUEST, "Connection: close\r\n\r\n")
        size, grown = 0, 0
        for _ in range(20):
            time.sleep(0.02)
            size += len(raw.socket.recv(65536))
            grown = max(grown, process.memory_info().rss - before)
        assert sparql.health()["reading"] == 1
        while data := raw.socket.recv(MEGABYTE):
            size += len(data)
            grown = max(grown, process.memory_info().rss - before)

    assert size > 60 * MEGABYTE
    assert grown < 16 * MEGABYTE


def test_large_results_are_chunked_and_complete(sparql):
    with sparql.http.stream("POST", "/query", data={"query": LARGE_QUERY}, headers={"Accept": "text/csv"}) as response:
        lines = list(response.iter_lines())

    assert response.headers["transfer-encoding"] == "chunked"
    assert lines[0] == "a,b,c,d,e,f"
    assert len(lines) == ROWS + 1
    assert len(set(lines)) == ROWS + 1


def test_large_results_are_compressed_while_streaming(sparql):
    headers = {"Accept": "text/csv", "Accept-Encoding": "gzip"}
    with sparql.http.stream("POST", "/query", data={"query": LARGE_QUERY}, headers=headers) as response:
        raw = b"".join(response.iter_raw())
    unzipped = zlib.decompress(raw, wbits=31)

    assert response.headers["content-encoding"] == "gzip"
    assert "Accept-Encoding" in response.headers["vary"]
    assert unzipped.count(b"\r\n") == ROWS + 1
    assert len(raw) < len(unzipped) / 5


def test_large_construct_results_are_streamed(sparql):
    number = "BIND(?a*10000 + ?b*1000 + ?c*100 + ?d*10 + ?e + ?f*100000 AS ?n) }"
    query = LARGE_QUERY.replace("SELECT *", "CONSTRUCT { <http://ex/s> <http://ex/p> ?n }").removesuffix("}") + number
    with sparql.http.stream(
        "POST", "/query", data={"query": query}, headers={"Accept": "application/n-triples"}
    ) as response:
        lines = sum(1 for _ in response.iter_lines())

    assert response.headers["transfer-encoding"] == "chunked"
    assert lines == ROWS


@pytest.mark.parametrize("headers", ["", "Accept-Encoding: gzip\r\n", "Accept: text/csv\r\n"])
def test_query_stops_running_when_its_client_disconnects(broker, sparql, headers):
    with RawHttpConnection(broker.http) as raw:
        raw.send(ENDLESS_REQUEST, headers, "\r\n")
        assert raw.line() == b"HTTP/1.1 200 OK\r\n"
        sparql.wait_for_health(reading=1)

    sparql.wait_for_health(reading=0)
    assert sparql.ask("ASK {}")


def test_clients_that_do_not_read_do_not_block_other_queries(broker, sparql):
    waiting = [RawHttpConnection(broker.http) for _ in range(3)]
    for raw in waiting:
        raw.send(REQUEST, "\r\n")
        assert raw.line() == b"HTTP/1.1 200 OK\r\n"

    assert sparql.ask("ASK {}")
    sparql.update("INSERT DATA { <http://ex/s> <http://ex/p> 1 }")
    assert sparql.health()["reading"] == 3
    for raw in waiting:
        raw.close()
    sparql.wait_for_health(reading=0)


def test_head_request_does_not_wait_for_large_results(sparql):
    head = sparql.http.head("/query", params={"query": LARGE_QUERY})

    assert (head.status_code, head.content) == (200, b"")
    assert sparql.ask("ASK {}")
    sparql.wait_for_health(reading=0)


def test_client_that_never_reads_is_reset_after_the_send_timeout(broker_with):
    broker = broker_with("limits.query_s=600", "limits.send_s=0.5")
    with RawHttpConnection(broker.http) as raw, Sparql(broker.http) as sparql:
        raw.send(REQUEST, "\r\n")
        assert raw.line() == b"HTTP/1.1 200 OK\r\n"
        sparql.wait_for_health(reading=0)
        with pytest.raises(ConnectionResetError):
            raw.rest()


@pytest.mark.parametrize("version", ["1.0", "1.1"])
def test_aborted_results_end_with_a_connection_reset(short_timeout_client, version):
    """An HTTP/1.0 client would take a normal close for the end of the results."""

    def is_reset_after_headers():
        with RawHttpConnection(str(short_timeout_client.http.base_url)) as raw:
            raw.send(ENDLESS_REQUEST.replace("1.1", version), "\r\n")
            if b" 504 " in raw.line():  # the limit was reached before the first row
                return False
            with pytest.raises(ConnectionResetError):
                raw.rest()
            return True

    wait_until(is_reset_after_headers)


def test_streamed_results_are_aborted_at_the_query_time_limit(short_timeout_client):

    def is_aborted_after_headers():
        with short_timeout_client.http.stream("POST", "/query", data={"query": ENDLESS_QUERY}) as response:
            if response.status_code == 504:  # the limit was reached before the first row
                return False
            with pytest.raises((httpx.RemoteProtocolError, httpx.ReadError)):
                response.read()
            return response.status_code == 200

    wait_until(is_aborted_after_headers)
    short_timeout_client.wait_for_health(reading=0)


def test_query_that_times_out_before_its_first_row_gets_504(short_timeout_client):
    counted = LARGE_QUERY.replace("SELECT *", "SELECT (COUNT(*) AS ?n)").removesuffix("}")
    response = short_timeout_client.query(f"{counted} VALUES ?g {{ {DIGITS} }} VALUES ?h {{ 0 1 }} }}")

    assert response.status_code == 504
    assert "limits.query_s" in response.json()["error_description"]
    assert response.headers["retry-after"] == "1"
