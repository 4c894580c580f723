"""An import stores what the file says, or stops with a doubt. Settling that doubt gives the right readings."""

import re
from pathlib import Path

import pytest
from support.drafts import list_readings
from support.spreadsheets import write_sheets

from triplewire.clients import cli
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import MANIFEST_FILE
from triplewire.clients.historic.plain.preview import preview_files

UTC = ("--zone", "UTC")
LEVELS = "time,Level\n2025-05-04T09:00Z,1.3\n2025-05-04T10:00Z,1.4\n"
ROOM = "room,time,t\nB\u00fcro,2025-05-04T09:00Z,21.5\n"


@pytest.fixture(autouse=True)
def working_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


def draft(content, *options):
    Path("a.csv").write_bytes(content if isinstance(content, bytes) else content.encode())
    assert cli.run(["import", "draft", "a.csv", "--out", "m.toml", "--force", *options]) == 0


def edit_mapping(pattern, replacement):
    Path("m.toml").write_text(re.sub(pattern, replacement, Path("m.toml").read_text("utf-8")), "utf-8")


def is_imported(*arguments):
    """Run the import up to its parts, which can be loaded only if they have a manifest."""
    code = cli.run(["import", "--mapping", "m.toml", "--no-spark", "--out", "parts", "--restart", *arguments])
    assert Path("parts", MANIFEST_FILE).exists() == (code == 0)
    Path("parts", MANIFEST_FILE).unlink(missing_ok=True)
    return code == 0


def read_last():
    return list_readings(preview_files(read_mapping(Path("m.toml"))))[-1]


