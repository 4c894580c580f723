"""Tests of the drafts for registers."""

from __future__ import annotations

import json

import pytest
from support.drafts import preview_draft
from support.mapping_files import form
from support.registers import list_facts
from support.spreadsheets import write_spreadsheet

from triplewire.clients import cli
from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.plain.preview import map_all_rows
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.register_drafting import draft_register

POSITION = {"lat": "59.952^decimal", "long": "10.727^decimal", "asWKT": "POINT(10.727 59.952)^wktLiteral"}


def map_draft(folder, text, *, name="stations.csv", encoding="utf-8", **corrections):
    if text is not None:
        (folder / name).write_text(text, encoding=encoding)
    return list_facts(form(folder, draft_register(folder / name, DraftCorrections(**corrections)).text))


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        ("station_id,name,lon,lat,capacity\n007,Sk\u00f8yen,10.727,59.952,18\n", "utf-8"),
        ("Stations;;;;\n\nstation_id;name;lat;lon;capacity\n007;Sk\u00f8yen;59,952;10,727;18\n;;;;\n", "windows-1252"),
        (
            "stationId\tName\tLatitude (deg)\tLongitude (deg)\tCapacity\n007\tSk\u00f8yen\t59.952\t10.727\t18\n",
            "utf-16",
        ),
        ("station_id,name,lat,lon,capacity\n007,Sk\u00f8yen,5.9952E+01,10.727,18\nTotal,,,,18\n", "utf-8"),
        ('station_id,name,x,y,capacity\n007,Sk\u00f8yen,"10,727","59,952",18\n', "utf-8-sig"),
    ],
)
def test_layouts_of_one_register_give_the_same_facts(tmp_path, text, encoding):
    facts, rejections = map_draft(tmp_path, text, encoding=encoding)
    assert not rejections
    expected = {"type": "<Station>", "label": "Sk\u00f8yen", "station_id": "007", "capacity": "18^integer"}
    assert facts == {"sensor/007": expected | POSITION}


@pytest.mark.parametrize(
    ("header", "cells", "values"),
    [
        ("power", ("1,5", "20", "n/a"), ["1.5^decimal", "20^decimal", None]),
        ("power", ("22 kW", "11 kW", ""), ["22^integer", "11^integer", None]),
        ("line", ("007", "12", "13"), ["007", "12", "13"]),
        ("zip", ("10115", "20095", "80331"), ["10115", "20095", "80331"]),
        ("area_id", ("1", "1", "1"), ["1", "1", "1"]),
        ("country", ("NO", "NO", "NO"), ["NO", "NO", "NO"]),
        ("roofed", ("Yes", "no", ""), ["true^boolean", "false^boolean", None]),
        ("installed", ("", "31.01.2024", "01.02.2024"), [None, "2024-01-31^date", "2024-02-01^date"]),
        ("opened", ("2024-01-31T10:00+01:00", "", ""), ["2024-01-31T09:00:00Z^dateTime", None, None]),
        ("built", ("1999", "2004", ""), ["1999^integer", "2004^integer", None]),
    ],
)
def test_column_gets_the_type_of_its_cells(tmp_path, header, cells, values):
    rows = "".join(f"{id_};{cell}\n" for id_, cell in zip("abc", cells, strict=True))
    facts, rejections = map_draft(tmp_path, f"id;{header}\n{rows}")
    assert [thing.get(header) for thing in facts.values()] == values
    assert not rejections


def test_text_among_numbers_is_reported(tmp_path):
    facts, (rejection,) = map_draft(tmp_path, "id,capacity\na,18\nb,ca. 20\nc,24\n")
    assert [thing.get("capacity") for thing in facts.values()] == ["18^integer", None, "24^integer"]
    assert "ca. 20" in rejection


@pytest.mark.parametrize(
    ("header", "cell", "thing", "wkt"),
    [
        ("geo_point", "59.95, 10.72", "sensor/1", "POINT(10.72 59.95)"),
        ("lon_lat", "10.72, 59.95", "sensor/1", "POINT(10.72 59.95)"),
        ("place", "(139.69, 35.68)", "sensor/1", "POINT(139.69 35.68)"),
        ("WKT", "POLYGON ((0 0, 1 0, 1 1, 0 0))", "area/1", "POLYGON((0 0, 1 0, 1 1, 0 0))"),
    ],
)
def test_geometry_in_one_column_is_found(tmp_path, header, cell, thing, wkt):
    facts, _ = map_draft(tmp_path, f'id,{header}\n1,"{cell}"\n', name="areas.csv")
    assert facts[thing]["asWKT"] == f"{wkt}^wktLiteral"


def test_geojson_features_get_their_properties_and_geometries(tmp_path):
    features = [
        {"type": "Feature", "properties": properties, "geometry": geometry}
        for properties, geometry in (
            (
                {"stationId": "007", "name": "Park", "docks": 18, "open": True, "lines": [1]},
                {"type": "Point", "coordinates": [10.7, 59.9, 12]},
            ),
            ({"stationId": 8, "name": None, "docks": "30", "open": False}, None),
            ({"stationId": 9, "docks": 2}, {"type": "Point", "coordinates": [597000, 6643000]}),
        )
    ]
    text = json.dumps({"type": "FeatureCollection", "features": features})
    facts, (rejection,) = map_draft(tmp_path, text, name="map.geojson")
    assert facts["sensor/007"] == {
        "type": "<Station>",
        "station_id": "007",
        "label": "Park",
        "docks": "18^integer",
        "open": "true^boolean",
        "asWKT": "POINT(10.7 59.9)^wktLiteral",
    }
    assert facts["sensor/8"] == {"type": "<Station>", "station_id": "8", "docks": "30^integer", "open": "false^boolean"}
    assert "597000" in rejection


