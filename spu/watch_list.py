"""The constants of a VALUES block or of an IN, as the value of one parameter of a plan.

A list is matched in one of two ways. A *join* compares terms, like VALUES. A *test* compares values, like IN, for which
`1` equals `1.0`. Both agree for IRIs and strings, which equal only themselves.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from weakref import WeakValueDictionary

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.expressions.comparison_keys import ComparisonKey, Kind, to_comparison_key

SELF_EQUAL_KINDS = frozenset({Kind.NO_LITERAL, Kind.TEXT})  # a term of these kinds equals no other term
_MAX_PRINTED_ROWS = 3


def equals_only_itself(term: Term) -> bool:
    """Check whether `=` with this term is true for the same terms as `sameTerm`."""
    return to_comparison_key(term).kind in SELF_EQUAL_KINDS


class WatchList:
    """A bag of rows of constants, in which None is UNDEF. The list of an IN has one column.

    Lists are hashed and compared by identity, so that a long list is as cheap a key as a term. Use `intern` to get one.
    """

    def __init__(self, rows: tuple[Row, ...]) -> None:
        self.rows = rows
        self._indexes: dict[tuple[int, ...], dict[Row, list[Row]]] = {}

    @staticmethod
    def intern(rows: Iterable[Row]) -> WatchList:
        """Return the list with these rows that is already in use, or else a new one."""
        watch_list = WatchList(tuple(rows))
        return _LISTS_IN_USE.setdefault(watch_list.rows, watch_list)

    def __str__(self) -> str:
        rows = [["UNDEF" if term is None else str(term) for term in row] for row in self.rows[:_MAX_PRINTED_ROWS]]
        texts = [row[0] if len(row) == 1 else f"({' '.join(row)})" for row in rows]
        if len(self.rows) > len(rows):
            texts.append(f"and {len(self.rows) - len(rows)} more")
        return f"{{{' '.join(texts)}}}"

    def find(self, positions: tuple[int, ...], key: Row) -> Sequence[Row]:
        """Return each copy of the rows that have the terms `key` at these positions."""
        return self.group_rows(positions).get(key, ()) if positions else self.rows

    def group_rows(self, positions: tuple[int, ...]) -> Mapping[Row, Sequence[Row]]:
        """Return the rows by their terms at these positions."""
        index = self._indexes.get(positions)
        if index is None:
            index = {}
            for row in self.rows:
                index.setdefault(tuple([row[position] for position in positions]), []).append(row)
            self._indexes[positions] = index  # only now, because a background load can share the list
        return index

    @cached_property
    def equality_keys(self) -> frozenset[ComparisonKey]:
        """The keys of the terms in the first column, except for those of `Kind.OTHER`."""
        return frozenset(key for key in self._keys_by_term.values() if key.kind != Kind.OTHER)

    @cached_property
    def literals_by_type(self) -> Mapping[tuple[Kind, NamedNode], Sequence[Literal]]:
        """The literals in the first column, by their kind and their datatype."""
        groups: dict[tuple[Kind, NamedNode], list[Literal]] = {}
        for term, key in self._keys_by_term.items():
            if isinstance(term, Literal):
                groups.setdefault((key.kind, term.datatype), []).append(term)
        return groups

    @cached_property
    def _keys_by_term(self) -> dict[Term, ComparisonKey]:
        return {row[0]: to_comparison_key(row[0]) for row in self.rows if row[0] is not None}


_LISTS_IN_USE: WeakValueDictionary[tuple[Row, ...], WatchList] = WeakValueDictionary()
