"""ORDER BY over values that can't be compared with each other ends Oxigraph's process.

It compares those by their text, so 9 < 10 < "5" < 9, and Rust's sort aborts when it notices the circle.  Numbers among
strings do that, and times with a zone among those without.  So what sorts runs in a reader process, and where that has
ended so, values are sorted by their kind first.  Not always: it is slower, and parts dates from the times between them.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from .lexer import splice, tokens
from .long_texts import mentions

if TYPE_CHECKING:
    from collections.abc import Iterator

    from .lexer import Token

_ORDER_BY = re.compile(r"ORDER[ \t\r\n]*+(?:BY|#)", re.IGNORECASE)
_KIND = (
    'IF(!isLiteral({0}), "", IF(isNumeric({0}) && {0} = {0}, "0", '
    'CONCAT(STR(DATATYPE({0})), LANG({0}), COALESCE(STR(TZ({0}) = ""), ""))))'
)


def sorts(sparql: str) -> bool:
    """Whether a text may have an ORDER BY."""
    return mentions(sparql, "ORDER") and _ORDER_BY.search(sparql) is not None


def by_kind_first(sparql: str) -> str:
    """The text with another condition before each of ORDER BY, so that only values of one kind are compared."""
    changes = []
    rest = tokens(sparql)
    for token in rest:
        if token.is_word("ORDER") and next(rest, token).is_word("BY"):
            for first, last in _conditions(rest):
                direction = first.text if first.is_word("ASC", "DESC") else ""
                value = sparql[first.start + len(direction) : last.end]
                changes.append((first.start, first.start, f" {direction or 'ASC'}({_KIND.format(value)}) "))
    return splice(sparql, changes)


def _conditions(rest: Iterator[Token]) -> Iterator[tuple[Token, Token]]:
    """The first and last token of each: a variable, or what ends with a pair of brackets."""
    first, depth = None, 0
    for token in rest:
        if not depth and (token.text == "}" or token.is_word("LIMIT", "OFFSET", "VALUES")):
            return
        first, closes = first or token, token.text in {")", "}"}
        depth += (token.text in {"(", "{"}) - closes
        if not depth and (closes or token.kind == "variable"):
            yield first, token
            first = None
