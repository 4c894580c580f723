"""Parsing the body of a backfill: the TSV or CSV that reading a history returns. This blocks, and needs a thread."""

from __future__ import annotations

import contextlib
import csv
import io
import re
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cache, lru_cache, partial

import pyoxigraph
from pyoxigraph import Literal, NamedNode, Quad, RdfFormat

from triplewire.broker.errors import MalformedRequest, RequestTooLarge
from triplewire.broker.history.points import (
    MAX_TIME_US,
    MIN_TIME_US,
    NO_VALUE,
    Value,
    encode_number,
    encode_value,
    parse_time,
    read_time,
)
from triplewire.broker.model import Term
from triplewire.broker.sparql.oxigraph.store import OxigraphStore
from triplewire.broker.values.namespaces import XSD

from .csv_terms import StoredTerms
from .parameters import TERM_PATTERN
from .plain_rows import parse_plain_rows

MAX_BACKFILL_ROWS = 100_000
_ROWS_PER_PAUSE = 100  # a thread that waits for the GIL otherwise gets it only every few milliseconds
_MAX_CACHED_CELLS = 4096
_DATETIME_SUFFIX = f'"^^<{XSD}dateTime>'
_SHORT_FORM = r"true|false|[+-]?(?:[0-9]+(?:\.[0-9]+)?|\.[0-9]+)(?:[eE][+-]?[0-9]+)?"
_TERM_PATTERN = re.compile(rf"{TERM_PATTERN.pattern}|{_SHORT_FORM}")
_BARE_TERM_PATTERN = re.compile(rf"_:[\w.-]+|{_SHORT_FORM}")
_LOCAL_TIME_PATTERN = re.compile(r'[T ][0-9:.]+(?:"|$)')
_IRI_PATTERN = re.compile(r'(?:[A-Za-z][A-Za-z0-9+.-]*://|urn:|mailto:|tag:)[^\x00-\x20<>"{}|\\^`]+')


