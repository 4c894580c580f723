"""The delays after which slow queries return to the core for another try."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from triplewire.broker.model import Query
from triplewire.broker.runtime.backoff import Backoff

_FIRST_DELAY_S = 2.0
_MAX_DELAY_S = 3600.0
_MIN_HEALTHY_DURATION_S = 30.0  # after this time on the core, the delay is reset
_MAX_REMEMBERED_QUERIES = 1000


@dataclass(slots=True)
class _Retries:
    """The delays between a query's tries, and the time of its return if it is on the core now."""

    backoff: Backoff
    returned_at: float | None = None


class CoreRetries:
    """The schedule of tries on the core. A query's delay doubles each time, until it has stayed there for a while.

    Args:
        clock: The monotonic clock, in seconds.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._retries_by_query: dict[Query, _Retries] = {}

    def schedule(self, query: Query) -> float:
        """Record that a query is too slow for the core, and return the time of its next try."""
        now = self._clock()
        retries = self._retries_by_query.pop(query, None)
        if retries is None:
            retries = _Retries(Backoff(_FIRST_DELAY_S, _MAX_DELAY_S, jitter=False))
        if retries.returned_at is not None and now - retries.returned_at >= _MIN_HEALTHY_DURATION_S:
            retries.backoff.reset()
        retries.returned_at = None
        while len(self._retries_by_query) >= _MAX_REMEMBERED_QUERIES:
            del self._retries_by_query[next(iter(self._retries_by_query))]
        self._retries_by_query[query] = retries
        return now + retries.backoff.next_delay_s()

    def is_due(self, retry_at: float) -> bool:
        """Check whether a time that `schedule` returned has come."""
        return self._clock() >= retry_at

    def record_return(self, query: Query) -> None:
        """Record that a query is evaluated on the core again."""
        if (retries := self._retries_by_query.get(query)) is not None:
            retries.returned_at = self._clock()
