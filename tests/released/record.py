"""The command that adds this checkout's version to `versions`. See README.md."""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from contextlib import contextmanager
from pathlib import Path

from support.checkout import ROOT

from .package_surface import describe_package
from .programs import locate_output, run_program
from .releases import RECORDING_VARIABLE, RELEASES, Release, StoredFolder
from .server_surface import describe_broker, describe_complete_broker, describe_secure_broker, describe_tracker
from .user import enter_home
from .writers import WRITERS, write_scenario

FOLDER = Path(__file__).parent


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--supplement", nargs="+", choices=WRITERS, help="Record only these scenarios, for a version that lacks them."
    )
    supplement = parser.parse_args().supplement
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    release = Release(project["version"] + ("-supplement" if supplement else ""))
    if release in RELEASES:
        sys.exit(f"{release.folder} is already recorded. Set the new version in pyproject.toml.")
    (release.folder / "stored").mkdir(parents=True, exist_ok=True)
    try:
        record_release(release, supplement or list(WRITERS))
    except BaseException:
        (release.folder / "surface.json").unlink(missing_ok=True)
        # Otherwise the tests would take the incomplete folder for a release.
        shutil.rmtree(release.folder / "stored")
        raise
    print(f"Recorded {release.folder}")


def record_release(release: Release, scenarios: list[str]) -> None:
    """Write a release's surface, the output of its programs, and its stored folders with their results."""
    with enter_temporary_home():
        surface = describe_package() | describe_tracker() | describe_secure_broker() | describe_complete_broker()
        surface |= describe_broker(surface["settings"], surface["http"])
    (release.folder / "surface.json").write_text(format_surface(surface), encoding="utf-8")

    for program in release.list_programs():
        print(f"Running {program.name}", flush=True)
        with enter_temporary_home():
            locate_output(program).write_text(run_program(program, surface["settings"]), encoding="utf-8")

    for scenario in scenarios:
        print(f"Writing {scenario}", flush=True)
        with tempfile.TemporaryDirectory() as home:
            write_scenario(scenario, Path(home))
            pack_folder(Path(home), StoredFolder(release, scenario).tar_path)

    # The first run records the results, and the second shows that they are reproducible.
    tests = [sys.executable, "-P", "-m", "pytest", "-q", FOLDER, "-k", f"[{release}"]
    subprocess.run(tests, env=os.environ | {RECORDING_VARIABLE: release.version}, check=True)
    subprocess.run(tests, check=True)


@contextmanager
def enter_temporary_home():
    with tempfile.TemporaryDirectory() as folder, enter_home(Path(folder)):
        yield


def pack_folder(folder: Path, tar_path: Path) -> None:
    """Pack a folder, because Git would lose its file modes, times and empty directories."""

    def remove_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
        member.uid = member.gid = 0
        member.uname = member.gname = ""
        return member

    with tarfile.open(tar_path, "w:gz") as archive:
        for path in sorted(folder.iterdir()):
            archive.add(path, path.name, filter=remove_owner)


def format_surface(surface: dict) -> str:
    """Format a surface as JSON with one line for each entry, so that `diff` can compare two releases."""
    sections = []
    for name, entries in sorted(surface.items()):
        if isinstance(entries, dict):
            lines = [f"{_dump(key)}: {_dump(value)}" for key, value in sorted(entries.items())]
            opening, closing = "{}"
        else:
            lines = [_dump(value) for value in entries]
            opening, closing = "[]"
        body = ",\n ".join(lines)
        sections.append(f'"{name}": {opening}\n {body}\n{closing}')
    return "{\n" + ",\n".join(sections) + "\n}\n"


def _dump(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, sort_keys=True)


if __name__ == "__main__":
    main()
