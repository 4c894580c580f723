"""`Row`: a row of results with Python values, accessible by attribute and by key."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from pyoxigraph import Triple

from triplewire.broker.model import Bindings
from triplewire.broker.model import Row as Terms
from triplewire.jsap.forced_bindings import format_similar_or_all_names_hint
from triplewire.jsap.values import to_python_value

from .solutions import Solution, row_to_solution


class Row(Mapping[str, Any]):
    """A row of results. `row.room` and `row["room"]` are the value of `?room`, or None if it is unbound.

    Values are Python objects: `int`, `float`, `Decimal`, `bool`, `datetime`, `date`, `time`, `timedelta`,
    `str`, and `Iri` for IRIs. When a value is bound to a variable again, a time keeps its nanoseconds and a
    date its time zone. The RDF terms are in `terms`. A variable that is named like a member (`keys`, `items`,
    `values`, `get`, `terms`) is only accessible by key.
    """

    __slots__ = ("_names", "_terms")

    def __init__(self, names: tuple[str, ...], terms: Terms) -> None:
        self._names = names
        self._terms = terms

    @property
    def terms(self) -> Solution:
        """The RDF terms of the bound variables, exactly as the broker sent them."""
        return row_to_solution(_get_names(self), _get_terms(self))

    def __getitem__(self, name: str) -> Any:
        try:
            term = _get_terms(self)[_get_names(self).index(name)]
        except ValueError:
            raise KeyError(name) from None
        return None if term is None else to_python_value(term)

    def __getattribute__(self, name: str) -> Any:
        # Python calls `__getattr__` only after it has built an `AttributeError`, which takes longer than all the rest.
        if name in _MEMBER_NAMES or name not in (names := _get_names(self)):
            return object.__getattribute__(self, name)
        term = _get_terms(self)[names.index(name)]
        return None if term is None else to_python_value(term)

    def __getattr__(self, name: str) -> Any:
        # `copy` and `pickle` look these names up before the slots are set.
        if name.startswith("__") or name in Row.__slots__:
            raise AttributeError(name)
        raise AttributeError(f"there is no ?{name} in the results{format_similar_or_all_names_hint(name, self._names)}")

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Row):
            return (_get_names(self), _get_terms(self)) == (_get_names(other), _get_terms(other))
        return super().__eq__(other)

    def __hash__(self) -> int:
        return hash((_get_names(self), _get_terms(self)))

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._names]

    def __repr__(self) -> str:
        return f"Row({', '.join(f'{name}={value!r}' for name, value in self.items())})"


_MEMBER_NAMES = frozenset(dir(Row))
# These read the slots without a call of `__getattribute__`.
_get_names: Callable[[Row], tuple[str, ...]] = vars(Row)["_names"].__get__
_get_terms: Callable[[Row], Terms] = vars(Row)["_terms"].__get__


def results_to_rows(results: Bindings | list[Triple]) -> list[Row]:
    """Convert the results of any query form to `Row` objects.

    Triples become rows with `subject`, `predicate` and `object`. An ASK result becomes one row with `boolean`.
    """
    if isinstance(results, Bindings):
        return rows(results.vars, results.rows)
    return rows(
        ("subject", "predicate", "object"),
        ((triple.subject, triple.predicate, triple.object) for triple in results),
    )


def rows(names: tuple[str, ...], term_tuples: Iterable[Terms]) -> list[Row]:
    """Wrap tuples of terms in `Row` objects, in order."""
    return [Row(names, terms) for terms in term_tuples]
