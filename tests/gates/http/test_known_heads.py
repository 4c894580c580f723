"""A client's head is read once: whatever it sends after it is answered as if it had been read again."""

from __future__ import annotations

import json
import socket
import time
from contextlib import ExitStack

import pytest
from support.raw import Raw
from support.running import RunningBroker
from support.sparql import Sparql

QUERY = "SELECT ?v { <urn:s> <urn:p> ?v }"
_FORM = b"x-www-form-urlencoded"


@pytest.fixture(scope="module", params=["in memory", "kept"])
def storage(request):
    """With a journal, updates are answered later: the core thread writes it."""
    return request.param


def serve(storage, tmp_path_factory, *settings):
    data = ["--data", str(tmp_path_factory.mktemp("data"))] if storage == "kept" else []
    broker = RunningBroker.start(*data, *settings, memory=not data)
    yield broker
    log = broker.log
    assert broker.stop() == 0
    assert "Traceback" not in log


@pytest.fixture(scope="module")
def running(storage, tmp_path_factory):
    yield from serve(storage, tmp_path_factory)


@pytest.fixture(scope="module")
def impatient(storage, tmp_path_factory):
    """A broker that gives up on the WHERE clause of an update after half a second."""
    yield from serve(storage, tmp_path_factory, "--set=limits.update_s=0.5")


@pytest.fixture
def raw(running):
    with Sparql(running.http) as sparql:
        sparql.update("DROP ALL")
    with Raw(running.http) as opened:
        yield opened


def posted(path: str, body: str, *headers: str, kind: str = "update") -> bytes:
    fields = [
        f"POST {path} HTTP/1.1",
        "Host: localhost",
        f"Content-Type: application/sparql-{kind}",
        f"Content-Length: {len(body.encode())}",
        *headers,
    ]
    return "\r\n".join([*fields, "", body]).encode()


def values(raw: Raw) -> list[str]:
    raw.send(posted("/query", QUERY, kind="query"))
    status, _, body = raw.response()
    assert status == 200, body
    return sorted(row["v"]["value"] for row in json.loads(body)["results"]["bindings"])


def test_each_of_many_alike_is_carried_out(raw):
    for number in range(10):
        raw.send(posted("/update", f"INSERT DATA {{ <urn:s> <urn:p> {number} }}"))
        assert raw.response()[0] == 200
        assert values(raw) == [str(each) for each in range(number + 1)]


def test_a_body_in_pieces_and_two_requests_at_once(raw):
    whole = posted("/update", "INSERT DATA { <urn:s> <urn:p> 1 }")
    for _ in range(2):
        raw.send(whole)
        assert raw.response()[0] == 200
    for cut in (10, whole.index(b"\r\n\r\n") + 4, len(whole) - 5):
        for piece in (whole[:cut], whole[cut:]):
            raw.send(piece)
            time.sleep(0.05)
        assert raw.response()[0] == 200
    raw.send(whole.replace(b"> 1", b"> 2") + posted("/query", QUERY, kind="query"))
    assert [raw.response()[0] for _ in range(2)] == [200, 200]
    assert values(raw) == ["1", "2"]


def test_what_can_not_be_answered_at_once_takes_its_way_once(raw):
    for number in range(3):
        # Evaluated by Oxigraph, as the path could be long
        text = f"INSERT {{ <urn:s> <urn:p> {number} }} WHERE {{ OPTIONAL {{ <urn:a> <urn:b>+ ?x }} }}"
        raw.send(posted("/update", text))
        assert raw.response()[0] == 200
    assert values(raw) == ["0", "1", "2"]


def test_errors_and_origins_are_those_of_each_request(raw):
    for _ in range(3):
        raw.send(posted("/update", "INSERT DATA { <urn:s> <urn:p> }"))
        status, fields, body = raw.response()
        assert (status, "Access-Control-Allow-Origin" in fields) == (400, False)
        assert json.loads(body)["status_code"] == 400
        raw.send(posted("/update", "INSERT DATA { <urn:s> <urn:p> 3 }", "Origin: http://a.example"))
        status, fields, _ = raw.response()
        assert (status, fields["Access-Control-Allow-Origin"]) == (200, "http://a.example")


