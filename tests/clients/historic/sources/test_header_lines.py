"""A column keeps its meaning from one export to the next, or the import refuses the file."""

import re
from random import Random

import pytest
from support.drafts import list_readings
from support.spark import shared_session

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.plain.preview import preview_files
from triplewire.clients.historic.plain.run import run_mapping_without_spark
from triplewire.clients.historic.plan import override_source_paths
from triplewire.clients.historic.short_mapping.drafting import draft_mapping

# Each column has its own value, so a value tells which column was read.
VALUES = {
    ("Battery", "Voltage", "V"): 52,
    ("Battery", "Current", "A"): 3,
    ("Battery", "Power", "W"): 156,
    ("Charger", "Voltage", "V"): 54,
    ("Charger", "Power", "W"): 400,
}
MORE_VALUES = VALUES | {("Battery", "Starter voltage", "V"): 12, ("Aux", "Voltage", "V"): 5}
LAYOUTS = ("time on top", "time below", "merged cells", "units only")


def write_export(path, columns, layout="time on top", offset="+01:00"):
    devices, quantities, units = map(list, zip(*columns, strict=True))
    if layout == "merged cells":
        devices = [name if name != left else "" for left, name in zip(["", *devices], devices, strict=False)]
    lines = {
        "time on top": [["time", *devices], [f"Europe/Vienna ({offset})", *quantities], ["", *units]],
        "units only": [["time", *quantities], ["", *units]],
    }.get(layout, [["", *devices], ["time", *quantities], ["", *units]])
    lines += [[f"2026-01-14 0{hour}:00:00", *(f"{MORE_VALUES.get(each, 0)}.5" for each in columns)] for hour in (1, 2)]
    path.write_text("".join(f"{','.join(line)}\n" for line in lines))
    return path


def save_draft(path):
    path.with_suffix(".toml").write_text(draft_mapping(path).text)
    return read_mapping(path.with_suffix(".toml"))


def read_meanings(mapping, path):
    preview = preview_files(override_source_paths(mapping, {mapping.sources[0].name: str(path)}))
    assert not preview.rejections
    return {(quantity, value, unit) for _, quantity, _, value, unit in list_readings(preview)}


@pytest.mark.parametrize("layout", LAYOUTS[:3])
def test_draft_reads_the_same_columns_wherever_an_export_has_them(tmp_path, layout):
    mapping = save_draft(write_export(tmp_path / "may.csv", VALUES, layout))
    expected = {(f"{device}%20{name}", value + 0.5, unit) for (device, name, unit), value in VALUES.items()}
    for seed in range(5):
        columns = Random(seed).sample(list(MORE_VALUES), len(MORE_VALUES))
        assert read_meanings(mapping, write_export(tmp_path / "june.csv", columns, layout, "+02:00")) == expected


@pytest.mark.parametrize("layout", LAYOUTS)
def test_export_with_another_unit_is_refused(tmp_path, layout):
    mapping = save_draft(write_export(tmp_path / "may.csv", VALUES, layout))
    columns = [(device, name, "kW" if unit == "W" else unit) for device, name, unit in VALUES]
    with pytest.raises(SourceError, match=r"Power \(?W"):
        read_meanings(mapping, write_export(tmp_path / "june.csv", columns, layout))


def test_draft_of_a_folder_has_the_columns_of_all_files(tmp_path):
    (tmp_path / "in").mkdir()
    write_export(tmp_path / "in/1.csv", VALUES)
    write_export(tmp_path / "in/2.csv", sorted(MORE_VALUES))
    expected = {
        (f"{device} {name}".replace(" ", "%20"), value + 0.5) for (device, name, _), value in MORE_VALUES.items()
    }
    assert {meaning[:2] for meaning in read_meanings(save_draft(tmp_path / "in"), tmp_path / "in")} == expected


