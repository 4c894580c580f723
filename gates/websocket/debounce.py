"""A short delay for the subscribe requests of a search that is still being typed.

Cancelling stops an evaluation, but if each keystroke starts another, a reader process is busy for as long as the user
types. So once a client has cancelled a request soon after sending it, its next request with the same shape waits
twice as long as that one has lasted. A search that is faster than the typing is never cancelled, and never waits.
"""

from __future__ import annotations

import math
from collections.abc import Hashable

from triplewire.broker.model import Query
from triplewire.broker.sparql.prologue import Prologue
from triplewire.broker.sparql.shapes import split_into_shape_and_constants
from triplewire.broker.sparql.sort_columns import MAX_SHORT_QUERY_CHARS

_MAX_KEYSTROKE_INTERVAL_S = 0.3
_DELAY_IN_KEYSTROKE_INTERVALS = 2
_MAX_SHAPES = 16


class SubscribeDebouncer:
    """The requests that one connection has just cancelled. All times are monotonic, in seconds."""

    def __init__(self) -> None:
        self._shapes: set[Hashable] = set()  # one keystroke can replace several queries, such as a list and its count
        self._delay_s = 0.0
        self._typing_until = -math.inf

    def record_cancellation(self, query: Query, requested_at: float, now: float) -> None:
        """Note that the client has cancelled a request."""
        if now >= self._typing_until or len(self._shapes) >= _MAX_SHAPES:
            self._shapes.clear()
        if now - requested_at < _MAX_KEYSTROKE_INTERVAL_S and (shape := _find_shape(query)) is not None:
            self._shapes.add(shape)
            self._delay_s = min(_DELAY_IN_KEYSTROKE_INTERVALS * (now - requested_at), _MAX_KEYSTROKE_INTERVAL_S)
            self._typing_until = now + _MAX_KEYSTROKE_INTERVAL_S

    def choose_delay_s(self, query: Query, now: float) -> float:
        """Return how long a new request should wait for its cancellation before it is evaluated."""
        return self._delay_s if now < self._typing_until and _find_shape(query) in self._shapes else 0.0


def _find_shape(query: Query) -> Hashable:
    if len(query.sparql) > MAX_SHORT_QUERY_CHARS:
        return None
    parts = split_into_shape_and_constants(query.sparql, Prologue.get_cached())
    return None if parts is None else parts[0]
