"""Prepared updates compute the same delta as the general planner."""

from __future__ import annotations

import pyoxigraph
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.model import Update
from triplewire.broker.update.general_planner import GeneralUpdatePlanner
from triplewire.broker.update.prepared import PreparedUpdatePlanner

IRIS = ["<urn:a>", "<urn:b>", "<urn:c>"]
LITERALS = [
    '"x"',
    '"x"@en',
    "1",
    "01",
    "-2.50",
    "+3",
    "1e3",
    '"1"^^<http://www.w3.org/2001/XMLSchema#int>',
    "true",
]
QUADS = [
    Quad(subject, NamedNode(predicate), object_, graph)
    for graph in (None, NamedNode("urn:g"))
    for subject in (NamedNode("urn:a"), NamedNode("urn:b"), BlankNode("c"))
    for predicate in ("urn:a", "urn:b")
    for object_ in (subject, NamedNode("urn:b"), Literal("x"), Literal(1), Literal("x", language="en"))
]

stores = st.sets(st.sampled_from(QUADS), max_size=24)


def make_store(quads):
    store = pyoxigraph.Store()
    store.extend(quads)
    return store


UPDATE_TEMPLATES = [
    "DELETE {{ {0} {1} ?o }} INSERT {{ {0} {1} {2} }} WHERE {{ OPTIONAL {{ {0} {1} ?o }} }}",
    "DELETE {{ {0} {1} ?o }} INSERT {{ {0} {1} {2} }} WHERE {{ {0} {1} ?o }}",
    "DELETE {{ {0} ?p ?o }} WHERE {{ {0} ?p ?o }}",
    "DELETE WHERE {{ {0} {1} ?o }}",
    "INSERT {{ ?o {1} {2} }} WHERE {{ {0} {1} ?o }}",
    "DELETE {{ {0} {1} ?o }} INSERT {{ {0} {1} ?o , {2} }} WHERE {{ {0} {1} ?o }}",
    "WITH <urn:g> DELETE {{ {0} {1} ?o }} INSERT {{ {0} {1} {2} }} WHERE {{ OPTIONAL {{ {0} {1} ?o }} }}",
    "DELETE {{ GRAPH <urn:g> {{ {0} {1} ?o }} }} INSERT {{ GRAPH <urn:g> {{ {0} {1} {2} }} }} "
    "WHERE {{ OPTIONAL {{ GRAPH <urn:g> {{ {0} {1} ?o }} }} }}",
    "DELETE {{ {0} {1} ?o }} INSERT {{ GRAPH <urn:g> {{ {0} {1} ?o }} }} WHERE {{ {0} {1} ?o }}",
    "WITH <urn:none> DELETE {{ {0} {1} ?o }} WHERE {{ GRAPH <urn:g> {{ {0} {1} ?o }} }}",
    "DELETE WHERE {{ GRAPH <urn:g> {{ {0} {1} ?o }} }}",
]


@given(
    stores,
    st.sampled_from(UPDATE_TEMPLATES),
    st.sampled_from(IRIS),
    st.sampled_from(IRIS),
    st.sampled_from(IRIS + LITERALS),
)
def test_prepared_update_computes_the_same_delta_as_the_general_planner(quads, form, subject, predicate, object_):
    store = make_store(quads)
    text = form.format(subject, predicate, object_)
    planner = GeneralUpdatePlanner("http://localhost/", {}, lambda _: [])
    general_delta = planner.compute_delta(store, Update(text))
    prepared_delta = PreparedUpdatePlanner(planner.parser.find_prepared_update).compute_delta(store, Update(text))
    assert prepared_delta is None or (prepared_delta, prepared_delta.implicitly_created_graphs) == (
        general_delta,
        general_delta.implicitly_created_graphs,
    )


def test_update_that_repeats_an_earlier_one_with_other_constants_uses_the_prepared_plan():
    store, planner = (
        make_store(QUADS),
        GeneralUpdatePlanner("http://localhost/", {"ex": "urn:"}, lambda _: []),
    )
    for template in (
        *UPDATE_TEMPLATES[:3],
        *UPDATE_TEMPLATES[5:],
        "DELETE {{ ex:a ex:b ?o }} INSERT {{ ex:a ex:b {2} }} WHERE {{ ex:a ex:b ?o }}",
    ):
        planner.compute_delta(store, Update(template.format("<urn:a>", "<urn:b>", 5)))
        repeated = Update(template.format("<urn:c>", "<urn:a>", 6))
        assert PreparedUpdatePlanner(planner.parser.find_prepared_update).compute_delta(store, repeated) is not None, (
            template
        )
