"""Seeded queries that place each construct wherever the grammar allows, compared with `NaiveSpu`.

They include EXISTS in any expression, sub-SELECTs with grouping and LIMIT, unbound variables, and invalid queries. They
run over values of several kinds, datasets that a request names, and graphs that the client may not read.
TRIPLEWIRE_EXAMPLES sets the number of queries.
"""

from __future__ import annotations

import os
import re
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
from support.sparql_strategies import PROLOGUE
from support.stores import EX

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Query, Update
from triplewire.broker.rights import DEFAULT_GRAPH

EXAMPLES = int(os.environ.get("TRIPLEWIRE_EXAMPLES", examples(500)))
XSD = "http://www.w3.org/2001/XMLSchema#"
# Each $NAME is replaced by one of its choices, which " | " separates. Beyond the maximum depth, the first is used.
GRAMMAR_RULES = {
    "THING": ":a | :b | :c | :d",
    "N": "0 | 1 | 2 | 3 | 5",
    "LINK": ":p | :q",
    "HAS": ":v | :t",
    "WHO": "?s | ?s | ?s | ?o | ?o | ?x",
    "WHAT": "?v | ?v | ?v | ?w | ?t",
    "NODE": "$WHO | $WHO | $WHO | $WHO | $THING",
    "OP": "< | > | >= | = | !=",
    "PATH": "$LINK | $LINK | ($PATH/$PATH) | ($PATH|$PATH) | (^$PATH) | ($PATH+) | ($PATH*) | ($PATH?) | !(:v|:t|:p)",
    "TRIPLE": "$NODE $HAS $WHAT . | $NODE $HAS $WHAT . | $NODE $LINK $NODE . | $NODE $LINK $NODE ."
    " | $NODE $PATH $NODE . | $WHO :v $N . | ?o :p ?s ; :t ?t ; :v ?v .",
    "EXISTS": "EXISTS { $GROUP } | NOT EXISTS { $GROUP }",
    "TEST": "$WHAT $OP $N | $WHAT $OP $WHAT | $WHO != $NODE | BOUND($WHAT) | !BOUND($WHO) | $EXISTS | $EXISTS"
    " | ($TEST || $TEST) | ($TEST && $TEST)",
    "NUMBER": "$WHAT | $WHAT | $WHAT | ($WHAT + $N) | COALESCE($WHAT, $N) | IF($TEST, $WHAT, 0)",
    "DISTINCT": " |  |  | DISTINCT",
    "FUNCTION": "SUM | MIN | MAX | AVG | COUNT",
    "TOTAL": "COUNT(*) | COUNT($DISTINCT $WHO) | $FUNCTION($NUMBER) | $FUNCTION($DISTINCT $NUMBER)"
    " | MAX($WHAT) - MIN($WHAT) | IF($EXISTS, COUNT(*), 0)",
    "HAVING": " |  |  | HAVING($TOTAL > $N) | HAVING($EXISTS)",
    "VALUES": "VALUES $WHO { $THING $THING } | VALUES $WHO { $THING UNDEF } | VALUES $WHAT { $N $N }",
    "PART": "$TRIPLE | $TRIPLE | $TRIPLE | FILTER($TEST) | FILTER($TEST) | OPTIONAL { $GROUP } | OPTIONAL { $GROUP }"
    " | MINUS { $GROUP } | { $GROUP } UNION { $GROUP } | GRAPH :g { $GROUP } | GRAPH ?g { $GROUP } | { $SELECT }"
    " | BIND($NUMBER AS $WHAT) | BIND($NODE AS $WHO) | BIND($TEST AS ?b) | $VALUES | LATERAL { $SELECT }",
    "GROUP": "$TRIPLE | $TRIPLE $PART | $TRIPLE $PART | $TRIPLE $PART $PART | $PART $PART",
    "LATEST": "?o :p ?s ; :t ?t ; :v ?v FILTER NOT EXISTS { ?x :p ?s ; :t ?w . $PART FILTER(?w $OP ?t) }"
    " | ?o :p ?s ; :t ?t ; :v ?v OPTIONAL { ?x :p ?s ; :t ?w FILTER(?w $OP ?t) } FILTER(!BOUND(?x)) $PART"
    " | { SELECT ?s ($FUNCTION(?w) AS ?t) { ?x :p ?s ; :t ?w } GROUP BY ?s } ?o :p ?s ; :t ?t ; :v ?v . $PART",
    # Rows that tie at the LIMIT are equal, so the results are deterministic.
    "SELECT": "SELECT $DISTINCT $WHO $WHAT { $GROUP } | SELECT $DISTINCT * { $GROUP } | "
    "SELECT ?s ($TEST AS ?e) { $GROUP }"
    " | SELECT $WHO $WHAT { $GROUP } $VALUES | SELECT ?v { $GROUP } ORDER BY DESC(?v) LIMIT $N"
    " | SELECT $DISTINCT ?s ?v { $GROUP } ORDER BY ($EXISTS) ?s ?v LIMIT $N OFFSET $N"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s $HAVING | SELECT ?s ($TOTAL AS ?w) { $GROUP } GROUP BY ?s"
    " | SELECT $DISTINCT ($TOTAL AS ?n) { $GROUP } GROUP BY $WHO | SELECT ($TOTAL AS ?n) { $GROUP } $HAVING"
    " | SELECT ?k ($TOTAL AS ?n) { $GROUP } GROUP BY ($NUMBER AS ?k) $HAVING"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s $VALUES"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s ORDER BY DESC(?n) ?s LIMIT $N",
    "OTHER": "ASK { $GROUP } | CONSTRUCT { ?s :y ?v . ?o :z ?s } { $GROUP } | DESCRIBE $WHO { $GROUP }"
    " | CONSTRUCT { ?s :y ?v } { $GROUP } ORDER BY ?s ?v LIMIT 2 | SELECT $WHO $WHAT { $GROUP } GROUP BY $WHO",
    "QUERY": (
        "$SELECT | $SELECT | $SELECT | $SELECT | $OTHER | SELECT ?s ?v { $LATEST } | SELECT ?s ?v { $LATEST "
        "FILTER($WHAT $OP $N) }"
    ),
    # No two of these are equal, so none tie in an order.
    "ODD": f"0.5 | 2.50 | -1 | 'a' | 'b'@en | true | :a | '07'^^<{XSD}int> | 'x'^^<{XSD}integer>"
    f" | '2020-01-01T00:00:00Z'^^<{XSD}dateTime>",
    "VALUE": "$N | $N | $N | $N | $ODD",
    "SAID": "$THING $LINK $THING . | $THING $HAS $VALUE .",
    "QUAD": "$SAID | $SAID | $SAID | $SAID | $SAID | GRAPH :g { $SAID } | GRAPH :h { $SAID }",
    "UPDATE": "INSERT DATA { $QUAD } | INSERT DATA { $QUAD $QUAD $QUAD } | DELETE DATA { $QUAD $QUAD $QUAD }"
    " | DELETE WHERE { $THING :v ?v } ; INSERT DATA { $THING :v $N } | DELETE WHERE { $THING $LINK ?o }"
    " | DELETE WHERE { $THING :t ?t } ; INSERT DATA { $QUAD $QUAD }",
}
G, H = f"{EX}g", f"{EX}h"
DATASETS = [
    *[{}] * 6,
    {"default_graphs": (G, H)},
    {"default_graphs": (G,), "named_graphs": (H,)},
    {"readable_graphs": frozenset({DEFAULT_GRAPH, G})},
    {"readable_graphs": frozenset({G, H})},
]
_RECURSIVE_RULES, _MAX_DEPTH = {"PATH", "TEST", "NUMBER", "PART", "GROUP"}, 7
pytestmark = pytest.mark.timeout(0 if "TRIPLEWIRE_EXAMPLES" in os.environ else 300)


