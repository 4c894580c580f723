"""The parser for queries and updates (SPARQL 1.1, SPARQL 1.2's triple terms and reifiers, and LATERAL).

It is a recursive descent parser in layers, each a subclass of the one before: terms (`term_parser`), triples and paths
(`triple_parser`), expressions (`expression_parser`), patterns and queries (`query_parser`), updates (`update_parser`).

Besides the tree, parsing yields the *normal spelling* of every token: absolute IRIs instead of prefixed names, `?` for
`$`, keywords in upper case, no comments, and one space between tokens. `SparqlTextRewriter` edits and joins these.
Oxigraph reads a few valid spellings wrongly and refuses others, so it is only given the normal one.

The parser checks the grammar. Oxigraph checks the rest, such as the scopes of variables and the insides of IRIs and
strings; `validation` explains its refusals.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import count
from typing import Generic, TypeVar

from triplewire.broker.errors import QueryTooComplex, SparqlSyntaxError

from .diagnosis import raise_if_text_is_file_name
from .language_tags import list_compared_tags, lowercase_tag
from .lexer import Token
from .prologue import Prologue
from .term_parser import UndeclaredPrefixPolicy
from .tree import Constant, Expression, GroupGraphPattern, ModifyUpdate, Select, SyntaxExtension, UpdateOperation
from .update_parser import UpdateParser

_MAX_CHARS_FOR_PARSE_RETRY = 1_000_000  # to parse a longer text twice would delay its error by seconds
_TreeRootT = TypeVar("_TreeRootT")
_TreeRootT_co = TypeVar("_TreeRootT_co", covariant=True)


@dataclass(frozen=True, slots=True)
class ParsedSparql(Generic[_TreeRootT_co]):
    """A parsed SPARQL text: its syntax tree, prefixes, variables, graph names and normalized tokens."""

    text: str
    syntax_tree: _TreeRootT_co
    prologue: Prologue  # as it is at the end of the text
    variable_tokens: list[Token]  # every occurrence, in order, except in the templates of updates
    graph_names: list[str | Constant]  # each variable and IRI that follows GRAPH, once
    syntax_extensions: set[SyntaxExtension]
    token_start_offsets: list[int]
    normalized_token_texts: list[str]

    def variable_names(self, start: int = 0, end: int | None = None) -> list[str]:
        """List the variables between two offsets, in order of first appearance."""
        end = len(self.text) if end is None else end
        return list(
            dict.fromkeys(token.text[1:] for token in self.variable_tokens if start <= token.start_offset < end)
        )


def unused_variable_names(stem: str, used_names: Iterable[str]) -> Iterator[str]:
    """Yield variable names that begin with `stem` and are not in `used_names`."""
    excluded = set(used_names)
    return (name for number in count() if (name := f"{stem}{number}") not in excluded)


def parse_query(
    text: str, defaults: Prologue | None = None, slots: Mapping[int, int] | None = None
) -> ParsedSparql[Select]:
    """Parse a query.

    Args:
        text: The query. Check its limits with `guard` first.
        defaults: The base IRI and the prefixes that need no declaration. None means that they are unknown: then
            prefixed names with an undeclared prefix are accepted and keep their spelling.
        slots: If the text is the example of a shape, its `SparqlTextShape.constant_indexes_by_offset`.

    Raises:
        SparqlSyntaxError: The text is not a query.
        QueryTooComplex: It is nested too deeply for the parser, or too long with its names written in full.
    """
    parsed = _parse(text, defaults, slots, UpdateParser.read_query)
    if "LANG(" in parsed.normalized_token_texts:
        for term in list_compared_tags(parsed.syntax_tree):
            if (tag := lowercase_tag(term.constant.text)) != term.constant.text:
                term.constant = replace(term.constant, text=tag)
                parsed.normalized_token_texts[bisect_left(parsed.token_start_offsets, term.constant.start_offset)] = tag
    return parsed


def parse_update(
    text: str, defaults: Prologue | None = None, slots: Mapping[int, int] | None = None
) -> ParsedSparql[list[UpdateOperation]]:
    """Parse an update request. The arguments and errors are those of `parse_query`."""
    return _parse(text, defaults, slots, UpdateParser.read_update)


def parse_group_pattern(text: str) -> ParsedSparql[GroupGraphPattern]:
    """Parse a group graph pattern whose IRIs are already written in full, such as an update's WHERE clause."""
    return _parse(text, None, None, UpdateParser.read_group_pattern)


