"""Tests that both engines and the draft accept rows that lack only unused last cells."""

import tomllib

import pytest

from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.parts.output import MappingRunSettings
from triplewire.clients.historic.parts.report import RejectedRowLimit
from triplewire.clients.historic.plain.preview import preview_files
from triplewire.clients.historic.plain.run import run_mapping_without_spark
from triplewire.clients.historic.short_mapping.drafting import draft_mapping

MAPPING = """
base = "http://e/"
sensor = {sensor}
source = {{ path = "a.csv", {source} }}
time = {{ column = "time", zone = "UTC" }}
observation = [{{ property = "t", value = "t" }}]
"""
TABLE = """North
time,t,flag,note
2024-01-01,1.5,G,new
2024-01-02,2.5,G
2024-01-03,3.5,
2024-01-04,4.
2024-01-05
2024-01-06,6.5,"G
"""


def write_mapping(folder, table, sensor='"roof"', source="multiline = false"):
    (folder / "a.csv").write_text(table)
    (folder / "m.toml").write_text(MAPPING.format(sensor=sensor, source=source))
    return read_mapping(folder / "m.toml")


@pytest.mark.parametrize("engine", ["plain", pytest.param("spark", marks=pytest.mark.slow)])
@pytest.mark.parametrize("multiline", ["false", "true"])
def test_only_rows_that_end_in_an_unused_cell_are_accepted(tmp_path, request, engine, multiline):
    mapping = write_mapping(tmp_path, TABLE.rpartition("2024-01-06")[0], source=f"multiline = {multiline}")
    arguments = (mapping, {}, str(tmp_path / "out"), MappingRunSettings(None, RejectedRowLimit.parse("100")))
    if engine == "spark":
        from triplewire.clients.historic.mapping_run import run_mapping

        report = run_mapping(request.getfixturevalue("spark"), *arguments)
    else:
        report = run_mapping_without_spark(*arguments)
    assert (report.observations, report.reasons) == (3, {"too few columns": 2})


@pytest.mark.parametrize(
    ("settings", "values"),
    [
        ({}, ["1.5", "2.5", "3.5"]),
        ({"sensor": '{ column = "$title" }'}, ["1.5", "2.5", "3.5"]),
        ({"sensor": '{ column = "note" }'}, ["1.5"]),
        ({"source": 'drop = { flag = ["Y"] }'}, ["1.5"]),
    ],
)
def test_any_use_of_a_column_makes_it_required(tmp_path, settings, values):
    readings = preview_files(write_mapping(tmp_path, TABLE, **settings)).readings
    assert [float(reading.value) for reading in readings] == list(map(float, values))


def test_blank_cell_of_aligned_columns_does_not_shift_a_value(tmp_path):
    table = "time       t   p   flag note\n2024-01-01 1.5 990 G    new\n2024-01-02     991 G    new\n"
    preview = preview_files(write_mapping(tmp_path, table, source='delimiter = "whitespace"'))
    assert (len(preview.readings), len(preview.rejections)) == (1, 1)


@pytest.mark.parametrize("remark_count", [2, 20])
def test_draft_finds_the_header_above_rows_with_and_without_remarks(tmp_path, remark_count):
    rows = [
        f"2024-01-{day:02};00:00:00;{day}.5;G" + (";;checked" if day <= remark_count else "") for day in range(1, 29)
    ]
    head = ["Name;Number;Network;Height", "North;98735;Main;2.0", "", "Date;Time (UTC);Irradiance;Quality;;Remarks"]
    (tmp_path / "a.csv").write_text("\n".join([*head, *rows]))
    draft = draft_mapping(tmp_path / "a.csv")
    assert [entry["value"] for entry in tomllib.loads(draft.text)["observation"]] == ["Irradiance"]
    (tmp_path / "m.toml").write_text(draft.text)
    preview = preview_files(read_mapping(tmp_path / "m.toml"))
    assert (len(preview.readings), preview.rejections) == (28, [])
