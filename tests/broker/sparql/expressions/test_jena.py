"""Jena's SPARQL extensions are rejected with advice, instead of silently matching nothing."""

from __future__ import annotations

import pytest

from triplewire.broker.errors import UnsupportedOperation
from triplewire.broker.model import Query, Update

APF = "PREFIX apf: <http://jena.apache.org/ARQ/property#>"


@pytest.mark.parametrize(
    ("text", "told"),
    [
        (f"{APF} SELECT ?x {{ ?x apf:strSplit ('a,b' ',') }}", "no property functions"),
        ("SELECT * { GRAPH <urn:x-arq:UnionGraph> { ?s ?p ?o } }", r"sparql\.union_default_graph"),
        ("SELECT * FROM <urn:x-arq:DefaultGraph> { ?s ?p ?o }", "outside of GRAPH"),
    ],
)
def test_jena_extension_in_a_query_is_rejected(memory, text, told):
    with pytest.raises(UnsupportedOperation, match=told):
        memory.evaluate(Query(text))


def test_jena_extension_in_an_update_is_rejected(memory):
    with pytest.raises(UnsupportedOperation, match="means something to Jena only"):
        memory.apply_update(Update("INSERT { ?s ?p ?o } WHERE { GRAPH <urn:x-arq:UnionGraph> { ?s ?p ?o } }"))


def test_jena_iri_inside_a_string_is_accepted(memory):
    memory.apply_update(Update("INSERT DATA { <urn:a> <urn:b> 'urn:x-arq:UnionGraph', 'ARQ' }"))
    assert len(memory.evaluate(Query("SELECT * { ?s ?p ?o }")).rows) == 2
