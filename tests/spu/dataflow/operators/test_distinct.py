"""The operators for CONSTRUCT and DISTINCT add and remove the same rows as comparing two full evaluations."""

from __future__ import annotations

from contextlib import closing

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support import clocked
from support.counting_core import CountingCore
from support.equivalence import CheckedCore
from support.examples import examples
from support.limited_core import LimitedCore
from support.plans import find_label
from support.sparql_strategies import PROLOGUE, data_blocks, updates
from support.stores import embedded

from triplewire.broker.errors import SparqlSyntaxError
from triplewire.broker.model import Query, Update

# These cover several solutions per triple, duplicate triples per solution, unbound variables and invalid triples.
TEMPLATES = [
    "?s :made ?o",
    "?s a :Thing",
    ":all :have ?s , ?o",
    "?s :made ?o . ?o :of ?s",
    "?s :made ?x . ?s :made ?o",
    "?s :made ?o , ?o . ?o :made ?s",
    "?s ?x ?o",
    "?s :made ?never",
    ":a :made :one",
    "?s :made [ :value ?o ]",
    "?o :made _:node . _:node :of ?s , ?x",
    "?s :list ( ?o ?x )",
    "?x :made _:one ; :made [ ]",
]
PATTERNS = [
    "?s :p ?o",
    "?s ?x ?o . ?s :p _:any",
    "?s :p ?o , _:b ; :q ?x",
    "?s :p ?o OPTIONAL { ?o :q ?x }",
    "{ ?s :p ?o } UNION { ?s :q ?o }",
    "?s :p ?o . ?o :q ?x FILTER(?s != ?x)",
    "?s :p ?o MINUS { ?s :q ?o }",
    "GRAPH ?x { ?s :p ?o }",
    "GRAPH :g { ?s :p ?o ; :q ?x }",
    "?s :p ?o BIND(STR(?o) AS ?x)",
    "{ SELECT DISTINCT ?s ?x { ?s :p ?o . ?s :q ?x } } ?s :p ?o",
    "?s :p ?o . ?s :q ?x",
]
queries = st.one_of(
    st.builds("CONSTRUCT {{ {} }} WHERE {{ {} }}".format, st.sampled_from(TEMPLATES), st.sampled_from(PATTERNS)),
    st.builds("CONSTRUCT {{ {} }} {{ {} }}".format, st.sampled_from(TEMPLATES), st.sampled_from(PATTERNS)),
    st.sampled_from(
        [
            "CONSTRUCT WHERE { ?s :p ?o }",
            "CONSTRUCT WHERE { ?s :p ?o ; :q ?x . ?o :p ?y }",
            "CONSTRUCT FROM :g WHERE { ?s :p ?o . ?s ?x ?o }",
        ]
    ),
).map(lambda text: Query(PROLOGUE + text))
blocks = st.lists(data_blocks(), min_size=1, max_size=4).map(" . ".join)
changes = st.one_of(
    updates,
    blocks.map(f"{PROLOGUE} INSERT DATA {{{{ {{}} }}}}".format),
    st.sampled_from([":p", ":q"]).map(lambda p: f"{PROLOGUE} DELETE WHERE {{ ?s {p} ?o }}"),
    st.sampled_from([":a", ":b"]).map(
        lambda s: f"{PROLOGUE} DELETE {{ {s} ?p ?o }} INSERT {{ {s} ?p :c }} WHERE {{ {s} ?p ?o }}"
    ),
)


