"""Running totals of a group's values, from which aggregates are computed without reading the group again.

Counts, sums (`sums.py`), and the minimum and maximum (`ranked_window.py`) are updated from the added and removed
solutions. If that cannot be exact, as for values of several kinds, `StoreEvaluationRequired` is raised, and the store
evaluates the group.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain

from pyoxigraph import Literal

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.tree import FunctionCall
from triplewire.spu.mistakes import InconsistentState
from triplewire.spu.numbers import parse_count
from triplewire.spu.row_queries import aggregate_values
from triplewire.spu.term_order import StoreEvaluationRequired, literal_kind_expression

from .ranked_window import RankedWindow, WindowSpec
from .sums import MAX_FLOATS_SUMMED_BY_STORE, RunningSum, is_floating_point

_SUM_FUNCTIONS, _MIN_MAX_FUNCTIONS = frozenset({"SUM", "AVG"}), frozenset({"MIN", "MAX"})
_EXTREME_WINDOWS = {name: WindowSpec((name == "MAX",), 0, 1, is_distinct=True) for name in _MIN_MAX_FUNCTIONS}
_MIN_SUCCESSOR_COUNT = 64
COUNT_DISTINCT = "COUNT DISTINCT"


def name_aggregate_function(call: FunctionCall) -> str:
    """Return the name by which `RunningTotals` knows an aggregate. The store computes those that it does not know."""
    return f"{call.name} DISTINCT" if call.distinct and call.name not in _MIN_MAX_FUNCTIONS else call.name


class RunningTotals:
    """The count, sum, minimum and maximum of one variable's values in one GROUP BY group.

    A total is None or missing if the query does not need it, or if it cannot be maintained exactly.

    Attributes:
        has_long_floating_sum: Whether the store's sum was floating-point, and has enough values to be worth
            maintaining.
        value_counts: The number of solutions with each value, for COUNT(DISTINCT).
        extremes: The least values for MIN, and the greatest for MAX.
    """

    __slots__ = (
        "bound_value_count",
        "extremes",
        "functions",
        "has_long_floating_sum",
        "running_sum",
        "value_counts",
    )

    def __init__(self, functions: frozenset[str]) -> None:
        """Create the totals of an empty group for these aggregate functions."""
        self.functions = functions
        self.bound_value_count = 0
        self.running_sum = RunningSum() if functions & _SUM_FUNCTIONS else None
        self.has_long_floating_sum = False
        self.value_counts: Counter[Term] | None = Counter() if COUNT_DISTINCT in functions else None
        self.extremes: dict[str, RankedWindow[Term]] = {
            name: RankedWindow(_EXTREME_WINDOWS[name], _MIN_SUCCESSOR_COUNT) for name in functions & _MIN_MAX_FUNCTIONS
        }

    @classmethod
    def from_result_columns(cls, functions: frozenset[str], column_values: Sequence[Term | None]) -> RunningTotals:
        """Create totals from the values that the store returned for `running_totals_expressions`."""
        totals = cls(functions)
        totals.bound_value_count = count = parse_count(column_values[0])
        if not count:
            return totals
        totals.running_sum, totals.value_counts, totals.extremes = None, None, {}
        if functions & _SUM_FUNCTIONS:
            totals.has_long_floating_sum = count > MAX_FLOATS_SUMMED_BY_STORE and is_floating_point(column_values[1])
            with suppress(StoreEvaluationRequired):
                totals.running_sum = RunningSum.from_columns(column_values[1:3])
        if functions & _MIN_MAX_FUNCTIONS:
            kind_count, least, greatest = column_values[-3:]
            for function, term in (("MIN", least), ("MAX", greatest)):
                if function in functions and term is not None and parse_count(kind_count) == 1:
                    totals.set_extreme_values(function, {term: 1})
        return totals

    @property
    def stored_value_count(self) -> int:
        """The number of single values that the totals store."""
        count = len(self.value_counts or ())
        return count + sum([window.size for window in self.extremes.values()]) if self.extremes else count

    def set_extreme_values(self, function: str, counts: Mapping[Term, int]) -> None:
        """Store the first values in the order of MIN or MAX, for a group whose values are all of one kind."""
        window: RankedWindow[Term] = RankedWindow(_EXTREME_WINDOWS[function], max(len(counts), _MIN_SUCCESSOR_COUNT))
        with suppress(StoreEvaluationRequired):
            for term, count in counts.items():
                window.update(term, (term,), count)
            window.mark_incomplete(())
            self.extremes[function] = window

    def add_or_remove_value(self, term: Term | None, count: int) -> None:
        """Add `count` solutions with the value `term`, or remove them if `count` is negative."""
        if term is None:
            return
        self.bound_value_count += count
        if self.value_counts is not None:
            self.value_counts[term] += count
            if self.value_counts[term] < 0:
                raise InconsistentState
            if not self.value_counts[term]:
                del self.value_counts[term]
        if self.running_sum is not None:
            try:
                self.running_sum.add(term, count)
            except StoreEvaluationRequired:
                self.running_sum = None
        try:
            for window in self.extremes.values():
                window.update(term, (term,), count)
        except StoreEvaluationRequired:
            self.extremes = {}

    def compute_aggregate(self, function: str, group_size: int) -> Term | None:
        """Return the value of the aggregate `function` for a group of `group_size` solutions, or None if unbound.

        Raises StoreEvaluationRequired if the totals cannot give the exact value.
        """
        if function == "COUNT":
            return Literal(self.bound_value_count)
        if function == COUNT_DISTINCT:
            if self.value_counts is not None:
                return Literal(len(self.value_counts))
        elif self.bound_value_count < group_size:
            return None  # aggregating an unbound value is an error
        elif function in _SUM_FUNCTIONS and self.running_sum is not None:
            return self.running_sum.compute(function, self.bound_value_count)
        elif function in self.extremes and not self.extremes[function].is_exhausted:
            return next(iter(self.extremes[function].items()), None)
        raise StoreEvaluationRequired


def running_totals_expressions(functions: frozenset[str], name: str) -> list[str]:
    """Return the SPARQL expressions whose values `RunningTotals.from_result_columns` needs for a variable."""
    expressions = [f"COUNT(?{name})"]
    if functions & _SUM_FUNCTIONS:
        expressions += RunningSum.exact_expressions(name)
    if functions & _MIN_MAX_FUNCTIONS:
        expressions += [f"COUNT(DISTINCT {literal_kind_expression(name)})", f"MIN(?{name})", f"MAX(?{name})"]
    return expressions


@dataclass(slots=True, eq=False)
class StoredAggregateGroup:
    """The stored state of one group.

    Attributes:
        row: The group's keys and aggregates, or None if the group has no row.
        solution_count: The number of the group's solutions, or None if only the row has been loaded.
        running_totals: The totals of each argument of the aggregates. Empty if only the row has been loaded.
    """

    row: Row | None = None
    solution_count: int | None = None
    running_totals: tuple[RunningTotals, ...] = ()

    @property
    def stored_value_count(self) -> int:
        """The number of single values that the totals store."""
        return sum([totals.stored_value_count for totals in self.running_totals])


class AggregatePlan:
    """The running totals that some aggregates need, and the columns through which the store provides them.

    `calls` has the name of each function, and the number of its argument or None for `*`.
    """

    def __init__(self, calls: tuple[tuple[str, int | None], ...]) -> None:
        self._calls = calls
        self.has_only_counts = all(function == "COUNT" for function, _ in calls)
        self.stores_values = any(function in {COUNT_DISTINCT, *_MIN_MAX_FUNCTIONS} for function, _ in calls)
        self._functions_by_argument = [
            frozenset(function for function, argument in calls if argument == number)
            for number in sorted({argument for _, argument in calls if argument is not None})
        ]
        self._column_counts = [len(running_totals_expressions(names, "")) for names in self._functions_by_argument]

    def list_totals_expressions(self, argument_names: Iterable[str]) -> list[str]:
        """Return the aggregates that give a group's size and its running totals."""
        expressions = map(running_totals_expressions, self._functions_by_argument, argument_names)
        return ["COUNT(*)", *chain.from_iterable(expressions)]

    def build_group(self, row: Row, totals_row: Row) -> StoredAggregateGroup:
        """Create a group from its row, and from the store's values for `list_totals_expressions`."""
        size, *remaining = totals_row
        totals = []
        for functions, count in zip(self._functions_by_argument, self._column_counts, strict=True):
            totals.append(RunningTotals.from_result_columns(functions, remaining[:count]))
            del remaining[:count]
        return StoredAggregateGroup(row, parse_count(size), tuple(totals))

    def empty_group(self) -> StoredAggregateGroup:
        """Create the stored state of a group that has no solutions."""
        return StoredAggregateGroup(None, 0, tuple(map(RunningTotals, self._functions_by_argument)))

    def compute_aggregates(self, group: StoredAggregateGroup) -> list[Term | None]:
        """Compute the aggregates from a group's running totals, or raise StoreEvaluationRequired."""
        size = group.solution_count
        if size is None:
            raise StoreEvaluationRequired
        return [
            Literal(size) if argument is None else group.running_totals[argument].compute_aggregate(function, size)
            for function, argument in self._calls
        ]

    def aggregate_solutions(
        self, group: StoredAggregateGroup, solutions: Sequence[tuple[Row, int]]
    ) -> Iterator[Term | None]:
        """Yield the aggregates of a group. Oxigraph computes from `solutions` those that the totals do not give."""
        size = sum(count for _, count in solutions)
        for function, argument in self._calls:
            if argument is None:
                yield Literal(size)
                continue
            try:
                yield group.running_totals[argument].compute_aggregate(function, size)
            except StoreEvaluationRequired:
                values = [value for row, count in solutions for value in [row[argument]] * count if value is not None]
                yield aggregate_values(function.removesuffix(" DISTINCT"), values, is_distinct=" " in function)
