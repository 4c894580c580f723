"""Installation of locked npm packages for tests, into a folder under build/."""

from __future__ import annotations

import fcntl
import shutil
import subprocess
from pathlib import Path

from .requirements import program

BUILD = Path(__file__).parents[2] / "build" / "npm"


def install_npm_packages(name: str, source: Path, *files: str) -> Path:
    """Install the lock file of `source` into the folder `name`, copy `files` there, and return the folder."""
    npm = program("npm")
    folder = BUILD / name
    folder.mkdir(parents=True, exist_ok=True)
    packages = (source / "package-lock.json").read_bytes()
    stamp = folder / "node_modules" / ".installed-from"
    # Test workers share the folder, and `npm ci` begins by deleting node_modules.
    with (BUILD / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for file in ("package.json", "package-lock.json", *files):
            shutil.copyfile(source / file, folder / file)
        if not stamp.exists() or stamp.read_bytes() != packages:
            command = [npm, "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]
            done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=300, check=False)
            assert done.returncode == 0, done.stderr
            stamp.write_bytes(packages)
    return folder
