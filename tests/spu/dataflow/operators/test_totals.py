"""Running totals give the same aggregates as Oxigraph computes from all values of a group."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import Literal, NamedNode, Quad, Store
from support.examples import examples

from triplewire.broker.sparql.expressions.sums import StoreEvaluationRequired
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.dataflow.operators.totals import _MIN_MAX_FUNCTIONS, RunningTotals, running_totals_expressions

FUNCTIONS = ("COUNT", "SUM", "AVG", "MIN", "MAX")
P = NamedNode("urn:p")


def literal(text, datatype):
    """Return a typed literal in the store's canonical form."""
    store = Store()
    store.add(Quad(P, P, Literal(text, datatype=NamedNode(XSD + datatype))))
    return next(iter(store)).object


numbers = st.one_of(
    st.integers(-(10**6), 10**6).map(Literal),
    st.decimals(-1000, 1000, places=3).map(lambda value: literal(f"{value:f}", "decimal")),
    st.sampled_from(["0.000000000000000001", "-0.5", "333333333333.1", "1.0"]).map(lambda one: literal(one, "decimal")),
)
moments = st.datetimes().map(lambda one: literal(f"{one.isoformat()}Z", "dateTime"))
zoned = st.sampled_from(["2020-01-01T00:00:00+02:00", "2019-12-31T22:00:00Z", "2020-01-01T00:00:00.25Z"]).map(
    lambda one: literal(one, "dateTime")
)
words = st.text("abé\U0001f600", max_size=3).map(Literal)
odd = st.sampled_from(
    [
        Literal(1.5),
        NamedNode("urn:x"),
        Literal("x", language="en"),
        literal("2020-01-01", "date"),
        Literal(True),
    ]
)
values = st.one_of(
    *[st.lists(kind, min_size=1, max_size=30) for kind in (numbers, numbers, moments, moments | zoned, words)]
)
some = st.one_of(values, values, values, st.lists(numbers | words | odd | st.none(), min_size=1, max_size=12))


def aggregate_in_store(group, functions):
    """Return Oxigraph's aggregates of these values, and the columns from which running totals are loaded."""
    store = Store()
    for number, value in enumerate(group):
        subject = NamedNode(f"urn:s{number}")
        store.add(Quad(subject, P, P))
        if value is not None:
            store.add(Quad(subject, NamedNode("urn:v"), value))
    requested = [f"{item}(?v)" for item in FUNCTIONS] + running_totals_expressions(functions, "v")
    columns = " ".join(f"({text} AS ?c{number})" for number, text in enumerate(requested))
    (row,) = store.query(f"SELECT {columns} {{ ?s <urn:p> ?o OPTIONAL {{ ?s <urn:v> ?v }} }}")
    return tuple(row)[: len(FUNCTIONS)], tuple(row)[len(FUNCTIONS) :]


@pytest.mark.slow
@settings(max_examples=examples(800), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    some,
    st.lists(some, max_size=3),
    st.randoms(use_true_random=False),
    st.sets(st.sampled_from(FUNCTIONS), min_size=1),
)
def test_running_totals_agree_with_oxigraph_or_request_an_evaluation(first, more, rng, requested):
    functions = frozenset(requested)
    group = list(first)
    totals = RunningTotals.from_result_columns(functions, aggregate_in_store(group, functions)[1])
    if rng.random() < 0.3:
        totals, group = RunningTotals(functions), []
    for coming in more:
        going = rng.sample(group, rng.randint(0, len(group)))
        change = Counter(coming)
        change.subtract(going)
        for value, count in sorted(change.items(), key=lambda item: -item[1]):
            if count:
                totals.add_or_remove_value(value, count)
        group = list((Counter(group) + Counter(coming) - Counter(going)).elements())
        expected = dict(zip(FUNCTIONS, aggregate_in_store(group, functions)[0], strict=True))
        for function in functions:
            try:
                actual = totals.compute_aggregate(function, len(group))
            except StoreEvaluationRequired:
                continue
            if function in _MIN_MAX_FUNCTIONS and actual is not None:  # either of two equal values is correct
                assert encode_term(actual) == encode_term(expected[function])
            else:
                assert actual == expected[function], (function, group)


@pytest.mark.parametrize("function", FUNCTIONS)
@pytest.mark.slow
def test_running_aggregate_stays_correct_without_a_store_query_when_values_are_replaced(function):
    functions = frozenset([function])
    group = [Literal(number) for number in range(1000)]
    totals = RunningTotals.from_result_columns(functions, aggregate_in_store(group, functions)[1])
    for number in range(1000, 1060):
        totals.add_or_remove_value(Literal(number), 1)
        totals.add_or_remove_value(Literal(number - 1), -1)
        group[-1] = Literal(number)
        if function != "MIN":
            assert (
                totals.compute_aggregate(function, len(group))
                == dict(zip(FUNCTIONS, aggregate_in_store(group, functions)[0], strict=True))[function]
            )


def test_running_max_needs_a_store_query_only_after_all_cached_top_values_are_removed():
    totals = RunningTotals(frozenset(["MAX"]))
    for number in range(1000):
        totals.add_or_remove_value(Literal(number), 1)
    for number in range(999, 940, -1):
        totals.add_or_remove_value(Literal(number), -1)
        assert totals.compute_aggregate("MAX", number) == Literal(number - 1)
    for number in range(940, 800, -1):
        totals.add_or_remove_value(Literal(number), -1)
    with pytest.raises(StoreEvaluationRequired):
        totals.compute_aggregate("MAX", 800)
