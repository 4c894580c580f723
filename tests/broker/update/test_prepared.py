"""What is worked out once for a form is what Oxigraph, and the longer way, make of each of its texts."""

from __future__ import annotations

import pyoxigraph
from hypothesis import given
from hypothesis import strategies as st
from pyoxigraph import BlankNode, Literal, NamedNode, Quad

from triplewire.broker.model import Update
from triplewire.broker.update.planner import Planner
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


def store_of(quads):
    store = pyoxigraph.Store()
    store.extend(quads)
    return store


FORMS = [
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
    st.sampled_from(FORMS),
    st.sampled_from(IRIS),
    st.sampled_from(IRIS),
    st.sampled_from(IRIS + LITERALS),
)
def test_an_update_changes_what_the_longer_way_does(quads, form, subject, predicate, object_):
    """Also where it brings what is there, or takes what is not."""
    store = store_of(quads)
    text = form.format(subject, predicate, object_)
    planner = Planner("http://localhost/", {}, lambda _: [])
    first = planner.update(store, Update(text))
    again = PreparedUpdatePlanner(planner.parser.prepared).plan(store, Update(text))
    assert again is None or (again, again.implied) == (first, first.implied)


def test_the_usual_updates_are_prepared():
    """Once one like them was read."""
    store, planner = store_of(QUADS), Planner("http://localhost/", {"ex": "urn:"}, lambda _: [])
    for form in (
        *FORMS[:3],
        *FORMS[5:],
        "DELETE {{ ex:a ex:b ?o }} INSERT {{ ex:a ex:b {2} }} WHERE {{ ex:a ex:b ?o }}",
    ):
        planner.update(store, Update(form.format("<urn:a>", "<urn:b>", 5)))
        assert (
            PreparedUpdatePlanner(planner.parser.prepared).plan(
                store, Update(form.format("<urn:c>", "<urn:a>", 6))
            )
            is not None
        ), form
