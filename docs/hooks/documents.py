# ruff: noqa: INP001 - MkDocs loads it by its path
"""Documentation pages made from Markdown files in the repository root."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def security_page(root: Path) -> str:
    """Return SECURITY.md with its links rewritten relative to the reference folder."""
    text = (root / "SECURITY.md").read_text(encoding="utf-8")
    return text.replace("# Security\n", "# Security promises\n", 1).replace("](docs/", "](../")


def changelog_page(root: Path) -> str:
    """Return the text of CHANGELOG.md."""
    return (root / "CHANGELOG.md").read_text(encoding="utf-8")
