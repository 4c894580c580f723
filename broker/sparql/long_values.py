"""Batched evaluation of updates whose WHERE clause has a very large VALUES block.

Parsing is proportional to the number of terms, in Python and in Oxigraph, whose plan for a million rows takes
gigabytes.
The patterns after a VALUES block are evaluated for each row independently. So the rows can be cut out of the text and
evaluated in batches, and the union of the batches' solutions equals the solutions of the whole block.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from . import placeholders
from .lexer import CONSTANT_TERM, tokens
from .long_texts import CHUNK_CHARS, contains_any
from .prologue import end_of_declarations

_MIN_SPLIT_CHARS = 256 * 1024  # shorter texts are parsed unchanged
_ROWS_PER_BATCH = 5_000
_SPACE = r"[ \t\r\n]*+"
_ROW = rf"(?:\({_SPACE}(?:{CONSTANT_TERM}{_SPACE})++\)|{CONSTANT_TERM}){_SPACE}"
_VALUES_KEYWORD = re.compile("(?ai:VALUES)")
_VALUES_HEADER = re.compile(rf"{_SPACE}(?:\([^(){{}}]*+\)|[?$]\w++){_SPACE}\{{{_SPACE}")
_SEVERAL_ROWS = re.compile(rf"(?:{_ROW}){{1,200}}", re.DOTALL)
_SINGLE_ROW = re.compile(_ROW, re.DOTALL)
_TERM = re.compile(CONSTANT_TERM, re.DOTALL)
_ROWS_PLACEHOLDER = f"<{placeholders.NAMESPACE}rows>"
# NOW and SELECT apply to all rows at once. A later declaration would change the meaning of names in the rows.
_PREVENTS_SPLITTING = ("NOW", "SELECT", "BASE", "PREFIX")


class LongValues(NamedTuple):
    """The rows that were cut out of a large VALUES block, and the placeholder row that replaces them in the text."""

    rows: str
    placeholder: str

    def batched_patterns(self, where: str) -> Iterator[str]:
        """Yield the WHERE pattern once for each batch of rows. Yield it once, unchanged, if it lacks the placeholder."""
        if self.placeholder not in where:
            yield where
            return
        before, _, after = where.partition(self.placeholder)
        start, count = 0, 0
        for row in _SINGLE_ROW.finditer(self.rows):
            count += 1
            if count == _ROWS_PER_BATCH:
                yield f"{before}{self.rows[start : row.end()]}{after}"
                start, count = row.end(), 0
        if count:
            yield f"{before}{self.rows[start:]}{after}"


def extract_long_values(sparql: str) -> tuple[str, LongValues] | None:
    """Replace the rows of an update's large VALUES block by a placeholder row.

    Returns:
        The shortened text and the extracted rows, or None if the update must be evaluated unchanged.
    """
    if len(sparql) < _MIN_SPLIT_CHARS or not contains_any(sparql, "WHERE"):
        return None
    start, end = next(
        (span for span in _find_row_spans(sparql) if span[1] - span[0] > _MIN_SPLIT_CHARS // 2), (0, 0)
    )
    if not end:
        return None
    first_row = _SINGLE_ROW.match(sparql, start)
    assert first_row is not None, "there are rows"
    placeholder = _ROWS_PLACEHOLDER
    if first_row.group().startswith("("):
        placeholder = f"( {_ROWS_PLACEHOLDER}{' UNDEF' * (len(_TERM.findall(first_row.group())) - 1)} )"  # in normal spelling
    text = f"{sparql[:start]}{placeholder}{sparql[end:]}"
    return (text, LongValues(sparql[start:end], placeholder)) if _can_evaluate_in_batches(text) else None


def _find_row_spans(sparql: str) -> Iterator[tuple[int, int]]:
    """Yield the start and end offsets of the rows of each VALUES block, scanning in chunks so that other threads can run."""
    end = 0
    for offset in range(0, len(sparql), CHUNK_CHARS):
        for keyword in _VALUES_KEYWORD.finditer(
            sparql, max(offset, end), offset + CHUNK_CHARS + len("VALUES") - 1
        ):
            if keyword.start() >= end and (header := _VALUES_HEADER.match(sparql, keyword.end())):
                end = header.end()
                while rows := _SEVERAL_ROWS.match(sparql, end):
                    end = rows.end()
                if sparql.startswith("}", end):
                    yield header.end(), end


def _can_evaluate_in_batches(text: str) -> bool:
    """Return whether the placeholder is directly in a WHERE clause, and nothing in the text depends on all rows together."""
    depth, placeholder_depth = 0, None
    for token in tokens(text, end_of_declarations(text)):
        if token.is_word(*_PREVENTS_SPLITTING):
            return False
        if token.text == _ROWS_PLACEHOLDER:
            placeholder_depth = depth
        depth += (token.text == "{") - (token.text == "}")
    return placeholder_depth == 2
