"""Lock file and version of the distribution."""

from __future__ import annotations

from importlib.metadata import version
from itertools import chain

import pytest
from packaging.requirements import Requirement
from support.checkout import DEPENDENCY_GROUPS, PROJECT, ROOT, SUPPORTED_PYTHONS

from triplewire.clients.cli import installed_version


def test_lock_file_has_every_direct_dependency():
    """CI installs from the lock file."""
    locked = {line.partition("==")[0].lower() for line in (ROOT / "requirements.lock").read_text().splitlines()}
    requirements = [*PROJECT["dependencies"], *DEPENDENCY_GROUPS["dev"]]
    names = {w.split("[")[0].split(">")[0].split(";")[0].strip().lower() for w in requirements}
    assert not {name.replace("_", "-") for name in names} - {name.replace("_", "-") for name in locked}


@pytest.mark.parametrize("python", SUPPORTED_PYTHONS)
def test_locked_versions_fit_the_bounds(python):
    def select(texts):
        markers = {"python_version": python}
        return [each for each in map(Requirement, texts) if not each.marker or each.marker.evaluate(markers)]

    pins = select((ROOT / "requirements.lock").read_text().splitlines())
    versions = {pin.name.lower(): str(pin.specifier).removeprefix("==") for pin in pins}
    groups = PROJECT["optional-dependencies"] | DEPENDENCY_GROUPS
    bounds = select(chain(PROJECT["dependencies"], *groups.values()))
    assert not [bound for bound in bounds if bound.name in versions and versions[bound.name] not in bound.specifier]


def test_command_line_reports_the_installed_version():
    assert installed_version() == version("triplewire")
