"""The pages of the manual's guide, and the steps of it that other pages build on."""

from __future__ import annotations

import tomllib
from pathlib import Path

from triplewire.broker.config.short_form import add_input_prefixes

from .book_blocks import FencedBlock, parse_fenced_blocks

DOCS = Path(__file__).parents[2] / "docs"
QUICK_START = "quickstart.md"
# Each of these pages continues the one before.
LIVE_SPARQL_PAGES = [
    f"live/{name}.md" for name in ("start", "subscribe", "profile", "web-page", "schema", "logins", "test")
]
# The recipes on these pages extend the broker of the quick start. The rooms and the tutorial have folders of their own.
RECIPE_PAGES = [f"use/{name}.md" for name in ("inputs", "import", "alarms", "history", "dashboards")]


def read_blocks(page: str) -> list[FencedBlock]:
    return parse_fenced_blocks((DOCS / page).read_text(encoding="utf-8"))


def read_required_blocks(page: str) -> list[FencedBlock]:
    """Return the code blocks that start the broker of one of the guide's paths, if a page links to them."""
    for first_page in (QUICK_START, LIVE_SPARQL_PAGES[0]):
        if f"{first_page}#start-a-broker" in (DOCS / page).read_text(encoding="utf-8"):
            text = (DOCS / first_page).read_text(encoding="utf-8")
            return parse_fenced_blocks(text.partition("## Start a broker")[2].partition("\n## ")[0])
    return []


def read_settings(*pages: str) -> dict:
    """Return the settings that a reader has after the quick start and some further pages."""
    blocks = [block for page in (QUICK_START, *pages) for block in read_blocks(page)]
    text = "\n".join(block.text for block in blocks if block.title == "broker.toml")
    return add_input_prefixes(tomllib.loads(text))


def read_pager() -> str:
    """Return the source of the example program `pager.py` from the page about alarms."""
    (program,) = (block.text for block in read_blocks("use/alarms.md") if block.title == "pager.py")
    return program
