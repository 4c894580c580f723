"""Tests of the questions, options and warnings of `triplewire import draft`, and of the doubts about zones."""

import os
import pty
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pandas as pd
import pytest
from support import preloaded
from support.spreadsheets import write_sheets

from triplewire.clients import SparqlClient, cli

READINGS = "time,place_of_it,temp,rh\n2024-07-01 12:00,lab,21.5,40\n2024-07-01 13:00,lab,22.5,41\n"
STATED = "Site: North\nUTC offset: +01:00\n\ntime,temp,note\n2024-07-01 12:00,21.5,\n2024-07-01 13:00,22.5,\n"
REGISTER = "station_id,name,installed,docks\n007,Harbour,2020-05-04 10:30,30\n008,Park,2021-06-14 11:00,18\n"
SURVEY = "Gebaeude,time,area\nNord,2024-07-01 12:00,21.5\nSued,2024-07-02 13:00,22.5\n"
APPLIANCES = "Appliance,time,temp,rh\nfridge,2024-07-01T12:00:03Z,4.5,40\nfreezer,2024-07-01T12:00:17Z,-18.5,41\n"
END_OF_INPUT = "\x04"


@pytest.fixture(autouse=True)
def working_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    Path("lab.csv").write_text(READINGS)


def run_on_terminal(arguments, answers, **streams):
    """Run `triplewire import` on a pseudo-terminal, and return its exit code. A further question aborts it."""
    ours, theirs = pty.openpty()
    streams = {"stdin": theirs, "stdout": theirs, "stderr": theirs} | streams
    with preloaded.Popen(
        [sys.executable, "-P", "-m", "triplewire.clients", "import", *arguments], **streams
    ) as process:
        os.close(theirs)
        os.write(ours, ("".join(f"{answer}\n" for answer in answers) + END_OF_INPUT).encode())
        try:
            while os.read(ours, 65536):
                pass
        except OSError:
            pass  # Reading a pty fails once the other side is closed.
    os.close(ours)
    return process.returncode


def draft_on_terminal(answers, *options, file="lab.csv"):
    assert run_on_terminal(["draft", file, "--out", "m.toml", *options], answers) == 0
    return Path("m.toml").read_text()


def summarize(text):
    mapping = tomllib.loads(text)
    return mapping["time"].get("zone"), mapping["sensor"], [table["value"] for table in mapping["observation"]]


@pytest.mark.slow
def test_sheet_and_sensor_per_column_are_not_asked_again():
    write_sheets("lab.xlsx", {"About": [["A lab"]], "Data": [line.split(",") for line in READINGS.splitlines()]})
    options = ["--sheet", "Data", "--sensor-per-column", "level", "--zone", "UTC", "--column", "rh"]
    mapping = tomllib.loads(draft_on_terminal([], *options, file="lab.xlsx"))
    assert mapping["source"]["sheet"] == "Data"
    assert mapping["observation"] == [{"sensor": "sensor/rh", "property": "level", "value": "rh"}]


@pytest.mark.slow
def test_roles_are_asked_until_the_user_confirms_them():
    Path("lab.csv").write_text(APPLIANCES, "utf-8")
    assert run_on_terminal(["draft", "lab.csv", "--out", "m.toml"], ["", "", "1 sensor", ""]) == cli.EXIT_INTERRUPTED
    text = draft_on_terminal(["9 sensor", "1 device", "1 sensor", "3,4 out", "yes", "temp value", "yes"])
    assert summarize(text) == (None, {"column": "Appliance"}, ["temp"])
    assert not re.search("# (?:guess|doubt):", text)


@pytest.mark.slow
def test_sensor_can_be_renamed_and_its_confirmed_name_is_no_guess():
    Path("lab.csv").write_text(APPLIANCES, "utf-8")
    text = draft_on_terminal(["rename cold store", "yes"])
    assert summarize(text) == (None, "sensor/cold%20store", ["temp", "rh"])
    assert not re.search("# (?:guess|doubt):", text)


@pytest.mark.slow
def test_plain_table_is_asked_only_for_its_zone():
    text = draft_on_terminal(["", "Europe/Rom", "Europe/Rome"])
    assert summarize(text) == ("Europe/Rome", "sensor/lab", ["temp", "rh"])


@pytest.mark.slow
def test_options_replace_the_questions_with_and_without_a_terminal(capsys):
    options = ("--zone", "+01:00", "--sensor", "roof top", "--column", "temp")
    text = draft_on_terminal([], *options)
    assert summarize(text) == ("+01:00", "sensor/roof%20top", ["temp"])
    assert cli.run(["import", "draft", "lab.csv", *options]) == 0
    assert capsys.readouterr() == (text, "")


