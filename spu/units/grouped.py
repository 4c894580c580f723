"""Aggregates, kept by group: the solutions that come and go change the counts, sums and extremes of their own groups.

So the millionth solution of a group costs what the tenth did.  What can't be told so (`totals.Unknown`, HAVING, other
functions, expressions) the store is asked for, group by group, where a group can be given to it by its keys.  Each row is
kept as it was told: evaluated again, a sum of doubles may differ in its last digit, and of `1` and `1.0` either is the
least.  As in `shaped`, one unit serves all queries that differ in constants.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from operator import itemgetter
from typing import NamedTuple, TypeAlias

from pyoxigraph import Variable

from triplewire.broker.errors import RequestError
from triplewire.broker.model import Bindings, BindingsDelta, Dataset, QuadDelta, Query, QueryForm, Row, Term
from triplewire.broker.sparql.long_texts import mentions
from triplewire.broker.sparql.parser import parse_query
from triplewire.spu.analysis.analysis import Analysis
from triplewire.spu.cases import Case

from .best import Unknown
from .keyed import Costs
from .reached import TouchedKeys
from .shaped import ShapedSpu, picker
from .totals import Group, Measures
from .unit import Changes, Strategy

Key: TypeAlias = tuple[Term | None, ...]
# How many solutions more, or less, there are with these values of what is aggregated.
Solutions: TypeAlias = Counter[Row]

# So many groups may be large ones, and are measured at once.
_FEW = 64


class _Asked(NamedTuple):
    """A query for groups: whole, and for some of them."""

    whole: Query
    query: Query
    as_values: bool


class Loaded(NamedTuple):
    """The groups of a case at some moment, and its answer in the order that it asks for, if any."""

    groups: dict[Key, Group]
    order: Bindings | None


class GroupedSpu(ShapedSpu):
    """The unit of a shape of aggregates; it keeps the answers of the cases that are wanted, by their groups."""

    keeps_answers = True

    def __init__(
        self, general: Analysis, keys: tuple[Variable, ...], solutions: Changes, lifted: tuple[str, ...]
    ) -> None:
        """`solutions` are the changed rows of what `general` groups by these keys, or tell which of them are touched."""
        super().__init__(solutions, lifted, QueryForm.SELECT)
        aggregates = general.aggregates
        self._measures = None if aggregates is None else Measures(aggregates)
        self.is_counted = aggregates is not None and all(one.function == "COUNT" for one in aggregates)
        self.strategy = Strategy.COUNTED if self.is_counted else Strategy.GROUPED
        self._lifted = tuple(map(Variable, lifted))
        self._keys = tuple(key for key in keys if key.value not in lifted)
        self._all_keys = keys
        self._given = tuple(key for key in self._keys if general.may_be_given([key]))
        given = (*self._lifted, *self._given)
        rows = general.asking(keys)
        self._rows = _Asked(rows, *general.restricted(rows, given))
        self._measured = self._rows
        if self._measures is not None:
            names = [key.value for key in keys]
            by = f"GROUP BY {' '.join(map(str, keys))}" if names else ""
            measured = general.regrouped(self._measures.columns(names), by)
            self._measured = _Asked(measured, *general.restricted(measured, given))
            self._own = len(names) + len(self._measures.aggregates)  # columns before the measures
        self._kept: dict[Case, dict[Key, Group]] = {}
        # Of cases that are wanted, and about to be loaded.
        self._missed: dict[Case, dict[Key, Solutions]] = {}
        self._costs = Costs()

    def leave(self, instance: Case) -> None:
        """See `ShapedSpu`."""
        super().leave(instance)
        self._kept.pop(instance, None)
        self._missed.pop(instance, None)

    def load(self, query: Query, instance: Case, dataset: Dataset) -> Loaded:
        """See `ShapedSpu`."""
        try:
            groups = {} if instance in self._kept else self._all(instance, dataset)
        except RequestError:
            dataset.evaluate(query)  # what is wrong is told of the sender's own text
            raise
        is_ordered = mentions(query.sparql, "ORDER") and parse_query(query.sparql).root.order
        return Loaded(groups, dataset.evaluate(query) if is_ordered else None)

    def take(self, instance: Case, state: Loaded, dataset: Dataset) -> Bindings:
        """See `ShapedSpu`."""
        if instance not in self._kept:
            self._kept[instance] = state.groups
            self._change(instance, self._missed.pop(instance, {}), dataset)
        told = [row for group in self._kept[instance].values() for row in group.rows]
        if state.order is None:
            return Bindings(instance.names, tuple(told))
        return _as_told(state.order, Counter(told), {key.value for key in self._keys})

    def _all(self, instance: Case, dataset: Dataset) -> dict[Key, Group]:
        """Many groups are measured one by one, when they change."""
        found = {} if self.is_counted else self._evaluate(self._rows, instance, [{}], dataset)
        return self._evaluate(self._measured, instance, [{}], dataset) if len(found) <= _FEW else found

    def after_write(self, delta: QuadDelta | None, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """See `ShapedSpu`."""
        if delta is None and isinstance(self.way, TouchedKeys):
            return self._anew(dataset)
        came, went = self.way.after(delta, dataset)
        changes = {}
        for instance, groups in self._groups(came, went).items():
            if instance not in self._kept:
                missed = self._missed.setdefault(instance, {})
                for key, solutions in groups.items():
                    missed.setdefault(key, Counter()).update(solutions)
                continue
            change = self._change(instance, groups, dataset)
            if change:
                changes[instance] = change
        return changes

    def describe(self, analysis: Analysis) -> str:
        """Describe how the groups are kept up to date."""
        keys = " ".join(map(str, self._all_keys))
        if analysis.group_keys is None:
            return f"kept by {keys}, and evaluated for those that are {self.way.words}"
        method = "counted" if self.is_counted else f"by group, {keys}" if keys else "added up"
        return f"{method}, of solutions that are {self.way.words}"

    def _anew(self, dataset: Dataset) -> dict[Case, BindingsDelta]:
        """Anything may have changed."""
        changes = {}
        for instance, kept in self._kept.items():
            now = self._kept[instance] = self._all(instance, dataset)
            before, after = (
                Counter(row for one in some.values() for row in one.rows) for some in (kept, now)
            )
            if change := BindingsDelta.between(instance.names, before, after):
                changes[instance] = change
        return changes

    def _groups(self, came: Counter[Row], went: Counter[Row]) -> dict[Case, dict[Key, Solutions]]:
        """The groups that have gained or lost a solution, and which."""
        found: dict[Case, dict[Key, Solutions]] = {}
        places = self.way.places
        # What no solution binds is no column.
        own = [places.get(key.value, -1) for key in self._keys]
        variables = () if self._measures is None else self._measures.variables
        values = [places.get(name, -1) for name in variables]
        for rows, sign in ((came, 1), (went, -1)):
            for row, count in rows.items():
                key = tuple([None if place < 0 else row[place] for place in own])
                value = tuple([None if place < 0 else row[place] for place in values])
                for instance in self._cases.of(row, places):
                    found.setdefault(instance, {}).setdefault(key, Counter())[value] += sign * count
        return found

    def _change(self, instance: Case, groups: dict[Key, Solutions], dataset: Dataset) -> BindingsDelta:
        kept = self._kept[instance]
        before = {key: kept[key].rows if key in kept else () for key in groups}
        unknown = [key for key, solutions in groups.items() if not self._add(instance, key, solutions)]
        if unknown:
            kept.update(self._now(instance, unknown, dataset))
        added: Counter[Row] = Counter()
        removed: Counter[Row] = Counter()
        for key, rows in before.items():
            group = kept[key]
            if group.rows != rows:
                added.update(group.rows)
                removed.update(rows)
            if not group.rows:
                del kept[key]
        return BindingsDelta(instance.names, added - removed, removed - added)

    def _add(self, instance: Case, key: Key, solutions: Solutions) -> bool:
        """Change a group by what has come and gone; false where the store has to be asked for it."""
        measures, kept = self._measures, self._kept[instance]
        if measures is None:
            return False
        group = kept.get(key)
        if group is None:
            group = kept[key] = measures.nothing()
        if group.size is None:
            return False
        # What has come first, so that nothing seems to be the last one.
        for value, count in sorted(solutions.items(), key=itemgetter(1), reverse=True):
            group.size += count
            if count:
                for totals, term in zip(group.totals, value, strict=True):
                    totals.change(term, count)
        try:
            self._tell(instance, key, group, measures)
        except Unknown:
            return False
        return True

    def _tell(self, instance: Case, key: Key, group: Group, measures: Measures) -> None:
        """Raises Unknown."""
        if not group.size and self._keys:
            group.rows = ()
            return
        names = (*(key.value for key in self._keys), *(one.column for one in measures.aggregates))
        shown = picker(instance.columns, {name: place for place, name in enumerate(names)})
        group.rows = (shown((*key, *measures.results(group))),)

    def _now(self, instance: Case, wanted: list[Key], dataset: Dataset) -> dict[Key, Group]:
        """These groups as the store has them; of one that is gone, no rows."""
        began = time.perf_counter()
        if (self._given or not self._keys) and self._costs.is_worth(len(wanted)):
            places = [self._keys.index(key) for key in self._given]
            given = dict.fromkeys(tuple([key[place] for place in places]) for key in wanted)
            found = self._evaluate(
                self._measured, instance, [dict(zip(self._given, one, strict=True)) for one in given], dataset
            )
            self._costs.saw_keys(len(wanted), time.perf_counter() - began)
        else:
            found = self._evaluate(self._measured, instance, [{}], dataset)
            self._costs.saw_whole(time.perf_counter() - began)
        return {key: found.get(key) or Group() for key in wanted}

    def _evaluate(
        self, asked: _Asked, instance: Case, given: Sequence[Mapping[Variable, Term | None]], dataset: Dataset
    ) -> dict[Key, Group]:
        """The groups with these keys; of none, all of them."""
        constants = dict(zip(self._lifted, instance.constants, strict=True))
        known = [{**constants, **keys} for keys in given]
        if known[0]:
            answer = dataset.evaluate(asked.query, known, asked.as_values)  # type: ignore[arg-type]  # certain, so bound
        else:
            answer = dataset.evaluate(asked.whole)
        places = {name: place for place, name in enumerate(answer.vars)}
        shown = picker(instance.columns, places)
        own = [places[key.value] for key in self._keys]
        rows: dict[Key, list[Row]] = {}
        for row in answer.rows:
            rows.setdefault(tuple([row[place] for place in own]), []).append(row)
        measures = None if asked is self._rows else self._measures
        found = {key: self._group(tuple(map(shown, some)), some, measures) for key, some in rows.items()}
        if not self._keys and not found and self._measures is not None:
            found[()] = self._measures.nothing()
            self._tell(instance, (), found[()], self._measures)
        return found

    def _group(self, shown: tuple[Row, ...], rows: list[Row], measures: Measures | None) -> Group:
        if measures is None:
            # Sorted, as equal bags must be equal here.
            return Group(tuple(sorted(shown, key=str)) if len(shown) > 1 else shown)
        (row,) = rows
        return measures.group(shown, row[self._own :])


def _as_told(fresh: Bindings, told: Counter[Row], keys: Collection[str]) -> Bindings:
    """The rows that are told, each in the place of a fresh one of the same keys, as far as those are shown."""
    places = [place for place, name in enumerate(fresh.vars) if name in keys]
    others: dict[Row, list[Row]] = {}
    for row in (told - fresh.bag()).elements():
        others.setdefault(tuple([row[place] for place in places]), []).append(row)
    rows: list[Row] = []
    left = told.copy()
    for row in fresh.rows:
        if left[row] > 0:
            left[row] -= 1
            rows.append(row)
        elif found := others.get(tuple([row[place] for place in places])):
            rows.append(found.pop())
    return Bindings(fresh.vars, (*rows, *(row for found in others.values() for row in found)))
