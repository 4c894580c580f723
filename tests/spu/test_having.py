"""HAVING without grouping is a filter on every path, and an EXISTS in HAVING does not see the columns."""

from __future__ import annotations

from random import Random

import pytest
from support.counting_core import CountingCore
from support.grammar import expand_rule
from support.stores import PROLOGUE, ask, create_small_query_evaluator, embedded

from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.sort_columns import SortColumnRewriter
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.explanation import explain_query

DATA = ":a :v 1 . :b :v 5 GRAPH :g { :a :v 3 . :b :v 7 } GRAPH :h { :a :v 1 }"


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("SELECT (?v * 2 AS ?d) { ?s :v ?v } HAVING(?d > 4)", [["10"]]),
        ("SELECT ?v { :b :v ?v } HAVING(?v > 2)", [["5"]]),
        ("SELECT ?v { ?s :v ?v } HAVING(?v > 0) ORDER BY DESC(?v) LIMIT 1", [["5"]]),
        ("SELECT ?v { { SELECT * { [] :v ?v } HAVING(?v < 2) } }", [["1"]]),
        ("SELECT * { :a :v ?v . :b :v ?u } HAVING(?v < ?u)", [["1", "5"]]),
        ("SELECT ?v { GRAPH ?g { SELECT ?v { :a :v ?v } HAVING(?v > 0) } FILTER(?g = :g) }", [["3"]]),
    ],
)
def test_having_without_grouping_has_the_same_rows_in_queries_and_subscriptions(text, rows):
    core = CountingCore()
    spuid = core.subscribe(text).spuid
    core.update(f"INSERT DATA {{ {DATA} }}")
    query = Query(PROLOGUE + text)
    results = core.store.evaluate(query)
    small_results = create_small_query_evaluator(core.store).try_evaluate(query) or results
    for actual in (results.rows, small_results.rows, core.rows[spuid].elements()):
        assert [[term.value for term in row] for row in actual] == rows


def test_having_without_grouping_equals_a_filter_in_generated_queries():
    for rng in map(Random, range(40)):
        store = embedded()
        store.apply_update(
            Update(f"{PROLOGUE} INSERT DATA {{ {' '.join(expand_rule(rng, 'QUAD') for _ in range(30))} }}")
        )
        pattern, test = expand_rule(rng, "TRIPLE"), expand_rule(rng, "WATCH")
        columns, outer = rng.choice(["*", "DISTINCT ?s ?v"]), rng.choice(["", "GRAPH ?g", "GRAPH :g"])
        having, filtered = f"{{ {pattern} }} HAVING({test})", f"{{ {pattern} FILTER({test}) }}"
        rows = [ask(store, f"SELECT ?g ?s ?v {{ {outer} {{ SELECT {columns} {w} }} }}") for w in (having, filtered)]
        assert rows[0] == rows[1], (outer, columns, having)


def test_having_without_grouping_keeps_a_sort_key_that_is_no_column():
    store = embedded()
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {DATA} }}"))
    rewrite = SortColumnRewriter().rewrite
    having, filtered = (
        store.evaluate(rewrite(Query(f"{PROLOGUE} SELECT ?s {where} ORDER BY DESC(?v)"))).rows
        for where in ("{ ?s :v ?v } HAVING(?v > 0)", "{ ?s :v ?v FILTER(?v > 0) }")
    )
    assert having == filtered


@pytest.mark.parametrize("grouping", ["(COUNT(*) AS ?n) { ?s :v ?v } GROUP BY ?s", "(?v AS ?n) { ?s :v ?v }"])
@pytest.mark.parametrize(
    ("pattern", "row_count", "warning_count"),
    [("?s :v ?limit FILTER(?n >= ?limit)", 0, 1), ("?s :v ?n", 2, 0), ("?s :v ?n FILTER(?n > 1)", 1, 0)],
)
def test_name_of_a_column_is_a_variable_of_its_own_in_the_exists_of_having(grouping, pattern, row_count, warning_count):
    core = CountingCore()
    text = f"SELECT ?s {grouping} HAVING(true && EXISTS {{ {pattern} }})"
    spuid = core.subscribe(text).spuid
    core.update(f"INSERT DATA {{ {DATA} }}")
    query = Query(PROLOGUE + text)
    assert len(core.store.evaluate(query).rows) == core.rows[spuid].total() == row_count
    kinds = [warning.kind for warning in explain_query(query, analyze_query).warnings]
    assert kinds.count("unbound_column") == warning_count