def parse_query_or_where_clauses(
    text: str, defaults: Prologue | None = None, slots: Mapping[int, int] | None = None, *, update: bool
) -> list[Select | GroupGraphPattern]:
    """Parse a text, and return the query or the WHERE clauses of the update. See `parse_query` for the rest."""
    if not update:
        return [parse_query(text, defaults, slots).syntax_tree]
    operations = parse_update(text, defaults, slots).syntax_tree
    return [operation.where for operation in operations if isinstance(operation, ModifyUpdate)]


def _parse(
    text: str,
    defaults: Prologue | None,
    slots: Mapping[int, int] | None,
    rule: Callable[[UpdateParser], _TreeRootT],
) -> ParsedSparql[_TreeRootT]:
    def try_parse(undeclared: UndeclaredPrefixPolicy) -> ParsedSparql[_TreeRootT]:
        parser = UpdateParser(text, defaults or Prologue(), slots or {}, undeclared)
        try:
            root = rule(parser)
        except RecursionError:
            raise QueryTooComplex("the text is nested too deeply to be parsed (limits.nesting)") from None
        graph_names = list(parser.graph_names.values())
        return ParsedSparql(
            text=text,
            syntax_tree=root,
            prologue=parser.prologue,
            variable_tokens=parser.variable_tokens,
            graph_names=graph_names,
            syntax_extensions=parser.syntax_extensions,
            token_start_offsets=parser.token_start_offsets,
            normalized_token_texts=parser.normalized_token_texts,
        )

    raise_if_text_is_file_name(text)
    try:
        return try_parse(UndeclaredPrefixPolicy.KEEP_UNEXPANDED if defaults is None else UndeclaredPrefixPolicy.REFUSE)
    except SparqlSyntaxError as error:
        if len(text) > _MAX_CHARS_FOR_PARSE_RETRY:
            raise
        # Oxigraph reads `a:Room` as `a :Room`, and applications rely on it.
        try:
            return try_parse(UndeclaredPrefixPolicy.SPLIT_OFF_KEYWORD)
        except SparqlSyntaxError:
            raise error from None


class SparqlTextRewriter:
    """An editor of a parsed SPARQL text in normalized form, with full IRIs and without comments.

    All offsets refer to the original text.

    An edit that covers earlier edits replaces them. To keep them, build its text with `text_between`, and edit from the
    inside out.
    """

    def __init__(self, parsed: ParsedSparql[object]) -> None:
        self._token_start_offsets = parsed.token_start_offsets
        self._texts = [""] * (2 * len(parsed.normalized_token_texts))  # the gap before each token, and the token
        self._texts[1::2] = parsed.normalized_token_texts
        self._base_declaration = parsed.prologue.base_declaration

    def text_between(self, start: int, end: int) -> str:
        """Return the current text of the tokens between two offsets."""
        return " ".join(filter(None, self._texts[self._find_gap(start) + 1 : self._find_gap(end)]))

    def text_of(self, node: Expression | GroupGraphPattern) -> str:
        """Return the current text of an expression or a group."""
        return self.text_between(node.start_offset, node.end_offset)

    def replace_expression(self, expression: Expression, text: str) -> None:
        """Replace an expression with `text` in brackets, which FILTER and ORDER BY may need."""
        self.replace(expression.start_offset, expression.end_offset, f"( {text} )")

    def replace(self, start: int, end: int, text: str) -> None:
        """Replace the tokens that begin between `start` and `end` with `text`. There must be at least one."""
        first = self._find_gap(start) + 1
        last = self._find_gap(end)
        self._texts[first:last] = [text, *[""] * (last - first - 1)]

    def insert_before(self, offset: int, text: str) -> None:
        """Insert text before the token that begins at `offset`."""
        self.replace(offset, offset + 1, f"{text} {self.text_between(offset, offset + 1)}")

    def insert_after(self, offset: int, text: str) -> None:
        """Insert text after the token that begins at `offset`."""
        self.replace(offset, offset + 1, f"{self.text_between(offset, offset + 1)} {text}")

    def enclose_content(self, group: GroupGraphPattern, opening: str, closing: str) -> None:
        """Insert texts after a group's opening brace and before its closing brace, around all earlier insertions."""
        start, end = group.start_offset, group.end_offset
        self.replace(start, start + 1, f"{{ {opening}{self.text_between(start, start + 1)[1:]}")
        self.replace(end - 1, end, f"{self.text_between(end - 1, end)[:-1]}{closing} }}")

    def text(self) -> str:
        """Return the whole edited SPARQL text, with all IRIs written in full."""
        return " ".join(filter(None, [self._base_declaration, *self._texts]))

    def _find_gap(self, offset: int) -> int:
        return 2 * bisect_left(self._token_start_offsets, offset)
