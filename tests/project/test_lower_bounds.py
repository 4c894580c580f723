"""Triplewire works on the oldest supported Python, with its dependencies at their lower bounds."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest
from packaging.requirements import Requirement
from support.checkout import PROJECT, copy_project
from support.requirements import program

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

EXTRAS = PROJECT["optional-dependencies"]
TEST_TOOLS = ("hypothesis", "psutil", "pytest", "pytest-asyncio", "pytest-timeout")
# Old libraries use what their own, newer dependencies have deprecated, so warnings are no errors here.
PYTEST_OPTIONS = ("--quiet", "--tb=short", "--timeout=600", "--override-ini=filterwarnings=")
MAIN_JOB_TESTS = ("tests/project/test_readme.py", "tests/broker/test_asgi.py")
TESTS_BY_EXTRA = {
    "agents": "tests/clients/mcp/test_server.py",
    "kafka": "tests/broker/outbound/test_kafka.py",
    "mqtt": "tests/clients/mqtt/test_link.py",
    "notebook": "tests/clients/notebook/test_plotting.py",
    "parquet": "tests/clients/historic/plain/test_parquet_rows.py",
    "regex": "tests/broker/sparql/regex/test_engines.py",
    "spark": "tests/clients/historic/test_example.py",
    "tracing": "tests/broker/telemetry/test_trace_export.py",
}


def pin_to_lower_bound(text):
    requirement = Requirement(text)
    (bound,) = (specifier.version for specifier in requirement.specifier if specifier.operator == ">=")
    requirement.specifier &= f"=={bound}"
    return str(requirement)


def run_tests_at_lower_bounds(folder, requirements, extras, tests):
    """Install Triplewire with `extras` into a new environment, with `requirements` pinned, and run `tests` there."""
    oldest_version = PROJECT["requires-python"].removeprefix(">=")
    is_oldest = sys.version.startswith(f"{oldest_version}.")
    project = copy_project(folder)
    python = folder / "venv" / "bin" / "python"
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST"))}
    target = f".[{','.join(extras)}]"
    pins = map(pin_to_lower_bound, requirements)
    for command in (
        [sys.executable if is_oldest else program(f"python{oldest_version}"), "-m", "venv", folder / "venv"],
        [python, "-m", "pip", "install", "--quiet", "--no-compile", target, *pins, *TEST_TOOLS],
        [python, "-P", "-m", "pytest", *PYTEST_OPTIONS, f"--basetemp={folder / 'tests'}", *tests],
    ):
        process = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, check=False)
        assert process.returncode == 0, process.stdout[-8000:] + process.stderr[-4000:]


def test_main_job_works_at_the_lower_bounds(tmp_path):
    # The process from which tests fork their brokers imports the modules of these extras.
    run_tests_at_lower_bounds(tmp_path, PROJECT["dependencies"], ["kafka", "mqtt", "tracing"], MAIN_JOB_TESTS)


def test_extras_work_at_their_lower_bounds(tmp_path):
    """The main dependencies are not pinned here, because an extra may need newer versions of them."""
    assert TESTS_BY_EXTRA.keys() == EXTRAS.keys() - {"bench", "dev", "docs"}
    requirements = [requirement for extra in TESTS_BY_EXTRA for requirement in EXTRAS[extra]]
    run_tests_at_lower_bounds(tmp_path, requirements, TESTS_BY_EXTRA, TESTS_BY_EXTRA.values())
