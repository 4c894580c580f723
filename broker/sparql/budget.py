"""The decision whether a query is fast enough to be evaluated on the core thread.

A running Oxigraph query can only be stopped by killing its process. So the core evaluates only queries that are known
to be fast: either the dataset is so small that even the worst join of the query's patterns is cheap, or a similar query
was fast recently and few quads were written since. All other queries run in a reader process, with a timeout.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Hashable
from typing import NamedTuple

from .shapes import split_without_lexer_check
from .workarounds.services import may_call_service

# A join over this many solutions takes a few milliseconds.
_LOGARITHM_OF_MAX_JOIN_STEPS = math.log(30_000)
# A query may run on the core thread again if it took at most this fraction of the budget.
_FAST_QUERY_BUDGET_FRACTION = 0.2
# A timing stays valid until the number of written quads exceeds both this count and this fraction of the dataset.
_TIMING_EXPIRY_MIN_WRITTEN_QUADS = 50
_TIMING_EXPIRY_DATASET_FRACTION = 0.25
_MAX_STORED_QUERY_TIMINGS = 10_000
_MAX_FINGERPRINT_CHARS = 4 * 1024
_PREFIXED_NAME_PATTERN = re.compile(r"[\w.-]*+:[\w.:%-]*+")


class _QueryTiming(NamedTuple):
    seconds: float
    expires_at_written_quad_count: float  # the count of written quads at which the timing becomes stale


class QueryTimeBudget:
    """A record of recent query durations that predicts which queries are fast enough for the core thread.

    Not thread-safe.
    """

    def __init__(self, limit_s: float) -> None:
        """Create a budget that allows one evaluation to occupy the core thread for `limit_s`."""
        self.limit_s = limit_s
        self._written_quad_count = 0
        self._timings_by_query_fingerprint: dict[Hashable, _QueryTiming] = {}
        self._possibly_slow_queries: set[Hashable] = set()

    def count_written_quads(self, quads: int) -> None:
        """Add to the count of quads written to the store. Recorded query durations expire as that count grows."""
        self._written_quad_count += quads

    def is_query_known_fast(self, fingerprint: Hashable, sparql: str, key_count: int | None, quad_count: int) -> bool:
        """Return whether a query is known to be fast, because a similar one recently was or the dataset is small.

        `key_count` is the number of rows that the query is restricted to, or None if it is unrestricted.
        """
        if may_call_service(sparql):  # the other server may take any time
            return False
        timing = self._timings_by_query_fingerprint.get((fingerprint, key_count is None))
        if timing is not None and self._written_quad_count <= timing.expires_at_written_quad_count:
            return timing.seconds * (key_count or 1) <= self.limit_s * _FAST_QUERY_BUDGET_FRACTION
        return _estimate_logarithm_of_join_steps(sparql, quad_count) <= _LOGARITHM_OF_MAX_JOIN_STEPS

    def choose_timing_clock(self, fingerprint: Hashable) -> Callable[[], float]:
        """Return the clock with which to time a query on the core thread.

        Wall-clock time overestimates on a busy machine. But reading the thread's CPU time costs as much as a
        small query, so that clock is used only for queries that seemed slow.
        """
        return time.thread_time if fingerprint in self._possibly_slow_queries else time.perf_counter

    def record_duration(
        self,
        fingerprint: Hashable,
        key_count: int | None,
        quad_count: int,
        seconds: float,
        *,
        certain: bool = True,
    ) -> None:
        """Record the duration of a query.

        Unless `certain` is set, the duration may include waiting for the processor.
        """
        if not certain and seconds > self.limit_s * _FAST_QUERY_BUDGET_FRACTION * (key_count or 1):
            if len(self._possibly_slow_queries) >= _MAX_STORED_QUERY_TIMINGS:
                self._possibly_slow_queries.clear()
            self._possibly_slow_queries.add(fingerprint)
            return
        self._possibly_slow_queries.discard(fingerprint)
        if len(self._timings_by_query_fingerprint) >= _MAX_STORED_QUERY_TIMINGS:
            self._timings_by_query_fingerprint.pop(next(iter(self._timings_by_query_fingerprint)))
        valid_until_quads = self._written_quad_count + max(
            _TIMING_EXPIRY_MIN_WRITTEN_QUADS, quad_count * _TIMING_EXPIRY_DATASET_FRACTION
        )
        self._timings_by_query_fingerprint[fingerprint, key_count is None] = _QueryTiming(
            seconds / (key_count or 1), valid_until_quads
        )


def _estimate_logarithm_of_join_steps(sparql: str, quad_count: int) -> float:
    """Estimate the worst join of a translated text. Blocks of VALUES and UNIONs multiply even without any data."""
    logarithm = sum(map(sparql.count, "{.;,/*+[")) * math.log(max(quad_count, 1)) + sparql.count("UNION") * math.log(2)
    if (block_count := sparql.count("VALUES")) > 1:
        logarithm += block_count * math.log(len(sparql) / block_count)
    return logarithm


class SlowQueryCooldowns:
    """A record of queries and updates that proved too slow for a shortcut, so that similar ones skip it for a while.

    Texts are identified by `query_fingerprint`. Each is skipped a fixed number of times before the next attempt.
    """

    _MAX_TRACKED_QUERIES, _SKIPPED_ATTEMPTS_PER_COOLDOWN = 500, 50

    def __init__(self) -> None:
        self._remaining_skips_by_query: dict[Hashable, int] = {}

    def __bool__(self) -> bool:
        return bool(self._remaining_skips_by_query)

    def should_skip_attempt(self, fingerprint: Hashable) -> bool:
        """Return whether a query should skip the shortcut because a similar one was slow, and count the skip."""
        remaining = self._remaining_skips_by_query.get(fingerprint, 0)
        if remaining:
            self._remaining_skips_by_query[fingerprint] = remaining - 1
        return remaining > 0

    def start(self, fingerprint: Hashable, *, certain: bool = True) -> None:
        """Record that a query was slow, so that `should_skip_attempt` is true for the next similar queries.

        Unless `certain` is set, the cooldown starts only at the second consecutive call.
        """
        if len(self._remaining_skips_by_query) >= self._MAX_TRACKED_QUERIES:
            self._remaining_skips_by_query.clear()
        self._remaining_skips_by_query[fingerprint] = (
            self._SKIPPED_ATTEMPTS_PER_COOLDOWN if certain or fingerprint in self._remaining_skips_by_query else 0
        )

    def clear(self, fingerprint: Hashable) -> None:
        """Forget that queries with this `query_fingerprint` were slow, because one of them has now been fast."""
        self._remaining_skips_by_query.pop(fingerprint, None)


def query_fingerprint(sparql: str) -> str:
    """Return a key that is equal for queries that differ only in constants.

    For a long query, return the start of its text.
    """
    split = split_without_lexer_check(sparql)
    return (
        sparql[:_MAX_FINGERPRINT_CHARS]
        if split is None
        else _PREFIXED_NAME_PATTERN.sub(":", split[0].text_without_constants)
    )
