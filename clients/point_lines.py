"""Converts the rows of a DataFrame to the lines of TSV that a history accepts.

A DataFrame has a key as text, which does not say whether the key is an IRI or a literal. A wrong guess would start a
second series beside that of the live readings. So the text is first looked up among the history's existing keys. A new
key gets the datatype that all existing keys share, if there is one, and is otherwise an IRI if it is valid as one.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Sequence
from datetime import MAXYEAR, MINYEAR, UTC, datetime, timedelta
from functools import lru_cache
from typing import Any, Final

from pyoxigraph import Literal, NamedNode, QueryResultsFormat, QuerySolutions, RdfFormat, parse, parse_query_results

from triplewire.broker.errors import ProfileError
from triplewire.broker.model import Term
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT
from triplewire.jsap.terms import ForcedBinding, format_term

from .sparql import SparqlClient

_MAX_CACHED_KEYS: Final = 100_000
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_LONG_NUMBER_PATTERN: Final = re.compile(r"[+-]?[0-9]*\.?[0-9]+")
_SPECIAL_TEXTS: Final = {"true": "true", "false": "false", "NaN": str(Literal(math.nan))}


def read_key_terms(client: SparqlClient, name: str, key_columns: Sequence[str]) -> list[set[Term]]:
    """Return the terms that a history has in each column of its key."""
    terms: list[set[Term]] = [set() for _ in key_columns]
    for page in client.download_points(name, TSV_RESULTS_FORMAT.media_type, last=1, on_missing=lambda _: None):
        solutions = parse_query_results(page, QueryResultsFormat.TSV)
        assert isinstance(solutions, QuerySolutions)
        for solution in solutions:
            for column_terms, column in zip(terms, key_columns, strict=True):
                column_terms.add(solution[column])
    return terms


class PointFormatter:
    """A converter of rows to lines, for a history that has `key_terms` in the columns of its key."""

    def __init__(self, key_terms: Iterable[set[Term]]) -> None:
        self._key_formatters = [
            lru_cache(_MAX_CACHED_KEYS, typed=True)(_KeyColumn(terms).format_cell) for terms in key_terms
        ]

    def format_row(self, row: Sequence[Any]) -> str | None:
        """Return the line of TSV for a row, or None if the row has neither a value nor a text.

        The row has the cells of the key, followed by the time in microseconds, the value and the text.

        Raises:
            ValueError: The row is no valid point.
        """
        *key, time_us, value, text = row
        try:
            value_cell = _format_value(value, text)
            if value_cell is None:
                return None
            time_cell = _format_time(time_us)
            key_cells = [format_cell(cell) for format_cell, cell in zip(self._key_formatters, key, strict=True)]
        except (ValueError, OverflowError, TypeError, SyntaxError, ProfileError) as error:
            raise ValueError(f"the row with the key {key!r:.200} and the value {value!r:.100}: {error}") from error
        return "\t".join((*key_cells, time_cell, f"{value_cell}\n"))


class _KeyColumn:
    """The terms that a history has in one column of its key."""

    def __init__(self, terms: set[Term]) -> None:
        self._terms_by_text: dict[str, list[Term]] = {}
        for term in terms:
            self._terms_by_text.setdefault(
                term.value if isinstance(term, NamedNode | Literal) else str(term), []
            ).append(term)
        self._has_only_iris = bool(terms) and all(isinstance(term, NamedNode) for term in terms)
        datatypes = {term.datatype if isinstance(term, Literal) and not term.language else None for term in terms}
        self._only_datatype = datatypes.pop() if len(datatypes) == 1 else None

    def format_cell(self, cell: object) -> str:
        """Return the term for a cell, in N-Triples."""
        if cell is None:
            raise ValueError("the key is missing")
        if type(cell) not in {str, int}:
            return _format_typed_value(cell)
        text = str(cell)
        match self._terms_by_text.get(text, []):
            case [term]:
                return str(term)
            case [_, *_] if isinstance(cell, str):
                raise ValueError("several keys of the history have this text; write the term in N-Triples")
        if text.startswith(("<", '"')):
            (quad,) = parse(f"<urn:s> <urn:p> {text} .", RdfFormat.N_TRIPLES)
            return str(quad.object)
        if self._only_datatype is not None:
            return str(Literal(text, datatype=self._only_datatype))
        try:
            return str(NamedNode(text))
        except ValueError as error:
            if self._has_only_iris:
                raise ValueError("the history's keys are IRIs, and this is none") from error
        return _format_typed_value(cell)


def _format_time(time_us: int | None) -> str:
    if time_us is None:
        raise ValueError("the time is missing")
    time = _EPOCH + timedelta(microseconds=time_us)
    if not MINYEAR < time.year < MAXYEAR:  # The broker would refuse the row's whole chunk.
        raise ValueError(f"a history has no times in the year {time.year}")
    return time.isoformat().replace("+00:00", "Z")


def _format_value(value: object, text: object) -> str | None:
    """Return the term for the columns `value` and `text`, as `read_points` fills them, or None if both are empty."""
    if isinstance(value, float) and math.isnan(value):
        value = None
    if isinstance(text, str):
        if value is not None and _LONG_NUMBER_PATTERN.fullmatch(text):
            return text
        if value is None:
            return _SPECIAL_TEXTS.get(text) or str(Literal(text))
    if isinstance(value, float) and math.isfinite(value):
        digits = repr(float(value))
        return digits if "e" in digits else f"{digits}e0"
    cell = text if value is None else value
    return None if cell is None else _format_typed_value(cell)


def _format_typed_value(value: object) -> str:
    return format_term(value, ForcedBinding(), {}).replace("\t", "\\t")
