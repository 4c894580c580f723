"""Tests of the commands `archive write`, `archive query` and `archive rollup`."""

from __future__ import annotations

import csv
import io
import json
import shutil

import pytest
from support.archives import start_persistent_broker
from support.following import journal, rows, update
from support.spark import shared_session

from triplewire.clients.cli import EXIT_REFUSED, EXIT_USAGE, run
from triplewire.clients.historic.parts.output import PartsManifest

pytestmark = pytest.mark.slow

SOSA = "PREFIX sosa: <http://www.w3.org/ns/sosa/> PREFIX xsd: <http://www.w3.org/2001/XMLSchema#> "
PROV = "PREFIX prov: <http://www.w3.org/ns/prov#> PREFIX time: <http://www.w3.org/2006/time#> "
SENSOR = "http://example.org/s"


@pytest.fixture(scope="module", autouse=True)
def session(tmp_path_factory):
    """Start Spark before the commands do, so that they share it and leave it running."""
    shared_session(tmp_path_factory)


def run_archive(*arguments):
    return run(["archive", *map(str, arguments), "--master", "local[2]"])


def insert_observation(broker, number, time, value):
    update(
        broker,
        SOSA + f"INSERT DATA {{ :o{number} a sosa:Observation ; sosa:madeBySensor :s ; sosa:observedProperty :heat ;"
        f' sosa:resultTime "{time}"^^xsd:dateTime ; sosa:hasSimpleResult {value} }}',
    )


def replace_room_temperature(broker, value):
    update(
        broker,
        f"DELETE {{ :room :heat ?v }} INSERT {{ :room :heat {value} }} WHERE {{ OPTIONAL {{ :room :heat ?v }} }}",
    )


def insert_four_observations(broker):
    for number, (minute, value) in enumerate([("00", 20.0), ("20", 22.0), ("59", 21.0)]):
        insert_observation(broker, number, f"2020-05-04T10:{minute}:00Z", value)
    insert_observation(broker, 3, "2020-05-04T11:30:00Z", 30.5)


@pytest.fixture(scope="module")
def archived_broker(tmp_path_factory):
    """A running broker with four observations and one replaced value, its archive, and a copy that no test changes."""
    folder = tmp_path_factory.mktemp("archived")
    data, archive = folder / "data", folder / "archive"
    with start_persistent_broker(data) as broker:
        insert_four_observations(broker)
        replace_room_temperature(broker, 1)
        replace_room_temperature(broker, 2)
        assert run_archive("write", "--data", data, "--out", archive, "--once") == 0
        shutil.copytree(archive, folder / "copy")
        yield broker, archive, folder / "copy"


def test_archive_reports_the_new_and_the_total_number_of_quads(tmp_path, capsys):
    with start_persistent_broker(tmp_path / "data") as broker:
        for value, counts in ((1, ["1", "1"]), (2, ["2", "3"])):
            replace_room_temperature(broker, value)
            assert run_archive("write", "--data", tmp_path / "data", "--out", tmp_path / "out", "--once") == 0
            assert [word for word in capsys.readouterr().err.split() if word.isdigit()] == counts


def test_query_prints_observations_hourly_statistics_and_replaced_values(archived_broker, capsys):
    _, _, archive = archived_broker
    query = ["query", "--archive", archive, "--sensor", SENSOR, "--from", "2020-05-04T10:00:00Z"]
    assert run_archive(*query, "--to", "2020-05-04T11:00:00Z", "--format", "json") == 0
    result = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(row["time"], row["value"]) for row in result] == [
        ("2020-05-04T10:00:00Z", 20.0),
        ("2020-05-04T10:20:00Z", 22.0),
        ("2020-05-04T10:59:00Z", 21.0),
    ]
    assert run_archive(*query, "--every", "hour", "--format", "csv") == 0
    table = list(csv.DictReader(io.StringIO(capsys.readouterr().out)))
    assert [(row["min"], row["max"], row["mean"], row["count"], row["last"]) for row in table] == [
        ("20.0", "22.0", "21.0", "3", "21.0"),
        ("30.5", "30.5", "30.5", "1", "30.5"),
    ]
    subject_options = ["--subject", "http://example.org/room", "--predicate", "http://example.org/heat"]
    assert run_archive("query", "--archive", archive, *subject_options, "--from", "2020-01-01", "--format", "csv") == 0
    assert [row["value"] for row in csv.DictReader(io.StringIO(capsys.readouterr().out))] == ["1", "2"]
    assert (
        run_archive(
            "query",
            "--archive",
            archive,
            *subject_options,
            "--from",
            "2020-01-01",
            "--as-of",
            "now",
            "--format",
            "table",
        )
        == 0
    )
    assert capsys.readouterr().out.splitlines()[1].split()[-2:] == ["2", "6"]


