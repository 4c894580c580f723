"""Casts to decimals keep the digits of doubles and floats, and derived types have their ranges."""

from __future__ import annotations

import pytest
from support.equivalence import CheckedCore
from support.stores import PROLOGUE, ask, embedded

from triplewire.broker.model import Query, Update


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("xsd:integer(ROUND(3599999.7e0))", "3600000"),
        ("xsd:integer(-2.9e0)", "-2"),
        ("xsd:integer(1e18)", "1000000000000000000"),
        ("xsd:integer(1e30)", "-"),
        ("xsd:integer(1e-30)", "0"),
        ("xsd:decimal('21.3'^^xsd:float)", "21.3"),
        ("xsd:decimal('NaN'^^xsd:double)", "-"),
        ("xsd:integer('12')", "12"),
        ("xsd:integer('1.5')", "-"),
        ("xsd:integer('12'@en)", "-"),
        ("xsd:integer(true)", "1"),
        ("xsd:int('12')", "12"),
        ("xsd:int('1.5')", "-"),
        ("xsd:int(2147483647.9)", "2147483647"),
        ("xsd:int(2147483648)", "-"),
        ("xsd:byte(-128)", "-128"),
        ("xsd:byte(-129)", "-"),
        ("xsd:long('-9223372036854775808')", "-9223372036854775808"),
        ("xsd:unsignedLong(9223372036854775807)", "9223372036854775807"),
        ("xsd:unsignedLong(-1)", "-"),
        ("xsd:positiveInteger(0.5)", "-"),
        ("xsd:negativeInteger(-1)", "-1"),
        ("xsd:int(xsd:short(xsd:byte(xsd:unsignedByte(COUNT(*)))))", "1"),
        (r"<http://www.w3.org/2001/XMLSchema#dec\u0069mal>(21.3e0)", "21.3"),
        ("xsd:integer(3.6e6)", "3600000"),
        ("xsd:integer(' 12 ')", "12"),
    ],
)
def test_cast_has_the_right_value(expression, value):
    assert ask(embedded(), f"SELECT ({expression} AS ?value) {{}}") == [value]


@pytest.mark.parametrize("cast", ["xsd:integer", "xsd:decimal"])
def test_cast_of_a_product_is_the_same_if_the_product_cannot_be_copied(cast):
    numbers = "3.6e6 -0.5e0 -0e0 -2.9 1e18 9.3e18 1e30 1e-30 'NaN'^^xsd:double '-INF'^^xsd:float '5.1'^^xsd:float 7 '7'"
    columns = f"({cast}(?v * 1) AS ?plain) ({cast}(?v * IF(RAND() < 2, 1, 0)) AS ?random)"
    rows = [row.split() for row in ask(embedded(), f"SELECT {columns} {{ VALUES ?v {{ {numbers} }} }}")]
    assert [plain for plain, _ in rows] == [random for _, random in rows]


def test_cast_with_a_relative_iri_is_exact():
    query = "BASE <http://www.w3.org/2001/XMLSchema> SELECT (<#decimal>(21.3e0) AS ?value) {}"
    assert ask(embedded(), query) == ["21.3"]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT ?s (xsd:byte(?v) AS ?n) { ?s :p ?v }",
        "SELECT ?s { ?s :p ?v FILTER(<http://www.w3.org/2001/XMLSchema#byte>(?v) > 1) }",
        "SELECT (SUM(xsd:int(?v)) AS ?n) { ?s :p ?v }",
        "SELECT ?s { ?s :p ?v } ORDER BY DESC(xsd:long(?v)) LIMIT 1",
    ],
)
def test_subscription_casts_to_derived_types(query):
    core = CheckedCore()
    assert core.take(Query(PROLOGUE + query))
    for text in ["INSERT DATA { :a :p '7' }", "INSERT DATA { :b :p 300 . :c :p 2.5e0 }", "DELETE WHERE { :a :p ?v }"]:
        assert core.take(Update(PROLOGUE + text))
    assert core.tally.changed.total() >= 2
