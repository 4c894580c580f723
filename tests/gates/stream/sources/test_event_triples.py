"""Tests for reading the triples of an event, and replacing their blank nodes by IRIs."""

from __future__ import annotations

import re

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import RdfFormat

from triplewire.broker.errors import RequestError
from triplewire.broker.wire.items import Item
from triplewire.gates.stream.filters.parsed_event import is_rdf_event
from triplewire.gates.stream.sources.event_triples import parse_event_triples, skolemize_by_order

BODY = b'<urn:a> <urn:p> [ <urn:q> _:x ] . _:x <urn:q> "_:x" . [] <urn:p> (1 2) .'


def read(body=BODY, format_=RdfFormat.TURTLE):
    """Parse a body as the store sink does, with new labels for anonymous nodes each time."""
    return parse_event_triples(Item("e1", "us", format_.media_type, body), "urn:g", 100)


def triples(text):
    return pyoxigraph.Dataset(pyoxigraph.parse(text, format=RdfFormat.N_TRIPLES))


def test_blank_nodes_get_the_same_iris_for_the_same_event_and_different_ones_for_another():
    assert read() != read()
    named = skolemize_by_order(read(), "1 e1")
    assert named == skolemize_by_order(read(), "1 e1")
    assert not set(re.findall("urn:uuid:[^>]*", named)) & set(
        re.findall("urn:uuid:.*", skolemize_by_order(read(), "2 e1"))
    )


def test_skolemized_graph_is_isomorphic_to_original():
    named = skolemize_by_order(read(), "1")
    assert "_:" not in named.replace('"_:x"', "")
    assert '"_:x"' in named
    back = triples(re.sub("<urn:uuid:([-0-9a-f]+)>", lambda found: f"_:b{found[1].replace('-', '')}", named))
    whole = pyoxigraph.Dataset(pyoxigraph.Quad(*triple) for triple in read())
    for each in (back, whole):
        each.canonicalize(pyoxigraph.CanonicalizationAlgorithm.UNSTABLE)
    assert back == whole
    assert len(whole) == 8


def test_blank_nodes_in_triple_terms_are_skolemized():
    body = b"_:a <urn:r> <<( _:b <urn:p> <<( _:a <urn:p> 1 )>> )>> ."
    named = skolemize_by_order(read(body), "1")
    assert "_:" not in named
    assert len(set(re.findall("urn:uuid:[^>]*", named))) == 2


@pytest.mark.parametrize(
    ("body", "format_"),
    [
        (b"<urn:a> <urn:p> <urn:x> . <urn:g> { <urn:b> <urn:p> <urn:x> }", RdfFormat.TRIG),
        (b"<urn:a> <urn:p> <urn:x> _:g .\n<urn:b> <urn:p> <urn:x> <urn:g> .", RdfFormat.N_QUADS),
        (
            b'{"@id": "urn:g", "@graph": [{"@id": "urn:a", "urn:p": 1}, {"@id": "urn:b", "urn:p": 2}]}',
            RdfFormat.JSON_LD,
        ),
    ],
)
def test_triples_of_named_graphs_are_read(body, format_):
    assert {triple.subject.value for triple in read(body, format_)} == {"urn:a", "urn:b"}


def test_n3_formula_is_refused_instead_of_being_asserted():
    with pytest.raises(RequestError):
        read(b"<urn:a> <urn:denies> { <urn:b> <urn:p> 1 } .", RdfFormat.N3)


@pytest.mark.parametrize("syntax", ["text/ttl", "application/trix", "application/x-binary-rdf"])
def test_unsupported_rdf_syntax_is_an_error(syntax):
    event = Item("e1", "us", syntax, b"")
    assert is_rdf_event(event)
    with pytest.raises(RequestError, match=syntax):
        parse_event_triples(event, "urn:g", 100)


@pytest.mark.parametrize("syntax", ["text/plain", "application/json", "application/x-trigger", "text/plain; ttl=5"])
def test_other_syntax_is_not_rdf(syntax):
    assert not is_rdf_event(Item("e1", "us", syntax, b""))


def test_skolemization_is_deterministic_for_json_ld_and_rdf_xml():
    documents = {
        RdfFormat.JSON_LD: b'[{"urn:p": {"urn:q": 1}}, {"urn:p": [{"urn:q": 2}, {"@id": "_:x"}]}]',
        RdfFormat.RDF_XML: b"<r:RDF xmlns:r='http://www.w3.org/1999/02/22-rdf-syntax-ns#' xmlns:e='urn:e:'>"
        b"<r:Description><e:p r:parseType='Resource'><e:q>1</e:q></e:p></r:Description></r:RDF>",
    }
    for format_, body in documents.items():
        assert skolemize_by_order(read(body, format_), "1") == skolemize_by_order(read(body, format_), "1")


@given(st.lists(st.tuples(st.integers(0, 5), st.integers(0, 5)), min_size=1))
def test_distinct_blank_nodes_get_distinct_iris(edges):
    body = "".join(f"_:n{one} <urn:p> _:n{other} .\n" for one, other in edges)
    named = skolemize_by_order(read(body.encode()), "1")
    nodes = {each for edge in edges for each in edge}
    assert len(set(re.findall("urn:uuid:[^>]*", named))) == len(nodes)
    assert len(triples(named)) == len(set(edges))
