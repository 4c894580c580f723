"""Helpers that run a `triplewire` server command as a subprocess and wait until it prints `ready`."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from . import preloaded
from .mistakes import record_logged_mistakes


class StartedProgram(NamedTuple):
    """Started process with its log file and its startup lines, which list its addresses and end with `ready`."""

    process: subprocess.Popen[str]
    log_path: Path
    lines: list[str]


def start_program(
    name: str, *arguments: str, env: dict[str, str] | None = None, executable: str | None = None
) -> StartedProgram:
    """Start `triplewire NAME ...` and wait until it is ready. If it exits instead, raise RuntimeError with its output.

    `executable` is the path of a `triplewire` script to run, instead of a fork of the preloaded process.
    """
    command = [executable] if executable else [sys.executable, "-P", "-m", "triplewire.clients"]
    log = tempfile.NamedTemporaryFile(  # noqa: SIM115 - it outlives this function
        mode="w", suffix=".log", prefix="triplewire-", delete=False
    )
    process = preloaded.Popen(
        [*command, name, *arguments],
        stdout=subprocess.PIPE,
        stderr=log,
        text=True,
        env=os.environ | (env or {}),
    )
    log.close()
    assert process.stdout is not None
    lines: list[str] = []
    for line in process.stdout:
        lines.append(line.rstrip("\n"))
        if lines[-1] == "ready":
            return StartedProgram(process, Path(log.name), lines)
    process.wait()
    process.stdout.close()
    message = f"`{name}` ended with {process.returncode}: {lines} {Path(log.name).read_text()}"
    raise RuntimeError(message)


@dataclass
class RunningProgram:
    """Running server process, which the caller must end with `stop` or `kill`."""

    process: subprocess.Popen[str]
    log_path: Path
    lines: list[str]

    @property
    def alive(self) -> bool:
        return self.process.poll() is None

    @property
    def log(self) -> str:
        return self.log_path.read_text(encoding="utf-8", errors="replace")

    def stop(self, timeout: float = 30) -> int:
        """Send SIGTERM and return the exit status. If the process does not exit, its log is preserved."""
        if self.alive:
            self.process.send_signal(signal.SIGTERM)
        try:
            status = self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise
        finally:
            self._close()
        self.log_path.unlink(missing_ok=True)
        return status

    def kill(self) -> None:
        """Kill the process abruptly, as a power failure would."""
        self.process.kill()
        self.process.wait()
        self._close()
        self.log_path.unlink(missing_ok=True)

    def _close(self) -> None:
        if self.log_path.exists():
            record_logged_mistakes(self.log)
        if self.process.stdout is not None:
            self.process.stdout.close()
