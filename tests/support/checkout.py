"""A copy of the project's files, as a user gets them."""

from __future__ import annotations

import shutil
import subprocess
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


def extract_source(commit, folder):
    """Write the package of a commit into a folder for `PYTHONPATH`, and return the package's path."""
    package = folder / "triplewire"
    package.mkdir(parents=True)
    command = ["git", "archive", commit, "broker", "clients", "conf", "gates", "jsap", "spu"]
    subprocess.run(["tar", "-x"], input=subprocess.check_output(command, cwd=ROOT), cwd=package, check=True)
    return package
