"""The pauses of the search for a proof, in which updates pass and the search's limits are checked."""

from __future__ import annotations

import time

from triplewire.broker.readers.query import CancelCheck
from triplewire.broker.runtime.threads import FairLock

from .fixed_graphs import FixedGraphs

_MAX_LOCK_HOLD_S = 0.001


class ProofPacer:
    """The guard of one search, whose thread holds the store's lock.

    Args:
        graphs: The graphs that the search reads.
        store_lock: The lock, which the core can get whenever the search has held it for a millisecond.
        check_canceled: Called during each pause. It raises to end the search.
    """

    def __init__(self, graphs: FixedGraphs, store_lock: FairLock, check_canceled: CancelCheck) -> None:
        self._graphs = graphs
        self._store_lock = store_lock
        self._check_canceled = check_canceled
        self._next_pause_at = time.monotonic() + _MAX_LOCK_HOLD_S

    def count_steps(self, _count: int) -> None:
        """Let updates pass if it is time for that. Raise `BrokerError` at a limit."""
        if time.monotonic() >= self._next_pause_at:
            with self._store_lock.pause():
                self._check_canceled()
            self._graphs.check_memory()  # before any lookup, because the graphs may have missed a change
            self._next_pause_at = time.monotonic() + _MAX_LOCK_HOLD_S
