"""A copy of the project's files, as a user gets them."""

from __future__ import annotations

import shutil
import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[2]
_PYPROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
PROJECT = _PYPROJECT["project"]
DEPENDENCY_GROUPS = _PYPROJECT["dependency-groups"]
SUPPORTED_PYTHONS = [name.split()[-1] for name in PROJECT["classifiers"] if ":: Python :: 3." in name]


def copy_project(folder: Path) -> Path:
    """Copy the project into `folder`, without build products and most hidden files, and return the copy."""
    ignored = shutil.ignore_patterns(".*", "build", "dist", "*.egg-info", "__pycache__", "node_modules")
    copy = shutil.copytree(ROOT, folder / "triplewire", ignore=ignored)
    shutil.copy(ROOT / ".dockerignore", copy)
    return copy
