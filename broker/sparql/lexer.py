"""The lexer: SPARQL text as a stream of tokens (SPARQL 1.1 Query, 19.8).

The lexer accepts any text. A character that begins no terminal becomes a token of kind "other", which the parser
reports. Its time is linear in the length of the text: what could begin a long terminal but does not is consumed whole.

It departs from the standard's longest match in two ways, both as Oxigraph does:

- Keywords need no space between them, so `SELECTDISTINCT` is two tokens.
- In an expression, `<` after an operand is a comparison, so `?t<NOW()&&?n>0` contains no IRI. To know where an
  expression is, the lexer follows the brackets and a few keywords.

Code point escapes are left alone. Oxigraph honors them in strings and IRIs only, where they cannot end the token.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from .long_texts import join_in_chunks, slice_in_chunks

_PN_BASE = (
    "A-Za-z\u00c0-\u00d6\u00d8-\u00f6\u00f8-\u02ff\u0370-\u037d\u037f-\u1fff\u200c-\u200d\u2070-\u218f"
    "\u2c00-\u2fef\u3001-\ud7ff\uf900-\ufdcf\ufdf0-\ufffd\U00010000-\U000effff"
)
_PN_CHARS_U = f"{_PN_BASE}_"
_PN_CHARS = f"{_PN_CHARS_U}\\-0-9\u00b7\u0300-\u036f\u203f-\u2040"


def _character_class(members: str) -> str:
    """Return a regular expression equivalent to `[members]` that lists the excluded characters instead.

    `re.compile` visits every code point that a class lists, and names allow most of Unicode. The negated form compiles
    several times faster, which shortens start-up.
    """
    ranges = sorted((ord(first), ord(last or first)) for first, last in re.findall(r"\\?(.)(?:-(.))?", members))
    excluded, start = "", 0
    for first, last in ranges:
        if start < first:
            excluded += rf"\U{start:08x}-\U{first - 1:08x}"
        start = max(start, last + 1)
    return rf"[^{excluded}\U{start:08x}-\U0010ffff]"


_LABEL_START = _character_class(f"{_PN_CHARS_U}0-9")
_LABEL_REST = f"(?:{_character_class(_PN_CHARS + '.')}*{_character_class(_PN_CHARS)}|)"  # `|)` is `)?`, and faster
_VARNAME = _LABEL_START + _character_class(f"{_PN_CHARS_U}0-9\u00b7\u0300-\u036f\u203f-\u2040") + "*"
_LOCAL_NAME_ESCAPE_REGEX = r"%[0-9A-Fa-f]{2}|\\[_~.\-!$&'()*+,;=/?#@%]"
_PN_PREFIX = _character_class(_PN_BASE) + _LABEL_REST
_PN_LOCAL = (
    f"(?:{_character_class(_PN_CHARS_U + '0-9:')}|{_LOCAL_NAME_ESCAPE_REGEX})"
    f"(?:(?:{_character_class(_PN_CHARS + '.:')}|{_LOCAL_NAME_ESCAPE_REGEX})*"
    f"(?:{_character_class(_PN_CHARS + ':')}|{_LOCAL_NAME_ESCAPE_REGEX}))?"
)
_NUMBER_REGEX = r"(?:[0-9]+\.[0-9]*|\.[0-9]+|[0-9]+)[eE][+-]?[0-9]+|[0-9]*\.[0-9]+|[0-9]+"

# The content of a string, by its quotes: a run of plain characters, an escape, or a quote that does not end the
# string.
_STRING_CONTENT_REGEX_BY_QUOTES = {
    quotes: inner
    for quote in "\"'"
    for quotes, inner in (
        (quote * 3, rf"[^{quote}\\]{{1,4096}}+|\\.|{quote}(?!{quote * 2})"),
        (quote, rf"[^{quote}\\\r\n]{{1,4096}}+|\\."),
    )
}
# Possessive, because otherwise a backtracking point would be stored for each character of a long literal.
# The repeated group is atomic, because before Python 3.11.5 a possessive repeat keeps a part of its failed iteration.
STRING_REGEX_BY_QUOTES = {
    quotes: f"{quotes}(?>{inner})*+{quotes}" for quotes, inner in _STRING_CONTENT_REGEX_BY_QUOTES.items()
}
STRING_REGEX = "|".join(STRING_REGEX_BY_QUOTES.values())
# A regular expression holds the GIL until it returns, so a long string is scanned in chunks.
_STRING_CHUNK_PATTERNS = {
    quotes: re.compile(f"(?>{inner}){{0,64}}+", re.DOTALL) for quotes, inner in _STRING_CONTENT_REGEX_BY_QUOTES.items()
}
_SHORT_STRING_REGEX = "|".join(
    f"{quote}(?!{quote * 2}){_STRING_CHUNK_PATTERNS[quote].pattern}{quote}" for quote in "\"'"
)
COMMENT_REGEX = r"\#[^\r\n]*+"
IRI_REGEX = r'<[^<>"{}|^`\\\x00-\x20]*+(?>\\[uU][^<>"{}|^`\\\x00-\x20]*+)*+>'
PREFIXED_NAME_REGEX = f"(?:{_PN_PREFIX})?:(?:{_PN_LOCAL})?"

# The longest match of a term that is neither a variable nor a blank node, as in VALUES.
CONSTANT_TERM_REGEX = (
    rf"(?>{IRI_REGEX}|(?:{STRING_REGEX})(?>@[A-Za-z]++(?>-{{1,2}}[A-Za-z0-9]++)*+|\^\^{IRI_REGEX})?+|[+-]?+(?:{_NUMBER_REGEX})"
    r"|(?:(?ai:UNDEF)|true|false)(?![A-Za-z0-9_:\-])"
    rf"|{PREFIXED_NAME_REGEX})"
)

_TERMINALS = (
    ("space", r"[ \t\r\n]+|#[^\r\n]*"),  # comments, too
    ("string", _SHORT_STRING_REGEX),
    ("quotes", "[\"']"),  # of any other string
    ("iri", IRI_REGEX),
    ("variable", f"[?$]{_VARNAME}"),
    ("lang", r"@[A-Za-z]+(?:-[A-Za-z0-9]+)*(?:--[A-Za-z]+)?"),
    ("number", _NUMBER_REGEX),
    ("symbol", r"<<\(|\)>>|<<|>>|\{\||\|\}|\^\^|&&|\|\||!=|<=|>=|[{}()\[\].;,*/|^!=<>+\-?@&~]"),
    # Last, because names are the slowest terminals to rule out.
    ("bnode", f"_:{_LABEL_START}{_LABEL_REST}"),
    ("pname", f"(?:{_PN_PREFIX}|):(?:{_PN_LOCAL}|)"),
    (
        "word",
        f"{_PN_PREFIX}|_[A-Za-z0-9_]*",
    ),  # anything that could be a prefix; see `_JOINED_KEYWORDS_PATTERN`
    ("other", "."),
)
_KEYWORD_TEXT = """
    A ABS ADD ADJUST ALL AS ASC ASK AVG BASE BIND BNODE BOUND BY CEIL CLEAR COALESCE CONCAT CONSTRUCT CONTAINS COPY
    COUNT CREATE DATA DATATYPE DAY DEFAULT DELETE DESC DESCRIBE DISTINCT DROP ENCODE_FOR_URI EXISTS FALSE FILTER FLOOR
    FROM GRAPH GROUP GROUP_CONCAT HASLANG HASLANGDIR HAVING HOURS IF IN INSERT INTO IRI ISBLANK ISIRI ISLITERAL
    ISNUMERIC ISTRIPLE ISURI LANG LANGDIR LANGMATCHES LATERAL LCASE LIMIT LOAD MAX MD5 MIN MINUS MINUTES MONTH MOVE
    NAMED NOT NOW OBJECT OFFSET OPTIONAL ORDER PREDICATE PREFIX RAND REDUCED REGEX REPLACE ROUND SAMETERM SAMPLE
    SECONDS SELECT SEPARATOR SERVICE SHA1 SHA256 SHA384 SHA512 SILENT STR STRAFTER STRBEFORE STRDT STRENDS STRLANG
    STRLANGDIR STRLEN STRSTARTS STRUUID SUBJECT SUBSTR SUM TIMEZONE TO TRIPLE TRUE TZ UCASE UNDEF UNION URI USING UUID
    VALUES VERSION WHERE WITH YEAR
