"""The SPU for ORDER BY one variable with LIMIT, which stores the top rows and a reserve of their successors.

Changes further down the order cost nothing, and when a top row is removed its successor is already known.
Among rows that
tie for the last place, the one that subscribers already have stays as long as possible.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from operator import itemgetter
from typing import NamedTuple

from pyoxigraph import Literal

from triplewire.broker.model import Bindings, BindingsDelta, Dataset, QuadDelta, Query, QueryForm, Row
from triplewire.broker.sparql.parser import Parsed
from triplewire.broker.sparql.tree import Select, SortKey, Variable
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.cases import Case

from .best import KEPT, Best, Unknown, kind_of
from .shaped import ShapedSpu, picker
from .unit import Changes, Strategy


class Slice(NamedTuple):
    """The solution modifiers `ORDER BY` one variable and `LIMIT`."""

    variable: str
    greatest: bool
    limit: int


def without_slice(parsed: Parsed[Select]) -> tuple[str, Slice] | None:
    """Split a query into its text without modifiers and its modifiers, if those are ORDER BY one variable and LIMIT."""
    select = parsed.root
    if (
        select.limit is None
        or select.offset is not None
        or select.grouped
        or select.having
        or select.values_after
    ):
        return None
    match select.order:
        case [SortKey(Variable(name), descending)]:
            return parsed.text[: select.where_end], Slice(name, descending, int(select.limit.text))
    return None


class SlicedState(NamedTuple):
    """The results of a query at one time, and its top rows, which are None if their values have different kinds."""

    answer: Bindings
    best: Best[Row] | None


class SlicedSpu(ShapedSpu):
    """SPU that incrementally maintains the results of one query with ORDER BY and LIMIT."""

    keeps_answers = True

    def __init__(self, query: Query, ordered_limit: Slice, unlimited: Analysis, row_finder: Changes) -> None:
        """Create the SPU. `unlimited` is the query without modifiers but with the sort column, which `row_finder` watches."""
        super().__init__(row_finder, (), QueryForm.SELECT)
        self.strategy = Strategy.SLICED
        self._query = query
        self._ordered_limit = ordered_limit
        order = f"{'DESC' if ordered_limit.greatest else 'ASC'}(?{ordered_limit.variable})"
        top_rows_text = f"{unlimited.query.sparql} ORDER BY {order} LIMIT {ordered_limit.limit + KEPT}"
        self._asked = replace(unlimited.query, sparql=top_rows_text)
        kind = kind_of(ordered_limit.variable)
        self._value_kinds_query = unlimited.regrouped(f"(MIN({kind}) AS ?least) (MAX({kind}) AS ?greatest)")
        self._answer: Bindings | None = None
        self._top_rows: Best[Row] | None = None
        self._deferred_changes: Counter[Row] = Counter()

    def load(self, query: Query, instance: Case, dataset: Dataset) -> SlicedState:
        """Evaluate the query and the reserve of rows that follow its results, unless the SPU already has them."""
        if self._answer is not None:
            return SlicedState(self._answer, None)
        results = dataset.evaluate(query)
        top_rows: Best[Row] = Best(greatest=self._ordered_limit.greatest)
        candidates = dataset.evaluate(self._asked)
        if candidates.rows:
            ((least, greatest),) = dataset.evaluate(self._value_kinds_query).rows
            if not isinstance(least, Literal) or least != greatest:
                return SlicedState(results, None)
            column_indexes = {name: index for index, name in enumerate(candidates.vars)}
            sort_index, project = (
                column_indexes[self._ordered_limit.variable],
                picker(instance.columns, column_indexes),
            )
            has_all_rows = len(candidates.rows) < self._ordered_limit.limit + KEPT
            try:
                cutoff = None if has_all_rows else candidates.rows[-1][sort_index]
                top_rows = Best(greatest=self._ordered_limit.greatest, kind=least.value, floor=cutoff)
                for row in candidates.rows:
                    top_rows.change(row[sort_index], project(row), 1)
            except Unknown:
                return SlicedState(results, None)
        return SlicedState(results, top_rows)

    def take(self, instance: Case, state: SlicedState, dataset: Dataset) -> Bindings:
        """Adopt the loaded rows, apply the changes since they were loaded, and return the current results."""
        if self._answer is None:
            self._answer, self._top_rows = state
            deferred_changes, self._deferred_changes = self._deferred_changes, Counter()
            if deferred_changes:
                self._answer = self._now(instance, deferred_changes, dataset)
        return self._answer

    def after_write(self, delta: QuadDelta | None, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """Update the top rows with the changed rows, and return the change of the results."""
        row_changes, removed = self.way.after(delta, dataset)
        row_changes.subtract(removed)
        if self._answer is None:
            self._deferred_changes.update(row_changes)
            return {}
        if not any(row_changes.values()):  # also covers a row finder that does not know its columns yet
            return {}
        changes = {}
        for instance in self._cases.of((), {}):  # there is at most one
            old_results, self._answer = self._answer, self._now(instance, row_changes, dataset)
            change = BindingsDelta.between(old_results.vars, old_results.bag(), self._answer.bag())
            if change:
                changes[instance] = change
        return changes

    def describe(self, analysis: Analysis) -> str:
        """Describe how the top rows are kept up to date."""
        return f"the top rows are updated from the changed rows: {super().describe(analysis)}"

    def _now(self, instance: Case, row_changes: Counter[Row], dataset: Dataset) -> Bindings:
        """Return the results after these changes of row counts, querying the store if the reserve does not suffice."""
        current_rows = frozenset(() if self._answer is None else self._answer.rows)
        if self._top_rows is not None:
            column_indexes = self.way.places
            sort_index, project = (
                column_indexes[self._ordered_limit.variable],
                picker(instance.columns, column_indexes),
            )
            try:
                # Apply additions first, so that no value temporarily appears to be the last one.
                for row, count in sorted(row_changes.items(), key=itemgetter(1), reverse=True):
                    if count:
                        self._top_rows.change(row[sort_index], project(row), count)
                return Bindings(
                    instance.names, tuple(self._top_rows.first(self._ordered_limit.limit, current_rows))
                )
            except Unknown:
                pass
        self._answer = None
        results, self._top_rows = self.load(self._query, instance, dataset)
        return results