@pytest.mark.slow
@settings(max_examples=examples(150), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    st.lists(queries, min_size=2, max_size=5, unique=True),
    st.lists(data_blocks(), max_size=5),
    st.lists(changes, min_size=1, max_size=5),
)
def test_deltas_and_initial_results_agree_with_naive_spu(asked_queries, data, texts):
    core = CheckedCore()
    for block in data:
        core.take(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    for query in asked_queries:
        assert find_label(query.sparql) == "constructed", query.sparql
        assert core.take(query)
    for text in texts:
        for step in (Update(text), *asked_queries):
            core.take(step)


@pytest.mark.slow
@settings(max_examples=examples(100), deadline=None, suppress_health_check=list(HealthCheck))
@given(queries, st.lists(data_blocks(), max_size=4), st.lists(changes, max_size=4))
def test_state_loaded_before_later_updates_is_brought_up_to_date(query, data, texts):
    with closing(LimitedCore()) as core:
        for block in data:
            core.update(f"INSERT DATA {{ {block} }}")
        results = core.start(query.sparql, texts)
        core.check()
        assert core.get_label(results) == "constructed"


@pytest.mark.parametrize("pattern", ["?s :p ?o", "?s :p _:any", "?s :p _:any FILTER(?s != :z)"])
def test_triple_is_added_with_its_first_solution_and_removed_with_its_last(pattern):
    core = CountingCore()
    first = core.subscribe(f"CONSTRUCT {{ ?s a :Thing }} {{ {pattern} }}")
    assert not first.delta
    for text, expected in (
        ("INSERT DATA { :a :p 1 , 2 }", (1, 0)),
        ("INSERT DATA { :a :p 3 }", (0, 0)),
        ("DELETE DATA { :a :p 1 } ; INSERT DATA { :b :p 1 }", (1, 0)),
        ("DELETE DATA { :a :p 2 } ; INSERT DATA { :a :p 4 }", (0, 0)),
        ("DELETE DATA { :a :p 3 , 4 }", (0, 1)),
        ("DELETE DATA { :b :p 1 }", (0, 1)),
    ):
        assert core.count_changes(text) == expected, text
    assert not core.rows[first.spuid]


def test_duplicate_solutions_get_distinct_and_stable_blank_nodes():
    core, text = CountingCore(), "CONSTRUCT { ?s :made [] } { ?s :p _:any }"
    core.subscribe(text)
    updates = (
        "INSERT DATA { :a :p 1 , 2 }",
        "INSERT DATA { :a :p 3 }",
        "DELETE DATA { :a :p 1 }",
        "INSERT DATA { :a :p 4 }",
    )
    first, third, removal, reinsertion = deltas = [core.update(update)[0].delta for update in updates]
    assert [(delta.added.total(), delta.removed.total()) for delta in deltas] == [(2, 0), (1, 0), (0, 1), (1, 0)]
    assert removal.removed == third.added, "the newest duplicate is removed first"
    assert reinsertion.added == removal.removed
    assert core.subscribe(text).delta.added == first.added + third.added


def test_construct_omits_triples_with_unbound_variables_or_illegal_terms():
    """SPARQL 1.1 Query, 16.2."""
    text = "CONSTRUCT { ?s :made ?x . ?o :of ?s . ?s ?x :b } { ?s :p ?o OPTIONAL { ?s :q ?x } }"
    core = CountingCore()
    core.subscribe(text)
    assert core.count_changes("INSERT DATA { :a :p 1 }") == (0, 0)
    assert core.count_changes("INSERT DATA { :a :p :b }") == (1, 0)
    assert core.count_changes("INSERT DATA { :a :q 1 }") == (1, 0)
    assert core.count_changes("INSERT DATA { :a :q :r }") == (2, 0)
    assert core.count_changes("DELETE WHERE { :a :q ?x }") == (0, 3)


def test_syntax_error_refers_to_the_original_query_text():
    text = "CONSTRUCT { ?s :made ?o } { ?s :p ?o BIND(1 AS ?o) }"
    with pytest.raises(SparqlSyntaxError) as ours:
        CountingCore().subscribe(text)
    with pytest.raises(SparqlSyntaxError) as theirs:
        embedded().evaluate(Query(clocked.PROLOGUE + text))
    assert ours.value.description == theirs.value.description


@pytest.mark.parametrize(
    "form", ["CONSTRUCT { ?s :made ?o }", "CONSTRUCT { ?s :made [ :value ?o ] }", "SELECT DISTINCT ?o"]
)
def test_no_state_remains_after_all_solutions_are_removed(form):
    core = CountingCore()
    core.subscribe(f"{form} {{ ?s :p ?o }}")
    core.update("INSERT DATA { :a :p 1 , 2 . :b :p 3 }")
    assert core.registry.network.state_row_count >= 3
    core.update("DELETE WHERE { ?s :p ?o }")
    assert core.registry.network.state_row_count == 0
