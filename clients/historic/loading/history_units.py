"""Compares the units of a backfill with those that the inputs of its history state."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from triplewire.broker.values.units import QUDT, QUDT_UNIT, find_unit_iri, format_units
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.historic.plain.preview import preview_files
from triplewire.clients.historic.plan import (
    ConstantTerm,
    LookupTableExpression,
    MappingExpression,
    MappingPlan,
    TermMap,
)

_MAX_SAMPLED_VALUES: Final = 20_000
_UNKNOWN_UNIT: Final = f"{QUDT_UNIT}UNKNOWN"


def find_mapped_units(mapping: MappingPlan) -> dict[str, set[str]]:
    """Return the IRIs of the units in which a mapping gives each property. An empty text stands for no unit.

    If the rows decide, only the first ones of local files count.
    """
    objects_by_subject: defaultdict[TermMap, dict[str, TermMap]] = defaultdict(dict)
    for rule in mapping.rules:
        if isinstance(rule.predicate.expression, ConstantTerm):
            objects_by_subject[rule.subject][rule.predicate.expression.value] = rule.object
    pairs: list[tuple[str, str]] = []
    needs_rows = False
    for objects in objects_by_subject.values():
        if (property_ := objects.get(f"{SOSA}observedProperty")) is None:
            continue
        result = objects.get(f"{SOSA}hasResult")
        unit = ConstantTerm("") if result is None else objects_by_subject[result][f"{QUDT}unit"].expression
        stated_pairs = list(_pair_stated_names(property_.expression, unit))
        pairs += stated_pairs
        needs_rows |= not stated_pairs
    if needs_rows:
        with suppress(HistoryError):
            readings = preview_files(mapping, max_values=_MAX_SAMPLED_VALUES, max_quads=0).readings
            pairs += [(reading.property, reading.unit) for reading in readings]
    units = defaultdict(set)
    for property_iri, unit_iri in pairs:
        units[property_iri].add("" if unit_iri == _UNKNOWN_UNIT else unit_iri)
    return units


def _pair_stated_names(property_: MappingExpression, unit: MappingExpression) -> Iterator[tuple[str, str]]:
    """Yield the properties with their units, as far as the mapping itself lists them."""
    if isinstance(property_, ConstantTerm) and isinstance(unit, ConstantTerm):
        yield property_.value, unit.value
    elif isinstance(property_, LookupTableExpression) and isinstance(unit, ConstantTerm):
        yield from ((iri, unit.value) for _, iri in property_.table)
    elif isinstance(property_, LookupTableExpression) and isinstance(unit, LookupTableExpression):
        units = dict(unit.table) if unit.key == property_.key else {}
        yield from ((iri, units[name]) for name, iri in property_.table if name in units)


def describe_mixed_units(mapped_units: Mapping[str, set[str]], live_units: Mapping[str, str]) -> Iterator[str]:
    """Yield a warning for each property that a history would get in several units."""
    for property_, units in mapped_units.items():
        stated_units = units - {""}
        live_symbol = live_units.get(property_, "")
        if live_unit := find_unit_iri(live_symbol):
            if other_units := stated_units - {live_unit}:
                yield (
                    f"the mapping gives <{property_}> in {format_units(other_units)}, but the inputs record it in "
                    f'{live_symbol}, so totals would mix the two. Write unit = "{live_symbol}" with the `factor` and '
                    "`offset` that convert to it"
                )
        elif len(stated_units) > 1:
            yield (
                f"the mapping gives <{property_}> in {format_units(stated_units)}, and a history keeps no units. "
                "Write one `unit`, with the `factor` and `offset` that convert to it"
            )


def describe_unchecked_units(mapped_units: Mapping[str, set[str]], live_units: Mapping[str, str]) -> Iterator[str]:
    """Yield a note for each property whose unit in the inputs cannot be compared with the mapping's."""
    for property_, units in mapped_units.items():
        if (symbol := live_units.get(property_)) and ("" in units or not find_unit_iri(symbol)):
            yield f"the inputs record <{property_}> in {symbol}: if the file has another unit, write a `factor`"
