"""Formatting of the problems that `check` reports."""

from __future__ import annotations

from triplewire.jsap.problems import make_error, make_warning


def test_problem_string_has_severity_path_position_and_message():
    assert (
        str(make_error("queries.Q.sparql", "not SPARQL", 1, 7))
        == "error: queries.Q.sparql, line 1, column 7: not SPARQL"
    )
    assert str(make_warning("host", "missing")) == "warning: host: missing"
    assert str(make_error("", "not JSON", 3, 1)) == "error: line 3, column 1: not JSON"
    assert str(make_warning("", "nothing in it")) == "warning: nothing in it"
