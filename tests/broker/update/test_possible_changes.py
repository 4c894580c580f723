"""Predicting the possible changes of an update from its text and from the solutions of its WHERE clause."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode
from support.examples import examples
from support.remotes import covers_delta
from support.sparql_strategies import data_blocks, updates
from support.stores import EX, PROLOGUE, embedded

from triplewire.broker.config import SparqlConfig
from triplewire.broker.errors import BrokerError
from triplewire.broker.model import GraphStoreOperation, GraphStoreWrite, QuadPattern, Update
from triplewire.broker.update.possible_changes import NO_CHANGES, ChangePredictor

SPARQL = SparqlConfig()
DEFAULT = DefaultGraph()
XSD = "http://www.w3.org/2001/XMLSchema#"


def make_predictor(*, apart=True):
    return ChangePredictor(SPARQL.prefixes, SPARQL.base_iri, is_default_graph_separate=apart)


def predicted_patterns(text, *, apart=True):
    """Return the predicted patterns, with `*` for a wildcard, `_` for a blank node and `-` for the default graph."""
    prediction = make_predictor(apart=apart).predict_update(PROLOGUE + text)
    assert prediction is not None
    return {" ".join(map(format_term, pattern)) for pattern in prediction.possible_changes.quad_patterns}


def format_term(term):
    if term is None or isinstance(term, BlankNode | DefaultGraph):
        return {type(None): "*", BlankNode: "_", DefaultGraph: "-"}[type(term)]
    return term.value.removeprefix(EX)


# --- predictions from the text ---


@pytest.mark.parametrize(
    ("text", "patterns"),
    [
        ("INSERT DATA { :a :p 1 . GRAPH :g { :a :p 'x' , [ :q 2 ] } }", ["a p 1 -", "a p x g", "a p _ g", "_ q 2 g"]),
        ("DELETE DATA { :a :p 1 }", ["a p 1 -"]),
        ("INSERT DATA { }", []),
        ("DELETE { ?s :p ?o } INSERT { ?s :p 5 } WHERE { ?s :p ?o }", ["* p * -", "* p 5 -"]),
        ("INSERT { ?s :p _:new } WHERE { ?s ?p ?o }", ["* p * -"]),
        ("WITH :g DELETE { :a ?p ?o . GRAPH :h { ?s :q ?o } } WHERE { :a ?p ?o }", ["a * * g", "* q * h"]),
        ("INSERT { GRAPH ?g { :a :p :b } } WHERE { GRAPH ?g {} }", ["a p b *"]),
        ("DELETE WHERE { GRAPH :g { :a ?p ?o } }", ["a * * g"]),
        ("CLEAR GRAPH :g ; DROP DEFAULT", ["* * * g", "* * * -"]),
        ("CLEAR NAMED", ["* * * *"]),
        ("DROP SILENT ALL", ["* * * *"]),
        ("COPY :a TO :b ; ADD DEFAULT TO :c ; MOVE :d TO :e", ["* * * b", "* * * c", "* * * d", "* * * e"]),
        ("LOAD <http://x/> INTO GRAPH :g", ["* * * g"]),
        ("INSERT DATA { :a :p 1 } ; DELETE WHERE { ?s :q ?o }", ["a p 1 -", "* q * -"]),
    ],
)  # fmt: skip
def test_variables_and_cleared_graphs_become_wildcards_in_the_predicted_changes(text, patterns):
    assert predicted_patterns(text) == set(patterns)


def test_create_graph_predicts_a_graph_but_no_quads():
    """CREATE changes only the solutions of `GRAPH ?g {}`."""
    prediction = make_predictor().predict_update("CREATE GRAPH <urn:g>")
    assert (
        prediction.possible_changes.quad_patterns,
        prediction.possible_changes.created_or_dropped_graphs,
    ) == (
        frozenset(),
        {NamedNode("urn:g")},
    )


def test_default_graph_write_is_predicted_to_touch_any_graph_unless_graphs_are_separate():
    assert predicted_patterns("INSERT DATA { :a :p 1 . GRAPH :g { :a :p 2 } }", apart=False) == {
        "a p 1 *",
        "a p 2 g",
    }
    assert predicted_patterns("CLEAR DEFAULT", apart=False) == {"* * * *"}
    assert predicted_patterns("WITH :g DELETE { ?s :p ?o } WHERE { ?s :p ?o }", apart=False) == {"* p * g"}


@pytest.mark.parametrize(
    ("written", "kept", "datatype"),
    [("01", "1", "integer"), ("020.50", "20.5", "decimal"), ("1.0", "1", "float"), ("1", "true", "boolean")],
)
@pytest.mark.parametrize(
    "text", ["INSERT DATA {{ :a :p {} }}", "INSERT {{ ?s :p {} }} WHERE {{ ?s :p ?o . BIND(1 AS ?x) }}"]
)
def test_predicted_literals_are_canonical(text, written, kept, datatype):
    """The constants of subscriptions are canonical too."""
    prediction = make_predictor().predict_update(PROLOGUE + text.format(f'"{written}"^^<{XSD}{datatype}>'))
    (pattern,) = prediction.possible_changes.quad_patterns
    assert pattern.object == Literal(kept, datatype=NamedNode(XSD + datatype))


@pytest.mark.parametrize(
    "text",
    [
        "SELECT * { ?s ?p ?o }",
        "INSERT DATA {",
        "INSERT DATA { undeclared:x :p 1 }",
        "INSERT DATA { << :a :p :b >> :q 1 }",
        "INSERT DATA { :a :p :b {| :q 1 |} }",
        "DEFINE sql:log-enable 2 INSERT DATA { :a :p 1 }",
        "INSERT DATA { <urn:a> <urn:p> '\ud800' }",
    ],
)
def test_text_that_cannot_be_analyzed_has_no_prediction(text):
    assert make_predictor().predict_update(PROLOGUE + text) is None


def test_graph_merge_is_predicted_to_change_its_triples_and_replace_or_drop_the_whole_graph():
    triples = "<urn:a> <urn:p> _:b ."
    merged = make_predictor().predict_graph_write(GraphStoreWrite(GraphStoreOperation.MERGE, "urn:g", triples))
    ((subject, predicate, object_, graph),) = merged.quad_patterns
    assert (subject.value, predicate.value, graph.value) == ("urn:a", "urn:p", "urn:g")
    assert isinstance(object_, BlankNode)
    assert merged.created_or_dropped_graphs == {NamedNode("urn:g")}
    for edit in (GraphStoreOperation.REPLACE, GraphStoreOperation.DROP):
        changes = make_predictor().predict_graph_write(GraphStoreWrite(edit, None, triples))
        assert changes.quad_patterns == {QuadPattern(None, None, None, DEFAULT)}
    assert make_predictor(apart=False).predict_graph_write(
        GraphStoreWrite(GraphStoreOperation.DROP, None)
    ).quad_patterns == {QuadPattern(None, None, None, None)}


def test_dataset_merge_is_predicted_like_insert_data():
    quads = "<urn:a> <urn:p> <urn:b> .\n<urn:a> <urn:p> <urn:c> <urn:g> ."
    write = GraphStoreWrite(GraphStoreOperation.MERGE, None, quads, is_whole_dataset=True)
    update = "INSERT DATA { <urn:a> <urn:p> <urn:b> GRAPH <urn:g> { <urn:a> <urn:p> <urn:c> } }"
    assert make_predictor().predict_graph_write(write) == make_predictor().predict_update(update).possible_changes


# --- predictions from the solutions ---


def solutions_query(text, *, using=(), named=()):
    predictor = make_predictor()
    prediction = predictor.predict_update(PROLOGUE + text)
    return predictor.build_where_solutions_query(prediction, Update(text, using, named), 10)


MODIFY = "DELETE { ?s :p ?o } WHERE { ?s :p ?o }"


@pytest.mark.parametrize(
    ("text", "graphs", "dataset"),
    [
        (MODIFY, {}, ((), ())),
        (MODIFY, {"using": ("urn:g",), "named": ("urn:h",)}, (("urn:g",), ("urn:h",))),
        ("DELETE { ?s :p ?o } USING :g USING NAMED :h WHERE { ?s :p ?o }", {}, ((f"{EX}g",), (f"{EX}h",))),
        (f"WITH :g {MODIFY}", {}, ((f"{EX}g",), ())),
    ],
)
def test_select_derived_from_an_update_uses_the_same_graphs_as_its_where_clause(text, graphs, dataset):
    query = solutions_query(text, **graphs)
    assert " SELECT DISTINCT ?s ?o WHERE { ?s " in query.sparql
    assert query.sparql.endswith(" LIMIT 10")
    assert (query.default_graphs, query.named_graphs) == dataset


@pytest.mark.parametrize(
    ("text", "graphs"),
    [
        ("INSERT DATA { :a :p 1 }", {}),
        ("INSERT DATA { :a :p 1 } ; DELETE { ?s :p ?o } WHERE { ?s :p ?o }", {}),
        ("INSERT { :a :p 1 } WHERE { ?s :p ?o }", {}),
        ("WITH :g DELETE { ?s :p ?o } WHERE { GRAPH :h { ?s :p ?o } }", {}),
        (f"WITH :g {MODIFY}", {"using": ("urn:g",)}),
        ("INSERT { ?s :p ?x } WHERE { ?s :p ?o BIND(UUID() AS ?x) }", {}),
        ("INSERT { ?s :p ?x } WHERE { ?s :p ?o BIND(rand() AS ?x) }", {}),
        ("INSERT { ?s :p ?x } WHERE { ?s :p ?o BIND(NOW() AS ?x) }", {}),
        ("INSERT { ?s :p ?x } WHERE { ?s :p ?o BIND(:f(?o) AS ?x) }", {}),
        ("INSERT { ?s :q ?o } WHERE { { SELECT ?s ?o { ?s :p ?o } LIMIT 1 } }", {}),
    ],
)
def test_no_select_is_derived_from_an_update_if_it_is_useless_or_could_give_other_solutions(text, graphs):
    """The cases have no variables, an earlier change, another dataset, or nondeterministic solutions."""
    assert solutions_query(text, **graphs) is None


def predict_with_solutions(store, predictor, text, update):
    """Narrow a prediction by evaluating its solutions query on an embedded store."""
    prediction = predictor.predict_update(text)
    query = predictor.build_where_solutions_query(prediction, update, 10**6) if prediction is not None else None
    return None if query is None else predictor.narrow_with_where_solutions(prediction, store.evaluate(query))


def test_where_solutions_narrow_the_predicted_changes_to_the_matched_subjects():
    store = embedded()
    store.apply_update(Update(PROLOGUE + "INSERT DATA { :a :name 'x' ; :value 1 . :b :name 'y' ; :value 2 }"))
    template = (
        "DELETE { ?s :value ?v } INSERT { ?s :value 5 ; :by [] } WHERE { ?s :name '%s' ; :value ?v } ; CLEAR GRAPH :g"
    )
    update = Update(PROLOGUE + template % "x")
    changes = predict_with_solutions(store, make_predictor(), update.sparql, update)
    assert {" ".join(map(format_term, pattern)) for pattern in changes.quad_patterns} == {
        "a value 1 -",
        "a value 5 -",
        "a by _ -",
        "* * * g",
    }
    update = Update(PROLOGUE + template.removesuffix(" ; CLEAR GRAPH :g") % "z")
    assert predict_with_solutions(store, make_predictor(), update.sparql, update) == NO_CHANGES


DATASETS = st.sampled_from([(), (), (f"{EX}g",), (f"{EX}g", f"{EX}h")])


@settings(max_examples=examples(400), deadline=None)
@given(st.lists(data_blocks(), max_size=5), updates, DATASETS, DATASETS)
def test_exact_delta_is_always_within_the_prediction(data, text, using, named):
    store = embedded()
    for block in data:
        store.apply_update(Update(f"{PROLOGUE} INSERT DATA {{ {block} }}"))
    update = Update(text, using, named)
    predictor = make_predictor()
    prediction = predictor.predict_update(text)
    try:
        narrowed = predict_with_solutions(store, predictor, text, update)
        delta = store.apply_update(update)
    except BrokerError:
        return  # a failed update changes nothing
    assert prediction is not None, "the planner has read it, too"
    assert covers_delta(prediction.possible_changes, delta)
    if narrowed is not None:
        assert covers_delta(narrowed, delta)
