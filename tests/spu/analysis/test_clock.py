"""What a query reads of the clock."""

from __future__ import annotations

import pytest

from triplewire.broker.model import Query
from triplewire.broker.sparql.parser import parse_query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.spu.analysis import analyse
from triplewire.spu.analysis.clock import Clock, Period, Turning, clock_of, compared

MINUTE = 60 * 10**9
FIVE = '"PT5M"^^xsd:duration'
XSD = "http://www.w3.org/2001/XMLSchema#"


def parsed(text):
    return parse_query(text, Prologue(None, {"": "urn:", "xsd": XSD, "x": XSD}))


@pytest.mark.parametrize(
    ("condition", "later"),
    [
        ("?t < NOW()", 0),
        (f"?t < NOW() - {FIVE}", 5 * MINUTE),
        (f"NOW() - {FIVE} >= ?t && ?x > 3", 5 * MINUTE),
        (f"?t > NOW() + {FIVE}", -5 * MINUTE),
        (f"?t + {FIVE} < NOW()", 5 * MINUTE),
        (f"NOW() - ?t > {FIVE}", 5 * MINUTE),
        (f"?x || !({FIVE} < (NOW() - ?t))", 5 * MINUTE),
        (f"IF(?t = (NOW() - ({FIVE} + {FIVE})), ?x, ?y)", 10 * MINUTE),
        ("xsd:dateTime(?t) < NOW()", 0),
    ],
)
def test_a_comparison_turns_at_a_moment(condition, later):
    """From whichever side it is said."""
    found = clock_of(parsed(f"SELECT ?s {{ ?s :p ?t FILTER({condition}) }}"))
    assert found == Clock(frozenset({Turning("t", later)}))


@pytest.mark.parametrize(
    "text",
    [
        f"SELECT ?s {{ ?s :p ?t BIND(NOW() - {FIVE} AS ?since) FILTER(?t > ?since) }}",
        f"SELECT ?s {{ ?s :p ?t BIND(NOW() - ?t AS ?age) FILTER(?age > {FIVE}) }}",
        f"SELECT ?s {{ ?s :p ?t }} GROUP BY ?s HAVING(MAX(?t) < NOW() - {FIVE})",
        f"SELECT ?s {{ ?s :p ?t FILTER NOT EXISTS {{ ?s :q ?u FILTER(?t < NOW() - {FIVE}) }} }}",
    ],
)
def test_it_may_be_said_elsewhere(text):
    """By a name, of a group, inside EXISTS."""
    assert clock_of(parsed(text)) == Clock(frozenset({Turning("t", 5 * MINUTE)}))


@pytest.mark.parametrize(
    ("condition", "period"),
    [
        ("HOURS(NOW()) > 21", Period("hour", 0)),
        ("?day = xsd:date(NOW())", Period("day", 0)),
        ("?day > STRBEFORE(STR(NOW()), 'T')", Period("day", 0)),
        ("?day = xsd:date(SUBSTR(STR(NOW()), 1, 10))", Period("day", 0)),
        (f"MINUTES(NOW() - {FIVE}) = 1", Period("minute", -5 * MINUTE)),
    ],
)
def test_a_part_of_the_date_changes_when_a_period_begins(condition, period):
    """And not before."""
    assert clock_of(parsed(f"ASK {{ ?s :p ?day FILTER({condition}) }}")) == Clock(periods=frozenset({period}))


@pytest.mark.parametrize(
    "text",
    [
        "SELECT (NOW() AS ?now) {}",
        "SELECT * { BIND(NOW() AS ?now) ?s :p ?t FILTER(?t < ?now) }",
        "SELECT ?s ?age { ?s :p ?t BIND(NOW() - ?t AS ?age) }",
        "SELECT ?s { ?s :p ?t ; :for ?length FILTER(?t + ?length < NOW()) }",
        "SELECT ?s { ?s :p ?t FILTER(?t < NOW() - 'P1M'^^xsd:duration) }",
        "SELECT ?s { ?s :p ?t FILTER(?t > STR(NOW())) }",
        "SELECT ?s { ?s :p ?t FILTER(?t > SUBSTR(STR(NOW()), 1, 17)) }",
        "SELECT ?s { ?s :p ?t FILTER(SECONDS(NOW()) > 30) }",
        "SELECT ?s { ?s :p ?t FILTER(?t IN (NOW())) }",
        "SELECT ?s { ?s :p ?t FILTER(COALESCE(?t, NOW()) > ?u) }",
    ],
)
def test_what_can_not_be_foreseen(text):
    """It is said to be so, and nothing is raised."""
    found = clock_of(parsed(text))
    assert found is not None
    assert not found.foreseen


@pytest.mark.parametrize("text", ["SELECT ?s { ?s ?p ?t FILTER(NOW(", "SELECT NOW"])
def test_text_that_does_not_parse_is_not_foreseen(text):
    """It may be in the dialect of a remote endpoint, so the analysis raises nothing."""
    timing = analyse(Query(text)).timing
    assert timing is not None
    assert not timing.foreseen


def test_other_queries_do_not_read_it():
    """Whatever they name."""
    assert clock_of(parsed("SELECT ?now { ?now :now 'NOW()' }")) is None


@pytest.mark.parametrize(
    ("filters", "found"),
    [
        ("", []),
        ("FILTER(?t < NOW())", [("t", "<", 0)]),
        (f"FILTER(NOW() - {FIVE} >= ?t && NOW() < ?u)", [("t", "<=", 5 * MINUTE), ("u", ">", 0)]),
        (f"FILTER((?t > NOW()) && (({FIVE} < (NOW() - ?u))))", [("t", ">", 0), ("u", "<", 5 * MINUTE)]),
        (f"FILTER(?t = NOW()) FILTER(?u <= NOW() + {FIVE})", [("t", "=", 0), ("u", "<=", -5 * MINUTE)]),
        ("FILTER(?t < NOW() && ?v > 3)", None),
        ("FILTER(?t < NOW() || ?u < NOW())", None),
        ("FILTER(?t != NOW())", None),
        ("FILTER(!(?t < NOW()))", None),
        ("FILTER(?t < ?u)", None),
        ("FILTER(HOURS(NOW()) > 3)", None),
        ("FILTER EXISTS { ?s :q ?u FILTER(?t < NOW()) }", None),
    ],
)
def test_filters_that_only_compare_times(filters, found):
    """Each as `?variable operator NOW() - after`."""
    told = compared(parsed(f"SELECT ?s {{ ?s :p ?t ; :q ?u {filters} }}"))
    assert (told if told is None else [one[:3] for one in told]) == found


def test_a_comparison_says_itself_without_prefixes():
    """For a store that knows none."""
    (found,) = compared(parsed("ASK { ?s ?p ?t FILTER(x:dateTime(?t) < NOW() - 'PT1S'^^x:duration) }"))
    assert "".join(found.text.split()) == f"(<{XSD}dateTime>(?t)<NOW()-'PT1S'^^<{XSD}duration>)"
