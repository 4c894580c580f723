"""Truncates long results for a language model with a small context, and adds a note that says so.

The broker's results arrive as TSV (SPARQL 1.1 Query Results CSV and TSV, 4) or N-Triples. In both, a line is
exactly one row or triple, so the rows beyond the limit can be counted without being stored.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

from .limits import McpLimits

FormattedRow = list[str | None]


def json_size_bytes(value: object) -> int:
    """Return the size of a value as JSON, in bytes."""
    return len(json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode("utf-8", "replace"))


def take_rows_within_limits(rows: Iterable[Any], max_rows: int, max_bytes: int) -> tuple[list[Any], int]:
    """Return the first rows that fit in `max_rows` and `max_bytes`, and their size as JSON in bytes."""
    included: list[Any] = []
    used_bytes = 0
    for row in rows:
        row_bytes = json_size_bytes(row) + 1
        if len(included) >= max_rows or used_bytes + row_bytes > max_bytes:
            break
        included.append(row)
        used_bytes += row_bytes
    return included, used_bytes


def describe_truncation(included: int, total: int, *, at_least: bool = False) -> str:
    """Return the note that tells the caller how many rows were left out, and how to get them."""
    total_text = f"at least {total}" if at_least else f"{total}"
    return (
        f"Cut: {included} of {total_text} rows are given. Select fewer columns, filter, aggregate, or use "
        "ORDER BY with "
        "LIMIT and OFFSET to see the rest."
    )


class TruncatingResultsParser:
    """An incremental parser of TSV or N-Triples results that counts all rows, but keeps only the first ones.

    It keeps as many as fit the row limit and the size limit of an MCP response.
    """

    def __init__(self, limits: McpLimits, max_rows: int, *, is_ntriples_input: bool) -> None:
        self._limits = limits
        self._max_rows = min(max_rows, limits.rows)
        self._is_ntriples_input = is_ntriples_input
        self._vars: list[str] | None = None
        self._ask_result: bool | None = None
        self._included_rows: list[Any] = []
        self._output_size_bytes = 0
        self._total_row_count = 0
        self._is_byte_limit_reached = False
        self._partial_line = bytearray()
        self._input_size_bytes = 0

    def feed(self, chunk: bytes) -> bool:
        """Parse a chunk of the response body. Return False once more than `McpLimits.scanned_bytes` have been fed."""
        self._input_size_bytes += len(chunk)
        self._partial_line += chunk
        *lines, partial_line = self._partial_line.split(b"\n")
        self._partial_line = bytearray(partial_line)
        for line in lines:
            self._parse_line(bytes(line))
        return self._input_size_bytes <= self._limits.scanned_bytes

    def build_results_json(self, *, is_complete: bool) -> dict[str, Any]:
        """Return the results as a JSON object. `is_complete` says whether the entire body was fed."""
        if self._partial_line and is_complete:
            self._parse_line(bytes(self._partial_line))
        if self._ask_result is not None:
            return {"boolean": self._ask_result}
        document: dict[str, Any] = (
            {"triples": self._included_rows}
            if self._is_ntriples_input
            else {"vars": self._vars or [], "rows": self._included_rows}
        )
        document["count"] = self._total_row_count
        if not is_complete or len(self._included_rows) < self._total_row_count:
            document["count_is_exact"] = is_complete
            document["note"] = describe_truncation(
                len(self._included_rows), self._total_row_count, at_least=not is_complete
            )
        return document

    def _parse_line(self, line: bytes) -> None:
        if self._vars is None and not self._is_ntriples_input:
            if line in {b"true", b"false"}:  # the result of ASK; variables would start with a question mark
                self._ask_result = line == b"true"
            names = line.decode("utf-8", "replace").split("\t") if line else []
            self._vars = [name.removeprefix("?") for name in names]
            return
        if self._is_ntriples_input and not line:
            return
        self._total_row_count += 1
        if self._is_byte_limit_reached or len(self._included_rows) >= self._max_rows:
            return
        row = self._parse_row(line.decode("utf-8", "replace"))
        self._output_size_bytes += json_size_bytes(row) + 1
        if self._output_size_bytes > self._limits.answer_bytes:
            self._is_byte_limit_reached = True
        else:
            self._included_rows.append(row)

    def _parse_row(self, line: str) -> str | FormattedRow:
        if self._is_ntriples_input:
            return line
        return [cell or None for cell in line.split("\t")] if self._vars else []