@pytest.mark.slow
def test_answers_and_options_overrule_every_guess(capsys):
    Path("lab.csv").write_text(
        "sent,taken,gate,entries,temp\n"
        "2024-07-09T08:00Z,Jul 01 2024 12h,7.5,0031690,21.5\n"
        "2024-07-09T09:00Z,Jul 01 2024 13h,7.5,0031715,22.5\n"
    )
    pattern = "MMM dd yyyy HH'h'"
    text = draft_on_terminal(["sent, temp out", "taken time", "gate sensor", "entries value", "yes", pattern, "UTC"])
    assert summarize(text) == ("UTC", {"column": "gate"}, ["entries"])
    assert tomllib.loads(text)["time"] == {"column": "taken", "formats": [pattern], "zone": "UTC"}
    options = ["--time-column", "taken", "--time-format", pattern, "--zone", "UTC"]
    assert cli.run(["import", "draft", "lab.csv", *options, "--sensor-column", "gate", "--column", "entries"]) == 0
    assert capsys.readouterr() == (text, "")


@pytest.mark.slow
def test_file_without_guessed_values_needs_a_choice(capsys):
    Path("lab.csv").write_text("time,entries\n2024-07-01T12:00Z,0031690\n2024-07-01T13:00Z,0031715\n")
    assert cli.run(["import", "draft", "lab.csv", "--out", "m.toml"]) == 1
    assert "--column" in capsys.readouterr().err
    assert summarize(draft_on_terminal(["entries value", "yes"]))[2] == ["entries"]


@pytest.mark.parametrize(("content", "other_kind"), [(SURVEY, "--as register"), (REGISTER, "--as readings")])
def test_guessed_kind_names_the_option_for_the_other(content, other_kind, capsys):
    Path("lab.csv").write_text(content)
    assert cli.run(["import", "draft", "lab.csv"]) == 0
    assert other_kind in capsys.readouterr().err


@pytest.mark.parametrize(
    ("content", "options"), [(READINGS, ()), (SURVEY, ("--sensor-column", "Gebaeude", "--column", "area"))]
)
def test_repeated_sensor_or_chosen_columns_leave_no_doubt_about_the_kind(content, options, capsys):
    Path("lab.csv").write_text(content)
    assert cli.run(["import", "draft", "lab.csv", *options]) == 0
    assert "--as register" not in capsys.readouterr().err


def test_glob_is_drafted_and_its_mapping_reads_all_files(capsys):
    Path("hall.csv").write_text(READINGS)
    assert cli.run(["import", "draft", "*.csv", "--out", "m.toml", "--column", "rh"]) == 0
    assert summarize(Path("m.toml").read_text())[1] == {"column": "$file"}
    assert capsys.readouterr().out.count("hasSimpleResult") == 4


def test_failed_draft_names_the_line_that_it_took_for_the_header(capsys):
    rows = "".join(f"2024-02-{day}T00:00Z,1.5\n" for day in (28, 30, 31))
    Path("lab.csv").write_text("remark\n" * 76 + f"time,t\n{rows}")
    assert cli.run(["import", "draft", "lab.csv"]) == 0
    assert " 77 " in capsys.readouterr().err


@pytest.mark.slow
def test_nothing_is_asked_that_the_file_states():
    Path("lab.csv").write_text(STATED)
    assert summarize(draft_on_terminal([])) == ("+01:00", "sensor/North", ["temp"])


@pytest.mark.slow
def test_register_gets_its_zone_ids_and_columns():
    Path("lab.csv").write_text(REGISTER)
    (description,) = tomllib.loads(draft_on_terminal(["Europe/Oslo", "name", "2, installed"]))["description"]
    assert description["sensor"] == {"column": "name"}
    assert description["properties"] == {
        "installed": {"column": "installed", "datatype": "dateTime", "zone": "Europe/Oslo"}
    }


@pytest.mark.slow
def test_files_of_a_folder_can_name_the_sensors():
    Path("rooms").mkdir()
    for name in ("lab", "hall"):
        Path(f"rooms/{name}.csv").write_text(READINGS)
    assert summarize(draft_on_terminal(["UTC", "yes"], file="rooms"))[1] == {"column": "$file"}


@pytest.mark.slow
def test_unanswered_question_writes_no_mapping():
    assert run_on_terminal(["draft", "lab.csv", "--out", "m.toml"], []) == cli.EXIT_INTERRUPTED
    assert not Path("m.toml").exists()


@pytest.mark.slow
@pytest.mark.parametrize("stream", ["stdout", "stdin"])
def test_nothing_is_asked_if_a_stream_is_redirected(stream):
    assert run_on_terminal(["draft", "lab.csv"], [], **{stream: subprocess.DEVNULL}) == 0


