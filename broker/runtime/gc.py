"""Tune Python's garbage collector and glibc's allocator for a long-running server.

A full collection visits every object that can be part of a cycle, which takes more than a second with a million
subscriptions. So whenever many subscriptions have been added, the heap is collected once and then frozen, which
excludes its objects from later collections. Reference counting still frees frozen objects; only cycles remain. When
half of the subscriptions have ended, the heap is unfrozen again.

Python starts a full collection only after millions of allocations that were not freed. In a steady state that may never
happen, although each closed connection leaves a reference cycle. So a full collection also runs every few minutes.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import time

# Collecting this many new subscriptions takes about 15 ms.
_NEW_SUBSCRIPTIONS_PER_GC_FREEZE = 20_000
# With Python's defaults (700, 10, 10), the objects of one bulk update would be visited over and over. The first two
# numbers bound the middle generation, and so its pause while a large delta is computed: 60,000 quads take 30 ms.
_GC_THRESHOLDS = (20_000, 2, 150)
_MIN_FULL_COLLECTION_INTERVAL_S = 300.0
_MAX_SHARE_OF_TIME_IN_FULL_COLLECTIONS = 1 / 10_000
# Parameters of mallopt(3). Setting them stops glibc from raising the thresholds whenever a large block is freed.
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3
_MALLOC_LARGE_BLOCK_BYTES = 128 * 1024


class GcFreezePolicy:
    """A policy that exempts existing objects from garbage collection (`gc.freeze`) as subscriptions accumulate.

    It unfreezes them when the number of subscriptions halves.
    """

    def __init__(self, subscriptions_per_freeze: int = _NEW_SUBSCRIPTIONS_PER_GC_FREEZE) -> None:
        self._subscriptions_per_freeze = subscriptions_per_freeze
        self._subscription_count_at_last_freeze = 0

    def adjust_to_subscription_count(self, subscriptions: int) -> None:
        """Call `gc.freeze` after many new subscriptions, or `gc.unfreeze` if half have ended."""
        if subscriptions >= self._subscription_count_at_last_freeze + self._subscriptions_per_freeze:
            gc.collect()
            gc.freeze()
            self._subscription_count_at_last_freeze = subscriptions
        elif self._subscription_count_at_last_freeze and subscriptions < self._subscription_count_at_last_freeze // 2:
            gc.unfreeze()
            self._subscription_count_at_last_freeze = 0


def tune_garbage_collector() -> None:
    """Exempt the objects created at start-up from garbage collection, and make collections less frequent.

    Updates create many short-lived objects without cycles.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*_GC_THRESHOLDS)


async def collect_garbage_periodically(min_interval_s: float = _MIN_FULL_COLLECTION_INTERVAL_S) -> None:
    """Free the reference cycles among long-lived objects until canceled. A larger heap is collected less often."""
    interval_s = min_interval_s
    while True:
        await asyncio.sleep(interval_s)
        started_at = time.thread_time()
        gc.collect()
        interval_s = max(min_interval_s, (time.thread_time() - started_at) / _MAX_SHARE_OF_TIME_IN_FULL_COLLECTIONS)


def tune_allocator() -> None:
    """Make glibc return large freed blocks to the system. Do nothing with other C libraries.

    Query results, stream histories and the buffers of slow clients are such blocks. Between small,
    longer-lived blocks they would leave holes, and the process would stay as large as in its busiest minute.
    """
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is not None:
        mallopt(_M_MMAP_THRESHOLD, _MALLOC_LARGE_BLOCK_BYTES)
        mallopt(_M_TRIM_THRESHOLD, _MALLOC_LARGE_BLOCK_BYTES)


def release_free_memory() -> None:
    """Make glibc return the free pages between its small blocks to the system. Do nothing with other C libraries."""
    malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if malloc_trim is not None:
        malloc_trim(ctypes.c_size_t(0))
