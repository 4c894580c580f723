"""A write that replaces a graph keeps the blank nodes that it does not change."""

from __future__ import annotations

import random
from dataclasses import replace
from itertools import pairwise

import pyoxigraph
import pytest
from pyoxigraph import BlankNode, NamedNode, Quad, RdfFormat
from support.automation import AutomatedBroker, triggers
from support.examples import examples
from support.large_writes import (
    EX,
    are_isomorphic,
    make_forest,
    make_tangle,
    shuffle,
    to_ntriples,
    use_lines_for_few_quads,
)
from support.requirements import ASHRAE_DATA
from support.stores import PROLOGUE, embedded

from triplewire.broker.model import ElementOutcome, Elements, GraphStoreOperation, GraphStoreWrite, Update
from triplewire.broker.rights import ALL_RIGHTS, Rights
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.combined import build_element_update

G = f"{EX}g"
READS_ONLY_G = Rights(readable_graphs=frozenset([G]))
FAULT = ":pump :fault [ :code 7 ] ."


@pytest.fixture(params=["quads", "lines"])
def store(request, monkeypatch):
    if request.param == "lines":
        use_lines_for_few_quads(monkeypatch)
    store = embedded()
    yield store
    store.close()


def build_put(document, graph=G, rights=ALL_RIGHTS):
    """Return the PUT of a document, which is Turtle or a list of triples."""
    if isinstance(document, str):
        document = [quad.triple for quad in pyoxigraph.parse(PROLOGUE + document, RdfFormat.TURTLE)]
    return GraphStoreWrite(GraphStoreOperation.REPLACE, graph, to_ntriples(document), rights)


def write(store, request):
    deltas = []
    store.write_graph(request, deltas.append)
    return deltas[0]


def put(store, document, graph=G, rights=ALL_RIGHTS):
    return write(store, build_put(document, graph, rights))


def update(store, text, rights=ALL_RIGHTS):
    return store.apply_update(Update(PROLOGUE + text, rights=rights))


def list_predicates(quads):
    return sorted(quad.predicate.value.removeprefix(EX).rpartition("#")[2] for quad in quads)


def list_blank_nodes(store, graph):
    quads = store.dataset.store.quads_for_pattern(None, None, None, NamedNode(graph))
    return {term for quad in quads for term in quad.triple if isinstance(term, BlankNode)}


@pytest.mark.parametrize(
    "document",
    [
        FAULT,
        "[] :p [] , [] . [] :p [] .",
        ":s :p (1 (2 [ :q 3 ]) 1) , (1 (2 [ :q 3 ]) 1) .",
        f":s :p ({'0 ' * 300}) , ({'0 ' * 301}) .",
        "_:a :p _:x . _:b :p _:x . _:c :p _:y .",
        "_:a :p _:b . _:b :p _:c . _:c :p _:a . _:d :p _:d . _:e :p _:f . _:f :p _:e .",
        ":s :p _:o {| :since 2020 |} . _:o :q 1 .",
        ':s :p [ :q "_:b" , 01 , "a b"@en ] .',
    ],
    ids=["one", "empty", "lists", "long lists", "shared", "cycles", "annotation", "literals"],
)
def test_same_document_is_no_change(store, document):
    put(store, document)
    assert not put(store, document)


@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        (FAULT, ":pump :fault [ :code 8 ] .", ["code", "fault"]),
        (FAULT, ":valve :fault [ :code 7 ] .", ["code", "fault"]),
        (":s :p [ :a 1 ] , [ :b 2 ] .", ":s :p [ :a 1 ] , [ :b 3 ] .", ["b", "p"]),
        (":s :p [ :a 1 ; :q [ :b 2 ] ] .", ":s :p [ :a 9 ; :q [ :b 2 ] ] .", ["a", "p", "q"]),
        (":s :p [ :q [ :a 1 ] ; :r [ :b 2 ] ] .", ":s :p [ :q [ :a 9 ] ; :r [ :b 2 ] ] .", ["a", "p", "q", "r"]),
        (":s :p (1 2 3) .", ":s :p (9 2 3) .", ["first", "p", "rest"]),
    ],
)
def test_only_a_changed_node_and_those_that_contain_it_are_new(store, old, new, changed):
    put(store, old)
    delta = put(store, new)
    assert list_predicates(delta.inserted) == list_predicates(delta.deleted) == changed


def test_post_adds_new_nodes(store):
    put(store, FAULT)
    write(store, GraphStoreWrite(GraphStoreOperation.MERGE, G, build_put(FAULT).triples))
    assert len(list_blank_nodes(store, G)) == 2