def expand_rule(rng, name, depth=0):
    choices = GRAMMAR_RULES[name].split(" | ")
    choice = choices[0] if depth > _MAX_DEPTH and name in _RECURSIVE_RULES else rng.choice(choices)
    return re.sub(r"\$([A-Z]+)", lambda match: expand_rule(rng, match[1], depth + 1), choice)


def run_query(tally, rng, text):
    """Compare a query and a variant with other constants over random data and updates.

    Return whether it was accepted.
    """
    union, dataset = rng.choice([False, False, True]), rng.choice(DATASETS)
    judged = CheckedCore(tally, union=union)
    variant = re.sub(r":[abcd]\b", lambda _: expand_rule(rng, "THING"), text)
    variant = re.sub(r"(?<=[<>=] )\d\b", lambda _: expand_rule(rng, "N"), variant)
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


@pytest.mark.hypothesis
def test_notifications_agree_with_full_reevaluation_on_generated_queries():
    tally = CoverageCounts()
    for rng in map(Random, range(EXAMPLES)):
        run_query(tally, rng, expand_rule(rng, "QUERY"))
    assert tally.changed.total() > EXAMPLES


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?x { ?s :v ?v } ORDER BY ?x LIMIT 1",  # a mistyped name
        "SELECT ?s (COUNT(?w + 1) AS ?n) { ?s :v ?v } GROUP BY ?s",
        "SELECT ?s ?v { { SELECT ?s (MAX(?w) AS ?t) { ?x :p ?s ; :t ?w } GROUP BY ?s }"
        " ?o :p ?s ; :t ?t ; :v ?v FILTER(?v > 2) }",
        "SELECT ?o { ?o :p ?s ; :t ?t FILTER(?t > 2) { SELECT ?s (MAX(?t) AS ?w) { ?o :p ?s ; :t ?t } GROUP BY ?s }"
        " FILTER(?t = ?w) }",
    ],
)
def test_notifications_agree_with_full_reevaluation_on_rarely_generated_queries(text):
    assert all(run_query(CoverageCounts(), rng, text) for rng in map(Random, range(5)))


@pytest.mark.parametrize(
    "text", ["SELECT * { :a :v ?v } GROUP BY ?v", "ASK { ?s :v 1 ; :t ?t } GROUP BY ?s HAVING(COUNT(*) > 1)"]
)
def test_subscription_to_invalid_query_is_refused_even_if_its_parameterized_form_is_valid(text):
    assert not run_query(CoverageCounts(), Random(1), text)
