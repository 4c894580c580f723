"""A variable matches no graph of inferred triples, on any path."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from random import Random

import pytest
from pyoxigraph import NamedNode, Store
from support.examples import examples, slow_after
from support.grammar import expand_rule
from support.stores import EX, PROLOGUE, ask, embedded

from triplewire.broker.config import Config, InferenceConfig
from triplewire.broker.engine.core import Core
from triplewire.broker.engine.small_queries import SmallQueryEvaluator
from triplewire.broker.engine.subscriptions import SubscriptionRegistry
from triplewire.broker.errors import RequestError, SparqlSyntaxError
from triplewire.broker.inference.rules import load_rules
from triplewire.broker.model import Query, SubscribeRequest, Update
from triplewire.broker.rights import DEFAULT_GRAPH, Rights
from triplewire.broker.server.parts.deriver_swap import DeriverSections, start_derivers
from triplewire.broker.server.query_analyzers import choose_query_analyzer
from triplewire.broker.sparql.internal_graphs import add_graph_filters, skip_needless_filters
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query_for_oxigraph
from triplewire.broker.store.embedded import EmbeddedStore
from triplewire.spu.analysis.occurrence import UnsupportedQuery
from triplewire.spu.dataflow.planner.queries import plan_query

CONFIG = Config(inference=InferenceConfig(rules=("rdfs-plus",), graphs=("*",)))
RULES = load_rules(CONFIG.inference.rules, CONFIG.sparql, CONFIG.limits)
ANALYZE = choose_query_analyzer(CONFIG)
G, H = f"{EX}g", f"{EX}h"
MARKERS = f"urn:triplewire:inferred:{G}"
DATA = ":p rdfs:subPropertyOf :q . :v rdfs:subPropertyOf :t . :a :p :b GRAPH :g { :c :p :a } GRAPH :h { :d :p :a }"
SOURCE_GRAPHS = frozenset({DEFAULT_GRAPH, G, H})


class Site:
    """A core with inference."""

    def __init__(self):
        self.store = EmbeddedStore(embedded().dataset, CONFIG.sparql, CONFIG.limits)
        start_derivers(self.store, CONFIG, DeriverSections(RULES))
        self._core = Core(self.store, SubscriptionRegistry(CONFIG.limits, analyze_query=ANALYZE))
        self._rows = {}
        self.update(f"INSERT DATA {{ {DATA} }}")

    def subscribe(self, query):
        """Return the rows of a new subscription, which each update keeps current."""
        ((_, first),) = self._core.execute_request(SubscribeRequest(query, 1)).subscriber_messages
        return self._rows.setdefault(first.spuid, Counter(first.delta.added))

    def update(self, text, **options):
        for _, notification in self._core.execute_request(Update(PROLOGUE + text, **options)).subscriber_messages:
            notification.delta.apply_in_place(self._rows[notification.spuid])

    def evaluate_in_sources(self, query):
        """Evaluate a query without the rewrite, for a client that may read no derived graph."""
        return self.store.evaluate(replace(query, readable_graphs=SOURCE_GRAPHS, sees_internal_graphs=True)).bag()


@pytest.mark.parametrize(
    ("text", "dataset", "graphs"),
    [
        ("SELECT ?g { GRAPH ?g { ?s :q ?o } }", {}, [G, H]),
        ("SELECT * { graph # all\n$g {} }", {}, [G, H]),
        ("SELECT ?g { GRAPH ?g { ?s :q ?o } }", {"readable_graphs": frozenset({G, MARKERS})}, [G]),
        (f"SELECT ?g {{ VALUES ?g {{ :g <{MARKERS}> }} GRAPH ?g {{ :c :q ?o }} }}", {}, [G]),
        (f"SELECT ?g {{ BIND(<{MARKERS}> AS ?g) FILTER EXISTS {{ GRAPH ?g {{ :c :q ?o }} }} }}", {}, []),
        (f"SELECT ?g {{ GRAPH ?g {{ ?s :q ?o }} GRAPH <{MARKERS}> {{ ?s :q ?o }} }}", {}, [G]),
        (f"SELECT ?g FROM <{MARKERS}> {{ ?s :q ?o BIND(:g AS ?g) }}", {}, [G]),
        (f"SELECT ?g FROM NAMED <{MARKERS}> {{ GRAPH ?g {{ ?s :q ?o }} }}", {}, [MARKERS]),
        ("SELECT ?g { GRAPH ?g { ?s :q ?o } }", {"named_graphs": (G, MARKERS)}, [G, MARKERS]),
    ],
)
def test_graph_of_inferred_triples_matches_only_where_the_query_names_it(text, dataset, graphs):
    site, query = Site(), Query(PROLOGUE + text, **dataset)
    assert ask(site.store, text, **dataset) == graphs
    results = site.store.evaluate(query)
    assert site.subscribe(query) == results.bag()
    small_queries = SmallQueryEvaluator(site.store, ANALYZE, CONFIG.limits)
    assert (small_queries.try_evaluate(query) or results).bag() == results.bag()


def test_graphs_with_similar_names_stay_visible():
    site, query = Site(), Query("SELECT ?g { GRAPH ?g { <urn:s> <urn:p> 1 } }")
    rows = site.subscribe(query)
    graphs = ["urn:triplewire:inferred2", "urn:triplewire:inferredToo", "urn:z"]
    for graph in graphs:
        site.update(f"INSERT DATA {{ GRAPH <{graph}> {{ <urn:s> <urn:p> 1 }} }}")
    assert ask(site.store, query.sparql) == sorted(row[0].value for row in rows) == graphs


def test_small_query_with_a_variable_graph_is_compiled_once():
    small_queries = SmallQueryEvaluator(Site().store, ANALYZE, CONFIG.limits, iter([0.0]).__next__)
    for subject, graph in ((":c", G), (":d", H)):
        results = small_queries.try_evaluate(Query(f"{PROLOGUE} SELECT ?g {{ GRAPH ?g {{ {subject} :q ?o }} }}"))
        assert [row[0].value for row in results.rows] == [graph]


@pytest.mark.parametrize("earlier_operation", ["", "INSERT DATA { :x :y :z } ;"])
@pytest.mark.parametrize(
    ("clauses", "options", "graphs"),
    [
        ("WHERE { GRAPH ?g { ?s :q ?o } }", {}, [G, H]),
        ("WHERE { GRAPH ?g { ?s :q ?o } }", {"rights": Rights(SOURCE_GRAPHS - {H} | {MARKERS})}, [G]),
        (f"WHERE {{ VALUES ?g {{ :g <{MARKERS}> }} GRAPH ?g {{ :c :q ?o }} }}", {}, [G]),
        (f"USING NAMED <{MARKERS}> WHERE {{ GRAPH ?g {{ ?s :q ?o }} }}", {}, [MARKERS]),
        ("WHERE { GRAPH ?g { ?s :q ?o } }", {"using_named_graphs": (MARKERS,)}, [MARKERS]),
    ],
)
def test_graph_of_inferred_triples_matches_only_where_the_update_names_it(earlier_operation, clauses, options, graphs):
    site = Site()
    site.update(f"{earlier_operation} INSERT {{ :list :has ?g }} {clauses}", **options)
    assert ask(site.store, "SELECT ?g { :list :has ?g }") == graphs


def has_plan(query):
    try:
        plan_query(ANALYZE(query))
    except UnsupportedQuery:
        return False
    return True


@pytest.mark.parametrize("seed", slow_after(3, range(examples(40))))
def test_generated_queries_see_the_dataset_without_the_graphs_of_inferred_triples(seed):
    rng, site = Random(seed), Site()
    for graph in (":g", ":h"):
        site.update(f"INSERT DATA {{ GRAPH {graph} {{ {' '.join(expand_rule(rng, 'SAID') for _ in range(8))} }} }}")
    rows_by_query = {}
    while len(rows_by_query) < 6:
        select = expand_rule(rng, "SELECT")
        query = Query(PROLOGUE + rng.choice([select, f"SELECT * {{ GRAPH ?g {{ {select} }} }}"]))
        if "GRAPH ?g" not in query.sparql:
            continue
        try:
            site.evaluate_in_sources(query)
        except RequestError:
            continue
        rows_by_query[query] = site.subscribe(query)
        assert has_plan(query) == has_plan(replace(query, sees_internal_graphs=True)), query.sparql
    for _ in range(6):
        site.update(f"{rng.choice(['INSERT', 'DELETE'])} DATA {{ GRAPH :g {{ {expand_rule(rng, 'SAID')} }} }}")
        for query, rows in rows_by_query.items():
            assert rows == site.store.evaluate(query).bag() == site.evaluate_in_sources(query), query.sparql


@pytest.mark.parametrize(
    "text",
    [
        "SELECT * { GRAPH ?g { SELECT ?o (COUNT(*) AS ?n) { ?s :q ?o } GROUP BY ?o } }",
        f"SELECT (COUNT(*) AS ?n) {{ GRAPH <{MARKERS}> {{ ?e :q :a ; :t ?t }} FILTER(?t < NOW()) }}",
    ],
)
def test_stored_state_of_a_subscription_follows_the_removal_of_inferred_triples(text):
    site, query = Site(), Query(PROLOGUE + text)
    site.update("INSERT DATA { GRAPH :g { :c :v '2020-01-01T00:00:00Z'^^xsd:dateTime } }")
    rows = site.subscribe(query)
    site.update("DELETE DATA { GRAPH :g { :c :p :a } }")
    assert rows == site.store.evaluate(query).bag()


def test_syntax_error_has_its_position_in_the_text_of_the_client():
    text = "SELECT * { GRAPH ?g { ?s ?p } }"
    with pytest.raises(SparqlSyntaxError) as caught:
        ask(Site().store, text)
    assert caught.value.offset == (PROLOGUE + text).index("}")


def test_patterns_of_other_endpoints_and_texts_with_filters_are_left_alone():
    remote = "SERVICE <urn:remote> { { GRAPH ?a {} } GRAPH ?b {} }"
    rewritten = add_graph_filters(f"{{ {remote} GRAPH ?g {{}} }}")
    assert remote in rewritten
    assert "FILTER" in rewritten
    assert add_graph_filters(rewritten) == rewritten


def test_filters_are_skipped_only_if_the_store_is_sure_to_have_no_graph_of_inferred_triples():
    text = add_graph_filters("SELECT * { GRAPH ?g { ?s ?p ?o } GRAPH $h { } }")
    text = translate_query_for_oxigraph(text, Prologue.get_cached()).build_text()
    store = Store()
    store.add_graph(NamedNode(G))
    assert "inferred" not in skip_needless_filters(text, store)
    store.add_graph(NamedNode(MARKERS))
    assert skip_needless_filters(text, store) == text
    for number in range(5000):
        store.add_graph(NamedNode(f"{G}{number}"))
    assert skip_needless_filters(text, store) == text


@pytest.mark.parametrize(
    "later_operation", ["", "; INSERT { GRAPH :copy { ?s :saw ?o } } WHERE { GRAPH :copy { ?s :q ?o } }"]
)
def test_copy_of_the_default_graph_has_only_its_asserted_triples(later_operation):
    site = Site()
    site.update(f"COPY DEFAULT TO :copy {later_operation}")
    site.update("DELETE DATA { :a :p :b GRAPH :copy { :a :p :b } } ; COPY :copy TO DEFAULT")
    assert ask(site.store, "SELECT ?p { :a ?p ?o }") == []
