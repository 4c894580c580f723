"""Which queries get a plan, and which queries share one."""

from __future__ import annotations

import pytest
from support.equivalence import CheckedCore
from support.plans import find_label, plan_text
from support.stores import PROLOGUE

from triplewire.broker.model import Query, Update

QUERIES_BY_LABEL = {
    "joined": [
        "SELECT * { VALUES ?s { :a :b } }",
        "SELECT ?s ?o { ?s :p ?o }",
        "SELECT * { ?s ?p ?o }",
        "SELECT ?s { ?s :p ?o ; :q ?x . ?o :r ?y }",
        "SELECT ?s { ?s :p [ :q ?o ] }",
        "SELECT ?s { GRAPH ?g { ?s :p ?o } }",
        "SELECT ?s { ?s :p ?o } ORDER BY ?o",
        "SELECT ?o { :a :p ?o }",
        "SELECT ?o { ?s :p ?o ; :q 'x' }",
        "SELECT ?s { ?s :p ?v FILTER(?v > 30) }",
        "SELECT ?s { ?s :p ?v ; :q :a FILTER(?v > 30 && ?v <= 40) }",
        "SELECT ?s { ?s :p ?o FILTER(?o != :z) }",
        "SELECT ?s ?o { ?s :p/:q ?o }",
        "SELECT ?s (STR(?o) AS ?t) { ?s :p ?o }",
        "SELECT ?s { ?s :p ?o . GRAPH :g { ?s :q ?x } }",
    ],
    "counted": [
        "ASK { ?s :p ?o }",
        "ASK { :a :p ?o }",
        "ASK { ?s :p :a FILTER NOT EXISTS { ?s :q ?x } }",
        "SELECT ?s (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?s",
        "SELECT (COUNT(?o) AS ?n) { ?s :p ?o }",
        "SELECT ?x (COUNT(*) AS ?n) { ?s :p ?o OPTIONAL { ?s :q ?x } } GROUP BY ?x",
        "SELECT (COUNT(*) AS ?n) { ?s :p :a OPTIONAL { ?s :q ?x } }",
        "SELECT ?s (COUNT(*) AS ?n) { ?s :p :a ; :q ?x } GROUP BY ?s",
        "SELECT ?s (COUNT(?x) AS ?n) { ?s :p ?o OPTIONAL { ?s :q ?x } } GROUP BY ?s",
        "SELECT (COUNT(*) AS ?n) { ?s :p ?o OPTIONAL { ?x :q ?y } }",
        "SELECT DISTINCT (SUM(?o) AS ?n) { ?s :p ?o } GROUP BY ?s",
        "SELECT DISTINCT (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?s",
        "ASK {}",
        "SELECT REDUCED ?s { ?s :p ?o }",
    ],
    "keyed": [
        "SELECT ?s ?x { ?s :p ?o OPTIONAL { ?s :q ?x } }",
        "SELECT DISTINCT ?s { ?s :p ?o }",
        "SELECT ?s { ?s :p ?o MINUS { ?s :q ?o } }",
        "SELECT ?s ?x { ?s :p :a OPTIONAL { ?s :q ?x } }",
        "SELECT ?s ?x { ?s :p ?o . ?o :q+ ?x }",
        "SELECT ?s ?x { ?s :p :a . ?s :q+ ?x }",
        "SELECT ?s ?x { ?s :p :a OPTIONAL { ?x :q ?y } }",
        "SELECT * { { ?s :p ?o } UNION { ?x :q ?y } }",
        "DESCRIBE ?s { ?s :p ?o }",
    ],
    "grouped": [
        "SELECT (SUM(?o) AS ?n) { ?s :p ?o }",
        "SELECT ?s (SAMPLE(?o) AS ?n) (GROUP_CONCAT(?o) AS ?all) { ?s :p ?o } GROUP BY ?s",
        "SELECT ?s (AVG(?o) AS ?n) { ?s :p ?o } GROUP BY ?s",
        "SELECT ?s (SUM(?v) AS ?n) { ?s :p ?v ; :q :a } GROUP BY ?s",
        "SELECT ?s (MAX(?x) AS ?n) { ?s :p ?o OPTIONAL { ?o :q ?x } } GROUP BY ?s",
        "SELECT (SUM(DISTINCT ?o) AS ?n) { ?s :p ?o }",
    ],
    "constructed": [
        "CONSTRUCT { ?s :made ?o } { ?s :p ?o ; :q ?x }",
        "CONSTRUCT WHERE { ?s :p ?o }",
        "CONSTRUCT { ?s :made [], ?unbound } { ?s :p ?o } LIMIT 9",
        "CONSTRUCT { ?s :made [] } { ?s :p ?o OPTIONAL { ?s :q ?x } }",
        "CONSTRUCT { :a :made ?o } { :a :p ?o }",
    ],
    "sliced": [
        "SELECT ?s { ?s :p ?o } LIMIT 3",
        "SELECT DISTINCT ?s { ?s :p ?o } OFFSET 1",
        "SELECT REDUCED ?s { ?s :p ?o } LIMIT 2",
        "SELECT ?s { { SELECT ?s { ?s :p ?o } LIMIT 9 } ?s :q ?x }",
        "SELECT ?s { ?s :p ?o OPTIONAL { SELECT ?s { ?s :q ?x } LIMIT 9 } }",
        "SELECT ?s (SAMPLE(?o) AS ?n) { ?s :p ?o } GROUP BY ?s ORDER BY ?n",
    ],
    "whole": [
        "SELECT ?s { ?s :p ?o FILTER EXISTS { SELECT ?s { ?s :q ?x } LIMIT 1 } }",
        "SELECT (SAMPLE(?o) AS ?n) { SELECT ?o { ?s :p ?o } ORDER BY ?o }",
        "SELECT * { GRAPH ?g { SELECT REDUCED ?s { ?s :p ?o } } }",
        "SELECT ?s (NOW() AS ?t) { ?s :p ?o }",
        "SELECT ?s { ?s :p ?o FILTER(RAND() > 0.5) }",
        "SELECT ?s { ?s :p* ?o }",
        "SELECT ?s { << ?s :p ?o >> :q ?x }",
        "CONSTRUCT { << ?s :p ?o >> :q ?x } { ?s :p ?o ; :q ?x }",
        "CONSTRUCT { ?s :made ?o } { ?s :p ?o } ORDER BY ?o LIMIT 3",
        "CONSTRUCT { ?s :made ?o } { ?s :p* ?o }",
        "SELECT nonsense",
    ],
}
UPDATES = [
    "INSERT DATA { :a :p :a, :b, 35 ; :q :a, 'x' . :b :q :c ; :r 1 . :c :p 2 . GRAPH :g { :a :p 1 ; :q 2 } }",
    "INSERT DATA { :b :p :a . :c :q :a . :d :p 50 }",
    "DELETE WHERE { :a :q ?x }",
    "CLEAR ALL",
]


