"""Subscriptions compute with long numbers, and with integers outside their type's range, as queries do."""

from __future__ import annotations

import pytest
from support.clocked import ManualClockCore


@pytest.mark.parametrize("is_stored_first", [False, True])
@pytest.mark.parametrize(
    ("number", "query", "expected"),
    [
        ('"10000000000000000001"^^xsd:unsignedLong', "(SUM(?v) AS ?x) { ?s :n ?v }", ["10000000000000000003"]),
        ("10000000000000000001", "(AVG(?v) AS ?x) { ?s :n ?v }", ["5000000000000000001.5"]),
        ("10000000000000000001", "(SUM(DISTINCT ?v) AS ?x) { ?s :n ?v }", ["10000000000000000003"]),
        ('"10000000000000000001"', "(SUM(xsd:integer(?v)) AS ?x) { ?s :n ?v }", ["10000000000000000003"]),
        ('"18446744073709551615"', "(xsd:unsignedLong(?v) AS ?x) { ?s :n ?v }", ["18446744073709551615", "2"]),
        ("48.85661400000000043065", "?v { ?s :n ?v FILTER(?v != 48.856614e0) }", ["2"]),
        ("48.85661400000000043065", "?v { ?s :n ?v FILTER(?v NOT IN (1, 48.856614e0)) }", ["2"]),
        ('"300"^^xsd:byte', "?v { ?s :n ?v FILTER(?v > 1) }", ["2"]),
        ('"300"^^xsd:byte', "?v { ?s :n ?v FILTER(?v IN (2, 300)) }", ["2"]),
        ('"300"^^xsd:byte', "(?v + 1 AS ?x) { ?s :n ?v }", ["", "3"]),
        ('"300"^^xsd:byte', "(SUM(?v) AS ?x) { ?s :n ?v }", [""]),
        ('"-300"^^xsd:byte', "?v { ?s :n ?v } ORDER BY ?v LIMIT 1", ["2"]),
    ],
)
def test_subscription_has_the_right_value(number, query, expected, is_stored_first):
    core = ManualClockCore()
    core.update(f"INSERT DATA {{ :a :n 2{f', {number}' * is_stored_first} }}")
    subscription = core.subscribe(f"SELECT {query}")
    core.update(f"INSERT DATA {{ :a :n {number} }}")
    assert sorted(getattr(row[0], "value", "") for row in subscription.bag.elements()) == expected
    assert subscription.bag == core.fresh(subscription.query)
    core.update(f"DELETE DATA {{ :a :n {number} }}")
    assert subscription.bag == core.fresh(subscription.query)
