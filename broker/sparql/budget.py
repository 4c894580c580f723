"""The decision whether a query is fast enough to be evaluated on the core thread.

A running Oxigraph query can only be stopped by killing its process. So the core evaluates only queries that
are known to be
fast: either the dataset is so small that even the worst join of the query's patterns is cheap, or a similar
query was fast recently and few quads were written since. All other queries run in a reader process, with a timeout.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Hashable
from typing import NamedTuple

from .shapes import split_unchecked
from .sorting import may_have_order_by

# A join over this many solutions takes a few milliseconds.
_LOG_MAX_JOIN_STEPS = math.log(30_000)
# A query may run on the core thread again if it took at most this fraction of the budget.
_FAST_FRACTION = 0.2
# A timing stays valid until the number of written quads exceeds both this count and this fraction of the dataset.
_MIN_STALE_QUADS = 50
_STALE_FRACTION = 0.25
_MAX_TIMINGS = 10_000
_MAX_FINGERPRINT_CHARS = 4 * 1024
_PREFIXED_NAME = re.compile(r"[\w.-]*+:[\w.:%-]*+")


class _QueryTiming(NamedTuple):
    seconds: float
    valid_until_quads: float  # the count of written quads at which the timing becomes stale


class EvaluationBudget:
    """A record of recent query durations that predicts which queries are fast enough for the core thread. Not thread-safe."""

    def __init__(self, seconds: float) -> None:
        """Create a budget that allows one evaluation to occupy the core thread for `seconds`."""
        self.seconds = seconds
        self._written_quads = 0
        self._timings: dict[Hashable, _QueryTiming] = {}
        self._possibly_slow: set[Hashable] = set()

    def record_write(self, quads: int) -> None:
        """Count written quads, which make earlier timings stale."""
        self._written_quads += quads

    def allows(self, fingerprint: Hashable, sparql: str, key_count: int | None, quad_count: int) -> bool:
        """Return whether a query is known to be fast, from the timing of its fingerprint or because the dataset is small.

        `key_count` is the number of rows that the query is restricted to, or None if it is unrestricted.
        """
        if may_have_order_by(sparql):  # even a fast sort can abort the process
            return False
        timing = self._timings.get((fingerprint, key_count is None))
        if timing is not None and self._written_quads <= timing.valid_until_quads:
            return timing.seconds * (key_count or 1) <= self.seconds * _FAST_FRACTION
        return (
            quad_count <= 1
            or sum(map(sparql.count, "{.;,/*+[")) * math.log(quad_count) <= _LOG_MAX_JOIN_STEPS
        )

    def choose_clock(self, fingerprint: Hashable) -> Callable[[], float]:
        """Return the clock with which to time a query on the core thread.

        Wall-clock time overestimates on a busy machine. But reading the thread's CPU time costs as much as a
        small query, so that clock is used only for queries that seemed slow.
        """
        return time.thread_time if fingerprint in self._possibly_slow else time.perf_counter

    def record_duration(
        self,
        fingerprint: Hashable,
        key_count: int | None,
        quad_count: int,
        seconds: float,
        *,
        certain: bool = True,
    ) -> None:
        """Record the duration of a query. Unless `certain` is set, the duration may include waiting for the processor."""
        if not certain and seconds > self.seconds * _FAST_FRACTION * (key_count or 1):
            if len(self._possibly_slow) >= _MAX_TIMINGS:
                self._possibly_slow.clear()
            self._possibly_slow.add(fingerprint)
            return
        self._possibly_slow.discard(fingerprint)
        if len(self._timings) >= _MAX_TIMINGS:
            self._timings.pop(next(iter(self._timings)))
        valid_until_quads = self._written_quads + max(_MIN_STALE_QUADS, quad_count * _STALE_FRACTION)
        self._timings[fingerprint, key_count is None] = _QueryTiming(
            seconds / (key_count or 1), valid_until_quads
        )


class Cooldowns:
    """The fingerprints of texts that recently exceeded the budget. Each is skipped a number of times before the next attempt."""

    _MAX_FINGERPRINTS, _SKIPS_PER_COOLDOWN = 500, 50

    def __init__(self) -> None:
        self._remaining_skips: dict[Hashable, int] = {}

    def __bool__(self) -> bool:
        return bool(self._remaining_skips)

    def should_skip(self, fingerprint: Hashable) -> bool:
        """Return whether the fingerprint is in its cooldown, and count this call as one skipped attempt."""
        remaining = self._remaining_skips.get(fingerprint, 0)
        if remaining:
            self._remaining_skips[fingerprint] = remaining - 1
        return remaining > 0

    def start(self, fingerprint: Hashable, *, certain: bool = True) -> None:
        """Start the cooldown of a fingerprint. Unless `certain` is set, it starts only at the second consecutive call."""
        if len(self._remaining_skips) >= self._MAX_FINGERPRINTS:
            self._remaining_skips.clear()
        self._remaining_skips[fingerprint] = (
            self._SKIPS_PER_COOLDOWN if certain or fingerprint in self._remaining_skips else 0
        )

    def clear(self, fingerprint: Hashable) -> None:
        """End the cooldown of a fingerprint after a fast evaluation."""
        self._remaining_skips.pop(fingerprint, None)


def query_fingerprint(sparql: str) -> str:
    """Return a key that is equal for queries that differ only in constants. For a long query, return the start of its text."""
    split = split_unchecked(sparql)
    return sparql[:_MAX_FINGERPRINT_CHARS] if split is None else _PREFIXED_NAME.sub(":", split[0].skeleton)
