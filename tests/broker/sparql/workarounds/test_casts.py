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
    ],
)
def test_cast_has_the_right_value(expression, value):
    assert ask(embedded(), f"SELECT ({expression} AS ?value) {{}}") == [value]
