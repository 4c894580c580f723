"""The operator for ASK, which counts solutions, but does not start by counting all of them.

If the query has few solutions, their count is exact, and stays so. Otherwise the operator stops at a limit, and has a
lower bound, which changes by the added and removed solutions like an exact count. Only if removals bring that bound
down to zero does the operator count again. The limit grows each time that takes more than a few steps.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from pyoxigraph import Literal

from triplewire.broker.model import Row
from triplewire.broker.sparql.expressions.numbers import parse_count
from triplewire.spu.mistakes import InconsistentState

from .operator import Operator, OperatorInputs, RowWeights, name_cause

_FIRST_LIMIT, _LARGE_LIMIT, _LIMIT_GROWTH = 32, 100_000, 8
_MAX_STEPS_PER_ATTEMPT = 2000


class AskOperator(Operator):
    """The answer to one ASK, as a row with a boolean. The rows of its rule have no columns."""

    def __init__(self, *, reads_operators: bool) -> None:
        super().__init__()
        self._reads_operators = reads_operators
        self._limit = _FIRST_LIMIT
        self._count = 0
        self._is_exact = True

    @property
    def size(self) -> int:
        """One, for the count."""
        return 1

    def load(self, inputs: OperatorInputs) -> None:
        """Let the store count the first solutions."""
        if inputs.needs_large_reserves:
            self._limit = _LARGE_LIMIT
        self._set_count(self._count_in_store(inputs), self._limit)
        self.apply((), inputs)

    def fill(self, inputs: OperatorInputs) -> None:
        """Let the rule count the first solutions."""
        self._set_count(self._count_by_rule(inputs), self._limit)
        self.apply((), inputs)

    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        self._count += sum(weight for _, weight in changes)
        if self._count <= 0 and not self._is_exact:
            with name_cause("removals have used up the counted solutions"):
                self._count_again(inputs)
        if self._count < 0:
            raise InconsistentState
        answer = (Literal(self._count > 0),)
        if answer in self.rows.counts:
            return {}
        return dict.fromkeys(self.rows.counts, -1) | {answer: 1}

    def _count_again(self, inputs: OperatorInputs) -> None:
        count = inputs.try_count_copies((), _FIRST_LIMIT, _MAX_STEPS_PER_ATTEMPT)
        if count is not None:
            self._set_count(count, _FIRST_LIMIT)
            return
        self._limit *= _LIMIT_GROWTH
        count = self._count_by_rule(inputs) if self._reads_operators else self._count_in_store(inputs)
        self._set_count(count, self._limit)

    def _set_count(self, count: int, limit: int) -> None:
        self._count = count
        self._is_exact = count < limit

    def _count_by_rule(self, inputs: OperatorInputs) -> int:
        return sum(count for _, count in inputs.read_first_rows(self._limit, is_distinct=False))

    def _count_in_store(self, inputs: OperatorInputs) -> int:
        source = inputs.get_source()
        new_names = source.create_names()
        solutions, _ = replace(source, columns=(next(new_names),)).build_rows(new_names)  # a SELECT needs a column
        first_solutions = replace(solutions, body=f"{solutions.body} LIMIT {self._limit}")
        query = first_solutions.select_from(f"(COUNT(*) AS ?{next(new_names)})").build()
        return parse_count(inputs.dataset.evaluate(query).rows[0][0])
