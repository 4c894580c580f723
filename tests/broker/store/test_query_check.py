"""The check of a query finds what an evaluation would refuse, and evaluates nothing."""

from __future__ import annotations

from contextlib import closing

import pytest
from support.stores import embedded

from triplewire.broker.config import Config
from triplewire.broker.errors import EvaluationTooSlow, RequestError
from triplewire.broker.model import Query
from triplewire.broker.server.stores import open_store

ENDLESS_PRODUCT = " ".join(f"values ?v{number} {{ {' '.join(map(str, range(100)))} }}" for number in range(6))


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?s (COUNT(*) AS ?n) { ?s <urn:p> ?o }",
        "SELECT * { <urn:a> <urn:p> ?o FILTER(<urn:unknown>(?o)) }",
        "SELECT * { <urn:a> <urn:p> ?o BIND(1 AS ?o) }",
        "ASK { GRAPH <urn:x-arq:UnionGraph> { <urn:a> <urn:p> ?o } }",
    ],
)
def test_invalid_query_gets_the_error_of_its_evaluation(text):
    with pytest.raises(RequestError) as expected:
        embedded().evaluate(Query(text))
    with pytest.raises(expected.type) as error:
        embedded().try_check_query(Query(text))
    assert error.value.description == expected.value.description


@pytest.mark.parametrize(
    "form", ["SELECT ?v0", "SELECT (COUNT(*) AS ?n)", "ASK", "DESCRIBE ?v0", "CONSTRUCT { [] a ?v0 }"]
)
def test_endless_query_is_checked_without_running(form):
    assert embedded().try_check_query(Query(f"{form} {{ SELECT * {{ {ENDLESS_PRODUCT} }} ORDER BY ?v1 }}"))


def test_query_that_takes_long_to_plan_is_left_to_an_evaluation():
    patterns = " . ".join(f"?s <urn:p{number}> ?o{number}" for number in range(60))
    assert not embedded().try_check_query(Query(f"SELECT * {{ {patterns} }}"))


def test_product_of_values_does_not_run_on_the_core_even_if_the_dataset_is_empty():
    with closing(open_store(Config())) as store, store.store_lock, pytest.raises(EvaluationTooSlow):
        store.evaluate(Query(f"SELECT (COUNT(*) AS ?n) {{ {ENDLESS_PRODUCT} }}"))
