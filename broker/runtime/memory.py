"""The memory that this process may still use, and the refusal of work that does not fit into it.

Theory of operation. Running out of memory cannot be handled afterward: Oxigraph aborts the process if an allocation
fails, and the kernel kills a process that exceeds the limit of its control group. So code whose memory grows with the
size of a request calls `require_memory` as it goes, and stops while a reserve is left. That measures instead of
predicting. Only the last step of a write, which cannot stop halfway, is estimated
(`broker/dataset/costs/write_costs.py`).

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

from .control_groups import ControlGroups, read_counters
from .gc import release_free_memory
from .system import import_psutil

_T = TypeVar("_T")

# For the allocations between two checks, for RocksDB's threads, and for the other clients.
RESERVE_BYTES = 48 * 1024 * 1024
# Writes below these sizes skip the memory check. `broker/dataset/costs/memory_floor.py` adds up what they insert.
MAX_UNCHECKED_TEXT_BYTES = 2_000_000
MAX_UNCHECKED_QUADS = 5000
# The hash tables of an in-memory store double at nearly the same time. Within 1,000 insertions, that takes up to this
# much for each quad of the store.
BYTES_TO_GROW_TABLES_PER_QUAD = 100
# A quad whose terms the store has already takes this much. So this refuses only what certainly does not fit.
MIN_STORED_BYTES_PER_QUAD = 280
_START_RESERVE_BYTES = 16 * 1024 * 1024
_TRANSACTION_BYTES_PER_TEXT_BYTE = 24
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
    GROWTH = ("more data, and nothing has changed", "delete data and restart the broker")
    START = ("the dataset", 'use the disk engine (store.engine = "disk")')
    RESULTS = ("the rows of this query", "select fewer rows")
    COMPACTION = ("a copy of the dataset", 'use the disk engine (store.engine = "disk")')


class _Headroom(NamedTuple):
    """The bytes that the process may still allocate under one limit."""

    free_bytes: float
    limit_name: str

    def describe(self) -> str:
        return f"only {max(self.free_bytes, 0) / 1e6:.0f} MB are left of {self.limit_name}"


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
    headroom = _find_least_headroom(with_swap=True)
    if headroom.free_bytes < needed_bytes + RESERVE_BYTES:
        subject, remedy = purpose.value
        raise NotEnoughMemory(
            f"there is not enough memory for {subject}: {headroom.describe()}, "
            f"and {(needed_bytes + RESERVE_BYTES) / 1e6:.0f} MB must be free to continue; "
            f"increase that, or {remedy}"
        )


def require_memory_to_load(text_bytes: int, remaining_quads: int = 0) -> None:
    """Raise `NotEnoughMemory` unless a start can load a block of N-Quads, and keep `remaining_quads` in memory.

    A start may use most of the reserve, because only a running broker lets its operator delete data.
    """
    needed_bytes = text_bytes * _TRANSACTION_BYTES_PER_TEXT_BYTE + max(remaining_quads, 0) * MIN_STORED_BYTES_PER_QUAD
    require_memory(needed_bytes + _START_RESERVE_BYTES - RESERVE_BYTES, Purpose.START)


def describe_free_memory() -> str:
    """Say how much memory is left, and under which limit."""
    return _find_least_headroom(with_swap=True).describe()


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
        counters = read_counters(_PROC / "meminfo")
        available_bytes = counters["MemAvailable:"] * 1024
    except (FileNotFoundError, KeyError):
        return _Headroom(_measure_machine_without_proc(with_swap=with_swap), _MACHINE_LIMIT_NAME)
    except OSError:  # as when the process has no free file descriptor
        return _Headroom(math.inf, _MACHINE_LIMIT_NAME)
    swap_bytes: float = counters.get("SwapFree:", 0) * 1024 if with_swap else 0
    groups = ControlGroups(_PROC, _CGROUPS)
    swap_bytes = groups.limit_swap(swap_bytes)
    headrooms = [
        _Headroom(available_bytes + swap_bytes, _MACHINE_LIMIT_NAME),
        _Headroom(groups.measure_free_bytes(swap_bytes), _CGROUP_LIMIT_NAME),
    ]
    with contextlib.suppress(OSError):
        headrooms.extend(_measure_resource_limits())
    return min(headrooms)


def _measure_machine_without_proc(*, with_swap: bool) -> float:
    if with_swap:  # macOS adds swap files as they are needed
        return math.inf
    psutil = import_psutil()
    return math.inf if psutil is None else float(psutil.virtual_memory().available)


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
