"""The plugins behind the options `--middle-tier` and `--part`, which run a subset of `make test-all`."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from pathlib import Path

import pytest

from .durations import Durations, Partition


class Subset(ABC):
    """Plugin that selects tests by the recorded durations. Files are named relative to the checkout."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._durations = Durations.read(root)

    @abstractmethod
    def needs_file(self, file: str) -> bool:
        """Return whether a file may have tests of the subset."""

    @abstractmethod
    def has_test(self, item: pytest.Item) -> bool:
        """Return whether a test belongs to the subset."""

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        """Spare each worker the import of the modules that the subset does not need."""
        if collection_path.match("test_*.py") and not self.needs_file(self._name_file(collection_path)):
            return True
        return None  # False would override pytest's own rules

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        """Deselect the other tests. Run the longest files first, so that the workers finish at about the same time."""
        config.hook.pytest_deselected(items=[item for item in items if not self.has_test(item)])
        items[:] = filter(self.has_test, items)
        items.sort(key=lambda item: -self._durations.get_seconds(self._name_file(item.path)))
        # Tests marked `promise` have no recorded duration, and may be long.
        promise_paths = {item.path for item in items if item.get_closest_marker("promise")}
        items.sort(key=lambda item: item.path not in promise_paths)

    def _name_file(self, path: Path) -> str:
        return path.relative_to(self._root).as_posix()


class MiddleTier(Subset):
    """The slow tests that are marked `promise`, or are in a cheap file."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._cheap_files = self._durations.choose_cheap_files()

    def needs_file(self, file: str) -> bool:
        return file in self._cheap_files or "mark.promise" in (self._root / file).read_text(encoding="utf-8")

    def has_test(self, item: pytest.Item) -> bool:
        if not item.get_closest_marker("slow"):
            return False
        return bool(item.get_closest_marker("promise")) or self._name_file(item.path) in self._cheap_files


class Part(Subset):
    """One part of all tests, named like `3/10`."""

    def __init__(self, root: Path, name: str) -> None:
        super().__init__(root)
        match = re.fullmatch(r"(\d+)/(\d+)", name)
        if not match or not 1 <= int(match[1]) <= int(match[2]):
            raise pytest.UsageError(f"--part needs a part's number and the count of parts, such as 3/10, not {name!r}")
        self._number = int(match[1])
        self._partition = Partition(self._durations, int(match[2]))

    def needs_file(self, file: str) -> bool:
        return self._partition.find_part(file) == self._number

    def has_test(self, item: pytest.Item) -> bool:
        return self.needs_file(self._name_file(item.path))
