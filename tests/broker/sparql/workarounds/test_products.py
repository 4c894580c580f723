"""Products and quotients of decimals have a value wherever the result fits."""

from __future__ import annotations

from fractions import Fraction
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import Store
from support.automation import READER_PROCESSES, AutomatedBroker
from support.stores import EX, PROLOGUE, ask, embedded, serialize_query_results

from triplewire.broker.model import Update
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.sparql.workarounds.products import PRODUCT_FUNCTION
from triplewire.broker.wire.media import CSV_RESULTS_FORMAT

FAHRENHEIT = "AVG(?c) * 1.8 + 32"
XSD = {"xsd": "http://www.w3.org/2001/XMLSchema#"}


def translate(text):
    return translate_query_for_oxigraph(text, Prologue.get_cached()).build_text()


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("0 / 2.5", "0"),
        ("-0.0 / 2.5", "0"),
        ("(70.5 - 32) * (5 / 9)", "21.388888888888888868"),
        ("250 / (7 / 3)", "107.142857142857142872"),
        ("0.0013888888888888887 * 0.25", "0.000347222222222222"),
        ("0.0000000001 * 0.0000000001", "0"),
        ("1 / 3 * 0.5 / 0.1", "1.66666666666666666"),
        ("10 -0.5 * (2 / 3)", "9.666666666666666667"),
        ("ROUND(1 / 3 * 1.5 * 10) * 0.5", "2.5"),
        ("COALESCE(1 / 3 * 0.3, 7) * 2", "0.2"),
        ("IF(EXISTS { [] ?p _:o }, 1, 1 / 3) * 0.3", "0.1"),
        ("IF(RAND() < 2, 1 / 3, 1) * 0.3", "0.1"),
        ("IF(RAND() < 2, 1 / 4, 1) * 2e0", "0.5"),
        ("FLOOR(RAND() * 0.1234567890123456789)", "0"),
        ("1 / 0", "-"),
        ("0.5 / 0.0", "-"),
        ("0 / 0", "-"),
        ("1e0 / 0", "INF"),
        ("9223372036854775807 * 2", "-"),
        ("100000000000.5 * 100000000000.5", "-"),
        ("100000000000000 / 0.000000003", "-"),
        ("'2' * 0.5", "-"),
        ("'1_0'^^xsd:decimal * 0.5", "-"),
        ("?unbound * 0.5", "-"),
    ],
)
def test_expression_has_the_right_value(expression, value):
    assert ask(embedded(), f"SELECT ({expression} AS ?value) {{}}") == [value]


def test_average_in_fahrenheit_is_right_for_random_groups():
    rng = Random(1)
    groups = [[f"{rng.uniform(-10, 40):.1f}" for _ in range(rng.randint(2, 12))] for _ in range(200)]
    rows = " ".join(f"({number} {value})" for number, group in enumerate(groups) for value in group)
    results = ask(embedded(), f"SELECT ?n ({FAHRENHEIT} AS ?f) {{ VALUES (?n ?c) {{ {rows} }} }} GROUP BY ?n")
    assert len(results) == len(groups)
    for number, value in map(str.split, results):
        group = groups[int(number)]
        assert abs(Fraction(value) - sum(map(Fraction, group)) / len(group) * Fraction("1.8") - 32) < 1e-17


@pytest.mark.parametrize(
    ("query", "row"),
    [
        ("SELECT (SUM(?c / 3 * 0.3) AS ?sum) { VALUES ?c { 1 4 } }", "0.5"),
        ("SELECT ?key { VALUES ?c { 1 } } GROUP BY (?c / 3 * 0.3 AS ?key)", "0.1"),
        ("SELECT ?c { VALUES ?c { 3 4 } } ORDER BY DESC(?c / 3 * 0.3) LIMIT 1", "4"),
        ("SELECT (AVG(?c) AS ?a) (?a * 0.3 AS ?b) (?b * 0.5 AS ?d) { VALUES ?c { 0 0 1 } }", f"0.{'3' * 18} 0.1 0.05"),
    ],
)
def test_product_has_a_value_in_every_clause(query, row):
    assert ask(embedded(), query) == [row]


@pytest.mark.parametrize("engine", ["memory", pytest.param("disk", marks=pytest.mark.slow)])
def test_reader_process_computes_the_product(engine, tmp_path):
    store = embedded(engine=engine, data=str(tmp_path) if engine == "disk" else "", isolation="process")
    try:
        query = f"SELECT ({FAHRENHEIT} AS ?f) {{ VALUES ?c {{ 35 35 36 }} }}"
        output = serialize_query_results(store, query, CSV_RESULTS_FORMAT).getvalue()
    finally:
        store.close()
    assert output.split() == [b"f", b"95.599999999999999999"]


