"""The options and the expected form of a query for Oxigraph."""

from __future__ import annotations

import pytest
from support.readers import GRAPH

from triplewire.broker.model import QueryForm
from triplewire.broker.readers.query import ValidatedQuery


def test_explicit_graphs_override_the_union_default_graph_option():
    assert ValidatedQuery("x").build_oxigraph_options() == {"base_iri": None, "prefixes": {}}
    assert ValidatedQuery("x", union_default_graph=True).build_oxigraph_options()["use_default_graph_as_union"] is True
    named = ValidatedQuery("x", default_graphs=(GRAPH,), union_default_graph=True).build_oxigraph_options()
    assert (named["default_graph"], named["named_graphs"]) == ([GRAPH], [])
    assert "use_default_graph_as_union" not in named


@pytest.mark.parametrize(
    ("text", "form"),
    [
        ("select * {}", QueryForm.SELECT),
        ("PREFIX : <x> ASK {}", QueryForm.ASK),
        ("DESCRIBE <x>", QueryForm.CONSTRUCT),
        ("CONSTRUCT { ?s ?p ?o } WHERE { SELECT * {} }", QueryForm.CONSTRUCT),
        ("", QueryForm.SELECT),
    ],
)
def test_query_form_is_guessed_from_the_first_keyword(text, form):
    assert ValidatedQuery(text).guess_query_form() is form
