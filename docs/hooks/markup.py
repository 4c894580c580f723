# ruff: noqa: INP001 - not part of a package
"""Markdown that renders alike in MkDocs and in a repository browser."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

# Brackets are markup only before a link's target, and underscores only at the start of a word.
_MARKUP_CHARACTER = re.compile(r"\*|(?<!\w)_|\](?=[(\[])")


def escape_markdown(text: str) -> str:
    """Escape the characters that Markdown would interpret, except in code spans."""
    parts = text.split("`")
    parts[::2] = [_MARKUP_CHARACTER.sub(r"\\\g<0>", part).replace("<", "&lt;") for part in parts[::2]]
    return "`".join(parts)


def render_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Render a table whose cells are Markdown."""
    return "\n".join([_render_row(header), "|" + "---|" * len(header), *map(_render_row, rows)])


def _render_row(cells: Sequence[str]) -> str:
    return "| " + " | ".join(" ".join(cell.split()).replace("|", "\\|") for cell in cells) + " |"
