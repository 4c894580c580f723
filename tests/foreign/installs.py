"""Installation of third-party programs under build/foreign/, which git ignores.

Installations are cached, and locked against concurrent test processes. If a registry is unreachable, the tests that
need it are skipped, except in CI, where they fail.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import shutil
import subprocess
import venv
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from support.requirements import missing, program

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

HERE = Path(__file__).parent
FOREIGN = HERE.parents[1] / "build" / "foreign"
INSTALL_S = 540

# Messages of pip and npm for an unreachable registry, as opposed to a refused request.
_UNREACHABLE = re.compile(
    r"NewConnectionError|ConnectTimeout|Failed to establish a new connection|Temporary failure in name resolution"
    r"|Network is unreachable|ENOTFOUND|EAI_AGAIN|ECONNREFUSED|ETIMEDOUT|ENETUNREACH"
)


def python_packages(name: str, *requirements: str) -> Path:
    """Create a virtual environment with `requirements`, and return its interpreter."""

    def make(folder: Path) -> None:
        venv.create(folder, with_pip=True, symlinks=True)
        pip = [
            str(folder / "bin" / "python"),
            "-m",
            "pip",
            "install",
            "--quiet",
            "--disable-pip-version-check",
        ]
        run([*pip, *requirements])

    return install(name, " ".join(requirements), make) / "bin" / "python"


def node_packages(name: str) -> Path:
    """Install the dependencies of js/<name>/package.json, and return the folder for NODE_PATH.

    The manifest's `config` has further options for npm.
    """
    manifest = HERE / "js" / name / "package.json"
    options = [f"--{key}={value}" for key, value in json.loads(manifest.read_bytes()).get("config", {}).items()]

    def make(folder: Path) -> None:
        shutil.copy(manifest, folder)
        run(
            ["npm", "install", "--no-audit", "--no-fund", "--no-update-notifier", "--loglevel=error", *options],
            cwd=folder,
        )

    program("npm")
    return install(name, manifest.read_text(encoding="utf-8"), make) / "node_modules"


def install(name: str, stamp: str, make: Callable[[Path], None]) -> Path:
    """Return the folder that `make` fills. An earlier installation with the same `stamp` is reused."""
    folder = FOREIGN / name
    marker = folder / ".installed"
    with _install_lock(name):
        if not marker.is_file() or marker.read_text(encoding="utf-8") != stamp:
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(parents=True)
            make(folder)
            marker.write_text(stamp, encoding="utf-8")
    return folder


@contextmanager
def _install_lock(name: str) -> Iterator[None]:
    FOREIGN.mkdir(parents=True, exist_ok=True)
    with (FOREIGN / f".{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def run(command: list[str], cwd: Path | None = None) -> None:
    """Run an installation command, and skip the test if the registry is unreachable."""
    try:
        result = subprocess.run(
            command,
            cwd=cwd,
            capture_output=True,
            text=True,
            timeout=INSTALL_S,
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except subprocess.TimeoutExpired:
        missing(f"{command[0]} did not end within {INSTALL_S} s: the package registry does not answer")
    output = result.stdout + result.stderr
    if result.returncode and _UNREACHABLE.search(output):
        missing(f"the package registry can't be reached: {output[-300:]}")
    assert result.returncode == 0, output


def conda_program(name: str, package: str = "") -> str:
    """Install a program that Debian lacks from conda-forge, and return its path."""
    micromamba = program("micromamba")

    def make(folder: Path) -> None:
        folder.rmdir()  # micromamba creates the folder
        run([micromamba, "create", "-y", "-q", "-p", str(folder), "-c", "conda-forge", package or name])

    return str(install(name, name, make) / "bin" / name)


def python2() -> Path:
    """Return a Python 2.7 interpreter, which Autobahn and Ztreamy need."""
    for candidate in _find_python2_candidates():
        command = [str(candidate), "-c", "import sys; sys.stdout.write('%d.%d' % sys.version_info[:2])"]
        try:
            result = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
        except OSError:
            continue
        if result.stdout == "2.7":
            return candidate
    return missing("Python 2.7")


def _find_python2_candidates() -> Iterator[Path]:
    versions = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv")) / "versions"
    yield from sorted(versions.glob("2.7.*/bin/python2.7"), reverse=True)
    if path := shutil.which("python2.7"):
        yield Path(path)


def environment(**overrides: str) -> dict[str, str]:
    """Return this process's environment without the variables that affect Python and Node programs."""
    inherited = {
        name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "NODE_", "COVERAGE"))
    }
    return inherited | overrides
