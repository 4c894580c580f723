"""MINUS removes a row only for a variable that both of its sides have and bind."""

from __future__ import annotations

import pytest
from support.clocked import ManualClockCore

TRIPLES = ":x :p 1 . :y :p 2 ; :z :b . :w :p 3 ; :z :c . :v :p 4 ; :u :d . :b :q 5 . :d :r 6"
VALUES_BY_PATTERN = {
    "MINUS { ?t :q ?w }": [1, 2, 3, 4],
    "MINUS { ?s :z ?t }": [1, 4],
    "OPTIONAL { ?s :z ?t } MINUS { ?t :q ?w }": [1, 3, 4],
    "MINUS { ?t :q ?w OPTIONAL { ?s :z ?t } }": [1, 3, 4],
    "MINUS { ?t :r ?w OPTIONAL { ?s :z ?t } }": [1, 2, 3, 4],
    "OPTIONAL { ?s :z ?t } OPTIONAL { ?s :u ?k } MINUS { { ?t :q ?w } UNION { ?k :r ?w } }": [1, 3],
    "OPTIONAL { ?s :z ?t } MINUS { SELECT ?t { ?t :q ?w } } MINUS { VALUES ?t { :c UNDEF } }": [1, 4],
}
PLACES = [
    "?s :p ?v {}",
    "GRAPH ?g {{ ?s :p ?v {} }}",
    "GRAPH ?g {{ SELECT DISTINCT * {{ ?s :p ?v {} }} }}",
    "?other :p ?v FILTER EXISTS {{ ?s :p ?v {} }}",
    "?other :p ?v LATERAL {{ ?s :p ?v {} }}",
]


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize(("pattern", "values"), VALUES_BY_PATTERN.items())
def test_minus_removes_the_same_rows_in_every_place(pattern, values, place):
    where = place.replace("{{", "{").replace("}}", "}").replace("{}", pattern)
    core = ManualClockCore()
    subscription = core.subscribe(f"SELECT ?v {{ {where} }}")
    core.update(f"INSERT DATA {{ {TRIPLES} GRAPH :g {{ {TRIPLES} }} }}")
    assert sorted(int(term.value) for (term,) in subscription.bag.elements()) == values
    assert core.fresh(subscription.query) == subscription.bag
    core.update("DELETE DATA { :b :q 5 GRAPH :g { :b :q 5 } }")
    assert core.fresh(subscription.query) == subscription.bag
