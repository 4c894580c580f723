"""The SPU that serves all instances of a query template, which are queries that differ only in constants.

A row finder finds the template's added and removed rows once, and an index distributes them to the instances by their
parameter values. A million instances therefore cost one search for changes. Nothing is stored between writes,
except the
current value of each ASK. A query that shares with no other is the only instance of itself.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from itertools import chain
from operator import itemgetter
from typing import TypeAlias

from pyoxigraph import Literal, Variable

from triplewire.broker.model import (
    Bindings,
    BindingsDelta,
    Dataset,
    QuadDelta,
    Query,
    QueryForm,
    Row,
    Term,
    new_bag,
)
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.cases import Case, Cases

from .unit import Changes, Spu

# The sources of an instance's columns, and their names.
Projection: TypeAlias = tuple[tuple[Variable | Term, ...], tuple[str, ...]]

_TRUE_ROW, _FALSE_ROW = (Literal(True),), (Literal(False),)
_ASK_COLUMNS = ("boolean",)
# If a column is a constant, each instance has its own projection, and interning would only waste memory.
_FEW = 16


class ShapedSpu(Spu):
    """SPU for the SELECT or ASK queries of one query template. It is also the base of the SPUs that store results."""

    def __init__(self, row_finder: Changes, parameters: tuple[str, ...], form: QueryForm) -> None:
        self.way = row_finder
        self.strategy = row_finder.strategy
        self.can_begin = form is not QueryForm.ASK
        self._form = form
        self._cases = Cases(parameters)
        self._interned_projections: dict[Projection, Projection] = {}
        self._last_projector: tuple[object, object, Callable[[Row], Row]] | None = None
        # The query and the current result of each ASK instance.
        self._ask_results: dict[Case, tuple[Query, bool]] = {}

    def case_of(self, analysis: Analysis, *, shared: bool) -> Case:
        """Return the template instance for a query. If the SPU is not shared, the instance has no parameters."""
        parameterized = analysis.lifted
        if parameterized is None or not shared:
            return Case((), *self._intern_projection(analysis.projected, analysis.projected))
        return Case(
            parameterized.constants,
            *self._intern_projection(parameterized.columns, analysis.projected),
            parameterized.conditions,
        )

    def _intern_projection(
        self, columns: tuple[Variable | Term, ...], projected: tuple[Variable, ...]
    ) -> Projection:
        """Return the columns and their names as objects that all instances with the same projection share."""
        projection = columns, tuple(variable.value for variable in projected)
        if len(self._interned_projections) < _FEW:
            return self._interned_projections.setdefault(projection, projection)
        return self._interned_projections.get(projection, projection)

    def join(self, instance: Case) -> None:
        """Start distributing changed rows to an instance."""
        self._cases.add(instance)

    def leave(self, instance: Case) -> None:
        """Stop distributing changed rows to an instance."""
        self._cases.remove(instance)
        self._ask_results.pop(instance, None)

    def initial_results(self, query: Query, instance: Case, dataset: Dataset) -> Bindings:
        """Evaluate an instance's query, and remember the result if it is an ASK."""
        results = super().initial_results(query, instance, dataset)
        if self._form is QueryForm.ASK:
            self._ask_results[instance] = query, results.rows == (_TRUE_ROW,)
        return results

    def before(self, delta: QuadDelta | None, dataset: Dataset) -> None:
        """Let the row finder read the dataset before the write."""
        self.way.before(delta, dataset)

    def after_write(self, delta: QuadDelta | None, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """Find the template's changed rows, and return the change of each instance that they belong to."""
        added, removed = self.way.after(delta, dataset)
        if not added and not removed:
            return {}
        rows_by_instance = self._match_rows(added, removed)
        if self._form is QueryForm.ASK:
            changes = {
                instance: self._flipped(instance, dataset, has_added_rows=rows[0] < len(added))
                for instance, rows in rows_by_instance.items()
            }
        else:
            changes = self._changes(rows_by_instance, [*added.items(), *removed.items()], len(added))
        return {instance: change for instance, change in changes.items() if change}

    def describe(self, analysis: Analysis) -> str:  # noqa: ARG002 - the row finder has the analysis
        """Describe how the changed rows are found."""
        return self.way.words

    def _match_rows(self, *bags: Counter[Row]) -> dict[Case, list[int]]:
        """Return for each instance the indexes of its rows, counting through all bags."""
        column_indexes, match_row = self.way.places, self._cases.of
        rows_by_instance: dict[Case, list[int]] = defaultdict(list)
        for index, row in enumerate(chain(*bags)):
            for instance in match_row(row, column_indexes):
                rows_by_instance[instance].append(index)
        return rows_by_instance

    def _changes(
        self, rows_by_instance: dict[Case, list[int]], rows: list[tuple[Row, int]], added_count: int
    ) -> dict[Case, BindingsDelta]:
        """Build the delta of each instance. The first `added_count` of `rows` were added, and the others removed.

        Instances with the same rows and projection share one delta object, so that it is encoded only once.
        """
        shared_deltas: dict[tuple[int, ...], BindingsDelta] = {}
        deltas = {}
        for instance, row_indexes in rows_by_instance.items():
            key = (id(instance.columns), *row_indexes)
            change = shared_deltas.get(key)
            if change is None or change.vars is not instance.names:
                project = self._get_projector(instance.columns)
                added, removed = new_bag(), new_bag()
                for index in row_indexes:
                    row, count = rows[index]
                    bag, row = added if index < added_count else removed, project(row)
                    bag[row] = bag.get(row, 0) + count
                if not added.keys().isdisjoint(removed.keys()):
                    # Rows that differ only in columns that the instance does not project cancel out.
                    added, removed = added - removed, removed - added
                change = shared_deltas[key] = BindingsDelta(instance.names, added, removed)
            deltas[instance] = change
        return deltas

    def _get_projector(self, columns: tuple[Variable | Term, ...]) -> Callable[[Row], Row]:
        """Return a projector, reusing the last one unless the columns or the row finder's column indexes have changed."""
        last, column_indexes = self._last_projector, self.way.places
        if last is None or last[0] is not columns or last[1] is not column_indexes:
            last = self._last_projector = columns, column_indexes, picker(columns, column_indexes)
        return last[2]

    def _flipped(self, instance: Case, dataset: Dataset, *, has_added_rows: bool) -> BindingsDelta:
        query, old_result = self._ask_results[instance]
        # An added row proves the result true. After removals only, the query must show whether any row is left.
        new_result = has_added_rows or (old_result and dataset.evaluate(query).rows == (_TRUE_ROW,))
        if new_result == old_result:
            return BindingsDelta(_ASK_COLUMNS, Counter(), Counter())
        self._ask_results[instance] = query, new_result
        old_row, new_row = (_FALSE_ROW, _TRUE_ROW) if new_result else (_TRUE_ROW, _FALSE_ROW)
        return BindingsDelta(_ASK_COLUMNS, Counter([new_row]), Counter([old_row]))


def picker(columns: tuple[Variable | Term, ...], column_indexes: Mapping[str, int]) -> Callable[[Row], Row]:
    """Return a function that projects a row to `columns`: variables, which may be unbound, or constants."""
    sources = [
        (column_indexes.get(column.value, -1), None) if isinstance(column, Variable) else (-1, column)
        for column in columns
    ]
    if len(sources) > 1 and all(index >= 0 for index, _ in sources):
        return itemgetter(*(index for index, _ in sources))
    if len(sources) == 1 and sources[0][0] >= 0:
        return itemgetter(slice(sources[0][0], sources[0][0] + 1))
    return lambda row: tuple([term if index < 0 else row[index] for index, term in sources])
