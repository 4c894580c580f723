"""The warnings about a history that would get a quantity in two units, from a backfill."""

from __future__ import annotations

import pytest

from triplewire.broker.config import Config, build_section
from triplewire.broker.config.short_form import find_units
from triplewire.clients.historic.loading.history_units import (
    describe_mixed_units,
    describe_unchecked_units,
    find_mapped_units,
)
from triplewire.clients.historic.mappings import read_mapping

OBSERVATION = 'sensor = "s"\nobservation = [{ value = "value", %s }]'
ENTITIES = """entities.column = "kind"
entities.value = "value"
entities.names.a = { sensor = "a", property = "energy", unit = "kWh" }
entities.names.b = { sensor = "b", property = "energy", unit = "%s" }"""


def build_config(**history_and_unit_by_input):
    inputs = {
        name: {"receive": True, "sensor": "id", "history": history, "values": {"energy": {"unit": unit}}}
        for name, (history, unit) in history_and_unit_by_input.items()
    }
    return build_section(Config, {"inputs": inputs})


@pytest.mark.parametrize(
    ("live_unit", "tables", "warning_count", "note_count"),
    [
        ("kWh", OBSERVATION % 'property = "energy", unit = "kW h"', 0, 0),
        ("kWh", OBSERVATION % 'property = "energy", unit = "Wh"', 1, 0),
        ("kWh", OBSERVATION % 'property = "other", unit = "Wh"', 0, 0),
        ("kWh", OBSERVATION % 'property = "energy"', 0, 1),
        ("therm", OBSERVATION % 'property = "energy", unit = "Wh"', 0, 1),
        ("kWh", OBSERVATION % 'property = { template = "{kind}" }, unit = { column = "unit" }', 1, 0),
        ("Wh", OBSERVATION % 'property = { template = "{kind}" }, unit = { column = "unit" }', 0, 0),
        ("kWh", ENTITIES % "kWh", 0, 0),
        ("kWh", ENTITIES % "Wh", 1, 0),
        ("", ENTITIES % "Wh", 1, 0),
    ],
)
def test_backfill_is_compared_with_the_inputs(tmp_path, live_unit, tables, warning_count, note_count):
    (tmp_path / "a.csv").write_text(
        "time,kind,value,unit\n2026-01-01T00:00Z,energy,1,Wh\n2026-01-01T00:00Z,power,1,W\n"
    )
    (tmp_path / "a.toml").write_text(
        f'base = "http://example.org/"\nsource.path = "a.csv"\ntime.column = "time"\n{tables}'
    )
    units = find_mapped_units(read_mapping(tmp_path / "a.toml")), find_units("h", build_config(a=("h", live_unit)))
    assert len(list(describe_mixed_units(*units))) == warning_count
    assert len(list(describe_unchecked_units(*units))) == note_count
