"""CONSTRUCT with blank nodes gives the same graph as Oxigraph, with stable blank node labels."""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, CanonicalizationAlgorithm, Dataset, Quad
from support.examples import examples
from support.sparql_strategies import PROLOGUE, constructs, data_blocks, updates
from support.stores import EX, embedded
from w3c.isomorphism import isomorphic

from triplewire.broker.errors import BrokerError, SparqlSyntaxError
from triplewire.broker.model import Query, Update
from triplewire.spu.units.construct_template import StableBlankNodeConstruct

RELAXED = settings(
    max_examples=examples(150),
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)
DATA = ":a :p 1, 'x' . :b :p 2 ; :q :a . _:m :p _:n"


def make_store(*blocks, **sparql):
    """Return a store that contains these blocks of data."""
    store = embedded(**sparql)
    for block in blocks:
        store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    return store


def canonical_graph(rows):
    """Return the triples with canonical blank node labels."""
    dataset = Dataset(Quad(*row) for row in rows)
    dataset.canonicalize(CanonicalizationAlgorithm.UNSTABLE)
    return set(dataset)


def equal_when_canonicalized(left, right):
    """Compare two graphs. This supports triple terms, but is very slow if many blank nodes are alike."""
    return canonical_graph(left) == canonical_graph(right)


def assert_same_graph(store, text, are_equal=equal_when_canonicalized):
    """Check that the stable evaluation equals Oxigraph's graph, and return its triples."""
    query = Query(PROLOGUE + text)
    construct = StableBlankNodeConstruct.from_query(query)
    assert construct is not None
    stable = construct.evaluate(store)
    assert stable.vars == ("subject", "predicate", "object")
    assert len(set(stable.rows)) == len(stable.rows)
    assert are_equal(stable.rows, store.evaluate(query).rows)
    return stable.rows


WHERE = "WHERE { ?s :p ?o }"
TEMPLATE_QUERIES = [
    f"CONSTRUCT {{ ?s :made [ :value ?o ] }} {WHERE}",
    f"CONSTRUCT {{ _:x :of ?s ; :value ?o . _:y :with _:x }} {WHERE}",
    f"CONSTRUCT {{ ?s :list ( ?o [] 1 ) }} {WHERE}",
    f"CONSTRUCT {{ [] :p () ; a :Thing . }} {WHERE}",
    f"construct {{ [ :p [ :q [] ] ] . }} {WHERE}",
    f"CONSTRUCT {{ ?o :back _:x }} {WHERE}",
    "CONSTRUCT { _:x ?p ?o } WHERE { ?s ?p ?o }",
    f"CONSTRUCT {{ _:x :p ?nowhere . _:x :q ?s }} {WHERE}",
    f"CONSTRUCT {{ _:x :p 1 }} {WHERE}",
    "CONSTRUCT { _:x :p 1 } WHERE {}",
    f"CONSTRUCT {{ _:x :p $o, '''?s }} # [''' # ?s }}\n }} {WHERE}",
    f"CONSTRUCT {{ _:x :p true, 1.50, 1e3, 'x'@en--ltr, 'y'^^<urn:t> }} {WHERE}",
    f"# CONSTRUCT {{ }}\nPREFIX c: <urn:c:>\nCONSTRUCT # {{\n {{ _:x c:p ?o }}\n{WHERE}",
    f"BASE <http://other/> CONSTRUCT {{ _:x <p> ?o }} {WHERE}",
    f"CONSTRUCT {{ _:x :p ?o }} FROM <{EX}g> {WHERE}",
    f"CONSTRUCT {{ _:x :p ?o }} {WHERE} ORDER BY ?o LIMIT 2 OFFSET 1",
    "CONSTRUCT { _:x :n ?n } WHERE { SELECT (COUNT(*) AS ?n) { ?s :p ?o } }",
    "CONSTRUCT { _:x :p ?o } WHERE { ?s :p ?o VALUES ?z { 1 2 } }",
    f"CONSTRUCT {{ _:x :p ?o }} {WHERE} VALUES ?o {{ 1 2 }}",
    "CONSTRUCT { _:x :p ?b } WHERE { BIND(BNODE() AS ?b) }",
    "CONSTRUCT { _:x :p ?o } { ?s :p ?o . _:y :q ?s }",
]


@pytest.mark.parametrize("text", TEMPLATE_QUERIES)
def test_constructed_graph_equals_that_of_oxigraph_up_to_blank_node_labels(text):
    store = make_store(DATA, "GRAPH :g { :a :p 9 }")
    assert_same_graph(store, text)


@RELAXED
@given(st.lists(data_blocks(), max_size=5), constructs)
def test_graph_equals_oxigraphs_for_random_queries_and_data(data, text):
    store = make_store(*data)
    try:
        store.evaluate(Query(PROLOGUE + text))
    except BrokerError:
        return
    if StableBlankNodeConstruct.from_query(Query(PROLOGUE + text)) is not None:
        assert_same_graph(store, text, isomorphic)


@pytest.mark.slow
@RELAXED
@given(st.lists(data_blocks(), max_size=4), constructs, updates)
def test_same_solution_gets_the_same_blank_nodes_in_every_evaluation(data, text, update):
    query = Query(PROLOGUE + text)
    construct = StableBlankNodeConstruct.from_query(query)
    store = make_store(*data)
    try:
        store.evaluate(query)
    except BrokerError:
        return
    if construct is None:
        return
    before = set(construct.evaluate(store).rows)
    assert set(construct.evaluate(store).rows) == before
    try:
        store.apply_update(Update(update))
    except BrokerError:
        return
    after = set(construct.evaluate(store).rows)
    assert set(StableBlankNodeConstruct.from_query(query).evaluate(store).rows) == after


