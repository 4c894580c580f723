"""The compilation of rules ahead of the writes that need them, so that no publisher waits for it.

The core compiles for a moment after each subscribe, which finishes all but very large plans, and continues on clock
ticks. A write that comes sooner compiles what it needs itself.
"""

from __future__ import annotations

import time
from collections.abc import Hashable, Iterator
from contextlib import suppress

from triplewire.spu.units.unit import StateUnavailable


class CompileQueue:
    """The unfinished compilation of each SPU. The queue is true while it has any."""

    def __init__(self) -> None:
        self._compilations: dict[Hashable, Iterator[None]] = {}

    def __bool__(self) -> bool:
        return bool(self._compilations)

    def add(self, owner: Hashable, compilation: Iterator[None]) -> None:
        """Queue an iterator that compiles one function for each item, in place of the owner's earlier one."""
        self.discard(owner)
        self._compilations[owner] = compilation

    def discard(self, owner: Hashable) -> None:
        """Drop an owner's compilation."""
        self._compilations.pop(owner, None)

    def run(self, max_cpu_s: float) -> None:
        """Compile for about `max_cpu_s`. The newest plan goes first, so that each soon has its main patterns."""
        deadline = time.thread_time() + max_cpu_s
        while self._compilations:
            owner = next(reversed(self._compilations))
            with suppress(StateUnavailable):  # the error recurs in the write that needs the function
                for _ in self._compilations[owner]:
                    if time.thread_time() >= deadline:
                        return
            del self._compilations[owner]
