"""The SPARQL 1.1 Graph Store HTTP Protocol."""

from __future__ import annotations

import pyoxigraph
import pytest
from pyoxigraph import RdfFormat

STORE, TURTLE = "/rdf-graph-store", {"Content-Type": "text/turtle"}
G = {"graph": "http://ex/g"}


@pytest.fixture(autouse=True)
def empty_dataset(sparql):
    """Empty the dataset."""
    sparql.update("DROP ALL")


@pytest.fixture
def put(sparql):
    """A function that sends a Turtle document by PUT."""
    return lambda text, url=STORE, **graph: sparql.http.put(url, content=text, params=graph or None, headers=TURTLE)


def get_objects(sparql, graph=None):
    """Return the sorted objects of the triples in a graph."""
    where = f"GRAPH <{graph}> {{ ?s ?p ?o }}" if graph else "?s ?p ?o"
    return sorted(row["o"] for row in sparql.rows(f"SELECT ?o {{ {where} }}"))


def test_put_creates_a_graph_with_201_and_replaces_it_with_204(sparql, put):
    assert put("<s> <p> 1, 2 .", graph="http://ex/g").status_code == 201
    assert put("<s> <p> 3 .", graph="http://ex/g").status_code == 204
    assert get_objects(sparql, "http://ex/g") == ["3"]


def test_post_merges_into_a_graph(sparql, put):
    assert sparql.http.post(STORE, content="<s> <p> 1 .", params=G, headers=TURTLE).status_code == 201
    assert sparql.http.post(STORE, content="<s> <p> 2 .", params=G, headers=TURTLE).status_code == 204
    assert get_objects(sparql, "http://ex/g") == ["1", "2"]


def test_get_returns_the_graph_in_the_requested_format(sparql, put):
    put("<http://ex/s> <http://ex/p> 'é' .", graph="http://ex/g")
    plain = sparql.http.get(STORE, params=G)
    triples = sparql.http.get(STORE, params=G, headers={"Accept": "application/n-triples"})

    assert plain.headers["content-type"] == "text/turtle; charset=utf-8"
    assert len(list(pyoxigraph.parse(plain.content, format=RdfFormat.TURTLE))) == 1
    assert triples.text == '<http://ex/s> <http://ex/p> "é" .\n'
    assert sparql.http.get(STORE, params=G, headers={"Accept": "text/csv"}).status_code == 406


def test_missing_graph_gets_404(sparql):
    for method in ("GET", "HEAD", "DELETE"):
        response = sparql.http.request(method, STORE, params=G)

        assert response.status_code == 404
        if method != "HEAD":
            assert "there is no graph <http://ex/g>" in response.json()["error_description"]


def test_head_has_the_headers_of_get_and_no_body(sparql, put):
    put("<s> <p> 1 .", graph="http://ex/g")
    head, got = sparql.http.head(STORE, params=G), sparql.http.get(STORE, params=G)

    assert (head.status_code, head.content) == (200, b"")
    assert head.headers["content-length"] == str(len(got.content))


def test_empty_graph_exists_until_it_is_deleted(sparql, put):
    assert put("", graph="http://ex/g").status_code == 201
    assert sparql.http.get(STORE, params=G).status_code == 200
    assert sparql.http.delete(STORE, params=G).status_code == 204
    assert sparql.http.get(STORE, params=G).status_code == 404


def test_default_graph_always_exists_and_delete_empties_it(sparql, put):
    assert sparql.http.get(f"{STORE}?default").status_code == 200
    assert put("<s> <p> 1 .", f"{STORE}?default").status_code == 204
    assert sparql.http.post(f"{STORE}?default", content="<s> <p> 2 .", headers=TURTLE).status_code == 204
    assert get_objects(sparql) == ["1", "2"]
    assert sparql.http.delete(f"{STORE}?default").status_code == 204
    assert get_objects(sparql) == []


@pytest.mark.parametrize(
    "path", ["/rdf-graph-store/people/1", "/rdf-graph-store/caf%C3%A9", "/secure/rdf-graph-store/x"]
)
def test_put_to_a_path_below_the_store_creates_a_graph_named_by_the_request_url(broker, sparql, put, path):
    """Graph Store Protocol, 4.1."""
    assert put("<> <p> 1 .", path).status_code == 201
    assert get_objects(sparql, f"{broker.http}{path}") == ["1"]
    assert sparql.ask(f"ASK {{ GRAPH ?g {{ <{broker.http}{path}> ?p ?o }} }}")
    assert sparql.http.get(path).status_code == 200
    assert sparql.http.get(STORE, params={"graph": f"{broker.http}{path}"}).status_code == 200
    assert sparql.http.delete(path).status_code == 204


