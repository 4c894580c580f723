"""The exact change of an update, worked out before it is written, against what Oxigraph does with the same text."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import NamedNode, Store
from support.examples import examples
from support.sparql_strategies import PROLOGUE, data_blocks, updates
from w3c.isomorphism import isomorphic

from triplewire.broker.errors import BrokerError, SparqlSyntaxError
from triplewire.broker.update.operations import OperationReader
from triplewire.broker.update.plan import Solving, UpdatePlan

BASE = "http://localhost/"
# One for all tests: most texts have the shape of one before.
READER = OperationReader({"xsd": "http://www.w3.org/2001/XMLSchema#"}, BASE)
DATA = """
    INSERT DATA { <a> <v> 1, 2, 3 . <b> <v> _:x . _:x <w> "020.5"^^<http://www.w3.org/2001/XMLSchema#decimal>
                  GRAPH <g> { <a> <v> 9 . _:x <q> <a> } } ; CREATE GRAPH <e>"""


def planned(store: Store, text: str, solving: Solving | None = None):
    """Return the delta of an update."""
    return UpdatePlan(store, "", READER.read(text), BASE, solving=solving).delta()


def copy_of(store: Store) -> Store:
    copy = Store()
    copy.extend(store)
    for graph in store.named_graphs():
        copy.add_graph(graph)
    return copy


def rows(quads) -> list:
    return [(quad.subject, quad.predicate, quad.object, quad.graph_name) for quad in quads]


def check(store: Store, text: str, for_oxigraph: str | None = None) -> None:
    """The plan's delta turns the dataset into what `Store.update` makes of it; it is minimal; nothing is written."""
    reference, before, graphs = copy_of(store), set(store), set(store.named_graphs())
    try:
        reference.update(for_oxigraph or text, base_iri=BASE)
    except (SyntaxError, RuntimeError) as error:
        failed: Exception | None = error
    else:
        failed = None
    try:
        delta = planned(store, text)
    except (BrokerError, SyntaxError, RuntimeError):
        assert failed is not None, text
        delta = None
    assert set(store) == before, "a plan writes nothing"
    assert set(store.named_graphs()) == graphs
    if failed is not None:
        # What our reading lets pass and Oxigraph does not is refused before, by its parser
        assert delta is None or isinstance(failed, SyntaxError), text
        return
    assert delta is not None, text
    assert delta.deleted <= before
    assert not delta.inserted & before
    assert isomorphic(rows((before - delta.deleted) | delta.inserted), rows(reference)), text
    implied = {quad.graph_name for quad in delta.inserted if isinstance(quad.graph_name, NamedNode)}
    assert graphs - delta.dropped | delta.created | implied == set(reference.named_graphs()), text


