"""Columns that use earlier columns in a query with aggregates."""

from __future__ import annotations

import pytest
from support.clocked import ManualClockCore
from support.stores import PROLOGUE, ask, embedded

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Update


@pytest.fixture(scope="module")
def store():
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :a :p 1, 2 . :b :p 'x' }}"))
    yield store
    store.close()


@pytest.mark.parametrize(
    ("columns", "rows"),
    [
        ("(COUNT(*) AS ?n) (?n + 1 AS ?m)", ["1 2", "2 3"]),
        ("(COUNT(*) + 1 AS ?n) (?n * 2 AS ?m) (?m - ?n AS ?k)", ["2 4 2", "3 6 3"]),
        ("(SUM(?o) AS ?n) (BOUND(?n) AS ?m)", ["- false", "3 true"]),
        ("(COUNT(*) AS ?n) (COUNT(?n) AS ?m)", ["1 0", "2 0"]),
    ],
)
def test_select_expression_is_computed_from_an_earlier_aggregate_alias(store, columns, rows):
    query = f"SELECT {columns} {{ ?s :p ?o }} GROUP BY ?s"
    assert ask(store, query) == rows
    assert ask(store, f"SELECT * {{ {{ {query} }} }}") == rows


@pytest.mark.parametrize(
    "columns",
    [
        "(COUNT(*) * RAND() AS ?c0) (?c0 + 1 AS ?c1)",
        "(COUNT(*) AS ?c0) " + " ".join(f"(?c{n} * ?c{n} AS ?c{n + 1})" for n in range(40)),
    ],
    ids=["volatile", "doubling"],
)
def test_reuse_of_a_random_or_huge_aggregate_alias_is_refused_with_advice_to_use_a_subquery(store, columns):
    with pytest.raises(SparqlSyntaxError, match="subquery"):
        ask(store, f"SELECT {columns} {{ ?s :p ?o }}")


def test_subscription_updates_a_column_computed_from_an_earlier_aggregate_alias():
    clocked = ManualClockCore()
    subscription = clocked.subscribe("SELECT ?s (COUNT(*) AS ?n) (?n + 1 AS ?m) { ?s :p ?o } GROUP BY ?s")
    for value in range(3):
        clocked.update(f"INSERT DATA {{ :a :p {value} }}")
    assert [(n.value, m.value) for _, n, m in subscription.bag] == [("3", "4")]


@pytest.mark.slow
def test_long_chain_of_columns_has_its_value_in_every_group():
    steps = " ".join(f"(xsd:integer(?c{number} + ?step) AS ?c{number + 1})" for number in range(100))
    groups = "{ VALUES ?step { 1e0 'n/a' 36000e0 } } GROUP BY ?step ORDER BY ?c50"
    query = f"SELECT ?c100 ?bound {{ SELECT (COUNT(*) - 1 AS ?c0) {steps} (BOUND(?c100) AS ?bound) {groups} }}"
    assert ask(embedded(), query) == ["- false", "100 true", "3600000 true"]
