"""How much memory queries may use: a limit on each reader process's address space, and a watch on what all really use.

A process shares the broker's memory until it writes to it, and Oxigraph writes to whatever it walks over, as it counts
references there: a query that reads the whole dataset copies most of it.  A limit on the address space can't see that.  One
query may do so at any time, as it could not be answered otherwise; several, while there is room for them.
"""

from __future__ import annotations

import contextlib
import os
import resource
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from triplewire.broker.errors import Overloaded

from .question import Check

_PAGE_BYTES = resource.getpagesize()
_FIRST_S, _AGAIN_S = 0.1, 0.1
# Looking takes time where there is much memory: it is to cost a twentieth.
_REST = 20


class MemoryLimit:
    """Lets this process grow by `allowed` bytes over what it needs for its store; 0 is no limit.

    What the store itself needs is not the query's: it may grow while the limit is `lifted`.
    """

    def __init__(self, allowed: int) -> None:
        self._allowed = allowed
        self._base = 0
        self._statm = -1

    @contextlib.contextmanager
    def lifted(self) -> Iterator[None]:
        """Without a limit for the time being; what comes by then is not the query's."""
        if not self._allowed:
            yield
            return
        _, hard = resource.getrlimit(resource.RLIMIT_AS)
        resource.setrlimit(resource.RLIMIT_AS, (hard, hard))
        before = self._address_space() if self._base else 0
        try:
            yield
        finally:
            now = self._address_space()
            self._base += now - before
            # Where the system does not tell, there is no limit rather than one that nothing fits in.
            if now:
                wanted = max(now, self._base + self._allowed)
                soft = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
                resource.setrlimit(resource.RLIMIT_AS, (soft, hard))

    def _address_space(self) -> int:
        try:
            if self._statm < 0:
                self._statm = os.open("/proc/self/statm", os.O_RDONLY | os.O_CLOEXEC)
            return int(os.pread(self._statm, 64, 0).split()[0]) * _PAGE_BYTES
        except OSError:
            return 0


class Usage:
    """What each process uses, as of the last look; thread-safe."""

    def __init__(self, each: int, count: int) -> None:
        """`count` processes may use `each` so many bytes, or some more and others less; 0: any."""
        self._each = each
        self._together = each * count
        self._used: dict[int, int] = {}
        self._lock = threading.Lock()

    def watched(self, pid: int, check: Check) -> Check:
        """`check`, which from now on raises Overloaded where this process should make room for others."""
        if not self._each:
            return check
        due = time.monotonic() + _FIRST_S

        def both() -> None:
            nonlocal due
            check()
            began = time.monotonic()
            if began >= due:
                self._look(pid)
                now = time.monotonic()
                due = now + max(_AGAIN_S, _REST * (now - began))

        return both

    def _look(self, pid: int) -> None:
        used = private_bytes(pid)
        with self._lock:
            self._used[pid] = used
            together = sum(self._used.values())
            if used > self._each and together > self._together and len(self._used) > 1:
                raise Overloaded(
                    f"the queries of this moment use {together} bytes of memory, and this one {used}"
                    " (limits.query_bytes): try it again later"
                )

    def is_large(self, pid: int) -> bool:
        """Whether the process holds more than a query may, and should not be kept for the next one."""
        return bool(self._each) and touched_bytes(pid) > self._each

    def forget(self, pid: int) -> None:
        """The process is gone."""
        with self._lock:
            self._used.pop(pid, None)


def touched_bytes(pid: int) -> int:
    """About its `private_bytes`, and at once: all that a process ever wrote to for the first time."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text("ascii").rpartition(")")[2].split()
    except OSError:
        return 0
    return int(fields[7]) * _PAGE_BYTES  # its minor faults


def private_bytes(pid: int) -> int:
    """What a process has for itself alone; 0 where the system does not tell."""
    try:
        lines = [line.split() for line in Path(f"/proc/{pid}/smaps_rollup").read_text("ascii").splitlines()]
    except OSError:
        return 0
    return next((int(line[1]) * 1024 for line in lines if line[0] == "Private_Dirty:"), 0)
