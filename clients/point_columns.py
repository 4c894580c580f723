"""Converts the points of a history to typed columns, from which pandas and Spark DataFrames are built.

The types do not depend on the data, so all pages of a read fit together, and one text among the readings does not turn
the numbers into text.

A page is read as TSV, which has each term in one cell without tabs or line feeds. Most keys and values repeat, so only
the distinct cells are parsed.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from numbers import Number
from typing import Any, Final

import numpy as np
from pyoxigraph import Literal, NamedNode, QueryResultsFormat, QuerySolutions, parse_query_results

from triplewire.broker.errors import BrokerMisbehaved
from triplewire.broker.model import Term
from triplewire.broker.wire.aggregates import SERIES_COLUMN
from triplewire.broker.wire.media import TSV_RESULTS_FORMAT
from triplewire.clients.protocol.histories import PointOptions
from triplewire.jsap.values import to_python_value

from .sparql import SparqlClient

_MAX_EXACT_DOUBLE_DIGITS: Final = 15


class ColumnType(Enum):
    """The type of a column's values."""

    TEXT = auto()
    TIME = auto()  # microseconds since 1970, in UTC
    COUNT = auto()
    NUMBER = auto()


@dataclass(frozen=True, slots=True)
class PointColumn:
    """One column of one page. Texts and numbers can be None."""

    name: str
    type: ColumnType
    cells: Any


def iter_column_pages(client: SparqlClient, name: str, options: PointOptions) -> Iterator[list[PointColumn]]:
    """Read the selected points, and yield the columns of each page. There is at least one page."""
    for page in client.download_points(name, TSV_RESULTS_FORMAT.media_type, **options):
        try:
            yield parse_columns(page, options.get("combine"))
        except (ValueError, SyntaxError) as error:
            raise BrokerMisbehaved(f"the points of {name} are not valid TSV: {error}") from error


def parse_columns(page: bytes, combination: str | None = None) -> list[PointColumn]:
    """Convert a page of TSV to columns. The column `value` becomes two: `value` for numbers, and `text`."""
    header, _, body = page.decode().partition("\n")
    names = [variable.removeprefix("?") for variable in header.split("\t")]
    all_cells = body.removesuffix("\n").replace("\n", "\t").split("\t") if body else []
    if len(all_cells) % len(names):
        raise ValueError("a row is incomplete")
    time_index = names.index("time")  # the key and the labels come before the time
    return [
        column
        for index, name in enumerate(names)
        for column in _convert(name, all_cells[index :: len(names)], combination, is_label=index < time_index)
    ]


def _convert(name: str, cells: Sequence[str], combination: str | None, *, is_label: bool) -> Iterator[PointColumn]:
    if name == "time":
        # The broker writes each time in UTC: "2026-05-04T10:00:00Z"^^<…>
        times = np.array([cell[1 : cell.index("Z")] for cell in cells], dtype="datetime64[us]")
        yield PointColumn(name, ColumnType.TIME, times.view(np.int64))
        return
    terms = _parse_distinct_cells(cells)

    def convert_cells(convert: Callable[[Term], object]) -> list[object]:
        values = {cell: convert(term) for cell, term in terms.items()}
        return list(map(values.get, cells))

    if is_label:
        yield PointColumn(name, ColumnType.TEXT, convert_cells(_to_text))
    elif name == SERIES_COLUMN or (name in {"count", "resets", "ignored"} and combination != "mean"):
        yield PointColumn(name, ColumnType.COUNT, convert_cells(to_python_value))
    else:
        yield PointColumn(name, ColumnType.NUMBER, convert_cells(_to_number))
    if name == "value":
        yield PointColumn("text", ColumnType.TEXT, convert_cells(_to_text_unless_double))


def _parse_distinct_cells(cells: Sequence[str]) -> dict[str, Term]:
    """Return the term of each cell that is not empty."""
    distinct_cells = list(set(cells) - {""})
    solutions = parse_query_results("\n".join(["?term", *distinct_cells, ""]), QueryResultsFormat.TSV)
    assert isinstance(solutions, QuerySolutions)
    terms: list[Any] = [solution[0] for solution in solutions]
    return dict(zip(distinct_cells, terms, strict=True))


def _to_text(term: Term) -> str:
    return term.value if isinstance(term, Literal | NamedNode) else str(term)


def _to_number(term: Term) -> float | None:
    value = to_python_value(term)
    is_number = isinstance(value, Number) and not isinstance(value, bool)
    return float(_to_text(term)) if is_number else None


def _to_text_unless_double(term: Term) -> str | None:
    """Return the text of a value that is not a number, or of which a double may not hold all digits."""
    text = _to_text(term)
    number = _to_number(term)
    if number is None or math.isnan(number):  # pandas cannot tell NaN from a removed value
        return text
    is_long = len(text.replace(".", "").strip("+-0")) > _MAX_EXACT_DOUBLE_DIGITS
    return text if is_long and not isinstance(to_python_value(term), float) else None
