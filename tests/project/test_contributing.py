"""The table of tests in CONTRIBUTING.md."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_paths_in_the_table_of_tests_exist():
    section = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8").partition("### The tests of each part")[2]
    rows = [line for line in section.partition("\n#")[0].splitlines() if line.startswith("|")]
    patterns = re.findall(r"`([^`]+)`", "".join(rows))
    assert patterns
    assert [pattern for pattern in patterns if not any((ROOT / "tests").glob(pattern))] == []