@pytest.mark.parametrize(
    ("first", "same", "other"),
    [
        ("time,T,T", "time;T;T;rh", "time,rh,T,T"),
        ("time,T,T", "time,T,T", "time,T,T,T"),
        ("time,a,,b", "time,a,,c,b", "time,b,,a"),
    ],
)
def test_draft_that_selects_by_position_refuses_another_header(tmp_path, first, same, other):
    def write(name, header):
        row = re.sub("[^,;]*([,;])", r"1.5\1", header.removeprefix("time")[1:] + ",")[:-1]
        (tmp_path / name).write_text(f"{header}\n2026-01-14 01:00{header[4]}{row}\n")
        return tmp_path / name

    mapping = save_draft(write("first.csv", first))
    expected = read_meanings(mapping, tmp_path / "first.csv")
    (tmp_path / "first.csv").unlink()
    assert read_meanings(mapping, write("same.csv", same)) == expected
    with pytest.raises(SourceError, match="expected_header"):
        read_meanings(mapping, write("other.csv", other))


@pytest.mark.parametrize(
    ("first", "second", "setting"),
    [
        ("time,t,t", "time,t,t\n,offline,offline", ""),
        ("time,t,t", "Time,t,t", ""),
        (",Exported in May,\ntime,t,t", ",Exported in June,\ntime,t,t", 'expected_header = ["time", "t", "t"]'),
    ],
)
def test_columns_that_have_not_moved_are_accepted(tmp_path, first, second, setting):
    (tmp_path / "in").mkdir()
    (tmp_path / "in/1.csv").write_text(f"{first}\n2026-01-14T01:00:00Z,1.5,2.5\n")
    (tmp_path / "in/2.csv").write_text(f"{second}\n2026-01-14T02:00:00Z,3.5,4.5\n")
    (tmp_path / "in/without_rows.csv").write_text("time,rh,t,t\n")
    (tmp_path / "m.toml").write_text(f"""
        base = "http://e/"
        sensor = "s"
        time = {{ column = "time", zone = "UTC" }}
        observation = [{{ property = "t", value = "t (2)" }}]
        [source]
        path = "in"
        format = "csv"
        {setting}""")
    run_mapping_without_spark(read_mapping(tmp_path / "m.toml"), {"in": str(tmp_path / "in")}, str(tmp_path / "out"))
    lines = b"".join(NQuadsPartFiles(str(tmp_path / "out")).read_lines())
    assert sorted(re.findall(rb'hasSimpleResult> "([0-9.]+)', lines)) == [b"2.5", b"4.5"]


def test_draft_that_lists_the_columns_refuses_another_header(tmp_path):
    rows = '"1",2026-01-14 01:00,1.5,2.5\n"2",2026-01-14 02:00,1.5,2.5\n'
    (tmp_path / "first.csv").write_text(f"time,a,b\n{rows}")
    (tmp_path / "other.csv").write_text(f"time,b,a\n{rows}")
    mapping = save_draft(tmp_path / "first.csv")
    assert len(read_meanings(mapping, tmp_path / "first.csv")) == 2
    with pytest.raises(SourceError, match="expected_header"):
        read_meanings(mapping, tmp_path / "other.csv")


@pytest.mark.parametrize("engine", ["plain", pytest.param("spark", marks=pytest.mark.slow)])
def test_earlier_mapping_keeps_its_iris_and_is_checked_against_its_own_file(tmp_path, tmp_path_factory, engine):
    def run(column, name):
        (tmp_path / "m.toml").write_text(f"""
            base = "http://e/"
            sensor = "s"
            source = {{ path = "may.csv" }}
            time = {{ column = "time", zone = "UTC" }}
            observation = [{{ property = "Battery%20%282%29", value = "{column}" }}]""")
        out = str(tmp_path_factory.mktemp("out"))
        arguments = read_mapping(tmp_path / "m.toml"), {"may.csv": str(tmp_path / name)}, out
        if engine == "spark":
            from triplewire.clients.historic.mapping_run import run_mapping

            run_mapping(shared_session(tmp_path_factory), *arguments)
        else:
            run_mapping_without_spark(*arguments)
        return list(NQuadsPartFiles(out).read_lines())

    write_export(tmp_path / "may.csv", VALUES)
    write_export(tmp_path / "june.csv", VALUES, offset="+02:00")
    write_export(tmp_path / "july.csv", [("Battery", "Starter voltage", "V"), *VALUES])
    lines = run("Battery (2)", "june.csv")
    assert sum(b"Battery%20%282%29" in line and b'"3.5E0"' in line for line in lines) == 2
    assert run("Battery Current (A)", "july.csv") == lines
    with pytest.raises(SourceError, match="Starter voltage"):
        run("Battery (2)", "july.csv")
