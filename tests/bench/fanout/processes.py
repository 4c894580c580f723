"""Helpers for benchmark subprocesses: JSON-line control, resource usage, starting and stopping."""

from __future__ import annotations

import json
import os
import resource
import select
import socket
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import psutil

TESTS = Path(__file__).parents[2]
BUILD = TESTS.parent / "build" / "bench"


def emit(**answer: Any) -> None:
    """Write one JSON line to standard output."""
    sys.stdout.write(json.dumps(answer) + "\n")
    sys.stdout.flush()


def raise_open_file_limit() -> int:
    """Raise the open-file limit to the hard limit, and return it. Child processes inherit the limit."""
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    return hard_limit


class Program:
    """Subprocess `python -m bench.fanout.<name> '<plan>'`, controlled by JSON lines."""

    def __init__(self, name: str, **plan: Any) -> None:
        self._name = name
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-m", f"bench.fanout.{name}", json.dumps(plan)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=os.environ | {"PYTHONPATH": str(TESTS)},
            bufsize=0,
        )
        self._lines = b""

    def tell(self, **command: Any) -> None:
        """Send a command without waiting for a reply."""
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps(command).encode() + b"\n")

    def answer(self, timeout_s: float) -> dict[str, Any]:
        """Read the next reply.

        Raises:
            TimeoutError: No reply arrived in time.
            RuntimeError: The process has exited.
        """
        assert self._process.stdout is not None
        out, deadline = self._process.stdout.fileno(), time.monotonic() + timeout_s
        while b"\n" not in self._lines:
            if not select.select([out], [], [], max(0.0, deadline - time.monotonic()))[0]:
                raise TimeoutError(f"{self._name} sent no reply within {timeout_s} s")
            if not (data := os.read(out, 1 << 20)):
                raise RuntimeError(f"{self._name} ended with {self._process.wait()}")
            self._lines += data
        line, self._lines = self._lines.split(b"\n", 1)
        reply: dict[str, Any] = json.loads(line)
        return reply

    def ask(self, timeout_s: float = 60, **command: Any) -> dict[str, Any]:
        """Send a command and return its reply."""
        self.tell(**command)
        return self.answer(timeout_s)

    def stop(self) -> None:
        """Stop the process by closing its input."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.close()
        try:
            self._process.wait(10)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._process.stdout.close()


def cpu_s(pids: list[int]) -> float:
    """Return the total user and system CPU time of the processes (clock_getcpuclockid(3)).

    /proc counts in ticks of 10 ms, which is a thousand deliveries.
    """
    return sum(time.clock_gettime((~pid << 3) | 2) for pid in pids)


def resident_kb(pids: list[int]) -> float:
    """Return the total proportional set size of the processes, in KB."""
    return sum(psutil.Process(pid).memory_full_info().pss for pid in pids) / 1024


def process_tree(pid: int) -> list[int]:
    """Return the IDs of a process and all its descendants."""
    return [pid, *(child.pid for child in psutil.Process(pid).children(recursive=True))]


def free_port() -> int:
    """Return an unused TCP port."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


def start_server(
    command: list[str], port: int, *, log: Path, env: dict[str, str] | None = None
) -> subprocess.Popen[bytes]:
    """Start a server and wait until it listens.

    Raises:
        RuntimeError: The server exited or took more than 15 s. The message includes its output.
    """
    with log.open("wb") as out:
        process = subprocess.Popen(command, stdout=out, stderr=out, env=os.environ | (env or {}))
    deadline = time.monotonic() + 15
    while True:
        try:
            socket.create_connection(("127.0.0.1", port), 1).close()
            return process
        except OSError as error:
            if process.poll() is not None or time.monotonic() > deadline:
                process.kill()
                process.wait()
                raise RuntimeError(f"{command[0]} does not listen: {log.read_text()}") from error
            time.sleep(0.05)


def stop_server(process: subprocess.Popen[bytes]) -> None:
    """Terminate a process, and kill it after 10 s."""
    process.terminate()
    try:
        process.wait(10)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
