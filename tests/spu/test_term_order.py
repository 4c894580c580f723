"""Python orders and classifies terms as Oxigraph does."""

from __future__ import annotations

from itertools import permutations

import pytest
from pyoxigraph import Store
from support.clocked import PROLOGUE

from triplewire.spu.term_order import StoreEvaluationRequired, literal_kind_expression, to_order_key

KINDS = [
    "-10, -0.5, 0, 0.000000000000000001, 9, 10, 9007199254740993, 9007199254740992.5",
    "-1e300, 1e-300, 0.1e0, 2e0, 10e0, 'INF'^^xsd:double, '-INF'^^xsd:double",
    "'0.1'^^xsd:float, '2'^^xsd:float, '10'^^xsd:float",
    "'', 'a', 'a'@en, 'a'@de, 'B'@en, 'b'@de, 'é', '\uffee', '\U0001f600'",
    "true, false",
    "'0999-12-31'^^xsd:date, '2026-05-04'^^xsd:date, '2026-11-01'^^xsd:date",
    "'2026-05-04Z'^^xsd:date, '2026-05-04+14:00'^^xsd:date, '2026-05-03-11:00'^^xsd:date",
    "'2026-05-04T10:00:00'^^xsd:dateTime, '2026-05-04T10:00:00.5'^^xsd:dateTime, '2026-05-03T24:00:00'^^xsd:dateTime",
    "'2026-05-04T10:00:00Z'^^xsd:dateTime, '2026-05-04T10:00:00.000000001Z'^^xsd:dateTime,"
    " '2026-05-04T10:00:00.1Z'^^xsd:dateTime, '2026-05-04T11:00:00+02:00'^^xsd:dateTime",
]


def sort_in_store(objects):
    """Return an unbound value and these objects in Oxigraph's order, each with the kind that Oxigraph computes."""
    store = Store()
    store.update(f"{PROLOGUE} INSERT DATA {{ :s :p {objects} }}")
    query = f"SELECT ?v ({literal_kind_expression('v')} AS ?kind) {{ {{ ?s ?p ?v }} UNION {{}} }} ORDER BY ?v"
    return [(term, kind.value) for term, kind in store.query(query)]


@pytest.mark.parametrize("literals", KINDS)
def test_literals_of_one_kind_and_other_terms_sort_as_in_oxigraph(literals):
    rows = sort_in_store(f"{literals}, :b, :a, [], []")
    keys = [to_order_key(term) for term, _ in rows]
    assert [key.kind for key in keys] == [kind for _, kind in rows]
    assert len({key.kind for key in keys} - {""}) == 1
    for (first_index, first), (second_index, second) in permutations(enumerate(keys), 2):
        assert (first.sort_value < second.sort_value) == (first_index < second_index)


@pytest.mark.parametrize(
    "literal",
    ["'NaN'^^xsd:double", "'x'^^xsd:double", "'x'^^xsd:integer", "'soon'^^xsd:date", "'P1D'^^xsd:duration"],
)
def test_other_literals_are_left_to_the_store_and_have_a_kind_of_their_own(literal):
    term, kind = sort_in_store(literal)[-1]
    assert kind not in {known for literals in KINDS for _, known in sort_in_store(literals)}
    with pytest.raises(StoreEvaluationRequired):
        to_order_key(term)
