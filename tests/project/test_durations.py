"""The recording of durations, and the middle tier and the parts that are derived from them."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support.costly import COSTLY_PATH, MAX_FUNCTION_S
from support.durations import CHEAP_FILES_BUDGET_S, DURATIONS_PATH, Durations, Partition
from support.subsets import Part

ROOT = Path(__file__).parents[2]
CHEAP, COSTLY, ESTIMATED, NEW = FILES = [f"tests/test_{name}.py" for name in ("cheap", "costly", "estimated", "new")]
MODULE = """
import pytest

def test_quick(): pass

@pytest.mark.slow
def test_slow(): pass

@pytest.mark.slow
@pytest.mark.promise
def test_promise(): pass
"""


@pytest.fixture
def checkout(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "pytest.ini").touch()
    for file in FILES:
        (tmp_path / file).write_text(MODULE)
    Durations({CHEAP: CHEAP_FILES_BUDGET_S - 1, COSTLY: CHEAP_FILES_BUDGET_S}, {ESTIMATED: 1}).write(tmp_path)
    return tmp_path


def run_tests(checkout, *options):
    """Run pytest with the project's hooks, and return the sorted IDs of the tests that passed."""
    command = [sys.executable, "-m", "pytest", "-p", "conftest", "--disable-plugin-autoload", "-rp", *options]
    environment = os.environ | {"PYTHONPATH": str(ROOT / "tests"), "PYTEST_ADDOPTS": "", "CI": ""}
    result = subprocess.run(command, cwd=checkout, env=environment, text=True, stdout=subprocess.PIPE, check=False)
    return sorted(re.findall(r"^PASSED (\S+)", result.stdout, re.MULTILINE))


def test_recorded_files_exist():
    """Otherwise a renamed file would leave the middle tier unnoticed."""
    durations = Durations.read(ROOT)
    stale_files = [file for file in durations.measured | durations.estimated if not (ROOT / file).exists()]
    assert not stale_files, f"rename or delete their lines in {DURATIONS_PATH}"


def test_middle_tier_runs_all_promises_and_the_cheap_files_and_records_only_those_files(checkout):
    expected = [f"{CHEAP}::test_slow", *(f"{file}::test_promise" for file in FILES)]
    assert run_tests(checkout, "--middle-tier", "--record-durations") == sorted(expected)
    durations = Durations.read(checkout)
    assert durations.measured.pop(CHEAP) != CHEAP_FILES_BUDGET_S - 1
    assert durations == Durations({COSTLY: CHEAP_FILES_BUDGET_S}, {ESTIMATED: 1})


@pytest.mark.slow
@pytest.mark.promise
def test_costly_test_moves_to_the_middle_tier_unless_it_is_a_smoke_test(checkout):
    costly = f"(): import time; time.sleep({MAX_FUNCTION_S + 0.1})\n"
    (checkout / COSTLY).write_text(f"import pytest\ndef test_costly{costly}@pytest.mark.smoke\ndef test_smoke{costly}")
    run_tests(checkout, "--costly=record", COSTLY)
    assert "test_smoke" in (checkout / COSTLY_PATH).read_text()
    assert run_tests(checkout, "--costly=only") == [f"{COSTLY}::test_costly"]
    unlisted = [f"{file}::test_quick" for file in (CHEAP, ESTIMATED, NEW)]
    assert run_tests(checkout, "--costly=skip", "-m", "not slow") == sorted([f"{COSTLY}::test_smoke", *unlisted])


def test_parts_run_each_test_exactly_once(checkout):
    first, second = (run_tests(checkout, "--part", name) for name in ("1/2", "2/2"))
    assert first and second
    assert sorted(first + second) == [f"{file}::test_{name}" for file in FILES for name in ("promise", "quick", "slow")]


def test_parts_are_balanced_by_duration():
    partition = Partition(Durations({"a": 1, "b": 2, "c": 3}, {"d": 6}), 2)
    assert [partition.find_part(file) for file in "abcd"] == [2, 2, 2, 1]


@pytest.mark.parametrize("name", ["3", "0/2", "3/2", "1/0", "a/b"])
def test_impossible_part_is_refused(name):
    with pytest.raises(pytest.UsageError, match="--part"):
        Part(ROOT, name)


@pytest.mark.slow
def test_recording_with_a_worker_leaves_out_deleted_files_and_those_that_failed_or_lacked_a_program(checkout):
    (checkout / CHEAP).unlink()
    (checkout / COSTLY).write_text(MODULE.replace("pass", "assert False"))
    skipped_module = "from support.requirements import missing" + MODULE.replace("pass", "missing('a program')")
    (checkout / "tests/test_skipped.py").write_text(skipped_module)
    run_tests(checkout, "--record-durations", "-p", "xdist.plugin", "-n", "1")
    durations = Durations.read(checkout)
    assert durations.measured.keys() == {COSTLY, ESTIMATED, NEW}
    assert durations.measured[COSTLY] == CHEAP_FILES_BUDGET_S
    assert not durations.estimated
