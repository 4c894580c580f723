"""The operators that count how many solutions give each row: for DISTINCT and REDUCED, and for CONSTRUCT."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from triplewire.broker.model import Query, Row
from triplewire.broker.sparql.expressions.numbers import parse_count
from triplewire.spu.mistakes import InconsistentState
from triplewire.spu.units.construct_template import ConstructTemplate, split_construct_query

from .operator import Operator, OperatorInputs, RowWeights, add_weight
from .sources import format_variables


def count_solutions_in_store(inputs: OperatorInputs) -> RowWeights:
    """Return each row of an operator's SELECT before DISTINCT, with the number of its solutions."""
    source = inputs.get_source()
    new_names, columns = source.create_names(), format_variables(source.columns)
    rows, _ = source.build_rows(new_names)
    query = rows.select_from(f"{columns} (COUNT(*) AS ?{next(new_names)})").build(f"GROUP BY {columns}")
    return ((row[:-1], parse_count(row[-1])) for row in inputs.dataset.evaluate(query).rows)


class DistinctOperator(Operator):
    """The operator that has a row for as long as its count is not zero."""

    def __init__(self) -> None:
        super().__init__()
        self._counts: dict[Row, int] = {}

    @property
    def size(self) -> int:
        """The number of distinct rows."""
        return len(self._counts)

    def load(self, inputs: OperatorInputs) -> None:
        """Let the store count the solutions of each row."""
        self.apply(count_solutions_in_store(inputs), inputs)

    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        change: dict[Row, int] = {}
        for row, weight in changes:
            count = add_weight(self._counts, row, weight)
            if count < 0:
                raise InconsistentState
            if step := bool(count) - bool(count - weight):
                add_weight(change, row, step)
        return change


class ConstructOperator(DistinctOperator):
    """The operator that fills a CONSTRUCT template, and has a triple for as long as some solution gives it.

    Each copy of a solution has its own blank nodes. So if the template has any, the solutions are counted too.
    """

    def __init__(self, query: Query) -> None:
        super().__init__()
        parts = split_construct_query(query)
        assert parts is not None, "the query is a CONSTRUCT"
        self._solutions_query: Query = parts[0]
        self._template: ConstructTemplate = parts[1]
        self._solution_counts: dict[Row, int] = {}

    @property
    def size(self) -> int:
        """The number of triples, and of counted solutions."""
        return super().size + len(self._solution_counts)

    def load(self, inputs: OperatorInputs) -> None:
        """Let the store find the solutions."""
        width = len(self._template.variables)
        solutions = Counter(row[:width] for row in inputs.dataset.evaluate(self._solutions_query).rows)
        self.apply(solutions.items(), inputs)

    def _compute_change(self, changes: RowWeights, inputs: OperatorInputs) -> Mapping[Row, int]:
        self._template.parse_template_triples(inputs.dataset)
        return super()._compute_change(self._fill_template(changes, inputs), inputs)

    def _fill_template(self, solutions: RowWeights, inputs: OperatorInputs) -> Iterator[tuple[Row, int]]:
        template = self._template
        for solution, weight in solutions:
            inputs.spend()
            values = dict(zip(template.variables, solution, strict=True))
            if not template.has_blank_nodes:
                yield from ((triple, weight) for triple in template.instantiate(values, 0))
                continue
            count = add_weight(self._solution_counts, solution, weight)
            if count < 0:
                raise InconsistentState
            fewer, more = sorted((count, count - weight))
            for copy in range(fewer + 1, more + 1):
                yield from ((triple, 1 if weight > 0 else -1) for triple in template.instantiate(values, copy))
