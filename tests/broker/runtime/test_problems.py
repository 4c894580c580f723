"""Joining the problems of one component."""

from __future__ import annotations

from triplewire.broker.runtime.problems import MAX_NAMED_PROBLEMS, join_problems


def test_empty_and_repeated_problems_are_left_out():
    assert join_problems(["", ""]) == ""
    assert join_problems(["a", "", "b", "a"]) == "a; b"


def test_problems_beyond_the_bound_are_counted():
    problems = [f"p{number}" for number in range(MAX_NAMED_PROBLEMS + 7)]
    assert join_problems(problems[:MAX_NAMED_PROBLEMS]).split("; ") == problems[:MAX_NAMED_PROBLEMS]
    *named, rest = join_problems(problems).split("; ")
    assert named == problems[:MAX_NAMED_PROBLEMS]
    assert "7" in rest.split()
