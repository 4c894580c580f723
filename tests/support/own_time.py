"""How long the caller's own thread computes: neither other threads count nor the garbage that other tests have left."""

from __future__ import annotations

import gc
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

_TOO_SHORT_TO_TELL_S = 0.001


@contextmanager
def own_time() -> Iterator[Callable[[], float]]:
    """What is given tells the seconds since the block began."""
    gc.disable()
    began = time.thread_time()
    try:
        yield lambda: time.thread_time() - began
    finally:
        gc.enable()


def is_linear(work: Callable[[int], object], size: int) -> bool:
    """Whether `work` of a size takes less than 40 times as long as of a tenth of it; as the square, it would be 100.

    That holds on a slow machine as on a fast one.  One of three tries is enough, as a machine's speed wanders.
    """

    def seconds(size: int) -> float:
        with own_time() as took_s:
            work(size)
            return max(took_s(), _TOO_SHORT_TO_TELL_S)

    return any(40 * seconds(size // 10) > seconds(size) for _ in range(3))
