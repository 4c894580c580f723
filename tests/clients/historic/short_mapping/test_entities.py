"""The table `[entities]` of a short mapping, and its draft for an export of Home Assistant."""

from __future__ import annotations

import gzip
import tomllib
from functools import partial

import pytest
from support.drafts import preview_draft
from support.spark import shared_session

from triplewire.clients.historic.doubts import describe_unchecked_guesses
from triplewire.clients.historic.errors import MappingError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.parts.output import MappingRunSettings
from triplewire.clients.historic.parts.report import RejectedRowLimit
from triplewire.clients.historic.plain.preview import preview_files
from triplewire.clients.historic.plain.run import run_mapping_without_spark
from triplewire.clients.historic.point_mapping import PointMapping
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.short_mapping.live_series import LiveSeries
from triplewire.clients.historic.short_mapping.register_drafting import draft_register

EX = "http://example.org/"
T1, T2, T3 = (f"2026-01-0{day}T00:00:00Z" for day in (1, 2, 3))
EXPORT = f"""entity_id,state,last_changed,current_temperature,hvac_action,temperature
sensor.relay_energy,815050,{T1}
sensor.relay_energy,815051,{T2}
sensor.relay_energy,unavailable,{T3}
sensor.relay_energy_today,7,{T1}
sensor.cellar_temperature,68,{T1}
climate.valve,heat,{T1},20.5,heating,21
climate.valve,heat,{T2},,idle,21
binary_sensor.door_contact,on,{T1}
binary_sensor.door_contact,off,{T2}
binary_sensor.door_contact,unknown,{T3}
select.fan,auto,{T1}
select.fan,none,{T2}
"""
MAPPING = """
base = "http://example.org/"
source.path = "past.csv"
time.column = "last_changed"

[entities]
column = "entity_id"
value = "state"

[entities.names]
"""
LINES = """
"sensor.relay_energy" = { sensor = "Relay 1", property = "energy", unit = "kWh", factor = 0.001 }
"sensor.cellar_temperature" = { sensor = "<urn:a>", property = "temperature", factor = "5/9", offset = "-160/9" }
"climate.valve" = [
  { sensor = "a/valve", property = "heating", value = "hvac_action", on = "heating", off = "idle" },
  { sensor = "a/valve", property = "temperature", value = "current_temperature" },
]
"binary_sensor.door_contact" = { sensor = "Door", property = "contact", on = "off", off = "on" }
"select.fan" = { sensor = "Fan", property = "running", on = "high", off = "none" }
"""


@pytest.fixture
def export(tmp_path):
    (tmp_path / "past.csv").write_text(EXPORT)
    return tmp_path / "past.csv"


def read_entities(export, lines):
    export.with_suffix(".toml").write_text(MAPPING + lines)
    return read_mapping(export.with_suffix(".toml"))


def list_readings(preview):
    return [
        (each.sensor.removeprefix(f"{EX}sensor/"), each.property.removeprefix(EX), each.value, each.unit.split("/")[-1])
        for each in preview.readings
    ]


def build_series(sensor, quantity, last_value, unit=""):
    return LiveSeries(f"{EX}sensor/{sensor}", EX + quantity, last_value, unit)


def draft_names(export, *live_series):
    return tomllib.loads(draft_mapping(export, None, live_series).text)["entities"]["names"]


def test_each_entity_is_read_by_its_own_line(export):
    preview = preview_files(read_entities(export, LINES))
    assert list_readings(preview) == [
        ("Relay%201", "energy", "8.1505E2", "KiloW-HR"),
        ("Relay%201", "energy", "8.15051E2", "KiloW-HR"),
        ("urn:a", "temperature", "2.0E1", ""),
        ("a%2Fvalve", "heating", "true", ""),
        ("a%2Fvalve", "temperature", "2.05E1", ""),
        ("a%2Fvalve", "heating", "false", ""),
        ("Door", "contact", "false", ""),
        ("Door", "contact", "true", ""),
        ("Fan", "running", "false", ""),
    ]
    (rejection,) = preview.rejections
    assert "auto" in rejection


