"""Finding how a query uses NOW(): thresholds, calendar periods and unpredictable uses."""

from __future__ import annotations

import pytest

from triplewire.broker.model import Query
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.spu.analysis import analyze_query
from triplewire.spu.analysis.clock import (
    CalendarPeriod,
    NowFunctionUsage,
    TimeThreshold,
    find_now_comparison,
    find_now_usage,
)

MINUTE = 60 * 10**9
FIVE_MINUTES = '"PT5M"^^xsd:duration'
XSD = "http://www.w3.org/2001/XMLSchema#"


def parse(text):
    return parse_query(text, Prologue(None, {"": "urn:", "xsd": XSD, "x": XSD}))


@pytest.mark.parametrize(
    ("condition", "later"),
    [
        ("?t < NOW()", 0),
        (f"?t < NOW() - {FIVE_MINUTES}", 5 * MINUTE),
        (f"NOW() - {FIVE_MINUTES} >= ?t && ?x > 3", 5 * MINUTE),
        (f"?t > NOW() + {FIVE_MINUTES}", -5 * MINUTE),
        (f"?t + {FIVE_MINUTES} < NOW()", 5 * MINUTE),
        (f"NOW() - ?t > {FIVE_MINUTES}", 5 * MINUTE),
        (f"?x || !({FIVE_MINUTES} < (NOW() - ?t))", 5 * MINUTE),
        (f"IF(?t = (NOW() - ({FIVE_MINUTES} + {FIVE_MINUTES})), ?x, ?y)", 10 * MINUTE),
        ("xsd:dateTime(?t) < NOW()", 0),
    ],
)
def test_comparison_with_now_yields_variable_and_time_offset_however_it_is_arranged(condition, later):
    usage = find_now_usage(parse(f"SELECT ?s {{ ?s :p ?t FILTER({condition}) }}"))
    assert usage == NowFunctionUsage(frozenset({TimeThreshold("t", later)}))


@pytest.mark.parametrize(
    "text",
    [
        f"SELECT ?s {{ ?s :p ?t BIND(NOW() - {FIVE_MINUTES} AS ?since) FILTER(?t > ?since) }}",
        f"SELECT ?s {{ ?s :p ?t BIND(NOW() - ?t AS ?age) FILTER(?age > {FIVE_MINUTES}) }}",
        f"SELECT ?s {{ ?s :p ?t }} GROUP BY ?s HAVING(MAX(?t) < NOW() - {FIVE_MINUTES})",
        f"SELECT ?s {{ ?s :p ?t FILTER NOT EXISTS {{ ?s :q ?u FILTER(?t < NOW() - {FIVE_MINUTES}) }} }}",
    ],
)
def test_comparison_with_now_is_found_through_bind_having_and_exists(text):
    assert find_now_usage(parse(text)) == NowFunctionUsage(frozenset({TimeThreshold("t", 5 * MINUTE)}))


@pytest.mark.parametrize(
    ("condition", "period"),
    [
        ("HOURS(NOW()) > 21", CalendarPeriod("hour", 0)),
        ("?day = xsd:date(NOW())", CalendarPeriod("day", 0)),
        ("?day > STRBEFORE(STR(NOW()), 'T')", CalendarPeriod("day", 0)),
        ("?day = xsd:date(SUBSTR(STR(NOW()), 1, 10))", CalendarPeriod("day", 0)),
        (f"MINUTES(NOW() - {FIVE_MINUTES}) = 1", CalendarPeriod("minute", -5 * MINUTE)),
    ],
)
def test_query_on_the_day_hour_or_minute_of_now_is_found_to_change_once_per_that_period(condition, period):
    assert find_now_usage(parse(f"ASK {{ ?s :p ?day FILTER({condition}) }}")) == NowFunctionUsage(
        calendar_periods=frozenset({period})
    )


@pytest.mark.parametrize(
    "text",
    [
        "SELECT (NOW() AS ?now) {}",
        "SELECT * { BIND(NOW() AS ?now) ?s :p ?t FILTER(?t < ?now) }",
        "SELECT ?s ?age { ?s :p ?t BIND(NOW() - ?t AS ?age) }",
        "SELECT ?s { ?s :p ?t ; :for ?length FILTER(?t + ?length * SECONDS(NOW()) < NOW()) }",
        "SELECT ?s { ?s :p ?t ; :for ?length FILTER(NOW() - ?length < NOW() - 'P1M'^^xsd:duration) }",
        "SELECT ?s { ?s :p ?t FILTER(?t > STR(NOW())) }",
        "SELECT ?s { ?s :p ?t FILTER(?t > SUBSTR(STR(NOW()), 1, 17)) }",
        "SELECT ?s { ?s :p ?t FILTER(SECONDS(NOW()) > 30) }",
        "SELECT ?s { ?s :p ?t FILTER(?t IN (NOW())) }",
        "SELECT ?s { ?s :p ?t FILTER(COALESCE(?t, NOW()) > ?u) }",
    ],
)
def test_unsupported_use_of_now_marks_the_times_of_result_changes_as_unpredictable(text):
    usage = find_now_usage(parse(text))
    assert usage is not None
    assert not usage.has_predictable_change_times


@pytest.mark.parametrize("text", ["SELECT ?s { ?s ?p ?t FILTER(NOW(", "SELECT NOW"])
def test_unparsable_query_with_now_is_marked_as_changing_at_unpredictable_times(text):
    """The query may be in the dialect of a remote endpoint, so the analysis must not raise."""
    timing = analyze_query(Query(text)).time_dependence
    assert timing is not None
    assert not timing.has_predictable_change_times


def test_now_in_names_and_strings_is_not_a_use_of_the_clock():
    assert find_now_usage(parse("SELECT ?now { ?now :now 'NOW()' }")) is None


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("?t < NOW()", ("<", 0)),
        (f"NOW() - {FIVE_MINUTES} >= ?t", ("<=", 5 * MINUTE)),
        ("NOW() < ?t", (">", 0)),
        (f"(({FIVE_MINUTES} < (NOW() - ?t)))", ("<", 5 * MINUTE)),
        ("?t = NOW()", ("=", 0)),
        (f"?t <= NOW() + {FIVE_MINUTES}", ("<=", -5 * MINUTE)),
        ("x:dateTime(?t) < NOW() - 'PT1M'^^x:duration", ("<", MINUTE)),
        ("?t < NOW() && ?u > 3", None),
        ("?t < NOW() || ?u < NOW()", None),
        ("?t != NOW()", None),
        ("!(?t < NOW())", None),
        ("?t < ?u", None),
        ("HOURS(NOW()) > 3", None),
    ],
)
def test_only_a_comparison_of_one_variable_with_now_is_simplified(condition, expected):
    *_, element = parse(f"SELECT ?s {{ ?s :p ?t ; :q ?u FILTER({condition}) }}").syntax_tree.where.elements
    assert find_now_comparison(element.expression, {}) == expected
