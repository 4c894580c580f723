"""The stored state of an aggregate's groups, and how a group's row is computed from its totals and its choices."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import chain

from pyoxigraph import Literal

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.expressions.numbers import parse_count
from triplewire.broker.sparql.expressions.sums import StoreEvaluationRequired
from triplewire.spu.mistakes import InconsistentState

from .choices import Concatenations, Samples, concatenate, list_distinct_texts
from .operator import Spend
from .sources import GROUP_CONCAT, SAMPLE
from .totals import DISTINCT_GROUP_CONCAT, FUNCTIONS_OF_VALUES, RunningTotals, running_totals_expressions

_CHARS_PER_STORED_VALUE = 200  # a concatenation counts toward the limits on state by its length
_CHOOSING_FUNCTIONS = frozenset({SAMPLE, GROUP_CONCAT, DISTINCT_GROUP_CONCAT})


@dataclass(slots=True, eq=False)
class StoredAggregateGroup:
    """The stored state of one group.

    Attributes:
        row: The group's keys and aggregates, or None if the group has no row.
        solution_count: The number of the group's solutions.
        packed_totals: The store's values for the totals, until `AggregatePlan.unpack` builds `running_totals` from
            them. They take a fraction of the memory, and many groups never change.
        running_totals: The totals of each argument of the aggregates.
        samples: The solutions for SAMPLE, if the query has that aggregate.
        concatenations: The solutions for GROUP_CONCAT without DISTINCT, if the query has that aggregate.
        concatenated_chars: The length of the row's values of GROUP_CONCAT.
    """

    row: Row | None
    solution_count: int
    packed_totals: Row = ()
    running_totals: tuple[RunningTotals, ...] = ()
    samples: Samples | None = None
    concatenations: Concatenations | None = None
    concatenated_chars: int = 0

    @property
    def stored_value_count(self) -> int:
        """The number of single values that the group stores."""
        count = sum([totals.stored_value_count for totals in self.running_totals])
        if self.samples is not None:
            count += self.samples.size
        if self.concatenations is not None:
            count += self.concatenations.size
        return count + self.concatenated_chars // _CHARS_PER_STORED_VALUE

    def add_solution(self, solution: Row, weight: int) -> None:
        """Add copies of a solution, or remove them if `weight` is negative. Raises InconsistentState."""
        self.solution_count += weight
        if self.solution_count < 0:
            raise InconsistentState
        for totals, term in zip(self.running_totals, solution, strict=True):
            totals.add_or_remove_value(term, weight)
            if not 0 <= totals.bound_value_count <= self.solution_count:
                raise InconsistentState
        if self.samples or self.concatenations:
            self.add_to_choices(solution, weight)

    def add_to_choices(self, solution: Row, weight: int) -> None:
        """Change only the solutions for SAMPLE and GROUP_CONCAT. Raises InconsistentState."""
        if self.samples is not None:
            self.samples.add(solution, weight)
        if self.concatenations is not None:
            self.concatenations.add(solution, weight)

    def drop_optional_values(self) -> None:
        """Drop the values that no aggregate needs."""
        for totals in self.running_totals:
            if not totals.needs_values:
                totals.value_counts = None


class AggregatePlan:
    """The running totals that some aggregates need, and the columns through which the store provides them.

    `calls` has the name of each function, and the number of its argument or None for `*`. `separators` has an
    entry for each call, which only GROUP_CONCAT uses.

    Attributes:
        joint_arguments: The numbers of the arguments of SAMPLE, and of GROUP_CONCAT without DISTINCT.
        needs_values: Whether the store's totals do not suffice to maintain a group.
    """

    def __init__(self, calls: tuple[tuple[str, int | None], ...], separators: tuple[str, ...]) -> None:
        self._calls = calls
        functions = {function for function, _ in calls}
        # Each entry has a call's column, counted from the end of the row, its function, argument and separator.
        self._choosing_calls = [
            (position - len(calls), function, argument, separators[position])
            for position, (function, argument) in enumerate(calls)
            if function in _CHOOSING_FUNCTIONS and argument is not None
        ]
        self._sampled_arguments = self._list_arguments(SAMPLE)
        self._concatenated_arguments = self._list_arguments(GROUP_CONCAT)
        self.joint_arguments = self._list_arguments(SAMPLE, GROUP_CONCAT)
        self.has_choices = bool(self._choosing_calls)
        self.has_sums = any(function.startswith(("SUM", "AVG")) for function in functions)
        self.has_only_counts = functions <= {"COUNT"}
        self.needs_values = self.has_choices or bool(functions & FUNCTIONS_OF_VALUES)
        self.stores_values = not functions <= {"COUNT", "SUM", "AVG"}
        self._functions_by_argument = [
            frozenset(function for function, argument in calls if argument == number)
            for number in self._list_arguments(*functions)
        ]
        self._column_counts = [len(running_totals_expressions(names, "")) for names in self._functions_by_argument]

    def _list_arguments(self, *functions: str) -> list[int]:
        return sorted({argument for name, argument in self._calls if name in functions and argument is not None})

    def list_totals_expressions(self, argument_names: Iterable[str]) -> list[str]:
        """Return the aggregates that give a group's size and its running totals."""
        expressions = map(running_totals_expressions, self._functions_by_argument, argument_names)
        return ["COUNT(*)", *chain.from_iterable(expressions)]

    def build_group(self, row: Row, totals_row: Row) -> StoredAggregateGroup:
        """Create a packed group from its row, and from the store's values for `list_totals_expressions`."""
        return StoredAggregateGroup(row, parse_count(totals_row[0]), totals_row[1:])

    def unpack(self, group: StoredAggregateGroup) -> None:
        """Build the running totals of a packed group."""
        totals, start = [], 0
        for functions, count in zip(self._functions_by_argument, self._column_counts, strict=True):
            totals.append(RunningTotals.from_result_columns(functions, group.packed_totals[start : start + count]))
            start += count
        self._set_totals(group, totals)

    def empty_group(self, *, has_optional_values: bool = False) -> StoredAggregateGroup:
        """Create the stored state of a group that has no solutions."""
        group = StoredAggregateGroup(None, 0)
        totals = [
            RunningTotals(names, has_optional_values=has_optional_values) for names in self._functions_by_argument
        ]
        self._set_totals(group, totals)
        return group

    def _set_totals(self, group: StoredAggregateGroup, totals: Iterable[RunningTotals]) -> None:
        group.packed_totals = ()
        group.running_totals = tuple(totals)
        group.samples = Samples(self._sampled_arguments) if self._sampled_arguments else None
        group.concatenations = Concatenations(self._concatenated_arguments) if self._concatenated_arguments else None

    def compute_row(self, key: Row, group: StoredAggregateGroup, spend: Spend) -> Row:
        """Compute a group's row from its totals and values, with the samples of its current row if those are valid.

        Raises:
            StoreEvaluationRequired: The totals do not give the row, and the values are not stored.
        """
        row = list(key)
        for function, argument in self._calls:
            if argument is None or function in _CHOOSING_FUNCTIONS:
                row.append(Literal(group.solution_count))
                continue
            totals = group.running_totals[argument]
            try:
                row.append(totals.compute_aggregate(function, group.solution_count))
            except StoreEvaluationRequired:
                row.append(totals.compute_from_values(function, spend))
        return self.fill_in_choices(row, group, group.row, spend) if self.has_choices else tuple(row)

    def fill_in_choices(
        self, row: Sequence[Term | None], group: StoredAggregateGroup, previous_row: Row | None, spend: Spend
    ) -> Row:
        """Return a group's row with the values of SAMPLE and GROUP_CONCAT in the place of their stand-ins."""
        previous_samples = {
            argument: previous_row[column]
            for column, function, argument, _ in self._choosing_calls
            if previous_row and function == SAMPLE
        }
        samples = {} if group.samples is None else group.samples.choose(previous_samples, spend)
        joint_texts = {} if group.concatenations is None else group.concatenations.list_texts(spend)
        values = list(row)
        group.concatenated_chars = 0
        for column, function, argument, separator in self._choosing_calls:
            totals = group.running_totals[argument]
            if function == SAMPLE:
                values[column] = samples.get(argument)
            elif totals.bound_value_count < group.solution_count:
                values[column] = None  # aggregating an unbound value is an error
            else:
                is_joint = function == GROUP_CONCAT
                texts = joint_texts.get(argument) if is_joint else list_distinct_texts(totals.value_counts or (), spend)
                text = values[column] = None if texts is None else concatenate(texts, separator, spend)
                group.concatenated_chars += 0 if text is None else len(text.value)
        return tuple(values)
