"""The working tree and the last release give the same results, except for the differences in `intended.toml`."""

from __future__ import annotations

import os
import re
import tomllib
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from released.comparison import scenarios
from released.comparison.versions import Version
from support import requirements
from support.checkout import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.promise, pytest.mark.timeout(900)]

UNRELEASED, _, RELEASED = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8").partition("\nCommit `")
COMMITS = os.environ.get("TRIPLEWIRE_COMPARE", f"{RELEASED.partition('`')[0]}..").split("..")
INTENDED = tomllib.loads(Path(__file__).with_name("intended.toml").read_text(encoding="utf-8"))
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

    patterns = [entry["pattern"] for entry in INTENDED.get(scenario, [])]
    faults = sorted(line for line in lines if not any(re.search(pattern, line) for pattern in patterns))
    faults += [f"no longer occurs: {each}" for each in patterns if not any(re.search(each, line) for line in lines)]
    if faults:
        pytest.fail("\n".join(faults), pytrace=False)


def test_each_intended_difference_is_in_the_changelog():
    assert INTENDED.keys() <= set(SCENARIOS)
    for entries in INTENDED.values():
        for entry in entries:
            assert entry["changelog"] in " ".join(UNRELEASED.split())
