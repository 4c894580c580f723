# ruff: noqa: INP001 - a script, not part of a package
"""The script behind `make reference`, which writes the generated pages in docs/reference."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from command_line import command_line_page
from python_page import python_page
from settings_page import settings_page

ROOT = Path(__file__).parents[2]
GENERATED_PAGES = {
    "docs/reference/settings.md": (partial(settings_page, ROOT), "conf/broker.toml"),
    "docs/reference/command-line.md": (command_line_page, "the commands' help texts"),
    "docs/reference/python.md": (python_page, "the docstrings"),
}


def render_page(path: str) -> str:
    """Render the generated page at `path`, with a note for editors below its title."""
    render, source = GENERATED_PAGES[path]
    title, _, body = render().partition("\n")
    return f"{title}\n\n<!-- Generated. To change this page, edit {source} and run `make reference`. -->\n{body}"


if __name__ == "__main__":
    for page_path in GENERATED_PAGES:
        (ROOT / page_path).write_text(render_page(page_path), encoding="utf-8")
