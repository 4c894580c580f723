"""The best of many values: those beyond a floor are kept, all of them, so that the next is known when the first goes.

Values are compared as Oxigraph does, where that is clear: numbers that are exact, doubles, moments with a time zone or all
without, and texts, each among their own kind.  All else, and what is below the floor, is `Unknown`, and the store is asked.
Of things that tie any may be the best; the one that was told stays.
"""

from __future__ import annotations

import math
import re
from bisect import bisect_left
from collections.abc import Collection
from datetime import datetime
from itertools import groupby
from operator import itemgetter
from typing import Any, Generic, NamedTuple, TypeVar

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.spu.numbers import XSD, number

V = TypeVar("V")

INTEGER, DECIMAL = NamedNode(f"{XSD}integer"), NamedNode(f"{XSD}decimal")
_NUMBER = "number"
_MOMENT = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(?:\.[0-9]{1,6})?(Z|[+-][0-9]{2}:[0-9]{2})?"
)
# Oxigraph's decimals are whole numbers of this part, in 128 bits; far from what they hold, it is asked.
ONE = 10**18
SAFE = 10**15 * ONE
KEPT = 64  # values beyond the floor, and twice as many before it rises


class Unknown(Exception):
    """The store has to be asked."""


class Ordered(NamedTuple):
    """A value's place among those of its kind."""

    kind: str
    key: Any


def kind_of(name: str) -> str:
    """The kind of a variable's value, in SPARQL; the same as in `ordered`."""
    return (
        f'IF(DATATYPE(?{name}) IN ({INTEGER}, {DECIMAL}), "{_NUMBER}",'
        f' CONCAT(STR(DATATYPE(?{name})), COALESCE(IF(TZ(?{name}) = "", " local", ""), "")))'
    )


def ordered(term: Term | None) -> Ordered:
    """Where a value stands.  Raises Unknown."""
    if not isinstance(term, Literal) or term.language is not None:
        raise Unknown
    datatype = term.datatype.value
    if datatype == f"{XSD}string":
        return Ordered(datatype, term.value)
    if datatype == f"{XSD}dateTime":
        return _moment(term.value, datatype)
    if datatype in {f"{XSD}double", f"{XSD}float"}:
        found = number(term)
        if found is None or math.isnan(found.near):
            raise Unknown
        return Ordered(datatype, found.near)
    return Ordered(_NUMBER, exact(term))


def _moment(text: str, datatype: str) -> Ordered:
    found = _MOMENT.fullmatch(text)
    if found is None:
        raise Unknown
    try:
        return Ordered(datatype if found[1] else f"{datatype} local", datetime.fromisoformat(text))
    except ValueError as error:  # 24:00, or a year that Python does not know
        raise Unknown from error


def exact(term: Term | None) -> int:
    """An integer or a decimal, in parts of 10^-18.  Raises Unknown."""
    try:
        found = number(term)
    except ValueError:
        found = None
    if found is None or found.exact is None:
        raise Unknown
    whole, _, fraction = term.value.partition(".")  # type: ignore[union-attr]  # a literal, as it is a number
    value = int(f"{whole}{fraction:0<18}")
    if abs(value) > SAFE:
        raise Unknown
    return value


class Best(Generic[V]):
    """Things by a value each, of which the greatest, or the least, are wanted."""

    __slots__ = ("_beyond", "_floor", "_greatest", "_kind", "_there")

    def __init__(self, *, greatest: bool, kind: str | None = None, floor: Term | None = None) -> None:
        """All values are of this kind, and nothing is beyond the floor; without both there is nothing yet."""
        self._greatest = greatest
        self._kind = kind
        self._floor = None if floor is None else ordered(floor).key
        # Sorted by the key; of equal ones the first stays the first.
        self._beyond: list[tuple[Any, V, int]] = []
        self._there: dict[V, int] = {}  # some of those on the floor

    def change(self, term: Term | None, thing: V, count: int) -> None:
        """So many of a thing have come, or gone.  Raises Unknown."""
        kind, key = ordered(term)
        if self._kind is None and self._floor is None:
            self._kind = kind
        if kind != self._kind:
            raise Unknown
        if self._floor is None or (key != self._floor and (key > self._floor) == self._greatest):
            self._change(key, thing, count)
        elif key == self._floor:
            self._keep(thing, count)

    def _keep(self, thing: V, count: int) -> None:
        """On the floor; how many there are is not known of each."""
        there = self._there.pop(thing, 0) + count
        if there > 0 and len(self._there) < KEPT:
            self._there[thing] = there

    def _change(self, key: Any, thing: V, count: int) -> None:
        place = bisect_left(self._beyond, key, key=itemgetter(0))
        while place < len(self._beyond) and self._beyond[place][0] == key:
            if self._beyond[place][1] == thing:
                count += self._beyond.pop(place)[2]
                break
            place += 1
        if count > 0:
            self._beyond.insert(place, (key, thing, count))
            if len(self._beyond) > 2 * KEPT:
                self._raise()

    def _raise(self) -> None:
        """Forget the worst."""
        self._floor = self._beyond[-KEPT if self._greatest else KEPT][0]
        self._there = {thing: count for key, thing, count in self._beyond if key == self._floor}
        self._beyond = [
            one for one in self._beyond if one[0] != self._floor and (one[0] > self._floor) == self._greatest
        ]

    def first(self, number: int, told: Collection[V] = ()) -> list[V]:
        """So many of the best, or all there are; of those that tie, the ones that were told.  Raises Unknown."""
        found: list[V] = []
        groups = groupby(self._beyond, itemgetter(0))
        ties = [[(thing, count) for _, thing, count in equal] for _, equal in groups]
        for equal in [*(reversed(ties) if self._greatest else ties), list(self._there.items())]:
            if len(found) >= number:
                break
            equal.sort(key=lambda one: one[0] not in told)
            found += [thing for thing, count in equal for _ in range(count)][: number - len(found)]
        if len(found) < number and self._floor is not None:
            raise Unknown
        return found
