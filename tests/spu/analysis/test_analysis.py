"""Individual facts of the query analysis: patterns, keys, and reasons for full evaluation."""

from __future__ import annotations

from pathlib import Path

import pytest
from pyoxigraph import BlankNode, DefaultGraph, Literal, NamedNode, Quad, Variable
from support.plans import is_affected_by

from triplewire.broker.model import QuadDelta, Query, QueryForm
from triplewire.broker.sparql.tree import VOLATILE_FUNCTIONS
from triplewire.jsap import Profile
from triplewire.spu.analysis import GraphSet, analyze_query
from triplewire.spu.analysis.reasons import FullEvaluationReason
from triplewire.spu.analysis.shape_analysis import analyze_query_shape
from triplewire.spu.dataflow.planner.queries import plan_query

EX = "http://e/"
PREFIXES = {"": EX}
ROOT = Path(__file__).parents[3]


def node(name):
    return NamedNode(EX + name)


def quad(subject, predicate, object_, graph=None):
    terms = [node(part) if isinstance(part, str) else part for part in (subject, predicate, object_)]
    return Quad(*terms, DefaultGraph() if graph is None else node(graph))


def analyze_text(text, default=(), named=(), **more):
    return analyze_query(Query(text, default, named), None, PREFIXES, **more)


def key_names(text):
    """Return the names of each pattern's keys."""
    return [" ".join(key.value for key in analysis.key_variables) for analysis in analyze_text(text).triple_patterns]


# --- occurrences --------------------------------------------------------------------------------------------------


def test_pattern_matches_quads_by_constants_repeated_variables_and_graph():
    (analysis,) = analyze_text("SELECT * { ?s :p ?s }").triple_patterns

    assert analysis.match_quad(quad("a", "p", "a")) is not None
    assert analysis.match_quad(quad("a", "p", "b")) is None
    assert analysis.match_quad(quad("a", "q", "a")) is None
    assert analysis.match_quad(quad("a", "p", "a", "g")) is None
    assert analysis.match_quad(quad("a", "p", "a")) == {Variable("s"): node("a")}


def test_literal_in_a_query_pattern_is_converted_to_the_canonical_form_of_the_store():
    (analysis,) = analyze_text(
        'SELECT * { ?s :p 01.50 , "1"^^<http://www.w3.org/2001/XMLSchema#byte> }'
    ).triple_patterns[:1]

    decimal = Literal("1.5", datatype=NamedNode("http://www.w3.org/2001/XMLSchema#decimal"))
    assert analysis.object == decimal


@pytest.mark.parametrize(
    ("text", "default", "named", "union", "expected"),
    [
        ("SELECT * {?s ?p ?o}", (), (), False, GraphSet(frozenset(), includes_default_graph=True)),
        ("SELECT * {?s ?p ?o}", (), (), True, GraphSet(None, includes_default_graph=True)),
        ("SELECT * FROM :g {?s ?p ?o}", (), (), False, GraphSet(frozenset({node("g")}))),
        ("SELECT * FROM :g {?s ?p ?o}", (), (), True, GraphSet(frozenset({node("g")}))),
        ("SELECT * FROM NAMED :g {?s ?p ?o}", (), (), False, GraphSet(frozenset())),
        ("SELECT * FROM :g {?s ?p ?o}", (EX + "h",), (), True, GraphSet(frozenset({node("h")}))),
        ("SELECT * FROM :g {GRAPH :g {?s ?p ?o}}", (), (), False, GraphSet(frozenset())),
        ("SELECT * {GRAPH :g {?s ?p ?o}}", (), (EX + "g",), False, GraphSet(frozenset({node("g")}))),
        ("SELECT * {GRAPH ?g {?s ?p ?o}}", (), (), False, GraphSet(None, graph_variable=Variable("g"))),
        ("SELECT * {GRAPH ?g {?g ?p ?o}}", (), (), False, GraphSet(None)),
    ],
)
def test_graphs_a_pattern_reads_depend_on_from_clauses_request_dataset_and_union_setting(
    text, default, named, union, expected
):
    (analysis,) = analyze_text(text, default, named, union_default_graph=union).triple_patterns

    assert analysis.graphs == expected


