"""Seeded queries that place each construct wherever the grammar allows, compared with `NaiveSpu`.

They include EXISTS in any expression, sub-SELECTs with grouping and LIMIT, unbound variables, and invalid queries. They
run over values of several kinds, datasets that a request names, and graphs that the client may not read. Every second
query is evaluated without figures, so that Oxigraph orders its joins. TRIPLEWIRE_EXAMPLES sets the number of queries.
"""

from __future__ import annotations

import os
from contextlib import nullcontext
from random import Random

import pytest
from support.equivalence import (
    CheckedCore,
    CoverageCounts,
    NotificationMismatch,
    format_reproduction,
    shrink_steps,
)
from support.examples import examples
from support.grammar import DATASETS, expand_rule, vary_query
from support.join_plans import withhold_figures
from support.sparql_strategies import PROLOGUE

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Query, Update

EXAMPLES = int(os.environ.get("TRIPLEWIRE_EXAMPLES", examples(500)))
pytestmark = pytest.mark.timeout(0 if "TRIPLEWIRE_EXAMPLES" in os.environ else 300)


def run_query(tally, rng, text):
    """Compare a query and a variant with other constants over random data and updates.

    Return whether it was accepted.
    """
    union, dataset = rng.choice([False, False, True]), rng.choice(DATASETS)
    judged = CheckedCore(tally, union=union)
    variant = vary_query(rng, text)
    data = " ".join(expand_rule(rng, "QUAD") for _ in range(rng.choice([4, 15, 25])))
    try:
        judged.take(Update(f"{PROLOGUE}INSERT DATA {{ {data} }}"))
        if not judged.take(Query(PROLOGUE + text, **dataset)):
            return False
        judged.take(Query(PROLOGUE + variant, **dataset))
        for _ in range(20):
            judged.take(Update(PROLOGUE + expand_rule(rng, "UPDATE")))
    except NotificationMismatch:
        pytest.fail(format_reproduction(shrink_steps(judged.steps, union=union), union=union), pytrace=False)
    except SparqlSyntaxError:
        pytest.fail(f"the subscription was accepted, but the query is invalid: {text}")
    finally:
        judged.store.close()
    return True


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.parametrize("rule", ["QUERY", "CHOICE", "SCOPES"])
def test_notifications_agree_with_full_reevaluation_on_generated_queries(rule):
    tally = CoverageCounts()
    for seed in range(EXAMPLES):
        rng = Random(seed)
        with withhold_figures() if seed % 2 else nullcontext():
            run_query(tally, rng, expand_rule(rng, rule))
    assert tally.changed.total() > EXAMPLES


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?x { ?s :v ?v } ORDER BY ?x LIMIT 1",  # a mistyped name
        "SELECT * FROM :g FROM :h { :a :p [] }",
        "SELECT ?s (COUNT(?w + 1) AS ?n) { ?s :v ?v } GROUP BY ?s",
        "SELECT ?s ?v { { SELECT ?s (MAX(?w) AS ?t) { ?x :p ?s ; :t ?w } GROUP BY ?s }"
        " ?o :p ?s ; :t ?t ; :v ?v FILTER(?v > 2) }",
        "SELECT ?o { ?o :p ?s ; :t ?t FILTER(?t > 2) { SELECT ?s (MAX(?t) AS ?w) { ?o :p ?s ; :t ?t } GROUP BY ?s }"
        " FILTER(?t = ?w) }",
        "SELECT * { ?s :v ?v GRAPH ?g { OPTIONAL { ?s :t ?t } ?o :t ?t } }",
        "SELECT (AVG(?t) AS ?n) { SELECT ?s (MAX(?w) AS ?t) { ?x :p ?s ; :t ?w } GROUP BY ?s }",
        "SELECT (MAX(?v) AS ?n) { SELECT ?s ?v { ?s :v ?v } ORDER BY ?s ?v LIMIT 3 }",
    ],
)
def test_notifications_agree_with_full_reevaluation_on_rarely_generated_queries(text):
    assert all(run_query(CoverageCounts(), rng, text) for rng in map(Random, range(5)))


@pytest.mark.parametrize(
    "text", ["SELECT * { :a :v ?v } GROUP BY ?v", "ASK { ?s :v 1 ; :t ?t } GROUP BY ?s HAVING(COUNT(*) > 1)"]
)
def test_subscription_to_invalid_query_is_refused_even_if_its_parameterized_form_is_valid(text):
    assert not run_query(CoverageCounts(), Random(1), text)
