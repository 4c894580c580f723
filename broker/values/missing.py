"""Markers for a missing measurement: words such as "N/A", and impossible numbers such as -999."""

from __future__ import annotations

import re
from collections.abc import Iterable
from decimal import Decimal, InvalidOperation

DEFAULT_MISSING_VALUE_MARKERS = (
    *("", "-", "--", "---", "?", "NaN", "NA", "N/A", "#N/A", "<NA>", "null", "(null)", "none", "nil"),
    *("unknown", "unavailable", "missing", "no data"),
)
"""The texts that loggers and spreadsheets commonly write in place of a number."""


def build_missing_value_pattern(markers: Iterable[str]) -> str:
    """Return a regular expression that matches any of `markers`, the texts that mean "no value" in a cell.

    The marker `-999` also matches ` -999.0` and `-999,00`, and `-999 kW` also matches `-999.0kW`.
    """
    alternatives = []
    for text in markers:
        first_word, _, suffix = text.strip().partition(" ")
        number = parse_finite_number(first_word)
        if number is None:
            alternatives.append("[ \t\r\n]+".join(map(_escape_for_regex, text.split())))
            continue
        sign = "[-\u2212]" if number < 0 else "[+]?"
        digits = f"{abs(number):f}"
        integer_part, _, fraction = digits.partition(".")
        fraction = fraction.rstrip("0")
        fraction_pattern = f"[.,]{fraction}0*" if fraction else "(?:[.,]0*)?"
        alternatives.append(
            f"{sign}0*{integer_part.lstrip('0') or '0'}{fraction_pattern}"
            + (suffix and f" *{_escape_for_regex(suffix)}")
        )
    return rf"(?i)^[ \t\r\n\u00a0]*(?:{'|'.join(alternatives)})[ \t\r\n\u00a0]*$"


def parse_finite_number(text: str) -> Decimal | None:
    """Parse a text as a finite number, or return None for anything else, including NaN."""
    try:
        number = Decimal(text.strip())
    except InvalidOperation:
        return None
    return number if number.is_finite() else None


def _escape_for_regex(text: str) -> str:
    return re.sub(r"([^A-Za-z0-9_\s])", r"\\\1", text)
