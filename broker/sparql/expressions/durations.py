"""Sums and averages of durations (XPath Functions and Operators 3.1, 14.4).

XPath defines them only for xsd:dayTimeDuration and xsd:yearMonthDuration. An xsd:duration is accepted too, as in
Oxigraph's own `+`: its months and its seconds are computed separately.

Oxigraph's SUM and AVG have no value for durations, so a Python aggregate runs beside them. It fails at the first
number, and Oxigraph then stops calling it:

    SUM(?x)      COALESCE(SUM(?x), <urn:x-triplewire:sum>(IF(ISNUMERIC(?x), COALESCE(), ?x)))
"""

from __future__ import annotations

from collections.abc import Callable
from fractions import Fraction
from functools import partial
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Term
from triplewire.broker.sparql.oxigraph.functions import sum_terms
from triplewire.broker.sparql.tree import Expression, FunctionCall
from triplewire.broker.sparql.workarounds.copies import OperandCopier
from triplewire.broker.sparql.workarounds.time_types import may_be_duration
from triplewire.broker.values.xsd_durations import DURATION, XsdDuration, format_duration, read_duration, scale_duration

# By the function's name, and by whether it has DISTINCT, which Oxigraph cannot parse in an aggregate of ours.
_AGGREGATES = {
    ("SUM", False): NamedNode("urn:x-triplewire:sum"),
    ("SUM", True): NamedNode("urn:x-triplewire:sum-distinct"),
    ("AVG", False): NamedNode("urn:x-triplewire:average"),
    ("AVG", True): NamedNode("urn:x-triplewire:average-distinct"),
}


class DurationSum:
    """The sum of a changing bag of durations.

    Attributes:
        count: The number of durations in the bag.
    """

    def __init__(self) -> None:
        self.count = 0
        self._months = 0
        self._seconds = Fraction()
        self._counts_by_datatype: dict[NamedNode, int] = {}

    def add(self, duration: XsdDuration, count: int = 1) -> None:
        """Add `count` copies of a duration, or remove them if `count` is negative."""
        self.count += count
        self._months += count * duration.months
        self._seconds += count * duration.seconds
        self._counts_by_datatype[duration.datatype] = self._counts_by_datatype.get(duration.datatype, 0) + count

    def compute(self, function: str) -> Literal | None:
        """Return the SUM or the AVG of the bag, which must not be empty. Return None if that is no valid duration."""
        datatypes = [datatype for datatype, count in self._counts_by_datatype.items() if count]
        total = XsdDuration(self._months, self._seconds, datatypes[0] if len(datatypes) == 1 else DURATION)
        if total.months * total.seconds < 0:
            return None
        return format_duration(scale_duration(total, Fraction(1, self.count)) if function == "AVG" else total)


def rewrite_duration_aggregate(expression: Expression, copier: OperandCopier) -> None:
    """If an expression is a SUM or an AVG whose values may be durations, let it have a value for those."""
    match expression:
        case FunctionCall("SUM" | "AVG" as name, [argument], distinct) if may_be_duration(argument):
            in_python = f"{_AGGREGATES[name, distinct]} ( "
            template = f"COALESCE( {{1}} , {in_python}IF( ISNUMERIC( {{0}} ) , COALESCE( ) , {{0}} ) ) )"
            copier.rewrite(expression, template, [argument, expression], without_copies=f"{in_python}{{0}} )")


class _Accumulator:
    """The state of SUM or AVG for one group. It gets numbers only if the argument could not be copied."""

    __slots__ = ("_durations", "_function", "_other_terms", "_seen")

    def __init__(self, function: str, *, is_distinct: bool) -> None:
        self._function = function
        self._seen: set[object] | None = set() if is_distinct else None
        self._durations: DurationSum | None = None
        self._other_terms: list[Term] = []

    def accumulate(self, term: Term) -> None:
        if self._seen is not None:
            if term in self._seen:
                return
            self._seen.add(term)
        if (duration := read_duration(term)) is None:
            self._other_terms.append(term)
        else:
            self._durations = self._durations or DurationSum()
            self._durations.add(duration)

    def finish(self) -> Term | None:
        if self._durations is not None:
            return None if self._other_terms else self._durations.compute(self._function)
        return sum_terms(self._function, self._other_terms)


DURATION_AGGREGATES: dict[NamedNode, Callable[[], Any]] = {
    aggregate: partial(_Accumulator, name, is_distinct=is_distinct)
    for (name, is_distinct), aggregate in _AGGREGATES.items()
}
