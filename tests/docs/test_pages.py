"""Every code block of the documentation is run or checked, as described in `support/book_pages.py`."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from reference import GENERATED_PAGES
from support.book_blocks import parse_fenced_blocks
from support.book_pages import PageRun

DOCS = Path(__file__).parents[2] / "docs"
PAGES = sorted(path for path in DOCS.rglob("*.md") if "examples" not in path.parts)
# The generated pages have signatures and usage lines, which cannot be run.
WRITTEN_PAGES = [path for path in PAGES if path.relative_to(DOCS.parent).as_posix() not in GENERATED_PAGES]
WITH_SPARK = {"use/import.md"}

pytestmark = pytest.mark.slow


def _parameter(path):
    name = path.relative_to(DOCS).as_posix()
    marks = [pytest.mark.slow, pytest.mark.timeout(600)] if name in WITH_SPARK else []
    return pytest.param(path, id=name, marks=marks)


@pytest.mark.parametrize("path", [_parameter(path) for path in WRITTEN_PAGES])
def test_page_examples_run_as_documented(path, tmp_path, monkeypatch):
    blocks = parse_fenced_blocks(path.read_text(encoding="utf-8"))
    monkeypatch.chdir(tmp_path)
    page = PageRun(tmp_path)
    try:
        for block in blocks:
            page.run(block)
    finally:
        page.close()


def test_every_code_fence_is_closed_and_has_a_language():
    """The runner would skip other fences."""
    for path in PAGES:
        text = path.read_text(encoding="utf-8")
        fences = re.findall(r"^\s*```", text, re.MULTILINE)
        assert len(fences) == 2 * len(parse_fenced_blocks(text)), path
