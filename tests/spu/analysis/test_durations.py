"""The rewriting of sums with constant durations."""

from __future__ import annotations

import pytest
from pyoxigraph import Store

from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph

XSD = "PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>"


@pytest.mark.parametrize("kind", ["duration", "dayTimeDuration"])
@pytest.mark.parametrize("name", ["t", "seen", "last", "begins", "expires"])
def test_datetime_plus_duration_gives_the_later_time_whatever_the_variable_is_called(name, kind):
    """Without the rewrite, whether Oxigraph can compute the sum depends on the variable's name."""
    store = Store()
    store.update(f'{XSD} INSERT DATA {{ <urn:s> <urn:p> "2020-12-24T18:40:00Z"^^xsd:dateTime }}')
    text = f'{XSD} SELECT (?{name} + "PT5M"^^xsd:{kind} AS ?later) {{ ?s ?p ?{name} }}'
    ((total,),) = store.query(translate_query_for_oxigraph(text, Prologue.get_cached()).build_text())
    assert total is not None
    assert total.value == "2020-12-24T18:45:00Z"


def test_duration_sum_rewriting_leaves_strings_and_subtractions_unchanged():
    text = f"{XSD} SELECT (\"+ 'P1D'^^xsd:duration\" AS ?x) (?t - 'P1D'^^xsd:duration AS ?y) (?t + 'P1D' AS ?z) {{}}"
    translated = translate_query_for_oxigraph(text, Prologue.get_cached()).build_text()
    assert "( \"+ 'P1D'^^xsd:duration\" AS ?x )" in translated
    assert " - 'P1D'^^<http://www.w3.org/2001/XMLSchema#duration> AS ?y )" in translated
    assert "STRDT( 'P1D' ," in translated  # a sum of strings, and not of a time and a duration