"""
KEYWORDS = frozenset(_KEYWORD_TEXT.split())
# Splits a word that turned out not to be a prefix. Keywords come first, longer ones before shorter ones.
_JOINED_KEYWORDS_PATTERN = re.compile(
    f"(?P<word>(?=[A-Za-z_][A-Za-z0-9_])(?ai:{'|'.join(sorted(KEYWORDS, key=len, reverse=True))})|"
    "[A-Za-z_][A-Za-z0-9_]*)"
    f"|(?P<number>{_NUMBER_REGEX})|(?P<symbol>[.-])|(?P<other>.)"
)
# An empty group after each terminal identifies its kind. With a group around the terminal, Python would enter each
# alternative instead of skipping those that begin with another character. Trailing whitespace is consumed in the
# same call.
_TOKEN_PATTERN = re.compile(
    "(?:" + "|".join(f"(?:{pattern})(?P<{kind}>)" for kind, pattern in _TERMINALS) + r")[ \t\r\n]*+",
    re.DOTALL,
)
# Finds prefixed names (the group `pname`) in text without strings and IRIs. The other groups consume lookalikes.
PREFIXED_NAME_SEARCH_PATTERN = re.compile(
    "|".join(
        f"(?P<{kind}>{pattern})"
        for kind, pattern in _TERMINALS
        if kind in {"variable", "bnode", "lang", "number", "pname"}
    )
)
_VARIABLE_NAME_PATTERN = re.compile(_VARNAME)

# What a round bracket would open at the current position. Plain integers, because an enum is slower in the lexer's
# loop.
_CONTEXT_GRAPH_PATTERN = 0  # a collection, a path or a row of VALUES
_CONTEXT_FILTER_OR_BIND = 1  # one expression: after FILTER or BIND
_CONTEXT_SELECT_OR_MODIFIER = 2  # any number of expressions: in SELECT, GROUP BY, HAVING or ORDER BY
_CONTEXT_EXPRESSION = 3  # a part of the expression that is open
_CONTEXT_AFTER_KEYWORD = {
    "FILTER": _CONTEXT_FILTER_OR_BIND,
    "BIND": _CONTEXT_FILTER_OR_BIND,
    "VALUES": _CONTEXT_GRAPH_PATTERN,
    **dict.fromkeys(("SELECT", "GROUP", "HAVING", "ORDER"), _CONTEXT_SELECT_OR_MODIFIER),
}
_OPENING_BRACKETS = frozenset({"(", "{", "<<("})
_CLOSING_BRACKETS = frozenset({")", "}", ")>>"})


class Token(NamedTuple):
    """One token of a SPARQL text: its kind, its characters, and its start and end offsets."""

    kind: str
    text: str
    start_offset: int
    end_offset: int

    def is_keyword(self, *words: str) -> bool:
        """Check whether the token is one of these keywords, given in upper case. SPARQL ignores their case."""
        return self.kind == "word" and self.text.upper() in words


def tokens(text: str, start: int = 0) -> Iterator[Token]:
    """Yield the tokens of `text`, without white space and comments. `start` must lie outside any expression."""
    context = _CONTEXT_GRAPH_PATTERN
    outer_contexts = []
    previous = Token("symbol", "", start, start)
    while True:
        for token in _iter_longest_match_tokens(text, start):
            kind, lexeme = token[0], token[1]
            if context == _CONTEXT_EXPRESSION and lexeme[0] == "<" and _is_end_of_operand(previous):
                operator = "<=" if lexeme.startswith("<=") else "<"
                if lexeme != operator:
                    start = token.start_offset + len(operator)
                    previous = Token("symbol", operator, token.start_offset, start)
                    yield previous
                    break
            elif kind == "word":
                context = _CONTEXT_AFTER_KEYWORD.get(lexeme.upper(), context)
            elif lexeme in _OPENING_BRACKETS:
                outer_contexts.append(_CONTEXT_GRAPH_PATTERN if context == _CONTEXT_FILTER_OR_BIND else context)
                context = (
                    _CONTEXT_EXPRESSION
                    if lexeme == "(" and context != _CONTEXT_GRAPH_PATTERN
                    else _CONTEXT_GRAPH_PATTERN
                )
            elif lexeme in _CLOSING_BRACKETS and outer_contexts:
                context = outer_contexts.pop()
            previous = token
            yield token
        else:
            return


def _is_end_of_operand(token: Token) -> bool:
    if token.kind == "symbol":
        return token.text in _CLOSING_BRACKETS
    return token.kind != "word" or token.is_keyword("TRUE", "FALSE")


def _iter_longest_match_tokens(text: str, start: int) -> Iterator[Token]:
    """Yield tokens by longest match alone, without checking whether a `<` is a comparison or starts an IRI."""
    new = tuple.__new__  # `Token(...)` calls a Python function, which takes as long as the scan
    while True:
        for match in _TOKEN_PATTERN.finditer(text, start):
            kind: str = match.lastgroup  # type: ignore[assignment]  # each terminal has a group
            if kind == "space":
                continue
            start = match.start()
            end = match.end(kind)
            if kind == "quotes":
                string = _scan_string(text, start)
                yield string
                start = string.end_offset
                break
            lexeme = text[start:end]
            if kind != "word" or (lexeme.upper() in KEYWORDS and lexeme.isascii()):
                yield new(Token, (kind, lexeme, start, end))
            else:
                for part in _JOINED_KEYWORDS_PATTERN.finditer(text, start, end):
                    yield new(Token, (part.lastgroup, part.group(), *part.span()))
        else:
            return


def _scan_string(text: str, start: int) -> Token:
    """Scan the string at `start`.

    An unterminated string takes the rest of the text, so that nothing is scanned twice.
    """
    for quotes, chunk_pattern in _STRING_CHUNK_PATTERNS.items():
        if text.startswith(quotes, start):
            end = start + len(quotes)
            while (match := chunk_pattern.match(text, end)) is not None and match.end() > end:
                end = match.end()
            if text.startswith(quotes, end):
                end += len(quotes)
                return Token("string", slice_in_chunks(text, start, end), start, end)
    return Token("other", text[start:], start, len(text))


def is_variable_name(name: str) -> bool:
    """Check whether `name` can follow the question mark of a variable (VARNAME)."""
    return _VARIABLE_NAME_PATTERN.fullmatch(name) is not None


def replace_text_spans(text: str, changes: list[tuple[int, int, str]]) -> str:
    """Apply changes `(start, end, replacement)` to `text`. The changes must be in order and must not overlap."""
    parts: list[str] = []
    position = 0
    for start, end, replacement in changes:
        parts += (slice_in_chunks(text, position, start), replacement)
        position = end
    parts.append(slice_in_chunks(text, position, len(text)))
    return join_in_chunks(parts)
