"""Next month's export is read with this month's mapping, unless its columns have really moved."""

import json
import re
from dataclasses import dataclass
from random import Random
from urllib.parse import unquote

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

UNITS = {"Level": "m", "Flow": "m3/s", "Power": "kW"}
MONTHS = {5: "May", 6: "June"}


@dataclass
class Report:
    """A kind of export. Each column is a place, a quantity and a value, which tells what column was read."""

    columns: list[tuple[str, str, float]]
    above: list[str]
    below: list[str]

    @classmethod
    def choose(cls, rng):
        quantities = rng.choice([rng.sample, lambda names, k: rng.choices(names, k=k)])(list(UNITS), k=3)
        places = rng.sample(["North", "Inverter 2", "Roof"], 3)
        columns = list(zip(places, quantities, [11.5, 22.5, 33.5], strict=True))
        above = rng.sample(["title", "period", "totals", "status"], rng.randint(0, 2))
        below = rng.sample(["status", "units", "totals", "day"], rng.randint(0, 3))
        line = rng.choice(["places", "places", "serial numbers", None])
        if line and rng.random() < 0.5:
            above.append(line)
        elif line:
            below.insert(rng.randint(0, len(below)), line)
        return cls(columns, above, below)

    def write(self, path, month, columns, end=""):
        places, quantities, values = zip(*columns, strict=True)
        lines = {
            "title": [f"Report for {MONTHS[month]}", "", "", ""],
            "period": ["", f"{MONTHS[month]} 2026", "", ""],
            "totals": ["", *(str(value * month) for value in values)],
            "status": ["Data status", *["Approved" if month == 5 else "Provisional"] * 3],
            "day": ["Last checked", *(f"{int(value) // 2} {MONTHS[month]}" for value in values)],
            "units": ["Unit", *map(UNITS.get, quantities)],
            "places": ["", *places],
            "serial numbers": ["", *(f"SN {int(value)}.7" for value in values)],
            "names": ["time", *quantities],
        }
        header = [",".join(lines[name]) for name in (*self.above, "names", *self.below)]
        rows = [f"2026-0{month}-14T0{hour}:00:00Z,{','.join(map(str, values))}{end}" for hour in range(4)]
        path.write_text("\n".join([*header, *rows, ""]))
        return path


def preview_export(mapping_file, path):
    mapping = read_mapping(mapping_file)
    return preview_files(override_source_paths(mapping, {mapping.sources[0].name: str(path)}))


def read_properties(mapping_file, path):
    """Return the property and the unit of each value."""
    preview = preview_export(mapping_file, path)
    return {(value, unquote(name), unit) for _, name, _, value, unit in list_readings(preview)}


@pytest.mark.slow
@pytest.mark.parametrize("first_seed", range(0, 200, 20))
def test_each_reading_keeps_its_property_unless_the_file_is_refused_for_moved_columns(tmp_path, first_seed):
    for rng in map(Random, range(first_seed, first_seed + 20)):
        report = Report.choose(rng)
        may, june, mapping = tmp_path / "may.csv", tmp_path / "june.csv", tmp_path / "may.toml"
        mapping.write_text(draft_mapping(report.write(may, 5, report.columns)).text)
        expected = read_properties(mapping, may)
        assert len(expected) == len({name for _, name, _ in expected}) == 3, report
        for value, name, _ in expected:
            place, quantity, _ = next(column for column in report.columns if column[2] == value)
            assert set(name.split()) <= {quantity, *place.split(), "(1)", "(2)", "(3)"}, report
            assert name == quantity or len({column[1] for column in report.columns}) < 3, report
        assert draft_mapping(report.write(may, 5, report.columns, end=",")).text == mapping.read_text(), report
        may.unlink()

        report.write(june, 6, report.columns, end=rng.choice(["", ",", ", "]))
        assert read_properties(mapping, june) == expected, report
        (tmp_path / "june.toml").write_text(draft_mapping(june).text)
        assert read_properties(tmp_path / "june.toml", june) == expected, report

        moved = rng.sample(report.columns, 3)
        has_places = {"places", "serial numbers"} & {*report.above, *report.below}
        if has_places or len({column[1] for column in moved}) == 3:  # Otherwise no line need show the move.
            try:
                assert read_properties(mapping, report.write(june, 6, moved)) == expected, (report, moved)
            except SourceError:
                assert moved != report.columns
                assert "expected_header" in mapping.read_text(), report


