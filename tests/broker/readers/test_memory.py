"""The limit on a process's address space. Each test runs in a fresh interpreter, which has no unused memory.

Memory is allocated with `malloc`, as Oxigraph does, because free-threaded Python reserves its own address
space in advance.
"""

from __future__ import annotations

import subprocess
import sys
from textwrap import dedent

PROLOGUE = """
from triplewire.broker.readers.memory import AddressSpaceLimit
import ctypes
MB = 1 << 20
malloc = ctypes.CDLL(None).malloc
malloc.restype = ctypes.c_void_p

def take(megabytes):
    if malloc(ctypes.c_size_t(megabytes * MB)) is None:
        raise MemoryError
    return megabytes
"""


def run_script(script):
    """Run a script in a new interpreter, and return the words that it prints."""
    command = [sys.executable, "-c", PROLOGUE + dedent(script)]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()


def test_allocation_beyond_the_memory_limit_fails_and_a_smaller_one_succeeds():
    assert run_script("""
        with AddressSpaceLimit(64 * MB).suspended():
            pass
        print(take(32))
        try:
            take(96)
        except MemoryError:
            print("refused")
    """) == ["32", "refused"]


def test_memory_allocated_while_the_limit_is_suspended_is_not_counted():
    assert run_script("""
        limit = AddressSpaceLimit(64 * MB)
        kept = []
        for _ in range(3):
            with limit.suspended():
                kept.append(take(100))
            kept.append(take(15))
        try:
            take(40)
        except MemoryError:
            print("refused", len(kept))
    """) == ["refused", "6"]


def test_memory_limit_of_zero_allows_any_allocation():
    assert run_script("""
        with AddressSpaceLimit(0).suspended():
            pass
        print(take(200))
    """) == ["200"]
