"""Prints the results of an archive query as a table, as CSV, or as JSON Lines."""

from __future__ import annotations

import csv
import json
import math
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from itertools import chain, islice
from typing import IO, Any

import pyoxigraph
from pyoxigraph import Literal, NamedNode, RdfFormat

from triplewire.broker.values.xsd import EXACT_NUMBER_DATATYPES, FLOAT_DATATYPES, INTEGER_DATATYPES
from triplewire.clients.prefixes import escape_control_characters

OUTPUT_FORMATS = ("table", "csv", "json")
_COLUMN_WIDTH_SAMPLE_ROWS = 500  # Number of rows that determine the column widths.
_NUMERIC_DATATYPES = set(map(NamedNode, EXACT_NUMBER_DATATYPES | FLOAT_DATATYPES))


def write_rows(rows: Iterable[Sequence[Any]], columns: Sequence[str], format_: str, out: IO[str]) -> None:
    """Stream rows to `out` in the given format. The string cells of `rows` are terms in N-Triples syntax."""
    cells = ([_format_cell(value, use_json_numbers=format_ == "json") for value in row] for row in rows)
    if format_ == "csv":
        csv.writer(out).writerows(chain([columns], cells))
    elif format_ == "json":
        for row in cells:
            present_cells = {name: cell for name, cell in zip(columns, row, strict=True) if cell is not None}
            out.write(json.dumps(present_cells, ensure_ascii=False) + "\n")
    else:
        _write_table(cells, columns, out)


def _format_cell(value: Any, *, use_json_numbers: bool) -> Any:
    if isinstance(value, datetime):
        text = value.astimezone(UTC).isoformat(timespec="microseconds")[:-6]
        return f"{text.rstrip('0').rstrip('.')}Z" if "." in text else f"{text}Z"
    return _term_to_plain_value(value, use_json_numbers=use_json_numbers) if isinstance(value, str) else value


def _term_to_plain_value(text: str, *, use_json_numbers: bool) -> Any:
    """Return the IRI or the lexical form of an N-Triples term, without brackets, quotes or datatype."""
    if text.startswith("<") and not text.startswith("<<"):
        return text[1:-1]
    if not text.startswith('"'):
        return text
    (triple,) = pyoxigraph.parse(f"<a:a> <a:a> {text} .", format=RdfFormat.N_TRIPLES, lenient=True)
    literal = triple.object
    assert isinstance(literal, Literal)
    return _to_json_number(literal) if use_json_numbers and literal.datatype in _NUMERIC_DATATYPES else literal.value


def _to_json_number(literal: Literal) -> Any:
    """Convert a numeric literal to a number.

    It stays a string if it is not finite, or has too many digits for a double.
    """
    try:
        if literal.datatype.value in INTEGER_DATATYPES:
            return int(literal.value)
        number = float(literal.value)
    except ValueError:
        return literal.value
    is_exact = len(literal.value) <= 15  # A double preserves this many digits.
    return number if math.isfinite(number) and is_exact else literal.value


def _write_table(rows: Iterator[list[Any]], columns: Sequence[str], out: IO[str]) -> None:
    texts = (["" if cell is None else escape_control_characters(str(cell)) for cell in row] for row in rows)
    first_rows = list(islice(texts, _COLUMN_WIDTH_SAMPLE_ROWS))
    widths = [max(map(len, column)) for column in zip(columns, *first_rows, strict=True)]
    for row in chain([columns], first_rows, texts):
        cells = [text.ljust(width) for text, width in zip(row, widths, strict=True)]
        out.write("  ".join(cells).rstrip() + "\n")