@pytest.mark.parametrize(
    ("text", "label"), [(text, label) for label, texts in QUERIES_BY_LABEL.items() for text in texts]
)
def test_each_kind_of_query_gets_its_label_and_the_right_changes(text, label):
    assert find_label(text) == label
    if label != "whole":
        core = CheckedCore()
        for step in (text, *UPDATES):
            assert core.take((Query if step is text else Update)(PROLOGUE + step))


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("SELECT ?o { :a :p ?o }", "SELECT ?o { :b :p ?o }"),
        ("SELECT ?o { :a :p ?o }", "SELECT ?o { 'a' :p ?o }"),
        ("SELECT ?o { :a :p ?o }", "SELECT ?s { :a :p ?s }"),
        ("SELECT * { ?s :p ?o }", "SELECT * { ?z :p $a }"),
        ("SELECT ?o { :a :p ?o }", "PREFIX e: <http://example.org/> SELECT ?o { e:a <http://example.org/p> ?o }"),
        ("SELECT ?o { :a :p ?o }", "select ?o # comment\n where{:a\t:p ?o.}"),
        ("SELECT ?o { ?s :p ?o ; :q ?x }", "SELECT ?o { ?s :p ?o . ?s :q ?x }"),
        ("SELECT ?s { ?s a :A }", "SELECT ?s { ?s rdf:type :B }"),
        ("SELECT ?s { ?s a/:sub* :A }", "SELECT ?x { ?x a/:sub* :B }"),
        ("SELECT ?s { GRAPH :g { ?s :p 1 } }", "SELECT ?s { GRAPH :h { ?s :p 'x'@en } }"),
        ("SELECT ?s { ?s :p ?v FILTER(?v > 1) }", "SELECT ?s { ?s :p ?w FILTER(?w > 2.5) }"),
        ("SELECT ?m { ?m :to :a FILTER(?m != :z) }", "SELECT ?m { ?m :to :b FILTER(?m != :y) }"),
        ("SELECT ?m { ?m :to :a . :a :name ?n }", "SELECT ?m { ?m :to :b . :b :name ?n }"),
        ("SELECT (:a AS ?to) ?m { ?m :to :a }", "SELECT (:b AS ?who) ?m { ?m :to :b }"),
        ("SELECT ?s { ?s :p ?o MINUS { ?s :q :a } }", "SELECT ?x { ?x :p ?y MINUS { ?x :q :b } }"),
        (
            "SELECT ?s (SUM(?v) AS ?n) { ?s :p ?v, :a } GROUP BY ?s",
            "SELECT ?x (sum(?y) AS ?z) { ?x :p ?y, :b } GROUP BY ?x",
        ),
        ("SELECT ?v { :a :p ?v } ORDER BY ?v LIMIT 2", "SELECT ?w { :b :p ?w } ORDER BY ASC(?w) LIMIT 2"),
        ("CONSTRUCT { ?s :r ?o } { ?s :p ?o, :a }", "CONSTRUCT { ?x :r ?y } { ?x :p ?y, :b }"),
        ("DESCRIBE :a", "DESCRIBE :b"),
    ],
)
def test_queries_share_a_plan_whatever_their_names_spelling_and_constants(one, other):
    assert plan_text(one).plan == plan_text(other).plan


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("SELECT ?o { :a :p ?o }", "SELECT ?o { :a :q ?o }"),
        ("SELECT ?s { :a :p ?s }", "ASK { :a :p ?s }"),
        ("SELECT ?s { ?s :p :a }", "SELECT ?s { ?s :p ?a }"),
        ("SELECT ?s ?o { ?s :p ?o }", "SELECT ?o ?s { ?s :p ?o }"),
        ("SELECT ?s { ?s :p ?o }", "SELECT DISTINCT ?s { ?s :p ?o }"),
        ("SELECT ?s { ?s :p ?v FILTER(?v > 1) }", "SELECT ?s { ?s :p ?v FILTER(?v >= 1) }"),
        ("SELECT ?v { :a :p ?v } ORDER BY ?v LIMIT 2", "SELECT ?v { :a :p ?v } ORDER BY ?v LIMIT 3"),
        ("CONSTRUCT { ?s :r ?o } { ?s :p ?o }", "CONSTRUCT { ?o :r ?s } { ?s :p ?o }"),
        ("CONSTRUCT { ?s e:r ?o } { ?s :p ?o }", "CONSTRUCT { ?s :r ?o } { ?s :p ?o }"),
    ],
)
def test_queries_that_mean_different_things_do_not_share_a_plan(one, other):
    assert plan_text(f"PREFIX e: <urn:e:> {one}").plan != plan_text(other).plan


def test_queries_over_different_graphs_do_not_share_a_plan():
    datasets = [(), (("urn:g",),), ((), ("urn:g",))]
    assert len({plan_text("SELECT ?o { :a :p ?o }", *dataset).plan for dataset in datasets}) == 3
