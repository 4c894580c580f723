"""Durations can be multiplied, divided, summed and averaged. Many cases are the examples of XPath's specification."""

from __future__ import annotations

import re
from random import Random

import pytest
from pyoxigraph import Literal, Store
from support.clocked import PROLOGUE, ManualClockCore

from triplewire.broker.model import Query
from triplewire.broker.sparql.expressions.times import add_duration
from triplewire.broker.values.namespaces import XSD
from triplewire.spu.analysis.occurrence import parse_canonical_term

TYPES = {"dt": "dayTimeDuration", "ym": "yearMonthDuration", "d": "duration", "t": "dateTime"}


def expand(text):
    """Turn `dt:PT1S` and the like into literals."""
    return re.sub(r"\b(dt|ym|d|t):([-\w:.]+)", lambda match: f'"{match[2]}"^^<{XSD}{TYPES[match[1]]}>', text)


def evaluate(expression, where=""):
    ((value,),) = ManualClockCore().fresh(Query(PROLOGUE + expand(f"SELECT ({expression} AS ?x) {{ {where} }}")))
    return value


def parse(text):
    return None if text is None else parse_canonical_term(expand(text), None)


@pytest.mark.parametrize(
    ("expression", "value"),
    [
        ("dt:PT2H10M * 2.1", "dt:PT4H33M"),
        ("ym:P2Y11M * 2.3", "ym:P6Y9M"),
        ("ym:P2Y11M / 1.5", "ym:P1Y11M"),
        ("dt:P1DT2H30M10.5S / 1.5", "dt:PT17H40M7S"),
        ("ym:P3Y4M / ym:-P1Y4M", "-2.5"),
        ("dt:P2DT53M11S / dt:PT1S", "175991.0"),
        ("ym:-P1M * 0.5", "ym:P0M"),
        ("90 * dt:PT1S", "dt:PT1M30S"),
        ("-90 * d:PT1S", "d:-PT1M30S"),
        ("d:P1M1D * 2", "d:P2M2D"),
        ("0.1e0 * dt:PT1S", "dt:PT0.1S"),
        ("dt:PT1S / 3", "dt:PT0.333333333333333333S"),
        ("dt:PT1S / 'INF'^^xsd:double", "dt:PT0S"),
        ("2 * 3 * dt:PT10S / d:PT1M * 4", "4.0"),
        ("'3'^^xsd:int * dt:PT1S", "dt:PT3S"),
        ("2 * dt:PT1M + t:2027-01-01T00:00:00Z", "t:2027-01-01T00:02:00Z"),
        ("(dt:PT1M + t:2027-01-01T00:01:00Z - t:2027-01-01T00:00:00Z) / dt:PT1M", "2.0"),
        *((text, None) for text in ("dt:PT1S / 0", "dt:PT1S / dt:PT0S", "d:P1M / d:P1D", "dt:PT1S * dt:PT1S")),
        *((text, None) for text in ("1 / dt:PT1S", "dt:PT1S * 'NaN'^^xsd:double", "dt:P1D * 1e300", "dt:PT1S * '2'")),
        *((text, None) for text in ("dt:P1M * 2", "dt:PT1S * 'INF'^^xsd:double", "t:2027-01-01T00:00:00Z * 2")),
    ],
)
def test_product_of_durations(expression, value):
    assert evaluate(expression) == parse(value)


@pytest.mark.parametrize("argument", ["?v", "IF(RAND() < 2, ?v, 0)"], ids=["copied", "not copied"])
@pytest.mark.parametrize(
    ("call", "values", "value"),
    [
        ("SUM(", "dt:PT90S dt:PT30S dt:PT30S", "dt:PT2M30S"),
        ("SUM(DISTINCT ", "dt:PT90S dt:PT30S dt:PT30S", "dt:PT2M"),
        ("AVG(", "dt:PT90S dt:-PT30S", "dt:PT30S"),
        ("AVG(", "ym:P20Y ym:P10M", "ym:P10Y5M"),
        ("SUM(", "ym:P1M dt:P1D", "d:P1M1D"),
        ("SUM(", "ym:P1M dt:-P1D", None),
        ("SUM(", "dt:PT1S 1", None),
        ("AVG(", "1 dt:PT1S", None),
        ("SUM(", "dt:PT1S UNDEF", None),
        ("SUM(", "dt:PT1S :a", None),
        ("SUM(", "'a'", None),
        ("SUM(", "", "0"),
        ("SUM(", "1 2.5", "3.5"),
        ("AVG(DISTINCT ", "1 2 2", "1.5"),
    ],
)
def test_aggregate_of_durations(call, values, value, argument):
    assert evaluate(f"{call}{argument})", f"VALUES ?v {{ {values} }}") == parse(value)


@pytest.mark.parametrize("group_size", [4, pytest.param(200, marks=pytest.mark.slow)])
def test_subscribed_totals_equal_a_fresh_evaluation(group_size):
    rng, clocked = Random(group_size), ManualClockCore()
    values = ["dt:PT10S", "dt:-PT0.5S", "dt:P1DT7S"]
    triples = (f":c{n} :in :g{n % 2} ; :late {rng.choice(values)} ." for n in range(2 * group_size))
    clocked.update(expand(f"INSERT DATA {{ {' '.join(triples)} }}"))
    columns = "(SUM(?v) AS ?sum) (AVG(?v) / dt:PT1S AS ?mean) (SUM(DISTINCT ?v * 2) AS ?twice)"
    view = clocked.subscribe(expand(f"SELECT ?g {columns} {{ ?c :in ?g ; :late ?v }} GROUP BY ?g"))
    for _ in range(40):
        call, value = f":c{rng.randrange(4)}", rng.choice([*values * 3, "d:PT1M", "ym:P1M", "5", "'a'"])
        clocked.update(expand(f"DELETE WHERE {{ {call} :late ?v }} ; INSERT DATA {{ {call} :late {value} }}"))
        assert view.bag == clocked.fresh(view.query)
    assert view.notifications


def test_sum_of_a_time_and_a_duration_in_python_is_that_of_oxigraph():
    rng = Random(1)
    for _ in range(300):
        zone, fraction = rng.choice(["Z", "+00:00", "-00:00", "+05:30", "-11:00"]), rng.choice(["", ".5", ".000000001"])
        time = parse(f'"{rng.choice(["0002", "1969", "2028"])}-02-28T23:59:59{fraction}{zone}"^^<{XSD}dateTime>')
        duration = parse(f"{rng.choice(['d', 'dt'])}:{rng.choice(['', '-'])}P{rng.randrange(300)}DT{rng.random():.9f}S")
        symbol = rng.choice("+-")
        ((expected,),) = Store().query(f"SELECT ({time} {symbol} {duration} AS ?x) {{}}")
        assert isinstance(expected, Literal)
        assert add_duration(time, duration, 1 if symbol == "+" else -1) == expected
