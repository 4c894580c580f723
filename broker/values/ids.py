"""The text of a sensor's ID or a quantity's name. Inputs and imports both follow this rule, so their IRIs match."""

from __future__ import annotations

from typing import Final

PADDING: Final = (
    " \t\n\v\f\r\x1c\x1d\x1e\x1f\x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000"
    + "".join(map(chr, range(0x2000, 0x200B)))
    + "\ufeff\0"
)
"""The padding of an ID or a value: Unicode's whitespace, a byte order mark, and the end of a string in C."""


def read_id(text: str, *, trim: bool = False) -> str | None:
    """Return an ID, or None if it is blank. Only with `trim` does it lose its padding."""
    trimmed = text.strip(PADDING)
    if not trimmed:
        return None
    return trimmed if trim else text


def format_id(value: object, *, trim: bool = False) -> str | None:
    """Apply `read_id` to a JSON value. Raise `ValueError` if it is neither null, a valid string nor a whole number."""
    if value is None:
        return None
    if type(value) not in {str, int}:
        raise ValueError("an ID must be a string or a whole number")
    text = str(value)
    text.encode()  # raises a ValueError for a lone surrogate
    return read_id(text, trim=trim)
