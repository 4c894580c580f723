"""Memory limits for queries: a cap on each reader process's address space, and a monitor of their real use.

A forked process shares the broker's memory until it writes to it. Oxigraph updates reference counts in
everything that it reads, so a query over the whole dataset copies most of it, which a cap on the address
space can't detect. One query may always do that, because it could not be evaluated otherwise. Several queries
may do it only while their total fits.

Without /proc, as on macOS, there is no such cap, and the pages that a process shares are unknown. The broker then
watches how far the process's resident memory exceeds its own.
"""

from __future__ import annotations

import contextlib
import os
import resource
import threading
import time
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from triplewire.broker.errors import Overloaded, RequestError
from triplewire.broker.runtime.system import (
    measure_resident_bytes,
)

from .query import CancelCheck

_PROC = Path("/proc")
_PAGE_BYTES = resource.getpagesize()
_FIRST_MEMORY_CHECK_DELAY_S, _MIN_MEMORY_CHECK_INTERVAL_S = 0.1, 0.1
# Measuring a large process is slow, so the next check waits this many times as long as the last one took.
_CHECK_PAUSE_TO_DURATION_RATIO = 20


class AddressSpaceLimit:
    """A limit that lets this process grow by `allowed_bytes` beyond what its store needs. 0 means no limit.

    The store's own memory does not count against a query, so the store grows only while the limit is suspended.
    """

    def __init__(self, allowed_bytes: int) -> None:
        self._allowed_growth_bytes = allowed_bytes if _has_proc() else 0
        self._store_memory_bytes = 0
        self._statm_fd = -1

    @contextlib.contextmanager
    def suspended(self) -> Iterator[None]:
        """Suspend the limit for the block, and do not count the memory that the block allocates."""
        if not self._allowed_growth_bytes:
            yield
            return
        _, hard = resource.getrlimit(resource.RLIMIT_AS)
        resource.setrlimit(resource.RLIMIT_AS, (hard, hard))
        size_before = self._measure_address_space() if self._store_memory_bytes else 0
        try:
            yield
        finally:
            size_after = self._measure_address_space()
            self._store_memory_bytes += size_after - size_before
            # If the system does not report the size, set no limit instead of one that is too small for anything.
            if size_after:
                limit_bytes = max(size_after, self._store_memory_bytes + self._allowed_growth_bytes)
                soft = limit_bytes if hard == resource.RLIM_INFINITY else min(limit_bytes, hard)
                resource.setrlimit(resource.RLIMIT_AS, (soft, hard))

    def _measure_address_space(self) -> int:
        try:
            if self._statm_fd < 0:
                self._statm_fd = os.open(_PROC / "self/statm", os.O_RDONLY | os.O_CLOEXEC)
            return int(os.pread(self._statm_fd, 64, 0).split()[0]) * _PAGE_BYTES
        except OSError:
            return 0


class ReaderProcessMemoryMonitor:
    """A thread-safe record of the memory that each reader process used at its last measurement."""

    def __init__(self, max_bytes_per_process: int, process_count: int) -> None:
        """Allow an average of `max_bytes_per_process` for `process_count` processes. 0 means no limit."""
        self._max_bytes_per_process = max_bytes_per_process
        self._max_total_bytes = max_bytes_per_process * process_count
        self._used_bytes_by_pid: dict[int, int] = {}
        self._lock = threading.Lock()

    def wrap_with_memory_check(self, pid: int, check_canceled: CancelCheck) -> CancelCheck:
        """Wrap a cancellation check so that it also raises `Overloaded` if the process must free memory for others."""
        if not self._max_bytes_per_process:
            return check_canceled
        next_check_at = time.monotonic() + _FIRST_MEMORY_CHECK_DELAY_S

        def check_canceled_and_memory() -> None:
            nonlocal next_check_at
            check_canceled()
            started_at = time.monotonic()
            if started_at >= next_check_at:
                self._check_process_memory(pid)
                now = time.monotonic()
                next_check_at = now + max(
                    _MIN_MEMORY_CHECK_INTERVAL_S, _CHECK_PAUSE_TO_DURATION_RATIO * (now - started_at)
                )

        return check_canceled_and_memory

    def _check_process_memory(self, pid: int) -> None:
        used_bytes = measure_private_bytes(pid)
        with self._lock:
            self._used_bytes_by_pid[pid] = used_bytes
            total_bytes = sum(self._used_bytes_by_pid.values())
            if (
                used_bytes > self._max_bytes_per_process
                and total_bytes > self._max_total_bytes
                and len(self._used_bytes_by_pid) > 1
            ):
                raise Overloaded(
                    f"the running queries use {total_bytes} bytes of memory, of which this query uses {used_bytes}"
                    " (limits.query_bytes): try it again later"
                )

    def exceeds_memory_limit(self, pid: int) -> bool:
        """Return whether a process holds more memory than one query may use, and so should not be reused."""
        return bool(self._max_bytes_per_process) and estimate_private_bytes(pid) > self._max_bytes_per_process

    def remove_process(self, pid: int) -> None:
        """Stop counting the memory of a process that has ended."""
        with self._lock:
            self._used_bytes_by_pid.pop(pid, None)


def estimate_private_bytes(pid: int) -> int:
    """Estimate the private memory of a process cheaply, from the number of pages that it has ever touched."""
    if not _has_proc():
        return _measure_excess_over_broker(pid)
    try:
        fields = (_PROC / f"{pid}/stat").read_text("ascii").rpartition(")")[2].split()
    except OSError:
        return 0
    return int(fields[7]) * _PAGE_BYTES  # the number of minor page faults


def measure_private_bytes(pid: int) -> int:
    """Return the memory that a process shares with no other process, or 0 if the system does not report it."""
    if not _has_proc():
        return _measure_excess_over_broker(pid)
    try:
        lines = [line.split() for line in (_PROC / f"{pid}/smaps_rollup").read_text("ascii").splitlines()]
    except OSError:
        return 0
    return next((int(line[1]) * 1024 for line in lines if line[0] == "Private_Dirty:"), 0)


def wrap_with_resident_limit(pid: int, max_bytes: int, check_canceled: CancelCheck) -> CancelCheck:
    """Wrap a cancellation check so that it enforces `max_bytes` on a system where `AddressSpaceLimit` cannot."""
    if not max_bytes or _has_proc():
        return check_canceled

    def check_canceled_and_memory() -> None:
        check_canceled()
        if _measure_excess_over_broker(pid) > max_bytes:
            raise RequestError(
                f"the query used more than {max_bytes} bytes of memory (limits.query_bytes)",
                code="query_failed",
            )

    return check_canceled_and_memory


def _measure_excess_over_broker(pid: int) -> int:
    return max(0, measure_resident_bytes(pid) - measure_resident_bytes(os.getpid()))


@cache
def _has_proc() -> bool:
    return (_PROC / "self/statm").exists()
