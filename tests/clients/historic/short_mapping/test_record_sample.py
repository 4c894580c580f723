"""Tests of drafts for JSON, JSON Lines, GeoJSON and Parquet files."""

from __future__ import annotations

import gzip
import json
from datetime import UTC, datetime
from zipfile import ZipFile

import pytest
from support.drafts import list_readings, preview_draft

from triplewire.clients.historic.errors import SourceError
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.plain.evaluation import format_quad
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.short_mapping.drafting import draft_mapping

T1, T2 = "2024-05-14T10:00:00Z", "2024-05-14T11:00:00Z"
S1, S2 = 1715680800, 1715684400
ROWS = [{"device": "a", "time": T1, "level": 1.5}, {"device": "b", "time": T2, "level": 2}]
READINGS = [("a", "level", T1, 1.5, ""), ("b", "level", T2, 2, "")]
LINES = "".join(f"{json.dumps(row)}\n" for row in ROWS)


def build_feature(properties, **members):
    ring = [[number, number % 7] for number in (*range(40), 0)]
    return {
        "type": "Feature",
        "geometry": {"type": "Polygon", "coordinates": [ring]},
        "properties": properties,
    } | members


DOCUMENTS = {
    "array": (ROWS, READINGS),
    "nested list beside others": (
        {"updated": S1, "links": [{"rel": "a", "n": 1}] * 9, "data": {"my rows": ROWS}},
        READINGS,
    ),
    "members as rows": ({"-Nx1": ROWS[0], "-Nx2": ROWS[1]}, READINGS),
    "list in each element": ({"pages": [{"rows": ROWS[:1]}, {"rows": ROWS[1:]}]}, READINGS),
    "one message": ({**ROWS[0], "tags": [{"k": "x", "v": "y"}]}, READINGS[:1]),
    "arrays with names": (
        {"columns": ["device", "time", "level"], "values": [list(row.values()) for row in ROWS]},
        READINGS,
    ),
    "snapshot with one time": (
        {"data": {"stations": [{"station_id": n, "last_reported": S1, "bikes": 3, "open": True} for n in "12"]}},
        [("1", "bikes", T1, 3, ""), ("2", "bikes", T1, 3, "")],
    ),
    "features": (
        {
            "type": "FeatureCollection",
            "features": [
                build_feature({"station": "a", "type": "gauge", "time": s * 1000, "x": 1.5, "y": 7}, id=f"m{s}")
                for s in (S1, S2)
            ],
        },
        [("a", name, time, value, "") for name, value in (("x", 1.5), ("y", 7)) for time in (T1, T2)],
    ),
    "nested fields with units": (
        [
            {
                "device": {"id": "a"},
                "at": {"$date": T1},
                "flow": 4.5,
                "air": {"unit": "\u00b0C", "value": 21.5},
                "it's 2.5": {"unit": "%", "value": 40},
                "wind": {"unit": "m/s", "value": None},
            }
        ],
        [("a", "air", T1, 21.5, "DEG_C"), ("a", "flow", T1, 4.5, ""), ("a", "it%27s%202.5", T1, 40, "PERCENT")],
    ),
    "one property in each row": (
        [{"time": T1, "type": name, "value": "1.25"} for name in "pq"],
        [("data", "p", T1, 1.25, ""), ("data", "q", T1, 1.25, "")],
    ),
    "milliseconds as a float": ([{"ts": S1 * 1000.0, "v": 1e-7}], [("data", "v", T1, 1e-7, "")]),
    "name before the ID": ([{"name": "Pier", "device_id": "a", "time": T1, "level": 1.5}], READINGS[:1]),
    "hours": ([{"period": "2024-05-14T10", "v": 1}], [("data", "v", T1, 1, "")]),
    "IDs beside a place": (
        [{"id": name, "time": time, "place": "hall", "v": 1.5} for name, time in (("a", T1), ("b", T2))],
        [("a", "v", T1, 1.5, ""), ("b", "v", T2, 1.5, "")],
    ),
    "seconds before 2001": ([{"ts": 946684800, "v": 1}], [("data", "v", "2000-01-01T00:00:00Z", 1, "")]),
    "seconds that start like a date": ([{"ts": 1800014400, "v": 1}], [("data", "v", "2027-01-15T12:00:00Z", 1, "")]),
}


def write_json(folder, document, name="data.json"):
    (folder / name).write_text(json.dumps(document, indent=1))
    return folder / name


@pytest.mark.parametrize("name", DOCUMENTS)
def test_draft_finds_the_records_and_their_readings(tmp_path, name):
    document, expected = DOCUMENTS[name]
    path = write_json(tmp_path, document)
    preview = preview_draft(path)
    assert (list_readings(preview), preview.rejections, draft_mapping(path).failure) == (expected, [], "")


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("a.jsonl", LINES.encode("utf-8-sig")),
        ("a.json", LINES.replace("\n", "\r\n\r\n").encode()),
        ("a.log", LINES.encode()),
        ("a.ndjson.gz", gzip.compress(LINES.encode())),
        ("A.JSON.GZ", gzip.compress(json.dumps(ROWS).encode())),
        ("a.csv", json.dumps(ROWS).encode()),
        ("a.json", json.dumps(ROWS).encode("utf-16")),
        ("a.json", json.dumps([row | {"note": "K\u00fcche"} for row in ROWS], ensure_ascii=False).encode("cp1252")),
    ],
    ids=range(8),
)
def test_format_compression_and_encoding_are_detected(tmp_path, name, data):
    (tmp_path / name).write_bytes(data)
    assert list_readings(preview_draft(tmp_path / name)) == READINGS


