"""The advice for a slow query names the part of the query that it has."""

import pytest

from triplewire.broker.sparql.advice import suggest_faster_query


@pytest.mark.parametrize(
    ("where", "subject"),
    [
        ("?c :at ?n FILTER NOT EXISTS { ?a :link* ?n }", "path"),
        ("?o :at ?t FILTER NOT EXISTS { ?other :at ?later FILTER(?later > ?t) }", "MAX"),
        ("?c :at ?n FILTER NOT EXISTS { ?a :p ?b }", "shared variables"),
    ],
)
def test_advice_fits_the_query(where, subject):
    advice = suggest_faster_query(f"SELECT * {{ {where} }}")
    assert [each for each in ("path", "MAX", "shared variables") if each in advice] == [subject]
