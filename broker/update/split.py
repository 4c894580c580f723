"""Splitting an update into the shapes of its operations and their terms, which is what a prepared update runs on.

One regular expression cuts the IRIs, prefixed names and literals out of the text. The rest is divided at the semicolons
between operations, and the rows of a VALUES block are taken out of it. So the shape of an operation depends neither on
its terms, nor on the number of its rows, nor on the other operations of the request.

The expression knows no grammar. A term that it does not recognize stays in the shape, for the parser to read. A wrong
cut is detected when the shape is compiled (`prepared.py`), because the lexer and the parser then check it.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice
from typing import NamedTuple, Self

from pyoxigraph import Literal, NamedNode

from triplewire.broker.sparql.lexer import COMMENT_REGEX, STRING_REGEX_BY_QUOTES
from triplewire.broker.sparql.long_texts import CHUNK_CHARS, contains_any
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import (
    MAX_CACHEABLE_TEXT_CHARS,
    get_prologue_after_declarations,
    read_leading_declarations,
)
from triplewire.broker.values.namespaces import RDF

from .canonical import canonicalize_literal, parse_canonical_number
from .templates import parse_constant

Parameter = NamedNode | Literal | None  # None is UNDEF

# The literal that counts most towards the guard's limits: it has a sign and two terms.
COSTLIEST_LITERAL = '-""^^<urn:x>'

_MAX_PROLOGUE_CHARS = 8 * 1024
_MAX_TERMS = 500_000
_MAX_CACHED_TERMS = 4096
_MAX_CACHED_TERM_CHARS = 200

_SPACE = r"[ \t\r\n]*+"
_WORD_CHARACTER = r"""[^ \t\r\n(){}\[\],;"'<#]"""
_WORD_END = rf"(?=\.?+(?!{_WORD_CHARACTER}))"
# rdf:type stays in the shape, where it affects the order of the lookups.
_NAME = r"(?!rdf:type\b)(?:[A-Za-z][\w-]*+|):(?:\w(?:[\w.-]*[\w-]|)|)"
_BARE_TERM = rf"(?:{_NAME}|-?(?:[0-9]*\.|)[0-9]++(?:[eE][+-]?[0-9]++|)|true|false|UNDEF){_WORD_END}"
_STRING = "|".join(
    f"{STRING_REGEX_BY_QUOTES[quote * 3]}|(?!{quote * 3}){STRING_REGEX_BY_QUOTES[quote]}" for quote in "\"'"
)
_LANGUAGE = r"[A-Za-z]++(?>-[A-Za-z0-9]++)*+"
_IRI = r'<[^<>"{}|^`\\\x00-\x20]*+>'  # without escapes
# Every term contains one of the excluded characters, so whole words without them are skipped. That covers most text.
_PLAIN_WORDS = r"""[^"'<#:0-9fuU]*[ \t\r\n(){}\[\],;]"""
_OTHER_TEXT = rf"(?={_WORD_CHARACTER})(?!{_BARE_TERM}){_WORD_CHARACTER}++|{COMMENT_REGEX}|(?!{_IRI})<(?=[ \t\r\n=?])"
_TEXT_AND_TERM_PATTERN = re.compile(
    rf"((?:{_PLAIN_WORDS}|)(?:(?=<[a-z]|\Z)|(?>{_PLAIN_WORDS}|{_OTHER_TEXT}){{0,{MAX_CACHEABLE_TEXT_CHARS}}}+))"
    rf"({_IRI}|{_BARE_TERM}|(?:{_STRING})(?:@{_LANGUAGE}|\^\^(?:{_IRI}|{_NAME}{_WORD_END})|)"
    r"|.*)",  # the end, or what cannot be split, which takes the rest so that nothing is scanned twice
    re.ASCII | re.DOTALL,
)
_LITERAL_PATTERN = re.compile(rf"({_STRING})(?:@({_LANGUAGE})|\^\^(.+)|)", re.DOTALL)
_COMMENT_PATTERN = re.compile(COMMENT_REGEX)
_OPERATION_END_PATTERN = re.compile(rf"\}}{_SPACE}(?:;{_SPACE}|\Z)")
_VALUES_PATTERN = re.compile(
    rf"\{{{_SPACE}(?i:VALUES){_SPACE}(?P<header>\([^()\0]*+\)|[?$]\w++){_SPACE}\{{(?P<rows>[\0() \t\r\n]*+)\}}",
    re.ASCII,
)
_VARIABLE_PATTERN = re.compile(r"[?$]([^?$\s)]+)")
_BLANK_NODE_LABEL_PATTERN = re.compile(r"_:[\w-]*", re.ASCII)
_NUMBER_STARTS = "-.0123456789"
_WITHOUT_SPACE = str.maketrans("", "", " \t\r\n")
_DATATYPES_THAT_NEED_A_LANGUAGE = {NamedNode(f"{RDF}langString"), NamedNode(f"{RDF}dirLangString")}


@dataclass(slots=True)
class SplitOperation:
    """One operation of an update, without its terms, and those terms in the form in which Oxigraph stores them.

    Attributes:
        prologue: The declarations at the start of the request.
        shape: The text of the operation, with a NUL for each of `terms`.
        values_rows: The rows of its VALUES block, if it has one. The shape has one example row in their place.
    """

    prologue: str
    shape: str
    terms: Sequence[Parameter]
    values_rows: Sequence[Sequence[Parameter]] = ()


class _OperationLayout(NamedTuple):
    """The shape of an operation, and the range of the request's terms that belong to it and to its VALUES rows."""

    shape: str
    terms: slice
    row_starts: range  # counted from the operation's first term; the step is the width of a row


class SplitUpdateText(str):
    """The text of an update whose author already has its operations, so that the planner need not split it.

    Leaders and remote stores see an ordinary string. Any edit gives a plain `str`, so the operations cannot become
    outdated.
    """

    __slots__ = ("operations",)
    operations: Sequence[SplitOperation]

    def __new__(cls, text: str, operations: Sequence[SplitOperation] = ()) -> Self:
        """Attach `operations` to a text that has the same meaning."""
        self = super().__new__(cls, text)
        self.operations = operations
        return self


class TermCache(dict[str, Parameter]):
    """A mapping from the SPARQL text of a term to the term as Oxigraph stores it, which parses each new text.

    A lookup raises `ValueError` if the text is invalid or needs Oxigraph's parser.
    """

    def __init__(self, prologue: Prologue) -> None:
        self._prologue = prologue

    def __missing__(self, text: str) -> Parameter:
        if text[0] in _NUMBER_STARTS and (number := parse_canonical_number(text)) is not None:
            return number  # quickly parsed, and readings would evict the terms that recur
        term = self._parse(text)
        if len(text) <= _MAX_CACHED_TERM_CHARS:
            if len(self) >= _MAX_CACHED_TERMS:
                self.clear()
            self[text] = term
        return term

    def _parse(self, text: str) -> Parameter:
        if len(text) > CHUNK_CHARS:
            raise ValueError("the term is too long")
        first_character = text[0]
        if first_character == "<":
            return parse_constant(text)
        if first_character in "\"'":
            return canonicalize_literal(self._parse_quoted_literal(text))
        if first_character in _NUMBER_STARTS:
            return canonicalize_literal(parse_constant(text))
        if ":" not in text:
            return None if text == "UNDEF" else Literal(text == "true")
        iri = self._prologue.expand_prefixed_name(text)
        if iri is None or text[:4].upper() == "LOAD":  # the check of hosts may mistake this prefix for the keyword
            raise ValueError(text)
        return parse_constant(iri)

    def _parse_quoted_literal(self, text: str) -> NamedNode | Literal:
        match = _LITERAL_PATTERN.fullmatch(text)
        if match is None:
            raise ValueError("the string is not terminated")
        string, language, datatype_text = match.groups()
        if datatype_text is None:
            return parse_constant(string, language=language)
        datatype = self[datatype_text]
        if not isinstance(datatype, NamedNode) or datatype in _DATATYPES_THAT_NEED_A_LANGUAGE:
            raise ValueError(datatype_text)
        return parse_constant(string, datatype)


def split_update(text: str, defaults: Prologue) -> list[SplitOperation]:
    """Split an update into its operations. `defaults` has the base IRI and the prefixes that need no declaration.

    Raises:
        ValueError: The text is invalid, or only the parser can read it.
    """
    prologue, skeleton, term_texts = _cut_out_terms_cached(text) if len(text) <= CHUNK_CHARS else _cut_out_terms(text)
    layouts = _find_layouts_cached(skeleton) if len(skeleton) <= MAX_CACHEABLE_TEXT_CHARS else _find_layouts(skeleton)
    all_terms = [*map(_get_term_cache(prologue, defaults).__getitem__, term_texts)]
    operations = []
    for shape, term_slice, row_starts in layouts:
        terms = all_terms[term_slice]
        rows: Sequence[Sequence[Parameter]] = ()
        if row_starts:
            rows = [terms[start : start + row_starts.step] for start in row_starts]
            del terms[row_starts.start : row_starts.stop]
        operations.append(SplitOperation(prologue, shape, terms, rows))
    return operations


def find_skeleton(text: str) -> str | None:
    """Return an update of at most `CHUNK_CHARS` without its declarations and terms, or None if that is still long."""
    try:
        _, skeleton, _ = _cut_out_terms_cached(text)
    except ValueError:
        return None
    return skeleton if len(skeleton) <= MAX_CACHEABLE_TEXT_CHARS else None


def list_distinct_operations(text: str, *keywords: str) -> list[str]:
    """Return one update for each kind of operation that has any of the `keywords` outside of its terms.

    Operations are of one kind if they differ only in their terms. A wrong cut gives an invalid update.

    Raises:
        ValueError: The text is invalid, or only the parser can read it.
    """
    prologue, skeleton, term_texts = _cut_out_terms_cached(text) if len(text) <= CHUNK_CHARS else _cut_out_terms(text)
    *pieces, rest = _OPERATION_END_PATTERN.split(skeleton)
    starts: dict[str, int] = {}
    start = 0
    for piece in (*(f"{piece}}}" for piece in pieces), rest):
        starts.setdefault(piece, start)
        start += piece.count("\0")
    updates = []
    for piece, start in starts.items():
        if contains_any(piece, *keywords):
            fragments = piece.split("\0")
            terms = [*term_texts[start : start + len(fragments) - 1], ""]
            updates.append(prologue + "".join(map(str.__add__, fragments, terms)))
    return updates


def _cut_out_terms(text: str) -> tuple[str, str, Sequence[str]]:
    """Return the leading declarations, the rest of the text with a NUL for each term, and the texts of the terms."""
    prologue = read_leading_declarations(text)
    start = len(prologue)
    if start > _MAX_PROLOGUE_CHARS:
        raise ValueError("the declarations are too long")
    if len(text) <= CHUNK_CHARS:
        pairs = _TEXT_AND_TERM_PATTERN.findall(text, start)
    else:  # one call would hold the GIL for too long
        pairs = [match.groups() for match in islice(_TEXT_AND_TERM_PATTERN.finditer(text, start), _MAX_TERMS)]
    pairs.pop()  # the empty match at the end
    if not pairs or pairs[-1][1] or "\0" in text:
        raise ValueError("the update was not split to its end, or has a NUL")
    fragments, term_texts = zip(*pairs)  # noqa: B905 - these are pairs, and the keyword doubles the time
    return prologue, "\0".join(fragments), term_texts[:-1]


_cut_out_terms_cached = lru_cache(maxsize=16)(_cut_out_terms)  # `find_skeleton` comes first, for the same text


def _find_layouts(skeleton: str) -> list[_OperationLayout]:
    """Divide the text of a request, with a NUL for each term and without its prologue, into operations."""
    skeleton = _COMMENT_PATTERN.sub(" ", skeleton)
    # An escape in a prefixed name can hide a quote or a `#`. A `^` or `@` may belong to the literal before it.
    if "\\" in skeleton or "^" in skeleton or "@" in skeleton:
        raise ValueError("a term was not recognized as a whole")
    *pieces, rest = _OPERATION_END_PATTERN.split(skeleton)
    if rest or not pieces:
        raise ValueError("the update does not end with a block")
    if "_:" in skeleton:
        _check_labels_are_not_shared(pieces)
    layouts = []
    start = 0
    for piece in pieces:
        end = start + piece.count("\0")
        shape, row_starts = _cut_out_values_rows(piece + "}")
        if len(shape) > MAX_CACHEABLE_TEXT_CHARS:
            raise ValueError("the operation is too long")
        layouts.append(_OperationLayout(shape, slice(start, end), row_starts))
        start = end
    return layouts


_find_layouts_cached = lru_cache(maxsize=256)(_find_layouts)


@lru_cache(maxsize=16)
def _get_term_cache(declarations: str, defaults: Prologue) -> TermCache:
    return TermCache(get_prologue_after_declarations(declarations, defaults))


def _check_labels_are_not_shared(shapes: Sequence[str]) -> None:
    """Raise `ValueError` if two data blocks may have a blank node label in common (SPARQL 1.1 Query, 19.6)."""
    labels = [
        label for shape in shapes if "DATA" in shape.upper() for label in set(_BLANK_NODE_LABEL_PATTERN.findall(shape))
    ]
    if len(set(labels)) < len(labels):
        raise ValueError("operations share a blank node label")


def _cut_out_values_rows(shape: str) -> tuple[str, range]:
    """Replace the rows of an operation's VALUES block by an example. Also return the index of each row's first term."""
    values = _VALUES_PATTERN.search(shape)
    if values is None:
        return shape, range(0)
    names = _VARIABLE_PATTERN.findall(values["header"])
    width = len(names)
    row_shape = f"({width * chr(0)})" if values["header"][0] == "(" else "\0"
    rows_shape = values["rows"].translate(_WITHOUT_SPACE)
    count = len(rows_shape) // len(row_shape)
    if not width or not count or rows_shape != row_shape * count or len(set(names)) < width:
        raise ValueError("the VALUES block is empty or invalid")
    start = shape.count("\0", 0, values.start())
    example_row = row_shape.replace("\0", f"{COSTLIEST_LITERAL[1:]} ")  # a sign counts for nothing here
    return (
        f"{shape[: values.start('rows')]}{example_row}{shape[values.end('rows') :]}",
        range(start, start + width * count, width),
    )
