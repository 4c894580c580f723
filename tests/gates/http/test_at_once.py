"""Requests that are answered as they come, without an ASGI call: nobody can tell, but by the time it takes."""

from __future__ import annotations

import gzip
import json
import time
from urllib.parse import quote

import pytest
from support.raw import Raw
from support.sparql import Sparql

SELECT = "SELECT ?o { <urn:quick> <urn:p> ?o }"
REPLACE = (
    "DELETE { <urn:quick> <urn:q> ?o } INSERT { <urn:quick> <urn:q> 5 } WHERE { <urn:quick> <urn:q> ?o }"
)
QUERY, UPDATE = "application/sparql-query", "application/sparql-update"
FORM = "application/x-www-form-urlencoded"
# A coding that says nothing is for who reads bodies piece by piece
LONGER_WAY = "Content-Encoding: identity\r\n"


def post(path, media_type, body, *headers):
    lines = [
        f"POST {path} HTTP/1.1",
        "Host: x",
        f"Content-Type: {media_type}",
        f"Content-Length: {len(body)}",
    ]
    return "\r\n".join([*lines, *headers, "", body])


def get(path, *headers):
    return "\r\n".join([f"GET {path} HTTP/1.1", "Host: x", *headers, "", ""])


@pytest.fixture(scope="module")
def filled(broker):
    """With values to look up, many for one thing."""
    many = ", ".join(map(str, range(200)))
    with Sparql(broker.http) as sparql:
        sparql.update(f"INSERT DATA {{ <urn:quick> <urn:p> 1, 'ä' ; <urn:q> 4 . <urn:many> <urn:p> {many} }}")
    return broker


def told(response):
    status, headers, body = response
    if headers["content-encoding"] == "gzip":
        body = gzip.decompress(body)
    return status, {name: value for name, value in headers.items() if name != "date"}, body


@pytest.mark.parametrize(
    "request_",
    [
        post("/query", QUERY, SELECT),
        post("/sparql", QUERY, SELECT),
        post("/query", FORM, f"query={quote(SELECT)}"),
        get(f"/query?query={quote(SELECT)}"),
        get(f"/sparql?query={quote(SELECT)}"),
        post("/query", QUERY, SELECT, "Accept: text/csv"),
        post("/query", QUERY, SELECT, "Accept: text/turtle"),
        post("/query", QUERY, SELECT, "Origin: http://page"),
        post("/query", QUERY, SELECT, "Authorization: Bearer"),
        post("/query", QUERY, "SELECT ?o { <urn:many> <urn:p> ?o }", "Accept-Encoding: gzip"),
        post("/query", f"{QUERY}; charset=latin-1", SELECT),
        post("/query", f"{FORM}; charset=latin-1", f"query={quote(SELECT)}"),
        post("/update", f"{FORM}; charset=latin-1", f"update={quote(REPLACE)}"),
        post("/query", FORM, "query=%ff"),
        post("/query", QUERY, "SELECT ?o { <urn:quick> <urn:p> }"),
        post("/update", UPDATE, REPLACE),
        post("/update", UPDATE, REPLACE, "Origin: http://page"),
        post("/update?quads", UPDATE, "DELETE DATA { <urn:none> <urn:p> 1 }"),
        post("/update", FORM, f"update={quote(REPLACE)}"),
        post("/update", FORM, "update=&update="),
        post("/update", QUERY, REPLACE),
        post("/update", UPDATE, "DELETE { <urn:a> <urn:b> } WHERE {}"),
    ],
)
def test_the_answer_is_the_same(filled, request_):
    """As after the longer way: status, headers and body, of errors too."""
    longer = request_.replace("Host: x\r\n", f"Host: x\r\n{LONGER_WAY}", 1)
    with Raw(filled.http) as raw:
        raw.send(request_)  # which may make the form known
        raw.response()
        raw.send(request_)
        first = told(raw.response())
        raw.send(longer)
        second = told(raw.response())
    if first[0] == 200 and first[1]["content-type"].endswith("json"):
        rows = [json.loads(body).get("results", {}).get("bindings") for _, _, body in (first, second)]
        assert sorted(map(str, rows[0] or ())) == sorted(map(str, rows[1] or ()))
        first, second = first[:2], second[:2]
    assert first == second


def test_a_body_may_come_in_parts(filled):
    """Then it is waited for."""
    request_ = post("/query", QUERY, SELECT)
    with Raw(filled.http) as raw:
        for at in (len(request_) - 5, len(request_) - len(SELECT), 30):
            raw.send(request_[:at])
            time.sleep(0.05)
            raw.send(request_[at:])
            assert raw.response()[0] == 200


def test_who_asked_first_is_answered_first(filled):
    """Also where what comes later is quicker."""
    slow = post("/query", QUERY, "SELECT (COUNT(*) AS ?n) { ?a ?p ?x . ?b ?p ?y }")
    with Raw(filled.http) as raw:
        raw.send(slow, post("/query", QUERY, SELECT), slow, post("/update", UPDATE, REPLACE))
        bodies = [raw.response()[2] for _ in range(4)]
    assert [b'"n"' in body for body in bodies] == [True, False, True, False]
    assert b"Update done" in bodies[3]


def test_each_request_counts_once(broker_with):
    """Against limits.address_requests_s, whichever way it takes."""
    with Raw(broker_with("limits.address_requests_s=0.001", "limits.address_burst=6").http) as raw:
        statuses = []
        for number in range(8):
            raw.send(post("/query", QUERY, SELECT if number % 2 else "ASK {}"))
            statuses.append(raw.response()[0])
    assert statuses == [200] * 6 + [429] * 2
