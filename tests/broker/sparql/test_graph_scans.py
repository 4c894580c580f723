"""`GRAPH ?g` lists the named graphs where that saves reading the default graph, and gives the same results."""

import math
import random
from collections import Counter
from types import SimpleNamespace

import pytest
from pyoxigraph import Literal, NamedNode, Quad, Store
from support.join_plans import create_supply, invent, measure, translate_without_plan

from triplewire.broker.sparql import graph_scans
from triplewire.broker.sparql.expressions.evaluation import MARKED_TEXT_OPTION, run_translated_query
from triplewire.broker.sparql.joins.figures import Storage
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph

PREFIX = "PREFIX : <urn:> "
PATTERNS = [
    "GRAPH ?g { ?s ?p ?o }",
    "GRAPH ?g { ?s :p ?o }",
    "GRAPH ?g { [] :p 1 }",
    "GRAPH ?g { ?s ?p ?g }",
    "GRAPH ?g { ?s :p ?o FILTER(?o > 1 && !BOUND(?x)) }",
    "GRAPH ?g { ?s :p ?o ; :q ?x }",
    "GRAPH ?g { ?s :p ?o OPTIONAL { ?s :q ?x } }",
    "GRAPH ?g { OPTIONAL { ?s :q 1 } }",
    "GRAPH ?g { ?s :p ?o MINUS { ?s :q ?x } }",
    "GRAPH ?g { ?s :p ?o MINUS { ?y :q ?x } }",
    "GRAPH ?g { { ?s :p ?o } UNION { ?s :q ?x } }",
    "GRAPH ?g { SELECT ?o (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?o }",
    "GRAPH ?g { SELECT (COUNT(*) AS ?n) { ?s :q 1 } }",
    "GRAPH ?g { ?s :p 1 FILTER NOT EXISTS { ?y :q 2 } }",
    "GRAPH ?g { ?s :p 1 GRAPH ?h { ?y :q 2 } }",
    "{ ?s :q 1 } UNION { GRAPH ?g { ?s ?p ?o } }",
    "{ SELECT DISTINCT ?g { GRAPH ?g { ?s ?p ?o } } }",
    "VALUES ?o { 1 2 } GRAPH ?g { ?s ?p ?o }",
    "VALUES ?g { :g0 :absent UNDEF } GRAPH ?g { ?s :p ?o }",
    ":s1 :p ?o OPTIONAL { GRAPH ?g { ?s :q ?o } }",
    "FILTER EXISTS { GRAPH ?g { ?s :q 1 } }",
]


def fill(store, default_count, graph_count, rng):
    def draw_quad(subject_count, graph):
        subject = NamedNode(f"urn:s{rng.randrange(subject_count)}")
        return Quad(subject, NamedNode(f"urn:{rng.choice('pq')}"), Literal(rng.randrange(3)), graph)

    store.extend(draw_quad(default_count, None) for _ in range(default_count))
    for graph in (NamedNode(f"urn:g{number}") for number in range(graph_count)):
        store.add_graph(graph)
        store.extend(draw_quad(3, graph) for _ in range(rng.randrange(6)))
    return store


def translate(where, find_figures=None, *, is_on_disk):
    return translate_query_for_oxigraph(
        f"{PREFIX} SELECT * {{ {where} }}",
        Prologue.get_cached(),
        find_figures=find_figures,
        storage=Storage.DISK if is_on_disk else Storage.MEMORY,
    )


@pytest.mark.parametrize("graph_count", [0, 1, 4])
@pytest.mark.parametrize("is_on_disk", [False, True])
def test_results_equal_those_without_the_rewrite(tmp_path, graph_count, is_on_disk):
    rng = random.Random(graph_count)
    store = fill(Store(tmp_path) if is_on_disk else Store(), 2500, graph_count, rng)
    for where in PATTERNS:
        expected = Counter(map(tuple, store.query(translate_without_plan(f"{PREFIX} SELECT * {{ {where} }}"))))
        for find_figures in (measure(create_supply(store)), invent(rng)):
            translated = translate(where, find_figures, is_on_disk=is_on_disk)
            marked = translated.build_marked_text()
            rows = run_translated_query(store, translated.build_text(), {MARKED_TEXT_OPTION: marked} if marked else {})
            assert Counter(map(tuple, rows)) == expected, where


@pytest.mark.parametrize(
    ("where", "default_count", "graph_count", "is_on_disk", "lists_graphs"),
    [
        ("GRAPH ?g { ?s ?p ?o }", 3000, 0, False, True),
        ("GRAPH ?g { ?s ?p ?o }", 3000, 100, False, True),
        ("GRAPH ?g { ?s ?p ?o }", 3000, 1000, False, False),
        ("GRAPH ?g { ?s ?p ?o }", 0, 100, True, False),
        ("GRAPH ?g { ?s :p ?o }", 3000, 10, True, True),
        ("GRAPH ?g { ?s :p ?o }", 3000, 10, False, False),
        ("GRAPH ?g { ?s :p ?o }", 3000, 1, False, True),
        ("GRAPH ?g { ?s :absent ?o }", 3000, 10, True, False),
        ("{ ?s :q 1 } UNION { GRAPH ?g { ?s :p ?o ; :q ?x } }", 3000, 10, True, True),
    ],
)
def test_graphs_are_listed_only_if_that_is_cheaper(where, default_count, graph_count, is_on_disk, lists_graphs):
    store = fill(Store(), default_count, graph_count, random.Random(1))
    translated = translate(where, measure(create_supply(store)), is_on_disk=is_on_disk)
    assert (translated.build_marked_text().choose_text(store, {}) != translated.build_text()) == lists_graphs


def test_choice_that_took_long_is_kept_for_a_while(monkeypatch):
    monkeypatch.setattr(graph_scans, "_kept_choices", {})
    monkeypatch.setattr(graph_scans, "_MIN_QUADS_FOR_KEPT_CHOICE", 256)
    scan = graph_scans.GraphScan("?s ?p ?o", "g", repeats_work=False)
    few_graphs, many_graphs = (fill(Store(), 1000, count, random.Random(1)) for count in (2, 1000))
    assert scan.choose_text(few_graphs) == scan.choose_text(many_graphs) != scan.pattern
    monkeypatch.setattr(graph_scans, "time", SimpleNamespace(monotonic=lambda: math.inf))
    assert scan.choose_text(many_graphs) == scan.pattern


@pytest.mark.parametrize("prologue", ["BASE <urn:x/>", ""])
@pytest.mark.parametrize("pattern", ["?s <p> <o>", "?s a <o>", "?s <p> 'a b'^^<t>", "?s ?p <o>"])
def test_pattern_may_have_relative_iris(prologue, pattern):
    store = Store()
    store.update("BASE <urn:x/> INSERT DATA { <s> <p> <o>; a <o> GRAPH <g> { <s> <p> <o>, 'a b'^^<t>; a <o> } }")
    store.extend(Quad(NamedNode(f"urn:s{number}"), NamedNode("urn:x/p"), NamedNode("urn:x/o")) for number in range(300))
    query = f"{prologue} SELECT DISTINCT ?g {{ GRAPH ?g {{ {pattern} }} }}"
    translated = translate_query_for_oxigraph(query, Prologue.get_cached("urn:x/"), storage=Storage.DISK)
    options = {MARKED_TEXT_OPTION: translated.build_marked_text(), "base_iri": "urn:x/"}
    assert [row["g"].value for row in run_translated_query(store, translated.build_text(), options)] == ["urn:x/g"]
    if "<p> <o>" in pattern:
        assert options[MARKED_TEXT_OPTION].choose_text(store, options) != translated.build_text()
