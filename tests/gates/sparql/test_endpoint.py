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


@pytest.mark.slow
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


def test_graphs_are_written_read_and_deleted_on_the_same_path(sparql):
    url = "/sparql?graph=urn:floors"
    turtle = {"Content-Type": "text/turtle"}

    assert sparql.http.put(url, content="<urn:a> <urn:p> 1 .", headers=turtle).status_code == 201
    assert sparql.http.post(url, content="<urn:a> <urn:p> 2 .", headers=turtle).status_code == 204
    assert sparql.http.get(url, headers={"Accept": "application/n-triples"}).text.count("<urn:a>") == 2
    assert sparql.http.get(f"{url}&query=ASK{{}}").json()["boolean"] is True
    assert sparql.http.delete(url).status_code == 204
    assert sparql.http.get(url).status_code == 404


@pytest.mark.slow
@pytest.mark.parametrize(
    ("accept", "is_dataset"),
    [
        ("application/trig,application/n-quads;q=0.9,application/ld+json;q=0.8,*/*;q=0.5", True),
        ("application/n-quads,application/trig;q=0.95,application/n-triples;q=0.8,*/*;q=0.1", False),
        ("application/n-quads", False),
        ("*/*", False),
    ],
)
def test_get_without_parameters_returns_the_dataset_only_to_a_client_that_asks_as_jena_does(sparql, accept, is_dataset):
    sparql.http.post("/sparql", data={"update": "INSERT DATA { <urn:stored> <urn:p> 1 }"})

    text = sparql.http.get("/sparql", headers={"Accept": accept}).text

    assert ("urn:stored" in text, "service-description" in text) == (is_dataset, not is_dataset)