def test_creating_an_empty_graph_affects_only_queries_whose_graph_clause_can_match_it():
    created = QuadDelta(frozenset(), frozenset(), frozenset({node("g")}))

    assert is_affected_by(analyze_text("SELECT * { GRAPH ?g {} }"), created)
    assert is_affected_by(analyze_text("SELECT * { GRAPH :g { OPTIONAL { ?s :p ?o } } }"), created)
    assert not is_affected_by(analyze_text("SELECT * { GRAPH :h {} }"), created)
    assert not is_affected_by(analyze_text("SELECT * { GRAPH ?g { ?s :p ?o OPTIONAL { ?s :q ?x } } }"), created)


def test_zero_length_path_matches_quads_that_mention_its_end_nodes():
    variable, constant = analyze_text("SELECT * { ?x :p* ?y }"), analyze_text("SELECT * { :a :p* ?y }")
    other, mine = quad("b", "q", "c"), quad("b", "q", "a")

    assert any(analysis.match_quad(other) is not None for analysis in variable.triple_patterns)
    assert not any(analysis.match_quad(other) is not None for analysis in constant.triple_patterns)
    assert any(analysis.match_quad(mine) is not None for analysis in constant.triple_patterns)


def test_describe_matches_quads_of_its_resource_and_of_blank_nodes():
    analysis = analyze_text("DESCRIBE :a")

    assert any(o.match_quad(quad("a", "p", "b")) is not None for o in analysis.triple_patterns)
    assert any(o.match_quad(quad(BlankNode("x"), "p", "b")) is not None for o in analysis.triple_patterns)
    assert not any(o.match_quad(quad("b", "p", "a")) is not None for o in analysis.triple_patterns)


# --- keys ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT ?v { ?s :p ?v ; :q ?w }", ["s v", "s w"]),
        ("SELECT DISTINCT ?v { ?s :p ?v ; :q ?w }", ["v", ""]),
        ("SELECT * { ?s :p ?o OPTIONAL { ?s :q ?x } }", ["o s", "s"]),
        # ?c is certain at the end but not yet in the OPTIONAL, so a row with another ?c can be removed
        ("SELECT * { ?a :p ?b OPTIONAL { ?c :q ?b } ?c :r ?d }", ["a b", "b", "d"]),
        ("SELECT * { ?s :p ?o OPTIONAL { ?x :q ?o OPTIONAL { ?s :r ?x } } }", ["o", "o", ""]),
        ("SELECT * { ?s :p ?o MINUS { ?s :q ?x } }", ["o s", "s"]),
        # with ?g substituted, the store would see it on both sides
        ("SELECT * { MINUS { ?s :p ?o } GRAPH ?g { ?s :q ?x } }", ["", ""]),
        ("SELECT * { ?s :p ?o FILTER NOT EXISTS { ?o :q ?x } }", ["o s", "o"]),
        ("SELECT * { { ?s :p ?o } UNION { ?s :q ?x } }", ["s", "s"]),
        ("SELECT * { ?s :p|:q ?o }", ["o s", "o s"]),
        ("SELECT * { ?s :p/:q ?o }", ["s", "o"]),
        ("SELECT * { ?s :p+ ?o }", [""]),
        ("SELECT ?s (COUNT(*) AS ?n) { ?s :p ?o } GROUP BY ?s", ["s"]),
        ("SELECT (COUNT(*) AS ?n) { ?s :p ?o }", [""]),
        ("SELECT * { ?s :p ?o { SELECT ?s (COUNT(*) AS ?n) { ?s :q ?o } GROUP BY ?s } }", ["s", "s"]),
        ("SELECT * { ?s :p ?o { SELECT ?o { ?s :q ?o } } }", ["o", "o"]),
        ("SELECT * { GRAPH ?g { ?s :p ?o OPTIONAL { ?o :q ?x } } }", ["g o s", "g o"]),
        ("SELECT * { ?s :p <<( ?a :q ?b )>> }", ["s"]),
        ("SELECT * { ?s :p ?o BIND(STR(?o) AS ?t) }", ["o s"]),
        ("SELECT * { { ?a :p ?b FILTER(!BOUND(?k)) } ?k :q ?a }", ["a b", "a"]),
        ("SELECT * { ?s :p [ :q ?o ] }", ["s", "o"]),
    ],
)
def test_analysis_finds_for_each_pattern_the_variables_that_identify_its_affected_rows(text, expected):
    analysis = key_names(text)

    assert sorted(expected) == sorted(analysis)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("SELECT * { ?s :p ?o } LIMIT 1", FullEvaluationReason.SLICE),
        ("SELECT REDUCED ?s { ?s :p ?o }", FullEvaluationReason.REDUCED),
        ("SELECT * { ?s :p ?o { SELECT ?s { ?s :q ?x } OFFSET 1 } }", FullEvaluationReason.SLICE),
        ("SELECT * { ?s :p ?o BIND(RAND() AS ?t) }", FullEvaluationReason.RAND),
        ("SELECT * { ?s :p ?o SERVICE <urn:x> { ?s ?p ?o } }", FullEvaluationReason.SERVICE),
        ("SELECT (COUNT(*) AS ?n) { ?s :p ?o }", FullEvaluationReason.UNGROUPED_AGGREGATE),
        (
            "SELECT ?s (SAMPLE(?o) AS ?x) { ?s :p ?o } GROUP BY ?s",
            FullEvaluationReason.SAMPLE,
        ),
        *(
            (f"SELECT ({name}() AS ?x) {{ ?s :p ?o }}", FullEvaluationReason[name])
            for name in sorted(VOLATILE_FUNCTIONS)
        ),
        ("DESCRIBE :a", FullEvaluationReason.DESCRIBE),
        ("SELECT * { ?s :p ?o LATERAL { ?s :q ?x } }", FullEvaluationReason.NOT_UNDERSTOOD),
        ("SELECT * { ?s :p ?o {| :q ?x |} }", FullEvaluationReason.NOT_UNDERSTOOD),
    ],
)
def test_query_that_cannot_be_evaluated_by_key_reports_the_reason(text, reason):
    analysis = analyze_text(text)

    assert reason in analysis.full_evaluation_reasons
    assert not any(o.key_variables for o in analysis.triple_patterns)


