"""The choice of the tests that `make test-quick`, `make test-promises` and the parts of `make test-all` run."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.selection import QUICK_EXPRESSION, is_in_part

TESTS_FOLDER = Path(__file__).parents[1]
SLOW_MODULE = "import pytest\npytestmark = pytest.mark.slow\n"
MODULES = {
    "test_cases.py": """
import pytest

@pytest.mark.quick_cases(3)
@pytest.mark.parametrize("engine", ["memory", "disk"])
@pytest.mark.parametrize("size", [pytest.param(0, marks=pytest.mark.slow), 1, 2, 3])
def test(size, engine): pass
""",
    "test_mixed.py": f"{SLOW_MODULE}def test_slow(): pass\n@pytest.mark.quick\ndef test_quick(): pass",
}
UNUSED_MODULE = {"test_slow.py": f"{SLOW_MODULE}raise AssertionError('imported')"}


def collect(folder, modules, *options):
    """Return the IDs of the tests that pytest selects from `modules` with the project's hooks."""
    for name, source in modules.items():
        (folder / name).write_text(source, encoding="utf-8")
    command = [sys.executable, "-m", "pytest", "-p", "conftest", "--disable-plugin-autoload", "--collect-only", "-q"]
    environment = os.environ | {"PYTHONPATH": str(TESTS_FOLDER), "PYTEST_ADDOPTS": ""}
    output = subprocess.check_output([*command, *options], cwd=folder, env=environment, text=True)
    return [line for line in output.splitlines() if "::" in line]


@pytest.mark.slow
def test_quick_run_has_varied_cases_and_imports_no_module_without_its_tests(tmp_path):
    assert collect(tmp_path, MODULES | UNUSED_MODULE, "-m", QUICK_EXPRESSION) == [
        "test_cases.py::test[1-memory]",
        "test_cases.py::test[2-disk]",
        "test_cases.py::test[3-memory]",
        "test_mixed.py::test_quick",
    ]


@pytest.mark.slow
def test_each_promise_selects_a_slow_test():
    """Otherwise a test would silently leave CI, as when a single one of its `quick_cases` is listed."""
    lines = (TESTS_FOLDER / "promises.txt").read_text(encoding="utf-8").splitlines()
    names = [line for line in lines if line and not line.startswith("#")]
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", "slow and not soak", *names]
    output = subprocess.check_output(command, cwd=TESTS_FOLDER.parent, text=True)
    assert [name for name in names if name not in output] == []


@pytest.mark.slow
def test_parts_have_each_test_exactly_once(tmp_path):
    modules = {f"test_{number}.py": "def test(): pass" for number in range(8)}
    first, second = (collect(tmp_path, modules, "--part", part) for part in ("1/2", "2/2"))
    assert sorted(first + second) == [f"{name}::test" for name in modules]


@pytest.mark.parametrize("part", ["3", "0/2", "3/2", "1/0", "a/b"])
def test_impossible_part_is_refused(part):
    with pytest.raises(pytest.UsageError, match="--part"):
        is_in_part(Path("tests/test_any.py"), part)


def test_makefile_uses_the_expression_that_skips_modules():
    assert f'-m "{QUICK_EXPRESSION}"' in (TESTS_FOLDER.parent / "Makefile").read_text(encoding="utf-8")
