"""The path /import/preview."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

import httpx
import pytest
from pyoxigraph import Store
from support.secured import SecuredBroker
from support.spreadsheets import write_spreadsheet
from support.waiting import wait_until

from triplewire.clients.historic import upload
from triplewire.clients.historic.short_mapping.corrections import DraftCorrections
from triplewire.clients.historic.upload import preview_upload
from triplewire.gates.web.file_import import MAX_FILE_BYTES

FILE = '"Date Time, GMT+02:00","Temp, \u00b0C"\n2024-07-15 12:00:00,21.5\n'.encode()
BINARY = {"Content-Type": "application/octet-stream"}
LONG_FILE = b"t,v\n" + b"".join(b"%d,1.5\n" % (1700000000 + number) for number in range(110_000))


def send_file(client, content=FILE, headers=None, **parameters):
    return client.post(
        "/import/preview", params=parameters, content=content, headers=BINARY | (headers or {}), timeout=90
    )


@pytest.mark.slow
def test_preview_has_the_readings_and_stores_nothing_until_its_updates_are_sent(sparql):
    preview = send_file(sparql.http, name="K\u00fcche 1.csv", updates="true").json()
    assert preview["table"] == [["K\u00fcche 1", "Temp", "2024-07-15T10:00:00Z", "21.5", "\u00b0C"]]
    ask = {"query": "ASK { ?o <http://www.w3.org/ns/sosa/hasSimpleResult> 21.5e0 }"}
    assert not sparql.http.get("/query", params=ask).json()["boolean"]
    for update in preview["updates"]:
        sparql.http.post("/update", data={"update": update}).raise_for_status()
    assert sparql.http.get("/query", params=ask).json()["boolean"]


def test_each_update_has_its_observations_together_with_their_results(tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.clients.historic.upload_updates._SUBJECTS_PER_UPDATE", 5)
    rows = [f"2024-07-15T10:{minute:02}:00Z,{minute}.5,{2 * minute}\n" for minute in range(20)]
    (tmp_path / "a.csv").write_text("time,Temp (\u00b0C),Visitors\n" + "".join(rows), encoding="utf-8")
    updates = preview_upload(tmp_path / "a.csv", DraftCorrections(), with_updates=True)["updates"]

    counts = [(update.count("sosa/hasResult>"), update.count("qudt/QuantityValue>")) for update in updates]
    assert all(links == results for links, results in counts)
    assert sum(results for _, results in counts) == 20


def test_response_has_room_for_the_most_readings_with_units(tmp_path, monkeypatch):
    monkeypatch.setattr(upload, "_MAX_UPDATES_CHARS", upload._MAX_UPDATES_CHARS // 100)
    rows = [f"{1700000000 + number},north-hall,21.5\n" for number in range(upload.MAX_IMPORTED_READINGS // 100)]
    (tmp_path / "a.csv").write_text("time,sensor,Temperature outside (\u00b0C)\n" + "".join(rows), encoding="utf-8")
    assert preview_upload(tmp_path / "a.csv", DraftCorrections(), with_updates=True)["updates"]


@pytest.mark.slow
def test_spreadsheet_is_read_without_the_extra_spark(tmp_path):
    write_spreadsheet(tmp_path / "a.xlsx", [["t", "v"], [(45383, 1), 4.5]])
    program = (
        "import sys, runpy\n"
        "sys.modules.update(dict.fromkeys(('pyspark', 'py4j', 'pandas', 'pyarrow', 'numpy')))\n"
        "runpy.run_module('triplewire.clients.historic.upload', run_name='__main__')"
    )
    (tmp_path / "upload").mkdir()
    (tmp_path / "a.xlsx").rename(tmp_path / "upload/a.xlsx")
    (tmp_path / "request.json").write_text('{"corrections": "{}", "updates": false}')
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)
    table = json.loads((tmp_path / "response.json").read_text())["table"]
    assert table == [["a", "v", "2024-04-01T00:00:00Z", "4.5", ""]]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("request_parts", "status", "cause"),
    [
        ({"content": b"Dear Ann", "name": "letter.txt"}, 400, "letter.txt: no table"),
        ({"name": "a.xlsx"}, 400, "a.xlsx can't be unpacked"),
        ({"name": "folder/a.csv"}, 400, "name"),
        ({"corrections": '{"zone": 3}'}, 400, "corrections.zone"),
        ({"corrections": '{"time_columns": ["x"]}'}, 400, "no column 'x'"),
        ({"content": bytes(MAX_FILE_BYTES + 1)}, 413, "triplewire import"),
        ({"headers": {"Content-Type": "text/plain"}}, 415, "octet-stream"),
    ],
)
def test_unusable_request_is_refused_with_its_cause(sparql, request_parts, status, cause):
    response = send_file(sparql.http, **request_parts)
    assert response.status_code == status
    assert cause in response.json()["error_description"]
    assert "triplewire-" not in response.text  # the temporary folders


def test_invalid_correction_keeps_the_settings_so_that_it_can_be_corrected(tmp_path):
    (tmp_path / "a.csv").write_bytes(FILE)
    preview = preview_upload(tmp_path / "a.csv", DraftCorrections(zone="Mars"), with_updates=True)
    assert preview["settings"]["zone"] == "Mars"
    assert "time.zone" in preview["problem"]
    assert "updates" not in preview


@pytest.mark.slow
def test_file_with_too_many_readings_gets_a_preview_but_no_updates(tmp_path):
    # The broker reads a file at a low priority, so on a busy machine this one could exceed its time limit there.
    (tmp_path / "data.csv").write_bytes(LONG_FILE)
    preview = preview_upload(tmp_path / "data.csv", DraftCorrections(), with_updates=True)
    assert preview["is_too_large"]
    assert preview["table"]
    assert "updates" not in preview


@pytest.mark.slow
def test_archive_that_unpacks_to_a_huge_file_is_refused(sparql, tmp_path):
    with ZipFile(tmp_path / "a.zip", "w", ZIP_DEFLATED) as archive:
        archive.writestr("a.csv", bytes(200 << 20))
    response = send_file(sparql.http, (tmp_path / "a.zip").read_bytes(), name="a.zip")
    assert response.status_code == 400
    assert "too large" in response.json()["error_description"]


def test_broker_answers_while_a_file_is_read_and_stops_reading_when_the_client_leaves(sparql, broker):
    def list_readers():
        return broker.list_children("historic.upload")

    url = httpx.URL(broker.http)
    with socket.create_connection((url.host, url.port)) as connection:
        head = f"POST /import/preview HTTP/1.1\r\nHost: {url.host}\r\nContent-Type: application/octet-stream\r\n"
        connection.sendall(f"{head}Content-Length: {len(LONG_FILE)}\r\n\r\n".encode() + LONG_FILE)
        wait_until(list_readers)
        (reader,) = list_readers()
        reader.suspend()
        folder = Path(reader.cwd())
        assert sparql.http.post("/update", data={"update": "INSERT DATA { <urn:a> <urn:b> 1 }"}).is_success
    wait_until(lambda: not reader.is_running() and not folder.exists())


def test_preview_follows_the_limit_on_bodies_and_the_allowed_origins(broker_with):
    running = broker_with("limits.body_bytes=2000", "http.allowed_origins=local")
    with httpx.Client(base_url=running.http) as client:
        assert send_file(client, FILE * 100).status_code == 413
        assert send_file(client, headers={"Origin": "https://other.example"}).status_code == 403


@pytest.mark.slow
def test_preview_requires_the_scope_update(tmp_path):
    with SecuredBroker(tmp_path) as secured:
        assert send_file(secured.http).status_code == 401
        assert send_file(secured.http, headers=secured.headers("reader")).status_code == 403
        assert send_file(secured.http, headers=secured.headers("all")).status_code == 200


@pytest.mark.slow
def test_parquet_is_read_within_the_limits_of_the_process(sparql, tmp_path):
    pa, pq = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    times = pa.array([1715680800 * 10**9], pa.timestamp("ns", "UTC"))
    pq.write_table(pa.table({"t": times, "v": pa.array([0.1], pa.float32())}), tmp_path / "a.parquet")
    preview = send_file(sparql.http, (tmp_path / "a.parquet").read_bytes(), name="a.parquet").json()
    assert preview["table"] == [["a", "v", "2024-05-14T10:00:00Z", "0.1", ""]]


def test_merged_series_of_a_json_file_get_a_warning(tmp_path):
    rooms = [{"room": room, "rows": [{"t": f"2024-05-0{room}", "v": 1.5}]} for room in (1, 2)]
    (tmp_path / "a.json").write_text(json.dumps(rooms))
    assert "iterator" in preview_upload(tmp_path / "a.json", DraftCorrections())["warning"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "headers", [("Temp (\u00b0C)",) * 2, ("Temp", "Temp"), ("Temp (\u00b0F)", "Temp (\u00b0C)"), ("Temp (K)", "Temp")]
)
@pytest.mark.parametrize("name", ["a.csv", "weather-observation.csv"])
def test_removals_let_a_corrected_file_replace_the_results(tmp_path, headers, name):
    def import_file(store, header, values):
        rows = "".join(f"2024-07-15T10:0{minute}:00Z,{value}\n" for minute, value in enumerate(values))
        (tmp_path / name).write_text(f"time,{header}\n{rows}", encoding="utf-8")
        preview = preview_upload(tmp_path / name, DraftCorrections(), with_updates=True)
        for removal, update in zip(preview["removals"], preview["updates"], strict=True):
            store.update(f"{removal} ;\n{update}")

    corrected, fresh = Store(), Store()
    import_file(corrected, headers[0], [115.5, 120.5])
    for store in (corrected, fresh, corrected):
        import_file(store, headers[1], [11.5, 12.5])
    assert set(corrected) == set(fresh)


@pytest.mark.parametrize(
    ("header", "values", "expected"),
    [("Temp (K)", ["1.50", 2.5, 7], 0), ("Temp (K)", [1.5, 9], 1), ("Temp (\u00b0C)", [1.5, 2.5, 7], 2)],
)
def test_preview_counts_the_stored_readings_that_get_another_value(tmp_path, header, values, expected):
    def preview(header, values, **options):
        rows = "".join(f"2024-07-15T10:0{minute}:00Z,{value}\n" for minute, value in enumerate(values))
        (tmp_path / "export.csv").write_text(f"time,{header}\n{rows}", encoding="utf-8")
        return preview_upload(tmp_path / "export.csv", DraftCorrections(), **options)

    store = Store()
    for update in preview("Temp (K)", [1.5, 2.5], with_updates=True)["updates"]:
        store.update(update)
    queries = preview(header, values)["replacement_queries"]
    assert sum(int(row["count"].value) for query in queries for row in store.query(query)) == expected
