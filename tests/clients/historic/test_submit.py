import json
import subprocess
import sys
from pathlib import Path

import pyspark
import pytest
from support.histories import MAPPING, documented, environment
from support.spark import SMALL_JOBS, write_worker_launcher

from triplewire.clients.historic import submit
from triplewire.clients.historic.generator import rows
from triplewire.clients.historic.mapping_run import RunSettings, run
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import PartFiles
from triplewire.clients.historic.parts.report import Limit

ROWS = 500
# For so few rows, generating code takes longer than running it.
INTERPRETED = {
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.constraintPropagation.enabled": "false",
    "spark.sql.subexpressionElimination.enabled": "false",
}


def test_it_tells_its_path(capsys):
    """For spark-submit, which takes a file."""
    assert submit.main(["--path"]) == 0
    assert Path(capsys.readouterr().out.strip()).samefile(submit.__file__)


def test_it_is_the_command_line(capsys):
    """`triplewire history`, with its exit codes."""
    assert submit.main(["generate", "--rows", "2", "-"]) == 0
    assert capsys.readouterr().out == "".join(rows(2))
    assert submit.main(["nonsense"]) == 2


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_spark_submit_makes_parts_on_executors_of_their_own(spark, tmp_path):
    """The documented command, run on a cluster of processes, makes the same parts as threads do."""
    (tmp_path / "rows.csv").write_text("".join(rows(ROWS, 7, 0.05)))
    (tmp_path / "mapping.ttl").write_text(MAPPING)
    home = Path(pyspark.__file__).parent
    submitted, _ = documented("spark-submit").split("triplewire history parts")
    on_loopback = SMALL_JOBS | INTERPRETED | {"spark.driver.host": "127.0.0.1"}
    settings = " ".join(f"--conf {key}={value}" for key, value in on_loopback.items())
    for there, here in (
        ("spark-submit", f"{home}/bin/spark-submit"),
        ("--master yarn", f"--master 'local-cluster[1,2,1024]' {settings}"),
        ("$(python ", f"$({sys.executable} -P "),
        ("weather.toml", "mapping.ttl"),
        ("hdfs:///parts", f"file://{tmp_path}/parts"),
        ("'hdfs:///2015/*.csv'", f"'{tmp_path}/row*.csv' --report report.json --max-rejected {ROWS}"),
    ):
        assert there in submitted
        submitted = submitted.replace(there, here)
    programs = {
        "SPARK_HOME": str(home),
        "PYSPARK_PYTHON": write_worker_launcher(tmp_path),
        "PYSPARK_DRIVER_PYTHON": sys.executable,
    }
    done = subprocess.run(
        ["bash", "-c", submitted],
        env=environment(tmp_path) | programs,
        capture_output=True,
        text=True,
        check=False,
        timeout=500,
        cwd=tmp_path,
    )
    assert done.returncode == 0, done.stderr
    mapping = read_mapping(tmp_path / "mapping.ttl")
    expected = run(spark, mapping, {}, str(tmp_path / "threads"), RunSettings(max_rejected=Limit(count=ROWS)))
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
    files = PartFiles(str(folder))
    lines = []
    for part in files.parts:
        with files.open(part) as file:
            lines += file
    return lines
