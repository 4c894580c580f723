"""A version of Triplewire that runs from its own source, with the installed dependencies."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import httpx
from released.user import stopping
from support.checkout import ROOT, extract_source
from support.running import RunningBroker

# One process runs all commands, because the start of Python would take most of their time.
_COMMAND_LOOP = """
import contextlib, io, json, sys
from triplewire.clients import cli
assert cli.__file__.startswith(sys.argv[1]), cli.__file__
for line in sys.stdin:
    with contextlib.redirect_stdout(io.StringIO()) as output, contextlib.redirect_stderr(io.StringIO()):
        status = cli.run(json.loads(line))
    print(json.dumps([status, output.getvalue()]), flush=True)
"""


class Version:
    """The source of a commit, or without one the working tree. Its files and its home directory are in `folder`."""

    def __init__(self, folder: Path, commit: str) -> None:
        self.folder = folder
        self._env = {"HOME": str(folder), "XDG_STATE_HOME": str(folder)}
        source = ROOT
        if commit:
            source = extract_source(commit, folder / "source")
            self._env["PYTHONPATH"] = str(source.parent)
        command = [sys.executable, "-P", "-c", _COMMAND_LOOP, source]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.process = subprocess.Popen(command, cwd=folder, env=os.environ | self._env, text=True, **pipes)

    def run(self, *arguments: str) -> tuple[int, str]:
        """Run a command in `folder`, and return its exit status and its standard output."""
        print(json.dumps(arguments), file=self.process.stdin, flush=True)
        return tuple(json.loads(self.process.stdout.readline()))

    def write(self, name: str, text: str) -> str:
        """Write a file into `folder`, and return its path."""
        (self.folder / name).write_text(text, encoding="utf-8")
        return str(self.folder / name)

    @contextmanager
    def serve(self, settings: str, env: dict[str, str] | None = None):
        """Run a broker during a `with` block, and yield an HTTP client. `FOLDER` in the settings is `folder`."""
        path = self.write("broker.toml", settings.replace("FOLDER", str(self.folder)))
        env = env or {}
        python_path = os.pathsep.join(each["PYTHONPATH"] for each in (self._env, env) if "PYTHONPATH" in each)
        broker = RunningBroker.start("--config", path, env=self._env | env | {"PYTHONPATH": python_path}, memory=False)
        with stopping(broker), httpx.Client(base_url=broker.http) as http:
            yield http
