"""A copy of the project's files, as a user gets them."""

from __future__ import annotations

import shutil
from pathlib import Path

ROOT = Path(__file__).parents[2]


def copy_project(folder: Path) -> Path:
    """Copy the project into `folder`, without build products and most hidden files, and return the copy."""
    ignored = shutil.ignore_patterns(".*", "build", "dist", "*.egg-info", "__pycache__", "node_modules")
    copy = shutil.copytree(ROOT, folder / "triplewire", ignore=ignored)
    shutil.copy(ROOT / ".dockerignore", copy)
    return copy
