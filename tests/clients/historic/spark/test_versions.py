"""Tests of the oldest supported Spark, and of refusing older ones."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from foreign.installs import install, run
from support.histories import ROOT

from triplewire.clients import cli, historic
from triplewire.clients.historic.errors import HistoryError
from triplewire.clients.historic.spark.versions import MIN_SPARK_VERSION

OLDEST_VERSION = ".".join(map(str, (*MIN_SPARK_VERSION, 0)))
TESTS_FOR_OLDEST_VERSION = (
    "spark/test_internals.py",
    "sources/test_positions.py",
    "sources/test_parquet_files.py",
    "sources/test_shared_files.py",
    "execution/test_execution_joins.py",
    "test_mapping_run.py",
    "../commands/historic/test_backfill.py::test_points_equal_those_of_the_quads_and_the_same_rows_are_rejected",
    "parts/test_parts.py",
    "archive/test_archiving.py::test_archive_equals_journal_and_can_be_continued_after_moving",
    "archive/test_archiving.py::test_archiver_raises_gap_error_if_journal_was_restored_from_an_older_backup",
    "test_recipes.py",
)
PYTEST_PROGRAM = f"import pyspark, pytest; assert pyspark.__version__ == '{OLDEST_VERSION}'; exit(pytest.main())"


def test_older_spark_is_refused_in_one_line(monkeypatch, capsys, tmp_path):
    monkeypatch.setattr("pyspark.__version__", "3.5.2-amzn-1")
    assert cli.run(["archive", "write", f"--data={tmp_path}", f"--out={tmp_path}/archive"]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert "3.5.2" in line
    with pytest.raises(HistoryError, match=r"4\.0"):
        _ = historic.map_to_quads


def test_extra_allows_the_oldest_version():
    assert f"pyspark>={OLDEST_VERSION}," in (ROOT / "pyproject.toml").read_text()


@pytest.mark.interop
@pytest.mark.timeout(1800)
def test_import_archive_and_recipes_work_on_the_oldest_spark():
    package = f"pyspark=={OLDEST_VERSION}"
    libraries = install(
        "oldest-spark",
        package,
        lambda target: run([sys.executable, "-m", "pip", "install", "-q", "--target", str(target), package]),
    )
    tests = [str(Path(__file__).parents[1] / name) for name in TESTS_FOR_OLDEST_VERSION]
    options = ["-q", "--tb=short", "--timeout=600", "-Wignore::ResourceWarning"]  # That PySpark leaves sockets open.
    subprocess.run(
        [sys.executable, "-P", "-c", PYTEST_PROGRAM, *options, *tests],
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": str(libraries), "SPARK_HOME": str(libraries / "pyspark")},
        check=True,
    )
