"""Tests of `triplewire import --history`, against the import of quads and against pandas."""

import json
import shlex
from pathlib import Path
from random import Random
from unittest.mock import Mock

import pandas as pd
import pytest
from support.running import RunningBroker
from support.spark import shared_session

from triplewire.clients import ConnectionLost, HistoryEditor, SparqlClient, cli
from triplewire.clients.historic.loading.import_log import ImportRecord
from triplewire.clients.historic.register import IN_REGISTER
from triplewire.clients.notebook import points

pytestmark = pytest.mark.timeout(600)

HISTORY = '''
[history.{name}]
query = """PREFIX sosa: <http://www.w3.org/ns/sosa/>
SELECT * {{ GRAPH <urn:{name}> {{ ?o sosa:madeBySensor ?sensor ; sosa:observedProperty ?property ;
                                    sosa:resultTime ?time ; sosa:hasSimpleResult ?value }} }}"""
key = ["property", "sensor"]
value = "value"
time = "time"
'''
MAPPING = """
base = "http://example.org/"
sensor = { column = "station" }
source = { path = "data.csv" }
time = { column = "time", zone = "Europe/Rome" }
observation = [
  { property = "temperature", value = "t", unit = "°C" },
  { property = "humidity", value = "h", unit = "°C" },
  { property = "count", value = "n", datatype = "integer" },
  { property = "note", value = "note", datatype = "string" },
]
"""
HISTORY_NAMES = ("quads", "direct", "resumed", "keys", "replaced")
TSV = "text/tab-separated-values"


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    folder = tmp_path_factory.mktemp("broker")
    (folder / "broker.toml").write_text("".join(HISTORY.format(name=name) for name in HISTORY_NAMES))
    broker = RunningBroker.start(f"--config={folder}/broker.toml", f"--data={folder}/data", memory=False)
    yield broker.http
    broker.kill()


@pytest.fixture
def shared_spark(tmp_path_factory, tmp_path, monkeypatch):
    session = shared_session(tmp_path_factory)
    monkeypatch.setattr("triplewire.clients.historic.spark.session.spark_session", lambda *_, **__: session)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


@pytest.fixture
def readings():
    rng = Random(1)
    return pd.DataFrame(
        {
            "station": station,
            "time": time,
            "t": rng.choice([None, rng.randint(-300, 300) / 10, 1e-7]),
            "h": rng.randint(0, 100) / 1,
            "n": rng.randint(-5, 5),
            "note": rng.choice([None, 'a\t"b" \\', "süß"]),
        }
        for station in ("north", "São Paulo/2")
        for time in pd.date_range("2020-03-28", periods=15, freq="7h")
    )


@pytest.fixture
def run(url, tmp_path, readings):
    readings.to_csv(tmp_path / "data.csv", index=False)
    (tmp_path / "mapping.toml").write_text(MAPPING, encoding="utf-8")
    return lambda *arguments: cli.run(["import", "--mapping", str(tmp_path / "mapping.toml"), "--url", url, *arguments])


def assert_points_equal_readings(url, name, readings):
    cells = readings.melt(["station", "time"]).dropna()
    expected = zip(cells["time"].dt.tz_localize("Europe/Rome"), cells["value"], strict=True)
    frame = points(url, name)
    stored = zip(frame["time"], frame["value"].astype(object).fillna(frame["text"]), strict=True)

    def sort(pairs):
        return sorted((time, value if isinstance(value, str) else repr(float(value))) for time, value in pairs)

    assert sort(stored) == sort(expected)


