"""Tests of collecting the problems of a mapping."""

from __future__ import annotations

import pytest

from triplewire.clients.historic.errors import MappingError, MappingProblemCollector, format_did_you_mean


def test_collector_without_problems_raises_nothing():
    MappingProblemCollector("a.ttl").raise_if_any()


def test_single_problem_is_reported_on_one_line():
    problems = MappingProblemCollector("a.ttl")
    problems.add("<#A>", "there is no subject")
    with pytest.raises(MappingError, match=r"^a\.ttl: <#A>: there is no subject$"):
        problems.raise_if_any()


def test_all_problems_are_reported_without_duplicates():
    problems = MappingProblemCollector("a.ttl")
    problems.add("<#A>", "x")
    problems.add("", "y")
    problems.add("<#A>", "x")
    with pytest.raises(MappingError) as raised:
        problems.raise_if_any()
    assert str(raised.value) == "a.ttl: 2 problems\n  <#A>: x\n  y"


def test_did_you_mean_hint_is_given_only_for_a_similar_name():
    assert format_did_you_mean("temlate", {"template", "constant"}) == "; did you mean template?"
    assert format_did_you_mean("xyz", {"template"}) == ""
