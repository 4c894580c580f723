"""A limit on what a process may use more; each in a fresh interpreter, which has no memory that it does not use.

Memory is asked of the C library, as Oxigraph does: free-threaded Python has its own from address space that it took before.
"""

from __future__ import annotations

import subprocess
import sys
from textwrap import dedent

PROLOGUE = """
from triplewire.broker.readers.memory import MemoryLimit
import ctypes
MB = 1 << 20
malloc = ctypes.CDLL(None).malloc
malloc.restype = ctypes.c_void_p

def take(megabytes):
    if malloc(ctypes.c_size_t(megabytes * MB)) is None:
        raise MemoryError
    return megabytes
"""


def said(script):
    """What a script prints."""
    command = [sys.executable, "-c", PROLOGUE + dedent(script)]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.split()


def test_more_than_is_allowed():
    """Is refused by the system; less is not."""
    assert said("""
        with MemoryLimit(64 * MB).lifted():
            pass
        print(take(32))
        try:
            take(96)
        except MemoryError:
            print("refused")
    """) == ["32", "refused"]


def test_what_comes_while_it_is_lifted_is_not_counted():
    """Before the first question and between two; what a question left behind is."""
    assert said("""
        limit = MemoryLimit(64 * MB)
        kept = []
        for _ in range(3):
            with limit.lifted():
                kept.append(take(100))
            kept.append(take(15))
        try:
            take(40)
        except MemoryError:
            print("refused", len(kept))
    """) == ["refused", "6"]


def test_no_limit():
    """0 is none."""
    assert said("""
        with MemoryLimit(0).lifted():
            pass
        print(take(200))
    """) == ["200"]
