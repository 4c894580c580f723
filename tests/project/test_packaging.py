"""Lock file and version of the distribution."""

from __future__ import annotations

import tomllib
from importlib.metadata import version
from pathlib import Path

from triplewire.clients.cli import installed_version

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))


def test_lock_file_has_every_direct_dependency():
    """CI installs from the lock file."""
    locked = {line.partition("==")[0].lower() for line in (ROOT / "requirements.lock").read_text().splitlines()}
    requirements = [*PROJECT["project"]["dependencies"], *PROJECT["project"]["optional-dependencies"]["dev"]]
    names = {w.split("[")[0].split(">")[0].split(";")[0].strip().lower() for w in requirements}
    assert not {name.replace("_", "-") for name in names} - {name.replace("_", "-") for name in locked}


def test_command_line_reports_the_installed_version():
    assert installed_version() == version("triplewire")
