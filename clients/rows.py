"""Rows with Python values, by attribute and by name."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from triplewire.broker.model import Bindings
from triplewire.broker.model import Row as Terms
from triplewire.clients.protocol.flows import Answer
from triplewire.jsap.forced_bindings import near
from triplewire.jsap.values import value_of

from .solutions import Solution, solution


class Row(Mapping[str, Any]):
    """A row of results: `row.room` and `row["room"]` are the value of `?room`, None where it is unbound.

    Values are Python's: int, float, Decimal, bool, datetime, date, time, timedelta, str, and `Iri` for IRIs.  A time keeps
    its nanoseconds, and a date its time zone, when it is bound to a variable again.  The terms themselves are in
    `terms`.  A variable that is named like a method (`keys`, `items`, `values`, `get`, `terms`) is available by name only.
    """

    __slots__ = ("_names", "_terms")

    def __init__(self, names: tuple[str, ...], terms: Terms) -> None:
        self._names = names
        self._terms = terms

    @property
    def terms(self) -> Solution:
        """The terms of the bound variables, exactly as the broker has them."""
        return solution(self._names, self._terms)

    def __getitem__(self, name: str) -> Any:
        try:
            term = self._terms[self._names.index(name)]
        except ValueError:
            raise KeyError(name) from None
        return None if term is None else value_of(term)

    def __getattr__(self, name: str) -> Any:
        # Copies and pickles ask for these before the row is made
        if name.startswith("__") or name in Row.__slots__:
            raise AttributeError(name)
        try:
            return self[name]
        except KeyError:
            raise AttributeError(f"there is no ?{name} in the results{near(name, self._names)}") from None

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Row):
            return (self._names, self._terms) == (other._names, other._terms)
        return super().__eq__(other)

    def __hash__(self) -> int:
        return hash((self._names, self._terms))

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._names]

    def __repr__(self) -> str:
        return f"Row({', '.join(f'{name}={value!r}' for name, value in self.items())})"


def rows_of(answer: Answer) -> list[Row]:
    """The rows of any answer; triples have `subject`, `predicate` and `object`, and ASK has `boolean`."""
    if isinstance(answer, Bindings):
        return rows(answer.vars, answer.rows)
    return rows(
        ("subject", "predicate", "object"), ((each.subject, each.predicate, each.object) for each in answer)
    )


def rows(names: tuple[str, ...], found: Iterable[Terms]) -> list[Row]:
    """Rows of terms as rows of values, in their order."""
    return [Row(names, terms) for terms in found]