@pytest.mark.parametrize(
    "sharing",
    [
        "COPY :g TO :h",
        "INSERT { :ticket :about ?fault } WHERE { GRAPH :g { :pump :fault ?fault } }",
        "INSERT { GRAPH :h { ?fault :seen true } } WHERE { GRAPH :g { :pump :fault ?fault } }",
        "INSERT { GRAPH ?fault { :a :b :c } } WHERE { GRAPH :g { :pump :fault ?fault } }",
        "INSERT { << :pump :fault ?fault >> :seen true } WHERE { GRAPH :g { :pump :fault ?fault } }",
    ],
)
def test_node_that_another_graph_uses_is_not_kept(store, sharing):
    put(store, FAULT)
    old_nodes = list_blank_nodes(store, G)
    update(store, sharing)
    put(store, FAULT)
    assert list_blank_nodes(store, G).isdisjoint(old_nodes)


def test_result_does_not_depend_on_a_graph_that_the_client_may_not_read(store):
    rights = Rights(frozenset([G]), frozenset([G]), frozenset([G]))
    put(store, FAULT)
    update(store, "COPY :g TO :hidden")
    assert not put(store, FAULT, rights=rights)


@pytest.mark.parametrize("pin", [1, 2])
@pytest.mark.parametrize("operation", ["INSERT", "DELETE"])
def test_result_does_not_reveal_whether_a_hidden_graph_changes(store, operation, pin):
    update(store, "INSERT DATA { GRAPH :g { _:a :p 1 } GRAPH :hidden { _:a :p 1 . :bob :pin 1 } }")
    guess = f"{operation} DATA {{ GRAPH :hidden {{ :bob :pin {pin} }} }}"
    delta = update(store, f"CLEAR GRAPH :g ; INSERT DATA {{ GRAPH :g {{ [] :p 1 }} }} ; {guess}", READS_ONLY_G)
    assert delta.count_quads(frozenset([G])) == (0, 0)


@pytest.mark.parametrize("pin", [1, 2])
def test_annotation_does_not_reveal_whether_a_hidden_graph_has_its_triple(store, pin):
    data = f"GRAPH :g {{ _:a :p 1 }} GRAPH :hidden {{ _:a :pin {pin} }} GRAPH :h {{ << _:a :pin 1 >> :p 1 }}"
    update(store, f"INSERT DATA {{ {data} }}")
    assert not put(store, "[] :p 1 .", rights=Rights(readable_graphs=frozenset([G, f"{EX}h"])))


@pytest.mark.parametrize("pin", [1, 2])
def test_new_node_that_a_hidden_graph_shares_stays_one_node(store, pin):
    insert = "INSERT DATA { GRAPH :g { _:a :p 1 } GRAPH :hidden { _:a :pin %d } }"
    update(store, insert % 1)
    delta = update(store, f"CLEAR GRAPH :g ; CLEAR GRAPH :hidden ; {insert % pin}", READS_ONLY_G)
    assert delta.count_quads(frozenset([G])) == (1, 1)
    assert list_blank_nodes(store, G) == list_blank_nodes(store, f"{EX}hidden")


def test_client_that_may_only_write_a_graph_keeps_its_nodes(store):
    put(store, FAULT, f"{EX}hidden")
    assert not put(store, FAULT, f"{EX}hidden", READS_ONLY_G)


def test_dataset_put_keeps_a_node_only_if_the_same_graphs_share_it(store):
    def put_dataset(second_label):
        quads = f"<urn:s> <urn:p> _:a <{G}> .\n<urn:s> <urn:p> _:{second_label} <{EX}h> .\n"
        return write(store, GraphStoreWrite(GraphStoreOperation.REPLACE, None, quads, is_whole_dataset=True))

    put_dataset("a")
    assert not put_dataset("a")
    put_dataset("b")
    assert list_blank_nodes(store, G).isdisjoint(list_blank_nodes(store, f"{EX}h"))
    assert not put_dataset("b")


@pytest.mark.parametrize("clear", ["DROP SILENT GRAPH :g", "CLEAR ALL"])
@pytest.mark.parametrize("insert", ["INSERT DATA { GRAPH :g { %s } }", "INSERT { GRAPH :g { %s } } WHERE {}"])
def test_update_that_clears_and_fills_a_graph_keeps_its_nodes(store, clear, insert):
    update(store, f"{clear} ; {insert % FAULT}")
    assert not update(store, f"{clear} ; {insert % FAULT}")


