"""Constant durations."""

from __future__ import annotations

import pytest
from pyoxigraph import Store

from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query
from triplewire.spu.analysis.clock import nanoseconds

XSD = "PREFIX xsd: <http://www.w3.org/2001/XMLSchema#>"


@pytest.mark.parametrize(
    ("text", "length"),
    [
        ("PT5M", 300 * 10**9),
        ("-P1DT1H0.5S", -(90000 * 10**9 + 5 * 10**8)),
        ("PT1.123456789S", 1_123_456_789),
        ("P1M", None),
        ("P1Y", None),
        ("PT0.0000000001S", None),
        ("P", None),
        ("P1DT", None),
        ("five", None),
    ],
)
def test_how_long_it_is(text, length):
    """In ns; months have no length."""
    assert nanoseconds(text) == length


@pytest.mark.parametrize("kind", ["duration", "dayTimeDuration"])
@pytest.mark.parametrize("name", ["t", "seen", "last", "begins", "expires"])
def test_what_is_added_is_subtracted(name, kind):
    """Whether Oxigraph knows the sum would depend on the variable's name."""
    store = Store()
    store.update(f'{XSD} INSERT DATA {{ <urn:s> <urn:p> "2020-12-24T18:40:00Z"^^xsd:dateTime }}')
    text = f'{XSD} SELECT (?{name} + "PT5M"^^xsd:{kind} AS ?later) {{ ?s ?p ?{name} }}'
    ((found,),) = store.query(translate_query(text, Prologue.shared()).text())
    assert found is not None
    assert found.value == "2020-12-24T18:45:00Z"


def test_strings_and_differences_are_not_rewritten():
    """A plus sign in a string is no sum, and a plain string is no duration."""
    text = f"{XSD} SELECT (\"+ 'P1D'^^xsd:duration\" AS ?x) (?t - 'P1D'^^xsd:duration AS ?y) (?t + 'P1D' AS ?z) {{}}"
    translated = translate_query(text, Prologue.shared()).text()
    assert "( \"+ 'P1D'^^xsd:duration\" AS ?x )" in translated
    assert "( ?t - 'P1D'^^<http://www.w3.org/2001/XMLSchema#duration> AS ?y )" in translated
    assert "( ?t + 'P1D' AS ?z )" in translated
