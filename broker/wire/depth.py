"""Checks that reject deeply nested or expensive JSON messages before the parser crashes or hangs on them."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

from triplewire.broker.errors import QueryTooComplex

# An unterminated string matches the rest of the input, even in the middle of an escape, so nothing is scanned
# twice.
JSON_STRING_PATTERN = r'"[^"\\]*+(?>\\.[^"\\]*+)*+(?:"|\\?\Z)'
_JSON_TOKEN = re.compile(rf"{JSON_STRING_PATTERN}|[\[{{]|[\]}}]|,", re.DOTALL)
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
