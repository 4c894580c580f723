"""The service description, which a GET without a query returns (SPARQL 1.1 Service Description, 2)."""

from __future__ import annotations

import pyoxigraph
import pytest
from pyoxigraph import NamedNode, RdfFormat

SD = "http://www.w3.org/ns/sparql-service-description#"


@pytest.mark.parametrize(
    "format_", [RdfFormat.TURTLE, RdfFormat.RDF_XML, RdfFormat.JSON_LD, RdfFormat.N_TRIPLES], ids=str
)
@pytest.mark.parametrize("path", ["/sparql", "/query", "/secure/sparql"])
def test_service_description_lists_the_endpoint_languages_and_formats(broker, sparql, path, format_):
    response = sparql.http.get(path, headers={"Accept": format_.media_type})
    triples = [quad.triple for quad in pyoxigraph.parse(response.content, format=format_)]
    properties = {(triple.predicate.value, triple.object) for triple in triples}

    assert response.status_code == 200
    assert response.headers["content-type"].startswith(format_.media_type)
    assert (f"{SD}endpoint", NamedNode(f"{broker.http}{path}")) in properties
    assert (f"{SD}supportedLanguage", NamedNode(f"{SD}SPARQL11Query")) in properties
    updates = (f"{SD}supportedLanguage", NamedNode(f"{SD}SPARQL11Update")) in properties
    assert updates == path.endswith("/sparql")
    assert (f"{SD}resultFormat", NamedNode("http://www.w3.org/ns/formats/SPARQL_Results_JSON")) in properties
    assert (f"{SD}inputFormat", NamedNode("http://www.w3.org/ns/formats/Turtle")) in properties


def test_service_description_defaults_to_turtle_for_get_and_head(sparql):
    get_response, head = sparql.http.get("/sparql"), sparql.http.head("/sparql")

    assert get_response.headers["content-type"] == head.headers["content-type"] == "text/turtle; charset=utf-8"
    assert head.headers["content-length"] == str(len(get_response.content))
    assert head.content == b""


def test_service_description_requested_as_csv_gets_406(sparql):
    response = sparql.http.get("/sparql", headers={"Accept": "text/csv"})

    assert response.status_code == 406
    assert "text/turtle" in response.json()["error_description"]


def test_service_description_takes_the_endpoint_url_from_the_host_header(sparql):
    response = sparql.http.get("/sparql", headers={"Host": "sparql.example.org"})

    assert "<http://sparql.example.org/sparql>" in response.text
