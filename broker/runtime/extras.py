"""The error message for an optional dependency that is not installed."""

from __future__ import annotations

import shlex
import sys
from importlib.util import find_spec
from pathlib import Path


def describe_missing_extra(feature: str, extra: str) -> str:
    """Return a message that says that `feature` needs an extra, and how to install the extra."""
    return f"{feature} needs the extra `{extra}`; install it with: {format_install_command(extra)}"


def format_install_command(extra: str) -> str:
    """Return the shell command that adds an extra to the environment in which this process runs.

    The command names the environment, because a plain `pip` in the user's shell may belong to another one. It
    keeps the installed Triplewire and its other extras, which a new `uv tool install` would replace.
    """
    environment = Path(sys.prefix)
    if (environment / "pipx_metadata.json").exists():
        installer = ["pipx", "runpip", environment.name, "install"]
    elif find_spec("pip") is None:  # uv creates its environments without pip.
        installer = ["uv", "pip", "install", "--python", sys.executable]
    else:
        installer = [sys.executable, "-m", "pip", "install"]
    return shlex.join([*installer, f"triplewire[{extra}]"])
