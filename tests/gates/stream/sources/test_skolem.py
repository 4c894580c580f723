"""Tests for replacing the blank nodes of an event by IRIs."""

from __future__ import annotations

import re

import pyoxigraph
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import RdfFormat

from triplewire.broker.wire.documents import RdfDocument, to_ntriples
from triplewire.gates.stream.sources.store_sink import skolemize

BODY = b'<urn:a> <urn:p> [ <urn:q> _:x ] . _:x <urn:q> "_:x" . [] <urn:p> (1 2) .'


def read(body=BODY, format_=RdfFormat.TURTLE):
    """Convert a body to N-Triples as the store sink does, with new blank node labels each time."""
    return to_ntriples([RdfDocument(body, format_)], "urn:g", 100)


def triples(text):
    return pyoxigraph.Dataset(pyoxigraph.parse(text, format=RdfFormat.N_TRIPLES))


def test_blank_nodes_get_the_same_iris_for_the_same_event_and_different_ones_for_another():
    assert read() != read()
    named = skolemize(read(), "1 e1")
    assert named == skolemize(read(), "1 e1")
    assert not set(re.findall("urn:uuid:[^>]*", named)) & set(re.findall("urn:uuid:.*", skolemize(read(), "2 e1")))


def test_skolemized_graph_is_isomorphic_to_original():
    named = skolemize(read(), "1")
    assert "_:" not in named.replace('"_:x"', "")
    assert '"_:x"' in named
    back = triples(re.sub("<urn:uuid:([-0-9a-f]+)>", lambda found: f"_:b{found[1].replace('-', '')}", named))
    whole = triples(read())
    for each in (back, whole):
        each.canonicalize(pyoxigraph.CanonicalizationAlgorithm.UNSTABLE)
    assert back == whole
    assert len(whole) == 8


def test_blank_nodes_in_triple_terms_are_skolemized():
    body = b"_:a <urn:r> <<( _:b <urn:p> <<( _:a <urn:p> 1 )>> )>> ."
    named = skolemize(read(body), "1")
    assert "_:" not in named
    assert len(set(re.findall("urn:uuid:[^>]*", named))) == 2


def test_text_without_blank_nodes_is_returned_unparsed():
    assert skolemize("<a> <b> nonsense", "1") == "<a> <b> nonsense"


def test_skolemization_is_deterministic_for_json_ld_and_rdf_xml():
    documents = {
        RdfFormat.JSON_LD: b'[{"urn:p": {"urn:q": 1}}, {"urn:p": [{"urn:q": 2}, {"@id": "_:x"}]}]',
        RdfFormat.RDF_XML: b"<r:RDF xmlns:r='http://www.w3.org/1999/02/22-rdf-syntax-ns#' xmlns:e='urn:e:'>"
        b"<r:Description><e:p r:parseType='Resource'><e:q>1</e:q></e:p></r:Description></r:RDF>",
    }
    for format_, body in documents.items():
        assert skolemize(read(body, format_), "1") == skolemize(read(body, format_), "1") != read(body, format_)


@given(st.lists(st.tuples(st.integers(0, 5), st.integers(0, 5)), min_size=1))
def test_distinct_blank_nodes_get_distinct_iris(edges):
    body = "".join(f"_:n{one} <urn:p> _:n{other} .\n" for one, other in edges)
    named = skolemize(read(body.encode()), "1")
    nodes = {each for edge in edges for each in edge}
    assert len(set(re.findall("urn:uuid:[^>]*", named))) == len(nodes)
    assert len(triples(named)) == len(set(edges))