def test_rollup_command_stores_hourly_statistics_and_changes_them_only_after_late_data(archived_broker, tmp_path):
    broker, archive, _ = archived_broker
    rollup = ["rollup", "--archive", archive, "--url", broker.http, "--from", "2020-05-04", "--grace", "0s"]
    rollup += ["--statistic", "mean", "--statistic", "count", "--base", "http://example.org/"]
    assert run_archive(*rollup) == 0
    query = (
        SOSA
        + PROV
        + (
            "SELECT ?begin ?how ?v { ?o sosa:madeBySensor :s ; sosa:observedProperty :heat ; sosa:hasSimpleResult ?v ;"
            " sosa:usedProcedure ?how ; sosa:phenomenonTime [ time:hasBeginning [ time:inXSDDateTimeStamp ?begin ] ] ;"
            " prov:wasDerivedFrom ?archive ; prov:wasGeneratedBy [ prov:used :s, ?archive ] }"
        )
    )
    mean, count = (
        "http://example.org/procedure/mean-of-hour",
        "http://example.org/procedure/count-of-hour",
    )
    loaded = rows(broker, query)
    assert loaded == sorted(
        [
            f"2020-05-04T10:00:00Z,{mean},21",
            f"2020-05-04T10:00:00Z,{count},3",
            f"2020-05-04T11:00:00Z,{mean},30.5",
            f"2020-05-04T11:00:00Z,{count},1",
        ]
    )
    before = journal(broker)["last_sequence"]
    assert run_archive(*rollup) == 0
    assert journal(broker)["last_sequence"] == before

    insert_observation(broker, 4, "2020-05-04T10:30:00Z", 41.0)
    assert run_archive("write", "--url", broker.http, "--out", archive, "--once") == 0
    assert run_archive(*rollup) == 0
    assert rows(broker, query)[:2] == sorted([f"2020-05-04T10:00:00Z,{mean},26", f"2020-05-04T10:00:00Z,{count},4"])
    assert len(rows(broker, query)) == 4

    update(broker, "DELETE WHERE { :o4 ?p ?o }")
    assert run_archive("write", "--url", broker.http, "--out", archive, "--once") == 0
    assert run_archive(*rollup, "--as-of", "now") == 0
    assert rows(broker, query) == loaded

    parts = tmp_path / "parts"
    parts.mkdir()
    (parts / "manifest.json").write_bytes(PartsManifest(()).to_json())  # Earlier output is replaced.
    assert run_archive(*rollup, "--out", parts) == 0
    assert json.loads((parts / "manifest.json").read_text())["parts"]


@pytest.mark.parametrize(
    ("arguments", "wanted"),
    [
        (["--from", "2020-01-01"], "give either"),
        (["--sensor", "urn:s", "--subject", "urn:x", "--from", "2020-01-01"], "give either"),
        (["--subject", "urn:x", "--from", "2020-01-01"], "together"),
        (["--sensor", "urn:s", "--from", "2020-01-02", "--to", "2020-01-01"], "not before"),
        (["--sensor", "urn:s", "--from", "yesterday"], "not a time"),
    ],
)
def test_query_rejects_contradictory_options_as_usage_error(tmp_path, capsys, arguments, wanted):
    assert run_archive("query", "--archive", tmp_path, *arguments) == EXIT_USAGE
    assert wanted in capsys.readouterr().err


def test_missing_archive_and_unreachable_broker_are_reported(tmp_path, capsys):
    assert run_archive("query", "--archive", tmp_path, "--sensor", "urn:s", "--from", "2020-01-01") == EXIT_REFUSED
    assert "there is no archive" in capsys.readouterr().err
    out = tmp_path / "out"
    assert run_archive("write", "--url", "http://127.0.0.1:9", "--out", out, "--once") == EXIT_REFUSED
    assert "127.0.0.1:9" in capsys.readouterr().err
    assert not list(out.glob("manifest/*"))


def test_new_archive_is_as_private_as_the_data_directory(tmp_path):
    data, archive = tmp_path / "data", tmp_path / "archive"
    data.mkdir(0o700)
    with start_persistent_broker(data) as broker:
        replace_room_temperature(broker, 20)
        assert run_archive("write", "--data", data, "--out", archive, "--once") == 0

    assert not archive.stat().st_mode & 0o077
