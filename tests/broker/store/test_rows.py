"""Rows that come from a reader process equal those of Oxigraph's own iterator."""

from __future__ import annotations

from random import Random

import pytest
from pyoxigraph import BaseDirection, BlankNode, Literal, NamedNode, Quad, Store, Triple

from triplewire.broker.readers.child import detect_query_form
from triplewire.broker.store import rows
from triplewire.broker.values.namespaces import XSD

pytestmark = pytest.mark.slow

PREDICATE = NamedNode("urn:p")
TEXTS = ["1", "-0", "+1", "1.", ".5", "1.0", "1e0", "1.e1", "9" * 30, "true", "NaN", "", " ", "#", "é😀"]
TEXTS += ["\t", "\n", "\r", "\\", '"', "'", "\0", "\u2028", "\\u0041", ">>"]


def draw_term(rng):
    text = "".join(rng.choices(TEXTS, k=rng.choice([1, 1, 3])))
    terms = [Literal(text, datatype=NamedNode(XSD + name)) for name in ("integer", "decimal", "double", "boolean")]
    terms += [Literal(text), Literal(text, language="en-gb", direction=rng.choice([None, BaseDirection.RTL]))]
    terms += [NamedNode("urn:é%20#"), BlankNode(rng.choice(["1", "a.b", "f" * 32, "é-"]))]
    return Triple(terms[-1], PREDICATE, draw_term(rng)) if rng.random() < 0.2 else rng.choice(terms)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?none ?s ?o ?é { ?s ?p ?o }",
        "SELECT ?o { ?s ?p ?o }",
        "SELECT ?none { ?s ?p ?o }",
        "SELECT ?s { ?s ?s ?s }",
        "SELECT * { [] <urn:p> [] }",
        "SELECT * { [] <urn:none> [] }",
        "ASK { }",
    ],
)
def test_collector_returns_the_rows_that_were_serialized(query, monkeypatch):
    monkeypatch.setattr(rows, "_BYTES_PER_PARSED_BLOCK", 100)
    rng, store, collector = Random(0), Store(), rows.ResultRowCollector(10**7)
    store.extend(Quad(NamedNode(f"urn:{number}"), PREDICATE, draw_term(rng)) for number in range(2000))
    format_ = collector.choose_format(detect_query_form(store.query(query)))
    collector.write(store.query(query).serialize(format=format_.oxigraph_format))
    assert collector.parse_bindings(2000) == rows.collect_bindings(store.query(query), 2000)