def test_many_at_a_time_each_get_their_own_in_order(running):
    """Their responses go out together; also to who has sent more meanwhile, good or bad."""
    with ExitStack() as stack:
        all_raw = [stack.enter_context(Raw(running.http)) for _ in range(8)]
        for turn in range(10, 30):
            for body in (f"INSERT DATA {{ <urn:s#> <urn:p> {turn} }}", "SELECT ?v { <urn:s#> <urn:p> ?v }"):
                kind = "update" if "INSERT" in body else "query"
                for number, raw in enumerate(all_raw):
                    raw.send(posted(f"/{kind}", body.replace("#", str(number)), kind=kind))
            for raw in all_raw:
                assert b"Update done" in raw.response()[2]
                assert len(json.loads(raw.response()[2])["results"]["bindings"]) == turn - 9
        for sent in (posted("/query", QUERY, kind="query"), b"no HTTP\r\n\r\n"):
            for raw in all_raw:
                raw.send(sent)
        assert {(raw.response()[0], raw.response()[0]) for raw in all_raw} == {(200, 400)}


def test_who_has_said_all_gets_its_answer(running, raw):
    """As `nc` does it: it closes its half of the connection behind the request."""
    for _ in range(20):
        assert values(raw) == []
        with Raw(running.http) as other:
            other.send(posted("/query", QUERY, kind="query"))
            other.socket.shutdown(socket.SHUT_WR)
            assert other.response()[0] == 200


def test_an_update_that_is_refused_for_its_url_changes_nothing(raw):
    for path in ("/update?quads&quads=count", "/update?%ff"):
        raw.send(posted(path, "update=INSERT+DATA+{<urn:s><urn:p>1}").replace(b"sparql-update", _FORM))
        assert raw.response()[0] == 400
    assert values(raw) == []


def begin_slow(raw: Raw) -> None:
    """Send an update that takes until its limit, behind a head that is known."""
    data = f"INSERT DATA {{ <urn:a> <urn:b> {','.join(map(str, range(200)))} }}"
    product = " ".join(f"?s{n} ?p{n} ?o{n} ." for n in range(5))
    raw.send(posted("/update", data))
    assert raw.response()[0] == 200
    raw.send(
        posted(
            "/update",
            f"INSERT {{ <urn:s> <urn:p> ?n }} WHERE {{ SELECT (COUNT(*) AS ?n) {{ {product} }} }}".ljust(
                len(data)
            ),
        )
    )
    time.sleep(0.1)


def test_requests_that_come_early_wait_for_the_response_before(impatient):
    with Raw(impatient.http) as raw:
        begin_slow(raw)
        for number in range(3):
            raw.send(posted("/update", f"INSERT DATA {{ <urn:s> <urn:p> {number} }}"))
            time.sleep(0.02)
        assert [raw.response()[0] for _ in range(4)] == [504, 200, 200, 200]
        assert values(raw) == ["0", "1", "2"]


def test_who_hangs_up_while_waiting_disturbs_nobody(impatient):
    with Raw(impatient.http) as raw:
        with Raw(impatient.http) as other:
            begin_slow(other)
        raw.send(posted("/update", "INSERT DATA { <urn:s> <urn:p> 1 }"))
        assert raw.response()[0] == 200


@pytest.mark.slow
def test_a_response_that_is_due_outlasts_keep_alive_and_sigterm():
    running = RunningBroker.start("--set=limits.update_s=2", "--set=http.keep_alive_s=1")
    with Raw(running.http) as raw:
        begin_slow(raw)
        time.sleep(1.2)
        assert running.stop() == 0
        assert raw.response()[0] == 504
