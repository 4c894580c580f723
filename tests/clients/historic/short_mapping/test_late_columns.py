"""Tests that a draft includes the columns whose values start late."""

from __future__ import annotations

import gzip
import tomllib

import pytest
from support.drafts import list_readings, preview_draft
from support.plain_mapping import draft_mapping_from_csv


def format_rows(cells, start=0):
    return "".join(f"{1_700_000_000 + 60 * number},{text}\n" for number, text in enumerate(cells, start))


@pytest.mark.slow
@pytest.mark.parametrize("gap", ["", "NaN"])
def test_column_that_starts_late_gets_its_unit_separator_and_codes(tmp_path, gap):
    rows = [f"1.5,{gap},"] * 1100 + ['1.5,"2,5 kW",roof', "1.5,-999,roof", '1.5,"3,5 kW",roof']
    (tmp_path / "data.csv").write_text("time,a,b,name\n" + format_rows(rows), encoding="utf-8")
    preview = preview_draft(tmp_path / "data.csv")
    readings = [(sensor, value, unit) for sensor, name, _, value, unit in list_readings(preview) if name != "a"]
    assert readings == [("data", 2.5, "KiloW"), ("data", 3.5, "KiloW")]
    assert not preview.rejections


@pytest.mark.slow
def test_column_that_starts_beyond_the_sample_is_drafted(tmp_path):
    rows = [f"1.5,,,{'x ' * 2500}"] * 900 + ["1.5,2.5,,x"]
    (tmp_path / "data.csv.gz").write_bytes(gzip.compress(f"time,a,b,c,note\n{format_rows(rows)}".encode()))
    mapping = tomllib.loads(draft_mapping_from_csv(tmp_path / "data.csv.gz"))
    assert [observation["value"] for observation in mapping["observation"]] == ["a", "b"]


@pytest.mark.parametrize("first_file", ["time,a\n1700000000,1.5\n", "time,a,b\n1700000000,1.5,\n"])
def test_column_that_only_a_later_file_fills_is_drafted(tmp_path, first_file):
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "1.csv").write_text(first_file, encoding="utf-8")
    (tmp_path / "data" / "2.csv").write_text("Time,noon\ntime,b,A,c,d,e\n1700000060,2.5,3.5,,,\n", encoding="utf-8")
    readings = list_readings(preview_draft(tmp_path / "data"))
    assert [(name, value) for _, name, _, value, _ in readings] == [("a", 1.5), ("a", 3.5), ("b", 2.5)]


def test_line_that_starts_like_the_header_does_not_hide_later_rows(tmp_path):
    rows = "".join(f"01/02/2024 {hour:02}:{minute:02},1.5,\n" for hour in range(20) for minute in range(60))
    (tmp_path / "data.csv").write_text(f"Date,Monday\nDate,a,b\n{rows}01/13/2024 00:00,1.5,2.5\n", encoding="utf-8")
    mapping = tomllib.loads(draft_mapping_from_csv(tmp_path / "data.csv"))
    assert mapping["time"]["formats"] == ["MM/dd/yyyy HH:mm"]
    assert [observation["value"] for observation in mapping["observation"]] == ["a", "b"]
