"""Sums of times and durations have the right value, under any variable names."""

from __future__ import annotations

from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Store
from support.clocked import SECOND, START, ManualClockCore, time_literal
from support.stores import PROLOGUE, ask, embedded

from triplewire.broker.model import Update
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph

NAMES = ["t", "ts", "since", "seen", "ttl", "timeout", "a", "expires"]
OLD = '"2020-01-01T00:00:00Z"^^xsd:dateTime'


@pytest.fixture
def store():
    store = embedded()
    store.apply_update(Update(f'{PROLOGUE} INSERT DATA {{ :o :at {OLD} ; :ttl "P1D"^^xsd:duration }}'))
    yield store
    store.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("?T + ?D", "2020-01-02T00:00:00Z"),
        ("?D + ?T", "2020-01-02T00:00:00Z"),
        ("?T + 'PT5M'^^xsd:dayTimeDuration", "2020-01-01T00:05:00Z"),
        ("'P1M'^^xsd:yearMonthDuration + ?T", "2020-02-01T00:00:00Z"),
        (f"{OLD} + ?D", "2020-01-02T00:00:00Z"),
        ("?T + ?D + ?D - ?D + ?D + ?D + ?D + ?D", "2020-01-06T00:00:00Z"),
        ("?D + ?D + ?D + ?T", "2020-01-04T00:00:00Z"),
        ("?D + ?D + ?D + ?D + ?D + ?T - ?T + ?T", "2020-01-06T00:00:00Z"),
        ("?D + ?D + ?D + ?D + ?T + ?T", "-"),
        ("?D + IF(RAND() < 2, ?T, 1)", "2020-01-02T00:00:00Z"),
        (r"?T + 'P1D'^^<http://www.w3.org/2001/XMLSchema#d\u0075ration>", "2020-01-02T00:00:00Z"),
        ("?T + (?D + (?D + ?D))", "2020-01-04T00:00:00Z"),
        ("?T - ?T + ?T + -?D", "2019-12-31T00:00:00Z"),
        ("xsd:date(?T) + COALESCE(?unbound, ?D)", "2020-01-02Z"),
        ("xsd:time(?T) + 'PT1H'^^xsd:dayTimeDuration", "01:00:00Z"),
        ("?T + IF(EXISTS { _:b :at [] }, ?D, ?D + ?D)", "2020-01-02T00:00:00Z"),
        ("?D + ?T - ?T + ?T", "2020-01-02T00:00:00Z"),
        ("NOW() - NOW() + ?T", "2020-01-01T00:00:00Z"),
        ("?D + ?D", "P2D"),
        ("?T + ?T", "-"),
        ("?T + 1", "-"),
    ],
)
def test_sum_of_times_and_durations_is_correct_whatever_the_variables_are_called(store, expression, value):
    for time, duration in permutations(NAMES, 2):
        text = f"SELECT ({expression} AS ?sum) {{ :o :at ?T ; :ttl ?D }}"
        assert ask(store, text.replace("?T", f"?{time}").replace("?D", f"?{duration}")) == [value]


@pytest.mark.quick_cases(12)
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("duration", ['"P30D"^^xsd:duration', '"P30D"^^xsd:dayTimeDuration', "?stored"])
@pytest.mark.parametrize("before", ["", "INSERT DATA { :x :y 1 } ; "], ids=["alone", "second operation"])
def test_delete_filtered_on_timestamp_plus_duration_before_now_removes_the_expired_triple(
    store, name, duration, before
):
    pattern = f"?o :at ?{name} ; :ttl ?stored FILTER(?{name} + {duration} < NOW())"
    store.apply_update(Update(f"{PROLOGUE} {before} DELETE {{ ?o :at ?{name} }} WHERE {{ {pattern} }}"))
    assert ask(store, "SELECT ?t { ?o :at ?t }") == []


@pytest.mark.parametrize("duration", ["PT30M", "PT1H", "P1D", "PT10S"])
def test_update_stores_now_plus_a_duration(store, duration):
    bind = f'BIND(NOW() + "{duration}"^^xsd:dayTimeDuration AS ?new)'
    store.apply_update(
        Update(
            f"{PROLOGUE} INSERT DATA {{ :s :expires {OLD} }} ; "
            f"DELETE {{ :s :expires ?old }} INSERT {{ :s :expires ?new }} WHERE {{ :s :expires ?old {bind} }}"
        )
    )
    assert ask(store, "SELECT (YEAR(?t) > 2020 AS ?later) { :s :expires ?t }") == ["true"]


