"""A transitive path from a constant or a small pattern is searched once, and the results stay the same."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from model.reachability import FORMS, PATHS, ROOTS, Network, Question, shorten, write_triples
from pyoxigraph import NamedNode, RdfFormat, Store
from support.join_plans import create_supply, invent, measure, translate, translate_without_plan
from support.stores import EX, embedded

from triplewire.broker.model import Query, Update
from triplewire.broker.sparql import tree
from triplewire.broker.sparql.expressions.evaluation import run_translated_query
from triplewire.broker.sparql.joins.exists import has_transitive_path
from triplewire.broker.sparql.parser import parse_query

PREFIX = f"PREFIX : <{EX}> "


def draw_network(rng):
    model = Network(rng)
    for _ in range(30):
        model.draw_update()
    return model


def evaluate(store, text, **options):
    return Counter(map(tuple, run_translated_query(store, text, options)))


@pytest.mark.parametrize("seed", range(4))
def test_queries_agree_with_a_search(seed):
    rng = Random(seed)
    for _ in range(25):
        model, question, store = draw_network(rng), Question.draw(rng), Store()
        store.load(PREFIX + write_triples(model.triples), RdfFormat.TURTLE)
        for figures in (None, invent(rng), measure(create_supply(store))):
            rows = evaluate(store, translate(PREFIX + question.text, figures))
            assert shorten(rows) == question.answer(model), question.text


def test_updates_agree_with_a_search():
    rng = Random(0)
    for roots in ROOTS:
        model, store = draw_network(rng), embedded()
        question = Question(next(iter(FORMS)), roots, rng.choice(list(PATHS)))
        where = question.text.removeprefix("SELECT ?c")
        store.apply_update(Update(f"{PREFIX} INSERT DATA {{ {write_triples(model.triples)} }}"))
        store.apply_update(Update(f"{PREFIX} INSERT {{ ?c :cutOff true }} WHERE {where}"))
        rows = store.evaluate(Query(f"{PREFIX} SELECT ?c {{ ?c :cutOff true }}")).bag()
        assert shorten(rows).keys() == question.answer(model).keys()


# In many of these, the EXISTS depends on its row in a way that a join would not keep.
OUTER = [
    "SELECT * { ?c :at ?n FILTER(%) }",
    "SELECT * { ?c :is ?kind OPTIONAL { ?c :at ?n } FILTER(%) }",
    "SELECT * { { ?c :at ?n } UNION { ?c :is ?kind } FILTER(% || ?kind = :Source) }",
    "SELECT * { ?s :is ?kind OPTIONAL { ?c :at ?n FILTER(%) } }",
    "SELECT * { ?c :at ?n ; :is ?kind { ?s :at ?n FILTER(%) } UNION { ?s :team ?team FILTER(!%) } }",
    "SELECT * { ?c :at ?n BIND(% AS ?on) ?s :at ?n FILTER(?on = %) }",
    "SELECT * { ?c :at ?m BIND(IF(?m = :n1, ?nothing, ?m) AS ?n) FILTER(%) }",
    "SELECT * { ?c :at ?n MINUS { ?c :at ?s FILTER(%) } }",
    "SELECT * { ?c :at ?n FILTER EXISTS { ?s :at ?n FILTER(%) } }",
    "SELECT * { VALUES ?n { :n0 :n1 :absent 1 UNDEF } FILTER(%) }",
    "SELECT * { VALUES ?n { :n0 :n1 :n1 :absent 1 } FILTER(%) }",
    "SELECT * { GRAPH ?g { ?c :at ?n FILTER(%) } }",
    "SELECT * { GRAPH :g { ?c :at ?n BIND(% AS ?on) } }",
    "SELECT * { GRAPH ?g { ?c :at ?n } FILTER(%) }",
    "SELECT * { GRAPH ?g { SELECT ?c (% AS ?on) { ?c :at ?n } } }",
    "SELECT * { { SELECT ?n (COUNT(*) AS ?count) { ?c :at ?n } GROUP BY ?n } FILTER(%) }",
    "SELECT ?c (?m AS ?n) (% AS ?on) { ?c :at ?m }",
    "SELECT ?c (% AS ?on) (!?on AS ?off) { ?c :at ?n FILTER(?c != :t0) } ORDER BY (%)",
    "SELECT ?c (% AS ?on) { ?c :at ?m } VALUES ?n { :n1 :n2 }",
    "SELECT ?on (COUNT(DISTINCT *) AS ?count) { ?c :at ?n } GROUP BY (% AS ?on)",
    "SELECT ?n (% AS ?on) (SUM(IF(%, 1, 0)) AS ?count) { ?c :at ?n } GROUP BY ?n",
]
INNER = [
    ":n0 :link* ?n",
    ":absent :link* ?n",
    "?n :link+ :n1",
    ":n0 :link+ :n1",
    ":n0 (:link+|:tie) ?n",
    "?s :is :Source ; :at/:link* ?n",
    "[] :is :Source ; :at [ :link+ ?n ]",
    "?s :at/:link+ ?n FILTER(?s != ?c)",
    "?s :at/:link+ ?n FILTER(?s != :t0)",
    ":n0 :link+ ?x OPTIONAL { ?x :tie ?n }",
    ":n0 :link+ ?n OPTIONAL { ?x :tie ?n } FILTER(!BOUND(?x))",
    ":n0 :link+ ?n MINUS { ?x :tie ?n }",
    ":n0 :link+ ?n FILTER NOT EXISTS { ?c :team :team1 }",
    "{ :n0 :link+ ?n } UNION { ?c :is :Source }",
    "{ :n0 :link+ ?n } UNION { :n1 :tie* ?n }",
    "GRAPH ?g { :n0 :link+ ?n }",
    "GRAPH ?h { :n0 :link* ?n }",
]


@pytest.mark.slow
@pytest.mark.parametrize("outer", OUTER)
def test_joined_exists_keeps_the_results(outer):
    rng, store = Random(outer), Store()
    graphs = [NamedNode(f"{EX}g"), NamedNode(f"{EX}h")]
    for graph in (None, *graphs):
        store.load(PREFIX + write_triples(draw_network(rng).triples), RdfFormat.TURTLE, to_graph=graph)
    for inner in INNER:
        text = PREFIX + outer.replace("%", f"{rng.choice(['', 'NOT'])} EXISTS {{ {inner} }}")
        for merges in (False, True):
            options = {"default_graph": graphs, "named_graphs": graphs} if merges else {}
            expected = evaluate(store, translate_without_plan(text, merges_graphs=merges), **options)
            for figures in (None, invent(rng)):
                assert evaluate(store, translate(text, figures, merges_graphs=merges), **options) == expected, text


def find_repeated_searches(text):
    """Return the parts of a translation that search a path for each row."""
    nodes = tree.walk(parse_query(text).syntax_tree)
    return [node for node in nodes if isinstance(node, tree.Exists | tree.Lateral) and has_transitive_path(node)]


def measure_site(links):
    customers = " ".join(f":c{number} :is :Customer ; :at :n{number} ." for number in range(400))
    store = Store()
    store.load(f"{PREFIX} {customers} {' '.join(links)} :s :is :Source ; :at :n0 .", RdfFormat.TURTLE)
    return measure(create_supply(store))


@pytest.fixture(scope="module")
def ring_figures():
    return measure_site(f":n{node} :link :n{(node + 1) % 400}, :n{(node - 1) % 400} ." for node in range(400))


@pytest.mark.parametrize("form", FORMS)
def test_path_in_a_network_is_not_searched_for_each_row(ring_figures, form):
    for pattern in (":n0 :link* ?n", ":n0 :link+ ?n", "?n :link+ :n0"):
        for figures in (None, ring_figures):
            assert not find_repeated_searches(translate(PREFIX + form.replace("%", pattern), figures)), pattern
    text = translate(PREFIX + form.replace("%", "?s :is :Source ; :at/:link* ?n"), ring_figures)
    assert all(isinstance(node, tree.Lateral) for node in find_repeated_searches(text))
    assert text.index("Source") < text.index("link")


def test_single_row_is_searched_upward_and_does_not_read_a_whole_hierarchy():
    figures = measure_site(f":n{node} :link :n{node // 8} ." for node in range(1, 400))
    for test in ("FILTER EXISTS { ?n :link+ :n0 }", ". ?n :link+ :n0"):
        assert find_repeated_searches(translate(f"{PREFIX} SELECT * {{ :c99 :at ?n {test} }}", figures))
