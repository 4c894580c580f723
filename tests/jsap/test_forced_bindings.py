"""Substitution of single values for the forced variables of a SPARQL text."""

from __future__ import annotations

import pyoxigraph as ox
import pytest
from hypothesis import given
from hypothesis import strategies as st

from triplewire.broker.errors import ProfileError
from triplewire.jsap.forced_bindings import bind, format_similar_or_all_names_hint
from triplewire.jsap.terms import UNDEF, ForcedBinding

URI = {"v": ForcedBinding("uri")}
LITERAL = {"v": ForcedBinding("literal")}
PREFIXES = {"p": "urn:p"}
DATA = "INSERT DATA {<urn:a> <urn:p> 1, 2 . <urn:b> <urn:p> 3 . <urn:a> <urn:q> <urn:b> . <urn:b> <urn:q> <urn:a>}"


def _bind_v(text, value="urn:a", declared=URI):
    return bind(text, declared, {"v": value}, {})


def _query_rows(text):
    """Evaluate a query on a small store, and return its sorted rows as strings."""
    store = ox.Store()
    store.update(DATA)
    return sorted([str(node) for node in row] for row in store.query(text))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("ASK {?v ?p $v}", "ASK {<urn:a> ?p <urn:a>}"),
        ("ASK {?s ?p ?v.?s ?p ?v;?q ?v,?v}", "ASK {?s ?p <urn:a> .?s ?p <urn:a> ;?q <urn:a>,<urn:a>}"),
        ("ASK {?vv ?v_ ?v1 . ?w ?x 'v'}", "ASK {?vv ?v_ ?v1 . ?w ?x 'v'}"),
        ("ASK {?s ?p '?v', \"$v\", '''?v'''}", "ASK {?s ?p '?v', \"$v\", '''?v'''}"),
        ("ASK {?s ?p <?v>, <urn:?v> } # ?v", "ASK {?s ?p <?v>, <urn:?v> } # ?v"),
        ("ASK {?s ?p ?v # ?v\n}", "ASK {?s ?p <urn:a> # ?v\n}"),
        ("ASK {?s ?p ?o FILTER(?o<?v)}", "ASK {?s ?p ?o FILTER(?o< <urn:a>)}"),
        ("ASK {?s ?p ?o FILTER(?v-1=?v)}", "ASK {?s ?p ?o FILTER(<urn:a> -1= <urn:a>)}"),
        ("SELECT*FROM?v{}", "SELECT*FROM <urn:a> {}"),
        ("DROP SILENT GRAPH ?v", "DROP SILENT GRAPH <urn:a>"),
        (
            "WITH ?v INSERT {?s ?p ?v} USING ?v WHERE {}",
            "WITH <urn:a> INSERT {?s ?p <urn:a>} USING <urn:a> WHERE {}",
        ),
    ],
)
def test_binding_leaves_longer_names_strings_comments_and_iris_unchanged(text, expected):
    assert _bind_v(text) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT ?v ?o {?v <urn:p> ?o}", [["<urn:a>", "1"], ["<urn:a>", "2"]]),
        ("SELECT DISTINCT ?v {?v <urn:p> ?o}", [["<urn:a>"]]),
        ("SELECT ?v (COUNT(?o) AS ?n) {?v <urn:p> ?o} GROUP BY ?v", [["<urn:a>", "2"]]),
        (
            "SELECT ?v (COUNT(DISTINCT ?v) AS ?n) {?v <urn:p> ?o} GROUP BY ?v HAVING (?v = ?v)",
            [["<urn:a>", "1"]],
        ),
        ("SELECT ?o {?v <urn:p> ?o} ORDER BY ?v DESC(?v) ?o", [["1"], ["2"]]),
        ("SELECT ?o {?v <urn:p> ?o FILTER BOUND(?v)}", [["1"], ["2"]]),
        ("SELECT ?o {?v <urn:p> ?o FILTER (!BOUND(?v))}", []),
        ("SELECT ?o {?v <urn:p> ?o} HAVING BOUND(?v) ", None),
        ("SELECT ?v ?o {{SELECT ?v ?o {?v <urn:p> ?o}}}", [["<urn:a>", "1"], ["<urn:a>", "2"]]),
        ("SELECT ?v ?x {{SELECT ?v {?v <urn:p> ?o}} ?v <urn:q> ?x}", [["<urn:a>", "<urn:b>"]] * 2),
        ("SELECT ?v ?x {{SELECT DISTINCT ?v {?v <urn:p> ?o}} ?v <urn:q> ?x}", [["<urn:a>", "<urn:b>"]]),
        ("SELECT ?v ?n {{SELECT ?v (COUNT(*) AS ?n) {?v <urn:p> ?o} GROUP BY ?v}}", [["<urn:a>", "2"]]),
        ("SELECT ?v {{SELECT * {{SELECT ?v {?v <urn:q> ?o}}}}}", [["<urn:a>"]]),
        ("SELECT (?v AS ?w) ?v {}", [["<urn:a>", "<urn:a>"]]),
        ("SELECT (STR(?v) AS ?w) {} VALUES ?x {?v}", [['"urn:a"']]),
        ("SELECT ?o {VALUES ?s {?v <urn:b>} ?s <urn:p> ?o}", [["1"], ["2"], ["3"]]),
        ("SELECT * {?v <urn:p> ?o}", [["1"], ["2"]]),
        ("SELECT ?x {?x <urn:q> ?y FILTER NOT EXISTS {?v <urn:q> ?x}}", [["<urn:a>"]]),
    ],
)
def test_select_with_a_value_substituted_for_a_variable_returns_only_matching_rows(text, expected):
    if expected is None:
        ox.Store().query(_bind_v("SELECT (COUNT(*) AS ?n) {?v <urn:p> ?o} HAVING BOUND(?v)"))
    else:
        short = [
            [
                node.replace("^^<http://www.w3.org/2001/XMLSchema#integer>", "").strip('"')
                if "integer" in node
                else node
                for node in row
            ]
            for row in _query_rows(_bind_v(text))
        ]
        assert short == expected


