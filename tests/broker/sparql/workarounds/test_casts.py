"""Casts to integers and decimals keep the digits of doubles and floats."""

from __future__ import annotations

import pytest
from support.stores import ask, embedded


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
        (r"<http://www.w3.org/2001/XMLSchema#\u0069nteger>(3.6e6)", "3600000"),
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
    query = "BASE <http://www.w3.org/2001/XMLSchema> SELECT (<#integer>(3.6e6) AS ?value) {}"
    assert ask(embedded(), query) == ["3600000"]
