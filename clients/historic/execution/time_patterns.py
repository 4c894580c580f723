"""Lenient Spark datetime patterns: `HH` also reads 9:00, and 24:00 is the next midnight (ISO 8601-1:2019, 4.3.8)."""

from __future__ import annotations

import re
from functools import cache
from typing import Final

from triplewire.broker.values.time_patterns import split_pattern, unquote_token
from triplewire.broker.values.times import normalize_spaces

_REGEX_BY_PATTERN_LETTER: Final = dict.fromkeys("yudM", "[0-9]{%s}") | dict.fromkeys("ms", "0{%s}")
UNIT_EXPONENT_BY_EPOCH_FORMAT: Final = {"epoch_s": 0, "epoch_ms": 1, "epoch_us": 2, "epoch_ns": 3}
"""Formats that count from 1970, each with the power of 1000 that divides it into seconds."""

UTC_ZONE_NAMES: Final = frozenset(("UTC", "Z", "GMT", "Etc/UTC"))
UTC_OFFSET_PATTERN: Final = r"(?:Z|[+-](?:(?:0[0-9]|1[0-3])(?::?[0-5][0-9])?|14(?::?00)?))"
_ISO_DATE: Final = "[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}"
ISO_TIME_PATTERN: Final = (
    rf"^{_ISO_DATE}(?:T(?:[01]?[0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{{1,9}})?{UTC_OFFSET_PATTERN}?)?$"
)
"""Matches the normalized dates and times that Spark's cast accepts."""
ISO_HOUR_24_PATTERN: Final = rf"^({_ISO_DATE}T)24(:00:00(?:\.0+)?{UTC_OFFSET_PATTERN}?)$"
"""Matches a time whose hour is 24. The two groups hold the text before and after the hour."""
ISO_VARIANT_REPLACEMENTS: Final = (
    (r"^([0-9]{4})/([0-9]{1,2})/", "$1-$2-"),
    (r"^([0-9]{4})([0-9]{2})([0-9]{2})(?=[Tt]|,? +[0-9]{1,2}:|$)", "$1-$2-$3"),
    (r"^([0-9-]+)[Tt]([0-9]{2})([0-9]{2})([0-9]{2})(?![0-9])", "$1T$2:$3:$4"),
    (r"^([0-9-]+)(?:[Tt]|,? +)(?=[0-9]{1,2}:)", "$1T"),
    (r"^([^:]*:[0-9]{2})(?![0-9:.,])", "$1:00"),
    (r"(:[0-9]{2}),(?=[0-9])", "$1."),
    (r"(:[0-9.]+) *(?:UTC|GMT|[Zz])(?:\[[A-Za-z/_+-]+\])?$", "$1Z"),
    (r"(:[0-9.]+) *([+-][0-9]{2}(?::?[0-9]{2})?)(?:\[[A-Za-z/_+-]+\])?$", "$1$2"),
)
"""Replacements, applied in order, for common variants: 2026/3/1, 20260301T063000, no seconds, a comma, UTC, a space."""


@cache
def build_hour_24_regex(pattern: str) -> str | None:
    """Return a regular expression for texts of `pattern` whose time is 24:00, or None without a 24-hour field.

    The two groups hold the text before and after the hour.
    """
    tokens = split_pattern(normalize_spaces(pattern))
    hour_tokens = [token for token in tokens if token[0] in "Hk"]
    if len(hour_tokens) != 1 or any(token[0] in "ha" for token in tokens):
        return None
    return "^(" + "".join(_token_to_regex(token) for token in tokens) + ")$"


def _token_to_regex(token: str) -> str:
    letter = token[0]
    count = len(token)
    if letter in "Hk":
        return ")24("
    if letter == "'":
        return re.escape(unquote_token(token))
    if not letter.isalpha():
        return re.escape(token)
    if letter == "S":
        return "0+"
    if letter in _REGEX_BY_PATTERN_LETTER and count < (3 if letter == "M" else 9):
        return _REGEX_BY_PATTERN_LETTER[letter] % ("1,2" if count == 1 else count)
    return ".+?"
