"""`triplewire explain`."""

from __future__ import annotations

import pytest
from support.running import free_port

from triplewire.clients import cli


@pytest.mark.parametrize(
    ("query", "lines"),
    [
        (
            "SELECT ?v { ?s <urn:p> ?v . ?s a <urn:T> }",
            ["affected by ?s <urn:p> ?v in the default graph"],
        ),
        ("SELECT * { GRAPH <urn:g> { ?s ?p 'x' } }", ['affected by ?s ?p "x" in <urn:g>']),
        ("SELECT * { GRAPH ?g { ?s ?p ?o } } LIMIT 3", ["affected by ?s ?p ?o in any named graph"]),
        ("SELECT (RAND() AS ?t) { ?s ?p ?o }", ["affected by every change"]),
    ],
)
def test_explain_lists_the_triple_patterns_whose_changes_affect_a_query(capsys, query, lines):
    assert cli.run(["explain", query]) == 0
    said = capsys.readouterr().out.splitlines()
    assert said[0].startswith(("incremental: ", "re-evaluated: "))
    assert set(lines) <= set(said[1:])


def test_explain_names_limit_as_the_reason_a_query_is_not_evaluated_incrementally(capsys):
    assert cli.run(["explain", "SELECT (RAND() AS ?r) { ?s <urn:p> ?o }"]) == 0
    assert capsys.readouterr().out.startswith("re-evaluated: RAND")


def test_explain_prints_the_plan_of_an_incremental_query(capsys):
    assert cli.run(["explain", "SELECT ?v { ?s <urn:p> ?v ; <urn:in> <urn:hall> }"]) == 0
    assert capsys.readouterr().out.splitlines()[-2:] == ["  ?s <urn:p> ?v", "  ?s <urn:in> <urn:hall>"]


def test_explain_needs_the_broker_only_for_an_undeclared_prefix():
    command = ["explain", "--url", f"http://127.0.0.1:{free_port()}"]
    assert cli.run([*command, "PREFIX ex: <urn:> ASK { ex:a rdfs:label _:b }"]) == 0
    assert cli.run([*command, "ASK { ex:a rdfs:label _:b }"]) == 1