@pytest.mark.parametrize(("time", "duration"), list(permutations(NAMES[:5], 2)))
def test_subscription_gains_a_row_once_a_stored_timestamp_plus_stored_duration_has_passed(time, duration):
    clocked = ManualClockCore(every_s=10)
    clocked.update(f"INSERT DATA {{ :o :at {time_literal(0)} ; :ttl 'PT1M'^^xsd:duration }}")
    subscription = clocked.subscribe(
        f"SELECT ?o {{ ?o :at ?{time} ; :ttl ?{duration} FILTER(?{time} + ?{duration} < NOW()) }}"
    )
    clocked.pass_to(START + 50 * SECOND)
    assert not subscription.bag
    clocked.pass_to(START + 71 * SECOND)
    assert len(subscription.bag) == 1


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?s { ?s :due ?t ; :n ?n FILTER(?t<NOW()&&?n>0) }",
        "SELECT ?s { ?s :n ?n OPTIONAL { ?s :due ?t } FILTER(?t-NOW() < 'PT0S'^^xsd:dayTimeDuration) }",
        "SELECT ?s { ?s :due ?t BIND(NOW() AS ?n) FILTER(?t < $n) }",
        "SELECT ?s { ?s :due ?t FILTER(?t < now( # a comment\n )) }",
    ],
)
def test_subscription_gains_a_row_at_its_due_time_however_the_now_comparison_is_spelled(text):
    clocked = ManualClockCore(every_s=3600)
    subscription = clocked.subscribe(text)
    clocked.update(f"INSERT DATA {{ :s :due {time_literal(5)} ; :n 1 }}")
    assert not subscription.bag
    clocked.pass_to(START + 6 * SECOND)
    assert len(subscription.bag) == 1
    clocked.update("DELETE WHERE { :s :due ?t }")
    assert not subscription.bag


def test_subscription_to_todays_zoneless_date_switches_to_the_next_date_at_midnight():
    """This is the recipe of docs/reference/subscriptions.md."""
    clocked = ManualClockCore(every_s=10**6)
    clocked.update("INSERT DATA { :today :on '2027-01-15'^^xsd:date . :tomorrow :on '2027-01-16'^^xsd:date }")
    subscription = clocked.subscribe("SELECT ?s { ?s :on ?day FILTER(?day = xsd:date(SUBSTR(STR(NOW()), 1, 10))) }")
    assert [row[0].value for row in subscription.bag] == ["http://example.org/today"]
    clocked.pass_to(START + 16 * 3600 * SECOND)
    assert [row[0].value for row in subscription.bag] == ["http://example.org/tomorrow"]


numbers = st.sampled_from(
    ["0", "-0e0", "1", "2.5", "1e308", "9223372036854775807", "-9223372036854775808", "'x'", "UNDEF"]
)
sums = st.recursive(
    st.sampled_from(["?a", "?b", "?c", "2"]),
    lambda inner: st.builds(str.format, st.sampled_from(["{} + {}", "({} + {})", "{} - {}", "{} * {}"]), inner, inner),
    max_leaves=4,
)


@given(sums, numbers, numbers, numbers)
def test_sums_of_numbers_keep_their_value(expression, a, b, c):
    text = f"SELECT ({expression} AS ?sum) {{ VALUES (?a ?b ?c) {{ ({a} {b} {c}) }} }}"
    translated = translate_query_for_oxigraph(text, Prologue.get_cached()).build_text()
    assert [*map(tuple, run_translated_query(Store(), translated))] == [*map(tuple, Store().query(text))]


@pytest.mark.parametrize("expression", [" + ".join(["?a"] * 500), "(?a + " * 100 + "?a" + ")" * 100])
def test_sum_of_500_terms_or_100_nested_additions_evaluates_to_the_correct_total(store, expression):
    assert ask(store, f"SELECT ({expression} AS ?sum) {{ VALUES ?a {{ 1 }} }}") == [str(expression.count("?a"))]
