"""The folders in `versions`, and the comparison with what they have recorded."""

from __future__ import annotations

import gzip
import json
import os
import tarfile
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import pytest
from packaging.version import Version
from support import requirements

from .writers import write_scenario

VERSIONS_FOLDER = Path(__file__).with_name("versions")
# `record.py` sets this variable to the version whose results the tests write instead of comparing them.
RECORDING_VARIABLE = "RECORDED_RELEASE"


@dataclass(frozen=True)
class Release:
    """The files that were recorded from one version."""

    version: str

    def __str__(self) -> str:
        return self.version

    @property
    def number(self) -> Version:
        return Version(self.version.partition("-")[0])

    @property
    def folder(self) -> Path:
        return VERSIONS_FOLDER / self.version

    def read_surface(self) -> dict:
        return json.loads((self.folder / "surface.json").read_bytes())

    def list_programs(self) -> list[Path]:
        return sorted(path for path in self.folder.glob("programs/*") if path.suffix in {".py", ".sh"})


RELEASES = [Release(path.parent.name) for path in VERSIONS_FOLDER.glob("*/stored")]
RELEASES.sort(key=lambda release: (release.number, release.version))
OLDEST_RELEASE = Release("0.1.0-early")
NEWEST_RELEASE = max(RELEASES, key=lambda release: release.number, default=None)  # the only one with a surface


def require_recordings() -> None:
    """Check that the recordings are present. The source package leaves them out."""
    __tracebackhide__ = True
    if not RELEASES:
        requirements.missing("the recordings of releases (tests/released/versions)")


class StoredFolder:
    """A user's folder as a release left it in one scenario, and the results that the release read from it."""

    def __init__(self, release: Release, scenario: str) -> None:
        self.release = release
        self.tar_path = release.folder / "stored" / f"{scenario}.tar.gz"
        self._results_path = self.tar_path.with_name(f"{scenario}.json.gz")

    def unpack(self, destination: Path) -> None:
        """Extract the folder with its file modes and times."""
        with tarfile.open(self.tar_path) as archive:
            archive.extraction_filter = getattr(tarfile, "tar_filter", None)  # new in Python 3.11.4
            archive.extractall(destination)

    def check(self, name: str, actual: int | list[str]) -> None:
        """Assert that a result equals the one that the release recorded as `name`."""
        __tracebackhide__ = True
        results = self._read_results()
        if name not in results and os.environ.get(RECORDING_VARIABLE) == self.release.version:
            self._write_results(results | {name: actual})
        elif actual != results[name]:
            pytest.fail(f"'{name}' differs from {self.release}: {_describe_difference(results[name], actual)}")

    def _read_results(self) -> dict:
        if not self._results_path.exists():
            return {}
        return json.loads(gzip.decompress(self._results_path.read_bytes()))

    def _write_results(self, results: dict) -> None:
        text = json.dumps(results, indent=1, ensure_ascii=False)
        self._results_path.write_bytes(gzip.compress(text.encode(), mtime=0))


class UnreleasedFolder:
    """A substitute for the `StoredFolder` of a scenario that no release has recorded."""

    def __init__(self, scenario: str) -> None:
        self._scenario = scenario

    def unpack(self, destination: Path) -> None:
        """Let the working tree write the folder."""
        write_scenario(self._scenario, destination)

    def check(self, name: str, actual: int | list[str]) -> None:
        """Accept any result, because there is no recorded one."""


def with_stored(scenario: str, *, slow_versions: tuple[str, ...] = ()) -> pytest.MarkDecorator:
    """Run a test once for each release that has stored the scenario. The test takes the fixture `stored`.

    Until a release has stored the scenario, the test runs once on a folder that the working tree writes.
    """
    cases = []
    for release in RELEASES:
        folder = StoredFolder(release, scenario)
        if folder.tar_path.exists():
            is_quick = release in {OLDEST_RELEASE, NEWEST_RELEASE} and release.version not in slow_versions
            marks = [] if is_quick else [pytest.mark.slow]
            cases.append(pytest.param(folder, id=release.version, marks=marks))
    if not cases:
        marks = [pytest.mark.slow] if RELEASES else []  # Without recordings, a quick run says that they are missing.
        cases.append(pytest.param(UnreleasedFolder(scenario), id="unreleased", marks=marks))
    return pytest.mark.parametrize("stored", cases, indirect=True)


def _describe_difference(expected, actual) -> str:
    """Summarize a difference, because pytest's own diff of thousands of lines can take minutes."""
    if not isinstance(expected, list):
        return f"expected {expected}, got {actual}"
    missing = sorted((Counter(expected) - Counter(actual)).elements())
    added = sorted((Counter(actual) - Counter(expected)).elements())
    if not missing and not added:
        return "the lines are in another order"
    lines = [f"{len(missing)} lines are missing, and {len(added)} are new"]
    lines += [f"- {line:.300}" for line in missing[:5]]
    lines += [f"+ {line:.300}" for line in added[:5]]
    return "\n".join(lines)