def test_construct_and_describe_return_triples_after_an_iri_is_substituted():
    store = ox.Store()
    store.update(DATA)
    triples = list(store.query(_bind_v("CONSTRUCT {?v <urn:r> ?o} WHERE {?v <urn:p> ?o}")))
    assert {str(triple.subject) for triple in triples} == {"<urn:a>"}
    assert list(store.query(_bind_v("DESCRIBE ?v")))


@pytest.mark.parametrize(
    "text",
    [
        "SELECT * {BIND(1 AS ?v)}",
        "SELECT (1 AS ?v) {}",
        "SELECT * {VALUES ?v {1}}",
        "SELECT * {VALUES (?x ?v) {(1 2)}}",
        "SELECT (COUNT(*) AS ?n) {} GROUP BY (1 as $v)",
        "INSERT {?s ?p ?v} WHERE {BIND(UUID() AS ?v)}",
    ],
)
@pytest.mark.parametrize("value", ["urn:a", ["urn:a", "urn:b"]])
def test_variable_assigned_by_as_or_values_cannot_be_bound(text, value):
    with pytest.raises(ProfileError, match=r"v: \?v can't be bound: the SPARQL text assigns it"):
        _bind_v(text, value)


def test_blank_node_is_rejected_in_select_but_allowed_in_insert_data():
    declared = {"v": ForcedBinding("bnode")}
    for text in ("SELECT ?v {?v ?p ?o}", "SELECT ?o {?v ?p ?o} GROUP BY ?v"):
        with pytest.raises(ProfileError, match=r"v: .*blank node"):
            _bind_v(text, "_:x", declared)
    store = ox.Store()
    store.update(_bind_v("INSERT DATA {?v <urn:p> 1 ; <urn:q> ?v}", "_:x", declared))
    assert len({quad.subject for quad in store}) == 1


@pytest.mark.parametrize(
    "text",
    [
        "ASK {?v <urn:p> ?o}",
        "CONSTRUCT WHERE {?v <urn:p> ?o}",
        "DELETE {?room <urn:p> ?old} WHERE {?v <urn:target> ?room . ?room <urn:p> ?old}",
        "INSERT {?v <urn:p> 1} WHERE {GRAPH ?g {?v <urn:p> ?o}}",
        "DELETE WHERE {?v <urn:p> ?o}",
    ],
)
@pytest.mark.parametrize("node", [ox.BlankNode("b0"), {"type": "bnode", "value": "b0"}])
def test_blank_node_cannot_be_bound_to_a_variable_in_a_graph_pattern(text, node):
    """In a pattern, a blank node would match every term."""
    with pytest.raises(ProfileError, match="v: SPARQL can't name a blank node"):
        _bind_v(text, node, LITERAL)


