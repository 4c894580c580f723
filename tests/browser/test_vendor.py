"""Reproducibility of the vendored JavaScript bundles."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
from support.npm import install_npm_packages
from support.waiting import TIMEOUT_S

pytestmark = pytest.mark.slow

VENDOR = Path(__file__).parents[2] / "gates" / "web" / "page" / "vendor"


def test_vendored_bundles_and_licenses_are_identical_to_a_fresh_build(tmp_path):
    folder = install_npm_packages("vendor", VENDOR, *sorted(path.name for path in VENDOR.glob("*.mjs")))
    subprocess.run(["node", "build.mjs", str(tmp_path)], cwd=folder, check=True, timeout=TIMEOUT_S)
    for name in (path.name for path in VENDOR.iterdir() if path.suffix in {".js", ".css", ".txt"}):
        assert (tmp_path / name).read_bytes() == (VENDOR / name).read_bytes(), (
            f"{name} differs from the output of npm ci && node build.mjs"
        )


def test_dependencies_are_pinned_with_integrity_hashes_and_name_no_registry():
    dependencies = json.loads((VENDOR / "package.json").read_text(encoding="utf-8"))["devDependencies"]
    assert all(version[0].isdigit() for version in dependencies.values())
    packages = json.loads((VENDOR / "package-lock.json").read_text(encoding="utf-8"))["packages"]
    assert all(package["integrity"] for path, package in packages.items() if path)
    assert not any("resolved" in package for package in packages.values())
