"""SAMPLE and GROUP_CONCAT, for which SPARQL leaves the choice of a value, or of an order, to the implementation.

Applications rely on a group's choices belonging together, as in `SAMPLE(?lat) SAMPLE(?lon)`. So the samples come from
one solution, and the concatenations without DISTINCT list the solutions in one order.

A new group's choices depend only on its solutions, and not on the order in which those arrived: the least solution is
sampled, and the texts are sorted. An unchanged group thus has the same row after a restart, on every broker of a
cluster, and in the background (`aligned_queries`). The samples then stay for as long as a solution has them, unless
another solution binds more of the values.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from pyoxigraph import Literal, NamedNode

from triplewire.broker.model import Row, Term
from triplewire.broker.sparql.expressions.choices import BoundColumns, assign_sample_columns
from triplewire.broker.sparql.sort_keys import encode_term
from triplewire.spu.mistakes import InconsistentState
from triplewire.spu.units.unit import StateUnavailable

from .operator import Spend, add_weight, spend_for_each

_MAX_CONCATENATED_CHARS = 10_000_000  # a longer text is left to a reader process, whose memory is limited
_CHARS_PER_STEP = 32
_MAX_SOLUTIONS_TO_REPLACE_WITH_LEAST = 256


class Samples:
    """The solutions of one group, reduced to the `arguments` of its SAMPLEs, which are positions in a solution."""

    __slots__ = ("_arguments", "_chosen", "_counts")

    def __init__(self, arguments: Sequence[int]) -> None:
        self._arguments = arguments
        self._counts: dict[BoundColumns, dict[Row, int]] = {}
        self._chosen: dict[BoundColumns, Row] = {}

    @property
    def size(self) -> int:
        """The number of stored values."""
        return sum([len(bound) * len(counts) for bound, counts in self._counts.items()])

    def add(self, solution: Row, weight: int) -> None:
        """Add copies of a solution, or remove them if `weight` is negative. Raises InconsistentState."""
        row = tuple([solution[argument] for argument in self._arguments])
        bound = tuple([column for column, term in enumerate(row) if term is not None])
        counts = self._counts.setdefault(bound, {})
        if add_weight(counts, row, weight) < 0:
            raise InconsistentState
        if not counts:
            del self._counts[bound]

    def choose(self, previous: Mapping[int, Term | None], spend: Spend) -> dict[int, Term | None]:
        """Return the sample of each argument that has one. `previous` has the samples that subscribers have."""
        samples: dict[int, Term | None] = {}
        chosen = {}
        for bound, columns in assign_sample_columns(self._counts):
            wanted = {column: previous.get(self._arguments[column]) for column in columns}
            row = chosen[bound] = self._choose_row(bound, wanted, spend)
            samples |= {self._arguments[column]: row[column] for column in columns}
        self._chosen = chosen
        return samples

    def _choose_row(self, bound: BoundColumns, previous: Mapping[int, Term | None], spend: Spend) -> Row:
        """Return the row that was chosen before, or else the least of those that change the fewest samples."""
        counts = self._counts[bound]
        if (row := self._chosen.get(bound)) is not None and row in counts:
            return row
        if self._chosen and len(counts) > _MAX_SOLUTIONS_TO_REPLACE_WITH_LEAST:
            return next(reversed(counts))  # the newest row needs no search, and is the last to expire
        return min(
            spend_for_each(counts, spend),
            key=lambda row: (sum([row[column] != term for column, term in previous.items()]), _make_sort_key(row)),
        )


def _make_sort_key(row: Row) -> tuple[Any, ...]:
    """Return a key that orders single terms as MIN does, and longer rows by their texts."""
    if len(row) > 1:
        return tuple(map(str, row))
    return encode_term(row[0]), str(row[0])


class Concatenations:
    """The solutions of one group, reduced to the `arguments` of its GROUP_CONCATs without DISTINCT."""

    __slots__ = ("_arguments", "_counts")

    def __init__(self, arguments: Sequence[int]) -> None:
        self._arguments = arguments
        self._counts: dict[Row, int] = {}

    @property
    def size(self) -> int:
        """The number of stored values."""
        return len(self._arguments) * len(self._counts)

    def add(self, solution: Row, weight: int) -> None:
        """Add copies of a solution, or remove them if `weight` is negative. Raises InconsistentState."""
        if add_weight(self._counts, tuple([solution[argument] for argument in self._arguments]), weight) < 0:
            raise InconsistentState

    def list_texts(self, spend: Spend) -> dict[int, list[tuple[str, int]]]:
        """Return each argument's texts with their counts, in one order. Omit an argument if a value has no text."""
        columns, arguments_with_texts = [], set()
        for position, argument in enumerate(self._arguments):
            texts = [_get_text(row[position]) for row in spend_for_each(self._counts, spend)]
            columns.append([text or "" for text in texts])
            if None not in texts:
                arguments_with_texts.add(argument)
        rows: list[Any] = sorted(zip(*columns, self._counts.values(), strict=True))
        return {
            argument: [(row[position], row[-1]) for row in rows]
            for position, argument in enumerate(self._arguments)
            if argument in arguments_with_texts
        }


def _get_text(term: Term | None) -> str | None:
    return term.value if isinstance(term, (Literal, NamedNode)) else None


def list_distinct_texts(values: Iterable[Term], spend: Spend) -> list[tuple[str, int]] | None:
    """Return the sorted texts of a GROUP_CONCAT with DISTINCT, each with the count 1, or None if a value has no text.

    DISTINCT works as in the store (`broker/sparql/workarounds/functions.py`): it compares texts and languages.
    """
    texts: dict[Term | str, tuple[str, int]] = {}
    for term in spend_for_each(values, spend):
        if (text := _get_text(term)) is None:
            return None
        texts[term if isinstance(term, Literal) and term.language else text] = text, 1
    return sorted(texts.values())


def concatenate(texts: Sequence[tuple[str, int]], separator: str, spend: Spend) -> Literal:
    """Join texts, each as often as its count says.

    Raises:
        StateUnavailable: The result would be too long.
    """
    length = sum([(len(text) + len(separator)) * count for text, count in texts])
    if length > _MAX_CONCATENATED_CHARS:
        raise StateUnavailable("a GROUP_CONCAT is too long")
    spend(length // _CHARS_PER_STEP)
    parts = [(separator + text) * count for text, count in spend_for_each(texts, spend)]
    return Literal("".join(parts)[len(separator) :])