@pytest.mark.parametrize("text", [text for text in TEMPLATE_QUERIES if "BNODE()" not in text])
def test_blank_node_labels_are_equal_across_stores_with_the_same_data(text):
    query = Query(PROLOGUE + text)
    rows = [
        set(StableBlankNodeConstruct.from_query(query).evaluate(make_store(":a :p 1, 'x' . :b :p 2 ; :q :a")).rows)
        for _ in range(2)
    ]
    assert rows[0] == rows[1]


def test_each_duplicate_solution_gets_its_own_blank_nodes():
    store = make_store(DATA)
    query = Query(f"{PROLOGUE} CONSTRUCT {{ _:x :of ?s . _:x :in _:y }} WHERE {{ ?s :q ?o VALUES ?z {{ 1 2 3 }} }}")
    rows = StableBlankNodeConstruct.from_query(query).evaluate(store).rows
    assert len(rows) == 6
    assert len({row[0] for row in rows}) == 3
    assert len({term for row in rows for term in row if isinstance(term, BlankNode)}) == 6


def test_blank_nodes_from_the_data_keep_their_labels():
    store = make_store("_:m :p _:n")
    (data,) = store.evaluate(Query(f"{PROLOGUE} SELECT ?s ?o {{ ?s :p ?o }}")).rows
    rows = assert_same_graph(store, "CONSTRUCT { ?s :q _:x . ?s :r ?o } WHERE { ?s :p ?o }")
    assert {row[0] for row in rows} == {data[0]}
    assert data[1] in {row[2] for row in rows}


def test_construct_reads_the_default_graph_named_in_the_request():
    store = make_store(DATA, "GRAPH :g { :a :p 9 }")
    query = Query(f"{PROLOGUE} CONSTRUCT {{ _:x :p ?o }} {WHERE}", (f"{EX}g",))
    rows = StableBlankNodeConstruct.from_query(query).evaluate(store).rows
    assert [row[2].value for row in rows] == ["9"]


@pytest.mark.parametrize(
    "text",
    [
        "CONSTRUCT { ?s ?p ?o } WHERE { ?s ?p ?o }",
        "CONSTRUCT { ?s :p 1 } WHERE { ?s ?p [ :q 1 ] }",
        "CONSTRUCT WHERE { ?s ?p ?o }",
        "CONSTRUCT {} WHERE { ?s ?p [] }",
        "CONSTRUCT { ?s :p '[ _:x (' } WHERE { ?s ?p ?o }",
        "SELECT * { ?s ?p [] }",
        "SELECT ?CONSTRUCT { ?CONSTRUCT ?p [] }",
        "ASK { [] ?p [] }",
        "DESCRIBE ?s { ?s ?p [] }",
        "",
        "CONSTRUCT",
        "CONSTRUCT {",
    ],
)
def test_query_without_template_blank_nodes_is_left_to_oxigraph(text):
    assert StableBlankNodeConstruct.from_query(Query(PROLOGUE + text)) is None


ADVANCED_TEMPLATE_QUERIES = [
    "CONSTRUCT { _:x :p <<( ?s :q ?o )>> } WHERE { ?s :p ?o }",
    "CONSTRUCT { :a :p <<( _:x :q ?o )>> . _:x :r 1 } WHERE { ?s :p ?o }",
    "CONSTRUCT { << ?s :p ?o >> :q 1 } WHERE { ?s :p ?o }",
    "CONSTRUCT { ?s :p ?o {| :q 1 |} } WHERE { ?s :p ?o }",
    "CONSTRUCT { ?s :p ?o ~ _:r } WHERE { ?s :p ?o }",
    "CONSTRUCT { _:x rdf:value ?o } WHERE { ?s :p ?o }",
    "CONSTRUCT { _:x <p> ?o } WHERE { ?s :p ?o }",
    "CONSTRUCT { _:x :p 1 } WHERE { ?solution :p ?solution0 }",
    "CONSTRUCT WHERE { ?s :p _:x }",
    "CONSTRUCT WHERE { ?s :p [] ; :q ?o . }",
    f"CONSTRUCT FROM <{EX}g> WHERE {{ ?s :p [] }}",
]


@pytest.mark.parametrize("text", ADVANCED_TEMPLATE_QUERIES)
def test_triple_terms_reifiers_and_construct_where_get_the_same_blank_nodes_each_time(text):
    store = make_store(DATA, "GRAPH :g { :a :p 9 }", base_iri="http://base/")
    rows = assert_same_graph(store, text)
    construct = StableBlankNodeConstruct.from_query(Query(PROLOGUE + text))
    assert set(construct.evaluate(store).rows) == set(construct.evaluate(store).rows)
    assert len(rows) > 0


@pytest.mark.parametrize(
    "text",
    [
        *["CONSTRUCT { [] :p ?o", "CONSTRUCT { [] :p } WHERE {}", "CONSTRUCT { [] nope:p 1 } WHERE {}"],
        *[
            "CONSTRUCT { [] :p 1 } WHERE { ?s ?p }",
            "CONSTRUCT { _:x :p ( } WHERE {}",
            "CONSTRUCT { [] } } WHERE {}",
        ],
    ],
)
def test_syntax_error_refers_to_the_original_query_text(text):
    store, query = make_store(DATA), Query(PROLOGUE + text)
    with pytest.raises(SparqlSyntaxError) as plain:
        store.evaluate(query)
    construct = StableBlankNodeConstruct.from_query(query)
    with pytest.raises(SparqlSyntaxError) as caught:
        construct.evaluate(store) if construct else store.evaluate(query)
    assert str(caught.value) == str(plain.value)