@pytest.mark.parametrize(
    ("content", "options", "answer", "both_readings", "last"),
    [
        (
            "time,t\n2025-05-04 08:00,9\n",
            (),
            ("--zone", "Europe/Oslo"),
            ("08:00 UTC", "06:00 UTC"),
            ("2025-05-04T06:00:00Z", 9),
        ),
        (
            "time,t\n03/04/2025 08:00,1.3\n03/04/2025 09:00,1.4\n",
            UTC,
            ("--date-order", "mdy"),
            ("3 April", "4 March"),
            ("2025-03-04T09:00:00Z", 1.4),
        ),
        (
            "time,t\n05.01.2026,1\n05.02.2026,2\n",
            UTC,
            ("--date-order", "dmy"),
            ("5 January", "1 May"),
            ("2026-02-05T00:00:00Z", 2),
        ),
        (
            "Zeit;Z\u00e4hlerstand (kWh)\n13.01.2026;998\n14.01.2026;1.012\n15.01.2026;1.030\n",
            UTC,
            ("--decimal", "comma"),
            ("1.012,", "1012,"),
            ("2026-01-15T00:00:00Z", 1030),
        ),
        (
            "Zeit;a;kWh\n13.01.2026;1,5;998\n14.01.2026;2,5;1,012\n",
            UTC,
            ("--decimal", "point"),
            ("1.012,", "1012,"),
            ("2026-01-14T00:00:00Z", 1012),
        ),
        (
            "Zeit;kWh;p (hPa)\n13.01.2026;1,234;1.013\n",
            UTC,
            ("--decimal", "comma"),
            ("1.013,", "1013,"),
            ("2026-01-13T00:00:00Z", 1013),
        ),
        (
            LEVELS + "2025-05-04T11:00Z,9999\n",
            (),
            ("--missing=none",),
            ("missing value", "a reading"),
            ("2025-05-04T11:00:00Z", 9999),
        ),
        (
            LEVELS + "2025-05-04T11:00Z,-999\n",
            (),
            ("--missing=-999",),
            ("missing value", "a reading"),
            ("2025-05-04T10:00:00Z", 1.4),
        ),
        (
            "from,to,e\n2025-05-04T09:00Z,2025-05-04T10:00Z,3\n",
            (),
            ("--time-column", "to"),
            ("'from'", "'to'"),
            ("2025-05-04T10:00:00Z", 3),
        ),
        (
            "2025-05-04T09:00Z,1.5,4711\n",
            (),
            ("--column", "column 2"),
            ("column 2", "column 3"),
            ("2025-05-04T09:00:00Z", 1.5),
        ),
        (
            "Axis,3,red\n2025-05-04T09:00Z,1.5,\n",
            (),
            ("--header-line", "0"),
            ("line 1", "none"),
            ("2025-05-04T09:00:00Z", 1.5),
        ),
        (
            "device,Phone\nserial number,46D\n" + LEVELS,
            ("--as", "readings"),
            ("--sensor", "46D"),
            ("Phone", "46D"),
            ("2025-05-04T10:00:00Z", 1.4),
        ),
        (
            "time,t\n01.03.2025 06:00,4.1\n01.03.2025 18:00,5.2\n01.04.2025 06:00,6.3\n01.04.2025 18:00,7.4\n",
            UTC,
            ("--date-order", "dmy"),
            ("3 January", "1 March"),
            ("2025-04-01T18:00:00Z", 7.4),
        ),
        (
            LEVELS + "2025-05-04T11:00Z,ERR\n",
            (),
            ("--missing=ERR",),
            ("missing value", "a reading"),
            ("2025-05-04T10:00:00Z", 1.4),
        ),
        (
            '{"observed": [{"time": "2025-05-04T09:00Z", "t": 1.5}],'
            ' "forecast": [{"time": "2025-05-04T10:00Z", "t": 7}, {"time": "2025-05-04T11:00Z", "t": 8}]}',
            (),
            ("--records", "$.observed[*]"),
            ("observed", "forecast"),
            ("2025-05-04T09:00:00Z", 1.5),
        ),
        (
            '{"import": [{"time": "2025-05-04T09:00Z", "e": 7}], "export": [{"time": "2025-05-04T09:00Z", "e": 1}]}\n'
            '{"import": [{"time": "2025-05-04T10:00Z", "e": 8}], "export": [{"time": "2025-05-04T10:00Z", "e": 2}]}\n',
            ("--column", "e"),
            ("--records", "$.export"),
            ("import", "export"),
            ("2025-05-04T10:00:00Z", 2),
        ),
        (
            "time,tz,t\n2025-05-04 08:00,Europe/Oslo,9\n",
            (),
            ("--zone-column", "tz"),
            ("'tz'", "UTC"),
            ("2025-05-04T06:00:00Z", 9),
        ),
        (
            "time,t\n13/05/45 08:00,9\n",
            (*UTC, "--date-order", "dmy"),
            ("--first-year", "2000"),
            ("1901", "2099"),
            ("2045-05-13T08:00:00Z", 9),
        ),
        (
            "time,t,Validity\n2025-05-04T09:00Z,1.5,1\n2025-05-04T10:00Z,2.5,-1\n",
            ("--leave-out", "Validity"),
            ("--keep-flagged",),
            ("invalid", "--drop-flagged"),
            ("2025-05-04T10:00:00Z", 2.5),
        ),
    ],
    ids=[
        "zone",
        "slashes",
        "points",
        "thousands",
        "mixed locales",
        "two marks",
        "reading",
        "code",
        "two times",
        "no names",
        "header",
        "device",
        "first of the month",
        "word",
        "lists",
        "lists in lines",
        "zone column",
        "century",
        "flags",
    ],
)
def test_what_a_file_does_not_prove_stops_the_import_until_it_is_stated(
    capsys, *, content, options, answer, both_readings, last
):
    draft(content, *options)
    capsys.readouterr()
    assert not is_imported()
    message = capsys.readouterr().err
    assert all(text in message for text in (*both_readings, answer[0]))
    assert not is_imported("--force")
    assert is_imported("--accept-doubts")
    edit_mapping("# doubt:.*", "")
    assert is_imported()
    draft(content, *options, *answer)
    assert is_imported()
    assert read_last()[2:4] == last


