# ruff: noqa: INP001 - MkDocs loads it by its path
"""Documents in the root of the repository as pages."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path


def security_page(root: Path) -> str:
    """SECURITY.md, with links from the folder of the page."""
    text = (root / "SECURITY.md").read_text(encoding="utf-8")
    return text.replace("# Security\n", "# Security promises\n", 1).replace("](docs/", "](../")


def changelog_page(root: Path) -> str:
    """CHANGELOG.md as it is."""
    return (root / "CHANGELOG.md").read_text(encoding="utf-8")
