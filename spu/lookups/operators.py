"""The operators of a lookup plan (`planner.py`).

Each turns a list of solutions into another, and changes none of them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from triplewire.broker.model import QuadMatcher, Term
from triplewire.spu.term_order import StoreEvaluationRequired

from .neighbors import Link, LinkPath, NeighborCache


@dataclass(slots=True)
class Execution:
    """One execution of a lookup plan: its access to the data, and the number of steps that it may still take."""

    neighbors: NeighborCache
    match_quads: QuadMatcher
    remaining_steps: int

    def spend(self, steps: int) -> None:
        """Count steps of about a microsecond each. Raise StoreEvaluationRequired if none are left."""
        self.remaining_steps -= steps
        if self.remaining_steps < 0:
            raise StoreEvaluationRequired


Solution: TypeAlias = dict[str, Term]
Operator: TypeAlias = Callable[[list[Solution], Execution], list[Solution]]
# Compiled expressions. They return None for an error (SPARQL 1.1 Query, 17.2).
ValueFunction: TypeAlias = Callable[[Solution, Execution], Term | None]
Condition: TypeAlias = Callable[[Solution, Execution], bool | None]


def pipeline(operators: Sequence[Operator]) -> Operator:
    """Return an operator that applies `operators` in turn."""

    def apply(solutions: list[Solution], execution: Execution) -> list[Solution]:
        for operator in operators:
            solutions = operator(solutions, execution)
            if not solutions:
                break
        return solutions

    return apply


def join_path(start: str | Term, path: Link | LinkPath, end: str | Term) -> Operator:
    """Return an operator that joins with a triple pattern. If `start` is a variable, each solution must bind it."""
    reverse_path = path.reverse()

    def apply(solutions: list[Solution], execution: Execution) -> list[Solution]:
        follow, match = execution.neighbors.follow, execution.match_quads
        execution.spend(len(solutions))
        joined = []
        for solution in solutions:
            first = solution[start] if isinstance(start, str) else start
            last = solution.get(end) if isinstance(end, str) else end
            terms = follow(first, path, match)
            if terms is None and last is not None:
                terms, last = follow(last, reverse_path, match), first
            if terms is None:
                raise StoreEvaluationRequired
            if last is None:
                assert isinstance(end, str), "only a variable can be unbound"
                execution.spend(len(terms))
                joined += [{**solution, end: term} for term in terms]
            elif last in terms:
                joined.append(solution)
        return joined

    return apply


def join_table(rows: Sequence[Solution]) -> Operator:
    """Return the operator for VALUES."""

    def apply(solutions: list[Solution], execution: Execution) -> list[Solution]:
        execution.spend(len(solutions) * len(rows))
        return [merged for solution in solutions for row in rows if row.items() <= (merged := row | solution).items()]

    return apply


def keep_if(condition: Condition) -> Operator:
    """Return the operator for FILTER."""
    return lambda solutions, execution: [solution for solution in solutions if condition(solution, execution)]


def bind(variable: str, compute: ValueFunction) -> Operator:
    """Return the operator for BIND."""
    return lambda solutions, execution: [
        solution if (term := compute(solution, execution)) is None else {**solution, variable: term}
        for solution in solutions
    ]


def left_join(pattern: Operator) -> Operator:
    """Return the operator for OPTIONAL."""
    return lambda solutions, execution: [
        extended for solution in solutions for extended in pattern([solution], execution) or [solution]
    ]


def union(branches: Sequence[Operator]) -> Operator:
    """Return the operator for UNION."""

    def apply(solutions: list[Solution], execution: Execution) -> list[Solution]:
        execution.spend(len(solutions) * len(branches))
        return [extended for branch in branches for extended in branch(solutions, execution)]

    return apply


def exists(pattern: Operator, *, is_negated: bool) -> Condition:
    """Return the condition for EXISTS or NOT EXISTS."""
    return lambda solution, execution: bool(pattern([solution], execution)) != is_negated