@pytest.mark.parametrize(
    ("content", "last"),
    [
        ("Zeit;kWh\n05.01.2026;1,5\n05.02.2026;2,5\n", ("kWh", "2026-02-05T00:00:00Z", 2.5)),
        ("Zeit;a;b\n13.01.2026;1,5;1.012\n", ("b", "2026-01-13T00:00:00Z", 1012)),
        ("time,U\n2026-01-13,3.301\n2026-01-14,3.298\n", ("U", "2026-01-14T00:00:00Z", 3.298)),
        ("time,t\n03/04/2025 22:00,5\n03/04/2025 23:00,2\n03/05/2025 00:00,3\n", ("t", "2025-03-05T00:00:00Z", 3)),
        ("time,t\n20/03/21,5\n21/03/21,2\n01/04/21,3\n", ("t", "2021-04-01T00:00:00Z", 3)),
        ("Missing value: -999\n" + LEVELS + "2025-05-04T11:00Z,-999\n", ("Level", "2025-05-04T10:00:00Z", 1.4)),
        ("13.07.2026 08:00;1,5\n13.07.2026 09:00;2,5\n", ("column%202", "2026-07-13T09:00:00Z", 2.5)),
        (
            "Date:,2024-11-02,,,\nWell,Owner,Easting,Northing,Elevation\nW7,Council,219000,600000,104\n,,,,\nWell,Date,Level,,\nW7,2024-01-01,70,,\nW7,2024-01-02,71,,\n",
            ("Level", "2024-01-02T00:00:00Z", 71),
        ),
        (
            "Period:,2024-01-01,to:,2024-01-12\nGauge,Date,Level,Remark\nG1,2024-01-01,70,,\nG1,2024-01-02,71,,\n",
            ("Level", "2024-01-02T00:00:00Z", 71),
        ),
        (
            "Period:,2024-01-01,to:,2024-01-12\nGauge,Date,Level,Remark\nG1,2024-01-01,70,\nG1,2024-01-02,71,\n",
            ("Level", "2024-01-02T00:00:00Z", 71),
        ),
        ("Date,Time,Temp\n20240705,110000,16.0\n20240705,110100,16.1\n", ("Temp", "2024-07-05T11:01:00Z", 16.1)),
        ("Time,Level,Temperature,\n2023-09-19 10:00,10.0,4.5\n", ("Temperature", "2023-09-19T10:00:00Z", 4.5)),
    ],
    ids=[
        "monthly",
        "other column",
        "volts",
        "midnight",
        "sorted",
        "legend",
        "no header",
        "site",
        "period and comma",
        "period",
        "six digits",
        "last comma",
    ],
)
def test_what_a_file_proves_needs_no_question(content, last):
    draft(content, *UTC)
    assert is_imported("--max-rejected", "0")
    assert read_last()[:4] == ("a", *last)


@pytest.mark.parametrize("cells", [("192.168.178.101",) * 2, ("1.100.200", "1.100.201"), ('"1,2"', '"1,2,3"')])
def test_address_version_or_list_does_not_prove_a_decimal_comma(cells):
    draft("time,other,volts\n2025-05-04T09:00Z,{},1.012\n2025-05-04T10:00Z,{},1.034\n".format(*cells))
    assert is_imported("--accept-doubts")
    assert read_last()[1:4] == ("volts", "2025-05-04T10:00:00Z", 1.034)


def test_word_that_is_a_reading_is_stored_as_text():
    draft("Zeit;CO2 (ppm)\n2025-05-04T09:00Z;1,5\n2025-05-04T10:00Z;T\n2025-05-04T11:00Z;2,5\n", "--missing=none")
    assert is_imported("--max-rejected", "0")
    assert [reading.value for reading in preview_files(read_mapping(Path("m.toml"))).readings] == [
        "1.5E0",
        "T",
        "2.5E0",
    ]


def test_column_with_both_decimal_marks_is_a_doubt():
    content = "Zeit;t\n2025-05-04T09:00Z;1,5\n2025-05-04T10:00Z;2,5\n2025-05-04T08:00Z;3.5\n"
    draft(content)
    assert not is_imported("--max-rejected", "2")
    draft(content, "--decimal", "point")
    assert is_imported("--max-rejected", "2")
    assert read_last()[3] == 3.5


def test_zone_of_the_first_table_is_a_doubt_for_the_others():
    content = "".join(f"Site: {name}\ntime (UTC),t\n2025-05-04 09:00,1.5\n2025-05-04 10:00,2.5\n\n" for name in "AB")
    draft(content)
    assert not is_imported()
    draft(content, *UTC)
    assert is_imported()


def test_sheet_of_notes_beside_the_readings_is_no_doubt():
    write_sheets(Path("a.xlsx"), {"May": [["time", "t"], ["2025-05-04T09:00Z", 1.5]], "Notes": [["By Ann"], ["2025"]]})
    assert cli.run(["import", "draft", "a.xlsx", "--out", "m.toml"]) == 0
    assert is_imported()