def test_messages_in_a_folder_or_a_zip_file_have_one_sensor(tmp_path):
    (tmp_path / "roof").mkdir()
    with ZipFile(tmp_path / "roof.zip", "w") as archive:
        for time in (S1, S2):
            archive.write(write_json(tmp_path / "roof", {"time": time, "v": 1.5}, f"{time}.json"), f"{time}.json")
    for name in ("roof", "roof.zip"):
        assert list_readings(preview_draft(tmp_path / name)) == [("roof", "v", time, 1.5, "") for time in (T1, T2)]


@pytest.mark.slow
def test_field_that_appears_late_is_drafted_and_a_cut_line_is_rejected(tmp_path):
    lines = [json.dumps({"time": S1 + n, "a": 0.5} | ({"b": 2.5} if n > 1100 else {})) for n in range(1102)]
    (tmp_path / "log.jsonl").write_text("\n".join(['e": 1}', *lines]))
    preview = preview_draft(tmp_path / "log.jsonl")
    assert (len(preview.readings), len(preview.rejections)) == (1103, 1)


def test_parquet_with_nested_fields_and_a_partition_is_drafted(tmp_path):
    pa, pq = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    time = datetime.fromtimestamp(S1, UTC)
    table = pa.table({"at": [time], "air": [{"t": 0.1}], "p.m": [2.5], "__index_level_0__": [7], "station": ["a"]})
    pq.write_to_dataset(table, tmp_path / "in", partition_cols=["station"])
    assert list_readings(preview_draft(tmp_path / "in")) == [("a", "p.m", T1, 2.5, ""), ("a", "t", T1, 0.1, "")]


def test_corrections_name_fields_by_their_paths(tmp_path):
    path = write_json(tmp_path, [{"m": {"sent": T1, "seen": T2, "by": "a", "v": 1.5, "w": 2.5}}])
    corrections = DraftCorrections(("m.seen",), sensor_columns=("m.by",), units={"m.v": "kW"}, ignored_columns=("m.w",))
    assert list_readings(preview_draft(path, corrections)) == [("a", "v", T2, 1.5, "KiloW")]


@pytest.mark.parametrize(
    ("name", "text", "cause"),
    [
        ("a.json", json.dumps({"now": ROWS[0], "hourly": {"time": [T1, T2], "v": [1, 2]}}), r"\$\.hourly .*parallel"),
        ("a.json", json.dumps({"time": {"0": S1, "1": S2}, "v": {"0": 1, "1": 2}}), "parallel"),
        ("a.json", json.dumps({"at": T1, "n": 2, "series": {T1: {"v": 1}, T2: {"v": 2}}}), r"\$\.series .*names"),
        ("a.json", '[{"time": 1},\n]', "line [12].*comma"),
        ("a.json", '[{"time": 1, "time": 2}]', "'time' twice"),
        ("a.json", "[]", "no records"),
        ("a.json", "", "no file or sheet with content"),
        ("a.json", "<html>Too many requests</html>", "not JSON"),
        ("a.json", f"// exported\n{json.dumps(ROWS)}", "comment"),
        ("a.txt", f"```json\n{json.dumps(ROWS)}\n```", "```"),
    ],
)
def test_unreadable_layout_is_refused_with_its_cause(tmp_path, name, text, cause):
    (tmp_path / name).write_text(text)
    with pytest.raises(SourceError, match=cause):
        draft_mapping(tmp_path / name)


def test_series_that_only_their_place_names_fail_and_other_lists_are_named(tmp_path):
    first, second = ([{"time": time, "v": 1.5}] for time in (T1, T2))
    assert draft_mapping(write_json(tmp_path, [{"id": "a", "rows": first}, {"id": "b", "rows": second}])).failure
    assert draft_mapping(write_json(tmp_path, {"hall": first[0], "roof": second[0]})).failure
    assert "$.humidity[*]" in draft_mapping(write_json(tmp_path, {"air": first, "humidity": second})).text


def test_conflict_names_the_nested_field_that_separates_the_rows(tmp_path):
    rows = [{"time": T1, "m": {"v": number + 0.5, "side": side}} for number, side in enumerate(("north", "south"))]
    preview = preview_draft(write_json(tmp_path, rows), DraftCorrections(sensor_columns=()))
    assert preview.conflicts.separating_columns == ("m.side",)


@pytest.mark.parametrize("name", ["arrays with names", "features", "members as rows", "nested fields with units"])
def test_draft_gives_the_same_quads_with_spark(spark, tmp_path, name):
    from triplewire.clients.historic import map_to_quads

    path = tmp_path / "data.json.gz"
    path.write_bytes(gzip.compress(json.dumps(DOCUMENTS[name][0]).encode("utf-16" if name == "features" else "utf-8")))
    preview = preview_draft(path)
    with map_to_quads(spark, read_mapping(path.with_suffix(".toml")), force=True) as mapped:  # with the drafted roles
        quads = {format_quad(tuple(filter(None, row))) for row in mapped.quads.collect()}
    assert set(map(format_quad, preview.quads)) == quads != set()
