"""Reads the groups of an aggregate query from the store: their result rows, and the totals from which to update them.

One query gives the rows and the basic totals. Further queries follow only for the groups that need more: the values
behind COUNT(DISTINCT), the parts of a long floating-point sum, and the successors of a large group's minimum and
maximum.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import TypeAlias

from pyoxigraph import Variable

from triplewire.broker.model import Bindings, DatasetView, Query, Row, Term
from triplewire.spu.analysis.analysis import QueryAnalysis
from triplewire.spu.analysis.rewriting import COUNT_DISTINCT
from triplewire.spu.instances import QueryTemplateInstance
from triplewire.spu.numbers import parse_count
from triplewire.spu.term_order import StoreEvaluationRequired

from .sums import RunningSum
from .template import make_row_projector
from .totals import AggregatePlan, RunningTotals, StoredAggregateGroup, name_totals_columns

GroupByValues: TypeAlias = tuple[Term | None, ...]
Groups: TypeAlias = dict[GroupByValues, StoredAggregateGroup]
# Values of the variables that select some groups of one template instance.
_Selection: TypeAlias = Sequence[Mapping[Variable, Term | None]]

# A smaller group is read again whenever its minimum or maximum is removed.
_MIN_GROUP_SIZE_FOR_SUCCESSORS = 256
_VALUES_PER_SUCCESSOR, _MAX_SUCCESSORS = 8, 2048


class GroupReader:
    """Reader of the groups of the aggregate query `template`, which groups by `keys`. Any thread may use it.

    Attributes:
        group_variables: The keys that identify a group within one template instance.
        selectable_variables: Those of them by whose values the store can select groups.
    """

    def __init__(
        self,
        template: QueryAnalysis,
        keys: tuple[Variable, ...],
        parameters: tuple[str, ...],
        plan: AggregatePlan | None,
    ) -> None:
        self._template = template
        self._plan = plan
        self._parameters = tuple(map(Variable, parameters))
        self._key_columns = " ".join(map(str, keys))
        self.group_variables = tuple(key for key in keys if key.value not in parameters)
        self.selectable_variables = tuple(
            key for key in self.group_variables if template.can_substitute_variables([key])
        )
        self._rows_query = template.select_with_key_columns(keys)
        self._totals_query = self._rows_query if plan is None else self._build_query(plan.build_projection())
        self._restrict = lru_cache(maxsize=16)(template.reorder_joins_from_variables)

    @property
    def can_select_groups(self) -> bool:
        """Whether the store can evaluate some of an instance's groups without all the others."""
        return bool(self.selectable_variables or not self.group_variables)

    def read_groups(
        self,
        instance: QueryTemplateInstance,
        group_keys: Sequence[GroupByValues] | None,
        dataset: DatasetView,
        *,
        with_totals: bool = True,
    ) -> Groups:
        """Return at least the existing groups among `group_keys`, or all of the instance's groups if that is None."""
        plan = self._plan if with_totals else None
        selection = self._select(instance, group_keys)
        results = self._evaluate(self._rows_query if plan is None else self._totals_query, selection, dataset)
        project = make_row_projector(instance.column_sources, {name: index for index, name in enumerate(results.vars)})
        groups: Groups = {}
        for key, rows in self._split_by_group(results).items():
            if plan is not None:
                groups[key] = plan.build_group(project(rows[0]), rows[0])
            elif len(rows) == 1:
                groups[key] = StoredAggregateGroup((project(rows[0]),))
            else:  # sorted, so that equal bags compare equal as tuples
                groups[key] = StoredAggregateGroup(tuple(sorted(map(project, rows), key=str)))
        for index, name in enumerate(() if plan is None else plan.aggregated_variables):
            totals_by_group = {key: group.running_totals[index] for key, group in groups.items()}
            self._read_distinct_values(name, totals_by_group, selection, dataset)
            self._read_floating_sums(name, totals_by_group, selection, dataset)
            if self.selectable_variables == self.group_variables:
                for key, totals in totals_by_group.items():
                    if totals.bound_value_count >= _MIN_GROUP_SIZE_FOR_SUCCESSORS:
                        self._read_successors(name, totals, self._select(instance, [key]), dataset)
        return groups

    def _read_distinct_values(
        self,
        name: str,
        totals_by_group: Mapping[GroupByValues, RunningTotals],
        selection: _Selection,
        dataset: DatasetView,
    ) -> None:
        if any(COUNT_DISTINCT in totals.functions for totals in totals_by_group.values()):
            results = self._evaluate(self._build_value_counts_query(name), selection, dataset)
            column = results.vars.index(name)
            for key, rows in self._split_by_group(results).items():
                totals_by_group[key].value_counts = _count_values(rows, column)

    def _read_floating_sums(
        self,
        name: str,
        totals_by_group: Mapping[GroupByValues, RunningTotals],
        selection: _Selection,
        dataset: DatasetView,
    ) -> None:
        if any(totals.has_long_floating_sum for totals in totals_by_group.values()):
            expressions = RunningSum.floating_expressions(name)
            results = self._evaluate(self._build_query(name_totals_columns(expressions)), selection, dataset)
            for key, (row,) in self._split_by_group(results).items():
                with suppress(StoreEvaluationRequired):
                    totals_by_group[key].running_sum = RunningSum.from_columns(row[-len(expressions) :])

    def _read_successors(self, name: str, totals: RunningTotals, selection: _Selection, dataset: DatasetView) -> None:
        limit = min(totals.bound_value_count // _VALUES_PER_SUCCESSOR, _MAX_SUCCESSORS)
        for function in list(totals.extremes):
            order = f"ORDER BY {'DESC' if function == 'MAX' else 'ASC'}(?{name}) LIMIT {limit}"
            results = self._evaluate(self._build_value_counts_query(name, order), selection, dataset)
            totals.set_extreme_values(function, _count_values(results.rows, results.vars.index(name)))

    def _build_query(self, columns: str, extra_key: str = "", order: str = "") -> Query:
        keys = " ".join(dict.fromkeys(f"{self._key_columns} {extra_key}".split()))
        return self._template.with_projection(f"{keys} {columns}", f"GROUP BY {keys} {order}" if keys else "")

    def _build_value_counts_query(self, name: str, order: str = "") -> Query:
        return self._build_query(name_totals_columns(["COUNT(*)"]), f"?{name}", order)

    def _select(self, instance: QueryTemplateInstance, group_keys: Sequence[GroupByValues] | None) -> _Selection:
        constants = dict(zip(self._parameters, instance.parameter_values, strict=True))
        if group_keys is None:
            return [constants]
        indexes = list(map(self.group_variables.index, self.selectable_variables))
        distinct_values = dict.fromkeys(tuple([key[index] for index in indexes]) for key in group_keys)
        return [
            {**constants, **dict(zip(self.selectable_variables, values, strict=True))} for values in distinct_values
        ]

    def _evaluate(self, query: Query, selection: _Selection, dataset: DatasetView) -> Bindings:
        if not selection[0]:
            return dataset.evaluate(query)
        restricted, accepts_values = self._restrict(query, tuple(selection[0]))
        return dataset.evaluate(restricted, selection, accepts_values)  # type: ignore[arg-type]  # selectable variables are always bound

    def _split_by_group(self, results: Bindings) -> dict[GroupByValues, list[Row]]:
        indexes = [results.vars.index(key.value) for key in self.group_variables]
        rows_by_key: dict[GroupByValues, list[Row]] = {}
        for row in results.rows:
            rows_by_key.setdefault(tuple([row[index] for index in indexes]), []).append(row)
        return rows_by_key


def _count_values(rows: Sequence[Row], column: int) -> Counter[Term]:
    """Return the bound values of a column, each with the count in the last column of its row."""
    return Counter({term: parse_count(row[-1]) for row in rows if (term := row[column]) is not None})
