"""The command for a missing extra fits the way Triplewire was installed."""

import shlex
import subprocess
import venv

import pytest

from triplewire.broker.runtime import extras


@pytest.mark.parametrize(
    ("marker_file", "installer"),
    [
        ("pip.py", ["PYTHON", "-m", "pip", "install"]),
        ("pipx_metadata.json", ["pipx", "runpip", "my tool", "install"]),
        ("uv-receipt.toml", ["uv", "pip", "install", "--python", "PYTHON"]),
    ],
)
def test_install_command_names_the_running_environment(tmp_path, marker_file, installer):
    environment = tmp_path / "my tool"
    venv.create(environment, symlinks=True)
    (environment / marker_file).touch()
    python = str(environment / "bin" / "python")
    code = f"import runpy; print(runpy.run_path({extras.__file__!r})['format_install_command']('mqtt'))"

    command = subprocess.check_output([python, "-E", "-c", code], cwd=environment, text=True)

    assert shlex.split(command) == [
        *(word.replace("PYTHON", python) for word in installer),
        "triplewire[mqtt]",
    ]
