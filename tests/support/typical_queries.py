"""Seeded queries of the kinds that dashboards use, with data and updates that often change their results.

Every ranking breaks its ties, and no two numbers of different types are equal, so each query has exactly one right
result.
"""

from __future__ import annotations

import re

from triplewire.broker.model import Query, Update
from triplewire.broker.rights import DEFAULT_GRAPH

from .stores import EX, PROLOGUE

_PROLOGUE = f"{PROLOGUE}PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "
# Each $NAME is replaced by one of its choices, which " | " separates. SENSOR, PLACE, CLASS and BOUND_AT are the
# constants in which the variants of a query differ.
_RULES = {
    "S": ":s0 | :s1 | :s2 | :s3 | :s4 | :s5",
    "R": ":r0 | :r1 | :r2 | :r3",
    "C": ":A | :B | :C",
    "N": "0 | 1 | 2 | 3 | 4 | 5 | 6 | 7",
    "LIMIT": "LIMIT 1 | LIMIT 2 | LIMIT 3 | LIMIT 2 OFFSET 1 | OFFSET 2 | LIMIT 0 | OFFSET 3 LIMIT 1",
    "DIR": "ASC | DESC",
    "OP": "< | <= | > | >= | =",
    "MOD": "+ | * | ?",
    "WHERE": "?s :in ?r | ?s :in ?r | ?s :in ?r, PLACE | ?s :in ?r . ?r :partOf$MOD PLACE"
    " | PLACE (^:partOf|:near)$MOD ?r . ?s :in ?r | ?s :in ?r ; a/:sub* CLASS | ?s :in/:partOf$MOD ?r"
    " | ?s a ?c ; :in ?r . ?c :sub$MOD CLASS | SENSOR :in ?r . ?s :in ?r | ?s :in|^:near ?r"
    " | { ?s :in ?r, PLACE } UNION { ?s :in ?r . ?r :near PLACE } | GRAPH :g { ?s :in ?r }"
    " | ?s :in|(:in/(:near|^:partOf)) ?r | ?s :in ?r . ?r (:near/:partOf|^:near)$MOD PLACE"
    " | { SELECT DISTINCT ?s ?r { ?s :in ?r . ?r :near ?v . ?v :partOf? PLACE } }"
    " | ?s :in ?r ; (:in/:near)|^(:partOf/^:in) PLACE | ?s :in ?r FILTER(?r IN (PLACE, $R)) | VALUES (?r ?c) { (PLACE "
    "UNDEF) ($R $C) } ?s :in ?r ; a ?c",
    "MORE": " |  |  | FILTER(?v $OP BOUND_AT) | FILTER(?v > 1 && ?v $OP BOUND_AT) | FILTER(?v $OP 3 || ?r != PLACE)"
    " | FILTER NOT EXISTS { ?s :off true } | MINUS { ?s :off ?x } | OPTIONAL { ?s :w ?w } | ?s :w ?w"
    " | OPTIONAL { ?r :near ?x . ?y :in ?x ; :v ?w FILTER(?w $OP ?v) } | BIND(?v * 2 AS ?w)"
    " | FILTER NOT EXISTS { ?y :in ?r ; :v ?x FILTER(?x > ?v) } | BIND(IF(EXISTS { ?s :off true }, 0, ?v) AS ?w)",
    "P": "$WHERE . ?s :v ?v . $MORE",
    "AGG": "COUNT(*) | COUNT(DISTINCT ?v) | COUNT(DISTINCT ?s) | COUNT(DISTINCT ?w) | SUM(?v) | MIN(?v) | MAX(?v)"
    " | MAX(?w) | MIN(?s) | SUM(IF(BOUND(?w), 1, 0))",
    "COUNT": "COUNT(*) | COUNT(DISTINCT ?v) | COUNT(?w)",
    "QUERY": "SELECT ?s ?v ?w { $P } | SELECT ?r (COALESCE(?w, ?v) AS ?n) { $P } | SELECT DISTINCT ?v { $P }"
    " | SELECT DISTINCT ?s { $P } | ASK { $P } | CONSTRUCT { ?r :has ?v } { $P } | SELECT ?s ?v { $P } ORDER BY ?s ?v"
    " | SELECT ?s ?v { $P } ORDER BY $DIR(?v) ?s $LIMIT | SELECT ?s { $P } ORDER BY $DIR(?w) $DIR(?v) ?s $LIMIT"
    " | SELECT DISTINCT ?v { $P } ORDER BY $DIR(?v) $LIMIT | SELECT DISTINCT ?r { $P } ORDER BY $DIR(?v) ?r $LIMIT"
    " | SELECT ?s (STR(?v) AS ?n) { $P } ORDER BY STRLEN(?n) $DIR(?n) ?s $LIMIT"
    " | SELECT ?r ($COUNT AS ?n) { $P } GROUP BY ?r ORDER BY $DIR(?n) ?r $LIMIT"
    " | SELECT ?s { $P } GROUP BY ?s HAVING($COUNT > 1) ORDER BY $DIR(MAX(?v)) ?s $LIMIT"
    " | SELECT ($AGG AS ?n) (AVG(?v) AS ?m) { $P } | SELECT ?r ($AGG AS ?n) ($AGG AS ?m) { $P } GROUP BY ?r"
    " | SELECT ?s ($AGG - $AGG AS ?n) (?n + 1 AS ?m) { $P } GROUP BY ?s HAVING($COUNT $OP 2)"
    " | SELECT ?k ($AGG AS ?n) { $P } GROUP BY (?v > 3 AS ?k) | SELECT ($COUNT * 2 AS ?n) { $P } HAVING($COUNT < 4)"
    " | SELECT ?s ?v { { SELECT (MAX(?x) AS ?v) { ?y :in PLACE ; :v ?x } } ?s :in PLACE ; :v ?v }"
    " | SELECT ?s ?n { $WHERE { SELECT ?s ($AGG AS ?n) { ?s :v ?v } GROUP BY ?s } }"
    " | SELECT ?s ?r { { SELECT ?s { $P } ORDER BY ?s $LIMIT } ?s :in ?r }"
    " | DESCRIBE SENSOR | DESCRIBE SENSOR PLACE | DESCRIBE ?s { $P }",
    "TRIPLE": "$S :v $V | $S :v $V | $S :v $V | $S :w $V | $S :in $R | $S :in $R | $R :partOf $R | $R :near $R"
    " | $S a $C | $C :sub $C | $S :off true",
    "UPDATE": "INSERT DATA { $QUAD } | INSERT DATA { $QUAD $QUAD $QUAD } | DELETE DATA { $QUAD $QUAD $QUAD $QUAD }"
    " | DELETE WHERE { <{ $S :v ?v }> } ; INSERT DATA { <{ $S :v $V }> } | DELETE WHERE { <{ ?s :v $V }> }"
    " | DELETE WHERE { <{ $R ?p ?o }> } | DELETE WHERE { <{ ?s ?p $C }> } | DELETE WHERE { <{ $S :in ?r }> }"
    " | INSERT DATA { <{ $S :part [ :v $V ; :in $R ] }> }",
    "QUAD": (
        "<{ $TRIPLE }> | <{ $TRIPLE }> | <{ $TRIPLE }> | <{ $TRIPLE }> | GRAPH :g { $TRIPLE } | GRAPH :h { $TRIPLE }"
    ),
}
_VALUE_RULES = [
    *["$N | $N | $N.5"] * 4,
    "$N.25e0 | -$N.5e0",
    "'$N.5'^^xsd:float",
    "'2026-05-1$N'^^xsd:date",
    "'2026-05-04T10:00:00.00000000$N1Z'^^xsd:dateTime | '2026-05-04T1$N:30:00+02:00'^^xsd:dateTime",
    "'$N'@en | '$N'@de | '$N'",
    "$N | $N | $N | $N | $N.5e0 | 'x' | :r0",  # several kinds, on whose order value and text agree
]
_VARIANT_RULES = {"SENSOR": "$S", "PLACE": "$R", "CLASS": "$C", "BOUND_AT": "$N"}
# The dataset of the queries, and the text around the triples of its default graph in an update.
_DATASETS = [
    *[({}, "", ".")] * 3,
    ({"readable_graphs": frozenset({DEFAULT_GRAPH})}, "", "."),
    ({"readable_graphs": frozenset({DEFAULT_GRAPH, f"{EX}g"})}, "", "."),
    ({"default_graphs": (f"{EX}g", f"{EX}h"), "readable_graphs": frozenset({f"{EX}g"})}, "GRAPH :g {", "}"),
    ({"default_graphs": (f"{EX}g", f"{EX}h")}, "GRAPH :h {", "}"),
]


class TypicalScenario:
    """Three queries that differ only in constants, over one kind of values and one dataset."""

    def __init__(self, rng):
        self._rng = rng
        self._rules = {**_RULES, "V": rng.choice(_VALUE_RULES)}
        dataset, self._before_triples, self._after_triples = rng.choice(_DATASETS)
        template = self._expand("$QUERY")
        self.queries = [Query(_PROLOGUE + self._choose_constants(template), **dataset) for _ in range(3)]

    def initial_data(self):
        return self.random_update(f"INSERT DATA {{ {'$QUAD ' * self._rng.choice([10, 40, 60])} }}")

    def random_update(self, text="$UPDATE"):
        text = self._expand(text).replace("<{", self._before_triples).replace("}>", self._after_triples)
        return Update(_PROLOGUE + text)

    def _choose_constants(self, text):
        for name, rule in _VARIANT_RULES.items():
            text = text.replace(name, self._expand(rule))
        return text

    def _expand(self, text):
        return re.sub(
            r"\$([A-Z]+)",
            lambda match: self._expand(self._rng.choice(self._rules[match[1]].split(" | "))),
            text,
        )
