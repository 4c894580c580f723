"""One unit for all queries that differ in constants only: the changed rows of the query that they are cases of.

Nothing is kept between updates but, for ASK, whether it is true.  The rows of the general query that came and went are
dealt to the cases by their constants.  A million cases cost one look for changes.  A query that shares with none is a
instance of itself.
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

# The columns of a instance, and their names.
Shown: TypeAlias = tuple[tuple[Variable | Term, ...], tuple[str, ...]]

_TRUE, _FALSE = (Literal(True),), (Literal(False),)
_BOOLEAN = ("boolean",)
# Where a column is a constant, it is another for each instance, and there is nothing to be had in common.
_FEW = 16


class ShapedSpu(Spu):
    """The unit of a shape; what it is asked `before` an update is answered by `after` it, for each case."""

    def __init__(self, changes: Changes, lifted: tuple[str, ...], form: QueryForm) -> None:
        self.way = changes
        self.strategy = changes.strategy
        self.can_begin = form is not QueryForm.ASK
        self._form = form
        self._cases = Cases(lifted)
        self._columns: dict[Shown, Shown] = {}
        self._picked: tuple[object, object, Callable[[Row], Row]] | None = None
        # Of ASK: the query, and whether it was true.
        self._truths: dict[Case, tuple[Query, bool]] = {}

    def case_of(self, analysis: Analysis, *, shared: bool) -> Case:
        """Which case a query is; one that does not share the unit with others is the only one."""
        lifted = analysis.lifted
        if lifted is None or not shared:
            return Case((), *self._alike(analysis.projected, analysis.projected))
        return Case(lifted.constants, *self._alike(lifted.columns, analysis.projected), lifted.conditions)

    def _alike(self, columns: tuple[Variable | Term, ...], projected: tuple[Variable, ...]) -> Shown:
        """Columns and names, once for all cases that have the same."""
        found = columns, tuple(variable.value for variable in projected)
        if len(self._columns) < _FEW:
            return self._columns.setdefault(found, found)
        return self._columns.get(found, found)

    def join(self, instance: Case) -> None:
        """There is somebody who wants the case."""
        self._cases.add(instance)

    def leave(self, instance: Case) -> None:
        """Nobody wants it any more."""
        self._cases.remove(instance)
        self._truths.pop(instance, None)

    def initial_results(self, query: Query, instance: Case, dataset: Dataset) -> Bindings:
        """The present answer of one case.  Raises BrokerError."""
        answer = super().initial_results(query, instance, dataset)
        if self._form is QueryForm.ASK:
            self._truths[instance] = query, answer.rows == (_TRUE,)
        return answer

    def before(self, delta: QuadDelta | None, dataset: Dataset) -> None:
        """See `Spu`."""
        self.way.before(delta, dataset)

    def after_write(self, delta: QuadDelta | None, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """What the update just written changed, for each instance that it changed.

        Raises:
            BrokerError: the query can no longer be evaluated.
        """
        came, went = self.way.after(delta, dataset)
        if not came and not went:
            return {}
        met = self._met(came, went)
        if self._form is QueryForm.ASK:
            changes = {
                instance: self._flipped(instance, dataset, came=rows[0] < len(came))
                for instance, rows in met.items()
            }
        else:
            changes = self._changes(met, [*came.items(), *went.items()], len(came))
        return {instance: change for instance, change in changes.items() if change}

    def describe(self, analysis: Analysis) -> str:  # noqa: ARG002 - the row finder has the analysis
        """Describe how the changed rows are found."""
        return self.way.words

    def _met(self, *bags: Counter[Row]) -> dict[Case, list[int]]:
        """Which of the rows each case has, by their numbers."""
        places, cases_of = self.way.places, self._cases.of
        found: dict[Case, list[int]] = defaultdict(list)
        for number, row in enumerate(chain(*bags)):
            for instance in cases_of(row, places):
                found[instance].append(number)
        return found

    def _changes(
        self, met: dict[Case, list[int]], rows: list[tuple[Row, int]], came: int
    ) -> dict[Case, BindingsDelta]:
        """What each instance is told; those that show the same of the same rows, the same: it is encoded once.

        The first `came` of the rows have come, the others gone.
        """
        known: dict[tuple[int, ...], BindingsDelta] = {}
        found = {}
        for instance, mine in met.items():
            key = (id(instance.columns), *mine)
            change = known.get(key)
            if change is None or change.vars is not instance.names:
                pick = self._picker(instance.columns)
                added, removed = new_bag(), new_bag()
                for number in mine:
                    row, count = rows[number]
                    bag, row = added if number < came else removed, pick(row)
                    bag[row] = bag.get(row, 0) + count
                if not added.keys().isdisjoint(removed.keys()):
                    # Rows that differ in what the instance does not show cancel each other.
                    added, removed = added - removed, removed - added
                change = known[key] = BindingsDelta(instance.names, added, removed)
            found[instance] = change
        return found

    def _picker(self, columns: tuple[Variable | Term, ...]) -> Callable[[Row], Row]:
        """The last one is kept: most cases share their columns.  A way may have other places after each update."""
        last, places = self._picked, self.way.places
        if last is None or last[0] is not columns or last[1] is not places:
            last = self._picked = columns, places, picker(columns, places)
        return last[2]

    def _flipped(self, instance: Case, dataset: Dataset, *, came: bool) -> BindingsDelta:
        query, was = self._truths[instance]
        # Rows that went may have been the last ones; rows that came are there now.
        now = came or (was and dataset.evaluate(query).rows == (_TRUE,))
        if now == was:
            return BindingsDelta(_BOOLEAN, Counter(), Counter())
        self._truths[instance] = query, now
        before, after = (_FALSE, _TRUE) if now else (_TRUE, _FALSE)
        return BindingsDelta(_BOOLEAN, Counter([after]), Counter([before]))


def picker(columns: tuple[Variable | Term, ...], places: Mapping[str, int]) -> Callable[[Row], Row]:
    """What makes of a row one with these columns: a place, a constant, or nothing where no row binds it."""
    found = [
        (places.get(column.value, -1), None) if isinstance(column, Variable) else (-1, column)
        for column in columns
    ]
    if len(found) > 1 and all(place >= 0 for place, _ in found):
        return itemgetter(*(place for place, _ in found))
    if len(found) == 1 and found[0][0] >= 0:
        return itemgetter(slice(found[0][0], found[0][0] + 1))
    return lambda row: tuple([term if place < 0 else row[place] for place, term in found])
