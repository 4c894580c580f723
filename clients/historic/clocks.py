"""Parses the text of a time with a mapping's formats, without Spark and without applying the mapping's zone."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Final

from triplewire.broker.values.time_patterns import IMPORT_RULES, DatePattern, split_pattern
from triplewire.broker.values.times import normalize_spaces, parse_common_datetime
from triplewire.broker.values.zones import MAX_XSD_OFFSET

from .errors import SparkRequired
from .plan import TimeFormat

# With a single letter, these fields read one or two digits, unless more digits follow directly.
_ZERO_PADDED_PATTERN_FIELDS: Final = frozenset(("dd", "MM", "HH", "hh", "kk"))
_EPOCH_FORMATS = ("epoch_s", "epoch_ms", "epoch_us", "epoch_ns")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def read_clock(text: str, time_format: TimeFormat) -> datetime | None:
    """Parse a text with the first format that fits, or return None. Without an offset, the result is naive."""
    text = normalize_spaces(text).strip(" \t\r\n")
    for format_ in time_format.formats or ("",):
        if (time := _parse_with_format(text, format_, time_format.first_year)) is not None:
            return time
    return None


def make_leading_zeros_optional(pattern: str) -> str:
    """Rewrite a Spark datetime pattern to accept days, months and hours with or without a leading zero.

    The hour field `k` (1 to 24) becomes `H`, and each Unicode space a plain one.
    """
    tokens = split_pattern(normalize_spaces(pattern))
    relaxed_tokens = []
    for index, token in enumerate(tokens):
        is_delimited = not any(
            0 <= neighbor < len(tokens) and tokens[neighbor][0].isalpha() for neighbor in (index - 1, index + 1)
        )
        token = token[0] if token in _ZERO_PADDED_PATTERN_FIELDS and is_delimited else token  # noqa: PLW2901 - shortened in place
        relaxed_tokens.append(token.replace("k", "H") if token[0] == "k" else token)
    return "".join(relaxed_tokens)


def _parse_with_format(text: str, format_: str, first_year: int) -> datetime | None:
    if format_ in _EPOCH_FORMATS:
        try:
            return _parse_epoch(text, format_)
        except OverflowError:
            return None
    if format_:
        parsed = _compile_date_pattern(format_, first_year).parse(text)
    else:
        parsed = parse_common_datetime(text, MAX_XSD_OFFSET)
    return None if parsed is None else parsed.to_datetime()


def _parse_epoch(text: str, format_: str) -> datetime | None:
    match = re.fullmatch(r"(-?)([0-9]+)(?:\.([0-9]+))?", text)
    if match is None or (format_ != "epoch_s" and match[3] is not None) or len(match[2]) > 19:
        return None
    nanos = int(match[2] + (match[3] or "")[:9].ljust(9, "0"))
    # A time beyond the year 9999 must have been counted in a smaller unit.
    for unit in range(_EPOCH_FORMATS.index(format_), 4):
        if int(match[2]) < 253_402_300_800 * 1000**unit:
            micros = nanos // 1000 ** (unit + 1)
            break
    else:
        return None
    return _EPOCH + timedelta(microseconds=-micros if match[1] else micros)


@lru_cache(maxsize=64)
def _compile_date_pattern(format_: str, first_year: int) -> DatePattern:
    """Compile the pattern that Spark gets for a format."""
    try:
        return DatePattern(make_leading_zeros_optional(format_), replace(IMPORT_RULES, first_year=first_year))
    except ValueError as error:
        raise SparkRequired(f"only Spark can read the time format {format_!r}: {error}") from None
