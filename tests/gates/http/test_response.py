"""What all responses have in common: CORS headers, compression of large bodies, and SEPA's error format."""

from __future__ import annotations

import gzip

import pytest

ORIGIN = {"Origin": "http://localhost:3000"}
PATHS = [
    "/query",
    "/update",
    "/sparql",
    "/rdf-graph-store",
    "/rdf-graph-store/x",
    "/subscribe",
    "/health",
    "/",
    "/nowhere",
]
LARGE_RESULTS_QUERY = (
    "SELECT ?x { VALUES ?x { " + " ".join(f"<http://example.org/thing/{number}>" for number in range(300)) + " } }"
)


@pytest.mark.parametrize("path", PATHS)
def test_preflight_allows_any_method_and_header(sparql, path):
    """SEPA's engine responded with 500 (vaimee/SEPA#12)."""
    response = sparql.http.options(
        path,
        headers={
            **ORIGIN,
            "Access-Control-Request-Method": "POST",
            "Access-Control-Request-Headers": "content-type,authorization",
        },
    )

    assert (response.status_code, response.content) == (204, b"")
    assert response.headers["access-control-allow-origin"] == "*"
    assert response.headers["access-control-allow-methods"] == "POST"
    assert response.headers["access-control-allow-headers"] == "content-type,authorization"


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "/query?query=ASK%20%7B%7D", 200),
        ("GET", "/query?query=SELECT", 400),
        ("GET", "/rdf-graph-store?graph=urn:none", 404),
        ("GET", "/update", 405),
        ("GET", "/subscribe", 406),
        ("POST", "/update", 415),
        ("POST", "/rdf-graph-store", 415),
        ("GET", "/health", 200),
        ("GET", "/", 200),
        ("GET", "/nowhere", 404),
        ("POST", "/health", 405),
    ],
)
def test_every_response_has_cors_headers_if_the_request_has_an_origin(sparql, method, path, status):
    """Errors need them too, or the browser hides the error from the page."""
    response = sparql.http.request(method, path, headers=ORIGIN)

    assert response.status_code == status
    assert response.headers["access-control-allow-origin"] == "*"
    assert "Origin" in response.headers["vary"]
    without_origin = sparql.http.request(method, path).headers
    assert "access-control-allow-origin" not in without_origin
    (vary,) = without_origin.get_list("vary")
    assert "Origin" in vary


@pytest.mark.parametrize(
    ("path", "allow"),
    [
        ("/query", "GET, HEAD, POST, OPTIONS"),
        ("/update", "POST, OPTIONS"),
        ("/sparql", "GET, HEAD, PUT, POST, DELETE, OPTIONS"),
        ("/rdf-graph-store", "GET, HEAD, PUT, POST, DELETE, OPTIONS"),
        ("/subscribe", "GET, POST, OPTIONS"),
    ],
)
def test_options_lists_the_allowed_methods(sparql, path, allow):
    response = sparql.http.options(path)

    assert response.status_code == 204
    assert response.headers["allow"] == allow
    assert "access-control-allow-methods" not in response.headers


@pytest.mark.parametrize(
    ("accept", "compressed"),
    [
        ("gzip", True),
        ("x-gzip", True),
        ("deflate, gzip;q=0.5", True),
        ("GZIP", True),
        ("*", True),
        ("br, *;q=0.1", True),
        ("*;q=0, gzip", True),
        ("gzip;q=1.0, identity; q=0.5, *;q=0", True),
        ("identity", False),
        ("gzip;q=0", False),
        ("gzip; q=0.000, *", False),
        ("*;q=0", False),
        ("br, zstd", False),
        ("", False),
    ],
)
def test_large_response_is_compressed_if_the_client_accepts_gzip(sparql, accept, compressed):
    with sparql.http.stream(
        "GET", "/query", params={"query": LARGE_RESULTS_QUERY}, headers={"Accept-Encoding": accept}
    ) as response:
        body = b"".join(response.iter_raw())

    assert response.headers.get("content-encoding") == ("gzip" if compressed else None)
    assert "Accept-Encoding" in response.headers["vary"]
    assert response.headers["content-length"] == str(len(body))
    assert (gzip.decompress(body) if compressed else body).count(b'"uri"') == 300


def test_small_response_is_not_compressed(sparql):
    response = sparql.http.get("/query", params={"query": "ASK {}"}, headers={"Accept-Encoding": "gzip"})

    assert "content-encoding" not in response.headers


def test_error_body_is_json_with_error_status_code_and_error_description(sparql):
    response = sparql.query("SELECT")

    assert set(response.json()) == {"error", "status_code", "error_description"}
    assert response.json()["status_code"] == response.status_code == 400
    assert response.headers["content-type"] == "application/json; charset=utf-8"
