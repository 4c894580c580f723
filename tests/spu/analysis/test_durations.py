"""Constant durations."""

from __future__ import annotations

import pytest
from pyoxigraph import Store

from triplewire.spu.analysis.clock import nanoseconds, subtracted
from triplewire.spu.analysis.ordering import ordered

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
    ((found,),) = store.query(ordered(text))
    assert found is not None
    assert found.value == "2020-12-24T18:45:00Z"


def test_strings_stay():
    """And what is subtracted."""
    text = "SELECT (\"+ 'P1D'^^xsd:duration\" AS ?x) (?t - 'P1D'^^xsd:duration AS ?y) (?t + 'P1D' AS ?z) {}"
    assert subtracted(text) == text
    assert subtracted("?t +'-P1D'^^xsd:duration") == "?t - 'P1D'^^xsd:duration"