def write_mapping(folder, values, expected_header=None, time="time"):
    observations = ", ".join(f'{{ property = "p{index}", value = "{value}" }}' for index, value in enumerate(values))
    (folder / "m.toml").write_text(f"""
        base = "http://e/"
        sensor = "s"
        time = {{ column = "{time}" }}
        observation = [{observations}]
        [source]
        path = "may.csv"
        {f"expected_header = {json.dumps(expected_header)}" if expected_header else ""}""")
    return folder / "m.toml"


def write_export(path, header, end=""):
    path.write_text(header.replace("|", "\n") + "".join(f"\n2026-05-14T0{hour}:00:00Z,1.5,2.5{end}" for hour in (1, 2)))
    return path


@pytest.mark.parametrize(
    "case",
    [
        # as 1.0.0 drafted
        (",May 2026,|time,T,T", ["T (1)", "T (2)"], None, ",June 2026,|time,T,T", "time,rh,T"),
        ("time,T,T|,in,out|,ok,ok", ["T (1)", "T (2)"], None, "time,T,T|,in,out|,new,new", "time,T,T|,out,in|,new,new"),
        (",10 m,50 m|time,v,v", ["v (1)", "v (2)"], None, ",10 m,50 m|time,v,v|,ok,ok", ",50 m,10 m|time,v,v"),
        # as 1.1.0 drafted
        ("", ["T (1)", "T (2)"], ["time", "May 2026 T", "May 2026 T"], ",June 2026,|time,T,T", "time,rh,T"),
        ("", ["T (1)", "T (2)"], ["time", "T good", "T good"], "time,T,T|,good,new", "time,T,rh|,good,good"),
        ("", ["Level good (m)", "Flow good (m3/s)"], None, "time,Level,Flow|Status,new,good|,m,m3/s",
         "time,Level,Flow|Status,new,new|,cm,l/s"),
        ("", ["Level geprüft (m)", "Flow geprüft (m3/s)"], None, "time,Level,Flow|Freigabe,roh,roh|Unit,m,m3/s",
         "time,Level,Flow|Freigabe,roh,roh|Unit,Elle,Fuder"),
        ("", ["T in good", "T out good"], None, "time,T,T|,in,out|Flag,new,new", "time,T,T|,in,roof|Flag,new,new"),
        ("", ["T good in", "T new out"], None, "time,T,T|Status,raw,bad|Place,in,out",
         "time,T,T|Status,new,new|Place,in,in"),
        ("", ["A in", "B out"], None, "time,A,B|Direction,in,out", "time,A,B|Direction,out,in"),
        ("", ["T 51.5", "T 52.5"], None, "time,T,T|Total,53.5,61.5", "time,T,T|Total,52.5,61.5"),
        ("", ["51.5 kWh", "52.5 kWh"], None, ",53.5,61.5|time,kWh,kWh", ",53.5,61.5|time,kWh,kW"),
        ("", ["10 m v", "50 m v"], None, ",10 m,50 m|time,v,v", ",50 m,80 m|time,v,v"),
        ("", ["G in Nm3/h", "G out Nm3/h"], None, "time,G,G|,in,out|,Nm3/h,Nm3/h", "time,G,G|,in,out|,scfm,scfm"),
        ("", ["A in (kWh)", "B out (kWh)"], None, "time,A,B|,in,out|,kWh,kWh", "time,A,B|,out,in|,kWh,kWh"),
        ("", ["T Max", "v Mean"], None, "time,T,v|,Max,Mean", "time,T,v|,Min,Gust"),
        ("", ["T 4712 good", "T 4711 good"], None, "time,T,T|,4712,4711|Status,new,new", "time,T,rh|,4711,4712"),
        ("", ["North T", "South T"], None, ",North,South|time,T,T", ",East,|time,T,T"),
    ],
)  # fmt: skip
def test_mapping_of_an_earlier_release_reads_the_next_export(tmp_path, case):
    may, values, expected_header, june, refused = case
    mapping = write_mapping(tmp_path, values, expected_header)
    if may:
        write_export(tmp_path / "may.csv", may)
    assert read_properties(mapping, write_export(tmp_path / "june.csv", june)) == {(1.5, "p0", ""), (2.5, "p1", "")}
    with pytest.raises(SourceError):
        read_properties(mapping, write_export(tmp_path / "june.csv", refused))


