"""The validation of nodes against shapes, by lookups in a data graph."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from pyoxigraph import Literal

from triplewire.broker.model import Term

from .data_graph import DataGraph
from .patterns import PatternMatcher
from .shapes import Check, Constraint, Failure, Shape

_Question: TypeAlias = tuple[Term, Shape]  # whether a node conforms to a shape

_CHARS_PER_STEP = 1000


class Result(NamedTuple):
    """A validation result (3.6.2)."""

    focus: Term
    constraint: Constraint
    failure: Failure


@dataclass(slots=True)
class _Recursion:
    """The state of the search for the answers in one cycle of shapes.

    Attributes:
        current: The question that is being evaluated.
        pending: The questions to evaluate in the next round.
        dependents: For each question that has come up, those whose evaluation has assumed that the answer is yes.
    """

    current: _Question
    pending: set[_Question]
    dependents: dict[_Question, set[_Question]] = field(default_factory=dict)

    def assume_conformance(self, question: _Question) -> None:
        if question not in self.dependents:
            self.dependents[question] = set()
            self.pending.add(question)
        self.dependents[question].add(self.current)


class Interpreter:
    """The validator of one state of one graph. It remembers which nodes conform to which shapes.

    `check_result_count` is called with the number of results of a check while that grows, and may raise.
    """

    def __init__(self, data: DataGraph, check_result_count: Callable[[int], None]) -> None:
        self.data = data
        self.patterns = PatternMatcher(data.count_steps)
        self._check_result_count = check_result_count
        self._answers: dict[_Question, bool] = {}
        self._recursions: dict[frozenset[Shape], _Recursion] = {}

    def run_checks(self, checks: Iterable[Check]) -> Iterator[tuple[Check, list[Result]]]:
        """Yield each check with its results. A node that is not a target has none."""
        for check in checks:
            node, constraint = check
            yield check, self._find_results(node, constraint) if constraint.shape.is_target(node, self.data) else []

    def _find_results(self, target: Term, root: Constraint) -> list[Result]:
        self.data.reader.shape_location = root.shape.location
        results: list[Result] = []
        pending = [(target, root)]
        visited: set[_Question] = set()
        while pending:
            focus, constraint = pending.pop()
            values = self._find_values(focus, constraint.shape)
            nested = constraint.property_shape
            if nested is None:
                for failure in constraint.condition.find_failures(self, focus, values):
                    results.append(Result(focus, constraint, failure))
                    self._check_result_count(len(results))
                continue
            for value in values:
                if (value, nested) not in visited:
                    pending += [(value, nested_constraint) for nested_constraint in nested.constraints]
                if nested.cycle:  # otherwise each way to a node has its own results
                    visited.add((value, nested))
        return results

    def _find_values(self, focus: Term, shape: Shape) -> Collection[Term]:
        values = (focus,) if shape.path is None else shape.path.find_values(focus, self.data.follow)
        char_count = sum([len(value.value) for value in values if isinstance(value, Literal)])
        self.data.count_steps(1 + char_count // _CHARS_PER_STEP)
        return values

    def conforms(self, node: Term, shape: Shape) -> bool:
        """Return whether a node conforms to a shape."""
        question = node, shape
        answer = self._answers.get(question)
        self.data.count_steps(1)
        if answer is not None:
            return answer
        if not shape.cycle:
            self._answers[question] = self._evaluate(node, shape)
        elif (recursion := self._recursions.get(shape.cycle)) is not None:
            recursion.assume_conformance(question)
            return True
        else:
            self._solve_recursion(question)
        return self._answers[question]

    def _evaluate(self, node: Term, shape: Shape) -> bool:
        values = self._find_values(node, shape)
        return not any(
            True for constraint in shape.constraints for _ in constraint.condition.find_failures(self, node, values)
        )

    def _solve_recursion(self, first: _Question) -> None:
        """Answer a question about a recursive shape, and all that it depends on in the same cycle.

        Every answer is assumed to be yes until an evaluation fails. The evaluations that have used that assumption are
        then repeated. No cycle has a negation, so a no is final, and what is never refuted conforms.
        """
        cycle = first[1].cycle
        recursion = self._recursions[cycle] = _Recursion(first, {first}, {first: set()})
        while questions := recursion.pending:
            recursion.pending = set()
            for question in questions:
                recursion.current = question
                if question not in self._answers and not self._evaluate(*question):
                    self._answers[question] = False
                    recursion.pending |= recursion.dependents[question]
        for question in recursion.dependents:
            self._answers.setdefault(question, True)
        del self._recursions[cycle]
