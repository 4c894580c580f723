"""What npm installs for tests, by the versions of a lock file, into a folder under build/."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from .requirements import program

BUILD = Path(__file__).parents[2] / "build" / "npm"


def installed(name: str, source: Path, *files: str) -> Path:
    """Install the lock file of `source` into the folder `name`, copy `files` there, and return the folder."""
    npm = program("npm")
    folder = BUILD / name
    folder.mkdir(parents=True, exist_ok=True)
    for file in ("package.json", "package-lock.json", *files):
        shutil.copyfile(source / file, folder / file)
    done = subprocess.run(
        [npm, "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=100,
        check=False,  # its words are in the assertion
    )
    assert done.returncode == 0, done.stderr
    return folder
