"""The rules that decide which tests `make test-quick` and each part of `make test-all` run."""

from __future__ import annotations

import re
import zlib
from collections import defaultdict
from pathlib import Path

import pytest

# As in the Makefile.
QUICK_EXPRESSION = "not slow and not interop and not soak"
MARKS = (
    "quick: it is not `slow`, although its module is, or although it uses Spark",
    "quick_cases(count): `make test-quick` has this many of its parameter combinations, and the others are `slow`",
)
_EXCLUDING_MODULE_MARK = re.compile(r"^pytestmark = \[?pytest\.mark\.(slow|interop|soak)\b", re.MULTILINE)


def lacks_selected_tests(path: Path, expression: str) -> bool:
    """Return whether the text of a test module shows that a run with `-m expression` need not import it."""
    if expression != QUICK_EXPRESSION:
        return False
    source = path.read_text(encoding="utf-8")
    return bool(_EXCLUDING_MODULE_MARK.search(source)) and "mark.quick" not in source


def is_in_part(file: Path, part: str) -> bool:
    """Return whether a test file, named relative to the checkout, is in a part such as `3/10`."""
    match = re.fullmatch(r"(\d+)/(\d+)", part)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise pytest.UsageError(f"--part needs a part's number and the count of parts, such as 3/10, not {part!r}")
    return zlib.crc32(file.as_posix().encode()) % int(match[2]) + 1 == int(match[1])


def exempt_quick_tests(items: list[pytest.Item]) -> None:
    """Move the mark `slow` from each module that has a `quick` test to the module's other tests."""
    modules = {item.getparent(pytest.Module) for item in items if item.get_closest_marker("quick")}
    for item in items:
        is_slow = item.get_closest_marker("slow") and not item.get_closest_marker("quick")
        if is_slow and item.getparent(pytest.Module) in modules:
            item.add_marker("slow")
    for module in modules:
        module.own_markers = [mark for mark in module.own_markers if mark.name != "slow"]


def limit_quick_cases(items: list[pytest.Item]) -> None:
    """Apply the mark `quick_cases`: add `slow` to the cases of a test that exceed its count."""
    cases_by_test = defaultdict(list)
    for item in items:
        mark = item.get_closest_marker("quick_cases")
        if mark and not item.get_closest_marker("slow"):
            cases_by_test[item.function, mark.args[0]].append(item)
    for (_, count), cases in cases_by_test.items():
        for case in _omit_varied_cases(cases, count):
            case.add_marker("slow")


def _omit_varied_cases(cases: list[pytest.Function], count: int) -> list[pytest.Function]:
    """Choose `count` cases, each time the first whose parameter values were chosen least often. Return the others."""
    # Parameter values need not be hashable, so their identities stand in for them.
    values = {case: [(name, id(value)) for name, value in case.callspec.params.items()] for case in cases}
    chosen_values = []
    for _ in cases[:count]:
        chosen_values += values.pop(min(values, key=lambda case: sum(map(chosen_values.count, values[case]))))
    return list(values)