def test_depths_at_the_same_times_are_suggested_as_a_part_of_the_sensor(capsys):
    rows = (f"2025-06-01T0{hour}:00Z,lake,{depth},{25 - depth}.{hour}\n" for hour in (8, 9) for depth in (3, 6, 9))
    draft("time,station,depth,t\n" + "".join(rows))
    assert "--sensor-column station --sensor-column depth" in capsys.readouterr().err


def test_column_of_remarks_is_not_suggested_as_the_sensor():
    draft("time,t,remark\n2025-05-04T09:00Z,1.5,\n2025-05-04T09:00Z,2.5,open\n", "--column", "t")
    assert preview_files(read_mapping(Path("m.toml"))).conflicts.separating_columns == ()


def test_refusal_of_a_sheet_of_notes_names_the_other_sheets(capsys):
    notes = [["Date", "Note"], ["2025-05-04", "installed"], ["2025-05-05", "cleaned"]]
    write_sheets(Path("a.xlsx"), {"Notes": notes, "May": [["time", "t"], ["2025-05-04T09:00Z", 1.5]]})
    assert cli.run(["import", "draft", "a.xlsx", "--as", "readings"]) == 1
    assert "--sheet May" in capsys.readouterr().err


def test_ip_address_is_no_reading():
    draft("time,ip,amps\n2025-05-04T09:00Z,192.168.178.101,1.5\n2025-05-04T10:00Z,192.168.178.101,2.5\n")
    assert read_last()[1] == "amps"


def test_column_that_is_left_out_still_proves_the_decimal_mark():
    draft('time,t,kWh\n2025-05-04T09:00Z,"21,5",1.012\n2025-05-04T10:00Z,"22,5",1.034\n', "--column", "kWh")
    assert read_last()[3] == 1034


def test_column_named_time_is_never_the_sensor():
    draft(
        "Date,Time,Temp\n20240705,90000,16.0\n20240705,100100,16.1\n20240706,90000,16.2\n20240706,100100,16.3\n", *UTC
    )
    assert not is_imported()
    assert 'sensor = "sensor/a"' in Path("m.toml").read_text()


def test_numbers_without_a_name_are_not_taken_for_the_sensor_unasked():
    content = "20240705,0700,16.0\n20240705,0705,16.5\n20240705,0810,17.5\n"
    draft(content, *UTC, "--column", "column 3")
    assert not is_imported()
    draft(content, *UTC, "--time-column", "column 1", "--time-column", "column 2")
    assert is_imported()
    assert read_last()[2:4] == ("2024-07-05T08:10:00Z", 17.5)


def test_damaged_byte_does_not_garble_the_names(capsys):
    draft(ROOM.encode() + b"B\xc3")
    assert read_last()[0] == "B\u00fcro"
    content = ROOM.encode() + b"B\xc3,2025-05-04T10:00Z,22.5\n"
    draft(content)
    assert not is_imported()
    assert "'B\u00fcro'" in capsys.readouterr().err
    draft(content, "--encoding", "UTF-8")
    assert is_imported("--max-rejected", "1")
    assert read_last()[0] == "B\u00fcro"


def test_draft_marks_an_encoding_that_is_neither_unicode_nor_windows_1252():
    draft(ROOM.encode("cp850"))
    assert re.search("encoding = .*# guess:.*B\ufffdro", Path("m.toml").read_text("utf-8"))
    assert not is_imported()
    draft(ROOM.encode("cp850"), "--encoding", "cp850")
    assert is_imported()
    assert read_last()[0] == "B\u00fcro"


def test_mapping_has_no_default_zone(capsys):
    draft("time,t\n2025-05-04 08:00,9\n", *UTC)
    edit_mapping("zone = .*", "")
    assert not is_imported("--accept-doubts")
    assert "zone =" in capsys.readouterr().err
    Path("a.csv").write_text("time,t\n2025-05-04 08:00+02:00,9\n")
    assert is_imported()


