"""The recorded durations of the slow tests, from which the middle tier and the parts of `make test-all` are derived.

The unit is the test file, because one worker runs a whole file, and its tests share their servers. Tests that are
marked `promise` are not counted, because the middle tier has them at any cost.
"""

from __future__ import annotations

import tomllib
import zlib
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

import pytest

from .requirements import summarize_missing

# The sum of the durations of the middle tier's cheap files. Four workers need a quarter of this time.
CHEAP_FILES_BUDGET_S = 800
DURATIONS_PATH = "tests/durations.toml"

_HEADER = """\
# The seconds that each file's slow tests take, apart from those marked `promise`, with four workers on two cores.
# `pytest --record-durations` updates this file; see tests/README.md.
"""
_COUNTED_PROPERTY = ("is_duration_counted", True)


@dataclass
class Durations:
    """Seconds by the path of a test file. An estimate only serves to balance the parts."""

    measured: dict[str, float]
    estimated: dict[str, float]

    @classmethod
    def read(cls, root: Path) -> Durations:
        """Read the durations of the checkout at `root`."""
        return cls(**tomllib.loads((root / DURATIONS_PATH).read_text(encoding="utf-8")))

    def write(self, root: Path) -> None:
        """Write the durations of the files that still exist in the checkout at `root`."""
        text = _HEADER
        for name, table in vars(self).items():
            text += f"\n[{name}]\n"
            for file in sorted(table):
                if (root / file).exists():
                    text += f'"{file}" = {table[file]:.1f}\n'
        (root / DURATIONS_PATH).write_text(text, encoding="utf-8")

    def get_seconds(self, file: str) -> float:
        """Return the duration of a file, or 0 if it has none."""
        return self.measured.get(file, self.estimated.get(file, 0))

    def choose_cheap_files(self) -> set[str]:
        """Return as many of the cheapest measured files as fit the budget."""
        files = set()
        total_s = 0.0
        for file in sorted(self.measured, key=self.get_seconds):
            total_s += self.measured[file]
            if total_s <= CHEAP_FILES_BUDGET_S:
                files.add(file)
        return files


class Partition:
    """Division of all test files into parts that take about the same time."""

    def __init__(self, durations: Durations, part_count: int) -> None:
        self._part_count = part_count
        self._parts_by_file = {}
        seconds_by_part = dict.fromkeys(range(1, part_count + 1), 0.0)
        for file in sorted(durations.measured | durations.estimated, key=durations.get_seconds, reverse=True):
            shortest_part = min(seconds_by_part, key=seconds_by_part.get)
            seconds_by_part[shortest_part] += durations.get_seconds(file)
            self._parts_by_file[file] = shortest_part

    def find_part(self, file: str) -> int:
        """Return the number of a file's part, counted from 1. Files without a duration are spread by their names."""
        if file in self._parts_by_file:
            return self._parts_by_file[file]
        return zlib.crc32(file.encode()) % self._part_count + 1


class DurationRecorder:
    """Plugin that replaces the durations of the files whose slow tests have passed, and keeps the other durations."""

    def __init__(self, config: pytest.Config) -> None:
        if config.option.keyword or config.option.deselect or any("::" in argument for argument in config.args):
            raise pytest.UsageError("--record-durations needs whole files, so it cannot be used with single tests")
        self._seconds_by_file = defaultdict(float)
        self._incomplete_files = set()

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        """Label the tests that count, because xdist's controller sees only their reports."""
        for item in session.items:
            marks = {mark.name for mark in item.iter_markers()}
            if "slow" in marks and marks.isdisjoint({"promise", "interop", "soak"}):
                item.user_properties.append(_COUNTED_PROPERTY)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Add the time of a test's setup, call or teardown to its file."""
        if _COUNTED_PROPERTY in report.user_properties:
            self._seconds_by_file[report.fspath] += report.duration
            if report.failed or summarize_missing([report]):
                self._incomplete_files.add(report.fspath)

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        """Write the durations, unless the run was interrupted."""
        is_worker = hasattr(session.config, "workerinput")
        if is_worker or exitstatus not in {pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED}:
            return
        durations = Durations.read(session.config.rootpath)
        for file in self._seconds_by_file.keys() - self._incomplete_files:
            durations.measured[file] = self._seconds_by_file[file]
            durations.estimated.pop(file, None)
        durations.write(session.config.rootpath)
