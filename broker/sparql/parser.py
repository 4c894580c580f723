"""The parser for queries and updates (SPARQL 1.1, SPARQL 1.2's triple terms and reifiers, and LATERAL).

It is a recursive descent parser in layers, each a subclass of the one before: terms (`term_parser`), triples and paths
(`triple_parser`), expressions (`expression_parser`), patterns and queries (`query_parser`), updates (`update_parser`).

Besides the tree, parsing yields the *normal spelling* of every token: absolute IRIs instead of prefixed names, `?` for `$`,
keywords in upper case, no comments, and one space between tokens. `Rewriter` edits and joins these. Oxigraph reads a few
valid spellings wrongly and refuses others, so it is only given the normal one.

The parser checks the grammar. Oxigraph checks the rest, such as the scopes of variables and the insides of IRIs and strings;
`validation` explains its refusals.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from itertools import count
from typing import Generic, TypeVar

from triplewire.broker.errors import QueryTooComplex, SparqlSyntaxError

from .diagnosis import refuse_file_name
from .lexer import Token
from .prologue import Prologue
from .term_parser import UndeclaredPrefix
from .tree import Constant, Feature, Group, ModifyUpdate, Select, UpdateOperation
from .update_parser import UpdateParser

_MAX_RETRIED_CHARS = 1_000_000  # to parse a longer text twice would delay its error by seconds
_Root = TypeVar("_Root")
_Root_co = TypeVar("_Root_co", covariant=True)


@dataclass(frozen=True, slots=True)
class Parsed(Generic[_Root_co]):
    """A parsed text: its tree, and facts that the parser collected on the way."""

    text: str
    root: _Root_co
    prologue: Prologue  # as it is at the end of the text
    variables: list[Token]  # every occurrence, in order, except in the templates of updates
    graph_names: list[str | Constant]  # each variable and IRI that follows GRAPH, once
    features: set[Feature]
    token_starts: list[int]
    token_spellings: list[str]

    def variable_names(self, start: int = 0, end: int | None = None) -> list[str]:
        """List the variables between two offsets, in order of first appearance."""
        end = len(self.text) if end is None else end
        return list(dict.fromkeys(token.text[1:] for token in self.variables if start <= token.start < end))


def unused_names(stem: str, used_names: Iterable[str]) -> Iterator[str]:
    """Yield variable names that begin with `stem` and are not in `used_names`."""
    excluded = set(used_names)
    return (name for number in count() if (name := f"{stem}{number}") not in excluded)


def parse_query(
    text: str, defaults: Prologue | None = None, slots: Mapping[int, int] | None = None
) -> Parsed[Select]:
    """Parse a query.

    Args:
        text: The query. Check its limits with `guard` first.
        defaults: The base IRI and the prefixes that need no declaration. None means that they are unknown: then prefixed
            names with an undeclared prefix are accepted and keep their spelling.
        slots: If the text is the example of a shape, its `Shape.slots`.

    Raises:
        SparqlSyntaxError: The text is not a query.
        QueryTooComplex: It is nested too deeply for the parser, or too long with its names written in full.
    """
    return _parse(text, defaults, slots, UpdateParser.read_query)


def parse_update(
    text: str, defaults: Prologue | None = None, slots: Mapping[int, int] | None = None
) -> Parsed[list[UpdateOperation]]:
    """Parse an update request. The arguments and errors are those of `parse_query`."""
    return _parse(text, defaults, slots, UpdateParser.read_update)


def parse_pattern(text: str) -> Parsed[Group]:
    """Parse a group graph pattern in normal spelling, such as the WHERE clause of an update."""
    return _parse(text, None, None, UpdateParser.read_group)


def parse_roots(text: str, defaults: Prologue | None = None, *, update: bool) -> list[Select | Group]:
    """Parse a text, and return the query or the WHERE clauses of the update. The errors are those of `parse_query`."""
    if not update:
        return [parse_query(text, defaults).root]
    return [
        operation.where
        for operation in parse_update(text, defaults).root
        if isinstance(operation, ModifyUpdate)
    ]


def _parse(
    text: str,
    defaults: Prologue | None,
    slots: Mapping[int, int] | None,
    rule: Callable[[UpdateParser], _Root],
) -> Parsed[_Root]:
    def try_parse(undeclared: UndeclaredPrefix) -> Parsed[_Root]:
        parser = UpdateParser(text, defaults or Prologue(), slots or {}, undeclared)
        try:
            root = rule(parser)
        except RecursionError:
            raise QueryTooComplex("the text is nested too deeply to be parsed (limits.nesting)") from None
        graph_names = list(parser.graph_names.values())
        return Parsed(
            text,
            root,
            parser.prologue,
            parser.variables,
            graph_names,
            parser.features,
            parser.token_starts,
            parser.token_spellings,
        )

    refuse_file_name(text)
    try:
        return try_parse(UndeclaredPrefix.KEEP if defaults is None else UndeclaredPrefix.REFUSE)
    except SparqlSyntaxError as error:
        if len(text) > _MAX_RETRIED_CHARS:
            raise
        # Oxigraph reads `a:Room` as `a :Room`, and applications rely on it.
        try:
            return try_parse(UndeclaredPrefix.SPLIT)
        except SparqlSyntaxError:
            raise error from None


class Rewriter:
    """The normal spelling of a parsed text, with edits. All offsets refer to the original text.

    An edit that covers earlier edits replaces them. To keep them, build its text with `spelling`, and edit from the inside out.
    """

    def __init__(self, parsed: Parsed[object]) -> None:
        self._starts = parsed.token_starts
        self._pieces = list(parsed.token_spellings)
        self._base_declaration = parsed.prologue.base_declaration

    def spelling(self, start: int, end: int) -> str:
        """Return the current text of the tokens between two offsets."""
        return " ".join(filter(None, self._pieces[self._token_index(start) : self._token_index(end)]))

    def replace(self, start: int, end: int, text: str) -> None:
        """Replace the tokens that begin between two offsets. There must be at least one."""
        first, last = self._token_index(start), self._token_index(end)
        self._pieces[first:last] = [text, *[""] * (last - first - 1)]

    def insert_before(self, offset: int, text: str) -> None:
        """Insert text before the token that begins at `offset`."""
        self.replace(offset, offset + 1, f"{text} {self.spelling(offset, offset + 1)}")

    def insert_after(self, offset: int, text: str) -> None:
        """Insert text after the token that begins at `offset`."""
        self.replace(offset, offset + 1, f"{self.spelling(offset, offset + 1)} {text}")

    def text(self) -> str:
        """Return the whole edited text. It needs no prefixes."""
        return " ".join(filter(None, [self._base_declaration, *self._pieces]))

    def _token_index(self, offset: int) -> int:
        return bisect_left(self._starts, offset)