@pytest.mark.parametrize(
    ("header", "moved"),
    [
        (",Room 1.01,,Room 1.02,|time,T,rh,T,rh", ",Room 1.02,,Room 1.01,|time,T,rh,T,rh"),
        (",2 m,10 m,50 m,80 m|time,v,v,v,v", ",10 m,50 m,80 m,99 m|time,v,v,v,v"),
        ("time,T,T,T,T|Depth,10,30,50,70", "time,T,T,T,T|Depth,30,10,50,70"),
    ],
)
def test_columns_that_differ_only_in_numbers_are_read_and_refused_once_they_move(tmp_path, header, moved):
    def write(name, lines):
        rows = "".join(f"\n2026-05-14T0{hour}:00:00Z,1.5,2.5,3.5,4.5" for hour in range(3))
        (tmp_path / name).write_text(lines.replace("|", "\n") + rows)
        return tmp_path / name

    mapping = tmp_path / "m.toml"
    mapping.write_text(draft_mapping(write("may.csv", header)).text)
    assert {value for value, _, _ in read_properties(mapping, write("june.csv", header))} == {1.5, 2.5, 3.5, 4.5}
    with pytest.raises(SourceError, match="another header"):
        read_properties(mapping, write("june.csv", moved))


def test_position_is_not_taken_for_an_outdated_name(tmp_path):
    with pytest.raises(SourceError):
        read_properties(write_mapping(tmp_path, ["T (2)"]), write_export(tmp_path / "june.csv", "time,T,rh|,new,new"))


def test_outdated_names_are_refused_once_their_serial_numbers_move(tmp_path):
    mapping = write_mapping(tmp_path, ["T 4711 good", "T 4712 good"])
    with pytest.raises(SourceError):
        read_properties(mapping, write_export(tmp_path / "june.csv", "time,T,T|,4712,4711|Status,new,new"))


def test_outdated_name_does_not_take_a_column_that_the_mapping_reads_by_its_own_name(tmp_path):
    mapping = write_mapping(tmp_path, ["Power", "Power factor"])
    with pytest.raises(SourceError, match="Power factor"):
        read_properties(mapping, write_export(tmp_path / "june.csv", "time,Power,Flow|Status,new,new"))


def test_mapping_that_took_a_status_for_the_names_reads_the_next_export_with_a_doubt(tmp_path):
    mapping = write_mapping(tmp_path, ["Checked Level (m)", "Checked Flow (m3/s)"], time="Status")
    may = write_export(tmp_path / "may.csv", "Status,Checked,Checked|time,Level,Flow|,m,m3/s")
    june = write_export(tmp_path / "june.csv", "Status,Raw,Raw|time,Level,Flow|,m,m3/s")
    assert read_properties(mapping, may) == {(1.5, "p0", ""), (2.5, "p1", "")}
    assert not preview_export(mapping, may).doubts
    assert read_properties(mapping, june) == {(1.5, "p0", ""), (2.5, "p1", "")}
    assert any("Raw Level m" in text and "Checked Level (m)" in text for text in preview_export(mapping, june).doubts)
    with pytest.raises(SourceError):
        read_properties(mapping, write_export(june, "Status,Raw,Raw|time,Depth,Flow|,m,m3/s"))


def test_mapping_of_an_earlier_release_reads_its_own_file_with_the_status_twice(tmp_path):
    mapping = write_mapping(tmp_path, ["ok (m)", "ok (kW)"], time="Status")
    may = write_export(tmp_path / "may.csv", "Status,ok,ok|time,Level,Power|Status,ok,ok|Unit,m,kW")
    assert read_properties(mapping, may) == {(1.5, "p0", ""), (2.5, "p1", "")}


@pytest.mark.parametrize("lines", ["Status,{},{}|Place,In,Out", "Place,In,Out|Data status,{},{}"])
def test_status_that_tells_columns_apart_by_chance_is_no_part_of_a_name(tmp_path, lines):
    mapping = tmp_path / "m.toml"
    mapping.write_text(draft_mapping(write_export(tmp_path / "may.csv", "time,T,T|" + lines.format("ok", "new"))).text)
    june = write_export(tmp_path / "june.csv", "time,T,T|" + lines.format("ok", "ok"))
    assert read_properties(mapping, june) == {(1.5, "T In", ""), (2.5, "T Out", "")}


