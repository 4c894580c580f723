"""Tests of the script for spark-submit."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pyspark
import pytest
from support.histories import MAPPING, environment, find_documented_block
from support.spark import SMALL_JOBS, write_worker_launcher

from triplewire.clients.historic import submit
from triplewire.clients.historic.generator import generate_sensor_csv_rows
from triplewire.clients.historic.mapping_run import MappingRunSettings, run_mapping
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.parts.report import RejectedRowLimit

ROWS = 500


def test_path_option_prints_the_scripts_location(capsys):
    assert submit.main(["--path"]) == 0
    assert Path(capsys.readouterr().out.strip()).samefile(submit.__file__)


def test_script_runs_commands_with_their_exit_codes(capsys):
    assert submit.main(["import", "generate", "--rows", "2", "-"]) == 0
    assert capsys.readouterr().out == "".join(generate_sensor_csv_rows(2))
    assert submit.main(["nonsense"]) == 2


@pytest.mark.interop
@pytest.mark.timeout(600)
def test_documented_spark_submit_command_writes_the_same_quads_as_a_local_run(spark, tmp_path):
    (tmp_path / "rows.csv").write_text("".join(generate_sensor_csv_rows(ROWS, 7, 0.05)))
    (tmp_path / "mapping.ttl").write_text(MAPPING)
    home = Path(pyspark.__file__).parent
    submitted, _ = find_documented_block("spark-submit").split("triplewire import parts")
    on_loopback = SMALL_JOBS | {"spark.driver.host": "127.0.0.1"}
    settings = " ".join(f"--conf {key}={shlex.quote(value)}" for key, value in on_loopback.items())
    for documented_text, replacement in (
        ("spark-submit", f"{home}/bin/spark-submit"),
        ("--master yarn", f"--master 'local-cluster[1,2,1024]' {settings}"),
        ("$(python ", f"$({sys.executable} -P "),
        ("weather.toml", "mapping.ttl"),
        ("hdfs:///parts", f"file://{tmp_path}/parts"),
        ("'hdfs:///2015/*.csv'", f"'{tmp_path}/row*.csv' --report report.json --max-rejected {ROWS}"),
    ):
        assert documented_text in submitted
        submitted = submitted.replace(documented_text, replacement)
    programs = {
        "SPARK_HOME": str(home),
        "PYSPARK_PYTHON": write_worker_launcher(tmp_path),
        "PYSPARK_DRIVER_PYTHON": sys.executable,
    }
    process = subprocess.run(
        ["bash", "-c", submitted],
        env=environment(tmp_path) | programs,
        capture_output=True,
        text=True,
        check=False,
        timeout=500,
        cwd=tmp_path,
    )
    assert process.returncode == 0, process.stderr
    mapping = read_mapping(tmp_path / "mapping.ttl")
    expected = run_mapping(
        spark,
        mapping,
        {},
        str(tmp_path / "threads"),
        MappingRunSettings(rejected_row_limit=RejectedRowLimit(max_count=ROWS)),
    )
    report = json.loads((tmp_path / "report.json").read_text())
    assert expected.quads > ROWS
    assert expected.rejected > 0
    assert (report["rows"], report["quads"], report["rejected"]) == (
        expected.rows,
        expected.quads,
        expected.rejected,
    )
    assert read_parts(tmp_path / "parts") == read_parts(tmp_path / "threads")


def read_parts(folder):
    """Return the lines of all parts in a folder, in order."""
    files = NQuadsPartFiles(str(folder))
    lines = []
    for part in files.manifest_entries:
        with files.open(part) as file:
            lines += file
    return lines
