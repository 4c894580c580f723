"""Commands and servers that run in a folder, as for a user who has no other files or settings."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from support import preloaded
from support.running import RunningBroker
from support.running_program import RunningProgram, start_program

from .client import Client

TRIPLEWIRE = [sys.executable, "-P", "-m", "triplewire.clients"]
CREDENTIALS_FILE = Path(".config/triplewire/credentials.json")


@contextlib.contextmanager
def enter_home(folder: Path):
    """Make `folder` the current and the home directory, and hide the variables that configure Triplewire."""
    with pytest.MonkeyPatch.context() as patch:
        for name in list(os.environ):
            if name.startswith(("TRIPLEWIRE", "XDG_")):
                patch.delenv(name)
        patch.setenv("HOME", str(folder))
        patch.setenv("COLUMNS", "80")
        patch.chdir(folder)
        yield


def run(*arguments: str, status: int = 0) -> subprocess.CompletedProcess[str]:
    """Run a `triplewire` command, and assert its exit status."""
    result = preloaded.run([*TRIPLEWIRE, *arguments], input="", capture_output=True, encoding="utf-8", timeout=600)
    assert result.returncode == status, f"{arguments} exited with {result.returncode}: {result.stdout}{result.stderr}"
    return result


@contextlib.contextmanager
def stopping(server: RunningProgram):
    """Stop a server after the block, and assert that it exits cleanly."""
    try:
        yield server
    except BaseException:
        print(server.log)
        server.kill()
        raise
    status = server.stop()
    assert status == 0, f"the server exited with {status}"


def serve(*arguments: str, env: dict[str, str] | None = None):
    """Run a broker on free ports during a `with` block."""
    return stopping(RunningBroker.start(*arguments, env=env, memory=False))


def serve_on_configured_ports(*arguments: str):
    """Run a broker during a `with` block, on the ports that its settings name."""
    return stopping(RunningProgram(*start_program("serve", *arguments)))


def read_credentials(identity: str) -> dict[str, str]:
    """Return a client's entry in the user's credentials file."""
    (clients,) = json.loads(CREDENTIALS_FILE.read_bytes()).values()
    return clients[identity]


def log_in(url: str, identity: str) -> Client:
    """Return a client with a new token, which it got for its stored secret."""
    response = Client(url).request_token(read_credentials(identity))
    return Client(url, response["access_token"])


def format_settings(settings: dict[str, object]) -> str:
    """Write settings that are keyed by their dotted names as TOML."""
    sections: dict[str, str] = {}
    for name, value in settings.items():
        section, _, key = name.rpartition(".")
        sections[section] = sections.get(section, "") + f"{key} = {json.dumps(value)}\n"
    return "\n".join(f"[{section}]\n{lines}" for section, lines in sections.items())
