"""Compares the units in a file's header with those that a mapping gives the columns."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from triplewire.broker.values.units import (
    QUDT,
    SYMBOL_BY_UNIT_IRI,
    UNIT_IRI_BY_SYMBOL,
    format_units,
    normalize_unit_symbol,
)
from triplewire.clients.historic.plan import ConstantTerm, MappingPlan, NumberFormat, SourceFieldReference
from triplewire.clients.historic.unit_lines import is_unit_line, measure_unit_fraction

# A file can state one unit of such a pair and its mapping the other, without a conversion.
_COMPATIBLE_SYMBOLS: Final = ({"%", "%RH"}, {"mbar", "hPa"}, {"°", "°C"}, {"°", "°F"})


def describe_contradicting_units(
    lines: Iterable[Sequence[str]], columns: Sequence[str], units: Iterable[tuple[str, str]], first_row: Sequence[str]
) -> Iterator[str]:
    """Yield a doubt for each column to which the header's `lines` give another known unit than `units` does."""
    unit_lines = [line for line in lines if line and len(line) >= len(columns) and _states_units(line)]
    cells_by_name = dict(zip(columns, zip(*unit_lines, strict=False), strict=False))
    for name, unit in sorted(units):
        symbols = {normalize_unit_symbol(cell.strip()) for cell in cells_by_name.get(name, ()) if cell != name}
        stated = {UNIT_IRI_BY_SYMBOL[symbol] for symbol in symbols if symbol in UNIT_IRI_BY_SYMBOL}
        if stated and not any(_is_compatible(each, unit) for each in stated):
            value = dict(zip(columns, first_row, strict=False)).get(name, "").strip() or "1"
            yield (
                f"the column {name!r} has {value:.30} {format_units(stated)} by the file's header, and {value:.30} "
                f"{format_units([unit])} by the mapping. Correct `unit`, or write the `factor` that converts to it"
            )


def _states_units(line: Sequence[str]) -> bool:
    """Return whether a line has units. Single capitals need a fitting caption, because `Phase,A,A` has none."""
    is_plausible = line[0].strip().lower() in ("unit", "units", "") or "".join(line[1:]).islower()
    return is_unit_line(line) or (is_plausible and measure_unit_fraction(line) > 0.5)


def _is_compatible(stated: str, mapped: str) -> bool:
    if stated == mapped or mapped not in SYMBOL_BY_UNIT_IRI:
        return True
    return {SYMBOL_BY_UNIT_IRI[stated], SYMBOL_BY_UNIT_IRI[mapped]} in _COMPATIBLE_SYMBOLS


def find_column_units(mapping: MappingPlan, source: str) -> frozenset[tuple[str, str]]:
    """Return each column whose numbers a mapping does not convert, with the IRI of the unit that it gives them."""
    objects = {
        (rule.subject, rule.predicate.expression.value): rule.object
        for rule in mapping.rules
        if rule.source_name == source and isinstance(rule.predicate.expression, ConstantTerm)
    }
    pairs = set()
    for (subject, predicate), value in objects.items():
        unit = objects.get((subject, f"{QUDT}unit"))
        if predicate != f"{QUDT}numericValue" or unit is None:
            continue
        if isinstance(number := value.value_format, NumberFormat) and (number.scale_factor or number.offset):
            continue
        if isinstance(value.expression, SourceFieldReference) and isinstance(unit.expression, ConstantTerm):
            pairs.add((value.expression.name, unit.expression.value))
    return frozenset(pairs)