@pytest.mark.slow
@pytest.mark.usefixtures("shared_spark")
def test_points_equal_those_of_the_quads_and_the_same_rows_are_rejected(url, run, tmp_path):
    lines = (tmp_path / "data.csv").read_text(encoding="utf-8").splitlines()
    odd_lines = [lines[1], "north,never,1,1,1,", "north,2021-01-01,warm,1,1,", ",2021-01-02,1,1,1,"]
    (tmp_path / "data.csv").write_text("\n".join([*lines, *odd_lines, ""]), encoding="utf-8")

    with SparqlClient(url) as client:
        assert run("--history", "direct") == 1
        assert not client.points("direct")
        assert run("--history", "direct", "--max-rejected=3", f"--report={tmp_path}/direct.json") == 0
        assert not client.ask("ASK { { ?s ?p ?o } UNION { GRAPH ?g { ?s ?p ?o } } }")
        assert run("--graph", "urn:quads", "--max-rejected=3", f"--report={tmp_path}/quads.json") == 0

        direct, quads = (sorted(b"".join(client.download_points(n, TSV)).splitlines()) for n in ("direct", "quads"))
    assert direct == quads
    direct_report, quad_report = (json.loads((tmp_path / f"{n}.json").read_text()) for n in ("direct", "quads"))
    assert direct_report["points"] == len(direct) - 1
    for name in ("rows", "rejected", "reasons", "first", "last", "sensors", "properties", "missing_cells", "conflicts"):
        assert direct_report[name] == quad_report[name], name


@pytest.mark.slow
@pytest.mark.usefixtures("shared_spark")
def test_interrupted_import_resumes_without_spark(url, run, readings, tmp_path, monkeypatch):
    monkeypatch.setattr("triplewire.clients.historic.loading.backfill.POINTS_PER_CHUNK", 10)
    monkeypatch.setattr("triplewire.clients.historic.mapping_run.choose_sample_fraction", lambda _: 1.0)
    monkeypatch.setattr("triplewire.clients.historic.parts.sorting._MIN_BYTES_WORTH_PARTITIONING", 0)
    upload, documents = HistoryEditor.upload, []

    def upload_unreliably(editor, tsv):
        documents.append(tsv)
        result = upload(editor, tsv)
        if len(documents) in {8, 10}:
            raise ConnectionLost("the response was lost")
        return result

    monkeypatch.setattr(HistoryEditor, "upload", upload_unreliably)
    arguments = ("--history", "resumed", "--out", str(tmp_path / "parts"))
    assert run(*arguments, "--give-up=0") == cli.EXIT_UNREACHABLE
    monkeypatch.setattr("triplewire.clients.historic.spark.session.spark_session", None)
    assert run(*arguments) == 0

    assert (documents[8], documents[10]) == (documents[7], documents[9])
    assert len(json.loads((tmp_path / "parts/manifest.json").read_text())["parts"]) == 2
    assert len(set(documents)) == len(documents) - 2
    assert_points_equal_readings(url, "resumed", readings)
    assert cli.run(["import", "parts", str(tmp_path / "parts"), "--url", url]) == 1


@pytest.mark.slow
@pytest.mark.usefixtures("shared_spark")
@pytest.mark.parametrize("options", [(), ("--no-spark",)], ids=["spark", "plain"])
def test_later_value_for_a_point_wins_only_with_consent(url, run, tmp_path, options):
    (tmp_path / "data.csv").write_text("station,time,t,h,n,note\nx,2001-01-01,99.9,,,\nx,2001-01-01,21.5,,,\n")
    with SparqlClient(url) as client:
        assert run("--history", "resumed", *options) == 1
        assert run("--history", "resumed", f"--report={tmp_path}/report.json", "--accept-doubts", *options) == 0
        assert [point.value for point in client.points("resumed", end="2002-01-01")] == [21.5]
        assert client.edit_history("resumed").delete(end="2002-01-01").deleted == 1

    assert json.loads((tmp_path / "report.json").read_text())["conflicts"]["observations"] == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "options", [pytest.param((), id="spark", marks=pytest.mark.slow), pytest.param(("--no-spark",), id="plain")]
)
def test_import_that_shares_no_key_with_its_history_warns(url, run, tmp_path, capsys, *, options, monkeypatch, request):
    if not options:
        request.getfixturevalue("shared_spark")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setattr("triplewire.clients.sparql.ROWS_PER_DOWNLOADED_PAGE", 1)

    def read_warning(*stations):
        rows = "".join(f"{station},2101-01-01,1,,,\n" for station in stations)
        (tmp_path / "data.csv").write_text(f"station,time,t,h,n,note\n{rows}", encoding="utf-8")
        assert run("--history", "keys", *options) == 0
        return capsys.readouterr().err.partition("WARNING")[2].partition("\n")[0]

    assert not read_warning("São")  # the history is empty
    warning = read_warning("north")
    assert "<http://example.org/sensor/north>" in warning
    assert "<http://example.org/sensor/São>" in warning
    assert not read_warning("São")
    assert not read_warning("A", "north", "z")
    with SparqlClient(url) as client:
        assert client.edit_history("keys").delete(start="2000-01-01").deleted == 4


