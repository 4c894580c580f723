"""What is known of the values of one variable in a group, so that they need not be looked through again.

Counts, sums of integers and decimals, and means of them, change by what comes and goes, exactly as Oxigraph adds up; so
do the least and the greatest value (`best`).  What can't be told here is `Unknown`, and the store is asked for the group:
sums of doubles, whose last digit depends on the order, and values of several kinds.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from pyoxigraph import Literal

from triplewire.broker.model import Row, Term
from triplewire.spu.analysis.rewriting import Aggregate

from .best import DECIMAL, ONE, SAFE, Best, Unknown, exact, kind_of

Extreme: TypeAlias = Best[Term]

SUMS, EXTREMES = frozenset({"SUM", "AVG"}), frozenset({"MIN", "MAX"})
_MOST_128 = 2**127 - 1
_SIZE = "size_of_group"


class Totals:
    """What is known of one variable in one group.

    What nobody asks for, or can't be told here, is None.
    """

    __slots__ = ("bound", "decimals", "greatest", "least", "total")

    def __init__(self, functions: frozenset[str]) -> None:
        """Of a group without solutions."""
        self.bound = 0
        self.decimals = 0
        self.total = 0 if functions & SUMS else None
        self.least: Extreme | None = Best(greatest=False) if "MIN" in functions else None
        self.greatest: Extreme | None = Best(greatest=True) if "MAX" in functions else None

    @classmethod
    def measured(cls, functions: frozenset[str], measures: Sequence[Term | None]) -> Totals:
        """Of a group of which the store has told the `measures`."""
        found = cls(functions)
        told = iter(measures)
        found.bound = _whole(next(told))
        if functions & SUMS:
            found.total, found.decimals = _total(next(told)), _whole(next(told))
        if functions & EXTREMES and found.bound:
            first, last, least, greatest = told
            kind = first.value if isinstance(first, Literal) and first == last else None
            found.least = _extreme(kind, least, greatest=False)
            found.greatest = _extreme(kind, greatest, greatest=True)
        return found

    def change(self, term: Term | None, count: int) -> None:
        """So many solutions with this value have come, or gone."""
        if term is None:
            return
        self.bound += count
        if self.total is not None:
            try:
                self.total += count * exact(term)
            except Unknown:
                self.total = None
            else:
                self.decimals += count * (term.datatype == DECIMAL)  # type: ignore[union-attr]  # a number
        self.least = _changed(self.least, term, count)
        self.greatest = _changed(self.greatest, term, count)

    def result(self, function: str, size: int) -> Term | None:
        """What the function is of a group of so many solutions; None where it has no value.  Raises Unknown."""
        if function == "COUNT":
            return Literal(self.bound)
        if self.bound < size:
            return None  # to add up nothing is an error
        if function in EXTREMES:
            found = self.least if function == "MIN" else self.greatest
            if found is None:
                raise Unknown
            return next(iter(found.first(1)), None)
        if self.total is None or abs(self.total) > SAFE:
            raise Unknown
        if not self.bound:
            return Literal(0)
        if function == "AVG":
            return _decimal(divided(self.total, self.bound))
        return _decimal(self.total) if self.decimals else Literal(self.total // ONE)


def measuring(functions: frozenset[str], name: str) -> list[str]:
    """The expressions that `Totals.measured` wants to know."""
    found = [f"COUNT(?{name})"]
    if functions & SUMS:
        found.append(f"SUM(COALESCE(?{name}, 0))")
        found.append(f"SUM(IF(COALESCE(DATATYPE(?{name}) = {DECIMAL}, false), 1, 0))")
    if functions & EXTREMES:
        kind = kind_of(name)
        found += [f"MIN({kind})", f"MAX({kind})", f"MIN(?{name})", f"MAX(?{name})"]
    return found


def divided(total: int, count: int) -> int:
    """A decimal by a whole number, as Oxigraph does it: with as many digits as 128 bits hold, the rest cut off."""
    left, right, shift = abs(total), count * ONE, -18
    while left and left * 10 <= _MOST_128:
        left *= 10
        shift += 1
    while right % 10 == 0:
        right //= 10
        shift += 1
    found: int = left // right // 10 ** max(shift, 0)
    return -found if total < 0 else found


def _decimal(value: int) -> Literal:
    whole, part = divmod(abs(value), ONE)
    digits = f"{part:018}".rstrip("0")
    text = f"{whole}.{digits}" if digits else str(whole)
    return Literal(f"-{text}" if value < 0 else text, datatype=DECIMAL)


def _whole(term: Term | None) -> int:
    assert isinstance(term, Literal), "it counts"
    return int(term.value)


def _total(term: Term | None) -> int | None:
    try:
        return exact(term)
    except Unknown:
        return None


def _extreme(kind: str | None, term: Term | None, *, greatest: bool) -> Extreme | None:
    try:
        if kind is None or term is None:
            return None
        found: Extreme = Best(greatest=greatest, kind=kind, floor=term)
        found.change(term, term, 1)
    except Unknown:
        return None
    return found


def _changed(extreme: Extreme | None, term: Term, count: int) -> Extreme | None:
    if extreme is not None:
        try:
            extreme.change(term, term, count)
        except Unknown:
            return None
    return extreme


@dataclass(slots=True, eq=False)
class Group:
    """The rows that were told of a group; how many solutions it has, and their totals, as soon as it has changed."""

    rows: tuple[Row, ...] = ()
    size: int | None = None
    totals: tuple[Totals, ...] = ()


class Measures:
    """What is to be known of the variables that a query aggregates."""

    def __init__(self, aggregates: tuple[Aggregate, ...]) -> None:
        self.aggregates = aggregates
        self.variables = tuple(dict.fromkeys(one.of for one in aggregates if one.of != "*"))
        self._functions = [
            frozenset(one.function for one in aggregates if one.of == name) for name in self.variables
        ]
        self._places = [self.variables.index(one.of) if one.of != "*" else -1 for one in aggregates]

    def columns(self, keys: Iterable[str]) -> str:
        """Keys, the query's own columns, how many solutions there are, and what their totals are made of."""
        own = [
            f"({one.function}({one.of if one.of == '*' else f'?{one.of}'}) AS ?{one.column})"
            for one in self.aggregates
        ]
        measured = [
            text
            for name, functions in zip(self.variables, self._functions, strict=True)
            for text in measuring(functions, name)
        ]
        more = [f"({text} AS ?{_SIZE}_{number})" for number, text in enumerate(["COUNT(*)", *measured])]
        return " ".join([*(f"?{key}" for key in keys), *own, *more])

    def group(self, rows: tuple[Row, ...], measured: Row) -> Group:
        """From the columns behind the query's own."""
        size, *rest = measured
        totals = []
        for functions in self._functions:
            width = len(measuring(functions, ""))
            totals.append(Totals.measured(functions, rest[:width]))
            rest = rest[width:]
        return Group(rows, _whole(size), tuple(totals))

    def nothing(self) -> Group:
        """Without solutions."""
        return Group((), 0, tuple(map(Totals, self._functions)))

    def results(self, group: Group) -> tuple[Term | None, ...]:
        """The query's own columns.  Raises Unknown."""
        if group.size is None:
            raise Unknown
        return tuple(
            [
                Literal(group.size) if place < 0 else group.totals[place].result(one.function, group.size)
                for one, place in zip(self.aggregates, self._places, strict=True)
            ]
        )