class BackfillParser:
    """A parser for the rows of one request to a history whose key has the columns `key_columns`."""

    def __init__(self, key_columns: Sequence[str], *, has_time: bool, is_csv: bool) -> None:
        self._columns = [*key_columns, "time", "value"]
        self._has_time = has_time
        self._is_csv = is_csv

    def parse(self, body: bytes, stored_terms: StoredTerms | None = None) -> dict[str, dict[int, Value]]:
        """Return the values by key and time. Of two rows for one key and time, the last one stays.

        With `stored_terms`, cells of CSV get the datatypes that the history has for them, instead of guessed ones.

        Raises:
            MalformedRequest: A line is invalid. The message has its number.
            RequestTooLarge: There are too many rows.
        """
        values_by_key: dict[str, dict[int, Value]] = defaultdict(dict)
        parse_key = lru_cache(_MAX_CACHED_CELLS)(partial(self._parse_key, stored_terms))
        # In rows that are sorted by key, a time recurs only in the next series, so this cache needs all times.
        parse_time_cell = cache(self._parse_time)
        parse_value = lru_cache(_MAX_CACHED_CELLS)(self._parse_value)
        may_be_plain = not self._is_csv and body.count(b"\n") <= MAX_BACKFILL_ROWS
        if may_be_plain and (plain_values := parse_plain_rows(body, self._columns, parse_key, parse_value)):
            return plain_values
        line_number = 0

        def read_lines() -> Iterator[str]:
            nonlocal line_number
            for line in io.BytesIO(body):
                line_number += 1
                yield line.decode()

        try:
            rows = filter(any, self._split_lines(read_lines()))
            arrange = self._parse_header(next(rows, [""]))
            for count, row in enumerate(rows, 1):
                *key_cells, time_cell, value_cell = arrange(row)
                time_us = parse_time_cell(time_cell)
                if stored_terms is not None and (point := stored_terms.find_point(key_cells, time_us, value_cell)):
                    values_by_key[point[0]][time_us] = point[1]
                else:
                    values_by_key[parse_key(*key_cells)][time_us] = parse_value(value_cell)
                if not count % _ROWS_PER_PAUSE:
                    time.sleep(0)
                if count > MAX_BACKFILL_ROWS:
                    raise RequestTooLarge(f"there are more than {MAX_BACKFILL_ROWS} rows; send them in parts")
        except (ValueError, csv.Error) as error:
            raise MalformedRequest(f"line {line_number or 1}: {error}; nothing is stored") from error
        return values_by_key

    def _split_lines(self, lines: Iterator[str]) -> Iterator[list[str]]:
        return csv.reader(lines, strict=True) if self._is_csv else (line.rstrip("\r\n").split("\t") for line in lines)

    def _parse_header(self, header: list[str]) -> Callable[[list[str]], list[str]]:
        """Return a function that checks the length of a row, and puts its cells into the order of `_columns`."""
        names = [name.removeprefix("\ufeff").removeprefix("?") for name in header]
        if sorted(names) != sorted(self._columns):
            raise ValueError(f"the columns must be {', '.join(self._columns)}, not {', '.join(names)!r:.200}")
        indexes = None if names == self._columns else list(map(names.index, self._columns))

        def arrange(row: list[str]) -> list[str]:
            if len(row) != len(names):
                raise ValueError(f"expected {len(names)} cells, not {len(row)}")
            return row if indexes is None else [row[index] for index in indexes]

        return arrange

    def _parse_key(self, stored_terms: StoredTerms | None, *cells: str) -> str:
        terms = [self._parse_term(cell, "key") for cell in cells]
        return "\t".join(map(str, terms)) if stored_terms is None else stored_terms.choose_key(cells, terms)

    def _parse_time(self, cell: str) -> int:
        time_us = parse_time(cell[1 : -len(_DATETIME_SUFFIX)] if cell.endswith(_DATETIME_SUFFIX) else cell)
        if time_us is None and cell.startswith('"'):
            time_us = read_time(self._parse_term(cell, "time"))
        if time_us is None or not MIN_TIME_US <= time_us < MAX_TIME_US:
            raise ValueError(f"the time must be like 2026-05-04T10:00:00Z, not {cell!r:.100}")
        if _LOCAL_TIME_PATTERN.search(cell):
            raise ValueError(f"the time {cell!r:.100} has no zone; add Z for UTC, or an offset such as +02:00")
        return time_us

    def _parse_value(self, cell: str) -> Value:
        if not cell and not self._has_time:
            return NO_VALUE
        return _parse_plain_number(cell) or encode_value(self._parse_term(cell, "value"))

    def _parse_term(self, cell: str, column: str) -> Term:
        """Parse a term, and give a literal the form that it would have in the dataset."""
        if not cell:
            raise ValueError(f"the {column} is missing")
        if self._is_csv and not _BARE_TERM_PATTERN.fullmatch(cell):
            return NamedNode(cell) if _IRI_PATTERN.fullmatch(cell) else Literal(cell)
        if _TERM_PATTERN.fullmatch(cell):
            with contextlib.suppress(SyntaxError):
                (quad,) = pyoxigraph.parse(f"<urn:x> <urn:x> {cell} .", format=RdfFormat.TURTLE)
                return _normalize_object(quad)
        raise ValueError(f'the {column} must be a term such as <urn:a>, "text" or 1.5, not {cell!r:.100}')


def _normalize_object(quad: Quad) -> Term:
    if not isinstance(quad.object, Literal):
        return quad.object
    store = OxigraphStore()
    store.add(quad)
    stored_quad: Quad = next(iter(store))
    return stored_quad.object


def _parse_plain_number(cell: str) -> Value | None:
    """Convert a double or a number that needs no normalizing, far faster than the general path. Else return None."""
    if cell.startswith('"'):
        text, _, datatype = cell[1:].partition('"^^')
    elif "e" in cell or "E" in cell:
        if not _BARE_TERM_PATTERN.fullmatch(cell):
            return None
        text, datatype = cell, f"<{XSD}double>"
    else:
        text, datatype = cell, f"<{XSD}decimal>" if "." in cell else f"<{XSD}integer>"
    return encode_number(text, datatype)
