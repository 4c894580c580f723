"""Checks that reject deeply nested or expensive documents before a parser crashes or hangs on them.

Measured on pyoxigraph 0.5: 5,000 nested JSON-LD objects or 50,000 triple terms overflow the stack. `rdf_xml/` has the
limits of RDF/XML.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any, NoReturn

from triplewire.broker.errors import QueryTooComplex
from triplewire.broker.sparql.lexer import tokens

from .context_depth import has_deep_context

# An unterminated string matches the rest of the input, even in the middle of an escape, so nothing is scanned
# twice.
_JSON_STRING_PATTERN = r'"[^"\\]*+(?>\\.[^"\\]*+)*+(?:"|\\?\Z)'
_JSON_BRACKET_OR_STRING = re.compile(rf"{_JSON_STRING_PATTERN}|[\[{{]|[\]}}]".encode(), re.DOTALL)
_JSON_TOKEN = re.compile(rf"{_JSON_STRING_PATTERN}|[\[{{]|[\]}}]|,", re.DOTALL)
# Limits for messages and small documents. Real ones have a few dozen tokens.
MAX_JSON_TOKENS = 50_000
MAX_JSON_DEPTH = 100


def parse_untrusted_json(text: str, decode: Callable[[str], Any] = json.loads) -> Any:
    """Parse JSON from an untrusted sender with `decode`, after checking its depth and its number of tokens.

    Without the check, 16 MB of `[],` would take a second and allocate 400 MB of lists.

    Raises:
        QueryTooComplex: The text exceeds `MAX_JSON_DEPTH`, or has more than `MAX_JSON_TOKENS` strings,
            brackets and commas.
        ValueError: The text is not JSON.
    """
    check_json_limits(text)
    return decode(text)


def check_json_limits(text: str) -> None:
    """Raise `QueryTooComplex` if `parse_untrusted_json` would refuse a text for its depth or its size."""
    open_brackets = text.count("[") + text.count("{")
    if open_brackets > MAX_JSON_DEPTH or open_brackets + text.count(",") + text.count('"') > MAX_JSON_TOKENS:
        _check_json_token_limits(text)  # Most texts skip this scan: counting characters is much cheaper.


def _check_json_token_limits(text: str) -> None:
    depth = 0
    for count, match in enumerate(_JSON_TOKEN.finditer(text), 1):
        token = match.group()
        if token in {"{", "["}:
            depth += 1
        elif token in {"}", "]"}:
            depth -= 1
        if depth > MAX_JSON_DEPTH:
            raise QueryTooComplex(f"the JSON is nested too deeply: the limit is {MAX_JSON_DEPTH} levels")
        if count > MAX_JSON_TOKENS:
            raise QueryTooComplex(f"the JSON has more than {MAX_JSON_TOKENS} strings, brackets and commas")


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
