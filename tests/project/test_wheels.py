"""The base package needs no compiler on the platforms that the manual names."""

from __future__ import annotations

import subprocess
import sys

import pytest
from packaging.requirements import Requirement
from packaging.tags import mac_platforms
from support.checkout import DEPENDENCY_GROUPS, PROJECT, ROOT, SUPPORTED_PYTHONS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

DEPENDENCIES = PROJECT["dependencies"]


def describe_linux(machine, prefixes):
    return {"sys_platform": "linux", "platform_machine": machine}, [f"{prefix}_{machine}" for prefix in prefixes]


def describe_macos(machine, version):
    kernel = f"Darwin Kernel Version {version + 9}.1.0"
    markers = {"sys_platform": "darwin", "platform_machine": machine, "platform_version": kernel}
    return markers, list(mac_platforms((version, 0), machine))


GLIBC = ["manylinux1", "manylinux2014", *(f"manylinux_2_{minor}" for minor in range(5, 29))]
MUSL = ["musllinux_1_1", "musllinux_1_2"]
PLATFORMS = {
    "glibc-x86": describe_linux("x86_64", GLIBC),
    "glibc-arm": describe_linux("aarch64", GLIBC),
    "musl-x86": describe_linux("x86_64", MUSL),
    "musl-arm": describe_linux("aarch64", MUSL),
    "macos12-arm": describe_macos("arm64", 12),
    "macos13-arm": describe_macos("arm64", 13),
    "macos13-x86": describe_macos("x86_64", 13),
    "windows": ({"sys_platform": "win32", "platform_machine": "AMD64"}, ["win_amd64"]),
}


def select_requirements(texts, markers):
    """Apply the requirements' markers, which pip would evaluate for this machine."""
    return [
        text.partition(";")[0]
        for text in texts
        if (marker := Requirement(text).marker) is None or marker.evaluate(markers)
    ]


# pyoxigraph has free-threaded wheels only for glibc.
@pytest.mark.parametrize(
    ("platform", "python"),
    [
        ("glibc-x86", "3.14t"),
        ("glibc-arm", "3.14t"),
        ("glibc-arm", "3.11"),
        ("musl-x86", "3.12"),
        ("musl-arm", "3.14"),
        ("macos12-arm", "3.11"),
        ("macos13-arm", "3.14"),
        ("macos13-x86", "3.13"),
        ("windows", "3.14"),
    ],
)
def test_locked_dependencies_have_wheels(tmp_path, platform, python):
    download_wheels(tmp_path, DEPENDENCIES, platform, python)


def test_all_extras_and_groups_have_wheels_for_the_newest_python(tmp_path):
    """`make test` installs them. PySpark has only a source package, which needs no compiler."""
    groups = PROJECT["optional-dependencies"] | DEPENDENCY_GROUPS
    extras = [text for texts in groups.values() for text in texts if "pyspark" not in text]
    download_wheels(tmp_path, DEPENDENCIES + extras, "glibc-x86", SUPPORTED_PYTHONS[-1])


def download_wheels(tmp_path, dependencies, platform, python):
    """The lock keeps pip from escaping to an older release, which a user's pip would not do."""
    markers, tags = PLATFORMS[platform]
    version = python.removesuffix("t")
    markers = markers | {"python_version": version}
    requirements = select_requirements(dependencies, markers)
    pins = select_requirements((ROOT / "requirements.lock").read_text(encoding="utf-8").splitlines(), markers)
    (tmp_path / "lock").write_text("\n".join(pins), encoding="utf-8")
    command = [sys.executable, "-m", "pip", "download", "--quiet", "--only-binary=:all:", f"--dest={tmp_path}"]
    command += [f"--python-version={version}", f"--abi=cp{python.replace('.', '')}"]
    command += [f"--constraint={tmp_path / 'lock'}", *(f"--platform={tag}" for tag in tags)]
    process = subprocess.run([*command, *requirements], capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr[-2000:]
    if python.endswith("t"):  # An old pip does not know that free-threaded Python lacks the stable ABI.
        assert not list(tmp_path.glob("*-abi3-*"))
