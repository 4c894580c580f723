"""Routing of paths to gates, including the /secure prefix, trailing slashes and unknown paths."""

from __future__ import annotations

import pytest


@pytest.mark.parametrize(
    "path", ["/query", "/query/", "/secure/query", "/secure/query/", "/sparql", "/secure/sparql", "/%71uery"]
)
def test_every_spelling_of_the_query_path_serves_queries(sparql, path):
    """SEPA's clients use the /secure prefix."""
    assert sparql.http.get(path, params={"query": "ASK {}"}).json()["boolean"] is True


@pytest.mark.parametrize("path", ["/update", "/update/", "/secure/update", "/secure/sparql"])
def test_every_spelling_of_the_update_path_accepts_updates(sparql, path):
    assert sparql.http.post(path, data={"update": "INSERT DATA {}"}).status_code == 200


@pytest.mark.parametrize(
    "path",
    [
        "/nowhere",
        "/Query",
        "/querying",
        "/securequery",
        "/secure",
        "/secure/nowhere",
        "/query/x",
        "/rdf-graph-storex",
        "/caf%C3%A9",
    ],
)
@pytest.mark.parametrize("method", ["GET", "POST", "PUT"])
def test_unknown_path_gets_404_with_the_valid_paths(sparql, method, path):
    response = sparql.http.request(method, path)

    assert response.status_code == 404
    assert response.headers["content-type"].startswith("application/json")
    assert set(response.json()) == {"error", "status_code", "error_description"}
    assert response.json()["error"] == "not_found"
    assert response.json()["status_code"] == 404
    assert "/query, /update, /sparql, /rdf-graph-store, /subscribe" in response.json()["error_description"]


def test_wrong_method_gets_405_with_an_allow_header(sparql):
    response = sparql.http.post("/health")

    assert response.status_code == 405
    assert response.json()["error"] == "method_not_allowed"
    assert "GET" in response.headers["allow"]
