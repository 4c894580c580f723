"""The IRIs that a query expects in the data."""

from __future__ import annotations

import pytest

from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.query_names import list_names


def describe_names(sparql):
    """Return `name/role` for each IRI, with a question mark if the query can have rows without it."""
    query = parse_query(f"PREFIX : <urn:> {sparql}", Prologue.get_cached()).syntax_tree
    return {f"{name.text[5:-1]}/{name.role}{'' if name.is_required else '?'}" for name in list_names(query)}


@pytest.mark.parametrize(
    ("sparql", "expected"),
    [
        ("SELECT * { :tower :at/(:to|^:from)* ?x }", "tower/resource at/property to/property from/property"),
        ("SELECT * { ?x ?p ?y FILTER EXISTS { ?x :at :mill } }", "at/property mill/resource"),
        (
            "SELECT * { ?x ?p ?y FILTER NOT EXISTS { ?x :shut true } MINUS { ?x :at ?z } }",
            "shut/property? at/property?",
        ),
        ("CONSTRUCT { ?x :new ?y } WHERE { ?x ?p ?z OPTIONAL { ?x :name ?y } }", "name/property?"),
        ("DESCRIBE :cellar", "cellar/resource"),
        (
            "SELECT * { ?x ?p ?y VALUES ?x { :a } FILTER(?y = :b && !(?y = :c) && DATATYPE(?y) = :d) }",
            "a/value b/value",
        ),
        ("SELECT * { SERVICE <urn:there> { ?x :remote ?y } }", ""),
    ],
)
def test_names_are_found_wherever_the_query_expects_them(sparql, expected):
    assert describe_names(sparql) == set(expected.split())
