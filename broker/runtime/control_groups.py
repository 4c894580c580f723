"""The memory that Linux's control groups leave to this process.

The rules follow the kernel's documentation, `admin-guide/cgroup-v2` and `admin-guide/cgroup-v1/memory`:

- A limit applies to a group together with all groups below it, so each level above the process counts.
- Everything that is charged to a group counts as used, including files in a tmpfs and the kernel's own memory. The
  exception is what the kernel drops before it kills or throttles: cached files, and their inodes and directory entries.
- Swap space can be limited on another level than memory.
"""

from __future__ import annotations

import contextlib
import math
from pathlib import Path

# A file in a tmpfs is on the lists of anonymous memory, and a locked one on neither.
_DROPPABLE_V2 = ("active_file", "inactive_file", "slab_reclaimable")
_DROPPABLE_V1 = ("total_active_file", "total_inactive_file")


class ControlGroups:
    """This process's group and those above it, as far as they are visible. A file that cannot be read sets no limit.

    Args:
        proc: The mount point of the proc file system.
        root: The mount point of the control groups.
    """

    def __init__(self, proc: Path, root: Path) -> None:
        self._proc = proc
        self._folders_v1: list[Path] = []
        self._folders_v2: list[Path] = []
        with contextlib.suppress(OSError):
            for line in (proc / "self/cgroup").read_text("utf-8").splitlines():
                _, controllers, name = line.split(":", 2)
                group = Path(name.lstrip("/"))
                folders = [root / controllers / path for path in (group, *group.parents)]
                if not controllers:
                    self._folders_v2 = folders
                elif "memory" in controllers.split(","):
                    self._folders_v1 = [folder for folder in folders if folder.is_dir()]

    def limit_swap(self, swap_bytes: float) -> float:
        """Return how much of the machine's free swap space this process may use."""
        for folder in self._folders_v2 if swap_bytes else ():
            limit = min(_read_limit(folder / "memory.swap.max"), _read_limit(folder / "memory.swap.high"))
            with contextlib.suppress(OSError):
                swap_bytes = min(swap_bytes, limit - _read_number(folder / "memory.swap.current"))
        return max(swap_bytes, 0)

    def measure_free_bytes(self, swap_bytes: float) -> float:
        """Return the bytes that are free under the closest limit, given the result of `limit_swap`."""
        if swap_bytes and self._read_swappiness() == 0:  # A group at its limit is then never swapped.
            swap_bytes = 0
        free_bytes = math.inf
        for folders, measure in (self._folders_v1, _measure_v1), (self._folders_v2, _measure_v2):
            for folder in folders:
                with contextlib.suppress(OSError, ValueError):
                    free_bytes = min(free_bytes, measure(folder, swap_bytes))
        return free_bytes

    def _read_swappiness(self) -> float:
        if self._folders_v1:
            return _read_limit(self._folders_v1[0] / "memory.swappiness")
        return _read_limit(self._proc / "sys/vm/swappiness")


def _measure_v2(folder: Path, swap_bytes: float) -> float:
    # Above `memory.high`, the kernel throttles the whole process.
    limit = min(_read_limit(folder / "memory.max"), _read_limit(folder / "memory.high"))
    if math.isinf(limit):
        return limit
    counters = read_counters(folder / "memory.stat")
    used_bytes = _read_number(folder / "memory.current") - sum(counters.get(name, 0) for name in _DROPPABLE_V2)
    return limit - used_bytes + swap_bytes


def _measure_v1(folder: Path, swap_bytes: float) -> float:
    # The hierarchical limits include those of the groups that a container cannot see.
    counters = read_counters(folder / "memory.stat")
    limit = min(_read_limit(folder / "memory.limit_in_bytes"), counters.get("hierarchical_memory_limit", math.inf))
    limit_with_swap = counters.get("hierarchical_memsw_limit", math.inf) - counters.get("total_swap", 0)
    used_bytes = _read_number(folder / "memory.usage_in_bytes") - sum(counters.get(name, 0) for name in _DROPPABLE_V1)
    return min(limit + swap_bytes, limit_with_swap) - used_bytes


def _read_limit(path: Path) -> float:
    try:
        return _read_number(path)
    except (OSError, ValueError):  # without a limit, the file says "max"
        return math.inf


def _read_number(path: Path) -> int:
    return int(path.read_text("ascii"))


def read_counters(path: Path) -> dict[str, int]:
    """Read a file of the kernel that has a name and a number in each line. Raise `OSError` if that fails."""
    return {name: int(number) for name, number, *_ in map(str.split, path.read_text("ascii").splitlines())}
