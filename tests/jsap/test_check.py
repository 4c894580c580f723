"""Validation of whole profile files with `check`."""

from __future__ import annotations

import json

import pytest

from triplewire.jsap import Problem, check


@pytest.fixture
def problems(tmp_path):
    """Return a function that writes a document to a file and lists its problems."""

    def check_document(document):
        path = tmp_path / "p.jsap"
        path.write_text(document if isinstance(document, str) else json.dumps(document))
        return [str(problem) for problem in check(path)]

    return check_document


def test_valid_profile_has_no_problems(problems):
    assert problems({"host": "h", "queries": {"Q": {"sparql": "SELECT * {?s ?p ?o}"}}}) == []


@pytest.mark.parametrize("graphs", ["using-graph-uri", "using-named-graph-uri"])
def test_with_clause_and_using_graphs_together_are_an_error(problems, graphs):
    """A broker rejects an update that has a dataset both in its text and in the request."""
    updates = {
        "A": {"sparql": "WITH <urn:g> INSERT {<urn:a> <urn:b> 1} WHERE {}"},
        "B": {"sparql": "INSERT {<urn:a> <urn:b> 'with'} WHERE {}"},
    }
    assert problems({"host": "h", "updates": updates}) == []
    (problem,) = problems({"host": "h", "graphs": {graphs: ["urn:g"]}, "updates": updates})
    assert problem.startswith("error: updates.A.sparql, line 1, column 1: WITH cannot be combined with")


def test_json_and_yaml_syntax_errors_report_their_line(problems, tmp_path):
    assert problems('{"host": "h",\n "queries" {}}') == [
        f"error: line 2, column 12: {tmp_path}/p.jsap is not JSON: Expecting ':' delimiter"
    ]
    (tmp_path / "p.ysap").write_text("a: 1\nb: [\n")
    assert [(problem.severity, problem.line) for problem in check(tmp_path / "p.ysap")] == [("error", 3)]


def test_missing_profile_or_include_is_an_error(problems, tmp_path):
    assert [problem.severity for problem in check(tmp_path / "none.jsap")] == ["error"]
    (found,) = problems({"include": ["none.jsap"]})
    assert found.startswith("error: include[0]: there is no file")


def test_one_malformed_member_does_not_hide_other_problems(problems):
    document = {
        "oauth": [],
        "sparql11protocol": {"port": "x"},
        "sparql11seprotocol": 5,
        "namespaces": {"a": 5},
        "graphs": {"default-graph-uri": 5},
        "updates": [],
        "queries": {"Q": {}, "R": 5, "S": {"sparql": "FOO"}},
    }
    assert [problem.partition(": ")[2].partition(":")[0] for problem in problems(document)] == [
        "host",
        "oauth",
        "sparql11protocol.port",
        "sparql11seprotocol",
        "graphs.default-graph-uri",
        "namespaces.a",
        "updates",
        "queries.Q.sparql",
        "queries.R",
        "queries.S.sparql, line 1, column 1",
    ]


def test_unknown_profile_key_gets_a_warning_with_a_suggestion(problems):
    document = {
        "host": "h",
        "updates_with": {},
        "queries": {
            "Q": {
                "sparql": "ASK {?x ?p ?o}",
                "forcedBinding": {},
                "forcedBindings": {"x": {"typ": "uri", "value": "urn:a"}},
            }
        },
    }
    assert problems(document) == [
        "warning: updates_with: unknown member; did you mean updates?",
        "warning: queries.Q.forcedBinding: unknown member; did you mean forcedBindings?",
        "warning: queries.Q.forcedBindings.x.typ: unknown member; did you mean type?",
        "warning: queries.Q.forcedBindings.x.type: missing; assumed to be literal",
    ]


def test_profile_without_queries_or_updates_gets_only_a_warning(problems):
    """The profile may be meant for inclusion."""
    assert problems({"host": "h"}) == ["warning: there are no updates and no queries"]


def test_reported_problem_has_no_line_number_by_default():
    assert Problem("a", "error", "b").line is None


@pytest.mark.parametrize(
    ("graphs", "warned"),
    [
        ({}, False),
        ({"default-graph-uri": "urn:g"}, False),
        ({"default-graph-uri": "urn:other"}, True),
        ({"default-graph-uri": "urn:g", "named-graph-uri": []}, True),
        ({"named-graph-uri": ["urn:other", "urn:g"]}, False),
    ],
)
def test_graph_pattern_outside_the_dataset_gets_a_warning(tmp_path, graphs, warned):
    """The query would silently have no results."""
    entry = {"sparql": "SELECT * { GRAPH <urn:g> { ?s ?p ?o } }"}
    (tmp_path / "a.jsap").write_text(json.dumps({"host": "localhost", "graphs": graphs, "queries": {"Q": entry}}))
    reasons = [problem.message for problem in check(tmp_path / "a.jsap") if problem.path == "queries.Q.sparql"]
    assert reasons == (["GRAPH <urn:g> matches nothing: `graphs` does not list it"] if warned else [])


@pytest.mark.parametrize(("arguments", "count"), [('"a", ?flags', 0), ('?flags, "g"', 1)])
def test_only_flags_in_the_text_get_a_warning_and_not_those_of_a_parameter(problems, arguments, count):
    entry = {
        "sparql": f"ASK {{ ?s ?p ?o FILTER REGEX(?o, {arguments}) }}",
        "forcedBindings": {"flags": {"type": "literal"}},
    }
    assert len(problems({"host": "h", "queries": {"Q": entry}})) == count