@pytest.mark.parametrize("uses_spark", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_report_counts_only_the_gaps_of_listed_entities(export, tmp_path, tmp_path_factory, uses_spark):
    mapping = read_entities(export, LINES)
    run = run_mapping_without_spark
    if uses_spark:
        from triplewire.clients.historic.mapping_run import run_mapping

        run = partial(run_mapping, shared_session(tmp_path_factory))
    report = run(mapping, {}, str(tmp_path / "out"), MappingRunSettings(None, RejectedRowLimit.parse("1")))
    assert (report.filtered, report.reasons) == (1, {"unknown state": 1})
    assert report.missing_cells == {"state": 2, "current_temperature": 1}
    lines = {line.decode().strip() for line in NQuadsPartFiles(str(tmp_path / "out")).read_lines()}
    assert lines == {f"{' '.join(quad)} ." for quad in preview_files(mapping).quads}


@pytest.mark.slow
def test_points_are_the_same_on_spark(export, tmp_path, tmp_path_factory):
    from triplewire.clients.historic.mapping_run import run_mapping

    plan = read_entities(export, "\n".join(line for line in LINES.splitlines() if "relay" in line or "door" in line))
    points = PointMapping(plan, ("sensor", "property"), ("key_sensor", "key_property"))
    run_mapping(shared_session(tmp_path_factory), points, {}, str(tmp_path / "spark"))
    run_mapping_without_spark(points, {}, str(tmp_path / "plain"))
    on_spark, plain = (sorted(NQuadsPartFiles(str(tmp_path / name)).read_lines()) for name in ("spark", "plain"))
    assert on_spark == plain
    assert len(plain) == 4


def test_two_entities_that_give_one_series_different_values_conflict(export):
    line = '{ sensor = "Relay", property = "energy" }'
    mapping = read_entities(export, f'"sensor.relay_energy" = {line}\n"sensor.relay_energy_today" = {line}')
    assert preview_files(mapping).conflicts is not None


@pytest.mark.parametrize(
    ("line", "key"),
    [
        ("", "entities.names"),
        ('a = { property = "p" }', "a.sensor"),
        ('a = { sensor = "s", property = "p", on = "x" }', "a.on"),
        ('a = { sensor = "s", property = "p", on = "x", off = "X" }', "a.on"),
        ('a = { sensor = "s", property = "p", on = "x", off = "y", factor = 2 }', "a.on"),
        ('a = { sensor = "s", property = "p", on = [["x"]], off = "y" }', "a.on"),
        ('a = { sensor = "s", property = "p", offset = "1/0" }', "a.offset"),
        ('a = { sensor = "s", property = "p", factor = 0.5555555555555556, offset = 1 }', "a.factor"),
        ('a = { sensor = "s", property = "p", quantity = "q" }', "a.quantity"),
        ('a = [{ sensor = "s", property = "p" }, { sensor = "s", property = "q" }]', r"a\[2\].value"),
    ],
)
def test_invalid_line_is_refused_with_its_key(export, line, key):
    with pytest.raises(MappingError, match=key):
        read_entities(export, line)


def test_draft_without_a_broker_keeps_every_value(export):
    assert draft_register(export) is None
    preview = preview_draft(export)
    assert not preview.rejections
    readings = list_readings(preview)
    assert len(readings) == 15
    assert [value for sensor, _, value, _ in readings if sensor in {"door", "fan"}] == ["false", "true", "auto", "none"]
    assert describe_unchecked_guesses(export.with_suffix(".toml"))


def test_draft_reads_a_compressed_export_and_takes_chosen_units(export):
    file = export.with_suffix(".csv.gz")
    file.write_bytes(gzip.compress(f"\ufeff{EXPORT}".encode()))
    preview = preview_draft(file, DraftCorrections(series_units={"sensor.relay_energy": "Wh"}))
    assert {unit for *_, unit in list_readings(preview)} == {"W-HR", ""}


@pytest.mark.parametrize("heading", ["entity_id", "Entity ID"])
def test_draft_of_an_edited_export_takes_no_state_for_a_gap(export, heading):
    export.write_text(f"{heading};state;last_changed\nswitch.a;on;{T1}\nswitch.a;off;{T2}\nsensor.b;4.5;{T1}\n")
    assert [reading.value for reading in preview_draft(export).readings] == ["on", "off", "4.5E0"]


def test_draft_continues_the_live_series(export):
    names = draft_names(
        export,
        build_series("Relay", "energy", "816.2", "kWh"),
        build_series("Cellar", "temperature", "19", "°C"),
        build_series("Valve", "heating", "true"),
        build_series("Door", "contact", "true"),
        build_series("Door", "battery", "80"),
        build_series("Fan", "mode", "auto"),
    )
    assert names == {
        "sensor.relay_energy": {"sensor": "Relay", "property": "energy", "unit": "kWh", "factor": 0.001},
        "sensor.relay_energy_today": {"sensor": "relay_energy", "property": "today"},
        "sensor.cellar_temperature": {"sensor": "Cellar", "property": "temperature", "unit": "°C"},
        "climate.valve": [
            {"sensor": "valve", "property": "climate", "on": "heat", "off": "off"},
            {"sensor": "valve", "property": "current_temperature", "value": "current_temperature"},
            {"sensor": "Valve", "property": "heating", "value": "hvac_action", "on": "heating", "off": "idle"},
            {"sensor": "valve", "property": "setpoint", "value": "temperature"},
        ],
        "binary_sensor.door_contact": {"sensor": "Door", "property": "contact", "on": "off", "off": "on"},
        "select.fan": {"sensor": "Fan", "property": "mode", "datatype": "string", "nulls": ["unavailable", "unknown"]},
    }


@pytest.mark.parametrize(("values", "factor"), [((1, 1.5, 2), 1000), ((1, 900, 2), None), ((2, 2, 2), None)])
def test_draft_guesses_a_factor_only_for_a_total_that_rises(export, values, factor):
    rows = "".join(f"sensor.plug_load,{value},{time}\n" for value, time in zip(values, (T1, T2, T3), strict=True))
    export.write_text(f"entity_id,state,last_changed\n{rows}")
    assert draft_names(export, build_series("Plug", "load", "2100"))["sensor.plug_load"].get("factor") == factor


def test_draft_matches_no_series_that_is_ambiguous(export):
    names = draft_names(export, build_series("Fan", "mode", "auto"), build_series("Fan", "preset", "eco"))
    assert names["select.fan"]["sensor"] == "fan"


def test_draft_takes_the_base_of_the_history_and_keeps_an_iri_that_is_no_id(export):
    series = LiveSeries("urn:site:sensor/Relay/energy", "urn:site:energy", "1")
    export.write_text(EXPORT.replace("relay_energy,", "relay_energy_energy,"))
    mapping = tomllib.loads(draft_mapping(export, None, [series]).text)
    assert mapping["base"] == "urn:site:"
    assert mapping["entities"]["names"]["sensor.relay_energy_energy"]["sensor"] == f"<{series.sensor}>"