@pytest.mark.parametrize(
    ("lines", "rejected_count"),
    [
        ("Total,51.5,52.5|Unit,kWh,kWh", 0),
        ("Unit,kWh,kWh|Total,51.5,52.5", 1),
        ("Total,51.5,52.5", 1),
        (",51.5,52.5", 1),
        ("n/a,1,2", 1),
    ],
)
def test_totals_directly_above_the_rows_are_a_rejected_row(tmp_path, lines, rejected_count):
    write_export(tmp_path / "may.csv", f"time,A,B|{lines}")
    preview = preview_files(read_mapping(write_mapping(tmp_path, ["A", "B"])))
    assert (len(preview.readings), len(preview.rejections)) == (4, rejected_count)


@pytest.mark.parametrize(
    ("header", "values", "caption"),
    [("time,A,B|#REF!,1,2", ["A", "B"], "#REF!"), ("time,A,B|NaT,1,2|?,-,-", ["A", "B"], "NaT"),
     ("time,T,T|--,1,2", ["T (1)", "T (2)"], "--"), ("time,A,B|ERR,1,1|ERR,1,-", ["A", "B"], "ERR"),
     ("time,A,B|,°C,%|NOTSET,20.5,41|time,A,B|,°C,%", ["A", "B"], "NOTSET")],
)  # fmt: skip
def test_first_row_with_a_damaged_time_is_rejected(tmp_path, header, values, caption):
    mapping = write_mapping(tmp_path, values, expected_header=header.partition("|")[0].split(","))
    assert len(read_properties(mapping, write_export(tmp_path / "may.csv", header))) == 2
    assert any(repr(caption) in message for message in preview_export(mapping, tmp_path / "may.csv").rejections)


@pytest.mark.parametrize(
    ("header", "old", "new"),
    [("time,Level,Tide|,{},m", "m", "cm"), ("Unit,{},kW|time,Gas,Heat", "kWh", "MWh"),
     ("time,Sun,Wind|Status,ok,ok|Unit,{},kW", "W", "kW"), ("time,T,T|,{},degC|,Avg,Max", "degC", "degF"),
     ("time,Level,Current|Unit,{},A", "cm", "m"), ("time,Level,Tide|UTC,{},m", "cm", "m")],
)  # fmt: skip
def test_changed_unit_in_a_line_of_units_is_reported_unless_the_mapping_converts(tmp_path, header, old, new):
    mapping = tmp_path / "m.toml"
    draft = draft_mapping(write_export(tmp_path / "may.csv", header.format(old))).text
    june = write_export(tmp_path / "june.csv", header.format(new))
    mapping.write_text(draft.replace("\nunit =", "\nfactor = 0.5\nunit =", 1))
    assert not preview_export(mapping, june).doubts
    mapping.write_text(draft)
    assert not preview_export(mapping, tmp_path / "may.csv").doubts
    assert len(preview_export(mapping, june).doubts) == 1


def test_changed_unit_is_reported_if_the_line_of_units_lacks_its_last_cell(tmp_path):
    mapping = tmp_path / "m.toml"
    mapping.write_text(draft_mapping(write_export(tmp_path / "may.csv", "time,Level,Count|,cm,")).text)
    (doubt,) = preview_export(mapping, write_export(tmp_path / "june.csv", "time,Level,Count|,m")).doubts
    assert "1.5 m " in doubt and "1.5 cm " in doubt


@pytest.mark.parametrize(
    ("header", "drafted_unit", "mapped_unit"),
    [("Logger,HOBO|Channel,1|time,Temp (°C),RH (%)", "°C", "°C"), ("Elevation unit,ft|time,Temp (°C),RH (%)", "%", "%"),
     ("time,P1 (kW),P2 (kW)|Phase,A,A", "kW", "kW"), ("time,Temp,RH|,°C,%", "%", "%RH"),
     ("time,Temp,Pressure|,°C,mbar", "mbar", "hPa"), ("time,Temp,Pressure|,degrees,mbar", "degrees", "°C"),
     ("time,Temp,RH|,°C,%", "%", "http://example.org/percent"), ("time,Temp,Salinity|UTC,degC,1", "1", "1"),
     ("time,Temp,RH|Serial,4711,4712|Unit,°C,%", "%", "%"), ("time,T,T|Unit,°C,°C|Depth,10,30", "°C", "°C")],
)  # fmt: skip
def test_correct_header_is_not_reported(tmp_path, header, drafted_unit, mapped_unit):
    mapping, may = tmp_path / "m.toml", write_export(tmp_path / "may.csv", header)
    draft = draft_mapping(may).text
    assert f'unit = "{drafted_unit}"' in draft
    mapping.write_text(draft.replace(f'unit = "{drafted_unit}"', f'unit = "{mapped_unit}"'), "utf-8")
    assert len(read_properties(mapping, may)) == 2
    preview = preview_export(mapping, may)
    assert (preview.doubts, preview.rejections) == ([], [])


