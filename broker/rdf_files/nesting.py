"""Checks that reject deeply nested documents before Oxigraph's parsers crash on them.

Measured on pyoxigraph 0.5: 5,000 nested JSON-LD objects or 50,000 triple terms overflow the stack. `rdf_xml/` has the
limits of RDF/XML.
"""

from __future__ import annotations

import re
from typing import NoReturn

from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.sparql.lexer import tokens
from triplewire.broker.wire.depth import JSON_STRING_PATTERN

from .context_depth import has_deep_context

_JSON_BRACKET_OR_STRING = re.compile(rf"{JSON_STRING_PATTERN}|[\[{{]|[\]}}]".encode(), re.DOTALL)


def check_json_ld_depth(data: bytes, max_depth: int) -> None:
    """Raise `QueryTooComplex` if the brackets or the terms of JSON-LD in UTF-8 are nested deeper than `max_depth`."""
    _check_json_depth(data, max_depth)
    if has_deep_context(data, max_depth):
        raise QueryTooComplex(f"a @context defines its terms by each other more than {max_depth} deep (limits.nesting)")


def _check_json_depth(data: bytes, max_depth: int) -> None:
    if data.count(b"{") + data.count(b"[") <= max_depth:
        return
    depth = 0
    for match in _JSON_BRACKET_OR_STRING.finditer(data):
        token = match.group()
        if token in {b"{", b"["}:
            depth += 1
            if depth > max_depth:
                _raise_too_deep(max_depth)
        elif token in {b"}", b"]"}:
            depth -= 1


def check_triple_term_depth(data: bytes, max_depth: int) -> None:
    """Raise `QueryTooComplex` if the triple terms of Turtle or a related format are nested deeper than `max_depth`."""
    if data.count(b"<<") <= max_depth:
        return
    depth = 0
    for token in tokens(data.decode("utf-8", "replace")):
        if token.text in {"<<", "<<("}:
            depth += 1
            if depth > max_depth:
                _raise_too_deep(max_depth)
        elif token.text in {">>", ")>>"}:
            depth -= 1


def _raise_too_deep(max_depth: int) -> NoReturn:
    raise QueryTooComplex(f"the document is nested more than {max_depth} deep (limits.nesting)")
