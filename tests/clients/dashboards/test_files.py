"""The check of dashboard files. `tests/browser/test_modules.py` compares it with the page's check."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.dashboard_files import CASES, encode_tile, generate_files

from triplewire.clients.dashboards.check import SCHEMA
from triplewire.clients.dashboards.files import check_file, format_file


@pytest.mark.parametrize(("content", "verdict", "words"), CASES, ids=range(len(CASES)))
def test_problem_names_its_tile_and_key(content, verdict, words):
    result = check_file(content)
    assert ("error" if result.errors else "warning" if result.warnings else "valid") == verdict
    assert [word for word in words if word not in (result.errors or result.warnings)[0]] == []


def test_numbers_become_the_texts_that_older_pages_require():
    result = check_file(encode_tile(options={"warnAbove": 20.0, "warnBelow": -1e-7, "decimals": 0}))
    assert result.dashboard["tiles"][1]["options"] == {"decimals": "0", "warnBelow": "-1e-7", "warnAbove": "20"}


@pytest.mark.slow
def test_formatted_file_is_read_back_and_formatted_unchanged():
    dashboards = [result.dashboard for result in map(check_file, generate_files(1000)) if not result.errors]
    assert len(dashboards) > 100
    for dashboard in dashboards:
        text = format_file(dashboard)
        result = check_file(text.encode())
        assert (result.errors, result.dashboard, format_file(result.dashboard)) == ([], dashboard, text)


def test_reference_describes_every_key():
    reference = (Path(__file__).parents[3] / "docs" / "reference" / "dashboard-file.md").read_text(encoding="utf-8")
    assert [key for rules in SCHEMA["objects"].values() for key in rules if f"`{key}`" not in reference] == []