def test_stored_node_that_an_update_copies_keeps_its_own_label(store):
    put(store, FAULT)
    put(store, FAULT, f"{EX}h")
    update(store, "CLEAR GRAPH :g ; ADD :h TO :g")
    assert list_blank_nodes(store, G) == list_blank_nodes(store, f"{EX}h")


@pytest.mark.parametrize("is_same_update", [True, False])
def test_node_that_was_copied_elsewhere_is_not_kept_by_an_update(store, is_same_update):
    put(store, FAULT)
    if not is_same_update:
        update(store, "ADD :g TO :h")
    update(store, f"ADD :g TO :h ; CLEAR GRAPH :g ; INSERT DATA {{ GRAPH :g {{ {FAULT} }} }}")
    assert list_blank_nodes(store, G).isdisjoint(list_blank_nodes(store, f"{EX}h"))


@pytest.mark.parametrize("before", ["CLEAR SILENT GRAPH :g", "DELETE WHERE { GRAPH :g { ?s ?p ?o } }"])
def test_feed_with_before_keeps_the_nodes_of_unchanged_elements(store, before):
    def apply_document(*codes):
        updates = [Update(f"{PROLOGUE} INSERT DATA {{ GRAPH :g {{ [] :code {code} }} }}") for code in codes]
        return store.apply_update(build_element_update(Elements(updates, Update(PROLOGUE + before))))

    apply_document(1, 2)
    delta = apply_document(2, 3)
    assert [quad.object.value for quad in (*delta.deleted, *delta.inserted)] == ["1", "3"]
    assert delta.element_outcomes == [ElementOutcome.UNCHANGED, ElementOutcome.CHANGED]


def test_same_document_runs_no_trigger_again():
    ticket = "INSERT { [] :ticketFor ?pump } WHERE { GRAPH :g { ?pump :fault ?fault } }"
    with AutomatedBroker(triggers=triggers(ticket=ticket)) as broker:
        for _ in range(3):
            broker.execute(build_put(FAULT))
        assert broker.select("SELECT ?pump { ?ticket :ticketFor ?pump }") == ["pump"]


@pytest.mark.usefixtures("store")
@pytest.mark.parametrize(("graph", "is_whole_dataset"), [(None, False), (G, False), (None, True)])
def test_inferred_triples_about_a_node_do_not_count_as_a_change(graph, is_whole_dataset):
    document = ":fault <http://www.w3.org/2000/01/rdf-schema#range> :Fault . " + FAULT
    with AutomatedBroker(inference={"rules": ["rdfs-plus"], "graphs": ["*"]}) as broker:
        broker.execute(build_put(document, graph))
        quads = broker.quads
        assert any(quad.object == NamedNode(f"{EX}Fault") and isinstance(quad.subject, BlankNode) for quad in quads)
        broker.execute(replace(build_put(document, graph), is_whole_dataset=is_whole_dataset))
        assert broker.quads == quads


@pytest.mark.slow
@pytest.mark.hypothesis
@pytest.mark.parametrize("make_document", [make_forest, make_tangle])
def test_graph_is_isomorphic_to_each_random_document_and_a_repeat_is_no_change(store, make_document):
    for seed in range(examples(600)):
        rng = random.Random(seed)
        old = make_document(rng, rng.randint(1, 8))
        new = [triple for triple in old if rng.random() < 0.9] + make_document(rng, 1)
        put(store, old)
        put(store, shuffle(rng, new))
        expected = OxigraphStore()
        expected.extend(Quad(*triple, NamedNode(G)) for triple in new)
        assert are_isomorphic(store.dataset.store, expected), seed
        assert not put(store, shuffle(rng, new)), seed


@pytest.mark.slow
def test_deep_and_symmetric_documents_take_linear_time():
    nodes = [BlankNode() for _ in range(60_000)]
    link = NamedNode(f"{EX}p")
    chain = [pyoxigraph.Triple(node, link, successor) for node, successor in pairwise(nodes[:30_000])]
    star = [pyoxigraph.Triple(nodes[30_000], link, node) for node in nodes[30_000:]]
    store = embedded()
    put(store, chain + star)
    assert not put(store, shuffle(random.Random(1), chain + star))
    store.close()


@pytest.mark.slow
@pytest.mark.needs_data("223p")
def test_shuffled_ontology_is_no_change():
    triples = [quad.triple for quad in pyoxigraph.parse(path=ASHRAE_DATA / "223p.ttl")]
    store = embedded()
    put(store, triples)
    assert len(list_blank_nodes(store, G)) > 1000
    for seed in range(3):
        assert not put(store, shuffle(random.Random(seed), triples))
    store.close()
