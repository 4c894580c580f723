"""OPTIONAL, UNION, MINUS, EXISTS and paths give the same changes as two full evaluations, without any evaluation."""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.counting_core import CountingCore
from support.equivalence import CheckedCore
from support.examples import examples
from support.sparql_strategies import PROLOGUE, data_blocks, queries, updates

from triplewire.broker.model import Query, Update

# In these patterns, one row can be reached from several changed quads.
SHAPES = [
    "SELECT * { ?s :p ?o . ?o :q ?x FILTER(?s != :z) }",
    "SELECT ?s { ?s :p ?o . ?o :q ?x FILTER(?s != :z) }",
    "SELECT ?o { ?s :p ?o . ?x :p ?o . ?x :q ?y FILTER(?y != :z) }",
    "SELECT ?s ?x { ?s :p ?o OPTIONAL { ?s :q ?x } }",
    "SELECT ?x { ?s :p ?o . ?o :p ?x OPTIONAL { ?x :q ?y } }",
    "SELECT ?s ?o { { ?s :p ?o } UNION { ?o :p ?s } UNION { ?s :q ?o } }",
    "SELECT ?s { ?s :p ?o MINUS { ?s :q ?o } FILTER NOT EXISTS { ?o :r ?x } }",
    "SELECT DISTINCT ?s { ?s :p ?o . ?o :q ?x }",
    "SELECT ?s ?o { ?s :p/:q ?o }",
    "SELECT ?g ?s { GRAPH ?g { ?s :p ?o FILTER(?o != :z) } ?s :q ?x }",
    "SELECT ?s ?n { ?s :p ?o . { SELECT ?s (COUNT(*) AS ?n) { ?s :q ?x } GROUP BY ?s } }",
    "SELECT ?s ?o { ?s :p ?o . ?o :q* ?x }",
    "ASK { ?s :p ?o OPTIONAL { ?o :q ?x } }",
    "CONSTRUCT { ?s :made ?x } { ?s :p ?o OPTIONAL { ?o :q ?x } }",
    "SELECT ?s ?k { ?s :p ?o , ?x BIND(STR(?o) AS ?k) }",
]
texts = st.one_of(st.sampled_from(SHAPES).map(PROLOGUE.__add__), st.sampled_from(SHAPES).map(PROLOGUE.__add__), queries)
blocks = st.lists(data_blocks(), min_size=1, max_size=4).map(" . ".join)
changes = st.one_of(
    updates,
    blocks.map(f"{PROLOGUE} INSERT DATA {{{{ {{}} }}}}".format),
    st.sampled_from([":p", ":q"]).map(lambda p: f"{PROLOGUE} DELETE WHERE {{ ?s {p} ?o }}"),
    blocks.map(lambda block: f"{PROLOGUE} DELETE WHERE {{ ?s :p ?o }} ; INSERT DATA {{ {block} }}"),
)


@pytest.mark.slow
@settings(max_examples=examples(200), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    st.lists(texts, min_size=3, max_size=6),
    st.lists(data_blocks(), max_size=4),
    st.lists(changes, min_size=1, max_size=5),
)
def test_rules_find_the_difference_between_two_evaluations(query_texts, data, update_texts):
    core = CheckedCore()
    for block in data:
        core.take(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    for step in (*map(Query, query_texts), *map(Update, update_texts)):
        core.take(step)


@pytest.mark.parametrize(
    ("text", "triples", "row_count"),
    [
        ("SELECT ?s { ?s :p ?o . ?o :q ?x FILTER(?s != :z) }", ":a :p :b . :b :q 1 , 2 . :c :p :b", 4),
        ("SELECT ?s ?x { ?s :p ?o OPTIONAL { ?s :q ?x } ?o :r ?y }", ":a :p :x , :y ; :q 3 . :b :p :x . :x :r 1", 2),
        ("SELECT ?s ?x { ?s :p ?o ; :q ?x FILTER(?x > 0) }", ":a :p 1 , 2 ; :q 3", 2),
        ("SELECT ?s ?y { { ?s :p ?o } UNION { ?y :r ?z } }", ":b :r :c", 1),
        ("SELECT ?s { ?s :p ?o FILTER(?o > 0) }", ":a :r 1 . GRAPH :g { :a :p 1 }", 0),
    ],
)
def test_row_reached_from_several_changed_quads_is_reported_once(text, triples, row_count):
    core = CountingCore()
    core.subscribe(text)
    assert (core.count_changes(f"INSERT DATA {{ {triples} }}"), core.store.evaluations) == ((row_count, 0), 0)
    assert (core.count_changes(f"DELETE DATA {{ {triples} }}"), core.store.evaluations) == ((0, row_count), 0)


@pytest.mark.parametrize(
    ("pattern", "change"),
    [
        ("?d a :D OPTIONAL { ?d :state ?s . ?s :value ?v }", ":s2 :value 7"),
        ("?d a :D MINUS { ?d :state/:value 7 }", ":s2 :value 7"),
        ("?d a :D FILTER EXISTS { ?d :state ?s . ?s :value ?v }", ":s2 :value 7"),
        ("?d a :D ; :state+ ?s", ":s2 :state :s9"),
        ("?d a :D ; :state+ ?s", ":d9 a :D ; :state :s9 . :s9 :state :s8"),
        ("{ ?d :state ?s . ?s :value ?v } UNION { ?d :was ?s . ?s :value ?v }", ":s2 :value 7"),
    ],
)
def test_change_reads_only_the_resources_linked_to_the_changed_quad(pattern, change):
    others = (f":other{n} a :D ; :state :t{n} . :t{n} :value 1" for n in range(50))
    core = CountingCore([":d2 a :D ; :state :s2", *others])
    core.subscribe(f"SELECT * {{ {pattern} }}")
    assert core.update(f"INSERT DATA {{ {change} }}")
    assert core.store.evaluations == 0
    assert core.store.quads_read < 20
    core.assert_results_are_current()
