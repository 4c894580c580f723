"""Tuning of the garbage collector and the allocator."""

from __future__ import annotations

import asyncio
import gc
import subprocess
import sys
import weakref
from itertools import accumulate
from operator import mul

import pytest

from triplewire.broker.runtime.gc import GcFreezePolicy, collect_garbage_periodically, tune_garbage_collector

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def thawed():
    """Nothing stays frozen after a test."""
    gc.unfreeze()
    yield
    gc.unfreeze()


def test_gc_freeze_runs_each_time_the_subscription_count_grows_by_the_configured_step():
    heap = GcFreezePolicy(subscriptions_per_freeze=100)
    heap.adjust_to_subscription_count(99)
    assert gc.get_freeze_count() == 0
    heap.adjust_to_subscription_count(100)
    frozen = gc.get_freeze_count()
    assert frozen > 0
    more = [[] for _ in range(1000)]
    heap.adjust_to_subscription_count(199)
    assert gc.get_freeze_count() <= frozen
    heap.adjust_to_subscription_count(200)
    assert gc.get_freeze_count() > frozen + len(more) // 2


def test_gc_unfreeze_runs_when_the_subscription_count_falls_below_half():
    heap = GcFreezePolicy(subscriptions_per_freeze=100)
    heap.adjust_to_subscription_count(100)
    heap.adjust_to_subscription_count(50)
    assert gc.get_freeze_count() > 0
    heap.adjust_to_subscription_count(49)
    assert gc.get_freeze_count() == 0
    heap.adjust_to_subscription_count(99)
    assert gc.get_freeze_count() == 0
    heap.adjust_to_subscription_count(100)
    assert gc.get_freeze_count() > 0


def test_garbage_cycles_are_collected_before_gc_freeze():
    deleted = []

    class Node:
        def __init__(self):
            self.me = self

        def __del__(self):
            deleted.append(1)

    gc.disable()
    try:
        Node()
        assert not deleted
        GcFreezePolicy(subscriptions_per_freeze=1).adjust_to_subscription_count(1)
        assert deleted
    finally:
        gc.enable()


def test_gc_tuning_freezes_startup_objects_and_raises_thresholds():
    before = gc.get_threshold()
    try:
        tune_garbage_collector()
        assert gc.get_freeze_count() > 10_000
        now, usual = (list(accumulate(each, mul)) for each in (gc.get_threshold(), (700, 10, 10)))
        assert all(new > old for new, old in zip(now, usual, strict=True))
        assert now[1] <= 50_000
    finally:
        gc.set_threshold(*before)


_ALLOCATION_SCRIPT = """
import ctypes, sys
from triplewire.broker.runtime.gc import tune_allocator
if sys.argv[1] == "yes":
    tune_allocator()

def resident():
    return int(open("/proc/self/statm").read().split()[1]) * 4096

# Free-threaded Python does not have its objects from the C library; Oxigraph does
library = ctypes.CDLL(None)
library.malloc.restype, library.free.argtypes = ctypes.c_void_p, [ctypes.c_void_p]

def block(size):
    return ctypes.memset(library.malloc(size), 1, size)

for size in (1, 2, 4, 8):  # glibc raises its thresholds with each that is freed
    library.free(block(size * 1_000_000))
before = resident()
for _ in range(40):
    large, _, more, _ = map(block, (3_000_000, 2000, 3_000_000, 2000))
    library.free(large)
    library.free(more)
print(resident() - before)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="glibc is Linux's")
def test_allocator_tuning_returns_large_freed_blocks_to_the_system():
    kept = {}
    for tuned in ("no", "yes"):
        done = subprocess.run(
            [sys.executable, "-c", _ALLOCATION_SCRIPT, tuned], capture_output=True, text=True, check=True
        )
        kept[tuned] = int(done.stdout)
    assert kept["yes"] < 1_000_000 < kept["no"]


async def test_periodic_collection_frees_a_cycle_of_long_lived_objects():
    connection, is_freed = asyncio.Event(), asyncio.Event()
    connection.owner = connection
    weakref.finalize(connection, is_freed.set)
    gc.collect()  # the cycle is now in the oldest generation
    del connection

    task = asyncio.create_task(collect_garbage_periodically(0.01))
    try:
        await asyncio.wait_for(is_freed.wait(), 30)
    finally:
        task.cancel()