def test_comparisons_without_spaces_are_not_parsed_as_an_iri():
    assert key_names("SELECT * { ?s :p ?o FILTER(?s<?o&&?s>?o) }") == ["o s"]


def test_unparsable_query_is_affected_by_every_write():
    analysis = analyze_query(Query("SELECT nonsense \\ {"))

    assert analysis.is_affected_by_every_write
    assert is_affected_by(analysis, QuadDelta(frozenset({quad("a", "p", "b")}), frozenset()))
    assert analysis.form is None


# --- columns --------------------------------------------------------------------------------------------------------


def test_analysis_reports_query_form_and_projected_variables():
    assert analyze_text("ASK { ?s ?p ?o }").form is QueryForm.ASK
    assert analyze_text("SELECT * { ?s :p ?o OPTIONAL { ?a :p ?b } }").projected_variables == tuple(
        map(Variable, "soab")
    )


# --- cost -----------------------------------------------------------------------------------------------------------


def test_queries_that_differ_only_in_constants_are_analyzed_once():
    text = 'SELECT ?m ?t {{ ?m :to <urn:user:{}> ; :from ?f ; :text ?t . ?f :name "{}" OPTIONAL {{ ?m :at ?d }} }}'
    analyze_query_shape.cache_clear()
    for number in range(50):
        analyze_text(text.format(number, number))
    assert analyze_query_shape.cache_info().misses == 1
    assert analyze_query_shape.cache_info().hits >= 49


# --- the applications -------------------------------------------------------------------------------------------------


def test_chat_query_is_incremental_and_has_one_plan_for_all_users():
    profile = Profile.load(ROOT / "conf" / "chat" / "chat.jsap")
    mine, yours = (profile.query("SENT", receiver=f"urn:user:{name}") for name in ("me", "you"))

    one, two = plan_query(analyze_query(mine)), plan_query(analyze_query(yours))

    assert one.plan == two.plan
    assert NamedNode("urn:user:me") in one.instance.parameter_values