UPDATES = [
    "INSERT DATA { <a> <v> 1, 4 . GRAPH <n> { <a> <b> [ <c> (1 2) ] . } <z> <z> <z> }",
    "DELETE DATA { <a> <v> 1 . GRAPH <g> { <a> <v> 9 } }",
    "DELETE WHERE { ?s <v> ?o }",
    "DELETE { ?s ?p ?o } INSERT { GRAPH <x> { ?s ?p ?o } . _:q <old> ?o } WHERE { ?s ?p ?o }",
    "WITH <g> DELETE { ?s ?p ?o } INSERT { ?s <new> ?o } WHERE { ?s ?p ?o }",
    "INSERT { ?s <copy> ?o } USING <g> WHERE { ?s ?p ?o }",
    "INSERT { ?s <copy> ?o } USING NAMED <g> WHERE { GRAPH ?g { ?s ?p ?o } }",
    "INSERT { ?s <copy> ?o } USING NAMED <g> WHERE { ?s ?p ?o }",
    "INSERT DATA { _:n <t> 1 } ; INSERT { ?n <t> 2 . _:m <of> ?n } WHERE { ?n <t> 1 }"
    " ; DELETE { ?m <of> ?n } INSERT { ?m <foo> ?n } WHERE { ?m <of> ?n }",
    "INSERT { _:m <of> ?s } WHERE { ?s <v> ?o } ; DELETE { ?m <of> ?n } INSERT { ?m <foo> ?n } WHERE { ?m <of> ?n }",
    "COPY <g> TO <k> ; DELETE WHERE { GRAPH <k> { ?s <v> ?o } } ; MOVE <k> TO DEFAULT",
    "CLEAR ALL ; INSERT { <a> <c> ?n } WHERE { SELECT (COUNT(*) AS ?n) { ?s ?p ?o } }",
    "INSERT DATA { <a> <v> 77 } ; CREATE GRAPH <e>",
    "DROP GRAPH <nope>",
    "CLEAR SILENT GRAPH <nope> ; DROP NAMED ; CREATE GRAPH <g>",
    "INSERT { ?s <p> '020.50'^^<http://www.w3.org/2001/XMLSchema#decimal>, 'X'@EN } WHERE { ?s <v> 1 }",
    "DELETE { ?s <w> '20.50'^^<http://www.w3.org/2001/XMLSchema#decimal> } WHERE { ?s ?p ?o }",
    "INSERT { ?s ?p ?o . ?o ?p ?s } WHERE { ?s ?p ?o }",
    "INSERT { <a> <b> <<( ?s ?p ?o )>> } WHERE { ?s ?p ?o }",
    "DELETE WHERE { GRAPH ?g { ?s ?p ?o } }",
    "INSERT { GRAPH ?g { ?s <gg> ?o } } WHERE { GRAPH ?g { ?s ?p ?o } }"
    " ; DELETE { GRAPH ?g { ?s ?p ?o } } WHERE { GRAPH ?g { ?s ?p ?o FILTER(?p = <gg>) } }",
    "INSERT { <a> <b> 1 GRAPH <x> { <a> <b> 2 } <c> <d> 3 . GRAPH <x> { <a> <b> 4 . } . <e> <f> 5 } WHERE {}",
    "ADD <g> TO <g>",
    "MOVE SILENT <nope> TO <g>",
    "MOVE <nope> TO <g>",
    "COPY DEFAULT TO <e> ; ADD <e> TO <g> ; DROP GRAPH <e> ; CREATE GRAPH <e>",
    "",
    "INSERT DATA { <a> <b> <c> } ;",
]
REFUSED = [
    "DELETE { _:x <v> ?o } WHERE { ?s <v> ?o }",
    "INSERT DATA { ?x <v> 1 }",
    "INSERT DATA { <g> { <a> <b> <c> } }",
    "INSERT DATA { { <a> <b> <c> } }",
    "INSERT DATA { PREFIX a: <http://x> a:a a:b a:c }",
    "INSERT DATA { @prefix a: <http://x> . a:a a:b a:c }",
    "INSERT DATA { _:m <b> 1 } ; INSERT DATA { _:m <b> 2 }",
    "INSERT { <a> <b> 'x'^^?t } WHERE { ?s <p> ?t }",
    "INSERT DATA { <a> <b> <c> } ; ;",
    "INSERT DATA { <a> <b> <c> } INSERT DATA { <a> <b> <d> }",
    "SELECT * WHERE { ?s ?p ?o }",
]


@pytest.mark.parametrize("text", UPDATES)
def test_each_form_of_update(text):
    """Every operation of SPARQL 1.1 Update, alone and after others."""
    store = Store()
    store.update(DATA, base_iri=BASE)
    check(store, text)


def test_declarations_between_operations():
    """Oxigraph reads declarations only at the start of a request."""
    store = Store()
    store.update(DATA, base_iri=BASE)
    first, second = "INSERT DATA { <a> <b> 1 } ;", "INSERT { ?s x:b ?o } WHERE { ?s <b> ?o }"
    check(store, f"{first} PREFIX x: <http://x/> {second}", f"PREFIX x: <http://x/> {first} {second}")


@pytest.mark.parametrize("text", REFUSED)
def test_what_is_not_an_update_has_no_plan(text):
    """Where TriG is laxer than SPARQL, the plan is not."""
    store = Store()
    with pytest.raises(SyntaxError):
        store.update(text, base_iri=BASE)
    with pytest.raises(SparqlSyntaxError):
        planned(store, text)


