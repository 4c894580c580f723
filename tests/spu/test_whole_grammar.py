"""Seeded queries that put each construct wherever the grammar lets it stand, held against `NaiveSpu`.

EXISTS in any expression, sub-SELECTs with groups and slices, variables that nothing binds, and what is no query; over
values of several kinds, datasets that a request names, and graphs that its client may not read.
TRIPLEWIRE_EXAMPLES is how many are tried.
"""

from __future__ import annotations

import os
import re
from random import Random

import pytest
from support.equivalence import Disagreement, Judged, Tally, reproduction, shrunk
from support.examples import examples
from support.sparql_strategies import PROLOGUE
from support.stores import EX

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Query, Update
from triplewire.broker.rights import DEFAULT

EXAMPLES = int(os.environ.get("TRIPLEWIRE_EXAMPLES", examples(500)))
XSD = "http://www.w3.org/2001/XMLSchema#"
# A name in capitals behind $ is replaced by one of its choices, which " | " divides; deep down, by the first.
RULES = {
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
    # Rows that tie for a place in a slice are equal
    "SELECT": "SELECT $DISTINCT $WHO $WHAT { $GROUP } | SELECT $DISTINCT * { $GROUP } | SELECT ?s ($TEST AS ?e) { $GROUP }"
    " | SELECT $WHO $WHAT { $GROUP } $VALUES | SELECT ?v { $GROUP } ORDER BY DESC(?v) LIMIT $N"
    " | SELECT $DISTINCT ?s ?v { $GROUP } ORDER BY ($EXISTS) ?s ?v LIMIT $N OFFSET $N"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s $HAVING | SELECT ?s ($TOTAL AS ?w) { $GROUP } GROUP BY ?s"
    " | SELECT $DISTINCT ($TOTAL AS ?n) { $GROUP } GROUP BY $WHO | SELECT ($TOTAL AS ?n) { $GROUP } $HAVING"
    " | SELECT ?k ($TOTAL AS ?n) { $GROUP } GROUP BY ($NUMBER AS ?k) $HAVING"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s $VALUES"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s ORDER BY DESC(?n) ?s LIMIT $N",
    "OTHER": "ASK { $GROUP } | CONSTRUCT { ?s :y ?v . ?o :z ?s } { $GROUP } | DESCRIBE $WHO { $GROUP }"
    " | CONSTRUCT { ?s :y ?v } { $GROUP } ORDER BY ?s ?v LIMIT 2 | SELECT $WHO $WHAT { $GROUP } GROUP BY $WHO",
    "QUERY": "$SELECT | $SELECT | $SELECT | $SELECT | $OTHER | SELECT ?s ?v { $LATEST } | SELECT ?s ?v { $LATEST FILTER($WHAT $OP $N) }",
    # No two are equal, so none tie in an order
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
    {"readable": frozenset({DEFAULT, G})},
    {"readable": frozenset({G, H})},
]
_RECURSIVE, _DEEP = {"PATH", "TEST", "NUMBER", "PART", "GROUP"}, 7
pytestmark = pytest.mark.timeout(0 if "TRIPLEWIRE_EXAMPLES" in os.environ else 300)


def drawn(rng, name, depth=0):
    choices = RULES[name].split(" | ")
    choice = choices[0] if depth > _DEEP and name in _RECURSIVE else rng.choice(choices)
    return re.sub(r"\$([A-Z]+)", lambda found: drawn(rng, found[1], depth + 1), choice)


def play(tally, rng, text):
    """The query, and one with other constants, over random data and updates; whether it was accepted."""
    union, dataset = rng.choice([False, False, True]), rng.choice(DATASETS)
    judged = Judged(tally, union=union)
    like = re.sub(r":[abcd]\b", lambda _: drawn(rng, "THING"), text)
    like = re.sub(r"(?<=[<>=] )\d\b", lambda _: drawn(rng, "N"), like)
    data = " ".join(drawn(rng, "QUAD") for _ in range(rng.choice([4, 15, 25])))
    try:
        judged.take(Update(f"{PROLOGUE}INSERT DATA {{ {data} }}"))
        if not judged.take(Query(PROLOGUE + text, **dataset)):
            return False
        judged.take(Query(PROLOGUE + like, **dataset))
        for _ in range(20):
            judged.take(Update(PROLOGUE + drawn(rng, "UPDATE")))
    except Disagreement:
        pytest.fail(reproduction(shrunk(judged.steps, union=union), union=union), pytrace=False)
    except SparqlSyntaxError:
        pytest.fail(f"it can be subscribed to, but not asked: {text}")
    finally:
        judged.store.close()
    return True


def test_each_subscription_hears_what_changed():
    tally = Tally()
    for rng in map(Random, range(EXAMPLES)):
        play(tally, rng, drawn(rng, "QUERY"))
    assert tally.changed.total() > EXAMPLES


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?x { ?s :v ?v } ORDER BY ?x LIMIT 1",  # a mistyped name
        "SELECT ?s ?v { { SELECT ?s (MAX(?w) AS ?t) { ?x :p ?s ; :t ?w } GROUP BY ?s }"
        " ?o :p ?s ; :t ?t ; :v ?v FILTER(?v > 2) }",
        "SELECT ?o { ?o :p ?s ; :t ?t FILTER(?t > 2) { SELECT ?s (MAX(?t) AS ?w) { ?o :p ?s ; :t ?t } GROUP BY ?s }"
        " FILTER(?t = ?w) }",
    ],
)
def test_what_chance_rarely_finds(text):
    assert all(play(Tally(), rng, text) for rng in map(Random, range(5)))


@pytest.mark.parametrize(
    "text", ["SELECT * { :a :v ?v } GROUP BY ?v", "ASK { ?s :v 1 ; :t ?t } GROUP BY ?s HAVING(COUNT(*) > 1)"]
)
def test_what_the_store_refuses_as_a_query_is_refused(text):
    """Though the general query, with variables for its constants, has columns, and would be accepted."""
    assert not play(Tally(), Random(1), text)
