"""Facilities of the operating system that differ between Linux and macOS."""

from __future__ import annotations

import contextlib
import os
from functools import cache
from typing import Any

# Tried if the hard limit is infinite or refused. The last is OPEN_MAX, which every version of macOS accepts.
_FALLBACK_FILE_LIMITS = (1 << 20, 1 << 16, 10_240)


def raise_open_file_limit() -> None:
    """Raise this process's limit on open files as far as the system allows."""
    import resource  # Windows lacks this module, and the clients run there

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for limit in (hard, *_FALLBACK_FILE_LIMITS):
        if resource.RLIM_INFINITY not in {soft, limit} and limit > soft:
            with contextlib.suppress(OSError, ValueError):
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
                return


def limit_own_resources(*, memory_bytes: int, file_bytes: int, cpu_s: int) -> None:
    """Give this process a low priority, and limit its memory, files and processor time where the system allows that."""
    with contextlib.suppress(ImportError):
        import resource

        os.nice(10)
        for kind, limit in (
            (resource.RLIMIT_AS, memory_bytes),
            (resource.RLIMIT_FSIZE, file_bytes),
            (resource.RLIMIT_CPU, cpu_s),
        ):
            with contextlib.suppress(ValueError, OSError):
                resource.setrlimit(kind, (limit, limit))


def measure_resident_bytes(pid: int) -> int:
    """Return the physical memory of a process on a system without /proc, or 0 if it is unknown."""
    if psutil := import_psutil():
        with contextlib.suppress(psutil.Error, OSError):
            return int(psutil.Process(pid).memory_info().rss)
    return 0


def read_boot_time() -> str:
    """Return the time of the machine's last boot on a system without /proc, or "" if it is unknown."""
    if psutil := import_psutil():
        with contextlib.suppress(psutil.Error, OSError):
            return str(psutil.boot_time())
    return ""


@cache
def import_psutil() -> Any:
    """Return the module psutil, or None if it is not installed."""
    try:
        import psutil
    except ImportError:
        return None
    return psutil
