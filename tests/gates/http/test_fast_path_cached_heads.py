"""Requests with a cached head are served as if the head had been parsed again."""

from __future__ import annotations

import json
import socket
import time
from contextlib import ExitStack

import pytest
from support.raw import RawHttpConnection
from support.running import RunningBroker
from support.sparql import Sparql

QUERY = "SELECT ?v { <urn:s> <urn:p> ?v }"
_FORM = b"x-www-form-urlencoded"


@pytest.fixture(scope="module", params=["in memory", "persistent"])
def storage(request):
    """The kind of store. With a journal, the core thread applies updates, so their responses are pending at first."""
    return request.param


def run_broker(storage, tmp_path_factory, *settings):
    data = ["--data", str(tmp_path_factory.mktemp("data"))] if storage == "persistent" else []
    broker = RunningBroker.start(*data, *settings, memory=not data)
    yield broker
    log = broker.log
    assert broker.stop() == 0
    assert "Traceback" not in log


@pytest.fixture(scope="module")
def shared_broker(storage, tmp_path_factory):
    yield from run_broker(storage, tmp_path_factory)


@pytest.fixture(scope="module")
def short_timeout_broker(storage, tmp_path_factory):
    """A broker that gives up on the WHERE clause of an update after half a second."""
    yield from run_broker(storage, tmp_path_factory, "--set=limits.update_s=0.5")


@pytest.fixture
def raw(shared_broker):
    with Sparql(shared_broker.http) as sparql:
        sparql.update("DROP ALL")
    with RawHttpConnection(shared_broker.http) as opened:
        yield opened


def build_post(path: str, body: str, *headers: str, kind: str = "update") -> bytes:
    lines = [
        f"POST {path} HTTP/1.1",
        "Host: localhost",
        f"Content-Type: application/sparql-{kind}",
        f"Content-Length: {len(body.encode())}",
        *headers,
    ]
    return "\r\n".join([*lines, "", body]).encode()


def query_values(raw: RawHttpConnection) -> list[str]:
    raw.send(build_post("/query", QUERY, kind="query"))
    status, _, body = raw.response()
    assert status == 200, body
    return sorted(row["v"]["value"] for row in json.loads(body)["results"]["bindings"])


@pytest.mark.slow
def test_every_update_that_repeats_cached_http_headers_is_applied(raw):
    for number in range(10):
        raw.send(build_post("/update", f"INSERT DATA {{ <urn:s> <urn:p> {number} }}"))
        assert raw.response()[0] == 200
        assert query_values(raw) == [str(each) for each in range(number + 1)]


@pytest.mark.slow
def test_split_and_pipelined_requests_that_repeat_cached_http_headers_are_served(raw):
    whole = build_post("/update", "INSERT DATA { <urn:s> <urn:p> 1 }")
    for _ in range(2):
        raw.send(whole)
        assert raw.response()[0] == 200
    for cut in (10, whole.index(b"\r\n\r\n") + 4, len(whole) - 5):
        for piece in (whole[:cut], whole[cut:]):
            raw.send(piece)
            time.sleep(0.05)
        assert raw.response()[0] == 200
    raw.send(whole.replace(b"> 1", b"> 2") + build_post("/query", QUERY, kind="query"))
    assert [raw.response()[0] for _ in range(2)] == [200, 200]
    assert query_values(raw) == ["1", "2"]


def test_update_too_expensive_for_the_fast_path_is_still_applied(raw):
    for number in range(3):
        # The property path makes this too expensive to run inline.
        text = f"INSERT {{ <urn:s> <urn:p> {number} }} WHERE {{ OPTIONAL {{ <urn:a> <urn:b>+ ?x }} }}"
        raw.send(build_post("/update", text))
        assert raw.response()[0] == 200
    assert query_values(raw) == ["0", "1", "2"]


def test_status_and_cors_headers_are_not_carried_over_from_the_previous_request(raw):
    for _ in range(3):
        raw.send(build_post("/update", "INSERT DATA { <urn:s> <urn:p> }"))
        status, fields, body = raw.response()
        assert (status, "Access-Control-Allow-Origin" in fields) == (400, False)
        assert json.loads(body)["status_code"] == 400
        raw.send(build_post("/update", "INSERT DATA { <urn:s> <urn:p> 3 }", "Origin: http://localhost:3000"))
        status, fields, _ = raw.response()
        assert (status, fields["Access-Control-Allow-Origin"]) == (200, "*")


