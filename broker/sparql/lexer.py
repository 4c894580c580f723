"""SPARQL's terminals, so that texts can be read and changed without a grammar (SPARQL 1.1 Query, 19.8).

Oxigraph is the arbiter of syntax.  What this module is for: to know where strings, comments, IRIs and variables begin
and end, so that a guard can count brackets, a forced binding can replace a variable and nothing else, and a dataset
can be put into an update.  A character that begins no terminal is a token of kind "other"; Oxigraph will refuse it.

Code point escapes are left alone: Oxigraph honors them in strings and IRIs only, where they can't end the token.
Oxigraph wants no space between keywords (`SELECTDISTINCT`, `FILTERNOT EXISTS`, `LOADSILENT<..>`), so there are two
tokens here too: a guard that read one unknown word would let it pass.

The time is linear in the text's length, whatever the text: what could begin a long terminal and does not is taken whole.

Applications send the same text again and again with other constants in it.  A `Shape` is what such texts have in common;
it is found by one regular expression, at a tenth of what the terminals cost.
"""

from __future__ import annotations

import re
from functools import lru_cache
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from .long_texts import joined, sliced

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

_PN_BASE = (
    "A-Za-z\u00c0-\u00d6\u00d8-\u00f6\u00f8-\u02ff\u0370-\u037d\u037f-\u1fff\u200c-\u200d\u2070-\u218f"
    "\u2c00-\u2fef\u3001-\ud7ff\uf900-\ufdcf\ufdf0-\ufffd\U00010000-\U000effff"
)
_PN_CHARS_U = f"{_PN_BASE}_"
_PN_CHARS = f"{_PN_CHARS_U}\\-0-9\u00b7\u0300-\u036f\u203f-\u2040"
_VARNAME = f"[{_PN_CHARS_U}0-9][{_PN_CHARS_U}0-9\u00b7\u0300-\u036f\u203f-\u2040]*"
_PLX = r"%[0-9A-Fa-f]{2}|\\[_~.\-!$&'()*+,;=/?#@%]"
_PN_PREFIX = f"[{_PN_BASE}](?:[{_PN_CHARS}.]*[{_PN_CHARS}]|)"  # `|)` is `)?`, and faster
_PN_LOCAL = f"(?:[{_PN_CHARS_U}0-9:]|{_PLX})(?:(?:[{_PN_CHARS}.:]|{_PLX})*(?:[{_PN_CHARS}:]|{_PLX}))?"
_NUMBER = r"(?:[0-9]+\.[0-9]*|\.[0-9]+|[0-9]+)[eE][+-]?[0-9]+|[0-9]*\.[0-9]+|[0-9]+"

# What stands in a string, by the quotes around it: a run of plain characters, an escape, or a quote that does not end it.
_IN_STRING = {
    quotes: inner
    for quote in "\"'"
    for quotes, inner in (
        (quote * 3, rf"[^{quote}\\]{{1,4096}}+|\\.|{quote}(?!{quote * 2})"),
        (quote, rf"[^{quote}\\\r\n]{{1,4096}}+|\\."),
    )
}
# Possessive: else a place to go back to would be kept for each character of a long literal.
_STRINGS = {quotes: f"{quotes}(?:{inner})*+{quotes}" for quotes, inner in _IN_STRING.items()}
STRING = "|".join(_STRINGS.values())
# One call of a regular expression holds Python's lock until it is done: a long string is read in steps.
_STEPS = {quotes: re.compile(f"(?:{inner}){{0,64}}+", re.DOTALL) for quotes, inner in _IN_STRING.items()}
_SHORT_STRING = "|".join(f"{one}(?!{one * 2}){_STEPS[one].pattern}{one}" for one in "\"'")
IRI = r'<[^<>"{}|^`\\\x00-\x20]*+(?:\\[uU][^<>"{}|^`\\\x00-\x20]*+)*+>'

# A term that is no variable and no blank node, as in VALUES; the longest that there is, or none.
CONSTANT_TERM = (
    rf"(?>{IRI}|(?:{STRING})(?:@[A-Za-z]++(?:-{{1,2}}[A-Za-z0-9]++)*+|\^\^{IRI})?+|[+-]?+(?:{_NUMBER})"
    r"|(?ai:UNDEF|TRUE|FALSE)(?![A-Za-z0-9_:\-])"
    rf"|(?:{_PN_PREFIX})?:(?:{_PN_LOCAL})?)"
)

