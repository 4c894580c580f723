"""The incremental CONSTRUCT SPU adds and removes the same triples as comparing two full evaluations."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.examples import examples
from support.sparql_strategies import PROLOGUE, data_blocks, updates
from support.stores import embedded

from triplewire.broker.config import LimitsConfig
from triplewire.broker.errors import BrokerError, SparqlSyntaxError
from triplewire.broker.model import BindingsDelta, Query, Update
from triplewire.spu.analysis.analysis import analyze_query
from triplewire.spu.units.choice import choose_spu
from triplewire.spu.units.construct_template import StableBlankNodeConstruct
from triplewire.spu.units.constructed import ConstructQuerySpu
from triplewire.spu.units.naive import NaiveSpu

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


class SingleInstanceSpu:
    """Adapter that gives a `ConstructQuerySpu` with one instance the simple methods of `NaiveSpu`."""

    def __init__(self, query):
        choice = choose_spu(analyze_query(query), analyze_query, LimitsConfig().result_rows)
        assert choice is not None, query.sparql
        assert isinstance(choice.spu, ConstructQuerySpu), query.sparql
        self.unit, self.query = choice.spu, query
        self.case = self.unit.template_instance_for(choice.query_analysis, shared=False)
        self.unit.add_template_instance(self.case)

    def before_write(self, delta, store):
        self.unit.before_write(delta, store)

    def current_results(self, store):
        return self.unit.initial_results(self.query, self.case, store)

    def reevaluate(self, delta, store):
        return self.unit.after_write(delta, store).get(self.case) or BindingsDelta(
            self.case.column_names, Counter(), Counter()
        )


def make_spu(query):
    """Return the adapted `ConstructQuerySpu` for a query."""
    return SingleInstanceSpu(query)


def apply_update(store, text, *spus):
    """Apply an update, and return the delta of each SPU."""
    delta = store.apply_update(
        Update(PROLOGUE + text), lambda change: [spu.before_write(change, store) for spu in spus]
    )
    return [spu.reevaluate(delta, store) for spu in spus]


@settings(max_examples=examples(150), deadline=None, suppress_health_check=list(HealthCheck))
@given(
    st.lists(queries, min_size=2, max_size=5, unique=True),
    st.lists(data_blocks(), max_size=5),
    st.lists(changes, min_size=1, max_size=5),
)
def test_deltas_and_initial_results_agree_with_naive_spu(asked_queries, data, texts):
    store = embedded()
    for block in data:
        store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    pairs = [(make_spu(query), NaiveSpu(query)) for query in asked_queries]
    for spu, naive in pairs:
        assert spu.current_results(store).bag() == naive.current_results(store).bag()
    for text in texts:
        try:
            deltas = apply_update(store, text, *(spu for pair in pairs for spu in pair))
        except BrokerError:
            continue  # refused: nothing has changed
        for query, ours, theirs, (spu, naive) in zip(asked_queries, deltas[::2], deltas[1::2], pairs, strict=True):
            assert ours == theirs, query.sparql
            first = spu.current_results(store)
            assert (first.vars, first.bag()) == (ours.vars, naive.current_results(store).bag()), query.sparql


@settings(max_examples=examples(100), deadline=None, suppress_health_check=list(HealthCheck))
@given(queries, st.lists(data_blocks(), max_size=4), st.lists(changes, max_size=4))
def test_state_loaded_before_later_updates_is_brought_up_to_date(query, data, texts):
    store = embedded()
    for block in data:
        store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    adapter = make_spu(query)
    loaded = adapter.unit.load_initial_state(query, adapter.case, store)
    for text in texts:
        with suppress(BrokerError):  # refused: nothing has changed
            assert not apply_update(store, text, adapter)[0]
    now = adapter.unit.install_initial_state(adapter.case, loaded, store)
    if StableBlankNodeConstruct.from_query(query) is None:  # blank node labels depend on the history
        assert now.bag() == NaiveSpu(query).current_results(store).bag()


def delta_sizes(deltas):
    """Return the numbers of added and removed triples."""
    return deltas.added.total(), deltas.removed.total()


@pytest.mark.parametrize("pattern", ["?s :p ?o", "?s :p _:any", "?s :p _:any FILTER(?s != :z)"])
def test_triple_is_added_with_its_first_solution_and_removed_with_its_last(pattern):
    store, spu = embedded(), make_spu(Query(f"{PROLOGUE} CONSTRUCT {{ ?s a :Thing }} {{ {pattern} }}"))
    assert not spu.current_results(store).rows
    for text, expected in (
        ("INSERT DATA { :a :p 1 , 2 }", (1, 0)),
        ("INSERT DATA { :a :p 3 }", (0, 0)),
        ("DELETE DATA { :a :p 1 } ; INSERT DATA { :b :p 1 }", (1, 0)),
        ("DELETE DATA { :a :p 2 } ; INSERT DATA { :a :p 4 }", (0, 0)),
        ("DELETE DATA { :a :p 3 , 4 }", (0, 1)),
        ("DELETE DATA { :b :p 1 }", (0, 1)),
    ):
        assert delta_sizes(*apply_update(store, text, spu)) == expected, text
    assert not spu.current_results(store).rows


def test_duplicate_solutions_get_distinct_and_stable_blank_nodes():
    query = Query(f"{PROLOGUE} CONSTRUCT {{ ?s :made [] }} {{ ?s :p _:any }}")
    store, spu = embedded(), make_spu(query)
    spu.current_results(store)
    (first_delta,) = apply_update(store, "INSERT DATA { :a :p 1 , 2 }", spu)
    (third,) = apply_update(store, "INSERT DATA { :a :p 3 }", spu)
    (removal,) = apply_update(store, "DELETE DATA { :a :p 1 }", spu)
    assert [delta_sizes(deltas) for deltas in (first_delta, third, removal)] == [(2, 0), (1, 0), (0, 1)]
    assert removal.removed == third.added, "the newest duplicate is removed first"
    (reinsertion,) = apply_update(store, "INSERT DATA { :a :p 4 }", spu)
    assert reinsertion.added == removal.removed
    assert spu.current_results(store).bag() == first_delta.added + third.added


def test_construct_omits_triples_with_unbound_variables_or_illegal_terms():
    """SPARQL 1.1 Query, 16.2."""
    text = "CONSTRUCT { ?s :made ?x . ?o :of ?s . ?s ?x :b } { ?s :p ?o OPTIONAL { ?s :q ?x } }"
    store, spu = embedded(), make_spu(Query(PROLOGUE + text))
    spu.current_results(store)
    assert delta_sizes(*apply_update(store, "INSERT DATA { :a :p 1 }", spu)) == (0, 0)
    assert delta_sizes(*apply_update(store, "INSERT DATA { :a :p :b }", spu)) == (1, 0)
    assert delta_sizes(*apply_update(store, "INSERT DATA { :a :q 1 }", spu)) == (1, 0)
    assert delta_sizes(*apply_update(store, "INSERT DATA { :a :q :r }", spu)) == (2, 0)
    assert delta_sizes(*apply_update(store, "DELETE WHERE { :a :q ?x }", spu)) == (0, 3)


def test_syntax_error_refers_to_the_original_query_text():
    query = Query(f"{PROLOGUE} CONSTRUCT {{ ?s :made ?o }} {{ ?s :p ?o BIND(1 AS ?o) }}")
    with pytest.raises(SparqlSyntaxError) as ours:
        make_spu(query).current_results(embedded())
    with pytest.raises(SparqlSyntaxError) as theirs:
        embedded().evaluate(query)
    assert ours.value.description == theirs.value.description


def test_no_state_remains_after_all_solutions_are_removed():
    store = embedded()
    plain, blank = (
        make_spu(Query(f"{PROLOGUE} CONSTRUCT {{ {template} }} {{ ?s :p ?o }}"))
        for template in ("?s :made ?o", "?s :made [ :value ?o ]")
    )
    for spu in (plain, blank):
        spu.current_results(store)
    apply_update(store, "INSERT DATA { :a :p 1 , 2 . :b :p 3 }", plain, blank)
    apply_update(store, "DELETE WHERE { ?s :p ?o }", plain, blank)
    for spu in (plain, blank):
        assert not any(map(dict, spu.unit._triple_and_solution_counts))