def test_other_numbers_above_columns_that_nothing_else_tells_apart_are_reported(tmp_path):
    mapping = tmp_path / "m.toml"
    mapping.write_text(draft_mapping(write_export(tmp_path / "may.csv", ",Room 1.01,Room 1.02|time,T,T")).text)
    june = write_export(tmp_path / "june.csv", ",Room 1.01,Room 1.02|time,T,T|Status,new,new")
    assert not preview_export(mapping, june).doubts
    (message,) = preview_export(mapping, write_export(june, ",Room 1.01,Room 2.07|time,T,T")).doubts
    assert "Room 2.07" in message and "Room 1.02" in message


def test_outdated_names_are_not_told_apart_by_order_once_another_column_has_moved(tmp_path):
    mapping, june = write_mapping(tmp_path, ["P 5 May", "P 11 May", "Level"]), tmp_path / "june.csv"
    june.write_text("time,P,P,Level\nChecked,5 June,11 June,16 June\n2026-06-14T01:00:00Z,1,2,3\n")
    assert read_properties(mapping, june) == {(1, "p0", ""), (2, "p1", ""), (3, "p2", "")}
    june.write_text("time,Level,P,P\nChecked,16 June,11 June,5 June\n2026-06-14T01:00:00Z,3,2,1\n")
    with pytest.raises(SourceError):
        read_properties(mapping, june)


@pytest.mark.parametrize("metadata", ["Time step,hourly,mean", "Date range,From,To"])
def test_metadata_about_the_times_is_not_taken_for_the_names(tmp_path, metadata):
    may = write_export(tmp_path / "may.csv", f"{metadata}|Position,17.5,3.5|Fecha,Level,Flow")
    (tmp_path / "m.toml").write_text(draft_mapping(may).text)
    assert read_properties(tmp_path / "m.toml", may) == {(1.5, "Level", ""), (2.5, "Flow", "")}


def test_outdated_names_are_read_if_the_sensor_follows_the_values(tmp_path):
    mapping, june = write_mapping(tmp_path, ["P 5 May", "P 11 May"]), tmp_path / "june.csv"
    mapping.write_text(re.sub(r"(?m)^sensor *=.*", 'sensor = { column = "station" }', mapping.read_text()))
    june.write_text("time,P,P,station\nChecked,5 June,11 June,\n2026-06-14T01:00:00Z,1,2,roof\n")
    assert read_properties(mapping, june) == {(1, "p0", ""), (2, "p1", "")}


def test_rows_of_a_file_without_any_time_are_rejected_and_not_taken_for_totals(tmp_path):
    (tmp_path / "may.csv").write_text("time,A,B\nMonday,1.5,2.5\n")
    assert preview_files(read_mapping(write_mapping(tmp_path, ["A", "B"]))).rejections


@pytest.mark.parametrize("end", ["", ";"])
def test_hours_as_columns_are_refused_whatever_ends_the_rows(tmp_path, end):
    rows = "".join(f'"{day}/09/2025";"0,114";"0,121";"0,128"{end}\n' for day in (14, 15))
    (tmp_path / "meter.csv").write_text(f"Giorno;00:00-01:00;01:00-02:00;02:00-03:00\n{rows}")
    with pytest.raises(SourceError, match="melt"):
        draft_mapping(tmp_path / "meter.csv")


@pytest.mark.slow
def test_spark_reads_a_changed_status_and_a_final_separator_alike(tmp_path, tmp_path_factory):
    from triplewire.clients.historic.mapping_run import run_mapping

    mapping = read_mapping(write_mapping(tmp_path, ["Level good (m)", "Flow good (m3/s)"]))
    paths = {"may.csv": str(write_export(tmp_path / "june.csv", "time,Level,Flow|Status,new,new|,m,m3/s", end=","))}
    run_mapping(shared_session(tmp_path_factory), mapping, paths, str(tmp_path / "spark"))
    run_mapping_without_spark(mapping, paths, str(tmp_path / "plain"))
    spark, plain = (sorted(NQuadsPartFiles(str(tmp_path / name)).read_lines()) for name in ("spark", "plain"))
    assert spark == plain
    assert sum(b"hasSimpleResult" in line for line in plain) == 4
