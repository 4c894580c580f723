"""Recognizes the line of a table that has the units of its columns."""

from __future__ import annotations

from collections.abc import Sequence

from triplewire.broker.values.units import UNIT_IRI_BY_SYMBOL, normalize_unit_symbol


def measure_unit_fraction(record: Sequence[str]) -> float:
    """Return the fraction of the filled cells after the first that are known units, or are in brackets."""
    labels = [cell.strip() for cell in record[1:] if cell.strip(" \t-")]
    unit_count = sum(
        normalize_unit_symbol(label) in UNIT_IRI_BY_SYMBOL or label[0] + label[-1] in ("[]", "()") for label in labels
    )
    return unit_count / max(1, len(labels))


def is_unit_line(record: Sequence[str]) -> bool:
    """Return whether a line has mostly units, which are not all single letters or digits as in `Station,A`."""
    has_distinct_symbol = any(len(cell) > 1 or not cell.isalnum() for cell in map(str.strip, record[1:]) if cell)
    return has_distinct_symbol and measure_unit_fraction(record) > 0.5
