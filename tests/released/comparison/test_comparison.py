"""The working tree and the last release give the same results, except for the differences in `intended.toml`."""

from __future__ import annotations

import os
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from released.comparison import scenarios
from released.comparison.versions import Version
from released.intended import INTENDED, LAST_RELEASE_COMMIT, UNRELEASED_CHANGES, check_differences
from support import requirements
from support.checkout import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

COMMITS = os.environ.get("TRIPLEWIRE_COMPARE", f"{LAST_RELEASE_COMMIT}..").split("..")
SCENARIOS = [name.removeprefix("observe_") for name in vars(scenarios) if name.startswith("observe_")]


@pytest.fixture(scope="module")
def versions(tmp_path_factory):
    if not (ROOT / ".git").exists():
        requirements.missing("the project's Git history")
    requirements.program("git")
    release, tree = (Version(tmp_path_factory.mktemp("version"), commit) for commit in COMMITS)
    with release.process, tree.process:
        yield release, tree


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_only_intended_differences_occur(versions, scenario):
    observe = getattr(scenarios, f"observe_{scenario}")
    with ThreadPoolExecutor() as threads:
        old, new = threads.map(lambda version: Counter(observe(version)), versions)
    assert old
    lines = [f"{case}: -{observation}" for case, observation in old - new]
    lines += [f"{case}: +{observation}" for case, observation in new - old]
    check_differences(scenario, lines)


def test_each_intended_difference_is_in_the_changelog():
    assert INTENDED.keys() <= {"surface", "programs", *SCENARIOS}
    for entries in INTENDED.values():
        for entry in entries:
            assert entry["changelog"] in " ".join(UNRELEASED_CHANGES.split())