_TERMINALS = (
    ("space", r"[ \t\r\n]+|#[^\r\n]*"),  # comments, too
    ("string", _SHORT_STRING),
    ("quotes", "[\"']"),  # of any other string
    ("iri", IRI),
    ("variable", f"[?$]{_VARNAME}"),
    ("lang", r"@[A-Za-z]+(?:-[A-Za-z0-9]+)*(?:--[A-Za-z]+)?"),
    ("number", _NUMBER),
    ("symbol", r"<<\(|\)>>|<<|>>|\{\||\|\}|\^\^|&&|\|\||!=|<=|>=|[{}()\[\].;,*/|^!=<>+\-?@&~]"),
    # Last, because it takes longest to see that something is no name
    ("bnode", f"_:[{_PN_CHARS_U}0-9](?:[{_PN_CHARS}.]*[{_PN_CHARS}])?"),
    ("pname", f"(?:{_PN_PREFIX}|):(?:{_PN_LOCAL}|)"),
    ("word", f"{_PN_PREFIX}|_[A-Za-z0-9_]*"),  # all that could be a prefix: see `_PARTS`
    ("other", "."),
)
_WORDS = """
    A ABS ADD ADJUST ALL AS ASC ASK AVG BASE BIND BNODE BOUND BY CEIL CLEAR COALESCE CONCAT CONSTRUCT CONTAINS COPY
    COUNT CREATE DATA DATATYPE DAY DEFAULT DELETE DESC DESCRIBE DISTINCT DROP ENCODE_FOR_URI EXISTS FALSE FILTER FLOOR
    FROM GRAPH GROUP GROUP_CONCAT HASLANG HASLANGDIR HAVING HOURS IF IN INSERT INTO IRI ISBLANK ISIRI ISLITERAL
    ISNUMERIC ISTRIPLE ISURI LANG LANGDIR LANGMATCHES LATERAL LCASE LIMIT LOAD MAX MD5 MIN MINUS MINUTES MONTH MOVE
    NAMED NOT NOW OBJECT OFFSET OPTIONAL ORDER PREDICATE PREFIX RAND REDUCED REGEX REPLACE ROUND SAMETERM SAMPLE
    SECONDS SELECT SEPARATOR SERVICE SHA1 SHA256 SHA384 SHA512 SILENT STR STRAFTER STRBEFORE STRDT STRENDS STRLANG
    STRLANGDIR STRLEN STRSTARTS STRUUID SUBJECT SUBSTR SUM TIMEZONE TO TRIPLE TRUE TZ UCASE UNDEF UNION URI USING UUID
    VALUES VERSION WHERE WITH YEAR
"""
_KEYWORDS = frozenset(_WORDS.split())
# Parts of what could be a prefix and is none; keywords first, the longest before those that it begins with.
_PARTS = re.compile(
    f"(?P<word>(?=[A-Za-z_][A-Za-z0-9_])(?ai:{'|'.join(sorted(_KEYWORDS, key=len, reverse=True))})|[A-Za-z_][A-Za-z0-9_]*)"
    f"|(?P<number>{_NUMBER})|(?P<symbol>[.-])|(?P<other>.)"
)
# An empty group behind each terminal tells its kind.  With a group around it, Python would enter each alternative instead of
# passing over those that begin with another character.  The space behind a terminal is taken in the same call.
_SCANNER = re.compile(
    "(?:" + "|".join(f"(?:{pattern})(?P<{kind}>)" for kind, pattern in _TERMINALS) + r")[ \t\r\n]*+",
    re.DOTALL,
)
# The names among what is between the constants of a shape: a group `pname`, and what could be taken for one.
NAMES = re.compile(
    "|".join(
        f"(?P<{kind}>{pattern})"
        for kind, pattern in _TERMINALS
        if kind in {"variable", "bnode", "lang", "pname"}
    )
)
_VARNAME_ONLY = re.compile(_VARNAME)

# Longer texts are rarely sent again, and what is remembered of texts must have an end.
_SHAPED_CHARS = 4096
_DECLARATIONS = re.compile(
    r"(?:[ \t\r\n]+|#[^\r\n]*"
    rf"|(?ai:PREFIX)[ \t\r\n]+[^:<>{{}}()\"'#\\ \t\r\n]*:[ \t\r\n]*{IRI}|(?ai:BASE)[ \t\r\n]*{IRI})*+"
)
_EXPONENT = r"(?:[eE][+-]?[0-9]+)?"
# A set of characters in front lets Python skip what is between; what follows looks back at the one that was found.
# A number is taken out where nothing else can be meant: after a space, a comma or a bracket, and before the like.
_CONSTANT = re.compile(
    r"""(["'<#^+\-.0-9](?:"""
    + "|".join(f"(?<={one})(?:{_STRINGS[one * 3][1:]}|{_STRINGS[one][1:]})" for one in "\"'")
    + r"""|(?<=["']).*"""  # never ends: nobody scans the rest again
    rf"|(?<=<){IRI[1:]}"
    r"|(?<=\#)[^\r\n]*"
    rf"|(?<=\^)\^{IRI}"
    r"|(?:(?<=[ \t\r\n,(][0-9])[0-9]*(?:\.[0-9]+)?|(?<=[ \t\r\n,(]\.)[0-9]+|(?<=[ \t\r\n,(][+-])(?:[0-9]*\.)?[0-9]+)"
    rf"{_EXPONENT}(?=[ \t\r\n,;)}}\]]|\.[ \t\r\n}}])))",
    re.DOTALL,
)
_KINDS = {"'": '"', **dict.fromkeys("0123456789.", "0"), **{first: first for first in '"<#+-'}}
_FIRST = itemgetter(0)
_EXAMPLES = {'"': '""', "<": "<urn:x>", "0": "0", "+": "+0", "-": "-0", "#": " "}