@pytest.mark.slow
def test_first_file_of_a_known_sensor_with_known_quantities_gets_no_warning(tmp_path, capsys, monkeypatch, request):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    settings = '[inputs.gauges]\nreceive = true\nsensor = "id"\nvalues = ["level", "rain"]\nhistory = "readings"'
    (tmp_path / "broker.toml").write_text(settings)
    broker = RunningBroker.start(f"--config={tmp_path}/broker.toml", f"--data={tmp_path}/data", memory=False)
    request.addfinalizer(broker.kill)
    with SparqlClient(broker.http) as client:
        for name in ("b", "c", "d"):
            client.update(f"INSERT DATA {{ <http://example.org/sensor/{name}> <{IN_REGISTER}> <urn:stations> }}")

    def read_warning(station, quantity):
        (tmp_path / "data.csv").write_text(f"station,time,t,note\n{station},2020-01-01,1,{quantity}\n")
        observation = f'observation = [{{ property = "{quantity}", value = "t" }}]'
        (tmp_path / "mapping.toml").write_text(MAPPING.partition("observation")[0] + observation)
        options = ["--mapping", str(tmp_path / "mapping.toml"), "--url", broker.http, "--history", "readings"]
        assert cli.run(["import", *options, "--no-spark"]) == 0
        return capsys.readouterr().err.partition("WARNING")[2]

    assert not read_warning("a", "level")  # the history is empty
    assert not read_warning("b", "level")
    assert not read_warning("c", "rain")  # only the input knows this quantity
    assert not read_warning("a", "rain")  # only the history knows this sensor
    assert read_warning("d", "Level")
    assert read_warning("D", "level")


@pytest.mark.slow
@pytest.mark.parametrize("option", ["--data=data", "--graph=urn:g", "--chunk-max=500"])
def test_options_for_quads_are_refused(run, option):
    assert run("--history", "direct", option) == 2


@pytest.mark.slow
@pytest.mark.parametrize("is_recorded", [True, False])
def test_import_that_replaces_values_prints_how_to_undo_it(url, run, tmp_path, capsys, *, monkeypatch, is_recorded):
    if not is_recorded:
        monkeypatch.setattr(ImportRecord, "add_edits", Mock(side_effect=OSError("the disk is full")))
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    for value in (21.5, 99.9):
        (tmp_path / "data.csv").write_text(f"station,time,t,h,n,note\nx,2001-01-01,{value},,,\n")
        assert run("--history", "replaced", "--no-spark") == 0

    arguments = shlex.split(capsys.readouterr().err.rpartition(": triplewire ")[2])
    assert arguments[0] == ("import" if is_recorded else "points")
    assert cli.run(arguments if is_recorded else [*arguments, "--url", url]) == 0
    with SparqlClient(url) as client:
        assert [point.value for point in client.points("replaced")] == [21.5]


def test_rml_is_refused(url):
    mapping = Path(__file__).parents[4] / "conf/historic/seattle-weather.ttl"
    assert cli.run(["import", "--mapping", str(mapping), "--url", url, "--history", "direct"]) == 2


def test_dry_run_checks_the_history(run):
    assert (run("--history", "direct", "--dry-run"), run("--history", "nothing", "--dry-run")) == (0, 1)


def test_dry_run_shows_the_whole_keys(run, capsys):
    assert run("--history", "direct", "--dry-run") == 0
    assert "http://example.org/sensor/São%20Paulo%2F2" in capsys.readouterr().err
