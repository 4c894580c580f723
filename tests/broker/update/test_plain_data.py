"""The planner for one block of data computes the same delta as Oxigraph, or declines the update."""

from __future__ import annotations

import pyoxigraph
import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import CanonicalizationAlgorithm, Dataset
from support.deltas import examples

from triplewire.broker.config import LimitsConfig, SparqlConfig
from triplewire.broker.dataset.writes.delta_writer import write_delta
from triplewire.broker.model import Update
from triplewire.broker.update.plain_data import InsertOrDeleteDataPlanner

CONFIG = SparqlConfig()
PLANNER = InsertOrDeleteDataPlanner(CONFIG, LimitsConfig())
INITIAL_DATA = "INSERT DATA { <urn:a> <urn:p> 1, 'x' GRAPH <urn:g> { <urn:a> <urn:p> 1 } }"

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
stray_tokens = st.sampled_from(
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
    ]
)
blocks = st.builds("{} {} {}".format, stray_tokens, st.lists(triples, max_size=3).map(" . ".join), stray_tokens)
graphs = st.builds(
    "GRAPH {} {{ {} }} {}".format,
    st.sampled_from(["<urn:g>", "<urn:new>", ":g", "_:g", "[]"]),
    blocks,
    stray_tokens,
)
texts = st.builds(
    "{} {} {{ {} }} {}".format,
    st.sampled_from(["", "PREFIX : <urn:>", "prefix : <urn:> BASE <http://b/> PREFIX xsd: <urn:x>"]),
    st.sampled_from(["INSERT DATA", "insert\ndata"]),
    blocks | graphs,
    stray_tokens,
)


def make_filled_store():
    store = pyoxigraph.Store()
    store.update(INITIAL_DATA)
    return store


def normalize_content(store):
    quads = Dataset(store)
    quads.canonicalize(CanonicalizationAlgorithm.UNSTABLE)
    return set(quads), set(store.named_graphs())


@given(texts)
@examples(1500)
def test_insert_has_the_same_effect_as_in_oxigraph(text):
    planned_store, reference_store = make_filled_store(), make_filled_store()
    delta = PLANNER.compute_delta(planned_store, Update(text))
    if delta is None:
        return
    before, graphs_before = set(planned_store), set(planned_store.named_graphs())
    write_delta(planned_store, delta)
    reference_store.update(text, base_iri=CONFIG.base_iri, prefixes=CONFIG.prefixes)
    assert normalize_content(planned_store) == normalize_content(reference_store)
    assert (delta.inserted, delta.deleted) == (set(planned_store) - before, set())
    assert delta.implicitly_created_graphs == set(planned_store.named_graphs()) - graphs_before


@pytest.mark.parametrize(
    "text",
    [
        "INSERT DATA { <urn:o> a <urn:Observation> ; <urn:value> 21.5 }",
        "PREFIX : <urn:> insert data{:o :at '2026-01-31T12:00:00+01:00'^^xsd:dateTime.};",
        "INSERT DATA { GRAPH <urn:g> { <urn:o> <urn:result> [ <urn:version> 'base (old)' ] } }",
    ],
)
def test_typical_sensor_inserts_take_the_fast_path(text):
    assert PLANNER.compute_delta(make_filled_store(), Update(text))


@pytest.mark.parametrize("words", ["INSERT DATA", "insert data", "Insert\n\tData"])
def test_insert_data_takes_the_fast_path_in_any_letter_case_and_spacing(words):
    delta = PLANNER.compute_delta(make_filled_store(), Update(f"{words} {{ <urn:b> <urn:p> 1, 2 }}"))
    assert len(delta.inserted) == 2


@pytest.mark.parametrize(
    "body",
    [
        "PREFIX x: <http://x/> x:a x:b x:c",
        "@base <http://x/> . <a> <b> <c>",
        "GRAPH <urn:g> { VERSION '1.2' <a> <b> <c> }",
        "<urn:g> { <a> <b> <c> }",
        "GRAPH _:g { <a> <b> <c> }",
        "GRAPH <urn:g> { <a> <b> <c> # }",
        "<a> <b> <c> } <urn:g> { <a> <b> <c>",
    ],
)
def test_body_that_is_not_valid_sparql_is_left_to_the_general_planner(body):
    assert PLANNER.compute_delta(make_filled_store(), Update(f"INSERT DATA {{ {body}\n}}")) is None


@pytest.mark.parametrize("verb", ["INSERT", "DELETE"])
def test_brace_in_a_comment_does_not_close_the_block(verb):
    text = f"{verb} DATA {{ <urn:a> <urn:p> 1 . # the lines were joined <urn:b> <urn:p> 2 }}"
    assert PLANNER.compute_delta(make_filled_store(), Update(text)) is None