def test_zone_that_an_earlier_release_has_guessed_stops_the_import():
    draft("time,t\n2025-05-04 08:00,9\n", *UTC)
    edit_mapping(
        'zone = "UTC"', 'zone = "UTC"  # guess: the zone of the clock, such as "Europe/Berlin": the file does not say'
    )
    assert not is_imported()
    edit_mapping('zone = "UTC"', 'zone = "Europe/Oslo"')
    assert is_imported()


@pytest.mark.parametrize(
    ("first", "options", "second", "both_readings"),
    [
        ("Date/time UTC,t\n2025-05-04 08:00,9\n", ("--zone", "Europe/Oslo"), None, ("08:00 UTC", "06:00")),
        (
            "time,Level\n,m\n2025-05-04T08:00Z,1.2\n",
            (),
            "time,Level\n,cm\n2025-06-04T08:00Z,120\n",
            ("120 cm", "120 m"),
        ),
        (
            "time,Temp,Temp\nHeight,2,10\n2025-05-04T08:00Z,12.2,9.1\n",
            (),
            "time,Temp,Temp\nHeight,5,20\n2025-06-04T08:00Z,9.1,12.2\n",
            ("Temp 5", "Temp 2"),
        ),
        (LEVELS, (), LEVELS + "2025-05-04T10:00Z,7.4\n", ("1 observation",)),
        ("time,t\n1746345600,9\n", ("--time-format", "epoch_ms"), None, ("1970-01-21", "2025-05-04")),
        ("time,t\n2024-10-27 01:30,1\n2024-10-27 02:30,2\n", ("--zone", "Europe/Oslo"), None, ("repeated_hour",)),
    ],
    ids=["zone", "unit", "heights", "two values", "seconds", "repeated hour"],
)
def test_file_that_contradicts_its_mapping_stops_the_import(capsys, first, options, second, both_readings):
    draft(first, *options)
    Path("b.csv").write_text(second or first)
    capsys.readouterr()
    assert cli.run(["import", "b.csv", "--mapping", "m.toml", "--dry-run", "--out", "parts"]) == 0
    assert "doubt:" in capsys.readouterr().err
    assert not is_imported("b.csv")
    message = capsys.readouterr().err.partition("doubt:")[2]
    assert all(text in message for text in both_readings)
    assert is_imported("b.csv", "--accept-doubts")


@pytest.mark.parametrize(("choice", "time"), [("first", "2024-10-27T00:30:00Z"), ("second", "2024-10-27T01:30:00Z")])
def test_mapping_settles_the_repeated_hour(choice, time):
    draft("time,t\n2024-10-27 02:30,2\n", "--zone", "Europe/Oslo", "--repeated-hour", choice)
    assert is_imported()
    assert read_last()[2] == time


def test_later_file_may_correct_an_earlier_one_but_hides_no_conflict_within_a_file():
    draft(LEVELS)
    Path("b.csv").write_text(LEVELS.replace("1.3", "7.3"))
    assert is_imported("a.csv", "b.csv")
    Path("c.csv").write_text("time,Level\n2025-06-01T00:00Z,1\n2025-06-01T00:00Z,2\n")
    assert not is_imported("a.csv", "b.csv", "c.csv")


@pytest.mark.parametrize(
    "content",
    [
        "time,Level\n####,1.1\n####,1.15\n2025-05-04T09:00Z,1.3\n2025-05-04T10:00Z,1.4\n",
        f"Site: A\n{LEVELS}\nSite: B\ntime,Level\n####,1.1\n####,1.15\n2025-05-04T09:00Z,1.3\n",
    ],
)
def test_skipped_rows_count_as_rejected(content):
    draft(re.sub("####.*\n", "", content))
    Path("a.csv").write_text(content)
    assert not is_imported("--max-rejected", "1")
    assert is_imported("--max-rejected", "2")


@pytest.mark.parametrize(
    ("above", "time", "value"),
    [("Well,Owner,Easting\nW7,Council,219000", "Owner", "Easting"), ("Period:,2024-01-01,to:", "2024-01-01", "to:")],
)
def test_line_of_names_below_the_mapped_header_stops_the_import(capsys, above, time, value):
    Path("a.csv").write_text(f"{above}\nWell,Date,Level\nW7,2024-01-01,70\n")
    Path("m.toml").write_text(f"""
        base = "http://example.org/"
        sensor = "s"
        source.path = "a.csv"
        time = {{ column = "{time}", zone = "UTC" }}
        observation = [{{ property = "p", value = "{value}" }}]""")
    assert not is_imported("--max-rejected", "100%")
    assert "Well, Date, Level" in capsys.readouterr().err.partition("doubt:")[2]