def test_register_is_found_in_a_json_document(tmp_path):
    stations = [{"station_id": "1", "name": "Park", "location": {"lat": 59.952, "lon": 10.727}}]
    facts, _ = map_draft(
        tmp_path, json.dumps({"last_updated": 1743466320, "data": {"stations": stations}}), name="a.json"
    )
    assert facts == {"sensor/1": {"type": "<Station>", "station_id": "1", "label": "Park"} | POSITION}


def test_table_with_times_but_no_values_is_a_register(tmp_path):
    facts, _ = map_draft(tmp_path, "id,name,updated\n1,Park,2026-05-04T10:00:00Z\n")
    assert facts["sensor/1"]["updated"] == "2026-05-04T10:00:00Z^dateTime"


def test_projected_coordinates_are_no_position(tmp_path):
    facts, _ = map_draft(tmp_path, "id,x,y\n1,597000.5,6643000.5\n")
    assert "asWKT" not in facts["sensor/1"]


def test_date_in_a_spreadsheet_has_no_time_of_day(tmp_path):
    write_spreadsheet(tmp_path / "meters.xlsx", [["meter", "installed"], ["A", (45488, 1)]])
    facts, _ = map_draft(tmp_path, None, name="meters.xlsx")
    assert facts["sensor/A"]["installed"] == "2024-07-15^date"


def test_drafts_of_register_and_readings_give_the_same_iris(tmp_path):
    ids = ["007", "Oslo S", "A/1", "Sk\u00f8yen", "50%"]
    readings = tmp_path / "readings.csv"
    rows = "".join(f"{id_},2026-05-0{day},3\n" for id_ in ids for day in (1, 2))
    readings.write_text(f"station,time,bikes\n{rows}", encoding="utf-8")
    register = tmp_path / "stations.csv"
    register.write_text("name,id\n" + "".join(f"The {id_},{id_}\n" for id_ in ids), encoding="utf-8")

    quads = map_all_rows(form(tmp_path, draft_register(register).text)).quads
    things = {subject[1:-1] for subject, predicate, _ in quads if predicate.endswith("#label>")}
    assert things == {reading.sensor for reading in preview_draft(readings).readings}
    assert len(things) == len(ids)


@pytest.mark.parametrize(
    "text",
    [
        "station,time,bikes\nA,2026-05-01 10:00,3\nB,2026-05-01 10:00,4\n",
        "created_at,entry_id,field1\n2026-05-01 10:00:00 UTC,1,3\n2026-05-01 10:01:00 UTC,2,4\n",
        "id,when,temp\n1,Monday noon,3\n2,Monday night,4\n",
        "station,bikes\nA,1\nA,2\nB,3\nB,4\n",
        "a,b\n1,2\n3,4\n",
    ],
)
def test_readings_are_a_register_only_on_request(tmp_path, text):
    (tmp_path / "a.csv").write_text(text)
    assert draft_register(tmp_path / "a.csv") is None
    assert draft_register(tmp_path / "a.csv", DraftCorrections(kind="register")) is not None


@pytest.mark.parametrize(("options", "section"), [((), "[[description]]"), (("--as", "readings"), "[[observation]]")])
def test_user_chooses_the_kind_of_a_file_with_dates(tmp_path, capsys, options, section):
    (tmp_path / "a.csv").write_text("id,installed,power\nA,2024-01-31,3\nB,2024-02-01,4\n")
    assert cli.run(["import", "draft", str(tmp_path / "a.csv"), "--out", str(tmp_path / "a.toml"), *options]) == 0
    assert section in (tmp_path / "a.toml").read_text()
    assert "2024-01-31" in capsys.readouterr().err


def test_corrections_override_the_guesses(tmp_path):
    facts, _ = map_draft(
        tmp_path,
        "id,town,name,alias,area_id,floor,note,since\n1,Bonn,x,Hall,w,2,y,01/02/2024\n",
        sensor_columns=("town", "id"),
        iri_prefix="room",
        class_name="Room",
        date_order="mdy",
        column_roles={"alias": "label", "area_id": "link", "floor": "string", "note": "ignored"},
    )
    assert facts == {
        "room/Bonn/1": {
            "type": "<Room>",
            "label": "Hall",
            "id": "1",
            "town": "Bonn",
            "name": "x",
            "area_id": "<area/w>",
            "floor": "2",
            "since": "2024-01-02^date",
        }
    }


@pytest.mark.parametrize("name", ["Stations.csv", "stations (2).csv", "stations_2026-05-04.csv"])
def test_later_copy_of_a_file_is_the_same_register(tmp_path, name):
    (tmp_path / name).write_text("id,name\n1,A\n")
    assert draft_register(tmp_path / name).register_name == "stations"


def test_file_without_a_header_is_refused(tmp_path):
    (tmp_path / "a.csv").write_text("1,Park,18\n2,Pier,30\n")
    with pytest.raises(SourceError):
        draft_register(tmp_path / "a.csv", DraftCorrections(kind="register"))