@pytest.mark.parametrize("before", ["", "INSERT DATA { :x :y 1 } ; "], ids=["alone", "second operation"])
def test_update_converts_a_unit(before):
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ :s :f 70.5 }}"))
    convert = "DELETE { ?s :f ?f } INSERT { ?s :celsius ?c } WHERE { ?s :f ?f BIND((?f - 32) * (5 / 9) AS ?c) }"
    store.apply_update(Update(f"{PROLOGUE} {before} {convert}"))
    assert ask(store, "SELECT ?c { :s ?p ?c }") == ["21.388888888888888868"]


@pytest.mark.parametrize("scheduler", [{"reader_isolation": "thread"}, READER_PROCESSES], ids=["thread", "process"])
def test_subscriptions_and_a_trigger_follow_a_room_that_gets_hotter(scheduler):
    hot = f"SELECT ?room {{ ?room :reading [ :c ?c ] }} GROUP BY ?room HAVING({FAHRENHEIT} > 95.1)"
    trigger = f"INSERT {{ ?room :alarm ?x }} WHERE {{ {{ {hot} }} BIND(FLOOR(RAND()) + 1 / 3 * 0.3 AS ?x) }}"
    with AutomatedBroker(triggers={"hot": {"update": trigger}}, scheduler=scheduler) as broker:
        broker.update("INSERT DATA { :oven :reading [ :c 35 ], [ :c 35 ] . :cellar :reading [ :c 10 ] }")
        having = broker.subscribe(hot)
        ranking = broker.subscribe(
            "SELECT ?room { ?room :reading [ :c ?c ] } GROUP BY ?room ORDER BY DESC(AVG(?c) * 0.9) LIMIT 1"
        )
        filtered = broker.subscribe("SELECT ?room { ?room :reading ?r . ?r :c ?c FILTER(?c / 7 * 0.7 > 3.55) }")
        broker.update("INSERT DATA { :oven :reading [ :c 36 ] }")
        broker.advance()
        for subscription in (having, ranking, filtered):
            assert [room.value for (room,) in subscription.bag.elements()] == [f"{EX}oven"]
        assert broker.select("SELECT ?room ?x { ?room :alarm ?x }") == ["oven 0.1"]


def test_pattern_for_another_endpoint_is_not_rewritten():
    assert PRODUCT_FUNCTION.value not in translate("ASK { SERVICE <urn:x> { ?s ?p ?o FILTER(?o * 0.5 > 1) } }")


@pytest.mark.parametrize(
    "expression",
    [" * ".join(["?a"] * 400), "(?a * " * 40 + "?a" + ")" * 40, "ABS(?a / COALESCE(?a - ?a + " * 15 + "?a" + "))" * 15],
    ids=["chain", "nested", "mixed with sums"],
)
def test_long_expression_grows_by_a_bounded_factor(expression):
    query = f"SELECT ({expression} AS ?value) {{ VALUES ?a {{ 1 }} }}"
    assert len(translate(query)) < 30 * len(query)
    assert ask(embedded(), query) == ["1"]


numbers = st.one_of(
    st.integers(-(2**63), 2**63 - 1).map(str),
    st.integers(-20, 20).map(str),
    st.decimals(-(10**20), 10**20, places=18).map("{:f}".format),
    st.decimals(-1000, 1000, places=2).map("{:f}".format),
    st.floats(allow_nan=False, allow_infinity=False).map('"{!r}"^^xsd:double'.format),
    st.floats(width=32, allow_nan=False, allow_infinity=False).map('"{!r}"^^xsd:float'.format),
    st.sampled_from(['"NaN"^^xsd:double', '"-INF"^^xsd:float', '"7"^^xsd:byte', "-0e0"]),
)


@given(numbers, st.sampled_from("*/"), numbers)
def test_function_gives_the_result_of_oxigraph_wherever_that_has_one(left, operator, right):
    columns = f'(?a {operator} ?b AS ?native) ({PRODUCT_FUNCTION}("{operator}", ?a, ?b) AS ?computed)'
    query = f"SELECT {columns} {{ VALUES (?a ?b) {{ ({left} {right}) }} }}"
    ((native, computed),) = run_translated_query(Store(), query, {"prefixes": XSD})
    assert computed == native or (native is None and computed.datatype.value.endswith("decimal"))
