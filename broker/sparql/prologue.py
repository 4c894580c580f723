"""The reader of BASE, PREFIX and VERSION declarations, and the resolution of names against them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

import pyoxigraph

from triplewire.broker.values.namespaces import STANDARD_PREFIXES

from .lexer import COMMENT_REGEX, IRI_REGEX, tokens

WELL_KNOWN_PREFIXES = {
    **STANDARD_PREFIXES,
    "foaf": "http://xmlns.com/foaf/0.1/",
    "dcterms": "http://purl.org/dc/terms/",
    "schema": "http://schema.org/",
    "skos": "http://www.w3.org/2004/02/skos/core#",
    "sosa": "http://www.w3.org/ns/sosa/",
}

_SPACE_OR_COMMENTS = rf"(?>[ \t\r\n]++|{COMMENT_REGEX})*+"
# The prefix is checked by `is_valid_prefix_name`: the standard's character classes take long to compile.
_DECLARATION_REGEX_TEMPLATE = (
    rf"(?ai:PREFIX){_SPACE_OR_COMMENTS}({{}}[^:<>{{{{}}}}()\"'#\\ \t\r\n]*+):{_SPACE_OR_COMMENTS}({{}}{{iri}})"
    rf"|(?ai:BASE){_SPACE_OR_COMMENTS}({{}}{{iri}})"
    rf"""|(?ai:VERSION){_SPACE_OR_COMMENTS}(?:"(?>[^"\\\r\n]|\\.)*+"|'(?>[^'\\\r\n]|\\.)*+')"""
)
_DECLARATION_PATTERN = re.compile(
    f"{_SPACE_OR_COMMENTS}({_DECLARATION_REGEX_TEMPLATE.format('', '', '', iri=IRI_REGEX)})"
)
# A regular expression without groups for all declarations at the start of a text, and the space around them.
LEADING_DECLARATIONS_REGEX = (
    f"(?>{_SPACE_OR_COMMENTS}(?:{_DECLARATION_REGEX_TEMPLATE.format('?:', '?:', '?:', iri=IRI_REGEX)}))*+"
    f"{_SPACE_OR_COMMENTS}"
)
_ASCII_PREFIX_PATTERN = re.compile(r"(?:[A-Za-z][A-Za-z0-9_-]*)?")
_IRI_SCHEME_PATTERN = re.compile(r"<[A-Za-z][A-Za-z0-9+.-]*:")


class Declaration(NamedTuple):
    """One PREFIX, BASE or VERSION declaration of a SPARQL text, and the offset of its end.

    BASE has no prefix; VERSION has neither a prefix nor an IRI.
    """

    prefix: str | None  # without its colon
    iri: str | None  # as written, with its angle brackets
    end_offset: int


def read_declarations(text: str, start: int = 0) -> Iterator[Declaration]:
    """Yield the consecutive well-formed PREFIX, BASE and VERSION declarations from the offset `start` on."""
    while (match := _DECLARATION_PATTERN.match(text, start)) and (match[2] is None or is_valid_prefix_name(match[2])):
        start = match.end()
        yield Declaration(match[2], match[3] or match[4], start)


def end_of_declarations(text: str) -> int:
    """Return the offset after the PREFIX, BASE and VERSION declarations at the start of a SPARQL text."""
    return max((declaration.end_offset for declaration in read_declarations(text)), default=0)


def has_scheme(iri: str) -> bool:
    """Check whether an IRI in angle brackets is absolute."""
    return _IRI_SCHEME_PATTERN.match(iri) is not None


def is_iri_reference(iri: str) -> bool:
    """Check whether an IRI in angle brackets is valid. It may be relative."""
    try:
        pyoxigraph.NamedNode(iri[1:-1])  # the usual case, and much faster than the Turtle reader
    except ValueError:
        return _resolve_relative_iri(iri, "http://localhost/") is not None
    return True


def _resolve_relative_iri(iri: str, base_iri: str) -> str | None:
    # Python's urljoin loses an empty fragment, but <r#> must stay a namespace.
    try:
        (quad,) = pyoxigraph.parse(f"<urn:s> <urn:p> {iri} .", format=pyoxigraph.RdfFormat.TURTLE, base_iri=base_iri)
    except (SyntaxError, ValueError):
        return None
    return str(quad.object)


def is_valid_prefix_name(name: str) -> bool:
    """Check whether a name, without its colon, can be declared as a prefix."""
    if _ASCII_PREFIX_PATTERN.fullmatch(name):
        return True
    return ":" not in name and [token[:2] for token in tokens(f"{name}:")] == [("pname", f"{name}:")]


class Prologue:
    """The base IRI and the prefixes that are in force at some point of a text.

    Prologues are compared by identity. Use `Prologue.get_cached` for one that is a key of caches, and `copy` before
    changing it.
    """

    def __init__(self, base_iri: str | None = None, prefixes: Mapping[str, str] | None = None) -> None:
        self.base_iri = base_iri
        self.prefixes = dict(prefixes or {})  # names have no colon, IRIs no brackets
        self.declares_base = False

    @staticmethod
    def get_cached(base_iri: str | None = None, prefixes: Mapping[str, str] | None = None) -> Prologue:
        """Return a shared, cached prologue with this base IRI and these prefixes. The caller must not change it."""
        return _get_cached_prologue(base_iri, tuple((prefixes or {}).items()))

    def copy(self) -> Prologue:
        """Return a prologue with the same defaults, to which a text's own declarations can be added."""
        return Prologue(self.base_iri, self.prefixes)

    def apply_declarations(self, text: str, start: int = 0) -> int:
        """Adopt the PREFIX and BASE declarations at the offset `start` of a text, and return the offset after them."""
        for declaration in read_declarations(text, start):
            start = declaration.end_offset
            if declaration.iri is None:
                continue
            iri = self.resolve_iri(declaration.iri)[1:-1]
            if declaration.prefix is None:
                self.base_iri = iri
                self.declares_base = True
            else:
                self.prefixes[declaration.prefix] = iri
        return start

    def resolve_iri(self, iri: str) -> str:
        """Resolve an IRI in angle brackets against the base. An invalid IRI is returned unchanged."""
        if self.base_iri is None or has_scheme(iri):
            return iri
        return _resolve_relative_iri(iri, self.base_iri) or iri

    def expand_prefixed_name(self, name: str) -> str | None:
        """Write a prefixed name as an IRI in angle brackets. Return None if its prefix is not declared."""
        prefix, _, local = name.partition(":")
        namespace = self.prefixes.get(prefix)
        return None if namespace is None else "<" + namespace + local.replace("\\", "") + ">"

    @property
    def base_declaration(self) -> str:
        """The text's own BASE declaration, with an absolute IRI; empty if it has none."""
        return f"BASE <{self.base_iri}>" if self.declares_base else ""


@lru_cache(maxsize=64)
def _get_cached_prologue(base_iri: str | None, prefixes: tuple[tuple[str, str], ...]) -> Prologue:
    return Prologue(base_iri, dict(prefixes))


def format_prefix_declarations(prefixes: Mapping[str, str]) -> str:
    """Write PREFIX declarations, on one line."""
    return " ".join(f"PREFIX {name}: <{iri}>" for name, iri in prefixes.items())


def select_used_prefixes(prefixes: Mapping[str, str], text: str) -> dict[str, str]:
    """Return the prefixes that a text may use. The result can have more, but never fewer."""
    return {
        name: iri
        for name, iri in prefixes.items()
        if re.search(rf"(?<![A-Za-z]){re.escape(name)}:" if name else ":", text)
    }
