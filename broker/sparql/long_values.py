"""Updates with very many rows of VALUES in a WHERE: the rows are taken out, and solved some at a time.

Everything that reads a text reads each of its terms, in Python and inside Oxigraph, whose plan for a million rows takes
gigabytes.  What follows a VALUES in a group is worked out for each row by itself; so the solutions of some of the rows, and
of the others, are those of all.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from . import placeholders
from .lexer import CONSTANT_TERM, tokens
from .long_texts import PIECE, mentions
from .prologue import end_of_declarations

_LONG = 256 * 1024  # characters; shorter texts are read as they are
_ROWS_AT_ONCE = 5_000
_SPACE = r"[ \t\r\n]*+"
_ROW = rf"(?:\({_SPACE}(?:{CONSTANT_TERM}{_SPACE})++\)|{CONSTANT_TERM}){_SPACE}"
_VALUES = re.compile("(?ai:VALUES)")
_OPENING = re.compile(rf"{_SPACE}(?:\([^(){{}}]*+\)|[?$]\w++){_SPACE}\{{{_SPACE}")
_SOME = re.compile(rf"(?:{_ROW}){{1,200}}", re.DOTALL)
_ONE = re.compile(_ROW, re.DOTALL)
_TERM = re.compile(CONSTANT_TERM, re.DOTALL)
_MARK = f"<{placeholders.NAMESPACE}rows>"
# NOW and SELECT apply to all rows at once. A later declaration would change the meaning of names in the rows.
_PREVENTS_SPLITTING = ("NOW", "SELECT", "BASE", "PREFIX")


class LongValues(NamedTuple):
    """The rows, and the one that stands for them in the text without them."""

    rows: str
    mark: str

    def parts(self, where: str) -> Iterator[str]:
        """A pattern again and again, with some of the rows each time; as it is where they are not in it."""
        if self.mark not in where:
            yield where
            return
        before, _, after = where.partition(self.mark)
        start, count = 0, 0
        for row in _ONE.finditer(self.rows):
            count += 1
            if count == _ROWS_AT_ONCE:
                yield f"{before}{self.rows[start : row.end()]}{after}"
                start, count = row.end(), 0
        if count:
            yield f"{before}{self.rows[start:]}{after}"


def without_rows(sparql: str) -> tuple[str, LongValues] | None:
    """An update's text with one row instead of its very many, and those; None where it is to be read as it is."""
    if len(sparql) < _LONG or not mentions(sparql, "WHERE"):
        return None
    start, end = next((span for span in _rows(sparql) if span[1] - span[0] > _LONG // 2), (0, 0))
    if not end:
        return None
    first = _ONE.match(sparql, start)
    assert first is not None, "there are rows"
    mark = _MARK
    if first.group().startswith("("):
        mark = f"( {_MARK}{' UNDEF' * (len(_TERM.findall(first.group())) - 1)} )"  # in normal spelling
    text = f"{sparql[:start]}{mark}{sparql[end:]}"
    return (text, LongValues(sparql[start:end], mark)) if _is_alone(text) else None


def _rows(sparql: str) -> Iterator[tuple[int, int]]:
    """Where the rows of each VALUES begin and end; found in short steps, between which other threads go on."""
    end = 0
    for at in range(0, len(sparql), PIECE):
        for word in _VALUES.finditer(sparql, max(at, end), at + PIECE + len("VALUES") - 1):
            if word.start() >= end and (opening := _OPENING.match(sparql, word.end())):
                end = opening.end()
                while some := _SOME.match(sparql, end):
                    end = some.end()
                if sparql.startswith("}", end):
                    yield opening.end(), end


def _is_alone(text: str) -> bool:
    """Whether the rows are in a WHERE itself, and nothing is said of all its solutions together."""
    depth, mark_depth = 0, None
    for token in tokens(text, end_of_declarations(text)):
        if token.is_word(*_PREVENTS_SPLITTING):
            return False
        if token.text == _MARK:
            mark_depth = depth
        depth += (token.text == "{") - (token.text == "}")
    return mark_depth == 2
