"""A grammar for random queries, which places each construct wherever it is allowed, and for their data and updates."""

from __future__ import annotations

import re

from triplewire.broker.rights import DEFAULT_GRAPH

from .stores import EX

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
    " | $NODE $PATH $NODE . | $WHO :v $N . | ?o :p ?s ; :t ?t ; :v ?v . | $CLOSURE",
    "CLOSURE": "$THING ($LINK|^$LINK)+ $WHO . | $WHO $PATH* $THING . | ?s $LINK $WHO $NESTING { ?s $LINK* $WHO }",
    "NESTING": "FILTER EXISTS | FILTER NOT EXISTS | OPTIONAL | MINUS",
    "EXISTS": "EXISTS { $GROUP } | NOT EXISTS { $GROUP }",
    "TEST": "$WHAT $OP $N | $WHAT $OP $WHAT | $WHO != $NODE | BOUND($WHAT) | !BOUND($WHO) | $EXISTS | $EXISTS"
    " | ($TEST || $TEST) | ($TEST && $TEST) | $WATCH | $WATCH",
    "WATCH": "$WHO IN ($THINGS) | $WHO IN ($THINGS) | $WHO NOT IN ($THINGS) | $WHAT IN ($ENTRIES)"
    " | $WHAT NOT IN ($ENTRIES) | $WHO IN () | (?s = $THING || $THING = ?s) | (?v = $VALUE || ?v IN ($ENTRIES))"
    " | $WHO = $THING | $WHAT = 'a' | STR($WHAT) = '$N'",
    "THINGS": "$THING | $THING, $THING | $THING, $THING, $THING",
    "ENTRIES": "$N | $N, $VALUE | $N, 1.0, $VALUE, 2e0",
    "ROWS": "$THING $THING | $THING $THING $THING | $THING $THING $THING $THING",
    "PAIR": "($THING $N) | ($THING $N) | ($THING UNDEF) | (UNDEF $N)",
    "NUMBER": "$WHAT | $WHAT | $WHAT | ($WHAT + $N) | COALESCE($WHAT, $N) | IF($TEST, $WHAT, 0)",
    "DISTINCT": " |  |  | DISTINCT",
    "FUNCTION": "SUM | MIN | MAX | AVG | COUNT",
    "TOTAL": "COUNT(*) | COUNT($DISTINCT $WHO) | $FUNCTION($NUMBER) | $FUNCTION($DISTINCT $NUMBER)"
    " | MAX($WHAT) - MIN($WHAT) | IF($EXISTS, COUNT(*), 0) | STRLEN($CONCAT) | ISIRI(SAMPLE($WHO))",
    "CONCAT": "GROUP_CONCAT($DISTINCT $NUMBER) | GROUP_CONCAT($DISTINCT $WHO; SEPARATOR=', ')"
    " | GROUP_CONCAT($DISTINCT $WHAT; SEPARATOR='')",
    "PICK": "$CONCAT | SAMPLE($DISTINCT $NUMBER) | SAMPLE($WHO)",
    "SLICE": "LIMIT $N | LIMIT $N | LIMIT $N OFFSET $N | OFFSET $N",
    "HAVING": " |  |  | HAVING($TOTAL > $N) | HAVING($EXISTS) | HAVING(EXISTS { $TRIPLE FILTER($WHAT $OP ?n) })",
    "VALUES": "VALUES $WHO { $ROWS } | VALUES $WHO { $THING UNDEF } | VALUES $WHAT { $N $N }"
    " | VALUES ($WHO $WHAT) { $PAIR $PAIR $PAIR }",
    "PART": "$TRIPLE | $TRIPLE | $TRIPLE | FILTER($TEST) | FILTER($TEST) | OPTIONAL { $GROUP } | OPTIONAL { $GROUP }"
    " | MINUS { $GROUP } | { $GROUP } UNION { $GROUP } | GRAPH :g { $GROUP } | GRAPH ?g { $GROUP } | { $SELECT }"
    " | BIND($NUMBER AS $WHAT) | BIND($NODE AS $WHO) | BIND($TEST AS ?b) | $VALUES | LATERAL { $SELECT }",
    "GROUP": "$TRIPLE | $TRIPLE $PART | $TRIPLE $PART | $TRIPLE $PART $PART | $PART $PART",
    # The inner groups mention ?x, which only the outermost group is certain to bind.
    "READER": "FILTER EXISTS { ?x $LINK ?o } | FILTER NOT EXISTS { ?x $LINK ?o } | FILTER NOT EXISTS { ?x :v $N }"
    " | BIND(EXISTS { ?x $LINK ?o } AS ?b) | BIND(COALESCE(?x, :a) AS ?b) | FILTER(!BOUND(?x) || ?x = $THING)"
    " | FILTER EXISTS { ?o $LINK ?y FILTER(?y = ?x) } | MINUS { ?x $LINK ?o } | OPTIONAL { ?x $LINK ?o }"
    " | OPTIONAL { ?o :q ?x } $READER | OPTIONAL { SELECT ?s ?v { ?s :v ?v } ORDER BY ?s ?v LIMIT $N }",
    "INNER": "?s $LINK ?o $READER | ?s $LINK ?o $READER | ?s $LINK ?o $READER $PART | ?s $HAS ?w $NESTED",
    "NESTED": "{ $INNER } | { $INNER } UNION { ?s :t ?t } | OPTIONAL { $INNER } | OPTIONAL { $INNER }"
    " | GRAPH :g { $INNER } | GRAPH ?g { $INNER } | MINUS { $INNER }",
    "OUTER": "?s $LINK ?x . $NESTED | $NESTED ?s $LINK ?x | $INNER ?s $LINK ?x"
    " | VALUES (?s ?x) { ($THING $THING) ($THING $THING) } $NESTED",
    "SCOPES": "SELECT * { $OUTER } | SELECT * { $OUTER } | SELECT ?x (COUNT(*) AS ?n) { $OUTER } GROUP BY ?x"
    " | SELECT * { $INNER } VALUES (?s ?x) { ($THING $THING) ($THING $THING) }",
    "LATEST": "?o :p ?s ; :t ?t ; :v ?v FILTER NOT EXISTS { ?x :p ?s ; :t ?w . $PART FILTER(?w $OP ?t) }"
    " | ?o :p ?s ; :t ?t ; :v ?v OPTIONAL { ?x :p ?s ; :t ?w FILTER(?w $OP ?t) } FILTER(!BOUND(?x)) $PART"
    " | { SELECT ?s ($FUNCTION(?w) AS ?t) { ?x :p ?s ; :t ?w } GROUP BY ?s } ?o :p ?s ; :t ?t ; :v ?v . $PART"
    " | ?o :p ?s ; :t ?t ; :v ?v . $PART { SELECT ?s ($FUNCTION(?w) AS ?t) { ?x :p ?s ; :t ?w } GROUP BY ?s }"
    " | ?o :p ?s ; :t ?t ; :v ?v MINUS { ?o :p ?s ; :t ?t . ?x :p ?s ; :t ?w FILTER(?w $OP ?t) } $PART",
    # Rows that tie at the LIMIT are equal, so the results are deterministic.
    "SELECT": "SELECT $DISTINCT $WHO $WHAT { $GROUP } | SELECT $DISTINCT * { $GROUP } | "
    "SELECT ?s ($TEST AS ?e) { $GROUP }"
    " | SELECT $WHO $WHAT { $GROUP } $VALUES | SELECT ?v { $GROUP } ORDER BY DESC(?v) LIMIT $N"
    " | SELECT $DISTINCT ?s ?v { $GROUP } ORDER BY ($EXISTS) ?s ?v LIMIT $N OFFSET $N"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s $HAVING | SELECT ?s ($TOTAL AS ?w) { $GROUP } GROUP BY ?s"
    " | SELECT $DISTINCT ($TOTAL AS ?n) { $GROUP } GROUP BY $WHO | SELECT ($TOTAL AS ?n) { $GROUP } $HAVING"
    " | SELECT ?k ($TOTAL AS ?n) { $GROUP } GROUP BY ($NUMBER AS ?k) $HAVING"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s $VALUES"
    " | SELECT ?s ($TOTAL AS ?n) { $GROUP } GROUP BY ?s ORDER BY DESC(?n) ?s LIMIT $N"
    " | SELECT $WHO $WHAT { $GROUP } HAVING($TEST) | SELECT ?s ($NUMBER AS ?n) { $GROUP } HAVING(?n $OP $N)"
    # These make a free choice that their results do not show.
    " | SELECT (COUNT(*) AS ?n) { SELECT $DISTINCT $WHO $WHAT { $GROUP } $SLICE }"
    " | SELECT DISTINCT ?s ?v { SELECT REDUCED ?s ?v { $GROUP } }",
    "CHOICE": "SELECT $DISTINCT $WHO $WHAT { $GROUP } $SLICE | SELECT $DISTINCT * { $GROUP } $SLICE"
    " | SELECT $DISTINCT ($NUMBER AS ?n) { $GROUP } $SLICE | SELECT REDUCED $WHO $WHAT { $GROUP }"
    " | SELECT $DISTINCT ($TOTAL AS ?n) { $GROUP } GROUP BY $WHO $SLICE | SELECT ($PICK AS ?m) { $GROUP }"
    " | SELECT ?s ($PICK AS ?m) ($PICK AS ?k) ($TOTAL AS ?n) { $GROUP } GROUP BY ?s $HAVING"
    " | SELECT ?k ($PICK AS ?m) ($TOTAL AS ?n) { $GROUP BIND($NUMBER AS ?k) } GROUP BY ?k",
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
_RECURSIVE_RULES, _MAX_DEPTH = {"PATH", "TEST", "NUMBER", "PART", "GROUP", "INNER"}, 7
_LIST_PATTERNS = {
    "THINGS": r"(?<=IN \():[^)]*",
    "ENTRIES": r"(?<=IN \()\d[^)]*",
    "ROWS": r"(?<=VALUES \?\w \{ ):\w(?: :\w)+",
}


def expand_rule(rng, name, depth=0):
    choices = GRAMMAR_RULES[name].split(" | ")
    choice = choices[0] if depth > _MAX_DEPTH and name in _RECURSIVE_RULES else rng.choice(choices)
    return re.sub(r"\$([A-Z]+)", lambda match: expand_rule(rng, match[1], depth + 1), choice)


def vary_query(rng, text):
    """Return a query with the same structure, but other constants and lists, and sometimes other variables."""
    variant = re.sub(r":[abcd]\b", lambda _: expand_rule(rng, "THING"), text)
    variant = re.sub(r"(?<=[<>=] )\d\b", lambda _: expand_rule(rng, "N"), variant)
    for name, pattern in _LIST_PATTERNS.items():
        variant = re.sub(pattern, lambda _, name=name: expand_rule(rng, name), variant)
    return re.sub(r"\?(\w+)", r"?\g<1>2", variant) if rng.random() < 0.3 else variant
