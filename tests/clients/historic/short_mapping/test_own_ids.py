"""Tests that a draft uses the IRIs and the constant IDs that a file has."""

import tomllib

import pytest

from triplewire.clients.historic.short_mapping.drafting import draft_mapping
from triplewire.clients.historic.short_mapping.register_drafting import draft_register


def draft(tmp_path, header, row):
    path = tmp_path / "export.csv"
    path.write_text(header + "\n" + "".join(row.format(number) + "\n" for number in range(1, 5)))
    return tomllib.loads((draft_register(path) or draft_mapping(path)).text)


@pytest.mark.parametrize(
    ("columns", "cells", "sensor"),
    [
        ("EAN_ID", "1201", {"column": "EAN_ID"}),
        ("EAN", "871687120000000001", {"column": "EAN"}),
        ("serial", "1201", {"column": "serial"}),
        ("MPRN,Meter Serial Number", "10305914213,31774820", {"column": "Meter Serial Number"}),
        ("MPRN", "10305914213", {"column": "MPRN"}),
        ("name,URI", "S{0},http://example.com/m/{0}", {"iri": "URI"}),
        ("Installation ID", "A7", {"column": "Installation ID"}),
        ("URI", "http://example.com/m/1", {"iri": "URI"}),
        ("station", "http://example.com/m/{0}", {"iri": "station"}),
        ("parameter_id", "44201", "sensor/export"),
        ("Meter Type Code", "E", "sensor/export"),
        ("Country Code", "BE", "sensor/export"),
    ],
)
def test_constant_id_names_the_sensor_and_is_no_reading(tmp_path, columns, cells, sensor):
    mapping = draft(tmp_path, f"{columns},time,kwh", cells + ",2024-01-01T0{0}:00:00Z,0.{0}")
    assert mapping["sensor"] == sensor
    assert [table["value"] for table in mapping["observation"]] == ["kwh"]


@pytest.mark.parametrize("ids", ["AA", "AB"])
def test_id_that_all_files_share_does_not_merge_their_sensors_unasked(tmp_path, ids):
    for name, id_ in zip(("hall", "lab"), ids, strict=True):
        rows = "".join(f"{id_},2024-01-01T0{hour}:00:00Z,0.{hour}\n" for hour in range(4))
        (tmp_path / f"{name}.csv").write_text(f"Project ID,time,t\n{rows}")
    assert [doubt.subject for doubt in draft_mapping(tmp_path).doubts] == ["roles"]


def test_own_iris_name_and_link_the_things_of_a_register(tmp_path):
    mapping = draft(
        tmp_path,
        "URI,name,parent,website,official_transfer_time",
        "http://example.com/s/{0},S{0},http://example.com/s/1,http://example.net/{0},30{0}",
    )
    (description,) = mapping["description"]
    assert description["thing"] == {"iri": "URI"}
    assert description["properties"]["parent"] == {"thing": {"iri": "parent"}}
    assert description["properties"]["website"]["datatype"] == "string"


def test_links_to_web_pages_do_not_replace_the_ids(tmp_path):
    mapping = draft(tmp_path, "station_id,url", "S{0},http://example.com/page/{0}")
    assert mapping["description"][0]["sensor"] == {"column": "station_id"}


@pytest.mark.parametrize(("unit", "latitude"), [(" (Decimal Degrees)", "Latitude (Decimal Degrees)"), (" x", None)])
def test_position_is_taken_only_from_degrees(tmp_path, unit, latitude):
    header = f"Station ID,Latitude{unit},Longitude{unit},Latitude,Longitude"
    mapping = draft(tmp_path, header, "1{0},48.5{0},-123.25,483000000,-1231500000")
    assert mapping["description"][0].get("latitude") == latitude
