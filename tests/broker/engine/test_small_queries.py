"""Small queries get Oxigraph's answers from the rules, or are declined."""

import random
import re
from dataclasses import replace

import pytest
from support.stores import PROLOGUE, create_small_query_evaluator, embedded

from triplewire.broker.config import LimitsConfig
from triplewire.broker.model import Query, Update

G, H = "http://example.org/g", "http://example.org/h"
DATASETS = [
    *[{}] * 3,
    {"default_graphs": (G, H)},
    {"named_graphs": (H,)},
    *({"readable_graphs": frozenset(graphs)} for graphs in ([""], [G], ["", H], [])),
    {"readable_graphs": frozenset([G]), "default_graphs": (G, H)},
]
# A capital letter is replaced by one of its choices. The queries of one form differ in their terms.
TERMS = {"N": [":a", ":b", ":c"], "K": ["1", "02", "3", "2.5", "-1"], "G": [":g", ":h", ":none"], "L": ["1", "2", "50"]}
FORMS = {
    "A": ["N :p ?s .", "?s :p N .", "N :p+ ?s .", "N :p*/:p ?s .", "VALUES ?s { N N }", "?s :v K .", "N ?any ?s ."],
    "B": [
        "?s :v ?v .",
        "OPTIONAL { ?s :v ?v }",
        "?s :p [ :v ?v ] .",
        "{ ?s :v ?v } UNION { ?v :p ?s }",
        "GRAPH ?g { ?s :v ?v }",
    ],
    "C": [
        "",
        "FILTER(?v > K)",
        "FILTER NOT EXISTS { ?s :p N }",
        "MINUS { ?s :v K }",
        "?s :p/:p* N",
        "BIND(ABS(?v) / K AS ?w)",
        "FILTER(?s IN (N, N))",
    ],
    "W": ["{ A B C }", "{ A B C }", "{ GRAPH G { A B C } }", "FROM G { A B C }"],
    "Q": [
        *[
            "SELECT * W",
            "SELECT ?v ?none W",
            "SELECT DISTINCT ?v W LIMIT L",
            "SELECT * W LIMIT L",
            "SELECT ?v W OFFSET 1",
        ],
        *["SELECT ?s ?v W ORDER BY DESC(?v) ?s", "SELECT ?s W ORDER BY ?v ?s LIMIT L OFFSET 1"],
        *["SELECT ?s (COUNT(*) AS ?n) (SUM(?v) AS ?sum) W GROUP BY ?s", "SELECT (MAX(?v) AS ?max) W"],
        "SELECT ?s ?v { { SELECT ?s ?v { A B } ORDER BY ?v ?s LIMIT L } } ORDER BY DESC(?s) ?v",
    ],
}


def expand(rng, text, choices):
    return re.sub(rf"\b[{''.join(choices)}]\b", lambda match: expand(rng, rng.choice(choices[match[0]]), choices), text)


def create_store(data, **settings):
    store = embedded(**settings)
    store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {data} }}"))
    return store


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(16))
def test_answers_equal_those_of_oxigraph_for_any_rights_while_the_data_changes(seed):
    rng, nonempty_count = random.Random(seed), 0
    quads = "N :p N ; :v K . GRAPH :g { N :p N ; :v K } GRAPH :h { N :p N ; :v K } "
    store = create_store(expand(rng, quads * 6, TERMS), union_default_graph=seed % 4 == 3)
    evaluator = create_small_query_evaluator(store)
    for _ in range(40):
        form = expand(rng, "Q", FORMS)
        for dataset in rng.choices(DATASETS, k=2) * 3:
            store.apply_update(
                Update(PROLOGUE + expand(rng, f"DELETE DATA {{ {quads} }} ; INSERT DATA {{ {quads} }}", TERMS))
            )
            query = Query(PROLOGUE + expand(rng, form, TERMS), **dataset)
            if (results := evaluator.try_evaluate(query)) is not None:
                expected = store.evaluate(query)
                assert (results.vars, results.bag()) == (expected.vars, expected.bag()), query
                assert "ORDER" not in form or results.rows == expected.rows, query
                nonempty_count += bool(results.rows)
    assert nonempty_count > 20


