"""The lowest layer of the parser: the token stream, and single terms. See `parser` for the whole."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from enum import Enum, auto
from typing import NoReturn

from triplewire.broker.errors import QueryTooComplex

from . import diagnosis, placeholders
from .lexer import KEYWORDS, Token, tokens
from .prologue import Prologue, is_iri_reference, read_declarations
from .tree import XSD, Constant, Feature, TermKind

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
    SPLIT = (
        auto()
    )  # read `a:Room` as `a :Room` and `GRAPHex:g` as `GRAPH ex:g`, if that helps; otherwise refuse


class TermParser:
    """The lowest parser layer, which reads tokens with one token of lookahead and records the normal spelling of each."""

    def __init__(
        self, text: str, defaults: Prologue, slots: Mapping[int, int], undeclared: UndeclaredPrefix
    ) -> None:
        """Start at the first token after the declarations. `slots` are those of `Shape.slots`."""
        self.text = text
        self.prologue = defaults.copy()
        self.starts: list[int] = []  # the offset of each token that was taken
        self.pieces: list[str] = []  # its normal spelling; empty if it was merged into an earlier piece
        self.variables: list[Token] = []  # every occurrence, outside the quad blocks of updates
        self.graph_names: dict[str, str | Constant] = {}  # what follows the keyword GRAPH
        self.features: set[Feature] = set()
        self.previous = self.token = Token("end", "", 0, 0)
        self.key = "end"  # of `token`: a keyword in upper case, a symbol, or else the token's kind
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
        if self.key in {"PREFIX", "BASE", "VERSION"}:
            form = {"PREFIX": "PREFIX name: <IRI>", "BASE": "BASE <IRI>", "VERSION": 'VERSION "1.2"'}[
                self.key
            ]
            self.refuse(self.token.start, f"this declaration is malformed; write {form}")

    def _check_declared_iris(self) -> None:
        # Oxigraph does not see these. After an invalid BASE, relative IRIs would silently get the default base.
        for declaration in read_declarations(self.text, self.token.start):
            if declaration.iri is not None and not is_iri_reference(declaration.iri):
                self.refuse(declaration.end - len(declaration.iri), "this IRI is not valid")

    def seek(self, offset: int) -> None:
        """Continue with the token at `offset`, which must lie outside any expression."""
        self._stream, self._pushed_back = tokens(self.text, offset), []
        self._advance()

    def _advance(self) -> None:
        token = self._pushed_back.pop() if self._pushed_back else next(self._stream, None)
        token = token or Token("end", "", len(self.text), len(self.text))
        kind = token.kind
        if kind == "symbol":
            self.key = token.text
        elif kind == "word":
            self.key = "a" if token.text == "a" else token.text.upper()
        elif (
            kind == "pname"
            and self._undeclared_prefix_policy is UndeclaredPrefix.SPLIT
            and self._split_name(token)
        ):
            self._advance()
            return
        else:
            self.key = kind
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

    def take(self) -> Token:
        """Consume the current token, and return it."""
        token = self.previous = self.token
        self.starts.append(token.start)
        if self._slots and token.start in self._slots:
            self.pieces.append(placeholders.for_constant(token.kind, self._slots[token.start]))
        elif self._slots and token.kind == "number" and token.start - 1 in self._slots:
            self.pieces.append("")  # the placeholder of the minus sign stands for the whole number
        else:
            self.pieces.append(self.key if token.kind == "word" else token.text)
        self._advance()
        return token

    def accept(self, key: str) -> bool:
        """Consume the current token if it is this keyword or symbol."""
        if self.key != key:
            return False
        self.take()
        return True

    def expect(self, key: str, expected: str = "") -> Token:
        """Consume this keyword or symbol, or fail. `expected` describes all that could come here."""
        if self.key != key:
            self.fail(expected or key)
        return self.take()

    def merge_pieces(self, count: int) -> str:
        """Join the spellings of the last `count` tokens without spaces, and return the result."""
        merged = "".join(self.pieces[-count:])
        self.pieces[-count:] = [merged, *[""] * (count - 1)]
        return merged

    def spelling_since(self, index: int) -> str:
        """Return the normal spelling of the consumed tokens from `index` on."""
        return " ".join(filter(None, self.pieces[index:]))

    def fail(self, expected: str) -> NoReturn:
        """Raise SparqlSyntaxError for the current token."""
        raise diagnosis.unexpected_token(self.text, self.token, expected)

    def refuse(self, offset: int, reason: str) -> NoReturn:
        """Raise SparqlSyntaxError for a mistake that the parser has identified."""
        raise diagnosis.syntax_error(self.text, offset, reason)

    # --- terms ------------------------------------------------------------------------------------------------------

    def variable(self) -> str:
        """Read a variable, and return its name."""
        token = self.expect("variable", "a variable")
        self.variables.append(token)
        name = token.text[1:]
        self.pieces[-1] = f"?{name}"
        return name

    def iri(self) -> Constant:
        """Read an IRI or a prefixed name."""
        if self.key not in IRI_STARTS:
            self.fail("an IRI")
        token = self.take()
        slot = self._slots.get(token.start)
        if slot is None:
            iri = (
                self.prologue.resolve(token.text) if token.kind == "iri" else self.prologue.expand(token.text)
            )
            if iri is None and self._undeclared_prefix_policy is not UndeclaredPrefix.KEEP:
                raise diagnosis.undeclared_prefix(self.text, token)
            self.pieces[-1] = iri or token.text
            self._remaining_growth_chars -= len(self.pieces[-1])
            if self._remaining_growth_chars < 0:
                raise QueryTooComplex("the text is too long when its prefixed names are written in full")
        return Constant(TermKind.IRI, self.pieces[-1], token.start, token.end, slot)

    def graph_name(self) -> str | Constant:
        """Read the variable or the IRI after GRAPH."""
        if self.key != "variable" and self.key not in IRI_STARTS:
            self.fail("a variable or an IRI")
        name = self.variable() if self.key == "variable" else self.iri()
        self.graph_names[name if isinstance(name, str) else name.text] = name
        return name

    def at_signed_number(self) -> bool:
        """Check whether the current token is a sign that belongs to the number after it."""
        return self.key in {"+", "-"} and _NUMBER_START.match(self.text, self.token.end) is not None

    def literal(self) -> Constant:
        """Read a string, a number or a boolean."""
        start, slot = self.token.start, self._slots.get(self.token.start)
        if self.key == "string":
            self.take()
            suffix = self._read_string_suffix()
            return Constant(
                TermKind.STRING,
                self.merge_pieces(len(suffix) + 1),
                start,
                self.previous.end,
                slot,
                "".join(suffix),
            )
        if self.key in {"TRUE", "FALSE"}:
            self.take()
            self.pieces[-1] = self.pieces[-1].lower()  # Oxigraph refuses upper case
            return Constant(TermKind.BOOLEAN, self.pieces[-1], start, self.previous.end)
        if self.at_signed_number():
            self.take()
            self.take()
            text = self.merge_pieces(2)
            if text.startswith("+"):  # Oxigraph reads `:p +5` as the path `:p+` and 5
                datatype = "double" if "e" in text.lower() else "decimal" if "." in text else "integer"
                text = self.pieces[-2] = f'"{text}"^^<{XSD}{datatype}>'
        else:
            self.expect("number", "a variable, an IRI or a literal")
            text = self.pieces[-1]
        return Constant(TermKind.NUMBER, text, start, self.previous.end, slot)

    def _read_string_suffix(self) -> list[str]:
        """Read a language tag or a datatype, and return its pieces."""
        if self.key == "lang":
            return [self.take().text]
        return ["^^", self.iri().text] if self.accept("^^") else []
