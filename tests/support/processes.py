"""Inspection of processes that may exit at any moment, also between being listed and being read."""

from __future__ import annotations

from contextlib import suppress

import psutil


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


def _read_command_line(process: psutil.Process) -> str:
    try:
        return " ".join(process.cmdline())
    except psutil.NoSuchProcess:  # includes zombies
        return ""
