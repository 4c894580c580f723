"""Tests that the `explain` tool agrees with `triplewire explain`."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from triplewire.broker.model import Query
from triplewire.clients.cli import cli
from triplewire.clients.mcp.tools import explain_query_as_dict


@pytest.mark.parametrize(
    "sparql",
    [
        "SELECT ?v { <http://x/a> <http://x/p> ?v }",
        "SELECT ?v FROM <http://x/g> FROM NAMED <http://x/h> { ?s ?p ?v GRAPH ?g { ?v a ?c } }",
        "SELECT (COUNT(*) AS ?n) { ?s a ?c } GROUP BY ?c",
        "SELECT * { ?s <http://x/p> ?v . ?r <http://x/q> ?w }",
        "SELECT * { ?s ?p",
    ],
)
def test_explain_tool_reports_same_evaluation_strategy_and_patterns_as_explain_command(sparql):
    explanation = explain_query_as_dict(Query(sparql))
    first, *others = CliRunner().invoke(cli, ["explain", sparql]).output.splitlines()
    assert explanation["followed"].removeprefix("full: ") == first.partition(": ")[2]
    assert explanation["followed"].startswith("full: ") == first.startswith("re-evaluated: ")
    warnings = [f"warning: {warning['message']}" for warning in explanation["warnings"]]
    assert [*(f"affected by {line}" for line in explanation["touched_by"]), *explanation["plan"], *warnings] == others
