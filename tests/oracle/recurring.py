"""Random requests as applications send them: a few shapes, each again and again with other terms.

That reaches prepared updates, the rewriting of lookups and the sharing between subscriptions, which the one-off
requests of `operations.py` seldom do. The vocabulary is tiny, so that most patterns match, and many terms are different
spellings of one value.

A *shape* is a request with gaps such as `$node`, which `fill` replaces with terms of that kind.
"""

from __future__ import annotations

import re
from random import Random

_NODES = [":a", ":b", "<http://example.org/c>", ":d-1"]
_NUMBERS = ["1", "2", "3", "-2", "01", "+2", '"3"^^xsd:int', "1.5", "1.50", ".5", "2.0", "2e0", '"1.5"^^xsd:float']
_TIMES = [
    f'"2026-03-01T{time}"^^xsd:dateTime'
    for time in ("10:00:00Z", "10:00:00+00:00", "10:00:00.000Z", "10:00:00.5Z", "15:00:00+05:45", "08:00:00-03:30")
]
_TEXTS = ['"a"', "'b'", '"a"^^xsd:string', '""', '"a"@en', '"1"', '"é ; } # <x>"', '"""q"r\ns"""', r'"t\tu"']
_TERMS_BY_KIND = {"node": _NODES, "number": _NUMBERS, "time": _TIMES, "text": _TEXTS, "graph": [":g", ":h"]}
# Each of these kinds is also the name of the property, and of the variable, that has such values.
_PROPERTIES = ["number", "number", "time", "text", "node", "node"]
# Jena forgets an empty graph, and the broker does not. No pattern matches these triples.
GRAPH_MARKERS = "GRAPH :g { :g :exists true } GRAPH :h { :h :exists true }"

_SUBJECT_CHOICES = [
    "BIND($node AS ?s)",
    'BIND(IRI(CONCAT("http://example.org/", ENCODE_FOR_URI($text))) AS ?s)',
    "VALUES ?s { $node $node }",
    "VALUES (?s ?number) { ($node $number) ($node UNDEF) (UNDEF $number) }",
    "?s :node $node .",
    "?s :text $text .",
    "?s :node $node ; :text $text .",
    "$node :node ?s .",
    "",
]
_CONDITIONS = [
    "FILTER(!BOUND(?time) || ?time < $time)",
    "FILTER(!BOUND(?number) || ?number != $number)",
    "FILTER(?number >= $number)",
    "FILTER(?s IN ($node, $node, $node))",
    "FILTER(?s != ?node)",
    "FILTER(BOUND(?s))",
    "FILTER NOT EXISTS { ?s :node $node }",
    "VALUES ?s { $node $node UNDEF }",
    "MINUS { ?s :text $text }",
]
_NEW_NUMBERS = ["$number", "$number / 2", "?number + 1", "COALESCE(?number, 0) + $number", "STRLEN(STR(?s))"]
_PATHS = [":node+", "(:node|^:node)+", ":node/:node*", "^:node+"]
_LATEST_READINGS = [
    "?s :node ?node ; :time ?time FILTER NOT EXISTS { ?o :node ?node ; :time ?t FILTER(?t > ?time) }",
    "?s :node ?node ; :time ?time OPTIONAL { ?o :node ?node ; :time ?t FILTER(?t > ?time) } FILTER(!BOUND(?o))",
    "{ SELECT ?node (MAX(?t) AS ?time) { ?o :node ?node ; :time ?t } GROUP BY ?node } ?s :node ?node ; :time ?time .",
]
_AGGREGATES = ["COUNT(*)", "COUNT(DISTINCT ?number)", "SUM(COALESCE(?number, 0))", "MIN(COALESCE(?s, :a))"]


def fill(shape: str, random: Random) -> str:
    """Replace each gap in a shape with a random term."""
    return re.sub(r"\$(\w+)", lambda gap: random.choice(_TERMS_BY_KIND[gap[1]]), shape)


def draw_dataset(random: Random) -> str:
    """Draw quads in the syntax of INSERT DATA."""
    return f"{fill(_draw_quads(random, 60), random)} {GRAPH_MARKERS}"


def draw_update_shape(random: Random) -> str:
    """Draw the shape of an update with up to four operations. Some repeat, like the elements of a message."""
    forms = random.choices(
        [_draw_modification, _draw_data_operation, _draw_transfer], [12, 3, 1], k=random.randint(1, 2)
    )
    return " ;\n".join([draw(random) for draw in forms] * random.choice([1, 1, 2]))


