"""The lowest layer of the parser: the token stream, and single terms. See `parser` for the whole."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from enum import Enum, auto
from typing import NoReturn

from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.values.namespaces import XSD

from . import diagnosis, placeholders
from .lexer import KEYWORDS, Token, tokens
from .prologue import Prologue, is_iri_reference, read_declarations
from .tree import Constant, SyntaxExtension, TermKind

IRI_START_TOKENS = frozenset({"iri", "pname"})
LITERAL_START_TOKENS = frozenset({"string", "number", "TRUE", "FALSE", "+", "-"})
_NUMBER_START_PATTERN = re.compile(r"\.?[0-9]")
_MAX_KEYWORD_CHARS_BEFORE_PREFIX = 32
# Prefixed names are written in full. A long namespace that is used often must not fill the memory.
_MAX_PREFIX_EXPANSION_FACTOR, _BASE_PREFIX_EXPANSION_CHARS = 64, 1_000_000


class UndeclaredPrefixPolicy(Enum):
    """What the parser does with a prefixed name whose prefix is not declared."""

    REFUSE = auto()
    KEEP_UNEXPANDED = auto()  # another component, such as a remote endpoint, knows the prefix
    # Read `a:Room` as `a :Room` and `GRAPHex:g` as `GRAPH ex:g`, if that helps; otherwise refuse.
    SPLIT_OFF_KEYWORD = auto()


class TermParser:
    """The lowest parser layer, which reads tokens and RDF terms, and records a normalized text for each token.

    It has one token of lookahead.
    """

    def __init__(
        self,
        text: str,
        defaults: Prologue,
        slots_by_offset: Mapping[int, int],
        undeclared_prefix_policy: UndeclaredPrefixPolicy,
    ) -> None:
        """Start parsing `text` at the first token after its declarations.

        `slots_by_offset` maps the offset of each constant that should become a placeholder to the constant's index.
        """
        self.text = text
        self.prologue = defaults.copy()
        self.token_start_offsets: list[int] = []  # the offset of each token that was taken
        self.normalized_token_texts: list[str] = []  # its normal spelling; empty if it was merged into an earlier piece
        self.variable_tokens: list[Token] = []  # every occurrence, outside the quad blocks of updates
        self.graph_names: dict[str, str | Constant] = {}  # what follows the keyword GRAPH
        self.syntax_extensions: set[SyntaxExtension] = set()
        self.previous_token = self.token = Token("end", "", 0, 0)
        self.lookahead = "end"  # of `token`: a keyword in upper case, a symbol, or else the token's kind
        self._slots_by_offset = slots_by_offset
        self._undeclared_prefix_policy = undeclared_prefix_policy
        self._remaining_prefix_expansion_chars = _MAX_PREFIX_EXPANSION_FACTOR * len(text) + _BASE_PREFIX_EXPANSION_CHARS
        self._token_stream: Iterator[Token] = iter(())
        self._pushed_back_tokens: list[Token] = []  # the next one last
        self.read_prologue()

    # --- the token stream -------------------------------------------------------------------------------------------

    def read_prologue(self) -> None:
        """Read and apply any PREFIX, BASE and VERSION declarations at the current token."""
        if self._undeclared_prefix_policy is not UndeclaredPrefixPolicy.KEEP_UNEXPANDED:
            self._check_declared_iris()
        self.seek(self.prologue.apply_declarations(self.text, self.token.start_offset))
        if self.lookahead in {"PREFIX", "BASE", "VERSION"}:
            form = {"PREFIX": "PREFIX name: <IRI>", "BASE": "BASE <IRI>", "VERSION": 'VERSION "1.2"'}[self.lookahead]
            self.raise_syntax_error(self.token.start_offset, f"this declaration is malformed; write {form}")

    def _check_declared_iris(self) -> None:
        # Oxigraph does not see these. After an invalid BASE, relative IRIs would silently get the default base.
        for declaration in read_declarations(self.text, self.token.start_offset):
            if declaration.iri is not None and not is_iri_reference(declaration.iri):
                self.raise_syntax_error(declaration.end_offset - len(declaration.iri), "this IRI is not valid")

    def seek(self, offset: int) -> None:
        """Continue with the token at `offset`, which must lie outside any expression."""
        self._token_stream = tokens(self.text, offset)
        self._pushed_back_tokens = []
        self._advance()

    def _advance(self) -> None:
        token = self._pushed_back_tokens.pop() if self._pushed_back_tokens else next(self._token_stream, None)
        token = token or Token("end", "", len(self.text), len(self.text))
        kind = token.kind
        if kind == "symbol":
            self.lookahead = token.text
        elif kind == "word":
            self.lookahead = "a" if token.text == "a" else token.text.upper()
        elif (
            kind == "pname"
            and self._undeclared_prefix_policy is UndeclaredPrefixPolicy.SPLIT_OFF_KEYWORD
            and self._split_keywords_from_prefixed_name(token)
        ):
            self._advance()
            return
        else:
            self.lookahead = kind
        self.token = token

    def _split_keywords_from_prefixed_name(self, token: Token) -> bool:
        """Split a prefixed name such as `GRAPHex:g` into keywords and a shorter name, and push those back.

        Do so only if the whole prefix is undeclared and the shorter one is declared.
        """
        prefix = token.text.partition(":")[0]
        if prefix in self.prologue.prefixes:
            return False
        for length in range(1, min(len(prefix), _MAX_KEYWORD_CHARS_BEFORE_PREFIX) + 1):
            words = list(tokens(prefix[:length]))
            if prefix[length:] in self.prologue.prefixes and all(word.text.upper() in KEYWORDS for word in words):
                moved = [
                    word._replace(
                        start_offset=token.start_offset + word.start_offset,
                        end_offset=token.start_offset + word.end_offset,
                    )
                    for word in words
                ]
                name = Token("pname", token.text[length:], token.start_offset + length, token.end_offset)
                self._pushed_back_tokens += [name, *reversed(moved)]
                return True
        return False

    def consume(self) -> Token:
        """Consume the current token, and return it."""
        token = self.previous_token = self.token
        self.token_start_offsets.append(token.start_offset)
        if self._slots_by_offset and token.start_offset in self._slots_by_offset:
            self.normalized_token_texts.append(
                placeholders.for_constant(token.kind, self._slots_by_offset[token.start_offset])
            )
        elif self._slots_by_offset and token.kind == "number" and token.start_offset - 1 in self._slots_by_offset:
            self.normalized_token_texts.append("")  # the placeholder of the minus sign stands for the whole number
        else:
            self.normalized_token_texts.append(self.lookahead if token.kind == "word" else token.text)
        self._advance()
        return token

    def accept(self, key: str) -> bool:
        """Consume the current token if it is this keyword or symbol."""
        if self.lookahead != key:
            return False
        self.consume()
        return True

    def expect(self, key: str, expected: str = "") -> Token:
        """Consume and return the keyword or symbol `key`, or raise SparqlSyntaxError.

        `expected` describes, for the error message, all that could come here.
        """
        if self.lookahead != key:
            self.raise_expected(expected or key)
        return self.consume()

    def merge_last_token_texts(self, count: int) -> str:
        """Join the normalized texts of the last `count` tokens without spaces, and return the result."""
        merged = "".join(self.normalized_token_texts[-count:])
        self.normalized_token_texts[-count:] = [merged, *[""] * (count - 1)]
        return merged

    def normalized_text_since(self, index: int) -> str:
        """Return the normalized text of the consumed tokens from the token `index` on, joined by spaces."""
        return " ".join(filter(None, self.normalized_token_texts[index:]))

    def raise_expected(self, expected: str) -> NoReturn:
        """Raise SparqlSyntaxError because the current token is not what the description `expected` calls for."""
        raise diagnosis.unexpected_token_error(self.text, self.token, expected)

    def raise_syntax_error(self, offset: int, reason: str) -> NoReturn:
        """Raise SparqlSyntaxError for a mistake that the parser has identified."""
        raise diagnosis.syntax_error(self.text, offset, reason)

    # --- terms ------------------------------------------------------------------------------------------------------

    def read_variable(self) -> str:
        """Read a variable, and return its name."""
        token = self.expect("variable", "a variable")
        self.variable_tokens.append(token)
        name = token.text[1:]
        self.normalized_token_texts[-1] = f"?{name}"
        return name

    def read_iri(self) -> Constant:
        """Read an IRI or a prefixed name."""
        if self.lookahead not in IRI_START_TOKENS:
            self.raise_expected("an IRI")
        token = self.consume()
        slot = self._slots_by_offset.get(token.start_offset)
        if slot is None:
            iri = (
                self.prologue.resolve_iri(token.text)
                if token.kind == "iri"
                else self.prologue.expand_prefixed_name(token.text)
            )
            if iri is None and self._undeclared_prefix_policy is not UndeclaredPrefixPolicy.KEEP_UNEXPANDED:
                raise diagnosis.undeclared_prefix_error(self.text, token)
            self.normalized_token_texts[-1] = iri or token.text
            self._remaining_prefix_expansion_chars -= len(self.normalized_token_texts[-1])
            if self._remaining_prefix_expansion_chars < 0:
                raise QueryTooComplex("the text is too long when its prefixed names are written in full")
        return Constant(TermKind.IRI, self.normalized_token_texts[-1], token.start_offset, token.end_offset, slot)

    def read_graph_name(self) -> str | Constant:
        """Read the variable or the IRI after GRAPH."""
        if self.lookahead != "variable" and self.lookahead not in IRI_START_TOKENS:
            self.raise_expected("a variable or an IRI")
        name = self.read_variable() if self.lookahead == "variable" else self.read_iri()
        self.graph_names[name if isinstance(name, str) else name.text] = name
        return name

    def at_signed_number(self) -> bool:
        """Check whether the current token is a sign that belongs to the number after it."""
        return (
            self.lookahead in {"+", "-"} and _NUMBER_START_PATTERN.match(self.text, self.token.end_offset) is not None
        )

    def read_literal(self) -> Constant:
        """Read a string, a number or a boolean."""
        start = self.token.start_offset
        slot = self._slots_by_offset.get(self.token.start_offset)
        if self.lookahead == "string":
            self.consume()
            suffix = self._read_language_tag_or_datatype()
            return Constant(
                kind=TermKind.STRING,
                text=self.merge_last_token_texts(len(suffix) + 1),
                start_offset=start,
                end_offset=self.previous_token.end_offset,
                placeholder_index=slot,
                language_or_datatype_suffix="".join(suffix),
            )
        if self.lookahead in {"TRUE", "FALSE"}:
            self.consume()
            self.normalized_token_texts[-1] = self.normalized_token_texts[-1].lower()  # Oxigraph refuses upper case
            return Constant(TermKind.BOOLEAN, self.normalized_token_texts[-1], start, self.previous_token.end_offset)
        if self.at_signed_number():
            self.consume()
            self.consume()
            text = self.merge_last_token_texts(2)
            if text.startswith("+"):  # Oxigraph reads `:p +5` as the path `:p+` and 5
                datatype = "double" if "e" in text.lower() else "decimal" if "." in text else "integer"
                text = self.normalized_token_texts[-2] = f'"{text}"^^<{XSD}{datatype}>'
        else:
            self.expect("number", "a variable, an IRI or a literal")
            text = self.normalized_token_texts[-1]
        return Constant(TermKind.NUMBER, text, start, self.previous_token.end_offset, slot)

    def _read_language_tag_or_datatype(self) -> list[str]:
        """Read a string literal's suffix, and return `[tag]`, `["^^", datatype]`, or an empty list if it has none."""
        if self.lookahead == "lang":
            return [self.consume().text]
        return ["^^", self.read_iri().text] if self.accept("^^") else []
