"""The memory that this process may still use, and the refusal of work that does not fit into it.

Theory of operation. Running out of memory cannot be handled afterward: Oxigraph aborts the process if an allocation
fails, and the kernel kills a process that exceeds the limit of its control group. So code whose memory grows with the
size of a request calls `require_memory` as it goes, and stops while a reserve is left. That measures instead of
predicting. Only the last step of a write, which cannot stop halfway, is estimated (`broker/dataset/write_costs.py`).

A measurement reads several files. It is therefore reused for as long as the process cannot have filled the memory that
was free then.
"""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Iterable, Iterator
from enum import Enum
from pathlib import Path
from typing import NamedTuple, TypeVar

from triplewire.broker.errors import NotEnoughMemory

from .gc import release_free_memory
from .system import import_psutil

_T = TypeVar("_T")

# For the allocations between two checks, for RocksDB's threads, and for the other clients.
RESERVE_BYTES = 48 * 1024 * 1024
# Writes below these sizes skip the memory check, and may use the reserve.
MAX_UNCHECKED_TEXT_BYTES = 2_000_000
MAX_UNCHECKED_QUADS = 5000
_MAX_GROWTH_BYTES_PER_S = 4 * 1024 * 1024 * 1024
_MAX_TRUSTED_FREE_BYTES = 1024 * 1024 * 1024  # other processes and the limits can change too
_MAX_BUFFER_BYTES = 512 * 1024 * 1024
_FREE_TO_BUFFER_RATIO = 8
_BYTES_TO_GROW_CONTAINER_PER_ITEM = 16
_PROC = Path("/proc")
_CGROUPS = Path("/sys/fs/cgroup")
# For each resource limit: its row in /proc/self/limits, the row of its use in /proc/self/status, and its name.
_RESOURCE_LIMITS = (
    ("Max data size", "VmData:", "the process's limit on data (ulimit -d)"),
    ("Max address space", "VmSize:", "the process's limit on its address space (ulimit -v)"),
)
_MACHINE_LIMIT_NAME = "the machine's memory"
_CGROUP_LIMIT_NAME = "the memory limit of the container or service"


class Purpose(Enum):
    """A kind of work that can be refused. The value has its subject, and what to do besides raising the limit."""

    WRITE = (
        "this write, and nothing has changed",
        "divide the write, for example with a sub-SELECT that has a LIMIT, or with `triplewire load`",
    )
    RESULTS = ("the rows of this query", "select fewer rows")
    COMPACTION = ("a copy of the dataset", 'use the disk engine (store.engine = "disk")')


class _Headroom(NamedTuple):
    """The bytes that the process may still allocate under one limit."""

    free_bytes: float
    limit_name: str


class _Measurement(NamedTuple):
    free_bytes: float
    measured_at: float


_last_measurement = _Measurement(0, 0.0)


def has_memory(needed_bytes: float = 0) -> bool:
    """Return whether the process can allocate `needed_bytes` and still keep its reserve. This is usually cheap."""
    global _last_measurement  # noqa: PLW0603 - all threads share the memory
    now = time.monotonic()
    free_bytes, measured_at = _last_measurement
    if free_bytes - (now - measured_at) * _MAX_GROWTH_BYTES_PER_S < needed_bytes + RESERVE_BYTES:
        free_bytes = _find_least_headroom(with_swap=True).free_bytes
        _last_measurement = _Measurement(min(free_bytes, _MAX_TRUSTED_FREE_BYTES), now)
    return free_bytes >= needed_bytes + RESERVE_BYTES


def require_memory(needed_bytes: float = 0, purpose: Purpose = Purpose.WRITE) -> None:
    """Check that the process can allocate `needed_bytes` and still keep its reserve.

    Raises:
        NotEnoughMemory: It cannot. The description names the limit.
    """
    if has_memory(needed_bytes):
        return
    release_free_memory()
    free_bytes, limit_name = _find_least_headroom(with_swap=True)
    if free_bytes < needed_bytes + RESERVE_BYTES:
        subject, remedy = purpose.value
        raise NotEnoughMemory(
            f"there is not enough memory for {subject}: only {max(free_bytes, 0) / 1e6:.0f} MB are left of "
            f"{limit_name}, and {(needed_bytes + RESERVE_BYTES) / 1e6:.0f} MB must be free to continue; "
            f"increase that, or {remedy}"
        )


def check_memory_during(items: Iterable[_T], purpose: Purpose = Purpose.WRITE) -> Iterator[_T]:
    """Yield items of which the caller keeps something, and call `require_memory` at intervals if there are many."""
    for count, item in enumerate(items, 1):
        if not count % MAX_UNCHECKED_QUADS:
            require_memory(count * _BYTES_TO_GROW_CONTAINER_PER_ITEM, purpose)
        yield item


