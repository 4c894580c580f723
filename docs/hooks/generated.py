# ruff: noqa: INP001 - MkDocs loads it by its path
"""MkDocs hook that generates reference pages from their sources at every build, so they cannot become stale."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING

from mkdocs.structure.files import File

sys.path.insert(0, str(Path(__file__).parent))

from command_line import command_line_page
from documents import changelog_page, security_page
from settings_page import settings_page

if TYPE_CHECKING:
    from mkdocs.config.defaults import MkDocsConfig
    from mkdocs.structure.files import Files

ROOT = Path(__file__).parents[2]
_SOURCE_FOLDERS = ("broker", "clients", "conf", "gates", "jsap", "spu")


def on_startup(**_: object) -> None:
    """Link the source folders into a `triplewire` package, which mkdocstrings needs to find on disk at startup."""
    package = ROOT / "build" / "typing" / "triplewire"
    package.mkdir(parents=True, exist_ok=True)
    for folder in _SOURCE_FOLDERS:
        link = package / folder
        if not link.exists():
            link.symlink_to(ROOT / folder)


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the generated pages."""
    for path, text in (
        ("reference/settings.md", settings_page(ROOT)),
        ("reference/command-line.md", command_line_page()),
        ("reference/security.md", security_page(ROOT)),
        ("changelog.md", changelog_page(ROOT)),
    ):
        files.append(File.generated(config, path, content=text))
    return files
