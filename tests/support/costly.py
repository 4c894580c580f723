"""The option `--costly`, which moves tests from `make test` to the middle tier by their measured durations.

The unit is a test function with all its cases. A test that is not listed, such as a new or renamed one, is in
`make test`. So is each test with the mark `smoke`.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

COSTLY_PATH = "tests/costly.txt"
MAX_FUNCTION_S = 0.4
MAX_CASE_S = 0.03  # a table of cheaper cases stays, however long it is
MAX_SETUP_S = 1.5  # beyond this, the whole file moves, or its next test would start the same browser or server

_HEADER = (
    "# `make test` leaves these tests to the middle tier. `--costly=record` writes this file; see tests/README.md."
)


class CostlySelection:
    """Plugin that selects either the costly tests or all others."""

    def __init__(self, root: Path, *, wants_costly: bool) -> None:
        self._wants_costly = wants_costly
        self._functions = set((root / COSTLY_PATH).read_text(encoding="utf-8").splitlines()[1:])
        self._paths = {root / function.partition("::")[0] for function in self._functions}

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        if self._wants_costly and collection_path.match("test_*.py") and collection_path not in self._paths:
            return True
        return None  # False would override pytest's own rules

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        config.hook.pytest_deselected(items=[item for item in items if not self._is_wanted(item)])
        items[:] = filter(self._is_wanted, items)

    def _is_wanted(self, item: pytest.Item) -> bool:
        is_costly = item.nodeid.partition("[")[0] in self._functions and not item.get_closest_marker("smoke")
        return is_costly == self._wants_costly


class CostlyRecorder:
    """Plugin that replaces the list of costly tests after a successful run."""

    def __init__(self) -> None:
        self._seconds = Counter()
        self._case_counts = Counter()
        self._costly_files = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        function = report.nodeid.partition("[")[0]
        self._seconds[function] += report.duration
        if report.when == "setup":
            self._case_counts[function] += 1
            if report.duration > MAX_SETUP_S:
                self._costly_files.add(report.fspath)

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        if exitstatus == pytest.ExitCode.OK and not hasattr(session.config, "workerinput"):
            lines = [_HEADER, *sorted(filter(self._is_costly, self._seconds))]
            (session.config.rootpath / COSTLY_PATH).write_text("\n".join(lines) + "\n", encoding="utf-8")

    def _is_costly(self, function: str) -> bool:
        limit_s = max(MAX_FUNCTION_S, MAX_CASE_S * self._case_counts[function])
        return self._seconds[function] > limit_s or function.partition("::")[0] in self._costly_files
