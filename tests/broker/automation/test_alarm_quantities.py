"""The quantities that an alarm rule reports, so that a device's page can chart one of them."""

import pytest

from triplewire.broker.automation.alarms.units import find_quantities
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue


@pytest.mark.parametrize(
    ("pattern", "names"),
    [
        ("?s :reading [ :property :a ; :value ?other ], [ :property :b ; :value ?v ]", "b"),
        ("?s :reading [ :property ?p ; :value ?v ] FILTER(?p IN (:a, :b)) FILTER(?s != :c)", "ab"),
        ("VALUES (?p ?limit) { (:a 1) (:b 2) (UNDEF 3) } ?s :reading [ :property ?p ; :value ?v ]", "ab"),
        ("?s :reading [ :property ?p ; :value ?v ]", ""),
        ("?s :reading [ :property 'a' ; :value ?v ]", ""),
    ],
)
def test_quantities_are_those_that_the_query_names_for_the_value(pattern, names):
    select = parse_query(f"SELECT * {{ {pattern} }}", Prologue(None, {"": "urn:x:"})).syntax_tree
    assert sorted(find_quantities(select, ["v"])) == [f"urn:x:{name}" for name in names]
