"""The table of readings by which a user checks a mapping, in the terminal and in the web interface."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

from triplewire.broker.values.units import QUDT_UNIT, SYMBOL_BY_UNIT_IRI
from triplewire.clients.historic.plain.preview import ImportPreview, Reading

READING_TABLE_HEADINGS: Final = ("sensor", "property", "time", "value", "unit")
MAX_TABLE_READINGS: Final = 12


def build_reading_table(readings: Sequence[Reading], base_iri: str) -> list[tuple[str, ...]]:
    """Return a few readings as rows of short texts, in their order.

    Each property is shown, if there is room. The last reading is always included, because a wrong order of day and
    month often shows only there. IRIs are shortened by `base_iri`, unless that is empty.
    """
    first_by_property: dict[str, int] = {}
    for index, reading in enumerate(readings):
        first_by_property.setdefault(reading.property, index)
    indexes = dict.fromkeys(
        [len(readings) - 1, *first_by_property.values(), *range(len(readings))[:MAX_TABLE_READINGS]]
    )
    chosen = sorted(list(indexes)[:MAX_TABLE_READINGS]) if readings else []
    return [_format_reading(readings[index], base_iri) for index in chosen]


def _format_reading(reading: Reading, base_iri: str) -> tuple[str, ...]:
    value = reading.value
    if "E" in value:
        with suppress(ValueError):
            value = repr(float(value)).removesuffix(".0")
    sensor, property_ = (
        unquote(re.sub(f"^{re.escape(base_iri)}(?:sensor/|property/)?", "", iri)) if base_iri else iri
        for iri in (reading.sensor, reading.property)
    )
    unit = SYMBOL_BY_UNIT_IRI.get(reading.unit) or reading.unit.replace(QUDT_UNIT, "unit:")
    return sensor, property_, reading.time, value, unit


def describe_reading_count(preview: ImportPreview) -> str:
    """Return a sentence that says how many readings the sources give, and how much of them was checked."""
    total = preview.total_readings
    checked = f"the first {preview.checked_rows:,} rows were checked"
    if total is None:
        return f"too large to count the readings; {checked}"
    if preview.is_estimate:
        return f"about {float(f'{total:.2g}'):,.0f} readings in all, judging by the size; {checked}"
    count = "1 reading" if total == 1 else f"{total:,} readings"
    return f"{count} in all" if preview.is_complete else f"{count} in all; {checked} for rejections"
