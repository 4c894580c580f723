"""Content negotiation for the results of each query form."""

from __future__ import annotations

import csv
import io
import json
from xml.etree import ElementTree as ET

import pyoxigraph
import pytest
from pyoxigraph import RdfFormat

JSON, XML = "application/sparql-results+json", "application/sparql-results+xml"
CSV, TSV = "text/csv; charset=utf-8", "text/tab-separated-values; charset=utf-8"
TURTLE, TRIPLES = "text/turtle; charset=utf-8", "application/n-triples; charset=utf-8"
SELECT = "SELECT ?s ?o WHERE { ?s ?p ?o }"
CONSTRUCT = "CONSTRUCT WHERE { ?s ?p ?o }"
# The Accept header of a browser.
BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,*/*;q=0.8"


@pytest.fixture(scope="module", autouse=True)
def dataset(sparql):
    """Insert one triple with a literal that every format must escape."""
    sparql.update("""INSERT DATA { <http://ex/s> <http://ex/p> "a\\"b,\\t<é>"@en }""")


RESULTS = {
    None: JSON,
    "": JSON,
    "*/*": JSON,
    "application/*": JSON,
    JSON: JSON,
    "application/json": JSON,
    "application/json, text/plain, */*": JSON,  # axios
    "Application/JSON": JSON,
    XML: XML,
    "application/xml": XML,
    "text/xml": XML,
    BROWSER: XML,
    "text/csv": CSV,
    "text/*": CSV,
    "text/tab-separated-values": TSV,
    "text/csv;q=0.5, text/tab-separated-values": TSV,
    f"{XML};q=0.5, {JSON};q=0.4": XML,
    f"{JSON};q=0.1, */*;q=0.2": XML,
    f"{JSON};q=0, {XML};q=0, */*": CSV,
    "application/rdf+xml, text/csv;q=0.1": CSV,
    f"{XML};version=2; q=0.9, text/csv;q=0.95": CSV,
    "text/turtle, */*;q=0.1": JSON,
}
GRAPHS = {
    None: TURTLE,
    "*/*": TURTLE,
    "text/turtle": TURTLE,
    "application/x-turtle": TURTLE,
    "text/*": TURTLE,
    "application/n-triples": TRIPLES,
    "text/plain": TRIPLES,
    "application/rdf+xml": "application/rdf+xml",
    "text/xml": "application/rdf+xml",
    "application/ld+json": "application/ld+json",
    "application/json": "application/ld+json",
    "text/n3": "text/n3; charset=utf-8",
    "application/trig": "application/trig; charset=utf-8",
    "application/n-quads": "application/n-quads; charset=utf-8",
    "text/turtle;q=0.3, application/n-triples;q=0.7": TRIPLES,
    "application/*;q=0.5, text/turtle;q=0.4": TRIPLES,
    f"{JSON}, application/rdf+xml;q=0.2": "application/rdf+xml",
}


def query_with_accept(sparql, query, accept):
    """Send a query with this Accept header, or without one if `accept` is None, and return the response."""
    request = sparql.http.build_request("GET", "/query", params={"query": query})
    del request.headers["accept"]
    if accept is not None:
        request.headers["Accept"] = accept
    return sparql.http.send(request)


@pytest.mark.parametrize(("accept", "content_type"), RESULTS.items())
def test_select_results_use_the_format_that_the_accept_header_prefers(sparql, accept, content_type):
    """The most specific media range counts (RFC 9110, 12.5.1), and JSON is the default."""
    response = query_with_accept(sparql, SELECT, accept)

    assert response.status_code == 200
    assert response.headers["content-type"] == content_type
    assert "Accept" in response.headers["vary"]


@pytest.mark.parametrize(("accept", "content_type"), GRAPHS.items())
def test_construct_and_describe_results_use_the_format_that_the_accept_header_prefers(sparql, accept, content_type):
    for query in (CONSTRUCT, "DESCRIBE <http://ex/s>"):
        response = query_with_accept(sparql, query, accept)

        assert response.status_code == 200
        assert response.headers["content-type"] == content_type


@pytest.mark.parametrize(
    ("query", "accept", "offered"),
    [
        (SELECT, "text/turtle", JSON),
        (SELECT, f"{JSON};q=0", XML),
        (SELECT, "*/*;q=0", "text/csv"),
        (SELECT, "image/*", JSON),
        (SELECT, "text", JSON),
        (SELECT, "application/json;q=nonsense", JSON),
        ("ASK {}", "application/rdf+xml", JSON),
        (CONSTRUCT, JSON, "text/turtle"),
        (CONSTRUCT, "text/csv", "application/n-triples"),
    ],
)
def test_unavailable_format_gets_406_with_the_available_formats(sparql, query, accept, offered):
    response = query_with_accept(sparql, query, accept)

    assert response.status_code == 406
    assert response.json()["error"] == "not_acceptable"
    assert offered in response.json()["error_description"]


def test_json_xml_csv_and_tsv_contain_the_same_rows(sparql):
    value = 'a"b,\t<é>'
    [row] = json.loads(query_with_accept(sparql, SELECT, JSON).content)["results"]["bindings"]
    assert row == {
        "s": {"type": "uri", "value": "http://ex/s"},
        "o": {"type": "literal", "value": value, "xml:lang": "en"},
    }
    tree = ET.fromstring(query_with_accept(sparql, SELECT, XML).content)
    literal = tree.find(".//{http://www.w3.org/2005/sparql-results#}literal")
    assert literal is not None
    assert literal.text == value
    assert list(csv.reader(io.StringIO(query_with_accept(sparql, SELECT, CSV).text))) == [
        ["s", "o"],
        ["http://ex/s", value],
    ]
    assert query_with_accept(sparql, SELECT, TSV).text == '?s\t?o\n<http://ex/s>\t"a\\"b,\\t<é>"@en\n'


@pytest.mark.parametrize(
    "format_",
    [
        RdfFormat.TURTLE,
        RdfFormat.N_TRIPLES,
        RdfFormat.RDF_XML,
        RdfFormat.JSON_LD,
        RdfFormat.N3,
        RdfFormat.TRIG,
        RdfFormat.N_QUADS,
    ],
    ids=str,
)
def test_every_rdf_format_contains_the_same_triples(sparql, format_):
    response = query_with_accept(sparql, CONSTRUCT, format_.media_type)
    [quad] = pyoxigraph.parse(response.content, format=format_)

    assert str(quad.triple) == '<http://ex/s> <http://ex/p> "a\\"b,\\t<é>"@en'


@pytest.mark.parametrize("accept", [JSON, XML])
def test_ask_result_is_available_in_every_results_format(sparql, accept):
    """The standard does not define ASK for CSV and TSV, but a word is more useful than an error."""
    assert b"true" in query_with_accept(sparql, "ASK { ?s ?p ?o }", accept).content
    assert query_with_accept(sparql, "ASK { ?s ?p ?o }", "text/csv").text == "true"
    assert query_with_accept(sparql, "ASK { ?s ?p ?o }", "text/tab-separated-values").text == "true"


def test_repeated_accept_headers_are_combined(sparql):
    response = sparql.http.get(
        "/query", params={"query": SELECT}, headers=[("Accept", "image/png"), ("Accept", "text/csv;q=0.2")]
    )

    assert response.headers["content-type"] == CSV
