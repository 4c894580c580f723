"""The path that accepts both queries and updates: /sparql, or any path that is configured for both."""

from __future__ import annotations

import pytest
from support.sparql import QUERY, UPDATE, Sparql


@pytest.fixture(scope="module")
def same_path(broker_with):
    """A client of a broker that has both operations on one path."""
    with Sparql(broker_with("paths.query=/x", "paths.update=/x", "paths.subscribe=/y").http) as client:
        yield client


@pytest.fixture(scope="module", params=["/sparql", "/x"])
def post(request, sparql, same_path):
    """A function that posts to a path that accepts both operations."""
    client = same_path.http if request.param == "/x" else sparql.http
    return lambda **options: client.post(request.param, **options)


def test_media_type_or_form_field_selects_query_or_update(post):
    responses = [
        post(content="INSERT DATA { <s> <p> 1 }", headers={"Content-Type": UPDATE}),
        post(data={"update": "INSERT DATA { <s> <p> 2 }"}),
        post(content="ASK { <s> <p> 1, 2 }", headers={"Content-Type": QUERY}),
        post(data={"query": "ASK { <s> <p> 1, 2 }"}),
    ]

    assert [response.status_code for response in responses] == [200] * 4
    assert [response.json().get("boolean") for response in responses] == [None, None, True, True]


def test_form_with_both_query_and_update_is_rejected(post):
    response = post(data={"update": "DROP ALL", "query": "ASK {}"})

    assert response.status_code == 400
    assert "both query and update" in response.json()["error_description"]


def test_update_in_the_url_is_rejected(post):
    """Following a link must not change data (SPARQL 1.1 Protocol, 2.2)."""
    response = post(params={"update": "DROP ALL"})

    assert response.status_code == 400
    assert "POST" in response.json()["error_description"]


def test_form_without_query_or_update_is_rejected(post):
    response = post(data={"sparql": "ASK {}"})

    assert response.status_code == 400
    assert "the parameter query is missing" in response.json()["error_description"]


def test_configured_paths_replace_the_default_paths(same_path):
    assert same_path.http.get("/x", params={"query": "ASK {}"}).json()["boolean"] is True
    gone = same_path.http.post("/query", data={"query": "ASK {}"})
    assert gone.status_code == 404
    assert "/x, /x, /sparql" in gone.json()["error_description"]
    assert "/y" in same_path.http.get("/").text
