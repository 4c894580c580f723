"""ORDER BY one variable and LIMIT: the best rows, and those that would follow, are kept.

So what comes and goes further down costs nothing, and when one of the best goes, the next is known.  Of rows that tie for the
last place, the one that was told stays as long as it can.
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
    """What stands behind the last `}`: how many rows, by a variable's value."""

    variable: str
    greatest: bool
    limit: int


def without_slice(parsed: Parsed[Select]) -> tuple[str, Slice] | None:
    """Split a query into its text without modifiers and its slice, if it has only ORDER BY one variable and LIMIT."""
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


class Loaded(NamedTuple):
    """The answer at some moment, and the best rows; None where their values are not of one kind."""

    answer: Bindings
    best: Best[Row] | None


class SlicedSpu(ShapedSpu):
    """The unit of one such query."""

    keeps_answers = True

    def __init__(self, query: Query, part: Slice, rows: Analysis, changes: Changes) -> None:
        """`rows` are those of which some are wanted, with the variable among their columns, and `changes` of them."""
        super().__init__(changes, (), QueryForm.SELECT)
        self.strategy = Strategy.SLICED
        self._query = query
        self._slice = part
        order = f"{'DESC' if part.greatest else 'ASC'}(?{part.variable})"
        best = f"{rows.query.sparql} ORDER BY {order} LIMIT {part.limit + KEPT}"
        self._asked = replace(rows.query, sparql=best)
        kind = kind_of(part.variable)
        self._kinds = rows.regrouped(f"(MIN({kind}) AS ?least) (MAX({kind}) AS ?greatest)")
        self._answer: Bindings | None = None
        self._best: Best[Row] | None = None
        self._missed: Counter[Row] = Counter()

    def load(self, query: Query, instance: Case, dataset: Dataset) -> Loaded:
        """See `ShapedSpu`."""
        if self._answer is not None:
            return Loaded(self._answer, None)
        answer = dataset.evaluate(query)
        best: Best[Row] = Best(greatest=self._slice.greatest)
        found = dataset.evaluate(self._asked)
        if found.rows:
            ((least, greatest),) = dataset.evaluate(self._kinds).rows
            if not isinstance(least, Literal) or least != greatest:
                return Loaded(answer, None)
            places = {name: place for place, name in enumerate(found.vars)}
            value, shown = places[self._slice.variable], picker(instance.columns, places)
            is_all = len(found.rows) < self._slice.limit + KEPT
            try:
                floor = None if is_all else found.rows[-1][value]
                best = Best(greatest=self._slice.greatest, kind=least.value, floor=floor)
                for row in found.rows:
                    best.change(row[value], shown(row), 1)
            except Unknown:
                return Loaded(answer, None)
        return Loaded(answer, best)

    def take(self, instance: Case, state: Loaded, dataset: Dataset) -> Bindings:
        """See `ShapedSpu`."""
        if self._answer is None:
            self._answer, self._best = state
            missed, self._missed = self._missed, Counter()
            if missed:
                self._answer = self._now(instance, missed, dataset)
        return self._answer

    def after_write(self, delta: QuadDelta | None, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """See `ShapedSpu`."""
        came, went = self.way.after(delta, dataset)
        came.subtract(went)
        if self._answer is None:
            self._missed.update(came)
            return {}
        if not any(came.values()):  # where nothing was looked up yet, nobody knows the columns either
            return {}
        found = {}
        for instance in self._cases.of((), {}):  # the only one
            before, self._answer = self._answer, self._now(instance, came, dataset)
            change = BindingsDelta.between(before.vars, before.bag(), self._answer.bag())
            if change:
                found[instance] = change
        return found

    def describe(self, analysis: Analysis) -> str:
        """Describe how the top rows are kept up to date."""
        return f"the best rows are kept, of those that are {super().describe(analysis)}"

    def _now(self, instance: Case, rows: Counter[Row], dataset: Dataset) -> Bindings:
        """The answer after so many more, or less, of these rows."""
        told = frozenset(() if self._answer is None else self._answer.rows)
        if self._best is not None:
            places = self.way.places
            value, shown = places[self._slice.variable], picker(instance.columns, places)
            try:
                # What has come first, so that nothing seems to be the last one.
                for row, count in sorted(rows.items(), key=itemgetter(1), reverse=True):
                    if count:
                        self._best.change(row[value], shown(row), count)
                return Bindings(instance.names, tuple(self._best.first(self._slice.limit, told)))
            except Unknown:
                pass
        self._answer = None
        answer, self._best = self.load(self._query, instance, dataset)
        return answer
