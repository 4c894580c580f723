"""Running totals of a group's values, from which aggregates are computed without reading the group again.

Counts, and sums and averages of integers and decimals, are updated from the added and removed solutions with exactly
Oxigraph's arithmetic. So are the minimum and maximum (`top_values.py`). Other cases raise `StoreEvaluationRequired`,
and the store evaluates the group: sums of doubles, whose last digit depends on the order, and values of several
kinds.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from pyoxigraph import Literal

from triplewire.broker.model import Row, Term
from triplewire.spu.analysis.rewriting import AggregateColumn

from .top_values import (
    DECIMAL_SCALE,
    MAX_SAFE_SCALED_DECIMAL,
    XSD_DECIMAL,
    StoreEvaluationRequired,
    TopValues,
    comparable_type_expression,
    to_scaled_integer,
)

ExtremeValues: TypeAlias = TopValues[Term]

_SUM_FUNCTIONS, _MIN_MAX_FUNCTIONS = frozenset({"SUM", "AVG"}), frozenset({"MIN", "MAX"})
_MAX_INT128 = 2**127 - 1
_TOTALS_COLUMN_PREFIX = "size_of_group"


class RunningTotals:
    """The count, sum, minimum and maximum of one variable's values in one GROUP BY group.

    An attribute is None if the query does not need it, or if it cannot be maintained exactly.
    """

    __slots__ = (
        "bound_value_count",
        "decimal_value_count",
        "fixed_point_sum",
        "greatest_values",
        "least_values",
    )

    def __init__(self, functions: frozenset[str]) -> None:
        """Create the totals of an empty group for these aggregate functions."""
        self.bound_value_count = 0
        self.decimal_value_count = 0
        self.fixed_point_sum = 0 if functions & _SUM_FUNCTIONS else None
        self.least_values: ExtremeValues | None = TopValues(greatest=False) if "MIN" in functions else None
        self.greatest_values: ExtremeValues | None = TopValues(greatest=True) if "MAX" in functions else None

    @classmethod
    def from_result_columns(
        cls, functions: frozenset[str], column_values: Sequence[Term | None]
    ) -> RunningTotals:
        """Create totals from the values that the store returned for `running_totals_expressions`."""
        totals = cls(functions)
        values = iter(column_values)
        totals.bound_value_count = _parse_count(next(values))
        if functions & _SUM_FUNCTIONS:
            totals.fixed_point_sum, totals.decimal_value_count = (
                _parse_sum(next(values)),
                _parse_count(next(values)),
            )
        if functions & _MIN_MAX_FUNCTIONS and totals.bound_value_count:
            min_kind, max_kind, least, greatest = values
            kind = min_kind.value if isinstance(min_kind, Literal) and min_kind == max_kind else None
            totals.least_values = _create_min_or_max_tracker(kind, least, greatest=False)
            totals.greatest_values = _create_min_or_max_tracker(kind, greatest, greatest=True)
        return totals

    def add_or_remove_value(self, term: Term | None, count: int) -> None:
        """Add `count` solutions with the value `term`, or remove them if `count` is negative."""
        if term is None:
            return
        self.bound_value_count += count
        if self.fixed_point_sum is not None:
            try:
                self.fixed_point_sum += count * to_scaled_integer(term)
            except StoreEvaluationRequired:
                self.fixed_point_sum = None
            else:
                self.decimal_value_count += count * (term.datatype == XSD_DECIMAL)  # type: ignore[union-attr]  # a number is a literal
        self.least_values = _update_min_or_max_tracker(self.least_values, term, count)
        self.greatest_values = _update_min_or_max_tracker(self.greatest_values, term, count)

    def compute_aggregate(self, function: str, group_size: int) -> Term | None:
        """Return the value of the aggregate `function` for a group of `group_size` solutions, or None if unbound.

        Raises StoreEvaluationRequired if the totals cannot give the exact value.
        """
        if function == "COUNT":
            return Literal(self.bound_value_count)
        if self.bound_value_count < group_size:
            return None  # aggregating an unbound value is an error
        if function in _MIN_MAX_FUNCTIONS:
            extreme = self.least_values if function == "MIN" else self.greatest_values
            if extreme is None:
                raise StoreEvaluationRequired
            return next(iter(extreme.best_items(1)), None)
        if self.fixed_point_sum is None or abs(self.fixed_point_sum) > MAX_SAFE_SCALED_DECIMAL:
            raise StoreEvaluationRequired
        if not self.bound_value_count:
            return Literal(0)
        if function == "AVG":
            return _scaled_decimal_to_literal(
                divide_scaled_decimal(self.fixed_point_sum, self.bound_value_count)
            )
        return (
            _scaled_decimal_to_literal(self.fixed_point_sum)
            if self.decimal_value_count
            else Literal(self.fixed_point_sum // DECIMAL_SCALE)
        )


def running_totals_expressions(functions: frozenset[str], name: str) -> list[str]:
    """Return the SPARQL expressions whose values `RunningTotals.from_result_columns` needs for a variable."""
    expressions = [f"COUNT(?{name})"]
    if functions & _SUM_FUNCTIONS:
        expressions.append(f"SUM(COALESCE(?{name}, 0))")
        expressions.append(f"SUM(IF(COALESCE(DATATYPE(?{name}) = {XSD_DECIMAL}, false), 1, 0))")
    if functions & _MIN_MAX_FUNCTIONS:
        kind = comparable_type_expression(name)
        expressions += [f"MIN({kind})", f"MAX({kind})", f"MIN(?{name})", f"MAX(?{name})"]
    return expressions


def divide_scaled_decimal(total: int, count: int) -> int:
    """Divide a fixed-point decimal (scaled by 10^18) by an integer, truncating exactly as Oxigraph does.

    Oxigraph uses as many digits as fit into 128 bits.
    """
    dividend, divisor, shift = abs(total), count * DECIMAL_SCALE, -18
    while dividend and dividend * 10 <= _MAX_INT128:
        dividend *= 10
        shift += 1
    while divisor % 10 == 0:
        divisor //= 10
        shift += 1
    quotient: int = dividend // divisor // 10 ** max(shift, 0)
    return -quotient if total < 0 else quotient


def _scaled_decimal_to_literal(value: int) -> Literal:
    integer_part, fraction = divmod(abs(value), DECIMAL_SCALE)
    digits = f"{fraction:018}".rstrip("0")
    text = f"{integer_part}.{digits}" if digits else str(integer_part)
    return Literal(f"-{text}" if value < 0 else text, datatype=XSD_DECIMAL)


def _parse_count(term: Term | None) -> int:
    assert isinstance(term, Literal), "a count is always bound"
    return int(term.value)


def _parse_sum(term: Term | None) -> int | None:
    try:
        return to_scaled_integer(term)
    except StoreEvaluationRequired:
        return None


def _create_min_or_max_tracker(
    kind: str | None, term: Term | None, *, greatest: bool
) -> ExtremeValues | None:
    try:
        if kind is None or term is None:
            return None
        extreme: ExtremeValues = TopValues(greatest=greatest, kind=kind, cutoff=term)
        extreme.update_item_count(term, term, 1)
    except StoreEvaluationRequired:
        return None
    return extreme


def _update_min_or_max_tracker(extreme: ExtremeValues | None, term: Term, count: int) -> ExtremeValues | None:
    if extreme is not None:
        try:
            extreme.update_item_count(term, term, count)
        except StoreEvaluationRequired:
            return None
    return extreme


@dataclass(slots=True, eq=False)
class StoredAggregateGroup:
    """One GROUP BY group: its result rows as sent to subscribers, and its size and running totals once loaded."""

    result_rows: tuple[Row, ...] = ()
    solution_count: int | None = None
    running_totals: tuple[RunningTotals, ...] = ()


class AggregatePlan:
    """The running totals that a query's aggregates need, and the columns through which the store provides them."""

    def __init__(self, aggregates: tuple[AggregateColumn, ...]) -> None:
        self.aggregates = aggregates
        self.aggregated_variables = tuple(
            dict.fromkeys(aggregate.argument for aggregate in aggregates if aggregate.argument != "*")
        )
        self._functions_by_variable = [
            frozenset(aggregate.function for aggregate in aggregates if aggregate.argument == name)
            for name in self.aggregated_variables
        ]
        self._variable_index_by_aggregate = [
            self.aggregated_variables.index(aggregate.argument) if aggregate.argument != "*" else -1
            for aggregate in aggregates
        ]

    def build_projection(self, keys: Iterable[str]) -> str:
        """Return SELECT columns for the GROUP BY variables `keys`, the aggregates, the group size and running totals."""
        aggregate_columns = [
            f"({aggregate.function}({aggregate.argument if aggregate.argument == '*' else f'?{aggregate.argument}'}) AS ?{aggregate.column_name})"
            for aggregate in self.aggregates
        ]
        expressions = [
            text
            for name, functions in zip(self.aggregated_variables, self._functions_by_variable, strict=True)
            for text in running_totals_expressions(functions, name)
        ]
        totals_columns = [
            f"({text} AS ?{_TOTALS_COLUMN_PREFIX}_{index})"
            for index, text in enumerate(["COUNT(*)", *expressions])
        ]
        return " ".join([*(f"?{key}" for key in keys), *aggregate_columns, *totals_columns])

    def build_group_from_results(self, rows: tuple[Row, ...], totals_values: Row) -> StoredAggregateGroup:
        """Create the stored state of a GROUP BY group from its result rows and its queried size and running totals."""
        size, *remaining = totals_values
        totals = []
        for functions in self._functions_by_variable:
            width = len(running_totals_expressions(functions, ""))
            totals.append(RunningTotals.from_result_columns(functions, remaining[:width]))
            remaining = remaining[width:]
        return StoredAggregateGroup(rows, _parse_count(size), tuple(totals))

    def empty_group(self) -> StoredAggregateGroup:
        """Create the stored state of a GROUP BY group that has no solutions."""
        return StoredAggregateGroup((), 0, tuple(map(RunningTotals, self._functions_by_variable)))

    def compute_aggregates(self, group: StoredAggregateGroup) -> tuple[Term | None, ...]:
        """Compute the query's aggregate columns from a group's running totals, or raise StoreEvaluationRequired."""
        if group.solution_count is None:
            raise StoreEvaluationRequired
        return tuple(
            [
                Literal(group.solution_count)
                if index < 0
                else group.running_totals[index].compute_aggregate(aggregate.function, group.solution_count)
                for aggregate, index in zip(self.aggregates, self._variable_index_by_aggregate, strict=True)
            ]
        )
