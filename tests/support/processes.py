"""Inspection of processes that may exit at any moment, also between being listed and being read."""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from pathlib import Path

import psutil


def has_proc() -> bool:
    """Return whether the system has Linux's /proc."""
    return Path("/proc/thread-self").exists()


def find_open_path(descriptor: int) -> Path:
    """Return the path of a file or folder that this process has opened."""
    if hasattr(fcntl, "F_GETPATH"):  # macOS
        return Path(os.fsdecode(fcntl.fcntl(descriptor, fcntl.F_GETPATH, bytes(1024)).rstrip(b"\0")))
    return Path(f"/proc/self/fd/{descriptor}").readlink()


def find_children(pid: int, command_text: str, *, recursive: bool = False) -> list[psutil.Process]:
    """Return the running children of a process whose command line contains `command_text`."""
    children = []
    with suppress(psutil.NoSuchProcess):
        children = psutil.Process(pid).children(recursive=recursive)
    return [child for child in children if command_text in _read_command_line(child)]


def has_exited(pid: int) -> bool:
    """Return whether a process is gone, or is a zombie that its parent has not reaped yet."""
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def read_peak_mb(pid: int) -> float:
    """Return the most resident memory that a running process has had. This needs Linux."""
    status = Path(f"/proc/{pid}/status").read_text(encoding="ascii")
    return int(status.partition("VmHWM:")[2].split()[0]) / 1024


def _read_command_line(process: psutil.Process) -> str:
    try:
        return " ".join(process.cmdline())
    except psutil.NoSuchProcess:  # includes zombies
        return ""
