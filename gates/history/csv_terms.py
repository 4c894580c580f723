"""Finding the terms that the cells of a CSV backfill stand for. CSV has no datatypes, so the history supplies them."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from functools import cache, lru_cache

from pyoxigraph import BlankNode, Literal, NamedNode

from triplewire.broker.history.points import Value, format_value, parse_key, parse_term
from triplewire.broker.history.read.reading import HistorySnapshot, Series
from triplewire.broker.model import Term
from triplewire.broker.values.namespaces import XSD

_MAX_CACHED_VALUES = 4096
_STRING = NamedNode(f"{XSD}string")


class StoredTerms:
    """The keys and values of a history, as they look in CSV."""

    def __init__(self, snapshot: HistorySnapshot) -> None:
        self._snapshot = snapshot
        first_series = next(snapshot.list_series(), None)
        self._example_key = [] if first_series is None else parse_key(first_series.key)
        self._find_by_cell = cache(self._look_up_cell)
        self._find_by_cells = cache(self._look_up_cells)
        self._format_value = lru_cache(_MAX_CACHED_VALUES)(_format_stored_value)

    def find_point(self, key_cells: Sequence[str], time_us: int, value_cell: str) -> tuple[str, Value] | None:
        """Return the key and the value of the stored point that has these cells, if there is one."""
        for series, span in self._find_by_cells(*key_cells):
            if span is not None and span[0] <= time_us <= span[1]:
                point = self._snapshot.points.find_last(series.id, time_us + 1)
                if point is not None and point[0] == time_us and self._format_value(point[1:]) == value_cell:
                    return series.key, point[1:]
        return None

    def choose_key(self, cells: Sequence[str], guesses: Sequence[Term]) -> str:
        """Return the stored key that has these cells, or else a new key whose terms are like the stored ones."""
        guessed_key = "\t".join(map(str, guesses))
        if keys := [series.key for series, span in self._find_by_cells(*cells) if span is not None]:
            return guessed_key if guessed_key in keys else keys[0]
        if len(self._example_key) != len(cells):
            return guessed_key
        return "\t".join(map(str, map(_imitate, self._example_key, cells, guesses)))

    def _look_up_cell(self, position: int, cell: str) -> set[Series]:
        matches = self._snapshot.find_series(position, [cell, cell.removeprefix("_:")])
        return {series for series in matches if _format_cell(parse_key(series.key)[position]) == cell}

    def _look_up_cells(self, *cells: str) -> list[tuple[Series, tuple[int, int] | None]]:
        matches = [self._find_by_cell(position, cell) for position, cell in enumerate(cells)]
        return [(series, self._snapshot.find_time_span(series)) for series in sorted(set.intersection(*matches))]


def _imitate(example: Term, cell: str, guess: Term) -> Term:
    """Return a cell as a string or an IRI if `example` is one. What looks like an IRI or a blank node stays one."""
    if not isinstance(guess, Literal):
        return guess
    if isinstance(example, Literal) and (example.language or example.datatype == _STRING):
        return Literal(cell, language=example.language)
    if isinstance(example, NamedNode):
        with contextlib.suppress(ValueError):
            return NamedNode(cell)
    return guess


def _format_cell(term: NamedNode | BlankNode | Literal) -> str:
    return str(term) if isinstance(term, BlankNode) else term.value


def _format_stored_value(value: Value) -> str:
    text = format_value(*value)
    return _format_cell(parse_term(text)) if text.startswith(('"', "<")) else text
