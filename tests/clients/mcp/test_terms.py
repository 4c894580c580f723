"""Tests of how terms are formatted for a language model."""

from __future__ import annotations

from pyoxigraph import BlankNode, Literal, NamedNode, QueryResultsFormat, Store

from triplewire.clients.mcp.subscription import format_row, format_term

XSD = "http://www.w3.org/2001/XMLSchema#"
TERMS = [
    *(Literal(text, datatype=NamedNode(XSD + "integer")) for text in ("1", "-1", "x", "1.0")),
    *(Literal(text, datatype=NamedNode(XSD + "decimal")) for text in ("1.5", "-0.5", "1")),
    *(Literal(text, datatype=NamedNode(XSD + "double")) for text in ("1000", "INF", "0.015")),
    *(Literal(text, datatype=NamedNode(XSD + "boolean")) for text in ("true", "false", "TRUE")),
    Literal("2026-01-01", datatype=NamedNode(XSD + "date")),
    Literal("Ciao", language="it"),
    Literal('quo"te \\ \n \t \r end'),
    Literal("1"),
    NamedNode("http://x/ü"),
]


def test_terms_are_formatted_as_in_tsv_results():
    for term in TERMS:
        store = Store()
        tsv = store.query(f"SELECT ?t {{ VALUES ?t {{ {term} }} }}").serialize(format=QueryResultsFormat.TSV)
        assert format_term(term) == tsv.decode().split("\n")[1]


def test_row_formats_blank_node_as_its_label_and_unbound_variable_as_none():
    assert format_row((BlankNode("b1"), None)) == ["_:b1", None]
