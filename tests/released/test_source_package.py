"""The tests in this folder also run in the source package, which has neither the recordings nor Git's history."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys

import pytest
from support.checkout import ROOT


@pytest.mark.slow
def test_run_names_the_missing_recordings_and_history(tmp_path):
    shutil.copytree(ROOT / "tests/released", tmp_path / "tests/released", ignore=shutil.ignore_patterns("versions"))
    for path in (*ROOT.glob("tests/*"), ROOT / "pyproject.toml", ROOT / "CHANGELOG.md"):
        if path.name != "released":
            (tmp_path / path.relative_to(ROOT)).symlink_to(path)

    # The tests that are left out start brokers, or would start this test again.
    selection = "not surface_of_the_last_release and not manual and not bundled_alerts and not source_package"
    command = [sys.executable, "-P", "-m", "pytest", "-q", "tests/released", "-k", selection]
    result = subprocess.run(
        command, cwd=tmp_path, env=os.environ | {"CI": ""}, capture_output=True, text=True, check=False
    )

    assert result.returncode == 0, result.stdout + result.stderr
    summary = result.stdout.splitlines()[-1]
    assert summary.startswith("NOT RUN: ")
    assert "tests/released/versions" in summary
    assert "Git" in summary