@pytest.mark.parametrize(
    ("options", "code"),
    [
        (["--zone", "Mars"], 2),
        (["--column", "time"], 2),
        (["--column", "nothing"], 2),
        (["--time-column", "nothing"], 1),
        (["--time-column", "time", "--as", "register"], 2),
        (["--sensor", " "], 2),
        (["--sensor", "a", "--sensor-column", "place_of_it"], 2),
        (["--sensor-column", "nothing"], 1),
    ],
)
def test_invalid_option_writes_no_mapping(options, code):
    assert cli.run(["import", "draft", "lab.csv", "--out", "m.toml", *options]) == code
    assert not Path("m.toml").exists()


@pytest.mark.parametrize("out", [[], ["--out", "m.toml"]])
def test_draft_that_rejects_too_many_rows_says_so(out, capsys):
    Path("lab.csv").write_text("time,t\n" + "".join(f"2024-02-{day}T00:00Z,1.5\n" for day in range(20, 32)))
    assert cli.run(["import", "draft", "lab.csv", *out]) == 0
    assert capsys.readouterr().err.count("WARNING") == 1


@pytest.mark.parametrize("out", [[], ["--out", "m.toml"]])
def test_register_whose_rows_conflict_says_so(out, capsys):
    Path("lab.csv").write_text("URI,name\nurn:s:1,Park\nurn:s:2,Zoo\nurn:s:2,Harbour\n")
    assert cli.run(["import", "draft", "lab.csv", *out]) == 0
    assert capsys.readouterr().err.count("WARNING") == 1


def test_saved_draft_reports_a_conflict_beyond_the_dry_run(monkeypatch, capsys):
    monkeypatch.setattr(
        "triplewire.clients.historic.plain.preview.preview_files.__kwdefaults__", {"max_values": 2, "max_quads": 9}
    )
    Path("lab.csv").write_text(
        "time,t\n" + "".join(f"2024-02-0{day}T00:00Z,{day}.5\n" for day in "1234") + "2024-02-01T00:00Z,9.5\n"
    )
    assert cli.run(["import", "draft", "lab.csv", "--out", "m.toml"]) == 0
    assert Path("m.toml").read_text().startswith("# FAILED")
    assert capsys.readouterr().err.count("WARNING") == 1


@pytest.mark.slow
def test_backfill_in_two_units_needs_a_confirmation_on_a_terminal(site, site_broker):
    rows = "sensor.old,1500,2024-07-01T12:00Z\nsensor.new,1.6,2024-07-01T13:00Z\n"
    Path("meters.csv").write_text(f"entity_id,state,last_changed\n{rows}")
    Path("m.toml").write_text("""
        base = "http://example.org/"
        source = { path = "meters.csv" }
        time = { column = "last_changed" }
        entities.column = "entity_id"
        entities.value = "state"
        entities.names."sensor.old" = { sensor = "old", property = "energy", unit = "Wh" }
        entities.names."sensor.new" = { sensor = "new", property = "energy", unit = "kWh" }""")
    arguments = ["--mapping", "m.toml", "--no-spark", "--history", "readings", "--url", site_broker.http]
    assert run_on_terminal(arguments, [""]) == 1
    assert not site.client.points("readings")
    assert run_on_terminal([*arguments, "--accept-doubts"], []) == 0
    assert len(site.client.points("readings")) == 2


@pytest.mark.slow
def test_contradicted_zone_needs_a_confirmation_on_a_terminal_and_stops_elsewhere(empty_broker, capsys):
    Path("lab.csv").write_text(STATED)
    Path("next.csv").write_text(STATED.replace("+01:00", "+02:00"))
    assert cli.run(["import", "draft", "lab.csv", "--out", "m.toml"]) == 0
    assert "WARNING" not in capsys.readouterr().err
    arguments = ["next.csv", "--mapping", "m.toml", "--no-spark", "--url", empty_broker.http]

    with SparqlClient(empty_broker.http) as client:
        assert run_on_terminal(arguments, [""]) == 1
        assert not client.ask("ASK { ?s ?p ?o }")
        assert cli.run(["import", *arguments]) == 1
        assert not client.ask("ASK { ?s ?p ?o }")
        assert run_on_terminal(arguments, ["y"]) == 0
        assert client.ask("ASK { ?s ?p ?o }")
    assert capsys.readouterr().err.count("doubt:") == 1