@pytest.mark.parametrize(
    ("text", "is_answered"),
    [
        ("SELECT ?v { :b :v ?v } LIMIT 1", True),
        ("SELECT ?s ?w { :a :p+ ?s . ?s :v ?v FILTER(?v > 0) OPTIONAL { ?s :w ?w } }", True),
        ("SELECT ?s { :a :p ?s . ?s :v ?v } ORDER BY ?v ?s LIMIT 1", True),
        ("SELECT ?s { :a :p ?s . ?s :v ?v } ORDER BY ?v LIMIT 1", False),
        ("SELECT ?s { :a :p ?s } LIMIT 1", False),
        ("SELECT (SAMPLE(?s) AS ?any) { :a :p ?s }", False),
        ("SELECT * { { SELECT ?s { :a :p ?s } ORDER BY DESC(?s) } ?s :v ?v }", False),
        ("SELECT ?s { ?s :v ?v }", False),
        ("SELECT ?v { :b :v ?v FILTER(?v < NOW()) }", False),
        ("SELECT ?v { :none :v ?v FILTER(REGEX(?v, 'a')) }", False),
        ("SELECT ?v ?v { :b :v ?v }", True),
        ("SELECT ?v { :b :v ?v BIND(1 AS ?v) }", False),
        ("ASK { :b :v 1 }", False),
    ],
)
def test_only_selective_queries_with_one_possible_answer_are_answered(text, is_answered):
    evaluator = create_small_query_evaluator(create_store(":a :p :b, :c . :b :v 1 . :c :v 1"))
    assert (evaluator.try_evaluate(Query(PROLOGUE + text)) is not None) == is_answered


@pytest.mark.parametrize("subject", ["<urn:%>", "<urn:x-arq:UnionGraph>", "undeclared:a", f":{'a' * 200}", ":large"])
def test_compiled_query_leaves_refusals_to_the_general_path(subject):
    store = create_store(f":large :v '{'x' * 2000}'")
    evaluator = create_small_query_evaluator(store, LimitsConfig(query_chars=200, result_bytes=2000))
    assert evaluator.try_evaluate(Query(PROLOGUE + "SELECT ?v { :a :v ?v } LIMIT 5")) is not None
    assert evaluator.try_evaluate(Query(PROLOGUE + f"SELECT ?v {{ {subject} :v ?v }} LIMIT 5")) is None


def test_huge_join_is_declined_and_its_kind_is_tried_again_later():
    """Eight steps through forty people who all know each other would block the event loop for years."""
    store = create_store(" ".join(f":n{one} :knows :n{other} ." for one in range(40) for other in range(40)))
    evaluator = create_small_query_evaluator(store)
    steps = " ".join(f"?p{number} :knows ?p{number + 1} ." for number in range(8))
    huge, small = [
        Query(f"{PROLOGUE} SELECT DISTINCT * {{ {start} :knows ?p0 . {steps} ?p8 :mail ?m }}")
        for start in (":n0", ":a")
    ]
    assert evaluator.try_evaluate(huge) is None
    assert evaluator.try_evaluate(small) is None
    assert any(evaluator.try_evaluate(small) is not None for _ in range(100))


def test_ever_new_queries_stop_being_compiled_until_time_has_passed():
    now = 0
    evaluator = create_small_query_evaluator(create_store(""), clock=lambda: now)
    queries = (Query(f"{PROLOGUE} SELECT DISTINCT * {{ :a :p ?v{number} }}") for number in range(100_000))
    declined = next(query for query in queries if evaluator.try_evaluate(query) is None)
    now = 1000
    assert evaluator.try_evaluate(declined) is not None


def test_reloaded_prefixes_apply():
    store = create_store("<urn:a:s> <urn:p> 1 . <urn:b:s> <urn:p> 2", prefixes={"x": "urn:a:"})
    evaluator, query = create_small_query_evaluator(store), Query("SELECT DISTINCT ?v { x:s <urn:p> ?v }")
    assert evaluator.try_evaluate(query).rows[0][0].value == "1"
    store.set_sparql_config(replace(store.sparql_config, prefixes={"x": "urn:b:"}))
    assert evaluator.try_evaluate(query).rows[0][0].value == "2"
