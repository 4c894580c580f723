"""A running broker gives the same responses on the fast path as on the general path, for selected requests."""

from __future__ import annotations

import gzip
import json
import time
from urllib.parse import quote

import pytest
from support.raw import RawHttpConnection
from support.sparql import Sparql

SELECT = "SELECT ?o { <urn:quick> <urn:p> ?o }"
REPLACE = "DELETE { <urn:quick> <urn:q> ?o } INSERT { <urn:quick> <urn:q> 5 } WHERE { <urn:quick> <urn:q> ?o }"
QUERY, UPDATE = "application/sparql-query", "application/sparql-update"
FORM = "application/x-www-form-urlencoded"
# Any Content-Encoding header sends a request to the general path.
GENERAL_PATH_HEADER = "Content-Encoding: identity\r\n"


def build_post(path, media_type, body, *headers):
    lines = [
        f"POST {path} HTTP/1.1",
        "Host: x",
        f"Content-Type: {media_type}",
        f"Content-Length: {len(body)}",
    ]
    return "\r\n".join([*lines, *headers, "", body])


def build_get(path, *headers):
    return "\r\n".join([f"GET {path} HTTP/1.1", "Host: x", *headers, "", ""])


@pytest.fixture(scope="module")
def populated_broker(broker):
    """A broker with a few values for one subject, and 200 values for another."""
    many = ", ".join(map(str, range(200)))
    with Sparql(broker.http) as sparql:
        sparql.update(f"INSERT DATA {{ <urn:quick> <urn:p> 1, 'ä' ; <urn:q> 4 . <urn:many> <urn:p> {many} }}")
    return broker


def normalize_response(response):
    status, headers, body = response
    if headers["content-encoding"] == "gzip":
        body = gzip.decompress(body)
    return status, {name: value for name, value in headers.items() if name != "date"}, body


@pytest.mark.parametrize(
    "request_",
    [
        build_post("/query", QUERY, SELECT),
        build_post("/sparql", QUERY, SELECT),
        build_post("/query", FORM, f"query={quote(SELECT)}"),
        build_get(f"/query?query={quote(SELECT)}"),
        build_get(f"/sparql?query={quote(SELECT)}"),
        build_post("/query", QUERY, SELECT, "Accept: text/csv"),
        build_post("/query", QUERY, SELECT, "Accept: text/turtle"),
        build_post("/query", QUERY, SELECT, "Origin: http://page.localhost"),
        build_post("/query", QUERY, SELECT, "Authorization: Bearer"),
        build_post("/query", QUERY, "SELECT ?o { <urn:many> <urn:p> ?o }", "Accept-Encoding: gzip"),
        build_post("/query", f"{QUERY}; charset=latin-1", SELECT),
        build_post("/query", f"{FORM}; charset=latin-1", f"query={quote(SELECT)}"),
        build_post("/update", f"{FORM}; charset=latin-1", f"update={quote(REPLACE)}"),
        build_post("/query", FORM, "query=%ff"),
        build_post("/query", QUERY, "SELECT ?o { <urn:quick> <urn:p> }"),
        build_post("/update", UPDATE, REPLACE),
        build_post("/update", UPDATE, REPLACE, "Origin: http://page.localhost"),
        build_post("/update?quads", UPDATE, "DELETE DATA { <urn:none> <urn:p> 1 }"),
        build_post("/update", FORM, f"update={quote(REPLACE)}"),
        build_post("/update", FORM, "update=&update="),
        build_post("/update", QUERY, REPLACE),
        build_post("/update", UPDATE, "DELETE { <urn:a> <urn:b> } WHERE {}"),
    ],
)
def test_status_headers_and_body_equal_those_of_the_general_path(populated_broker, request_):
    general_request = request_.replace("Host: x\r\n", f"Host: x\r\n{GENERAL_PATH_HEADER}", 1)
    with RawHttpConnection(populated_broker.http) as raw:
        raw.send(request_)  # this may cache the head and the query's shape
        raw.response()
        raw.send(request_)
        first = normalize_response(raw.response())
        raw.send(general_request)
        second = normalize_response(raw.response())
    if first[0] == 200 and first[1]["content-type"].endswith("json"):
        rows = [json.loads(body).get("results", {}).get("bindings") for _, _, body in (first, second)]
        assert sorted(map(str, rows[0] or ())) == sorted(map(str, rows[1] or ()))
        first, second = first[:2], second[:2]
    assert first == second


def test_request_whose_body_is_split_across_writes_gets_200(populated_broker):
    request_ = build_post("/query", QUERY, SELECT)
    with RawHttpConnection(populated_broker.http) as raw:
        for at in (len(request_) - 5, len(request_) - len(SELECT), 30):
            raw.send(request_[:at])
            time.sleep(0.05)
            raw.send(request_[at:])
            assert raw.response()[0] == 200


def test_pipelined_fast_request_does_not_overtake_a_slow_one(populated_broker):
    slow = build_post("/query", QUERY, "SELECT (COUNT(*) AS ?n) { ?a ?p ?x . ?b ?p ?y }")
    with RawHttpConnection(populated_broker.http) as raw:
        raw.send(slow, build_post("/query", QUERY, SELECT), slow, build_post("/update", UPDATE, REPLACE))
        bodies = [raw.response()[2] for _ in range(4)]
    assert [b'"n"' in body for body in bodies] == [True, False, True, False]
    assert b"Update done" in bodies[3]


@pytest.mark.slow
def test_request_counts_once_against_the_rate_limit_on_either_path(broker_with):
    with RawHttpConnection(broker_with("limits.address_requests_per_s=0.001", "limits.address_burst=6").http) as raw:
        statuses = []
        for number in range(8):
            raw.send(build_post("/query", QUERY, SELECT if number % 2 else "ASK {}"))
            statuses.append(raw.response()[0])
    assert statuses == [200] * 6 + [429] * 2
