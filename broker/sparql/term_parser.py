"""The lowest layer of the parser: the token stream, and single terms. See `parser` for the whole."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from enum import Enum, auto
from typing import NoReturn

from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.namespaces import XSD

from . import diagnosis, placeholders
from .lexer import KEYWORDS, Token, tokens
from .prologue import Prologue, is_iri_reference, read_declarations
from .tree import Constant, Feature, TermKind

IRI_STARTS = frozenset({"iri", "pname"})
LITERAL_STARTS = frozenset({"string", "number", "TRUE", "FALSE", "+", "-"})
_NUMBER_START = re.compile(r"\.?[0-9]")
_MAX_JOINED_KEYWORD_CHARS = 32
# Prefixed names are written in full. A long namespace that is used often must not fill the memory.
_MAX_GROWTH, _FREE_GROWTH_CHARS = 64, 1_000_000


class UndeclaredPrefix(Enum):
    """What the parser does with a prefixed name whose prefix is not declared."""

    REFUSE = auto()
    KEEP = auto()  # another component, such as a remote endpoint, knows the prefix
    # Read `a:Room` as `a :Room` and `GRAPHex:g` as `GRAPH ex:g`, if that helps; otherwise refuse.
    SPLIT = auto()


class TermParser:
    """The lowest parser layer, which reads tokens with one token of lookahead and records the normal spelling of each."""

    def __init__(
        self, text: str, defaults: Prologue, slots: Mapping[int, int], undeclared: UndeclaredPrefix
    ) -> None:
        """Start at the first token after the declarations. `slots` are those of `Shape.slots`."""
        self.text = text
        self.prologue = defaults.copy()
        self.token_starts: list[int] = []  # the offset of each token that was taken
        self.token_spellings: list[
            str
        ] = []  # its normal spelling; empty if it was merged into an earlier piece
        self.variables: list[Token] = []  # every occurrence, outside the quad blocks of updates
        self.graph_names: dict[str, str | Constant] = {}  # what follows the keyword GRAPH
        self.features: set[Feature] = set()
        self.previous = self.token = Token("end", "", 0, 0)
        self.lookahead = "end"  # of `token`: a keyword in upper case, a symbol, or else the token's kind
        self._slots = slots
        self._undeclared_prefix_policy = undeclared
        self._remaining_growth_chars = _MAX_GROWTH * len(text) + _FREE_GROWTH_CHARS
        self._stream: Iterator[Token] = iter(())
        self._pushed_back: list[Token] = []  # the next one last
        self.read_prologue()

    # --- the token stream -------------------------------------------------------------------------------------------

    def read_prologue(self) -> None:
        """Read any declarations at the current token."""
        if self._undeclared_prefix_policy is not UndeclaredPrefix.KEEP:
            self._check_declared_iris()
        self.seek(self.prologue.read(self.text, self.token.start))
        if self.lookahead in {"PREFIX", "BASE", "VERSION"}:
            form = {"PREFIX": "PREFIX name: <IRI>", "BASE": "BASE <IRI>", "VERSION": 'VERSION "1.2"'}[
                self.lookahead
            ]
            self.raise_syntax_error(self.token.start, f"this declaration is malformed; write {form}")

    def _check_declared_iris(self) -> None:
        # Oxigraph does not see these. After an invalid BASE, relative IRIs would silently get the default base.
        for declaration in read_declarations(self.text, self.token.start):
            if declaration.iri is not None and not is_iri_reference(declaration.iri):
                self.raise_syntax_error(declaration.end - len(declaration.iri), "this IRI is not valid")

    def seek(self, offset: int) -> None:
        """Continue with the token at `offset`, which must lie outside any expression."""
        self._stream, self._pushed_back = tokens(self.text, offset), []
        self._advance()

    def _advance(self) -> None:
        token = self._pushed_back.pop() if self._pushed_back else next(self._stream, None)
        token = token or Token("end", "", len(self.text), len(self.text))
        kind = token.kind
        if kind == "symbol":
            self.lookahead = token.text
        elif kind == "word":
            self.lookahead = "a" if token.text == "a" else token.text.upper()
        elif (
            kind == "pname"
            and self._undeclared_prefix_policy is UndeclaredPrefix.SPLIT
            and self._split_name(token)
        ):
            self._advance()
            return
        else:
            self.lookahead = kind
        self.token = token

    def _split_name(self, token: Token) -> bool:
        """Put a name back on the stream as keywords and a shorter name, if only that has a declared prefix."""
        prefix = token.text.partition(":")[0]
        if prefix in self.prologue.prefixes:
            return False
        for length in range(1, min(len(prefix), _MAX_JOINED_KEYWORD_CHARS) + 1):
            words = list(tokens(prefix[:length]))
            if prefix[length:] in self.prologue.prefixes and all(
                word.text.upper() in KEYWORDS for word in words
            ):
                moved = [
                    word._replace(start=token.start + word.start, end=token.start + word.end)
                    for word in words
                ]
                name = Token("pname", token.text[length:], token.start + length, token.end)
                self._pushed_back += [name, *reversed(moved)]
                return True
        return False

    def consume(self) -> Token:
        """Consume the current token, and return it."""
        token = self.previous = self.token
        self.token_starts.append(token.start)
        if self._slots and token.start in self._slots:
            self.token_spellings.append(placeholders.for_constant(token.kind, self._slots[token.start]))
        elif self._slots and token.kind == "number" and token.start - 1 in self._slots:
            self.token_spellings.append("")  # the placeholder of the minus sign stands for the whole number
        else:
            self.token_spellings.append(self.lookahead if token.kind == "word" else token.text)
        self._advance()
        return token

    def accept(self, key: str) -> bool:
        """Consume the current token if it is this keyword or symbol."""
        if self.lookahead != key:
            return False
        self.consume()
        return True

    def expect(self, key: str, expected: str = "") -> Token:
        """Consume this keyword or symbol, or fail. `expected` describes all that could come here."""
        if self.lookahead != key:
            self.raise_expected(expected or key)
        return self.consume()

    def merge_spellings(self, count: int) -> str:
        """Join the spellings of the last `count` tokens without spaces, and return the result."""
        merged = "".join(self.token_spellings[-count:])
        self.token_spellings[-count:] = [merged, *[""] * (count - 1)]
        return merged

    def spelling_since(self, index: int) -> str:
        """Return the normal spelling of the consumed tokens from `index` on."""
        return " ".join(filter(None, self.token_spellings[index:]))

    def raise_expected(self, expected: str) -> NoReturn:
        """Raise SparqlSyntaxError for the current token."""
        raise diagnosis.unexpected_token(self.text, self.token, expected)

    def raise_syntax_error(self, offset: int, reason: str) -> NoReturn:
        """Raise SparqlSyntaxError for a mistake that the parser has identified."""
        raise diagnosis.syntax_error(self.text, offset, reason)

    # --- terms ------------------------------------------------------------------------------------------------------

    def read_variable(self) -> str:
        """Read a variable, and return its name."""
        token = self.expect("variable", "a variable")
        self.variables.append(token)
        name = token.text[1:]
        self.token_spellings[-1] = f"?{name}"
        return name

    def read_iri(self) -> Constant:
        """Read an IRI or a prefixed name."""
        if self.lookahead not in IRI_STARTS:
            self.raise_expected("an IRI")
        token = self.consume()
        slot = self._slots.get(token.start)
        if slot is None:
            iri = (
                self.prologue.resolve(token.text) if token.kind == "iri" else self.prologue.expand(token.text)
            )
            if iri is None and self._undeclared_prefix_policy is not UndeclaredPrefix.KEEP:
                raise diagnosis.undeclared_prefix(self.text, token)
            self.token_spellings[-1] = iri or token.text
            self._remaining_growth_chars -= len(self.token_spellings[-1])
            if self._remaining_growth_chars < 0:
                raise QueryTooComplex("the text is too long when its prefixed names are written in full")
        return Constant(TermKind.IRI, self.token_spellings[-1], token.start, token.end, slot)

    def read_graph_name(self) -> str | Constant:
        """Read the variable or the IRI after GRAPH."""
        if self.lookahead != "variable" and self.lookahead not in IRI_STARTS:
            self.raise_expected("a variable or an IRI")
        name = self.read_variable() if self.lookahead == "variable" else self.read_iri()
        self.graph_names[name if isinstance(name, str) else name.text] = name
        return name

    def at_signed_number(self) -> bool:
        """Check whether the current token is a sign that belongs to the number after it."""
        return self.lookahead in {"+", "-"} and _NUMBER_START.match(self.text, self.token.end) is not None

    def read_literal(self) -> Constant:
        """Read a string, a number or a boolean."""
        start, slot = self.token.start, self._slots.get(self.token.start)
        if self.lookahead == "string":
            self.consume()
            suffix = self._read_string_suffix()
            return Constant(
                TermKind.STRING,
                self.merge_spellings(len(suffix) + 1),
                start,
                self.previous.end,
                slot,
                "".join(suffix),
            )
        if self.lookahead in {"TRUE", "FALSE"}:
            self.consume()
            self.token_spellings[-1] = self.token_spellings[-1].lower()  # Oxigraph refuses upper case
            return Constant(TermKind.BOOLEAN, self.token_spellings[-1], start, self.previous.end)
        if self.at_signed_number():
            self.consume()
            self.consume()
            text = self.merge_spellings(2)
            if text.startswith("+"):  # Oxigraph reads `:p +5` as the path `:p+` and 5
                datatype = "double" if "e" in text.lower() else "decimal" if "." in text else "integer"
                text = self.token_spellings[-2] = f'"{text}"^^<{XSD}{datatype}>'
        else:
            self.expect("number", "a variable, an IRI or a literal")
            text = self.token_spellings[-1]
        return Constant(TermKind.NUMBER, text, start, self.previous.end, slot)

    def _read_string_suffix(self) -> list[str]:
        """Read a language tag or a datatype, and return its pieces."""
        if self.lookahead == "lang":
            return [self.consume().text]
        return ["^^", self.read_iri().text] if self.accept("^^") else []
