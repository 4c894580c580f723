"""Finds the added and removed rows of a basic graph pattern whose FILTERs compare times with NOW().

Rows come from `joined.py`, so neither an update nor a deadline takes a query on the dataset.  Times that `exactly`
(`spu/moments.py`) can read are compared in Python (`_meeting`); for other literals Oxigraph evaluates the FILTER (`_asked`).

Which comparisons are understood is decided in `spu/analysis/clock.py` (`Compared`); here they are only applied.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping

from pyoxigraph import Literal, QuerySolutions, Store

from triplewire.broker.model import Dataset, QuadDelta, Row, Term
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.translation import translate_query
from triplewire.spu.analysis.clock import Compared
from triplewire.spu.moments import exactly
from triplewire.spu.numbers import OPERATORS

from .joined import JoinedRows
from .keyed import KeyedRows
from .unit import Strategy

_EMPTY = Store()


class TimedRows:
    """See the module; keeps nothing between updates."""

    strategy = Strategy.JOINED

    def __init__(self, joined: JoinedRows, whole: KeyedRows, conditions: tuple[Compared, ...]) -> None:
        """All that is `joined` and meets the conditions; the `whole` is for changes that are not known."""
        self._joined = joined
        self._whole = whole
        self._conditions = conditions
        self._then = 0
        self.places: Mapping[str, int] = joined.places
        self.words = joined.words

    def before(self, delta: QuadDelta | None, dataset: Dataset) -> None:
        """See `Changes`."""
        self._then = dataset.now
        (self._whole if delta is None else self._joined).before(delta, dataset)

    def after(self, delta: QuadDelta | None, dataset: Dataset) -> tuple[Counter[Row], Counter[Row]]:
        """See `Changes`."""
        if delta is None:
            found = self._whole.after(delta, dataset)
            self.places = self._whole.places
            return found
        self.places = self._joined.places
        if dataset.now == self._then:
            came, went = self._joined.after(delta, dataset)
            return self._met(came, dataset.now), self._met(went, dataset.now)
        # Nothing was written: it is the moment of these quads
        rows = self._joined.having(delta.inserted, dataset)
        then, now = (self._met(rows, moment) for moment in (self._then, dataset.now))
        return now - then, then - now

    def _met(self, rows: Counter[Row], now: int) -> Counter[Row]:
        for condition in self._conditions:
            if not rows:
                break
            place = self._joined.places[condition.variable]
            met = _meeting({row[place] for row in rows}, condition, now)
            rows = Counter({row: count for row, count in rows.items() if row[place] in met})
        return rows


def _meeting(terms: Collection[Term | None], condition: Compared, now: int) -> set[Term | None]:
    """Those that meet the condition at this moment."""
    compare, since = OPERATORS[condition.operator], now - condition.after
    found: set[Term | None] = set()
    others: list[Term] = []
    for term in terms:
        moment = exactly(term)
        if moment is not None:
            if compare(moment, since):
                found.add(term)
        elif isinstance(term, Literal):
            others.append(term)
    return found | _asked(others, condition, now) if others else found


def _asked(terms: list[Term], condition: Compared, now: int) -> set[Term | None]:
    """What Oxigraph says of them; by their numbers, as it writes some in another way."""
    name = condition.variable
    values = " ".join(f"({number} {term})" for number, term in enumerate(terms))
    query = translate_query(f"SELECT ?_{name} {{ FILTER({condition.text}) }}", Prologue.shared())
    answer = _EMPTY.query(query.text(now, f"VALUES (?_{name} ?{name}) {{ {values} }}"))
    assert isinstance(answer, QuerySolutions), "it is a SELECT"
    return {terms[int(number.value)] for (number,) in answer}
