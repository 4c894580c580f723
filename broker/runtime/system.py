"""Facilities of the operating system that differ between Linux and macOS."""

from __future__ import annotations

import contextlib
import resource
from functools import cache
from pathlib import Path
from typing import Any

# Tried if the hard limit is infinite or refused. The last is OPEN_MAX, which every version of macOS accepts.
_FALLBACK_FILE_LIMITS = (1 << 20, 1 << 16, 10_240)
_PROC = Path("/proc")
_CGROUPS = Path("/sys/fs/cgroup")


def raise_open_file_limit() -> None:
    """Raise this process's limit on open files as far as the system allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for limit in (hard, *_FALLBACK_FILE_LIMITS):
        if resource.RLIM_INFINITY not in {soft, limit} and limit > soft:
            with contextlib.suppress(OSError, ValueError):
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
                return


def measure_resident_bytes(pid: int) -> int:
    """Return the physical memory of a process on a system without /proc, or 0 if it is unknown."""
    if psutil := _import_psutil():
        with contextlib.suppress(psutil.Error, OSError):
            return int(psutil.Process(pid).memory_info().rss)
    return 0


def measure_available_bytes() -> int | None:
    """Return how much more memory this process can use without swapping, or None if that is unknown."""
    try:
        available_bytes = _read_counters(_PROC / "meminfo")["MemAvailable:"] * 1024
    except (FileNotFoundError, KeyError):
        psutil = _import_psutil()
        return None if psutil is None else int(psutil.virtual_memory().available)
    except OSError:  # as when the process has no free file descriptor
        return None
    with contextlib.suppress(OSError):
        # A container or a systemd unit can have a limit in its own control group, or in one above that.
        group = Path((_PROC / "self/cgroup").read_text("utf-8").rpartition("0::/")[2].strip())
        for folder in (_CGROUPS / group, *(_CGROUPS / parent for parent in group.parents)):
            with contextlib.suppress(OSError, ValueError, KeyError):  # without a limit, the file says "max"
                limit_bytes = int((folder / "memory.max").read_text("ascii"))
                available_bytes = min(available_bytes, limit_bytes - _read_counters(folder / "memory.stat")["anon"])
    return max(available_bytes, 0)


def _read_counters(path: Path) -> dict[str, int]:
    return {name: int(number) for name, number, *_ in map(str.split, path.read_text("ascii").splitlines())}


def read_boot_time() -> str:
    """Return the time of the machine's last boot on a system without /proc, or "" if it is unknown."""
    if psutil := _import_psutil():
        with contextlib.suppress(psutil.Error, OSError):
            return str(psutil.boot_time())
    return ""


@cache
def _import_psutil() -> Any:
    try:
        import psutil
    except ImportError:
        return None
    return psutil
