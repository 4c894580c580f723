"""Reads the groups of an aggregate from the store: their rows, and the totals from which to update them.

One query gives the rows and the basic totals. Further queries follow only for the groups that need more: the single
values, the parts of a long floating-point sum, and the successors of a large group's minimum and maximum.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TypeAlias

from pyoxigraph import Variable

from triplewire.broker.errors import RequestTooLarge
from triplewire.broker.model import DatasetView, Query, Row, Term
from triplewire.broker.sparql.expressions.numbers import parse_count
from triplewire.broker.sparql.expressions.sums import (
    MAX_FLOATS_SUMMED_BY_STORE,
    RunningSum,
    StoreEvaluationRequired,
    needs_general_query,
)
from triplewire.broker.sparql.parser import unused_variable_names
from triplewire.spu.analysis.analysis import QueryAnalyzer

from .groups import AggregatePlan, StoredAggregateGroup
from .operator import OperatorInputs
from .sources import GroupedSource, format_variables
from .totals import RunningTotals, count_successors

Groups: TypeAlias = dict[Row, StoredAggregateGroup]  # by their keys

_MAX_SELECTED_GROUPS = 1000  # with more, evaluating all groups is usually cheaper
# A smaller group is read again whenever its minimum or maximum is removed.
_MIN_GROUP_SIZE_FOR_SUCCESSORS = 256
_MAX_GROUPS_LOADED_WITH_SUCCESSORS = 64  # each takes a query; the others read theirs when an extreme is removed
_MAX_OPTIONAL_VALUES = 200_000  # for one argument; reading more would delay the initial results by seconds
_MAX_VALUES_OF_EXACT_SUMS = 20_000  # these are needed only once a double or a text arrives among them


class GroupReader:
    """A reader of the groups of `source`. Any thread may use it. Its methods raise BrokerError."""

    def __init__(
        self, source: GroupedSource, plan: AggregatePlan, analyze: QueryAnalyzer, *, reads_values_of_exact_sums: bool
    ) -> None:
        self._source = source
        self._plan = plan
        self._max_values_of_exact_sums = _MAX_VALUES_OF_EXACT_SUMS if reads_values_of_exact_sums else 0
        self._key_count = len(source.keys)
        totals = plan.list_totals_expressions(source.arguments)
        self._totals_query = self._build_query([*source.numeric_calls, *totals])
        self._general_totals_query = self._build_query([*source.calls, *totals])
        # The positions of the totals that have no value if a group has a summand which is no number.
        self._sum_positions = [at - len(totals) for at, text in enumerate(totals) if text.startswith("SUM(")]
        analysis = analyze(self._build_query(source.calls or ["COUNT(*)"]))
        # The keys by whose values the store can select groups, with their positions.
        self._selectable_keys = {
            variable: position
            for position, variable in enumerate(map(Variable, source.keys))
            if analysis.can_substitute_variables([variable])
        }

    @property
    def can_select_groups(self) -> bool:
        """Whether the store can evaluate some groups without all the others."""
        return bool(self._selectable_keys)

    def read_groups(self, keys: Sequence[Row] | None, inputs: OperatorInputs, *, with_optional_values: bool) -> Groups:
        """Read the groups with these keys, or all groups if `keys` is None.

        The result lacks the groups that have no solutions, and can include groups that were not requested. Its rows
        have stand-ins for SAMPLE and GROUP_CONCAT.
        """
        key_count, width = self._key_count, self._key_count + len(self._source.calls)
        dataset = inputs.dataset
        rows = self._evaluate(self._totals_query, keys, dataset)
        if any(needs_general_query(row[position]) for row in rows for position in self._sum_positions):
            rows = self._evaluate(self._general_totals_query, keys, dataset)
        groups = {row[:key_count]: self._plan.build_group(row[:width], row[width:]) for row in rows}
        is_changing = keys is not None
        min_size = 0 if self._plan.needs_values or with_optional_values or is_changing else MAX_FLOATS_SUMMED_BY_STORE
        unpacked = {key: group for key, group in groups.items() if group.solution_count >= min_size}
        for group in unpacked.values():
            self._plan.unpack(group)
        if self._plan.joint_arguments:
            self._read_choices(groups, keys, dataset)
        is_first_load = keys is None and not inputs.needs_large_reserves
        for position, name in enumerate(self._source.arguments):
            totals_by_group = {key: group.running_totals[position] for key, group in unpacked.items()}
            if any(totals.needs_values for totals in totals_by_group.values()):
                self._read_values(name, totals_by_group, keys, dataset)
            elif with_optional_values and self._are_values_worth_reading(totals_by_group.values()):
                with suppress(RequestTooLarge):
                    self._read_values(name, totals_by_group, keys, dataset)
            self._read_floating_sums(name, totals_by_group, keys, dataset)
            large_groups = _list_groups_for_successors(totals_by_group)
            read_count = _count_groups_to_load_with_successors(large_groups) if is_first_load else len(large_groups)
            for rank, (key, totals) in enumerate(large_groups):
                if totals.value_counts is not None:
                    totals.prepare_totals()
                elif len(self._selectable_keys) == key_count and rank < read_count:
                    self._read_successors(name, totals, key, dataset)
        return groups

    def _are_values_worth_reading(self, all_totals: Collection[RunningTotals]) -> bool:
        value_count = sum(totals.bound_value_count for totals in all_totals if totals.can_use_values)
        are_exact = all(totals.are_exact_sums for totals in all_totals)
        return 0 < value_count <= (self._max_values_of_exact_sums if are_exact else _MAX_OPTIONAL_VALUES)

    def _read_choices(self, groups: Groups, keys: Sequence[Row] | None, dataset: DatasetView) -> None:
        """Store the solutions among which SAMPLE and GROUP_CONCAT choose."""
        names = [self._source.arguments[number] for number in self._plan.joint_arguments]
        columns = list(dict.fromkeys([*self._source.keys, *names]))
        positions = [columns.index(name) if name in names else None for name in self._source.arguments]
        for row in self._evaluate(self._build_query(["COUNT(*)"], names), keys, dataset):
            solution = tuple([None if position is None else row[position] for position in positions])
            groups[row[: self._key_count]].add_to_choices(solution, parse_count(row[-1]))

    def _read_values(
        self, name: str, totals_by_group: Mapping[Row, RunningTotals], keys: Sequence[Row] | None, dataset: DatasetView
    ) -> None:
        rows_by_group: dict[Row, list[Row]] = {}
        for row in self._evaluate(self._build_query(["COUNT(*)"], [name]), keys, dataset):
            rows_by_group.setdefault(row[: self._key_count], []).append(row)
        for key, rows in rows_by_group.items():
            totals_by_group[key].value_counts = self._count_values(name, rows)

    def _read_floating_sums(
        self, name: str, totals_by_group: Mapping[Row, RunningTotals], keys: Sequence[Row] | None, dataset: DatasetView
    ) -> None:
        if any(totals.has_long_floating_sum for totals in totals_by_group.values()):
            for row in self._evaluate(self._build_query(RunningSum.floating_expressions(name)), keys, dataset):
                if (totals := totals_by_group.get(row[: self._key_count])) is not None:
                    with suppress(StoreEvaluationRequired):
                        totals.running_sum = RunningSum.from_columns(row[self._key_count :])

    def _read_successors(self, name: str, totals: RunningTotals, key: Row, dataset: DatasetView) -> None:
        """Store a group's next least or greatest values, which can replace a removed minimum or maximum."""
        limit = count_successors(max(totals.bound_value_count, _MIN_GROUP_SIZE_FOR_SUCCESSORS))
        for function in list(totals.extremes):
            order = f"ORDER BY {'DESC' if function == 'MAX' else 'ASC'}(?{name}) LIMIT {limit}"
            rows = self._evaluate(self._build_query(["COUNT(*)"], [name], order), [key], dataset)
            totals.set_extreme_values(function, self._count_values(name, rows), is_complete=len(rows) < limit)

    def _count_values(self, name: str, rows: Iterable[Row]) -> Counter[Term]:
        """Return the count for each bound value of the variable `name`, from rows that were also grouped by it."""
        position = (*self._source.keys, name).index(name)
        return Counter({term: parse_count(row[-1]) for row in rows if (term := row[position]) is not None})

    def _build_query(self, expressions: Iterable[str], further_keys: Iterable[str] = (), order: str = "") -> Query:
        """Return a query whose columns are the keys, and then these aggregates."""
        keys = format_variables(dict.fromkeys((*self._source.keys, *further_keys)))
        names = unused_variable_names("total", self._source.used_names)
        projection = " ".join([keys, *(f"({expression} AS ?{next(names)})" for expression in expressions)])
        return replace(self._source.solutions, projection=projection).build(f"GROUP BY {keys} {order}" if keys else "")

    def _evaluate(self, query: Query, keys: Sequence[Row] | None, dataset: DatasetView) -> Sequence[Row]:
        selectable = self._selectable_keys
        if keys is None or not selectable or len(keys) > _MAX_SELECTED_GROUPS:
            return dataset.evaluate(query).rows
        distinct_values = dict.fromkeys(tuple([key[position] for position in selectable.values()]) for key in keys)
        given = [dict(zip(selectable, values, strict=True)) for values in distinct_values]
        return dataset.evaluate(query, given).rows  # type: ignore[arg-type]  # selectable keys are always bound


def _list_groups_for_successors(totals_by_group: Mapping[Row, RunningTotals]) -> list[tuple[Row, RunningTotals]]:
    """List the groups whose successors are worth storing, the largest first."""
    groups = [
        (key, totals)
        for key, totals in totals_by_group.items()
        if totals.bound_value_count >= _MIN_GROUP_SIZE_FOR_SUCCESSORS
    ]
    return sorted(groups, key=lambda item: -item[1].bound_value_count)


def _count_groups_to_load_with_successors(groups: Sequence[tuple[Row, RunningTotals]]) -> int:
    """Return how many of the largest groups get their successors at the start.

    That is none if most values are in the other groups, because most removals would then read the store anyway.
    """
    sizes = [totals.bound_value_count for _, totals in groups]
    has_most_values = 2 * sum(sizes[:_MAX_GROUPS_LOADED_WITH_SUCCESSORS]) >= sum(sizes)
    return _MAX_GROUPS_LOADED_WITH_SUCCESSORS if has_most_values else 0
