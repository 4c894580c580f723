"""Batched evaluation of updates whose WHERE clause has a very large VALUES block.

Parsing is proportional to the number of terms, in Python and in Oxigraph, whose plan for a million rows takes
gigabytes. The patterns after a VALUES block are evaluated for each row independently. So the rows can be cut out of the
text and evaluated in batches, and the union of the batches' solutions equals the solutions of the whole block.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import NamedTuple

from . import placeholders
from .lexer import CONSTANT_TERM_REGEX, replace_text_spans, tokens
from .long_texts import CHUNK_CHARS, contains_any
from .prologue import end_of_declarations

_MIN_UPDATE_CHARS_FOR_BATCHING = 256 * 1024  # shorter texts are parsed unchanged
_ROWS_PER_BATCH = 5_000
_WHITESPACE_REGEX = r"[ \t\r\n]*+"
_VALUES_ROW_REGEX = (
    rf"(?:\({_WHITESPACE_REGEX}(?>{CONSTANT_TERM_REGEX}{_WHITESPACE_REGEX})++\)|{CONSTANT_TERM_REGEX})"
    rf"{_WHITESPACE_REGEX}"
)
_VALUES_KEYWORD = re.compile("(?ai:VALUES)")
_VALUES_HEADER_PATTERN = re.compile(
    rf"{_WHITESPACE_REGEX}(?:\([^(){{}}]*+\)|[?$]\w++){_WHITESPACE_REGEX}\{{{_WHITESPACE_REGEX}"
)
_SEVERAL_ROWS_REGEX = rf"(?:{_VALUES_ROW_REGEX}){{1,200}}"
# The expressions for rows are compiled on first use, because that would take a tenth of the broker's start.
_compile: Callable[[str], re.Pattern[str]] = cache(partial(re.compile, flags=re.DOTALL))
_ROWS_PLACEHOLDER = f"<{placeholders.IRI_NAMESPACE}rows>"
# NOW and SELECT apply to all rows at once. A later declaration would change the meaning of names in the rows.
_KEYWORDS_PREVENTING_BATCHING = ("NOW", "SELECT", "BASE", "PREFIX")


class LargeValuesBlock(NamedTuple):
    """The rows that were cut out of a large VALUES block, and the placeholder row that replaces them in the text."""

    rows_text: str
    placeholder_row: str

    def iter_where_clause_batches(self, where: str) -> Iterator[str]:
        """Yield copies of a WHERE clause, each with the next batch of VALUES rows in place of the placeholder row.

        A clause without the placeholder is yielded once, unchanged.
        """
        if self.placeholder_row not in where:
            yield where
            return
        before, _, after = where.partition(self.placeholder_row)
        start, count = 0, 0
        for row in _compile(_VALUES_ROW_REGEX).finditer(self.rows_text):
            count += 1
            if count == _ROWS_PER_BATCH:
                yield f"{before}{self.rows_text[start : row.end()]}{after}"
                start = row.end()
                count = 0
        if count:
            yield f"{before}{self.rows_text[start:]}{after}"


def extract_large_values_block(sparql: str) -> tuple[str, LargeValuesBlock] | None:
    """Replace the rows of an update's large VALUES block by a placeholder row.

    Returns:
        The shortened text and the extracted rows, or None if the update must be evaluated unchanged.
    """
    if len(sparql) < _MIN_UPDATE_CHARS_FOR_BATCHING or not contains_any(sparql, "WHERE"):
        return None
    start, end = next(
        (span for span in _find_row_spans(sparql) if span[1] - span[0] > _MIN_UPDATE_CHARS_FOR_BATCHING // 2),
        (0, 0),
    )
    if not end:
        return None
    first_row = _compile(_VALUES_ROW_REGEX).match(sparql, start)
    assert first_row is not None, "there are rows"
    placeholder = _ROWS_PLACEHOLDER
    if first_row.group().startswith("("):
        width = len(_compile(CONSTANT_TERM_REGEX).findall(first_row.group()))
        placeholder = f"( {' '.join([_ROWS_PLACEHOLDER] * width)} )"  # in normal spelling
    text = f"{sparql[:start]}{placeholder}{sparql[end:]}"
    return (text, LargeValuesBlock(sparql[start:end], placeholder)) if _can_evaluate_in_batches(text) else None


def remove_values_rows(sparql: str) -> str:
    """Return a query or an update in which the VALUES blocks of plain constants have no rows."""
    return replace_text_spans(sparql, [(start, end, "") for start, end in _find_row_spans(sparql)])


def _find_row_spans(sparql: str) -> Iterator[tuple[int, int]]:
    """Yield the span of the rows of each VALUES block, scanning in chunks so that other threads can run."""
    end = 0
    for offset in range(0, len(sparql), CHUNK_CHARS):
        for keyword in _VALUES_KEYWORD.finditer(sparql, max(offset, end), offset + CHUNK_CHARS + len("VALUES") - 1):
            if keyword.start() >= end and (header := _VALUES_HEADER_PATTERN.match(sparql, keyword.end())):
                end = header.end()
                while rows := _compile(_SEVERAL_ROWS_REGEX).match(sparql, end):
                    end = rows.end()
                if sparql.startswith("}", end):
                    yield header.end(), end


def _can_evaluate_in_batches(text: str) -> bool:
    """Return whether an update gives the same result if its large VALUES block is evaluated in batches.

    The block's placeholder must be directly in a WHERE clause, and nothing may depend on all rows together.
    """
    depth, placeholder_depth = 0, None
    for token in tokens(text, end_of_declarations(text)):
        if token.is_keyword(*_KEYWORDS_PREVENTING_BATCHING):
            return False
        if token.text == _ROWS_PLACEHOLDER:
            placeholder_depth = depth
        depth += (token.text == "{") - (token.text == "}")
    return placeholder_depth == 2
