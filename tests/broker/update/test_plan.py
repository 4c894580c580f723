"""The planned delta of an update equals what Oxigraph does with the same text."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from pyoxigraph import NamedNode, Store
from support.examples import examples
from support.reference_updates import apply_reference_update, clone_store
from support.sparql_strategies import PROLOGUE, data_blocks, updates
from w3c.isomorphism import isomorphic

from triplewire.broker.errors import BrokerError, SparqlSyntaxError
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.update.operations import UpdateOperationParser
from triplewire.broker.update.plan import UpdateDeltaBuilder

BASE = "http://localhost/"
# Shared by all tests, so that most texts hit the cache of shapes.
PARSER = UpdateOperationParser({"xsd": "http://www.w3.org/2001/XMLSchema#"}, BASE)
DATA = """
    INSERT DATA { <a> <v> 1, 2, 3 . <b> <v> _:x . _:x <w> "020.5"^^<http://www.w3.org/2001/XMLSchema#decimal>
                  GRAPH <g> { <a> <v> 9 . _:x <q> <a> } } ; CREATE GRAPH <e>"""


def plan_delta(store: Store, text: str):
    """Return the delta of an update."""
    return UpdateDeltaBuilder(store, "", PARSER.parse(text), BASE).compute_delta()


def as_tuples(quads) -> list:
    return [(quad.subject, quad.predicate, quad.object, quad.graph_name) for quad in quads]


def assert_plan_matches_oxigraph(store: Store, text: str, for_oxigraph: str | None = None) -> None:
    """Assert that the planned delta is minimal, has the effect of `Store.update`, and is computed without writing."""
    reference, before, graphs = clone_store(store), set(store), set(store.named_graphs())
    try:
        apply_reference_update(reference, for_oxigraph or text, base_iri=BASE)
    except (SyntaxError, RuntimeError) as error:
        oxigraph_error: Exception | None = error
    else:
        oxigraph_error = None
    try:
        delta = plan_delta(store, text)
    except (BrokerError, SyntaxError, RuntimeError):
        assert oxigraph_error is not None, text
        delta = None
    assert set(store) == before, "a plan writes nothing"
    assert set(store.named_graphs()) == graphs
    if oxigraph_error is not None:
        # A text that only Oxigraph's parser rejects is caught by that parser earlier.
        assert delta is None or isinstance(oxigraph_error, SyntaxError), text
        return
    assert delta is not None, text
    assert delta.deleted <= before
    assert not delta.inserted & before
    assert isomorphic(as_tuples((before - delta.deleted) | delta.inserted), as_tuples(reference)), text
    implied = {quad.graph_name for quad in delta.inserted if isinstance(quad.graph_name, NamedNode)}
    assert graphs - delta.dropped_graphs | delta.created_graphs | implied == set(reference.named_graphs()), text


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
    "COPY <e> TO <g> ; COPY SILENT <g> TO DEFAULT ; INSERT { <a> <sees> ?o } WHERE { ?s ?p ?o }",
    "MOVE SILENT <g> TO <k> ; MOVE SILENT <g> TO <k> ; INSERT { ?s ?p ?o } WHERE { GRAPH <k> { ?s ?p ?o } }",
    "COPY DEFAULT TO <e> ; ADD <e> TO <g> ; DROP GRAPH <e> ; CREATE GRAPH <e>",
    "",
    "INSERT DATA { <a> <b> <c> } ;",
]
INVALID_UPDATES = [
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
def test_planned_changes_equal_those_that_oxigraph_makes_for_every_kind_of_operation(text):
    store = OxigraphStore()
    store.update(DATA, base_iri=BASE)
    assert_plan_matches_oxigraph(store, text)


@pytest.mark.parametrize("keyword", ["COPY", "MOVE"])
@pytest.mark.parametrize("target", ["<g>", "DEFAULT"])
def test_transfer_from_a_missing_graph_leaves_the_target_alone(keyword, target):
    store = OxigraphStore()
    store.update(DATA, base_iri=BASE)
    with pytest.raises(BrokerError, match="stagign"):
        plan_delta(store, f"{keyword} <stagign> TO {target}")
    assert not plan_delta(store, f"{keyword} SILENT <stagign> TO {target}")


def test_declarations_between_operations_are_accepted():
    """Oxigraph reads declarations only at the start of a request."""
    store = OxigraphStore()
    store.update(DATA, base_iri=BASE)
    first, second = "INSERT DATA { <a> <b> 1 } ;", "INSERT { ?s x:b ?o } WHERE { ?s <b> ?o }"
    assert_plan_matches_oxigraph(
        store, f"{first} PREFIX x: <http://x/> {second}", f"PREFIX x: <http://x/> {first} {second}"
    )


@pytest.mark.parametrize("text", INVALID_UPDATES)
def test_text_that_is_valid_trig_but_invalid_sparql_is_rejected(text):
    store = OxigraphStore()
    with pytest.raises(SyntaxError):
        store.update(text, base_iri=BASE)
    with pytest.raises(SparqlSyntaxError):
        plan_delta(store, text)


@pytest.mark.slow
@settings(max_examples=examples(600), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(data_blocks(), max_size=4), updates)
def test_plan_matches_oxigraph_for_random_updates_and_datasets(data, text):
    store = OxigraphStore()
    for block in data:
        store.update(f"{PROLOGUE} INSERT DATA {{ {block} }}", base_iri=BASE)
    assert_plan_matches_oxigraph(store, text)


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
lookup_patterns = st.builds(
    "{} {} {}".format,
    st.sampled_from(SUBJECTS),
    st.sampled_from(["<urn:p>", "<urn:q>", "?p"]),
    st.sampled_from(OBJECTS),
)
lookup_groups = st.builds(
    str.format,
    st.sampled_from(["{}", "OPTIONAL {{ {} }}"]),
    st.builds(
        str.format,
        st.sampled_from(["{}", "{}", "GRAPH <urn:g> {{ {} }}", "GRAPH <urn:no> {{ {} }}"]),
        lookup_patterns,
    ),
)
lookup_updates = st.one_of(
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
        lookup_groups,
    ),
    lookup_patterns.filter(lambda pattern: "[" not in pattern and "_:" not in pattern).map(
        "DELETE WHERE {{ {} }}".format
    ),
    st.builds("INSERT DATA {{ {} }}".format, lookup_patterns.filter(lambda pattern: "?" not in pattern)),
)


@pytest.mark.slow
@settings(max_examples=examples(1500), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(
    st.lists(lookup_patterns.filter(lambda pattern: "?" not in pattern), max_size=8),
    st.lists(lookup_updates, min_size=1, max_size=4),
)
def test_single_pattern_matches_oxigraph_and_sees_earlier_operations(data, texts):
    declared = "PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "
    store = OxigraphStore()
    store.update(
        f"{declared} INSERT DATA {{ GRAPH <urn:g> {{ {' . '.join(data[::2])} }} {' . '.join(data)} }}",
        base_iri=BASE,
    )
    text = declared + " ; ".join(texts)
    assert_plan_matches_oxigraph(store, text)


def test_update_with_an_empty_pattern_on_a_missing_graph_has_the_same_effect_as_in_oxigraph():
    store = OxigraphStore()
    store.update("INSERT DATA { <urn:a> <urn:p> 1 }")
    assert_plan_matches_oxigraph(store, "INSERT { <urn:a> <urn:q> ?o } WHERE { GRAPH <urn:no> {} <urn:a> <urn:p> ?o }")


def test_uuid_is_evaluated_once_per_solution():
    store = OxigraphStore()
    delta = plan_delta(store, "INSERT { <a> <b> ?x . ?x <c> ?x } WHERE { BIND(UUID() AS ?x) }")
    assert delta is not None
    assert len({quad.object for quad in delta.inserted}) == 1


def test_blank_node_deleted_and_reinserted_under_another_predicate_keeps_its_identity():
    store = OxigraphStore()
    store.update("INSERT DATA { <a> <v> _:x }", base_iri=BASE)
    (node,) = [quad.object for quad in store]
    delta = plan_delta(store, "DELETE { <a> <v> ?x } INSERT { <a> <w> ?x } WHERE { <a> <v> ?x }")
    assert delta is not None
    assert [quad.object for quad in delta.inserted] == [node]


@pytest.mark.slow
def test_random_templates_with_shared_parts_match_oxigraph(monkeypatch):
    monkeypatch.setattr("triplewire.broker.update.template_fragments._MIN_QUADS_IN_SHARED_FRAGMENT", 2)
    monkeypatch.setattr("triplewire.broker.update.template_fragments._MAX_REMEMBERED_COMBINATIONS", 3)
    rng = Random(1)
    store = OxigraphStore()
    store.update(DATA, base_iri=BASE)

    def draw_template(subjects):
        blocks = []
        for _ in range(3):
            term = rng.choice(["1", "?o", "?w", "<<( ?s <v> ?o )>>"])
            triples = f"{rng.choice(subjects)} <v> {term} ; <u> {rng.choice([term, term, '2'])} ."
            blocks.append(rng.choice([triples, triples, f"GRAPH <k> {{ {triples} }}"]))
        return " ".join(blocks)

    # This operation needs a dry run, and reveals what the first one has left there.
    count = "INSERT { <n> <n> ?n } WHERE { SELECT (COUNT(*) AS ?n) { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?u ?o } } } }"
    for _ in range(60):
        where = rng.choice(["?s ?p ?o", "?s <v> ?o OPTIONAL { ?o <w> ?w }", "?s <absent> ?o"])
        templates = f"DELETE {{ {draw_template(['<a>', '?s'])} }} INSERT {{ {draw_template(['<a>', '?s', '[]'])} }}"
        operation = f"{rng.choice(['', 'WITH <g>'])} {templates} WHERE {{ {where} }}"
        assert_plan_matches_oxigraph(store, rng.choice([operation, f"{operation} ; {count}"]))