def measure_buffer_limit() -> float:
    """Return how many bytes a step may hold in memory if it can also put them on disk, which only takes longer."""
    return min(_find_least_headroom(with_swap=False).free_bytes / _FREE_TO_BUFFER_RATIO, _MAX_BUFFER_BYTES)


def measure_available_bytes() -> int | None:
    """Return how much more memory this process can use without swapping, or None if that is unknown."""
    free_bytes = _find_least_headroom(with_swap=False).free_bytes
    return None if math.isinf(free_bytes) else max(int(free_bytes), 0)


def _find_least_headroom(*, with_swap: bool) -> _Headroom:
    """Return the headroom under the limit that is closest. It is infinite if the system does not report it."""
    try:
        counters = _read_counters(_PROC / "meminfo")
        available_bytes = counters["MemAvailable:"] * 1024
    except (FileNotFoundError, KeyError):
        return _Headroom(_measure_machine_without_proc(with_swap=with_swap), _MACHINE_LIMIT_NAME)
    except OSError:  # as when the process has no free file descriptor
        return _Headroom(math.inf, _MACHINE_LIMIT_NAME)
    swap_bytes = counters.get("SwapFree:", 0) * 1024 if with_swap else 0
    headrooms = [_Headroom(available_bytes + swap_bytes, _MACHINE_LIMIT_NAME)]
    with contextlib.suppress(OSError):
        headrooms.extend(_Headroom(free_bytes, _CGROUP_LIMIT_NAME) for free_bytes in _measure_cgroups(swap_bytes))
    with contextlib.suppress(OSError):
        headrooms.extend(_measure_resource_limits())
    return min(headrooms)


def _measure_machine_without_proc(*, with_swap: bool) -> float:
    if with_swap:  # macOS adds swap files as they are needed
        return math.inf
    psutil = import_psutil()
    return math.inf if psutil is None else float(psutil.virtual_memory().available)


def _measure_cgroups(swap_bytes: int) -> Iterator[int]:
    """Yield the free bytes of each control group that limits this process. Cached files count as free."""
    for line in (_PROC / "self/cgroup").read_text("utf-8").splitlines():
        _, controllers, name = line.split(":", 2)
        if controllers not in ("", "memory"):
            continue
        measure = _measure_cgroup_v1 if controllers else _measure_cgroup_v2
        # A container or a systemd unit can have a limit in its own control group, or in one above that.
        group = Path(name.lstrip("/"))
        for path in (group, *group.parents):
            with contextlib.suppress(OSError, ValueError, KeyError):  # without a limit, the file says "max"
                yield measure(_CGROUPS / controllers / path, swap_bytes)


def _measure_cgroup_v2(folder: Path, swap_bytes: int) -> int:
    free_bytes = _read_number(folder / "memory.max") - _read_counters(folder / "memory.stat")["anon"]
    with contextlib.suppress(OSError, ValueError):
        swap_limit = _read_number(folder / "memory.swap.max")
        swap_bytes = min(swap_bytes, swap_limit - _read_number(folder / "memory.swap.current"))
    return free_bytes + swap_bytes


def _measure_cgroup_v1(folder: Path, swap_bytes: int) -> int:
    limit = _read_number(folder / "memory.limit_in_bytes")
    counters = _read_counters(folder / "memory.stat")
    with contextlib.suppress(OSError, KeyError):
        swap_limit = _read_number(folder / "memory.memsw.limit_in_bytes") - limit
        swap_bytes = max(min(swap_bytes, swap_limit - counters["total_swap"]), 0)
    return limit - counters["total_rss"] + swap_bytes


def _measure_resource_limits() -> Iterator[_Headroom]:
    limits = (_PROC / "self/limits").read_text("ascii")
    for limit_row, use_row, name in _RESOURCE_LIMITS:
        soft_limit = _find_first_word(limits, limit_row)
        if soft_limit.isdigit():
            used_kib = _find_first_word((_PROC / "self/status").read_text("utf-8", "replace"), use_row)
            yield _Headroom(int(soft_limit) - int(used_kib or 0) * 1024, name)


def _find_first_word(table: str, row_name: str) -> str:
    words = table.partition(row_name)[2].split(maxsplit=1)
    return words[0] if words else ""


def _read_number(path: Path) -> int:
    return int(path.read_text("ascii"))


def _read_counters(path: Path) -> dict[str, int]:
    return {name: int(number) for name, number, *_ in map(str.split, path.read_text("ascii").splitlines())}
