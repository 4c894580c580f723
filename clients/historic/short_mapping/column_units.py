"""Finds the unit of a table's column in its name, its cells, a line of units, the metadata or the next column."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from triplewire.broker.values.units import (
    ASCII_BY_FULL_WIDTH_CHARACTER,
    UNIT_BY_AMBIGUOUS_SYMBOL,
    UNIT_IRI_BY_SYMBOL,
    normalize_unit_symbol,
)
from triplewire.clients.historic.unit_lines import measure_unit_fraction

from .missing_values import is_missing_value_marker
from .roles import find_unit_suffix
from .sheet import CsvSample

# Symbols that are certainly units at the end of a column name, as in `Energy Wh` but not in `Phase A`.
UNAMBIGUOUS_UNIT_SYMBOLS: Final = frozenset(
    symbol for symbol in UNIT_IRI_BY_SYMBOL if len(symbol) > 1 and re.search(r"[A-Z\u00b0/%]", symbol)
)
_UNIT_IN_COLUMN_NAME_REGEX: Final = re.compile(
    r"^(.*?)[\s,_]*[(\[]\s*([^()\[\]]+?)\s*[)\]]\s*$|^(.*?)\s*[,;]\s*([^\s,;]+)(?:\s*\(.*\))?$"
)
# A flag, a unit and perhaps a method, as in `V ugm-3 (FIDAS)`.
_STATUS_WITH_UNIT_REGEX: Final = re.compile(r"[A-Z] (\S+)(?: \(.*\))?")


@dataclass(frozen=True, slots=True)
class ColumnUnit:
    """The quantity in a column, and the symbol of its unit. The symbol may be unknown or empty."""

    label: str
    symbol: str
    is_certain: bool = False
    """Whether the symbol is in a place that holds only units, unlike the `min` of `T (min)`."""


def find_column_unit(sheet: CsvSample, index: int) -> ColumnUnit:
    """Return the label and the unit of a column of values."""
    name = sheet.column_names[index]
    label, symbol = (name, "") if _has_qualifier_in_place_of_unit(sheet, name) else _split_name_and_unit(name)
    if suffix := find_unit_suffix(sheet.filled_column_cells(index)):
        return ColumnUnit(label, suffix, is_certain=True)
    if symbol in UNAMBIGUOUS_UNIT_SYMBOLS:
        return ColumnUnit(label, symbol)
    unit_line_symbol = normalize_unit_symbol(sheet.unit_line[index]) if sheet.unit_line else ""
    if unit_line_symbol in UNIT_IRI_BY_SYMBOL:
        return ColumnUnit(label, unit_line_symbol, is_certain=True)
    candidates = (
        symbol,
        name if name in UNAMBIGUOUS_UNIT_SYMBOLS or not name.isalnum() else "",  # `K` can be potassium.
        *(_read_unit_below_name(row, index) for row in sheet.unit_rows_below_header),
        _find_unit_in_status_column(sheet, index + 1),
    )
    for candidate in candidates:
        if candidate in UNIT_IRI_BY_SYMBOL:
            return ColumnUnit(label, candidate)
    stated_symbol = _find_unit_in_metadata(sheet, name) or (
        "" if is_missing_value_marker(unit_line_symbol) else unit_line_symbol
    )
    return ColumnUnit(label, UNIT_BY_AMBIGUOUS_SYMBOL.get(stated_symbol.upper(), stated_symbol) or symbol)


def _read_unit_below_name(line: Sequence[str], index: int) -> str:
    """Return a cell of a line below the names. A single letter, such as a phase, counts only among other units."""
    symbol = normalize_unit_symbol(line[index])
    return symbol if len(symbol) > 1 or not symbol.isalnum() or measure_unit_fraction(line) > 0.5 else ""


def guess_unit_from_column_name(name: str) -> str:
    """Return the word of a column name that looks like a unit symbol, as in `Peak W`, or an empty string.

    The guess may be wrong, as in `Phase A`.
    """
    *words, last = re.split(r"[ _.]", name)
    return (
        last
        if last in UNIT_IRI_BY_SYMBOL and not last.isdigit()
        else next((word for word in words if word in UNAMBIGUOUS_UNIT_SYMBOLS), "")
    )


def _find_unit_in_metadata(sheet: CsvSample, name: str) -> str:
    keys = (f"{name} unit".casefold(), f"{name} units".casefold())
    units = (unit for key, unit in sheet.metadata_above_header if key.casefold() in keys)
    return next((unit for unit in units if not is_missing_value_marker(unit)), "")


def _find_unit_in_status_column(sheet: CsvSample, index: int) -> str:
    """Return the one unit that all cells of a column have after a flag, or an empty string."""
    if index == len(sheet.column_names) or not sheet.column_names[index].casefold().startswith("status"):
        return ""
    matches = map(_STATUS_WITH_UNIT_REGEX.fullmatch, filter(None, sheet.distinct_column_cells(index)))
    symbols = {match[1] if match else "" for match in matches}
    return symbols.pop() if len(symbols) == 1 else ""


def _has_qualifier_in_place_of_unit(sheet: CsvSample, name: str) -> bool:
    """Return whether the brackets in a name distinguish columns: beside `T (max)`, `T (min)` is not in minutes."""
    label, symbol = _split_name_and_unit(name)
    symbols = {
        other for other_label, other in map(_split_name_and_unit, sheet.column_names) if other_label == label and other
    }
    return symbol not in UNAMBIGUOUS_UNIT_SYMBOLS and len(symbols) > 1 and not symbols <= UNIT_IRI_BY_SYMBOL.keys()


def _split_name_and_unit(name: str) -> tuple[str, str]:
    """Split a column name such as `Temp (°C)`, `Barometer - in Hg` or `Energy Wh` into a label and a unit symbol."""
    bare_name = re.sub(r"\s*\([^()]*:(?:[^()]|\([^()]*\))*\)$", "", name.translate(ASCII_BY_FULL_WIDTH_CHARACTER))
    for separator, symbols in ((" - ", UNIT_IRI_BY_SYMBOL), (" ", UNAMBIGUOUS_UNIT_SYMBOLS)):
        label, _, symbol = bare_name.rpartition(separator)
        if label and symbol in symbols and not (len(symbol) == 1 and symbol.isalnum()):  # as in `Phase - A`
            return label.rstrip(" ,;:"), symbol
    match = _UNIT_IN_COLUMN_NAME_REGEX.match(bare_name)
    if match is None:
        return bare_name, ""
    label, symbol = (match[1], match[2]) if match[2] else (match[3], match[4])
    leading_words, _, last_word = label.rpartition(" ")
    if leading_words and last_word in UNAMBIGUOUS_UNIT_SYMBOLS and re.fullmatch(r"[ABC]|L?[123]", symbol):
        return f"{leading_words} {symbol}", last_word  # In `Energy Wh (A)`, A is a phase and not amperes.
    if symbol.isdigit() and bare_name.endswith(")"):
        return bare_name, ""  # In `Usage (1)`, the number distinguishes two columns and does not mean "unitless".
    # Other single capitals are units of their own, or directions and phases.
    return label or bare_name, "m" if symbol == "M" and bare_name.isupper() else normalize_unit_symbol(symbol)