@pytest.mark.parametrize(
    "iri",
    [
        "http://ex/ns#",
        "http://ex/ns?",
        "HTTP://ex/G",
        "urn:x:y",
        "http://ex/a/../b",
        "http://ex/%7Ea",
        "mailto:a@b",
    ],
)
def test_absolute_graph_iri_is_not_normalized(sparql, put, iri):
    """IRIs are compared character by character, and SPARQL must find the graph under the same IRI."""
    assert put("<s> <p> 1 .", graph=iri).status_code == 201
    assert sparql.rows("SELECT ?g { GRAPH ?g {} }") == [{"g": iri}]


def test_relative_graph_iri_is_resolved_against_the_request_url(broker, sparql, put):
    assert put("<s> <p> 1 .", graph="people/1").status_code == 201
    assert get_objects(sparql, f"{broker.http}/people/1") == ["1"]


def test_post_to_the_store_creates_a_graph_and_returns_its_location(sparql):
    first = sparql.http.post(STORE, content="<> <p> 1 .", headers=TURTLE)
    second = sparql.http.post(f"{STORE}/", content="<> <p> 2 .", headers=TURTLE)
    where = first.headers["location"]

    assert (first.status_code, second.status_code) == (201, 201)
    assert where != second.headers["location"]
    assert sparql.http.get(where).status_code == 200
    assert sparql.ask(f"ASK {{ GRAPH <{where}> {{ <{where}> ?p 1 }} }}")


def test_multipart_form_loads_several_documents_with_separate_blank_nodes(sparql):
    parts = [
        ("a", ("a.ttl", "_:x <http://ex/p> 'é', _:x .", "text/turtle")),
        ("b", ("b.nt", '_:x <http://ex/p> "b" .\n', "application/n-triples")),
    ]
    response = sparql.http.post(STORE, params=G, files=parts)

    assert response.status_code == 201, response.text
    assert sparql.rows("SELECT (COUNT(*) AS ?n) (COUNT(DISTINCT ?s) AS ?m) { GRAPH <http://ex/g> { ?s ?p ?o } }") == [
        {"n": "3", "m": "2"}
    ]
    assert "é" in get_objects(sparql, "http://ex/g")


@pytest.mark.parametrize(
    ("media_type", "text"),
    [
        ("text/turtle; charset=UTF-8", "<http://ex/s> a <http://ex/é> ."),
        ("application/n-triples", "<http://ex/s> <http://ex/p> <http://ex/é> .\n"),
        ("Text/N3", "<http://ex/s> a <http://ex/é> ."),
        ("application/trig", "<http://ex/s> a <http://ex/é> ."),
        ("application/n-quads", "<http://ex/s> <http://ex/p> <http://ex/é> .\n"),
        ("application/ld+json", '{"@id": "http://ex/s", "http://ex/p": {"@id": "http://ex/é"}}'),
        (
            "application/rdf+xml",
            '<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:e="http://ex/">'
            '<rdf:Description rdf:about="http://ex/s"><e:p rdf:resource="http://ex/é"/></rdf:Description></rdf:RDF>',
        ),
    ],
)
def test_every_rdf_format_can_be_uploaded(sparql, media_type, text):
    response = sparql.http.put(STORE, params=G, content=text.encode(), headers={"Content-Type": media_type})

    assert response.status_code == 201, response.text
    assert sparql.rows("SELECT ?s ?o { GRAPH <http://ex/g> { ?s ?p ?o } }") == [
        {"s": "http://ex/s", "o": "http://ex/é"}
    ]


@pytest.mark.parametrize(
    ("media_type", "text", "expected_text"),
    [
        ("text/turtle", "<http://ex/s> <http://ex/p> 1 .\n<http://ex/s> 'no' 1 .", "line 2"),
        ("application/n-triples", "<http://ex/s> <http://ex/p> <http://ex/o> .\nnonsense\n", "line 2"),
        ("application/rdf+xml", "<rdf>", "RDF/XML"),
        ("application/ld+json", '{"@id": ', "JSON-LD"),
        (
            "application/n-quads",
            "<http://ex/s> <http://ex/p> <http://ex/o> <http://ex/h> .\n",
            "named graphs",
        ),
    ],
)
def test_invalid_rdf_upload_gets_400_with_the_cause_and_changes_nothing(sparql, put, media_type, text, expected_text):
    put("<s> <p> 'before' .", graph="http://ex/g")
    response = sparql.http.put(STORE, params=G, content=text, headers={"Content-Type": media_type})

    assert response.status_code == 400
    assert expected_text in response.json()["error_description"]
    assert get_objects(sparql, "http://ex/g") == ["before"]
