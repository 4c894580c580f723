"""Tests of the commands `import generate` and `import parts`."""

import csv
import subprocess
import sys

import pytest
from support.hand_made_parts import observations, write_parts

from triplewire.clients import cli
from triplewire.clients.historic.generator import generate_sensor_csv_rows

LINES = observations(50)


@pytest.fixture(autouse=True)
def state(tmp_path, monkeypatch):
    """Redirect the user's state directory to a temporary folder."""
    folder = tmp_path / "state"
    monkeypatch.setenv("XDG_STATE_HOME", str(folder))
    return folder


def run_import(*arguments):
    return cli.run(["import", *map(str, arguments)])


def test_generate_writes_rows_to_file_or_standard_output(tmp_path, capsys):
    assert run_import("generate", "--rows", 30, "--seed", 7, "--broken", "10%", tmp_path / "a.csv") == 0
    assert (tmp_path / "a.csv").read_text() == "".join(generate_sensor_csv_rows(30, 7, 0.1))

    assert run_import("generate", "--rows", 3, "-") == 0
    assert len(list(csv.reader(capsys.readouterr().out.splitlines()))) == 4


@pytest.mark.parametrize("share", ["2", "-1%", "101%", "some", "nan"])
def test_generate_command_rejects_fraction_of_corrupt_rows_outside_0_to_1(tmp_path, capsys, share):
    assert run_import("generate", "--rows", 3, f"--broken={share}", tmp_path / "a.csv") == 2
    assert "not a share" in " ".join(capsys.readouterr().err.split())


@pytest.mark.slow
def test_parts_command_uploads_with_low_priority_and_skips_already_loaded_lines(fake, tmp_path, capsys):
    write_parts(tmp_path / "parts", LINES)
    assert run_import("parts", tmp_path / "parts", "--url", fake.http) == 0
    assert len(fake.store) == len(LINES)
    assert fake.requests[-1]["headers"]["priority"] == "u=6"
    assert capsys.readouterr().err.startswith("150 quads loaded in ")

    assert run_import("parts", tmp_path / "parts", "--url", fake.http) == 0
    assert capsys.readouterr().err.endswith("; 150 were loaded before\n")

    assert run_import("parts", tmp_path / "parts", "--url", fake.http, "--restart") == 0
    assert capsys.readouterr().err.startswith("150 quads loaded in ")


@pytest.mark.slow
def test_parts_command_uploads_everything_again_if_broker_lost_the_data(fake, tmp_path, capsys):
    write_parts(tmp_path / "parts", LINES)
    assert run_import("parts", tmp_path / "parts", "--url", fake.http) == 0
    fake.store.clear()
    assert run_import("parts", tmp_path / "parts", "--url", fake.http) == 0

    assert "everything was sent again" in capsys.readouterr().err
    assert len(fake.store) == len(LINES)


def test_parts_command_sends_token_without_printing_it_and_loads_into_given_graph(fake, tmp_path, capsys):
    write_parts(tmp_path / "parts", LINES)
    assert run_import("parts", tmp_path / "parts", "--url", fake.http, "--graph", "g:1", "--token", "s3cret") == 0

    assert {quad.graph_name.value for quad in fake.store} == {"g:1"}
    assert {request["headers"]["authorization"] for request in fake.requests} == {"Bearer s3cret"}
    assert "s3cret" not in "".join(capsys.readouterr())


def test_parts_command_loads_files_into_data_directory_of_stopped_broker(tmp_path, capsys):
    write_parts(tmp_path / "parts", LINES)
    assert run_import("parts", tmp_path / "parts", "--data", tmp_path / "data") == 0

    assert "150 quads loaded into" in capsys.readouterr().err
    assert run_import("parts", tmp_path / "parts", "--data", tmp_path / "data") == 0  # Repeating the load adds nothing.


@pytest.mark.slow
def test_parts_command_uploads_chunks_of_the_size_that_the_options_set(fake, tmp_path):
    write_parts(tmp_path / "parts", LINES, 1)
    bounds = ("--chunk-min", 10, "--chunk-max", 10, "--chunk-ms", 5)
    assert run_import("parts", tmp_path / "parts", "--url", fake.http, *bounds) == 0

    assert [request["body"].count(" .\n") for request in fake.requests] == [0, 0, 0, *[9] * 16, 6]


@pytest.mark.parametrize(
    ("arguments", "code", "words"),
    [
        (["--graph", "no iri"], 2, "absolute IRI"),
        (["--chunk-min", 10, "--chunk-max", 5], 2, "--chunk-min is larger"),
        (["--spark-conf", "memory=4g"], 2, "spark.executor.memory"),
        (["--url", "http://127.0.0.1:9"], 3, "can't reach"),
    ],
)
def test_parts_command_exits_with_2_for_bad_options_and_3_for_unreachable_broker(
    tmp_path, capsys, arguments, code, words
):
    write_parts(tmp_path / "parts", LINES)
    assert run_import("parts", tmp_path / "parts", *arguments) == code
    assert words in " ".join(capsys.readouterr().err.split())


def test_parts_command_exits_with_1_for_directory_without_manifest(tmp_path, capsys):
    assert run_import("parts", tmp_path / "none") == 1
    assert "none: there is no manifest.json" in capsys.readouterr().err


def test_loading_from_hdfs_without_pyspark_suggests_installing_the_spark_extra(capsys, monkeypatch):
    import sys

    monkeypatch.setitem(sys.modules, "pyspark", None)
    monkeypatch.delitem(sys.modules, "triplewire.clients.historic.spark.internals", raising=False)
    assert run_import("parts", "hdfs://somewhere/parts") == 1
    assert "'triplewire[spark]'" in capsys.readouterr().err


@pytest.mark.slow
def test_import_and_archive_commands_load_without_pyspark():
    program = (
        "import sys; sys.modules['pyspark'] = None; from triplewire.clients.commands.historic import archive, load"
    )
    process = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert (process.returncode, process.stderr) == (0, "")
