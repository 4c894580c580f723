"""The service description, which a GET without a query returns (SPARQL 1.1 Service Description, 2)."""

from __future__ import annotations

import httpx
import pyoxigraph
import pytest
from pyoxigraph import Literal, NamedNode, RdfFormat
from support.running import RunningBroker
from support.secured import PERMISSIONS, SecuredBroker

from triplewire.broker.config import DatasetConfig
from triplewire.broker.model.dataset_facts import DatasetFacts
from triplewire.clients import SparqlClient
from triplewire.gates.sparql.service_description import build_service_description

SD = "http://www.w3.org/ns/sparql-service-description#"
DCTERMS = "http://purl.org/dc/terms/"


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
    response = sparql.http.get("/sparql", headers={"Host": "sparql.internal"})

    assert "<http://sparql.internal/sparql>" in response.text


def test_dataset_without_settings_has_no_title(sparql):
    assert f"{DCTERMS}title" not in sparql.http.get("/sparql", headers={"Accept": "application/n-triples"}).text


@pytest.mark.parametrize(
    ("text", "term_type"),
    [
        ("https://example.org/license", NamedNode),
        ("CC BY 4.0", Literal),
        ("https://example.org/license, with exceptions", Literal),
        ("javascript:alert(1)", Literal),
    ],
)
def test_dataset_has_its_texts_and_only_a_web_address_as_an_iri(text, term_type):
    config = DatasetConfig(title='The "<b>" prizes', description="Two\nlines", license=text)
    store = pyoxigraph.Store()
    triples = build_service_description("http://h/sparql", (), config, DatasetFacts())
    store.extend(pyoxigraph.Quad(*triple) for triple in triples)

    rows = store.query(
        "SELECT ?t ?d ?l { [] sd:defaultDataset [ dct:title ?t ; dct:description ?d ; dct:license ?l ] }",
        prefixes={"sd": SD, "dct": DCTERMS},
    )

    assert list(map(tuple, rows)) == [(Literal(config.title), Literal(config.description), term_type(text))]


@pytest.mark.slow
@pytest.mark.parametrize("public_graphs", ["", '"default"'])
def test_only_those_who_may_read_a_graph_learn_the_title(tmp_path, public_graphs):
    permissions = f'{PERMISSIONS}\n[clients.blind]\nscopes = ["query"]\n'
    if public_graphs:
        permissions += f'[anonymous]\nscopes = ["query"]\nread = [{public_graphs}]\n'
    with SecuredBroker(tmp_path, "dataset.title=Laureates", permissions=permissions) as secured:
        client = secured.http
        for path in "/query", "/sparql":
            assert ("Laureates" in client.get(path).text) == bool(public_graphs)
            for name in "all", "some", "blind":
                response = client.get(path, headers=secured.headers(name))
                assert ("Laureates" in response.text) == (name in {"all", "some"})
        assert "Laureates" not in client.get("/").text


@pytest.mark.slow
def test_description_says_whether_the_default_graph_is_a_union():
    for has_union in False, True:
        broker = RunningBroker.start(f"--set=sparql.union_default_graph={str(has_union).lower()}")
        try:
            assert ("UnionDefaultGraph" in httpx.get(f"{broker.http}/query").text) == has_union
            with SparqlClient(broker.http) as client:
                assert client.dataset_facts().has_union is has_union
            for path in "/query", "/sparql":
                text = httpx.get(broker.http + path, headers={"Accept": "application/n-triples"}).text
                is_stated = "#feature> <http://www.w3.org/ns/sparql-service-description#UnionDefaultGraph>" in text
                assert is_stated == (has_union and path == "/query")
                with SparqlClient(broker.http + path) as client:
                    assert client.dataset_facts().has_union is has_union
        finally:
            broker.kill()
