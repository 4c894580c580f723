"""Tests of the units that a draft finds in names, lines of units and status columns."""

from __future__ import annotations

import pytest
from support.drafts import list_readings, preview_draft

ROW = "2024-01-01 10:00,1.5,2.5\n"


def read_units(folder, text):
    """Return the property and the unit of each reading, in the order of the values."""
    (folder / "data.csv").write_text(text, encoding="utf-8")
    preview = preview_draft(folder / "data.csv")
    assert not preview.rejections
    return [(name, unit) for _, name, _, _, unit in sorted(list_readings(preview), key=lambda reading: reading[3])]


@pytest.mark.parametrize(
    "header",
    [
        "time,temp,sun\n,\u00b0C,min\n",
        ",\u00b0C,min\ntime,temp,sun\n",
        "Unit,\u00b0C,min\ntime,temp,sun\n",
        "Report\nUnit,[\u00b0C],[min]\n\ntime,temp,sun\n",
        "kind,air,light\n01049,Grad C,min\ntime,temp (2m),sun (last hour)\n",
        "time,temp (min),sun\n-,DEG C,MIN\n",
    ],
)
def test_line_of_units_above_or_below_the_names_is_used(tmp_path, header):
    assert read_units(tmp_path, header + ROW) == [("temp", "DEG_C"), ("sun", "MIN")]


@pytest.mark.parametrize("line", ["Phase,A,V", "Channel,1,1", "Room,hall,office"])
def test_other_line_above_the_names_gives_no_units(tmp_path, line):
    assert [unit for _, unit in read_units(tmp_path, f"{line}\ntime,x,y\n{ROW}")] == ["", ""]


@pytest.mark.parametrize(
    ("name", "label", "unit"),
    [
        ("LEVEL (M)", "LEVEL", "M"),
        ("FLOW [M3/S]", "FLOW", "M3-PER-SEC"),
        ("Pressure (hpa)", "Pressure", "HectoPA"),
        ("level\uff08m\uff09", "level", "M"),
        ("rain\u3010\u339c\u3011", "rain", "MilliM"),
        ("rh\uff3b\uff05\uff3d", "rh", "PERCENT"),
        ("Visitors (M)", "Visitors", ""),
        ("power (mw)", "power", ""),
        ("power (mW)", "power", ""),
        ("SUPPLY (MV)", "SUPPLY", ""),
    ],
)
def test_unit_in_another_case_or_width_is_found_unless_it_is_ambiguous(tmp_path, name, label, unit):
    assert read_units(tmp_path, f"time,{name},other\n{ROW}")[0] == (label, unit)


def test_unit_is_taken_from_a_status_column_only_if_all_rows_agree(tmp_path):
    text = "time,NO2,Status,CO,Status\n2024-01-01,1.5,V ugm-3,2.5,V mgm-3\n2024-01-02,1.6,P ugm-3 (BAM),2.6,V ppm\n"
    assert set(read_units(tmp_path, text)) == {("NO2", "MicroGM-PER-M3"), ("CO", "")}
