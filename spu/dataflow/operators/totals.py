"""Running totals of a group's values, from which aggregates are computed without reading the group again.

Counts, sums (`RunningSum`), and the minimum and maximum (`ranked_window.py`) are updated from the added and removed
solutions. If that cannot be exact, as for a sum with a text, the aggregate is computed from the group's stored
values. If those are not stored, `StoreEvaluationRequired` is raised, and the store evaluates the group.

An aggregate with DISTINCT needs the values. For other aggregates they are *optional*: the operator stores them only if
evaluating one group is costly, and can drop them at any time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from pyoxigraph import Literal

from triplewire.broker.model import Term
from triplewire.broker.sparql.expressions.numbers import parse_count
from triplewire.broker.sparql.expressions.rows import aggregate_values
from triplewire.broker.sparql.expressions.sums import (
    MAX_FLOATS_SUMMED_BY_STORE,
    RunningSum,
    StoreEvaluationRequired,
    add_doubles_in_order,
    is_floating_point,
)
from triplewire.broker.sparql.tree import FunctionCall
from triplewire.spu.mistakes import InconsistentState

from .operator import Spend, spend_for_each
from .ranked_window import RankedWindow, WindowSpec
from .sources import GROUP_CONCAT, SAMPLE

_SUM_FUNCTIONS, _MIN_MAX_FUNCTIONS = frozenset({"SUM", "AVG"}), frozenset({"MIN", "MAX"})
_EXTREME_WINDOWS = {name: WindowSpec((name == "MAX",), 0, 1, is_distinct=True) for name in _MIN_MAX_FUNCTIONS}
_MIN_SUCCESSOR_COUNT = 64
_VALUES_PER_SUCCESSOR, _MAX_SUCCESSORS = 8, 2048
_DISTINCT = " DISTINCT"
_COUNT_DISTINCT = f"COUNT{_DISTINCT}"
_DISTINCT_SUM_FUNCTIONS = frozenset(name + _DISTINCT for name in _SUM_FUNCTIONS)
DISTINCT_GROUP_CONCAT = GROUP_CONCAT + _DISTINCT
FUNCTIONS_OF_VALUES = _DISTINCT_SUM_FUNCTIONS | {_COUNT_DISTINCT, DISTINCT_GROUP_CONCAT}


def name_aggregate_function(call: FunctionCall) -> str:
    """Return the name by which `RunningTotals` knows an aggregate. It includes DISTINCT where that matters."""
    return call.name + _DISTINCT if call.distinct and call.name not in {*_MIN_MAX_FUNCTIONS, SAMPLE} else call.name


class RunningTotals:
    """The count, sum, minimum and maximum of one variable's values in one GROUP BY group.

    A total is None or missing if the query does not need it, or if it cannot be maintained exactly.

    Attributes:
        has_long_floating_sum: Whether the store's sum was floating-point, and has enough values to be worth
            maintaining.
        value_counts: The number of solutions with each value.
        distinct_sum: The sum of the distinct values.
        extremes: The least values for MIN, and the greatest for MAX.
    """

    __slots__ = (
        "bound_value_count",
        "distinct_sum",
        "extremes",
        "functions",
        "has_long_floating_sum",
        "running_sum",
        "value_counts",
    )

    def __init__(self, functions: frozenset[str], *, has_optional_values: bool = False) -> None:
        """Create the totals of an empty group for these aggregate functions."""
        self.functions = functions
        self.bound_value_count = 0
        self.running_sum = RunningSum() if functions & _SUM_FUNCTIONS else None
        self.has_long_floating_sum = False
        self.distinct_sum = RunningSum() if functions & _DISTINCT_SUM_FUNCTIONS else None
        has_values = self.needs_values or (has_optional_values and self.can_use_values)
        self.value_counts: Counter[Term] | None = Counter() if has_values else None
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
        totals.running_sum, totals.distinct_sum, totals.value_counts, totals.extremes = None, None, None, {}
        if functions & _SUM_FUNCTIONS:
            totals.has_long_floating_sum = count > MAX_FLOATS_SUMMED_BY_STORE and is_floating_point(column_values[1])
            with suppress(StoreEvaluationRequired):
                totals.running_sum = RunningSum.from_columns(column_values[1:3])
        if functions & _MIN_MAX_FUNCTIONS:
            least, greatest = column_values[-2:]
            for function, term in (("MIN", least), ("MAX", greatest)):
                if function in functions and term is not None:
                    totals.set_extreme_values(function, {term: 1}, is_complete=False)
        return totals

    @property
    def needs_values(self) -> bool:
        """Whether an aggregate cannot be maintained without `value_counts`."""
        return not self.functions.isdisjoint(FUNCTIONS_OF_VALUES)

    @property
    def can_use_values(self) -> bool:
        """Whether `value_counts` can spare an evaluation by the store."""
        return not self.functions <= {"COUNT", SAMPLE, GROUP_CONCAT}

    @property
    def are_exact_sums(self) -> bool:
        """Whether the totals are only counts, and sums of integers and decimals, which need no values."""
        return self.running_sum is not None and self.functions.isdisjoint(_MIN_MAX_FUNCTIONS)

    @property
    def stored_value_count(self) -> int:
        """The number of single values that the totals store."""
        count = len(self.value_counts or ())
        return count + sum([window.size for window in self.extremes.values()]) if self.extremes else count

    def set_extreme_values(self, function: str, counts: Mapping[Term, int], *, is_complete: bool) -> None:
        """Store the first values in the order of MIN or MAX. With `is_complete`, the group has no others."""
        window: RankedWindow[Term] = RankedWindow(_EXTREME_WINDOWS[function], max(len(counts), _MIN_SUCCESSOR_COUNT))
        for term, count in counts.items():
            window.update(term, (term,), count)
        if not is_complete:
            window.mark_incomplete()
        self.extremes[function] = window

    def add_or_remove_value(self, term: Term | None, count: int) -> None:
        """Add `count` solutions with the value `term`, or remove them if `count` is negative."""
        if term is None:
            return
        self.bound_value_count += count
        if self.value_counts is not None:
            self._change_value_count(self.value_counts, term, count)
        if self.running_sum is not None:
            try:
                self.running_sum.add(term, count)
            except StoreEvaluationRequired:
                self.running_sum = None
        for window in self.extremes.values():
            window.update(term, (term,), count)

    def _change_value_count(self, counts: Counter[Term], term: Term, change: int) -> None:
        count = counts[term] = counts[term] + change
        if count < 0:
            raise InconsistentState
        if not count:
            del counts[term]
        if self.distinct_sum is not None and (step := bool(count) - bool(count - change)):
            try:
                self.distinct_sum.add(term, step)
            except StoreEvaluationRequired:
                self.distinct_sum = None

    def compute_aggregate(self, function: str, group_size: int) -> Term | None:
        """Return the value of the aggregate `function` for a group of `group_size` solutions, or None if unbound.

        Raises StoreEvaluationRequired if the totals cannot give the exact value.
        """
        if function == "COUNT":
            return Literal(self.bound_value_count)
        if function == _COUNT_DISTINCT:
            if self.value_counts is not None:
                return Literal(len(self.value_counts))
        elif self.bound_value_count < group_size:
            return None  # aggregating an unbound value is an error
        elif function in _SUM_FUNCTIONS and self.running_sum is not None:
            return self.running_sum.compute(function, self.bound_value_count)
        elif function in _DISTINCT_SUM_FUNCTIONS and self.distinct_sum is not None:
            return self.distinct_sum.compute(function.removesuffix(_DISTINCT), len(self.value_counts or ()))
        elif function in self.extremes and not self.extremes[function].is_exhausted:
            return next(iter(self.extremes[function].items()), None)
        raise StoreEvaluationRequired

    def compute_from_values(self, function: str, spend: Spend) -> Term | None:
        """Return a SUM, AVG, MIN or MAX from all values of the group, and build its total again if that is possible.

        Raises StoreEvaluationRequired if the values are not stored.
        """
        name, counts = function.removesuffix(_DISTINCT), self._get_counts(function)
        if name in _SUM_FUNCTIONS and sum(counts.values()) <= MAX_FLOATS_SUMMED_BY_STORE:
            with suppress(StoreEvaluationRequired):
                return add_doubles_in_order(name, list(_repeat_in_fixed_order(counts)))
        try:
            self._rebuild_total(function, spend_for_each(counts.items(), spend))
            return self.compute_aggregate(function, self.bound_value_count)
        except StoreEvaluationRequired:
            return aggregate_values(name, spend_for_each(_repeat_in_fixed_order(counts), spend))

    def prepare_totals(self) -> None:
        """Build from the stored values the totals that the store cannot provide, so that no update has to."""
        for function in self.functions & (_DISTINCT_SUM_FUNCTIONS | _MIN_MAX_FUNCTIONS):
            with suppress(StoreEvaluationRequired):
                self._rebuild_total(function, self._get_counts(function).items())

    def _get_counts(self, function: str) -> Mapping[Term, int]:
        if self.value_counts is None:
            raise StoreEvaluationRequired
        return dict.fromkeys(self.value_counts, 1) if function.endswith(_DISTINCT) else self.value_counts

    def _rebuild_total(self, function: str, counts: Iterable[tuple[Term, int]]) -> None:
        """Replace the total for an aggregate with one of all values. Raises StoreEvaluationRequired."""
        if function in _MIN_MAX_FUNCTIONS:
            reserve = max(count_successors(self.bound_value_count), _MIN_SUCCESSOR_COUNT)
            window: RankedWindow[Term] = RankedWindow(_EXTREME_WINDOWS[function], reserve)
            for term, count in counts:
                window.update(term, (term,), count)
            self.extremes[function] = window
            return
        total = RunningSum()
        for term, count in counts:
            total.add(term, count)
        if function in _SUM_FUNCTIONS:
            self.running_sum = total
        else:
            self.distinct_sum = total


def count_successors(value_count: int) -> int:
    """Return how many of a large group's next least or greatest values are worth storing."""
    return min(value_count // _VALUES_PER_SUCCESSOR, _MAX_SUCCESSORS)


def _repeat_in_fixed_order(counts: Mapping[Term, int]) -> Iterator[Term]:
    """Yield each copy of some values, in an order that gives equal groups the same sum."""
    return (term for term in sorted(counts, key=str) for _ in range(counts[term]))


def running_totals_expressions(functions: frozenset[str], name: str) -> list[str]:
    """Return the SPARQL expressions whose values `RunningTotals.from_result_columns` needs for a variable."""
    expressions = [f"COUNT(?{name})"]
    if functions & _SUM_FUNCTIONS:
        expressions += RunningSum.exact_expressions(name)
    if functions & _MIN_MAX_FUNCTIONS:
        expressions += [f"MIN(?{name})", f"MAX(?{name})"]
    return expressions
