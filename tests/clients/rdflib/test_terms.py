"""Tests of the conversion of terms to rdflib."""

from __future__ import annotations

import pytest
import rdflib
from pyoxigraph import BlankNode, Literal, NamedNode, Triple
from rdflib import XSD

from triplewire.clients.rdflib import graph, rows, term


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (NamedNode("urn:a"), rdflib.URIRef("urn:a")),
        (BlankNode("b1"), rdflib.BNode("b1")),
        (Literal("a"), rdflib.Literal("a")),
        (Literal("a", language="en"), rdflib.Literal("a", lang="en")),
        (
            Literal("21.50", datatype=NamedNode(str(XSD.decimal))),
            rdflib.Literal("21.50", datatype=XSD.decimal, normalize=False),
        ),
        (Literal("many", datatype=NamedNode(str(XSD.integer))), rdflib.Literal("many", datatype=XSD.integer)),
    ],
)
def test_term_keeps_kind_lexical_form_language_and_datatype(given, expected):
    converted = term(given)
    assert (type(converted), converted, str(converted)) == (type(expected), expected, str(expected))


def test_rows_converted_to_rdflib_terms_give_the_original_python_values():
    ((row),) = rows([{"t": Literal(21.5), "n": Literal(3), "is": Literal(True)}])
    assert {name: value.toPython() for name, value in row.items()} == {"t": 21.5, "n": 3, "is": True}


def test_triples_converted_to_an_rdflib_graph_serialize_as_n_triples():
    converted = graph([Triple(NamedNode("urn:a"), NamedNode("urn:b"), Literal(1))])
    assert converted.serialize(format="nt") == '<urn:a> <urn:b> "1"^^<http://www.w3.org/2001/XMLSchema#integer> .\n'


def test_converting_a_triple_term_to_rdflib_raises_value_error():
    with pytest.raises(ValueError, match="to an rdflib term"):
        term(Triple(NamedNode("urn:a"), NamedNode("urn:b"), Literal(1)))
