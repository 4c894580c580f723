"""The differences from the last release that `intended.toml` allows."""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from support.checkout import ROOT

INTENDED = tomllib.loads(Path(__file__).with_name("intended.toml").read_text(encoding="utf-8"))
UNRELEASED_CHANGES, _, _released = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8").partition("\nCommit `")
LAST_RELEASE_COMMIT = _released.partition("`")[0]


def check_differences(table: str, differences: list[str]) -> None:
    """Assert that the entries of a table allow all differences, and that each entry is needed."""
    __tracebackhide__ = True
    patterns = [entry["pattern"] for entry in INTENDED.get(table, [])]
    faults = sorted(line for line in differences if not any(re.search(pattern, line) for pattern in patterns))
    for pattern in patterns:
        if not any(re.search(pattern, line) for line in differences):
            faults.append(f"no longer occurs: {pattern}")
    if faults:
        pytest.fail("\n".join(faults), pytrace=False)


def apply_upgrade_steps(program: Path) -> str:
    """Return the source of a recorded program, after the upgrade steps that are listed for it."""
    source = program.read_text(encoding="utf-8")
    for step in INTENDED.get("programs", []):
        if program.match(step["path"]):
            assert step["old"] in source
            source = source.replace(step["old"], step["new"])
    return source


def upgrade_settings_file(path: str | Path) -> None:
    """Run the changelog's script that replaces the retired names in a settings file."""
    section = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8").partition("### Update a settings file")[2]
    script = section.partition("```python\n")[2].partition("```")[0]
    subprocess.run([sys.executable, "-S", "-c", script, path], check=True)