def test_century_of_a_register_is_a_doubt():
    content = "id,name,expires\n1,Pump,31.12.27\n2,Valve,31.03.31\n"
    options = ("--as", "register", "--date-order", "dmy")
    draft(content, *options)
    assert not is_imported()
    draft(content, *options, "--first-year", "2000")
    mapping = read_mapping(Path("m.toml"))
    assert not mapping.doubts
    assert any(quad[2].startswith('"2031-03-31"') for quad in preview_files(mapping).quads)


def test_convention_for_dates_with_points_does_not_overrule_the_rows():
    content = "Zeit;t\n03.04.2025 22:00;1,5\n03.04.2025 23:00;2,5\n03.05.2025 00:00;3,5\n"
    draft(content, *UTC)
    assert not is_imported()
    assert read_last()[2] == "2025-03-05T00:00:00Z"


@pytest.mark.parametrize("hours", [(" 23:00", "", " 01:00"), ("", " 12:00", "")])
def test_date_alone_among_times_is_midnight(hours):
    days = (13, 14, 14) if hours[0] else (14, 14, 15)
    draft("Zeit;t\n" + "".join(f"{day}.04.2025{hour};1,5\n" for day, hour in zip(days, hours, strict=True)), *UTC)
    assert is_imported("--max-rejected", "0")
    times = [reading[2] for reading in list_readings(preview_files(read_mapping(Path("m.toml"))))]
    assert times == [f"2025-04-{day}T{hour.strip() or '00:00'}:00Z" for day, hour in zip(days, hours, strict=True)]


@pytest.mark.parametrize("options", [(), ("--header-line", "2")])
@pytest.mark.parametrize(
    ("header", "cells", "is_certain"),
    [
        ("Time,Level,Temp,,", "3.5,8.1", True),
        ("Time,Level,Temp", "3.5,8.1,,", True),
        ("Time,Level,Temp,Remark,Checked", "3.5,8.1", False),
        ("Time,Level,Temp", "3.5,8.1,ok,ok", False),
    ],
)
def test_header_of_another_width_than_its_rows_names_the_columns(header, cells, is_certain, options):
    content = f"Well 7\n{header}\n2025-05-04T09:00Z,{cells}\n2025-05-04T10:00Z,{cells}\n"
    draft(content, *options)
    assert is_imported() == is_certain
    assert is_imported("--accept-doubts", "--max-rejected", "0")
    assert read_last()[1:4] == ("Temp", "2025-05-04T10:00:00Z", 8.1)
    Path("b.csv").write_text(content.replace("Level,Temp", "Temp,Level"))
    assert not is_imported("b.csv", "--accept-doubts")


@pytest.mark.parametrize(
    ("content", "options"),
    [
        (LEVELS, ("--header-line", "2")),
        (LEVELS, ("--header-line", "9")),
        ("\n" + LEVELS, ("--header-line", "1")),
        ("Our stations\nid,name\n1,Park\n2,Zoo\n", ("--header-line", "1", "--as", "register")),
        ('[{"time": "2025-05-04T09:00Z", "level": 1.5}]', ("--header-line", "1")),
        (ROOM, ("--sensor-column", "room", "--leave-out", "room")),
        ("time,kind,a,b\n2025-05-04T09:00Z,x,1,2\n", ("--quantity-column", "kind", "--column", "a", "--column", "b")),
        (LEVELS, ("--leave-out", "nothing")),
        (LEVELS, ("--sheet", "May")),
        (LEVELS, ("--records", "$[*]")),
        ('[{"time": "2025-05-04T09:00Z", "level": 1.5}]', ("--records", "$.other[*]")),
        ("time,t\n2025-05-04 08:00,9\n", ("--zone-column", "t")),
    ],
)
def test_option_that_cannot_be_obeyed_is_an_error(content, options):
    Path("a.csv").write_text(content, "utf-8")
    assert cli.run(["import", "draft", "a.csv", "--out", "m.toml", *options]) in (1, 2)
    assert not Path("m.toml").exists()
