"""Plans together with the workarounds: the same solutions as without a plan, from a few of the store's quads."""

import random
import re
from collections import Counter

import pytest
from pyoxigraph import DefaultGraph, Literal, NamedNode, Store
from support.join_plans import create_supply, invent, translate, translate_without_plan

from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.store.figure_supply import FigureReader
from triplewire.broker.update.operations import UpdateOperationParser
from triplewire.broker.update.plan import UpdateDeltaBuilder, WhereClauseSolvers

G, H = NamedNode("urn:g"), NamedNode("urn:h")
# The whole dataset, a merged default graph, and what a client with restricted rights may read.
DATASETS = [{}, {}, {"default_graph": [G, H]}, {"default_graph": [DefaultGraph()], "named_graphs": [G]}]
# A capital letter is replaced by one of its choices, and `#` by a new number.
GRAMMAR = {
    "N": [":a", ":b", ":c"],
    "C": ["N", "N", "1", "'x'"],
    "V": ["?s", "?s", "?t", "?u", "?v"],
    "S": ["?s", "?s", "?s", "?s", "?t", "?t", "?u", "N"],
    "P": [*[":p", ":q", "a"] * 8, "?p", *["R"] * 6],
    "R": [":p*", ":p+", ":p?", ":p/:q", ":p*/:q", ":p*/:q*", "^:q", "(:p|:q)", "(:p|:q*)"],
    "O": [*["?t", "?u", "?v", "C"] * 3, "[]", ":absent"],
    "T": ["S P O .", "S P O .", "S P O ; P O .", "S P O . S P O ."],
    "G": [":g", ":g", ":h", "?g", "?g", ":absent"],
    "F": ["!BOUND(V)", "BOUND(V)", "V != V", "V = C", "C = V && V != C", "V IN (C, C, C)", "sameTerm(V, C)"],
    "K": ["STR(V) > STR(N)", "STR(V) <= STR(V)", "STR(V) >= STR(?w)", "CONTAINS(STR(V), 'u')"],
    "D": ["VALUES V { C C C }", "VALUES (?s ?v) { (N C) (N UNDEF) }", "VALUES (?s ?w) { (N 1) (N 1) }"],
    "I": [*["T"] * 6, *["T E"] * 3, "E", "E T", "T E E"],
    "E": [
        *["T", "OPTIONAL { I }", "OPTIONAL { I }", "GRAPH G { I }", "FILTER(F)"] * 3,
        *["D", "D", "{ I }", "{ I } UNION { I }", "MINUS { I }", "?s :p ?t FILTER NOT EXISTS { ?s P ?x ; P ?t }"],
        *["BIND(COALESCE(V, 0) AS ?b#)", "BIND(C AS ?w)", "{ SELECT ?s ?t { I } LIMIT 100000 }"],
        *["FILTER NOT EXISTS { T }", "FILTER EXISTS { T }", "BIND(EXISTS { T } AS ?b#)"],
        *["{ SELECT DISTINCT * { I } }", "{ SELECT ?s (COUNT(DISTINCT *) AS ?b#) { I } GROUP BY ?s }"],
        *[
            "{ SELECT ?s ?v { I } VALUES ?s { N N } }",
            "OPTIONAL { ?s P ?y . S P O } FILTER(!BOUND(?y))",
            "FILTER(?g = :g)",
        ],
    ],
    "A": [
        "BIND(IRI(STR(N)) AS ?s)",
        "BIND(1/0 AS ?s)",
        "?t :p ?u BIND(?u AS ?s)",
        "?s P C .",
        "?s :p C ; :q C .",
        "D",
        "T",
        "T",
    ],
    "W": ["A E", "A E E", "A E E E", "GRAPH G { A E } E", "GRAPH G { A E E }", "E E"],
    "Q": ["{ W }", "{ W }", "{ A FILTER EXISTS { I E } }", "{ W } D"],
}


def expand_names(text):
    return re.sub(r"(?<!urn):(\w+)", r"<urn:\1>", text)


def generate(rng, text):
    text = re.sub(r"\b[A-Z]\b", lambda match: generate(rng, rng.choice(GRAMMAR[match[0]])), text)
    return expand_names(text)