@pytest.mark.parametrize(
    "text",
    [
        "INSERT {GRAPH <urn:g> {?v <urn:p> 1}} WHERE {}",
        "CONSTRUCT {?v <urn:p> ?o} WHERE {?s <urn:p> ?o}",
        "DELETE {?s <urn:p> ?o} INSERT {?s <urn:p> ?v} WHERE {?s <urn:p> ?o}",
    ],
)
def test_blank_node_can_be_bound_to_a_variable_in_an_insert_or_construct_template(text):
    assert "_:b0" in _bind_v(text, "_:b0", {"v": ForcedBinding("bnode")})


def test_relative_iri_value_requires_a_base():
    for value in ("room1", "<room1>", "#room1", ""):
        with pytest.raises(ProfileError, match="v: "):
            _bind_v("ASK {?v ?p ?o}", value)
    assert _bind_v("BASE <urn:b:> ASK {?v ?p ?o}", "room1") == "BASE <urn:b:> ASK {<room1> ?p ?o}"
    assert bind("ASK {?v ?p ?o}", {"v": ForcedBinding("uri", "room1")}, {}, {}) == "ASK {<room1> ?p ?o}"


def test_binding_undef_replaces_the_variable_only_inside_values_blocks():
    text = "SELECT ?v {VALUES ?s {?v} ?s <urn:q> ?v FILTER BOUND(?v)} ORDER BY ?v"
    for value in (UNDEF, "UNDEF"):
        bound = _bind_v(text, value)
        assert bound == text.replace("{?v}", "{UNDEF}")
        assert _query_rows(bound) == [["<urn:a>"], ["<urn:b>"]]
    assert _bind_v("ASK {?s ?p ?v}", "UNDEF", LITERAL) == 'ASK {?s ?p "UNDEF"}'


def test_missing_value_error_names_the_variable_and_entry():
    with pytest.raises(ProfileError, match=r"\?v needs a value; it has no default") as raised:
        bind("ASK {?v ?p ?o}", URI, {}, {}, path="queries.Q.forcedBindings")
    assert raised.value.path == "queries.Q.forcedBindings.v"


def test_default_is_used_if_value_is_missing_or_none():
    declared = {"v": ForcedBinding("literal", "x"), "w": ForcedBinding("literal", "")}
    assert bind("ASK {?s ?v ?w}", declared, {}, {}) == 'ASK {?s "x" ""}'
    assert bind("ASK {?s ?v ?w}", declared, {"v": None}, {}) == 'ASK {?s "x" ""}'
    with pytest.raises(ProfileError, match="needs a value"):
        bind("ASK {?v ?p ?o}", {"v": ForcedBinding("uri", "")}, {}, {})


def test_value_for_unknown_variable_is_rejected_with_a_suggestion():
    declared = {"sender": ForcedBinding("uri"), "receiver": ForcedBinding("uri")}
    with pytest.raises(
        ProfileError, match=r"reciever: no forced binding is called 'reciever'; did you mean receiver\?"
    ):
        bind("ASK {}", declared, {"reciever": "urn:a"}, {})


def test_text_without_forced_bindings_is_unchanged():
    assert bind("ASK {?v ?p ?o}", {}, {}, {}) == "ASK {?v ?p ?o}"
    with pytest.raises(ProfileError, match="there are none"):
        bind("ASK {?v ?p ?o}", {}, {"v": 1}, {})


@given(st.permutations(["?a", "?ab", "$a", "?b", "?ba"]), st.sampled_from([" ", ".", "\n", "}", "<", "^"]))
def test_variables_with_a_common_prefix_are_not_confused(variables, between):
    text = between.join(variables)
    bound = bind(text, {"a": ForcedBinding("uri", "urn:x")}, {}, {})
    assert bound.count("<urn:x>") == 2
    assert bound.count("?ab") == bound.count("?ba") == 1


def test_suggestion_lists_similar_names_or_else_all_names():
    assert format_similar_or_all_names_hint("sende", ["sender", "x"]) == "; did you mean sender?"
    assert format_similar_or_all_names_hint("q", ["b", "a"]) == "; there are a, b"
    assert format_similar_or_all_names_hint("qqqq", [f"n{index:02}" for index in range(12)]).endswith("n09, and 2 more")
    assert format_similar_or_all_names_hint("q", []) == "; there are none"
