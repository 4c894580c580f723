"""A test run names the programs, data and privileges that it lacked."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.requirements import DATA_VARIABLE

TESTS_FOLDER = Path(__file__).parents[1]
SAMPLE_TESTS = """
import pytest
from support.requirements import not_permitted, program

@pytest.mark.needs_data("w3c")
def test_data(): pass

def test_program(): program("no-such-program")

def test_privilege(): not_permitted("permission to reboot")
"""


def run_sample_tests(folder, *, ci):
    """Run SAMPLE_TESTS with this suite's hooks and without outside data."""
    (folder / "test_sample.py").write_text(SAMPLE_TESTS, encoding="utf-8")
    environment = {"CI": ci, DATA_VARIABLE: "", "PYTHONPATH": str(TESTS_FOLDER), "PYTEST_ADDOPTS": ""}
    return subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "conftest", "--disable-plugin-autoload", "--color=no"],
        cwd=folder,
        env=os.environ | environment,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.slow
def test_last_line_names_every_missing_requirement(tmp_path):
    result = run_sample_tests(tmp_path, ci="")

    assert result.returncode == 0, result.stdout + result.stderr
    last_line = result.stdout.splitlines()[-1]
    assert last_line.startswith("NOT RUN:")
    for requirement in (f"{DATA_VARIABLE}/w3c", "no-such-program", "permission to reboot"):
        assert requirement in last_line


@pytest.mark.slow
def test_missing_data_and_programs_fail_in_ci_but_privileges_do_not(tmp_path):
    result = run_sample_tests(tmp_path, ci="true")

    assert result.returncode == 1, result.stdout + result.stderr
    assert "ERROR test_sample.py::test_data" in result.stdout
    assert "FAILED test_sample.py::test_program" in result.stdout
    assert "permission to reboot" in result.stdout.splitlines()[-1]
