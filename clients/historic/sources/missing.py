"""What stands in a file where nothing was measured: words, and numbers that no sensor gives."""

from __future__ import annotations

import re
from collections.abc import Iterable
from decimal import Decimal, InvalidOperation

NO_NUMBERS = (
    *("", "-", "--", "---", "?", "NaN", "NA", "N/A", "#N/A", "<NA>", "null", "(null)", "none", "nil"),
    *("unknown", "unavailable", "missing", "no data"),
)
"""What loggers and spreadsheets write where there is no number."""


def pattern_of(missing: Iterable[str]) -> str:
    r"""What matches these texts: `-999` also matches ` -999.0` and `-999,00`."""
    found = []
    for text in missing:
        number = number_of(text)
        if number is None:
            found.append("[ \t\r\n]+".join(map(_literal, text.split())))
            continue
        sign, digits = ("-" if number < 0 else "[+]?"), f"{abs(number):f}"
        whole, _, fraction = digits.partition(".")
        fraction = fraction.rstrip("0")
        rest = f"[.,]{fraction}0*" if fraction else "(?:[.,]0*)?"
        found.append(f"{sign}0*{whole.lstrip('0') or '0'}{rest}")
    return rf"(?i)^[ \t\r\n\u00a0]*(?:{'|'.join(found)})[ \t\r\n\u00a0]*$"


def number_of(text: str) -> Decimal | None:
    """The number that a text is; None where it is a word, as NaN is here."""
    try:
        number = Decimal(text.strip())
    except InvalidOperation:
        return None
    return number if number.is_finite() else None


def _literal(text: str) -> str:
    return re.sub(r"([^A-Za-z0-9_\s])", r"\\\1", text)
