"""Every expression that Python computes has the value that the store computes for it in a query."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from support.clocked import PROLOGUE
from support.counting_core import CountingCore
from support.examples import examples
from support.operands import NUMBERS, OTHERS, TERMS, TIMES
from support.plans import find_label

from triplewire.broker.model import Query
from triplewire.broker.sparql.expressions.certain import ARITHMETIC_OPERATORS
from triplewire.broker.sparql.tree import COMPARISONS
from triplewire.spu.dataflow.functions import TYPE_TESTS

BINARY_EXPRESSIONS = [
    *(f"?a {symbol} ?b" for symbol in (*COMPARISONS, *ARITHMETIC_OPERATORS, "&&", "||")),
    *("sameTerm(?a, ?b)", "?a IN (?b)", "?a NOT IN (?b)", "?a IN (?b, 1, :a)", "?a NOT IN (:a, ?b)"),
    *("COALESCE(?a, ?b)", "COALESCE(?a / ?b, ?a)", "IF(?a, ?b, ?a)", "!(?a < ?b) || ?a"),
]
UNARY_EXPRESSIONS = [
    *(
        f"{name}(?a)"
        for name in (*TYPE_TESTS, "DATATYPE", "STR", "YEAR", "MONTH", "DAY", "HOURS", "MINUTES", "BOUND", "isNumeric")
    ),
    *("!?a", "!(!?a)", "-?a", "+?a", "IF(?a, 1, 2)", "?a IN ()", "?a NOT IN ()", "?a = ?a", "?a <= ?a", "?a != ?a"),
    *("sameTerm(?a, ?a)", "?a && true", "?a || false", "?a = :a", "?a > 0.1", "?a = 'a'", "?a * 1", "COALESCE()"),
]


def assert_values_match_store(expression, operands):
    """Subscribe to an expression, insert rows of operands, and compare the notified values with a query's."""
    pattern = "?s :row ?n OPTIONAL { ?s :a ?a } OPTIONAL { ?s :b ?b } OPTIONAL { ?s :c ?c }"
    text = f"SELECT ?n ({expression} AS ?value) {{ {pattern} }}"
    assert find_label(text) != "whole"
    core = CountingCore()
    with closing(core.store):
        spuid = core.subscribe(text).spuid
        triples = [f":s{number} :row {number}" for number in range(len(operands))]
        for number, terms in enumerate(operands):
            triples += [f":s{number} :{name} {term}" for name, term in zip("abc", terms, strict=False) if term]
        core.update(f"INSERT DATA {{ {' . '.join(triples)} }}")
        actual, expected = dict(core.rows[spuid].keys()), dict(core.store.evaluate(Query(PROLOGUE + text)).rows)
    assert len(actual) == len(expected) == len(operands)
    differences = [
        f"{operands[int(number.value)]}: {actual[number]} instead of {value}"
        for number, value in expected.items()
        if actual[number] != value
    ]
    assert not differences, "\n".join([expression, *differences[:10]])


@pytest.mark.slow
@pytest.mark.parametrize("expression", UNARY_EXPRESSIONS)
def test_expression_of_one_term_has_the_value_of_the_store(expression):
    assert_values_match_store(expression, [(term,) for term in TERMS])


@pytest.mark.slow
@pytest.mark.parametrize("expression", BINARY_EXPRESSIONS)
def test_expression_of_two_terms_has_the_value_of_the_store(expression):
    """The `soak` profile tries all pairs."""
    pairs = [(left, right) for left in TERMS for right in TERMS]
    similar = [(left, right) for terms in (NUMBERS, TIMES, OTHERS) for left in terms for right in terms]
    rng = Random(expression)
    operands = [pair for pool in (pairs, similar) for pair in rng.sample(pool, min(len(pool), examples(5000)))]
    assert_values_match_store(expression, list(dict.fromkeys([*operands, *zip(TERMS, TERMS, strict=True)])))


def draw_number(rng):
    sign, digits = rng.choice(["", "-"]), rng.randrange(10 ** rng.choice([1, 1, 2, 5, 9, 10, 18]))
    fraction = str(rng.randrange(10**18)).zfill(18)[: rng.choice([1, 1, 2, 6, 9, 18])]
    return rng.choice(
        [
            *[f"{sign}{digits}", f"{sign}{digits}.{fraction}"] * 2,
            f"{sign}{digits}.{fraction}e{rng.choice([0, 0, 3, -9, 290, -310])}",
            f"'{sign}{digits}.{fraction}'^^xsd:float",
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "expression",
    [
        *(f"?a {symbol} ?b" for symbol in (*ARITHMETIC_OPERATORS, "<", "=")),
        *("?a - ?b - ?c", "?a / ?b * ?c", "?a + ?b * ?c", "?a * 1.8 + 32", "?a * 1e0 = ?a", "?a / ?b >= ?c"),
    ],
)
def test_arithmetic_on_random_numbers_has_the_value_of_the_store(expression):
    rng = Random(expression)
    assert_values_match_store(expression, [[draw_number(rng) for _ in "abc"] for _ in range(examples(3000))])


@pytest.mark.parametrize("condition", ["?a", "!?a", "?a = ?a", "?a = :a", "sameTerm(:a, ?a)", "?a >= 0", "?a != 1"])
def test_filter_keeps_the_rows_that_the_store_keeps(condition):
    core = CountingCore()
    core.subscribe(f"SELECT ?a {{ ?s :a ?a FILTER({condition}) }}")
    assert core.update(f"INSERT DATA {{ :s :a {', '.join(filter(None, TERMS))} }}")
    core.assert_results_are_current()


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?s (?a * 1e0 AS ?value) { ?s :a ?a }",
        # Only long sums are computed in Python.
        "SELECT ?s (SUM(?a) AS ?sum) { { ?s :a ?a } UNION { ?s :a ?b . ?other :zero ?a } } GROUP BY ?s",
    ],
)
@pytest.mark.parametrize(("datatype", "bits"), [("double", 53), ("float", 24)])
def test_floating_point_results_have_the_last_digit_of_the_store(text, datatype, bits):
    """Two shortest spellings can be equally near to a number, such as 900719925474099.25."""
    rng, core = Random(text), CountingCore(f":z{number} :zero 0" for number in range(40))
    numbers = [2.0**exponent for exponent in range(-60, 100)]
    numbers += [rng.getrandbits(bits) / 2 ** rng.randrange(8) for _ in range(examples(1000))]
    core.subscribe(text)
    triples = (f":s{position} :a '{number!r}'^^xsd:{datatype}" for position, number in enumerate(numbers))
    assert core.update(f"INSERT DATA {{ {' . '.join(triples)} }}")
    core.assert_results_are_current()


@pytest.mark.parametrize(
    "operand", ["'1'^^xsd:int", "STRDT('1', xsd:int)", "STRDT(STR(?a), xsd:dateTimeStamp)", "?a / 2"]
)
def test_datatype_of_a_term_that_is_not_stored_is_that_of_the_store(operand):
    assert_values_match_store(f"DATATYPE({operand})", [(term,) for term in TERMS])
