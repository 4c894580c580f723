"""The rows of a query that come and go, by evaluating it for what the change has in common with them.

A changed quad that fits into one of the query's patterns has some variables in common with all rows that it can
change, or leads to one: the keys (see `analysis`).  The query is evaluated with these given, before the write and after it.
Where a pattern that is met has no keys, or there are so many that it would take longer, the whole query is evaluated twice.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Mapping
from functools import lru_cache, partial

from pyoxigraph import Variable

from triplewire.broker.model import Dataset, QuadDelta, Row, Term
from triplewire.spu.analysis.analysis import Analysis

from .reached import TooFar, keys_of
from .unit import Strategy

Keys = dict[Variable, Term]

# More are not even looked for; so many evaluations would take seconds.
_MOST_KEYS = 20_000
WHOLE_IN_KEYS = 1000
_WEIGHT = 0.2  # of the last measurement


class KeyedRows:
    """See the module; keeps nothing between updates but what evaluations cost."""

    strategy = Strategy.KEYED

    def __init__(self, analysis: Analysis, whole_in_keys: int = WHOLE_IN_KEYS) -> None:
        keys = dict.fromkeys(key for one in analysis.occurrences for key in one.columns)
        self._analysis = analysis
        asked = analysis.asking(tuple(keys))
        self._whole = asked
        self._restricted = lru_cache(maxsize=None)(partial(analysis.restricted, asked))  # by what is given
        first = analysis.occurrences[0].subject if analysis.occurrences else None
        is_one = all(one.subject == first and first in one.keys for one in analysis.occurrences)
        self._subject = first if isinstance(first, Variable) and is_one else None
        self._costs = Costs(whole_in_keys)
        self._keys: list[Keys] | None = None
        self._rows: Counter[Row] = Counter()
        self.places: Mapping[str, int] = {}

    @property
    def words(self) -> str:
        """See `Changes`."""
        return self._analysis.explain_rows()

    def before(self, delta: QuadDelta | None, dataset: Dataset) -> None:
        """See `Changes`."""
        self._keys = None if delta is None else self._keys_of(delta, dataset)
        self._rows = self._evaluate(dataset)

    def after(self, delta: QuadDelta | None, dataset: Dataset) -> tuple[Counter[Row], Counter[Row]]:  # noqa: ARG002 - the keys were found before
        """See `Changes`."""
        before, self._rows = self._rows, Counter()
        after = self._evaluate(dataset)
        return after - before, before - after

    def _keys_of(self, delta: QuadDelta, dataset: Dataset) -> list[Keys] | None:
        """None where the whole query is to be evaluated."""
        found: dict[tuple[tuple[Variable, Term], ...], Keys] = {}
        try:
            for keys in keys_of(self._analysis, delta, dataset.match, _MOST_KEYS):
                if not keys:
                    return None
                found[tuple(keys.items())] = keys
                if len(found) > _MOST_KEYS:
                    return None
        except TooFar:
            return None
        least = _least(self._about(found.values()))
        return least if self._costs.is_worth(len(least)) else None

    def _about(self, found: Collection[Keys]) -> list[Keys]:
        """Where all patterns are about one variable, and several were met: what it stands for will do for all."""
        if self._subject is None or len({tuple(keys) for keys in found}) == 1:
            return list(found)
        return [{self._subject: term} for term in dict.fromkeys(keys[self._subject] for keys in found)]

    def _evaluate(self, dataset: Dataset) -> Counter[Row]:
        began = time.perf_counter()
        bag: Counter[Row] = Counter()
        if self._keys is None:
            answer = dataset.evaluate(self._whole)
            self.places = {name: place for place, name in enumerate(answer.vars)}
            bag.update(answer.rows)
            self._costs.saw_whole(time.perf_counter() - began)
            return bag
        alike: dict[tuple[Variable, ...], list[Keys]] = {}
        for keys in self._keys:
            alike.setdefault(tuple(keys), []).append(keys)
        # A row that agrees with several keys counts once; keys over the same variables have no row in common.
        done: list[tuple[tuple[int, ...], set[tuple[Term, ...]]]] = []
        for names, given in alike.items():
            query, as_values = self._restricted(names)
            answer = dataset.evaluate(query, given, as_values)
            self.places = {name: place for place, name in enumerate(answer.vars)}
            for row in answer.rows:
                if not any(tuple([row[place] for place in places]) in terms for places, terms in done):
                    bag[row] += 1
            mine = tuple(self.places[variable.value] for variable in names)
            done.append((mine, {tuple(keys.values()) for keys in given}))
        self._costs.saw_keys(len(self._keys), time.perf_counter() - began)
        return bag


def _least(found: list[Keys]) -> list[Keys]:
    """Without those that say more than others: the rows of more keys are among those of fewer."""
    names = {tuple(keys) for keys in found}
    if len(names) == 1:
        return found
    least: list[Keys] = []
    fewer: dict[tuple[Variable, ...], set[tuple[Term, ...]]] = {}
    for keys in sorted(found, key=len):
        known = any(
            all(name in keys for name in some) and tuple(keys[name] for name in some) in terms
            for some, terms in fewer.items()
        )
        if not known:
            least.append(keys)
            fewer.setdefault(tuple(keys), set()).add(tuple(keys.values()))
    return least


class Costs:
    """What evaluations have cost on average, so that the cheaper way is taken: one for each of many keys, or one for all."""

    def __init__(self, whole_in_keys: int = WHOLE_IN_KEYS) -> None:
        """Until it is measured, the whole is thought to cost as much as so many keys."""
        self._whole_in_keys = whole_in_keys
        self._key_s: float | None = None
        self._whole_s: float | None = None

    def is_worth(self, keys: int) -> bool:
        """Whether so many keys cost less than the whole."""
        if self._whole_s is None or self._key_s is None:
            return keys <= self._whole_in_keys
        return keys * self._key_s <= self._whole_s

    def saw_keys(self, keys: int, seconds: float) -> None:
        """So many took so long."""
        if keys:
            self._key_s = _average(self._key_s, seconds / keys)

    def saw_whole(self, seconds: float) -> None:
        """The whole took so long."""
        self._whole_s = _average(self._whole_s, seconds)


def _average(known: float | None, measured: float) -> float:
    return measured if known is None else known + _WEIGHT * (measured - known)
