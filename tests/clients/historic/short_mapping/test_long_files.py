"""Tests of drafts for files whose rows name their property."""

from __future__ import annotations

import pytest
from support.drafts import preview_draft

from triplewire.broker.values.namespaces import XSD
from triplewire.clients.historic.lexical import SOSA_SIMPLE_RESULT


def preview_rows(folder, header, rows):
    lines = [f"a;2024-05-01T08:{minute:02}:00Z;{row}" for minute, row in enumerate(rows)]
    (folder / "data.csv").write_text("\n".join([f"device;time;{header}", *lines]) + "\n", encoding="utf-8")
    return preview_draft(folder / "data.csv")


@pytest.mark.parametrize("name", ["level", "Air Temp", "PM2.5", "in/out", "ex:a#1", "Füllung", "a{b}%20"])
def test_property_has_the_iri_of_a_column_with_its_name(tmp_path, name):
    (from_row,) = preview_rows(tmp_path, "quantity;value", [f"{name};1.5"]).readings
    (from_column,) = preview_rows(tmp_path, name, ["1.5"]).readings
    assert from_row.property == from_column.property


def test_states_are_readings_but_a_word_among_numbers_is_a_gap(tmp_path):
    rows = ["level;1,5;m", "level;error;m", "door;OPEN;", "door;half open;", "door;n/a;", "leak;False;"]
    preview = preview_rows(tmp_path, "quantity;value;unit", rows)
    values = [quad[2] for quad in preview.quads if quad[1] == SOSA_SIMPLE_RESULT]
    assert values == [f'"1.5E0"^^<{XSD}double>', '"OPEN"', '"half open"', f'"false"^^<{XSD}boolean>']
    assert [bool(reading.unit) for reading in preview.readings] == [True, False, False, False]
    assert not preview.rejections


def test_text_among_numbers_is_rejected_if_no_property_has_states(tmp_path):
    preview = preview_rows(tmp_path, "quantity;value", ["level;1.5", "level;2.5", "level;too low"])
    assert len(preview.rejections) == 1