def draw_select_shape(random: Random) -> str:
    """Draw the shape of a SELECT query."""
    path = random.choice(_PATHS)
    start = random.choice([*_SUBJECT_CHOICES, *_LATEST_READINGS, f"$node {path} ?s .", f"?s {path} $node ."])
    where = _draw_where(random, start, random.choice(["", "", "$graph", "?graph"]), [])
    body = f"{random.choice(['', '', '', 'FROM $graph FROM NAMED :g', 'FROM :g FROM :h'])} {{ {where} }}"
    if random.random() < 0.3:
        key = random.choice(["?s", "?node", "?text"])
        return f"SELECT {key} ({random.choice(_AGGREGATES)} AS ?total) {body} GROUP BY {key}"
    return f"SELECT {random.choice(['?s ?node ?number ?time ?text ?new ?graph', 'DISTINCT ?s ?number'])} {body}"


def _draw_quads(random: Random, count: int) -> str:
    kinds = random.choices(_PROPERTIES, k=count)
    return " ".join(
        _put_in_graph(random.choice(["", "$graph", "$graph"]), f"$node :{kind} ${kind} .") for kind in kinds
    )


def _draw_data_operation(random: Random) -> str:
    return f"{random.choice(['INSERT', 'DELETE'])} DATA {{ {_draw_quads(random, 3)} }}"


def _draw_transfer(random: Random) -> str:
    source = random.choice(["$graph", "DEFAULT", "SILENT :missing"])
    operation = f"{random.choice(['ADD', 'COPY', 'MOVE'])} {source} TO {random.choice(['$graph', 'DEFAULT'])}"
    return f"{operation} ; INSERT DATA {{ {GRAPH_MARKERS} }}"


def _draw_modification(random: Random) -> str:
    graph = random.choice(["", "", ":g", ":h", "$graph", "?graph"])
    patterns: list[str] = []
    where = _draw_where(random, random.choice(_SUBJECT_CHOICES), graph, patterns)
    kind = random.choice(_PROPERTIES)
    new_triple = f"{random.choice(['?s', '?s', '?node', '$node'])} :{kind} {random.choice('?$')}{kind} ."
    delete = _put_in_graph(graph, " ".join(random.choices(patterns, k=2)))
    insert = _put_in_graph(graph, f"{new_triple} ?s :number ?new .")
    return (
        f"{random.choice(['', '', '', 'WITH $graph'])} DELETE {{ {delete} }} INSERT {{ {insert} }} WHERE {{ {where} }}"
    )


def _draw_where(random: Random, start: str, graph: str, patterns: list[str]) -> str:
    """Draw a WHERE clause whose parts before and after the patterns are inside or outside of GRAPH."""
    ending = [f"BIND({random.choice(_NEW_NUMBERS)} AS ?new)", *random.choices(_CONDITIONS, k=2)]
    parts = [start, _draw_group(random, patterns), *random.sample(ending, random.randint(0, 2))]
    first = random.randint(0, 1)
    end = random.randint(2, len(parts))
    return " ".join([*parts[:first], _put_in_graph(graph, " ".join(parts[first:end])), *parts[end:]])


def _draw_group(random: Random, patterns: list[str], depth: int = 0) -> str:
    """Draw the contents of a group, and append its triple patterns to `patterns`."""
    parts = []
    for _ in range(random.choice([1, 1, 2])):
        chance = random.random()
        if chance < 0.3 + 0.4 * depth:
            kind = random.choice(_PROPERTIES)
            patterns.append(
                f"{random.choice(['?s'] * 4 + ['?node', '$node'])} :{kind} {random.choice('?????$')}{kind} ."
            )
            parts.append(patterns[-1])
        elif chance < 0.9:
            condition = random.choice(_CONDITIONS) if random.random() < 0.3 else ""
            parts.append(f"OPTIONAL {{ {_draw_group(random, patterns, depth + 1)} {condition} }}")
        else:
            parts.append(_put_in_graph("$graph", _draw_group(random, patterns, depth + 1)))
    return " ".join(parts)


def _put_in_graph(graph: str, text: str) -> str:
    return f"GRAPH {graph} {{ {text} }}" if graph else text