def evaluate(store, query, dataset):
    try:
        rows = run_translated_query(store, query, dataset)
    except SyntaxError:
        return None
    return Counter(map(tuple, rows))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_plans_do_not_change_the_solutions(seed):
    compare_plans(seed, "Q")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_plans_with_conditions_and_later_patterns_do_not_change_the_solutions(seed):
    compare_plans(seed, "{ A E T FILTER(K) }")


def compare_plans(seed, form):
    rng, store, compared_count = random.Random(seed), Store(), 0
    triples = "N :p C . N :q C . N a N . " * 5
    store.update(generate(rng, f"INSERT DATA {{ {triples} GRAPH :g {{ {triples} }} GRAPH :h {{ {triples} }} }}"))
    for _ in range(100):
        where = generate(rng, form)
        for number in range(where.count("#")):
            where = where.replace("#", str(number), 1)
        if len(where) > 450:
            continue
        query = f"SELECT ?s ?t ?u ?v ?w ?p ?g ?b0 ?b1 {where}"
        dataset = rng.choice(DATASETS)
        merges_graphs = len(dataset.get("default_graph", ())) > 1
        expected = evaluate(store, translate_without_plan(query, merges_graphs=merges_graphs), dataset)
        for find_figures in (None, invent(rng), invent(rng)):
            assert evaluate(store, translate(query, find_figures, merges_graphs=merges_graphs), dataset) == expected, (
                where
            )
        compared_count += bool(expected)
    assert compared_count > 5


@pytest.fixture(scope="module")
def sensors():
    store = Store()
    triples = " ".join(f":s{n} a :Sensor ; :kind 'meter' ; :id 'S{n}' ; :v {n} ; :t 0 ." for n in range(50))
    store.update(expand_names(f"INSERT DATA {{ {triples} GRAPH :g {{ {triples} }} }}"))
    return store


@pytest.mark.quick_cases(9)
@pytest.mark.parametrize("graph", ["%s", "GRAPH :g { %s }", "GRAPH ?g { %s }"])
@pytest.mark.parametrize(
    "where",
    [
        "?s :id 'S7' OPTIONAL { ?s :v ?v ; :t ?t FILTER(:read(?v)) }",
        "?s :id 'S7' OPTIONAL { GRAPH :g { ?s :v ?v ; :t ?t } FILTER(:read(?v)) }",
        "?s :id 'S7' GRAPH :g { ?s a :Sensor OPTIONAL { ?s :v ?v ; :t ?t FILTER(:read(?v)) } }",
        "BIND(IRI('urn:s7') AS ?s) ?s :v ?v FILTER(:read(?v))",
        "BIND(IRI('urn:s7') AS ?s) OPTIONAL { ?s :v ?v FILTER(:read(?v)) }",
        "?s :v ?v OPTIONAL { ?s :t ?t } FILTER(:read(?v)) VALUES (?s ?w) { (:s7 1) }",
        "?s :v ?v ; :id ?id FILTER(:read(?v)) FILTER(?id = 'S7')",
        "?s :v ?v ; :id ?id FILTER(:read(?v)) FILTER(?id IN ('S7', 'S7', 'none'))",
        "?s a :Sensor ; :kind 'meter' ; :id 'S7' ; :v ?v FILTER(:read(?s))",
    ],
)
def test_update_of_one_sensor_reads_no_other(sensors, graph, where):
    """Oxigraph moves the filter to the first pattern that binds its variable, so the function sees any scan."""
    terms = set()

    def solve(sparql, options):
        functions = {NamedNode("urn:read"): lambda term: terms.add(term) or Literal(True)}
        return run_translated_query(sensors, sparql, {**options, "custom_functions": functions})

    operations = UpdateOperationParser({"": "urn:"}, "urn:").parse(f"DELETE {{ ?s :v ?v }} WHERE {{ {graph % where} }}")
    figures = FigureReader(create_supply(sensors))
    delta = UpdateDeltaBuilder(
        sensors, "", operations, "urn:", solvers=WhereClauseSolvers(solve, solve), read_figures=figures.read
    ).compute_delta()
    assert [quad.object for quad in delta.deleted] == [Literal(7)]
    assert len(terms) == 1
