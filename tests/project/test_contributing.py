"""The paths that the pages for contributors name."""

from __future__ import annotations

import re

import pytest
from support.checkout import ROOT


def test_paths_in_the_table_of_areas_exist():
    section = (ROOT / "ARCHITECTURE.md").read_text(encoding="utf-8").partition("## Where to change what")[2]
    rows = [line.split("|")[3:] for line in section.partition("\n#")[0].splitlines() if line.startswith("|")]
    patterns = re.findall(r"`([^`]+)`", str(rows))
    assert patterns
    assert [pattern for pattern in patterns if not any((ROOT / "tests").glob(pattern))] == []


@pytest.mark.parametrize("page", ["ARCHITECTURE.md", "CONTRIBUTING.md"])
def test_named_source_files_exist(page):
    text = (ROOT / page).read_text(encoding="utf-8")
    paths = re.findall(r"`((?:broker|clients|gates|jsap|spu)/[\w/]*(?:/|\.py))`", text)
    assert paths
    assert [path for path in paths if not (ROOT / path).exists() and not (ROOT / "tests" / path).exists()] == []
