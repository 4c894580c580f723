"""Tests of the validating reader for mapping tables."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import MappingError, Problem, Problems
from triplewire.clients.historic.short_mapping.table import Table


def collect_problems(values, read) -> str:
    """Call `read` on a table of `values`, and return the error message, or an empty string if there are no problems."""
    problems = Problems("f.toml")
    read(Table(values, "", problems))
    try:
        problems.raise_if_any()
    except MappingError as error:
        return str(error)
    return ""


def test_valid_values_and_defaults_are_returned():

    def read(table: Table) -> None:
        assert table.text("a") == "x"
        assert table.text("b", "y") == "y"
        assert table.texts("a") == ("x",)
        assert table.texts("l") == ("x", "y")
        assert table.flag("f", default=True) is False
        assert table.choice("a", ("x", "z"), "z") == "x"
        assert [inner.text("k") for inner in table.tables("t")] == ["1", "2"]
        assert table.table("u").text("k") == "3"
        table.end()

    values = {"a": "x", "l": ["x", "y"], "f": False, "t": [{"k": "1"}, {"k": "2"}], "u": {"k": "3"}}
    assert collect_problems(values, read) == ""


@pytest.mark.parametrize(
    ("values", "ask", "problem"),
    [
        ({"a": 1}, lambda table: table.text("a"), "a: must be a text, and is 1"),
        ({"a": [1]}, lambda table: table.texts("a"), "a: must be a text or a list of texts, and is [1]"),
        ({"a": 1}, lambda table: table.flag("a", default=True), "a: must be true or false, and is 1"),
        ({"a": "skp"}, lambda table: table.choice("a", ("skip",), "skip"), "is 'skp'; did you mean skip?"),
        ({"a": 1}, lambda table: table.table("a"), "a: must be a table, and is 1"),
        ({"a": {}}, lambda table: table.tables("a"), "a: must be tables, [[a]]"),
        ({}, lambda table: table.required("a"), "a: is missing"),
        (
            {"t": [{}, {"k": 1}]},
            lambda table: [one.text("k") for one in table.tables("t")],
            "t[2].k: must be a text",
        ),
    ],
)
def test_value_of_wrong_type_is_reported_with_key_path(values, ask, problem):
    assert problem in collect_problems(values, ask)


def test_unrequested_key_is_reported_with_suggestion_and_valid_keys():

    def read(table: Table) -> None:
        table.text("value")
        table.text("unit")
        table.end()

    assert (
        collect_problems({"vale": "x"}, read)
        == "f.toml: vale: is not a valid key; did you mean value?; there are unit, value"
    )


def test_try_parse_records_problem_and_returns_fallback():

    def broken() -> str:
        raise Problem("no IRI")

    def read(table: Table) -> None:
        assert table.read("a", broken, "instead") == "instead"

    assert collect_problems({}, read) == "f.toml: a: no IRI"