@pytest.mark.parametrize("sample", ["logs/a.csv", "logs", "logs/*.csv"])
def test_force_replaces_a_mapping_but_never_the_data(tmp_path, sample):
    data, mapping = tmp_path / "logs/a.csv", tmp_path / "a.toml"
    data.parent.mkdir()
    data.write_text("sensor,time,level\na,2024-05-14T10:00:00Z,1.5\n")
    mapping.write_text("edited")
    command = ["import", "draft", str(tmp_path / sample), "--out"]
    assert cli.run([*command, str(data), "--force"]) == 1
    assert cli.run([*command, str(mapping)]) == 1
    assert mapping.read_text() == "edited"
    assert cli.run([*command, str(mapping), "--force"]) == 0
    assert 'value = "level"' in mapping.read_text()


@pytest.mark.parametrize("options", [[], ["--as", "readings"]])
@pytest.mark.parametrize(
    "text",
    [
        "entity_id,unit,2026-05-14T00:00:00.000Z,2026-05-14T01:00:00.000Z\nsensor.a,kWh,0.4,0.3\nsensor.b,kWh,0,0.1\n",
        "Meter;14.05.2026;15.05.2026\nNorth;1,5;2,5\nSouth;;3,5\n",
        "date,00:00,00:30\n2026-05-14,0.4,0.3\n2026-05-15,0.2,0.1\n",
    ],
)
def test_table_with_a_column_for_each_time_gets_a_recipe_that_works(capsys, text, options):
    Path("wide.csv").write_text(text)
    assert cli.run(["import", "draft", "wide.csv", *options]) == 1
    output = capsys.readouterr().err
    assert "--as" not in output
    table = pd.read_csv("wide.csv", sep=";" if ";" in text else ",")
    eval(re.search(r"table\.melt.*\)", output)[0], {"table": table}).to_csv("long.csv", index=False)
    assert cli.run(["import", "draft", "long.csv", *options]) == 0
    output = capsys.readouterr()
    assert "[[observation]]" in output.out
    assert "failed" not in output.err


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("time,1/2/10,1/2/11\n2026-05-14T08:00:00Z,1.5,2\n2026-05-14T09:00:00Z,2.5,3\n", '"1/2/11"'),
        ("time,1:10,1:11\n2026-05-14T08:00:00Z,1.5,2\n2026-05-14T09:00:00Z,2.5,3\n", '"1:11"'),
        (
            "time,sensor,t\n" + "".join(f"2026-05-14T0{h}:00:00Z,1:1{r},{h}.{r}\n" for h in "123" for r in "123"),
            '\nsensor = { column = "sensor" }',
        ),
        ("date,time,1:10,1:11\n2026-05-14,08:00,1.5,2\n2026-05-14,09:00,2.5,3\n", '"1:11"'),
        ("date,Temp 07:00,Temp 14:00\n2026-05-14,1.5,2\n2026-05-15,2.5,3\n", '"Temp 14:00"'),
        (
            "time,room,t\n" + "".join(f"2026-05-14T0{h}:00:00Z,B1:1{r},{h}.{r}\n" for h in "123" for r in "123"),
            '\nsensor = { column = "room" }',
        ),
    ],
)
def test_names_that_resemble_times_are_drafted_as_names(capsys, text, expected):
    Path("data.csv").write_text(text)
    assert cli.run(["import", "draft", "data.csv"]) == 0
    assert expected in capsys.readouterr().out


def test_failed_draft_of_readings_does_not_point_back_to_a_register(capsys):
    Path("things.csv").write_text("id,name,docks\n7,Harbour,30\n8,Park,18\n")
    cli.run(["import", "draft", "things.csv"])
    assert "--as readings" in capsys.readouterr().err
    cli.run(["import", "draft", "things.csv", "--as", "readings"])
    assert "--as register" not in capsys.readouterr().err


@pytest.mark.slow
def test_terminal_asks_about_each_doubt():
    Path("lab.csv").write_text("Zeit;kWh\n03/04/2025;998\n04/04/2025;1.012\n")
    mapping = tomllib.loads(draft_on_terminal(["3", "1", "2"], "--zone", "UTC", "--sensor", "meter"))
    assert mapping["time"]["formats"] == ["dd/MM/yyyy"]
    assert mapping["observation"][0]["grouping"] == "."
    assert "# doubt:" not in Path("m.toml").read_text()


def test_draft_names_the_lists_whose_groups_it_merges(capsys):
    stations = ", ".join(
        f'{{"name": "s{n}", "log": [["2027-01-01T01:00:00Z", {n}], ["2027-01-01T02:00:00Z", 5]]}}' for n in (1, 2)
    )
    Path("levels.json").write_text(f'{{"stations": [{stations}]}}')
    cli.run(["import", "draft", "levels.json", "--out", "m.toml"])
    assert "$.stations[*]" in capsys.readouterr().err