class Token(NamedTuple):
    """One terminal: `text[start:end]` of the scanned text."""

    kind: str
    text: str
    start: int
    end: int

    def is_word(self, *words: str) -> bool:
        """Whether it is one of these keywords, which SPARQL reads in any case; `words` are in upper case."""
        return self.kind == "word" and self.text.upper() in words


def tokens(text: str, start: int = 0) -> Iterator[Token]:
    """The terminals of `text` in order, from `start` on, without white space and comments."""
    new = tuple.__new__  # `Token(...)` is a function in Python around it, which takes as long as the scan
    while True:
        for match in _SCANNER.finditer(text, start):
            kind: str = match.lastgroup  # type: ignore[assignment]  # each terminal has a group
            if kind == "space":
                continue
            start, end = match.start(), match.end(kind)
            if kind == "quotes":
                string = _string(text, start)
                yield string
                start = string.end
                break
            found = text[start:end]
            if kind != "word" or (found.upper() in _KEYWORDS and found.isascii()):
                yield new(Token, (kind, found, start, end))
            else:
                for part in _PARTS.finditer(text, start, end):
                    yield new(Token, (part.lastgroup, part.group(), *part.span()))
        else:
            return


def _string(text: str, start: int) -> Token:
    """The string that begins there; one that never ends takes all the rest, so that nobody scans it again."""
    for quotes, step in _STEPS.items():
        if text.startswith(quotes, start):
            end = start + len(quotes)
            while (more := step.match(text, end)) is not None and more.end() > end:
                end = more.end()
            if text.startswith(quotes, end):
                end += len(quotes)
                return Token("string", sliced(text, start, end), start, end)
    return Token("other", text[start:], start, len(text))


def is_variable_name(name: str) -> bool:
    """Whether `name` can follow the question mark of a variable (VARNAME)."""
    return _VARNAME_ONLY.fullmatch(name) is not None


def splice(text: str, changes: list[tuple[int, int, str]]) -> str:
    """`text` with each `(start, end, replacement)` carried out; they are in order and do not overlap."""
    parts: list[str] = []
    done = 0
    for start, end, replacement in changes:
        parts += (sliced(text, done, start), replacement)
        done = end
    parts.append(sliced(text, done, len(text)))
    return joined(parts)


class Shape(NamedTuple):
    """A text without its constants: strings, numbers, IRIs and comments; those of its declarations stay in.

    `kinds` has one item for each constant: the character `"`, `<`, `0`, `+` or `-` (numbers, by their sign) or `#`; or
    the datatype with `^^` before it, which is no constant.
    """

    declarations: str
    between: str
    kinds: tuple[str, ...]

    def examples(self) -> list[str]:
        """A constant for each of `kinds`, to read the shape as a text."""
        return [_EXAMPLES.get(kind, kind) for kind in self.kinds]

    def filled(self, constants: Iterable[str]) -> str:
        """The text with other constants, one for each of `kinds`."""
        between = iter(self.between.split("\0"))
        parts = [self.declarations, next(between)]
        for constant, part in zip(constants, between, strict=True):
            parts += (constant, part)
        return "".join(parts)


def shape(text: str) -> tuple[Shape, tuple[str, ...]] | None:
    """What a text has in common with those that differ from it in constants, and its constants.

    None where it is long, or where what is a constant can't be told without reading every terminal.  Constants are
    terminals of `tokens`, but for the sign of a number, and comments.
    """
    return _shape(text) if len(text) <= _SHAPED_CHARS else None


@lru_cache(maxsize=256)  # the guard and the planner ask for the same text
def _shape(text: str) -> tuple[Shape, tuple[str, ...]] | None:
    declared = _DECLARATIONS.match(text)
    assert declared is not None, "it matches nothing, too"
    parts = _CONSTANT.split(text[declared.end() :])
    constants = tuple(parts[1::2])
    between = "\0".join(parts[::2])
    # Where a terminal holds what could begin a constant, we may have lost our way: a name with an escape, or `<<`
    # before a name.
    if "\\" in between or "<\0" in between or between.count("\0") != len(constants):
        return None
    if constants and not parts[-1] and constants[-1][0] in "\"'":
        return None  # a string that never ends, and none that is SPARQL
    kinds = tuple(map(_KINDS.get, map(_FIRST, constants), constants))
    return Shape(declared.group(), between, kinds), constants