def test_concurrent_clients_each_get_their_pipelined_responses_in_order(shared_broker):
    with ExitStack() as stack:
        clients = [stack.enter_context(RawHttpConnection(shared_broker.http)) for _ in range(8)]
        for value in range(10, 30):
            for body in (f"INSERT DATA {{ <urn:s#> <urn:p> {value} }}", "SELECT ?v { <urn:s#> <urn:p> ?v }"):
                kind = "update" if "INSERT" in body else "query"
                for number, raw in enumerate(clients):
                    raw.send(build_post(f"/{kind}", body.replace("#", str(number)), kind=kind))
            for raw in clients:
                assert b"Update done" in raw.response()[2]
                assert len(json.loads(raw.response()[2])["results"]["bindings"]) == value - 9
        for request in (build_post("/query", QUERY, kind="query"), b"no HTTP\r\n\r\n"):
            for raw in clients:
                raw.send(request)
        assert {(raw.response()[0], raw.response()[0]) for raw in clients} == {(200, 400)}


def test_client_that_half_closes_gets_its_response(shared_broker, raw):
    """`nc` closes its sending side after the request."""
    for _ in range(20):
        assert query_values(raw) == []
        with RawHttpConnection(shared_broker.http) as other:
            other.send(build_post("/query", QUERY, kind="query"))
            other.socket.shutdown(socket.SHUT_WR)
            assert other.response()[0] == 200


def test_update_with_invalid_url_parameters_changes_nothing(raw):
    for path in ("/update?quads&quads=count", "/update?%ff"):
        raw.send(build_post(path, "update=INSERT+DATA+{<urn:s><urn:p>1}").replace(b"sparql-update", _FORM))
        assert raw.response()[0] == 400
    assert query_values(raw) == []


def send_slow_update(raw: RawHttpConnection) -> None:
    """Send an update that has a cached head and runs until its time limit."""
    data = f"INSERT DATA {{ <urn:a> <urn:b> {','.join(map(str, range(200)))} }}"
    product = " ".join(f"?s{n} ?p{n} ?o{n} ." for n in range(5))
    raw.send(build_post("/update", data))
    assert raw.response()[0] == 200
    raw.send(
        build_post(
            "/update",
            f"INSERT {{ <urn:s> <urn:p> ?n }} WHERE {{ SELECT (COUNT(*) AS ?n) {{ {product} }} }}".ljust(len(data)),
        )
    )
    time.sleep(0.1)


@pytest.mark.slow
def test_pipelined_requests_are_answered_only_after_the_slow_update_before_them(short_timeout_broker):
    with RawHttpConnection(short_timeout_broker.http) as raw:
        send_slow_update(raw)
        for number in range(3):
            raw.send(build_post("/update", f"INSERT DATA {{ <urn:s> <urn:p> {number} }}"))
            time.sleep(0.02)
        assert [raw.response()[0] for _ in range(4)] == [504, 200, 200, 200]
        assert query_values(raw) == ["0", "1", "2"]


@pytest.mark.slow
def test_disconnect_during_a_pending_response_does_not_affect_other_clients(short_timeout_broker):
    with RawHttpConnection(short_timeout_broker.http) as raw:
        with RawHttpConnection(short_timeout_broker.http) as other:
            send_slow_update(other)
        raw.send(build_post("/update", "INSERT DATA { <urn:s> <urn:p> 1 }"))
        assert raw.response()[0] == 200


@pytest.mark.slow
def test_running_update_still_gets_its_response_after_keep_alive_timeout_and_sigterm():
    shared_broker = RunningBroker.start("--set=limits.update_s=2", "--set=http.keep_alive_s=1")
    with RawHttpConnection(shared_broker.http) as raw:
        send_slow_update(raw)
        time.sleep(1.2)
        assert shared_broker.stop() == 0
        assert raw.response()[0] == 504
