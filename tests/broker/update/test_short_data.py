"""The short way of an INSERT DATA finds what the longer one does, or leaves it to that."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import CanonicalizationAlgorithm, Dataset, NamedNode
from support.deltas import examples
from support.stores import embedded

from triplewire.broker.config import SparqlConfig
from triplewire.broker.dataset.delta_writer import write_delta
from triplewire.broker.model import Update
from triplewire.broker.rights import Rights
from triplewire.broker.update.short_data import ShortDataPlanner

CONFIG = SparqlConfig()
SHORT = ShortDataPlanner(CONFIG, nesting=10)
THERE = "INSERT DATA { <urn:a> <urn:p> 1, 'x' GRAPH <urn:g> { <urn:a> <urn:p> 1 } }"

nodes = st.sampled_from(["<urn:a>", "<urn:b>", "<relative>", ":a", "rdf:type", "_:b", "[]", "[ <urn:p> 2 ]"])
values = nodes | st.sampled_from(
    [
        *(
            "1",
            "01",
            "1.50",
            "1e1",
            "true",
            "'x'",
            '"x"@EN',
            '"01"^^xsd:int',
            '"21.5"^^xsd:double',
            "( 1 2 )",
        ),
        *('"a> "', r'"> \"01\"^^<http://www.w3.org/2001/XMLSchema#integer>"', "'''#\n'''", "'}'", "'prefix'"),
        *("<<( <urn:a> <urn:p> 01 )>>", "<< <urn:a> <urn:p> 1 >>"),
    ]
)
triples = st.builds("{} {} {}".format, nodes, st.sampled_from(["<urn:p>", "a", ":p"]), values)
odd = st.sampled_from(
    [
        *[""] * 20,
        ".",
        ";",
        "#",
        "# }\n",
        "}",
        "{",
        "?x",
        "PREFIX : <urn:y:>",
        "@prefix : <urn:y:> .",
        "'",
        "\f",
    ]
)
blocks = st.builds("{} {} {}".format, odd, st.lists(triples, max_size=3).map(" . ".join), odd)
graphs = st.builds(
    "GRAPH {} {{ {} }} {}".format, st.sampled_from(["<urn:g>", "<urn:new>", ":g", "_:g", "[]"]), blocks, odd
)
texts = st.builds(
    "{} {} {{ {} }} {}".format,
    st.sampled_from(["", "PREFIX : <urn:>", "prefix : <urn:> BASE <http://b/> PREFIX xsd: <urn:x>"]),
    st.sampled_from(["INSERT DATA", "insert\ndata"]),
    blocks | graphs,
    odd,
)


def filled():
    store = pyoxigraph.Store()
    store.update(THERE)
    return store


def content(store):
    quads = Dataset(store)
    quads.canonicalize(CanonicalizationAlgorithm.UNSTABLE)
    return set(quads), set(store.named_graphs())


@given(texts)
@examples(1500)
def test_it_changes_what_oxigraph_would(text):
    """And nothing that Oxigraph refuses."""
    ours, theirs = filled(), filled()
    delta = SHORT.plan(ours, Update(text))
    if delta is None:
        return
    before, graphs_before = set(ours), set(ours.named_graphs())
    write_delta(ours, delta)
    theirs.update(text, base_iri=CONFIG.base_iri, prefixes=CONFIG.prefixes)
    assert content(ours) == content(theirs)
    assert (delta.inserted, delta.deleted) == (set(ours) - before, set())
    assert delta.implied == set(ours.named_graphs()) - graphs_before


@pytest.mark.parametrize(
    "text",
    [
        "INSERT DATA { <urn:o> a <urn:Observation> ; <urn:value> 21.5 }",
        "PREFIX : <urn:> insert data{:o :at '2026-01-31T12:00:00+01:00'^^xsd:dateTime.};",
        "INSERT DATA { GRAPH <urn:g> { <urn:o> <urn:result> [ <urn:version> 'base (old)' ] } }",
    ],
)
def test_what_sensors_send_takes_it(text):
    assert SHORT.plan(filled(), Update(text))


@pytest.mark.parametrize(
    "update",
    [
        Update(f"INSERT DATA {{ <urn:a> <urn:p> {'[ <urn:p> ' * 10} 1 {']' * 10} }}"),
        Update("INSERT DATA { GRAPH <urn:x-arq:DefaultGraph> { <urn:a> <urn:p> 2 } }"),
        Update("INSERT DATA { <urn:a> <urn:p> 2 }", using_graphs=("no IRI",)),
        Update("INSERT DATA { <urn:a> <urn:p> 2 }", rights=Rights(None, frozenset(), frozenset())),
        Update(f"INSERT DATA {{ <urn:a> <urn:p> '{'x' * 40_000}' }}"),
    ],
)
def test_what_may_be_refused_or_long_is_left_to_the_longer_way(update):
    assert SHORT.plan(filled(), update) is None


def test_a_client_with_rights_adds_to_its_own_graph_only():
    rights = Rights(frozenset(), frozenset({"urn:g"}), frozenset())
    text = "INSERT DATA {{ GRAPH <{}> {{ <urn:a> <urn:p> 2 }} }}".format
    (quad,) = SHORT.plan(filled(), Update(text("urn:g"), rights=rights)).inserted
    assert quad.graph_name == NamedNode("urn:g")
    assert SHORT.plan(filled(), Update(text("urn:other"), rights=rights)) is None


@pytest.mark.parametrize("words", ["INSERT DATA", "insert data", "Insert\n\tData"])
def test_the_store_takes_the_short_way_however_it_is_spelled(words):
    store = embedded()
    store._planners = store._planners[:1]
    assert len(store.apply(Update(f"{words} {{ <urn:a> <urn:p> 1, 2 }}")).inserted) == 2
