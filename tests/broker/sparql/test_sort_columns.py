"""A subscription with sort columns, sorted by its keys, equals the answer of the original query."""

from __future__ import annotations

from contextlib import closing
from random import Random

import pytest
from support.background_evaluation import RandomlyDeferringCore

from triplewire.broker.config import Config, StoreConfig
from triplewire.broker.model import Query, Update
from triplewire.broker.sparql.sort_columns import SortColumnRewriter
from triplewire.broker.sparql.sort_keys import encode_sort_key, find_sort_columns
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.dataflow.planner.queries import plan_query

PREFIX = "PREFIX : <urn:> "
WHERE = "{ ?s :label ?l OPTIONAL { ?s :rank ?r } }"
SEVERAL_HIDDEN_KEYS = f"SELECT DISTINCT ?l {WHERE} ORDER BY DESC(?r) ?s ?l"
# Rows that tie are equal, so each query has only one answer.
QUERIES = [
    f"SELECT ?s ?l {WHERE} ORDER BY ?l ?s",
    f"select*{WHERE}order by desc($r)$l$s",
    f"SELECT ?l {WHERE} ORDER BY ?r DESC(?s) ?l",
    f"SELECT ?s # comment\n WHERE {WHERE} # another\n ORDER BY LCASE(?l) # a third\n (6 / ?r) ?s",
    f"SELECT ?s (?r * 2 AS ?d) {WHERE} ORDER BY DESC(ABS(?d)) ?d ?s ?nowhere",
    f"SELECT ?s {WHERE} ORDER BY (EXISTS {{ ?s :rank 2 }}) ?s",
    f"SELECT DISTINCT ?l {WHERE} ORDER BY STRLEN(?l) DESC(?l)",
    f"SELECT DISTINCT ?s ?l {WHERE} ORDER BY ?l ?s",
    f"SELECT DISTINCT ?l {WHERE} ORDER BY ?r ?l",
    f"SELECT DISTINCT ?l FROM :g {WHERE} ORDER BY STRLEN(?l) DESC(?r) ?l",
    f"SELECT DISTINCT (UCASE(?l) AS ?u) {WHERE} ORDER BY DESC(?s) ?u",
    SEVERAL_HIDDEN_KEYS,
    f"SELECT ?l {WHERE} GROUP BY ?l ORDER BY DESC(COUNT(*)) ?r ?l",
    f"SELECT ?l (COUNT(?r) AS ?n) {WHERE} GROUP BY ?l HAVING (COUNT(*) > 1) ORDER BY (-?n) ?n ?l",
    f"SELECT (COUNT(*) AS ?n) {WHERE} GROUP BY (STRLEN(?l) AS ?size) ORDER BY ?size",
    f"SELECT DISTINCT (COUNT(*) AS ?n) {WHERE} GROUP BY ?l ORDER BY DESC(?l)",
    f"SELECT ?l {{ {{ SELECT * {WHERE} ORDER BY ?s ?l ?r LIMIT 6 }} }} ORDER BY ?r ?l",
]
SLICED_QUERIES = [
    *QUERIES,
    *(f"{query} LIMIT 3 OFFSET 1" for query in QUERIES),
    f"SELECT ?l {WHERE} ORDER BY ?r ?l VALUES ?s {{ :s1 :s2 }} # comment",
    f"SELECT DISTINCT ?l {WHERE} ORDER BY ?r ?l OFFSET 1 VALUES ?s {{ :s1 :s2 }} # comment",
]


def rewrite(text):
    return SortColumnRewriter().rewrite(Query(PREFIX + text))


def draw_update(rng):
    subject = f":s{rng.randrange(5)}"
    predicate, values = rng.choice([(":label", ["'a'", "'A'", "'b'", "'ab'", "'Cab'"]), (":rank", [-2, 0, 2, 9.5, 10])])
    old, new = f"{subject} {predicate} ?o", f"{subject} {predicate} {rng.choice(values)}"
    delete, insert = f"DELETE WHERE {{ {old} GRAPH :g {{ {old} }} }}", f"INSERT DATA {{ {new} GRAPH :g {{ {new} }} }}"
    return Update(PREFIX + rng.choice([delete, insert, insert, f"{delete}; {insert}"]))


@pytest.mark.slow
@pytest.mark.parametrize("text", SLICED_QUERIES)
def test_rows_sorted_by_their_keys_equal_the_answer_after_each_update(text):
    rng, query = Random(text), rewrite(text)
    with closing(RandomlyDeferringCore(0, forks=False)) as broker:
        broker.timeout_probability = 0
        for _ in range(8):
            broker.take(draw_update(rng))
        broker.subscribe(query)
        for _ in range(25):
            broker.take(draw_update(rng))
            broker.check()
            (results,) = broker.results_by_spuid.values()
            answer = broker.store.evaluate(Query(PREFIX + text))
            variables = broker.store.evaluate(query).vars
            columns = find_sort_columns(variables)
            rows = sorted(results.rows.elements(), key=lambda row, columns=columns: encode_sort_key(row, columns))
            assert variables[: -len(columns)] == answer.vars
            assert tuple(row[: -len(columns)] for row in rows) == answer.rows


@pytest.mark.parametrize("text", SLICED_QUERIES)
def test_rewritten_queries_have_an_incremental_plan(text):
    assert plan_query(analyze_query(rewrite(text))).plan


@pytest.mark.parametrize(
    "text",
    [
        "SELECT ?order { ?order ?p 'ORDER BY' }",
        f"SELECT * {{ SELECT * {WHERE} ORDER BY ?l }}",
        f"CONSTRUCT {{ ?s :p ?l }} {WHERE} ORDER BY ?l",
        f"SELECT * {WHERE} ORDER BY RAND() ?l",
        "SELECT * {} ORDER BY ?l",
        "SELECT * { ORDER BY",
    ],
)
def test_queries_without_a_lasting_order_are_unchanged(text):
    assert rewrite(text) == Query(PREFIX + text)


def test_remote_store_is_not_sent_the_brokers_own_function():
    config = Config(store=StoreConfig(query_endpoint="http://localhost/q", update_endpoint="http://localhost/u"))
    query = Query(PREFIX + SEVERAL_HIDDEN_KEYS)
    assert SortColumnRewriter(lambda: config).rewrite(query) is query
