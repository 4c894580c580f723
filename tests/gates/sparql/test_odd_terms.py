"""A response with status 200 has the right content for another parser, whatever terms it contains."""

from __future__ import annotations

import io
from random import Random

import httpx
import pytest
import rdflib
from pyoxigraph import BlankNode, NamedNode, Triple
from rdflib.compare import isomorphic
from rdflib.query import Result
from support.running import RunningBroker

from triplewire.broker.wire.xml_output import write_rdf_xml

RDF_XML, RESULTS_XML = "application/rdf+xml", "application/sparql-results+xml"
GRAPH_PARSERS = {
    RDF_XML: "xml",
    "text/turtle": "turtle",
    "application/n-triples": "nt",
    "application/ld+json": "json-ld",
    "text/n3": "n3",
    "application/trig": "trig",
    "application/n-quads": "nt",
}
RESULT_PARSERS = {
    RESULTS_XML: "xml",
    "application/sparql-results+json": "json",
    "text/tab-separated-values": "tsv",
    "text/csv": "csv",
}
NODES = ["<http://example.org/concept/40417>", "<http://example.org/a?b=1&c,d>", "<urn:x:é>", "<urn:y/>", "_:1"]
PREDICATES = [f"<{rdflib.RDF.type}>", "<http://example.org/p>", "<urn:x:größe>", "<http://example.org/4a>"]
NON_XML_PREDICATES = ["<http://example.org/field/245>", f"<{rdflib.RDF}li>", "<urn:x:😀>"]
LITERALS = ['""', '" <a> & ]]> "', r'"a\r\nb\tc"', '"ü😀"@de', '"x"^^<urn:t?a&b>', "5"]
NON_XML_LITERALS = [r'"a\u0001"', r'"\uFFFF"']
GRAPH = "urn:graph"
SELECT = f"SELECT ?s ?p ?o FROM <{GRAPH}> {{ ?s ?p ?o }}"
CONSTRUCT = f"CONSTRUCT {{ ?s ?p ?o }} FROM <{GRAPH}> {{ ?s ?p ?o }}"


@pytest.fixture(scope="module")
def client():
    broker = RunningBroker.start()
    with httpx.Client(base_url=broker.http) as client:
        yield client
    broker.stop()


def _store(client, triples):
    text = "".join(f"{' '.join(triple)} .\n" for triple in triples)
    client.post(
        "/update", data={"update": f"DROP ALL ; INSERT DATA {{ GRAPH <{GRAPH}> {{ {text} }} }}"}
    ).raise_for_status()
    return rdflib.Graph().parse(data=text, format="turtle")


def _query(client, text, accept):
    return client.get("/query", params={"query": text}, headers={"Accept": accept})


def _build_graph(triples):
    graph = rdflib.Graph()
    for triple in triples:
        graph.add(tuple(triple))
    return graph


def _list_texts(rows):
    return sorted(tuple("_" if isinstance(term, rdflib.BNode) else str(term or "") for term in row) for row in rows)


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("seed", range(12))
def test_random_graph_is_returned_in_every_format_that_can_express_it(client, seed):
    random = Random(seed)
    triples = [tuple(map(random.choice, (NODES, PREDICATES, NODES + LITERALS))) for _ in range(12)]
    has_control, has_odd_predicate = seed % 4 == 1, seed % 4 == 2
    if has_control:
        triples.append((NODES[0], PREDICATES[1], NON_XML_LITERALS[seed // 4 % 2]))
    if has_odd_predicate:
        triples.append((NODES[0], NON_XML_PREDICATES[seed // 4], "1"))
    expected = _store(client, triples)

    for media_type, parser in GRAPH_PARSERS.items():
        from_store = client.get("/rdf-graph-store", params={"graph": GRAPH}, headers={"Accept": media_type})
        for response in (_query(client, CONSTRUCT, media_type), from_store):
            if media_type == RDF_XML and (has_control or has_odd_predicate):
                assert response.status_code == 406
                continue
            assert response.status_code == 200
            dataset = rdflib.Dataset()
            dataset.parse(data=response.content, format="nquads" if "quads" in media_type else parser)
            assert isomorphic(_build_graph(quad[:3] for quad in dataset.quads()), expected), media_type

    for media_type, parser in RESULT_PARSERS.items():
        response = _query(client, SELECT, media_type)
        if media_type == RESULTS_XML and has_control:
            assert response.status_code == 406
            continue
        assert response.status_code == 200
        rows = Result.parse(io.BytesIO(response.content), format=parser)
        if parser == "csv":  # it has no datatypes
            assert _list_texts(rows) == _list_texts(expected)
        else:
            assert isomorphic(_build_graph(rows), expected), media_type


@pytest.mark.parametrize(("text", "xml"), [(SELECT, RESULTS_XML), (CONSTRUCT, RDF_XML)])
def test_other_accepted_format_takes_the_place_of_xml(client, text, xml):
    _store(client, [(NODES[0], PREDICATES[1], NON_XML_LITERALS[0])])
    response = _query(client, text, f"{xml}, */*;q=0.1")
    assert response.status_code == 200
    assert "xml" not in response.headers["content-type"]


@pytest.mark.slow
def test_response_that_has_begun_is_aborted(client):
    values = [f'"{number:0500}"' for number in range(1000)]
    _store(client, [(NODES[0], PREDICATES[1], value) for value in [*values, NON_XML_LITERALS[0]]])
    with pytest.raises(httpx.TransportError):
        _query(client, f"{SELECT} ORDER BY ?o", RESULTS_XML)


@pytest.mark.parametrize("label", ["1a", "a1"])
def test_blank_node_is_an_xml_name_whatever_its_label(label):
    file = io.BytesIO()
    write_rdf_xml([Triple(BlankNode(label), NamedNode("urn:x:p"), BlankNode(label))], file)
    ((subject, _, object_),) = rdflib.Graph().parse(data=file.getvalue(), format="xml")
    assert subject == object_
