"""Generated code contains no text of a query, and works for joins beyond Python's limits on nesting."""

from __future__ import annotations

import re

import pytest
from support.counting_core import CountingCore

from triplewire.spu.dataflow import codegen

MARKER = "hostile"
LITERAL = f'''"""'); {MARKER}(); ('\\" \\\\ {{run}} %s #\n {MARKER}"""'''
IRI = f"<urn:{MARKER}');{MARKER}();('>"
TERMS = {
    "LITERAL": LITERAL,
    "OTHER": f"'{MARKER}'@{MARKER}, '{MARKER}'^^{IRI}",
    "IRI": IRI,
    "?s": f"?{MARKER}_s",
    "?o": f"?__import__{MARKER}",
}


def make_hostile(text):
    return re.sub(r"LITERAL|OTHER|IRI|\?[so]\b", lambda match: TERMS[match[0]], text)


@pytest.mark.parametrize(
    "text",
    [
        "SELECT * { ?s IRI ?o, LITERAL, OTHER }",
        "SELECT * { GRAPH IRI { ?s IRI ?o } }",
        "SELECT * FROM IRI { ?s (IRI|!IRI)+ ?o }",
        "SELECT * { ?s IRI ?o FILTER(?o IN (LITERAL, OTHER) || CONTAINS(STR(?o), LITERAL)) }",
        "SELECT ?s (CONCAT(LITERAL, STR(?o)) AS ?run) (IF(?o = LITERAL, IRI, ?o) AS ?out) { ?s IRI ?o }",
        "SELECT * { VALUES ?o { LITERAL IRI } ?s IRI ?o OPTIONAL { ?o IRI ?weight } MINUS { ?s :p LITERAL } }",
        "SELECT ?o (COUNT(?s) AS ?spend) { ?s IRI ?o } GROUP BY ?o HAVING(?o = LITERAL)",
        "SELECT ?s { ?s IRI ?o, LITERAL } ORDER BY ?s LIMIT 2",
        "CONSTRUCT { ?s IRI LITERAL } { ?s IRI ?o FILTER EXISTS { ?s IRI _:hostile } }",
        "DESCRIBE IRI",
    ],
)
def test_text_of_a_query_never_reaches_generated_code(monkeypatch, text):
    sources = []

    def record_and_compile(source):
        sources.append(source)
        return compile(source, "<join>", "exec")

    monkeypatch.setattr(codegen, "_compile_code", record_and_compile)
    core, data = CountingCore(), make_hostile("IRI IRI IRI, LITERAL, OTHER . GRAPH IRI { IRI IRI LITERAL }")
    core.subscribe(make_hostile(text))
    core.subscribe(make_hostile(text).replace(LITERAL, f"'another {MARKER}'"))
    for verb in ("INSERT", "DELETE"):
        assert core.update(f"{verb} DATA {{ {data} }}")
        core.assert_results_are_current()
    assert sources
    assert not [source for source in sources if re.search(f"{MARKER}|['\"#]", source)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pattern_count", "optional_count", "is_chain"),
    [(64, 0, False), (64, 0, True), (1, 30, False), (18, 30, True), (40, 30, False)],
)
def test_join_of_many_patterns_and_optionals_gets_the_right_changes(pattern_count, optional_count, is_chain):
    """Beyond 64 joins, the planner may leave the query to full evaluation."""
    links = [(number * is_chain, f":p{number}", number + 1) for number in range(pattern_count)]
    patterns = [f"?n{start} {predicate} ?n{end} ." for start, predicate, end in links]
    patterns += [f"OPTIONAL {{ ?n0 :q{number} ?x{number} }}" for number in range(optional_count)]
    triples = [f":n{start} {predicate} :n{end}" for start, predicate, end in links]
    optional_triples = [f":n0 :q{number} {number}" for number in range(optional_count)]
    core = CountingCore(triples[1:], joins=1000)
    core.subscribe(f"SELECT * {{ {' '.join(patterns)} }}")
    for verb, changed, counts in [
        ("INSERT", triples[:1], (1, 0)),
        ("INSERT", optional_triples[::3], (1, 1)),
        ("DELETE", optional_triples[:1], (1, 1)),
        ("DELETE", triples[-1:], (0, 1)),
        ("INSERT", triples[-1:] + optional_triples[-2:], (1, 0)),
    ]:
        if changed:
            assert core.count_changes(f"{verb} DATA {{ {' . '.join(changed)} }}") == counts
            assert core.store.evaluations == 0 or len(patterns) > 64
            core.assert_results_are_current()