@settings(max_examples=examples(600), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(data_blocks(), max_size=4), updates)
def test_a_plan_and_oxigraph_agree(data, text):
    """Random updates over random datasets: blank nodes, several graphs, several operations, failing ones."""
    store = Store()
    for block in data:
        store.update(f"{PROLOGUE} INSERT DATA {{ {block} }}", base_iri=BASE)
    check(store, text)


def asked_nothing(*_):
    raise AssertionError("it was asked")


SUBJECTS = ("<urn:a>", "<urn:b>")
OBJECTS = (
    "?o",
    "?p",
    "1",
    "020",
    "-1.50",
    "'x'",
    "'X'@EN",
    "<urn:a>",
    "[]",
    "_:b",
    "'2020-01-01T00:00:00+00:00'^^xsd:dateTime",
)
known_patterns = st.builds(
    "{} {} {}".format,
    st.sampled_from(SUBJECTS),
    st.sampled_from(["<urn:p>", "<urn:q>", "?p"]),
    st.sampled_from(OBJECTS),
)
known_groups = st.builds(
    str.format,
    st.sampled_from(["{}", "OPTIONAL {{ {} }}"]),
    st.builds(
        str.format,
        st.sampled_from(["{}", "{}", "GRAPH <urn:g> {{ {} }}", "GRAPH <urn:no> {{ {} }}"]),
        known_patterns,
    ),
)
known_updates = st.one_of(
    st.builds(
        "{} {{ {} }} WHERE {{ {} }}".format,
        st.sampled_from(
            [
                "DELETE { <urn:a> <urn:p> ?o . <urn:b> ?p ?o } INSERT",
                "WITH <urn:g> DELETE { <urn:a> ?p ?o } INSERT",
                "INSERT",
            ]
        ),
        st.sampled_from(
            ["<urn:a> <urn:p> 7", "<urn:b> <urn:q> ?o", "_:b <urn:p> ?p", "<urn:a> <urn:q> _:b . _:b ?p ?o"]
        ),
        known_groups,
    ),
    known_patterns.filter(lambda one: "[" not in one and "_:" not in one).map("DELETE WHERE {{ {} }}".format),
    st.builds("INSERT DATA {{ {} }}".format, known_patterns.filter(lambda one: "?" not in one)),
)


@settings(max_examples=examples(1500), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(
    st.lists(known_patterns.filter(lambda one: "?" not in one), max_size=8),
    st.lists(known_updates, min_size=1, max_size=4),
)
def test_what_is_looked_up_is_what_oxigraph_finds(data, texts):
    """Also what operations before it have changed; nobody else is asked."""
    declared = "PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "
    store = Store()
    store.update(
        f"{declared} INSERT DATA {{ GRAPH <urn:g> {{ {' . '.join(data[::2])} }} {' . '.join(data)} }}",
        base_iri=BASE,
    )
    text = declared + " ; ".join(texts)
    check(store, text)
    with suppress(SparqlSyntaxError):  # two blocks of data have a blank node label in common
        planned(store, text, Solving(asked_nothing, asked_nothing))


def test_a_graph_without_a_pattern_is_not_overlooked():
    """It has a solution only where the graph is there."""
    store = Store()
    store.update("INSERT DATA { <urn:a> <urn:p> 1 }")
    check(store, "INSERT { <urn:a> <urn:q> ?o } WHERE { GRAPH <urn:no> {} <urn:a> <urn:p> ?o }")


def test_functions_are_evaluated_once():
    """What UUID() gave is what is written."""
    store = Store()
    delta = planned(store, "INSERT { <a> <b> ?x . ?x <c> ?x } WHERE { BIND(UUID() AS ?x) }")
    assert delta is not None
    assert len({quad.object for quad in delta.inserted}) == 1


def test_blank_nodes_keep_their_identity():
    """A stored blank node that is deleted and inserted elsewhere is the same node."""
    store = Store()
    store.update("INSERT DATA { <a> <v> _:x }", base_iri=BASE)
    (node,) = [quad.object for quad in store]
    delta = planned(store, "DELETE { <a> <v> ?x } INSERT { <a> <w> ?x } WHERE { <a> <v> ?x }")
    assert delta is not None
    assert [quad.object for quad in delta.inserted] == [node]
